//! Leases (redundancy rule 2): decides which host may forward each VID of an Ethernet segment at any instant.
//!
//! * An *arbiter* acknowledges the heartbeats that it hears, and fences a host that falls silent.
//! * A *holder* has a lease while a majority of the arbiters acknowledges it. As a backup it takes over from a
//!   designated forwarder that a majority has fenced.
//!
//! `docs/design/failover.md` shows why two hosts never forward at once, without a common clock.

mod arbiter;
mod deadlines;
mod holder;
mod machine;
mod peers;
mod succession;

pub use machine::{Action, Event, LeaseMachine, Readiness};
pub use peers::PeerView;
pub use succession::Succession;
