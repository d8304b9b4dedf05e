//! Computes the cluster's next assignment of DFs, backups and arbiters.

mod forwarders;
mod next;
mod unlinked;

pub use forwarders::{Candidate, Inputs, final_assignment, propose};
pub(crate) use next::{next_assignment, segments};
