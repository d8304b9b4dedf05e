//! Hooks that show frames to the fail-over logic on standby, during a switchover, after a takeover, and at the wrong gateway.

mod standby_trunk;
mod strays;
mod switchover;
mod takeover_monitor;

pub use switchover::ReplayTarget;

pub(super) use standby_trunk::note_group_frames;
pub(super) use strays::record_stray;
pub(super) use takeover_monitor::{record_flood, sample_unicast};
