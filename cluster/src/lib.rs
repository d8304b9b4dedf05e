//! Cluster membership and the API, shared by `sluiced` and `sluice-witness`.
//!
//! ```text
//!   api ---> host ---> cluster-raft: the replicated log
//!              |-----> cluster-mac-sync: learned MACs, beside the log
//!              |-----> leases: the heartbeat thread
//!              `-----> transport: gRPC between members ---> cluster-security: certificates, TLS
//!   metrics ---> host
//!   api, host ---> intake: the memory of requests
//! ```
//!
//! A standalone host is a cluster of one, and needs nothing else.
//!
//! **Architecture invariant:** this crate does not depend on frames, workers or DPDK, and cannot block a worker. It
//! notifies its host only through channels and snapshots.
#![forbid(unsafe_code)]

pub mod api;
pub mod command_line;
pub mod control_socket;
pub mod host;
pub mod inbox;
pub mod intake;
pub mod leases;
pub mod logging;
pub mod metrics;
mod transport;
pub mod witness;

// Re-exported so that the daemon depends only on this crate.
pub use cluster_mac_sync as macs;
pub use cluster_raft::node;
pub use cluster_security as security;

// Linked only for the Cargo features that it turns on.
use shared_features as _;
