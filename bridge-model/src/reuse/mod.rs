//! Keeps tenants apart while a VNI or VID moves from one bridge to another (ADR 59).
//!
//! Hosts apply a change at different times, and one that is cut off from the log does not apply it at all. So the host
//! with the newer site excludes the other from the affected bridges:
//!
//! ```text
//!   history of the site --> Ledger: the revision that a peer needs, by bridge --+
//!                                                                               +--> Quarantine --> compiler
//!   BFD, status reports --> PeerRevisions: the revision that each peer runs ----+
//! ```
//!
//! None of this state is in the log, so it also protects against members of older releases.

mod ledger;
mod lineage;
mod marker;
mod peers;
mod quarantine;
#[cfg(test)]
mod tests;

pub use ledger::{Ledger, WireId};
pub use lineage::Lineage;
pub use marker::Marker;
pub use peers::PeerRevisions;
pub use quarantine::{Quarantine, Wait};
