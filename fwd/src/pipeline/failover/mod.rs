//! Hooks that show frames to the fail-over logic during a switchover and after a takeover.

mod switchover;
mod takeover_monitor;

pub use switchover::ReplayTarget;

pub(super) use takeover_monitor::{record_flood, sample_unicast};
