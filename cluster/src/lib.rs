//! The replicated store of the gateways: a Raft node with a durable log, the transport between
//! members, the API services, and the sharing of learned stations.
//!
//! ```text
//!   API services ---> Cluster ---> Node ---> openraft ---> store (redb)
//!                       |            |          |
//!                       |            |       transport <--> other members
//!                       |         state machine = bridge_model::replicated
//!                       +-- macs: versioned announcements, beside the log
//!                       +-- leases: the right to forward, by pulses of a few milliseconds
//! ```
//!
//! What the site may be is decided by [`bridge_model::replicated`]; this crate orders, stores and
//! carries commands, and answers clients. One host alone is a cluster of one and needs nothing else.
//!
//! **Architecture invariant:** it knows no frames, no workers and no DPDK, and nothing in it can block
//! a worker: what it tells its host goes through channels and snapshots.
#![forbid(unsafe_code)]

pub mod api;
pub mod host;
pub mod inbox;
pub mod leases;
pub mod logging;
pub mod macs;
pub mod node;
pub mod raft;
pub mod security;
pub mod store;
pub mod transport;
