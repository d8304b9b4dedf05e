//! Feeds frames to the [`TakeoverMonitor`].

use std::num::NonZeroU64;

use bridge_model::switchover::Side;

use crate::frame::TaggedBytes;
use crate::pipeline::parse::Parsed;
use crate::pipeline::scratch::{Action, Scratch};
use crate::takeover_monitor::TakeoverMonitor;

/// Frames sampled per burst. Bursts get longer when the worker is overloaded, as it may be just after a takeover, and a
/// missed MAC only costs one more announcement.
const SAMPLED: usize = 4;

fn side(parsed: &Parsed) -> Side {
    let is_from_trunk = parsed.class.vid() != 0 && !parsed.rx_meta.has_own_port();
    if is_from_trunk { Side::Fabric } else { Side::Bridge }
}

/// Samples the first few of `count` classified frames, and records the destinations of unicast frames that arrived on a
/// trunk.
#[cold]
#[inline(never)]
pub(in crate::pipeline) fn sample_unicast(
    monitor: &TakeoverMonitor,
    scratch: &Scratch,
    count: usize,
) {
    let taken = (0..count.min(SAMPLED)).filter(|index| scratch.actions[*index] == Action::FLOOD);
    for parsed in taken.map(|index| scratch.get(index)) {
        if side(&parsed) == Side::Fabric && !parsed.is_group() {
            monitor.record_unicast(parsed.class.word.fid(), parsed.dst);
        }
    }
}

/// Records a frame that is about to be flooded.
#[cold]
#[inline(never)]
pub(in crate::pipeline) fn record_flood(
    monitor: &TakeoverMonitor,
    frame: &[u8],
    parsed: &Parsed,
    now: u64,
    period: NonZeroU64,
) {
    let frame = TaggedBytes { bytes: frame, pop: parsed.rx_meta.pop() };
    monitor.record_flood(parsed.class.word.fid(), side(parsed), frame, now / period);
}
