//! Statistics over whole intervals, including interruptions: a run's median rate, and the time in which the device was
//! the bottleneck.

use hdrhistogram::{CreationError, Histogram};

const INTERVALS_PER_SECOND: u64 = 10;
/// Upper bound of the histogram: more frames per second than any core handles.
pub const RATE_MAX: u64 = 1 << 30;
/// Number of time slices per second in which the backlog is measured. A slice is longer than a device takes for a
/// burst, and shorter than the time between interrupts.
const SLICES_PER_SECOND: u64 = 10_000;

/// A histogram of the frame rates of 100 ms intervals.
#[derive(Clone, Debug)]
pub struct Intervals {
    ticks_per_second: u64,
    start: u64,
    received: u64,
    rates: Histogram<u32>,
}

impl Intervals {
    /// Creates an empty histogram. All memory is allocated here.
    pub fn new(ticks_per_second: u64) -> Result<Self, CreationError> {
        let rates = Histogram::new_with_bounds(1, RATE_MAX, 3)?;
        Ok(Self { ticks_per_second, start: 0, received: 0, rates })
    }

    /// Records the interval if it has ended. `received` gives the total frames at `now`, in ticks since the start.
    #[inline]
    pub fn sample(&mut self, now: u64, received: impl FnOnce() -> u64) {
        let length = now - self.start;
        if length * INTERVALS_PER_SECOND < self.ticks_per_second {
            return;
        }
        let received = received();
        let rate = ((received - self.received) * self.ticks_per_second + length / 2) / length;
        // A long interruption counts as all the intervals that it spans.
        let count = length * INTERVALS_PER_SECOND / self.ticks_per_second;
        self.rates.saturating_record_n(rate, count.try_into().unwrap_or(u32::MAX));
        (self.start, self.received) = (now, received);
    }

    /// The median rate in frames per second; `None` if no interval has ended.
    #[expect(clippy::cast_precision_loss, reason = "a figure to show")]
    pub fn median(&self) -> Option<f64> {
        let median = self.rates.median_equivalent(self.rates.value_at_quantile(0.5));
        (!self.rates.is_empty()).then_some(median as f64)
    }
}

/// The time during which the device refused frames, in slices of 100 µs.
///
/// Time is measured instead of counting refusals, which would be biased: a waiting generator polls far more often than
/// a busy one.
#[derive(Clone, Copy, Debug)]
pub struct Backlog {
    slice: u64,
    /// The end of the last slice that was counted.
    until: u64,
    total: u64,
}

impl Backlog {
    /// Creates an empty backlog.
    pub const fn new(ticks_per_second: u64) -> Self {
        Self { slice: ticks_per_second / SLICES_PER_SECOND, until: 0, total: 0 }
    }

    /// Records that the device refused frames at `now`.
    #[inline]
    pub fn record(&mut self, now: u64) {
        self.total += now + self.slice - self.until.max(now);
        self.until = now + self.slice;
    }

    /// Ticks of backlog before `end`.
    pub const fn ticks(&self, end: u64) -> u64 {
        self.total - self.until.saturating_sub(end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the median rate of intervals given as milliseconds and frames.
    fn median(intervals: &[(u64, u64)]) -> Option<f64> {
        let (mut all, mut now, mut received) = (Intervals::new(1000).unwrap(), 0, 0);
        for (length, frames) in intervals {
            (now, received) = (now + length, received + frames);
            all.sample(now, || received);
        }
        all.median()
    }

    #[test]
    fn median_rate_uses_completed_intervals_weighted_by_length() {
        assert_eq!(median(&[(99, 50)]), None);
        assert_eq!(median(&[(100, 10), (100, 90), (100, 20)]), Some(200.0));
        assert_eq!(median(&[(100, 90), (100, 90), (300, 3)]), Some(10.0));
    }

    #[test]
    fn backlog_time_is_independent_of_poll_frequency() {
        let mut backlog = Backlog::new(1_000_000);
        (0..=200).chain([500, 990]).for_each(|now| backlog.record(now));
        assert_eq!(backlog.ticks(1000), 300 + 100 + 10);
    }
}
