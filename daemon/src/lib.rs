//! `sluiced`: the composition root. Node file and site file in, forwarded frames and an API out.
//!
//! ```text
//!   main ---- Engine::start: devices, workers, learning thread, control thread
//!    |
//!    +------- cluster: the node, its API on the control socket and remotely
//!    +------- agent: revisions of the cluster to the control thread, and how far this host is back
//!    +------- systemd: ready, watchdog; signals
//! ```
//!
//! **Architecture invariant:** no thread of this crate waits for a worker, and no worker for one of
//! them; every change of what workers run goes through the control thread.
#![forbid(unsafe_code)]

pub mod agent;
pub mod api;
pub mod args;
pub mod carrier;
pub mod certificates;
pub mod clock;
pub mod condition;
pub mod control;
pub mod convergence;
pub mod daemon;
pub mod diagnosis;
pub mod dpdk_log;
pub mod engine;
pub mod exit;
pub mod failures;
pub mod interface;
pub mod learn;
pub mod leases;
pub mod loaded;
pub mod local;
pub mod logging;
pub mod neighbors;
pub mod node;
pub mod peers;
pub mod ports;
pub mod protocol;
pub mod review;
pub mod samples;
pub mod service;
pub mod shared;
pub mod sharing;
pub mod socket;
pub mod store;
pub mod systemd;
#[cfg(test)]
mod testing;
pub mod transit;
pub mod weakness;
pub mod window;
pub mod workers;
