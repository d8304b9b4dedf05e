//! A run by whole intervals, interruptions included: its median rate, and who set the pace.

use hdrhistogram::{CreationError, Histogram};

const INTERVALS_PER_SECOND: u64 = 10;
/// More than any core moves.
const RATE_MAX: u64 = 1 << 30;
/// A slice is longer than a device takes for a burst, and shorter than the time between interrupts.
const SLICES_PER_SECOND: u64 = 10_000;

/// The rates of intervals of 100 ms.
#[derive(Clone, Debug)]
pub struct Intervals {
    ticks_per_second: u64,
    start: u64,
    received: u64,
    rates: Histogram<u32>,
}

impl Intervals {
    /// Nothing counted yet. All memory is allocated here.
    pub fn new(ticks_per_second: u64) -> Result<Self, CreationError> {
        let rates = Histogram::new_with_bounds(1, RATE_MAX, 3)?;
        Ok(Self { ticks_per_second, start: 0, received: 0, rates })
    }

    /// Looks at the clock: `received` frames had come until `now`, in ticks since the start.
    #[inline]
    pub fn look(&mut self, now: u64, received: impl FnOnce() -> u64) {
        let length = now - self.start;
        if length * INTERVALS_PER_SECOND < self.ticks_per_second {
            return;
        }
        let received = received();
        let rate = ((received - self.received) * self.ticks_per_second + length / 2) / length;
        // A long interruption counts as the intervals that it took.
        let count = length * INTERVALS_PER_SECOND / self.ticks_per_second;
        self.rates.saturating_record_n(rate, count.try_into().unwrap_or(u32::MAX));
        (self.start, self.received) = (now, received);
    }

    /// Frames per second; `None` if no interval has ended.
    #[expect(clippy::cast_precision_loss, reason = "a figure to show")]
    pub fn median(&self) -> Option<f64> {
        let median = self.rates.median_equivalent(self.rates.value_at_quantile(0.5));
        (!self.rates.is_empty()).then_some(median as f64)
    }
}

/// The time during which the device had more frames than it could take, in slices of 100 µs.
///
/// Counting refusals would not do: a generator that waits asks far more often than one that works.
#[derive(Clone, Copy, Debug)]
pub struct Backlog {
    slice: u64,
    /// The end of the last slice that was counted.
    until: u64,
    total: u64,
}

impl Backlog {
    /// None so far.
    pub const fn new(ticks_per_second: u64) -> Self {
        Self { slice: ticks_per_second / SLICES_PER_SECOND, until: 0, total: 0 }
    }

    /// The device has refused frames at `now`.
    #[inline]
    pub fn note(&mut self, now: u64) {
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

    /// Of intervals with so many milliseconds and frames.
    fn median(intervals: &[(u64, u64)]) -> Option<f64> {
        let (mut all, mut now, mut received) = (Intervals::new(1000).unwrap(), 0, 0);
        for (length, frames) in intervals {
            (now, received) = (now + length, received + frames);
            all.look(now, || received);
        }
        all.median()
    }

    #[test]
    fn the_median_is_of_whole_intervals_and_an_interruption_counts_by_its_length() {
        assert_eq!(median(&[(99, 50)]), None);
        assert_eq!(median(&[(100, 10), (100, 90), (100, 20)]), Some(200.0));
        assert_eq!(median(&[(100, 90), (100, 90), (300, 3)]), Some(10.0));
    }

    #[test]
    fn a_backlog_is_measured_in_time_however_often_the_device_is_asked() {
        let mut backlog = Backlog::new(1_000_000);
        (0..=200).chain([500, 990]).for_each(|now| backlog.note(now));
        assert_eq!(backlog.ticks(1000), 300 + 100 + 10);
    }
}
