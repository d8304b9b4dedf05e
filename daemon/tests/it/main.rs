//! Integration tests of the real `sluiced`, on kernel interfaces and through its API.
//!
//! Each test makes a network and a mount namespace of its own and starts the daemon as a child, so
//! each needs a process of its own: run as root with `cargo nextest run`.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::disallowed_methods,
    reason = "helpers of tests stop the test, and tests read the clock"
)]

mod added_interfaces;
mod apply;
mod carrier;
mod client;
mod cluster;
mod devices;
mod events;
mod faults;
mod frames;
mod gateway;
mod hotplug;
mod kernel_interfaces;
mod lifecycle;
mod macs;
mod metadata;
mod metrics;
mod node_reload;
mod overlay;
mod owners;
mod packets;
mod protocols;
mod reset;
mod restart;
mod storage;
mod suppression;
mod truncated_site;
mod underlay;
mod warnings;
mod wire;
