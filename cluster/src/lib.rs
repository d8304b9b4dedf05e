//! A host's part in a cluster, and the API: what `sluiced` and `sluice-witness` have in common.
//!
//! ```text
//!   api ---> host ---> cluster-raft: the replicated log
//!              |-----> cluster-mac-sync: learned MACs, beside the log
//!              |-----> leases: the heartbeat thread
//!              `-----> transport: gRPC between members ---> cluster-security: certificates, TLS
//!   metrics ---> host
//! ```
//!
//! One host alone is a cluster of one and needs nothing else.
//!
//! **Architecture invariant:** it knows no frames, no workers and no DPDK, and nothing in it can block
//! a worker: what it tells its host goes through channels and snapshots.
#![forbid(unsafe_code)]

pub mod api;
pub mod command_line;
pub mod host;
pub mod inbox;
pub mod leases;
pub mod logging;
pub mod metrics;
mod transport;
pub mod witness;

// The daemon reaches these through this crate alone.
pub use cluster_mac_sync as macs;
pub use cluster_raft::node;
pub use cluster_security as security;
