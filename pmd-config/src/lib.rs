//! Host configuration: parses the node file, probes the host, checks that the two fit, and brings up the devices.
//!
//! ```text
//!   sluice.toml --parse--> NodeFile --+
//!                                     +--check--> Report { findings, Plan } --bring_up--> Running
//!   /sys, /proc --probe--> Host ------+
//! ```
//!
//! **Architecture invariant:** a plan is data and is validated before any device is touched; this crate never handles
//! frames. Everything up to the plan reads below a caller-supplied root directory, so that tests can use a fake host;
//! only [`bring_up`] uses DPDK, and only [`setup`] changes the host.

pub mod amount;
pub mod bring_up;
pub mod check;
pub mod claim;
pub mod cpu_set;
mod dma;
pub mod hotplug;
pub mod instance;
pub mod interface_list;
pub mod nic;
pub mod node;
pub mod plan;
pub mod probe;
mod saved_interface;
pub mod setup;
pub mod spare;
