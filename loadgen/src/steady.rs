//! Estimates the frame rate without interference from other processes.
//!
//! Two polling programs need a core each. On a busy machine one of them is often preempted, which lowers the mean rate.
//! So received frames are also counted per millisecond: windows in which the generator was interrupted are excluded,
//! and the 99th percentile of the rest is the device's rate while it has its core.

use hdrhistogram::{CreationError, Histogram};

/// Upper bound of the histogram: more frames than any core handles in a millisecond.
const FRAMES_MAX: u64 = 1 << 20;
const WINDOWS_PER_SECOND: u64 = 1000;
const QUANTILE: f64 = 0.99;

/// A histogram of received frames per millisecond.
#[derive(Clone, Debug)]
pub struct Steady {
    window: u64,
    start: u64,
    received: u64,
    /// Whether the generator was interrupted in the previous window, so that the current window also counts frames that
    /// queued up meanwhile.
    is_disturbed: bool,
    counts: Histogram<u64>,
}

impl Steady {
    /// Creates an empty histogram. All memory is allocated here.
    pub fn new(ticks_per_second: u64) -> Result<Self, CreationError> {
        Ok(Self {
            window: ticks_per_second / WINDOWS_PER_SECOND,
            start: 0,
            received: 0,
            is_disturbed: true,
            counts: Histogram::new_with_bounds(1, FRAMES_MAX, 3)?,
        })
    }

    /// Records the window if it has ended. `received` gives the total frames at `now`, in ticks since the start.
    #[inline]
    pub fn sample(&mut self, now: u64, received: impl FnOnce() -> u64) {
        let length = now - self.start;
        if length < self.window {
            return;
        }
        let received = received();
        let is_whole = length <= self.window + self.window / 8;
        if is_whole && !self.is_disturbed {
            // Scale to the window length, because a loop iteration ends slightly after the window.
            let frames = (received - self.received) * self.window / length;
            self.counts.saturating_record(frames);
        }
        self.is_disturbed = !is_whole;
        (self.start, self.received) = (now, received);
    }

    /// The 99th percentile of the per-millisecond rates, in frames per second.
    #[expect(clippy::cast_precision_loss, reason = "a figure to show")]
    pub fn per_second(&self) -> f64 {
        (self.counts.value_at_quantile(QUANTILE) * WINDOWS_PER_SECOND) as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Models a device of ten million frames a second that has its core half of the time, and a generator that is
    /// occasionally interrupted and then finds a full ring.
    #[test]
    fn steady_rate_is_unaffected_by_generator_or_device_preemption() {
        let mut steady = Steady::new(1_000_000).unwrap();
        let (mut now, mut received) = (0, 0);
        for window in 0..1000 {
            let is_interrupted = window % 10 == 3;
            now += if is_interrupted { 5000 } else { 1001 };
            received += match window % 10 {
                4 => 10_010 + 1024,
                3 | 5..=9 => 0,
                _ => 10_010,
            };
            steady.sample(now, || received);
        }
        assert!((steady.per_second() - 1e7).abs() < 1e5, "{}", steady.per_second());
    }
}
