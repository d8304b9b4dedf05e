//! Integration tests that run the `sluice` executable and check its stdout, stderr and exit code.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test that cannot go on says where; the setting for tests does not reach helpers"
)]

mod bundle;
mod canned;
mod canned_cluster;
mod canned_overlay;
mod check;
mod cluster;
mod errors;
mod events;
mod golden_files;
mod habits;
mod host;
mod interfaces;
mod offline;
mod readiness;
mod rebalance;
mod requests;
mod server;
mod sluice;
mod suppression;
mod top;
mod trace;
