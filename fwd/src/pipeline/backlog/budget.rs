//! Decides how many copies a worker may make before it polls again (rule B2).

use crate::frame::LONG_BURST;

/// Copies for an iteration of a worker that does nothing but flood. Long slices fill the bursts to many ports.
const IDLE_SLICE: i64 = 4096;
/// Copies for an iteration that has emptied its queues. A ring of 1024 outlasts them at 10 million frames/s.
const SLICE: i64 = 512;
/// Frames for which a worker that is behind still earns one copy, so that ARP works under any load.
const FRAMES_PER_COPY: i64 = 16;
/// A worker counts as idle this fraction of a second after the last frame that it did not flood.
const IDLE_AFTER_DIVISOR: u64 = 1000;
/// Bytes that take as long to copy as a short frame takes to flood to one port.
const BYTES_PER_COPY: usize = 512;

/// Returns the cost of flooding a frame, in copies of a short frame.
#[inline]
pub(super) fn cost(copies: usize, len: usize) -> i64 {
    i64::try_from(copies * (1 + len / BYTES_PER_COPY)).unwrap_or(i64::MAX)
}

#[derive(Debug)]
pub(in crate::pipeline) struct Budget {
    /// Copies that may still be made. A frame goes to its whole flood list, and so may overdraw them.
    pub(super) credit: i64,
    /// Frames of the current burst that fall under the budget.
    pub(super) flooded: usize,
    /// Frames of this iteration's long bursts, behind which other frames than floods are likely to wait.
    behind: usize,
    /// The time of the last frame that did not fall under the budget, in ticks.
    last_busy: Option<u64>,
    idle_after: u64,
}

impl Budget {
    /// Creates a budget that has no limit until it is first renewed.
    pub(in crate::pipeline) const fn new(ticks_per_second: u64) -> Self {
        let idle_after = ticks_per_second / IDLE_AFTER_DIVISOR;
        Self { credit: i64::MAX, flooded: 0, behind: 0, last_busy: None, idle_after }
    }

    /// Records a received burst, after it has been forwarded.
    #[inline]
    pub(in crate::pipeline) fn record_burst(&mut self, frames: usize, now: u64) {
        if frames > std::mem::take(&mut self.flooded) {
            self.last_busy = Some(now);
            self.behind += if frames < LONG_BURST { 0 } else { frames };
        }
    }

    #[inline]
    pub(super) fn is_idle(&self, now: u64) -> bool {
        self.last_busy.is_none_or(|then| now.saturating_sub(then) > self.idle_after)
    }

    /// Grants the copies for one iteration.
    #[inline]
    pub(super) fn renew(&mut self, now: u64) {
        self.credit = match i64::try_from(std::mem::take(&mut self.behind)).unwrap_or(0) {
            0 if self.is_idle(now) => IDLE_SLICE,
            0 => SLICE,
            frames => self.credit.saturating_add(frames / FRAMES_PER_COPY).min(SLICE),
        };
    }
}
