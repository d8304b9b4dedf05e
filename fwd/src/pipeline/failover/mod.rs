//! Hooks that show frames to the fail-over logic during a switchover, after a takeover, and at the wrong gateway.

mod strays;
mod switchover;
mod takeover_monitor;

pub use switchover::ReplayTarget;

pub(super) use strays::record_stray;
pub(super) use takeover_monitor::{record_flood, sample_unicast};
