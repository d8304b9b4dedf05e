//! Schedules the frames of a stream at a fixed rate.
//!
//! Times are TSC ticks since the start of a run. Each frame has its own due time, independent of any timer. A late
//! frame is sent at once and keeps its due time, so that the delay is measured.

/// Number of fractional bits of a time. At ten million frames a second and one tick per nanosecond, the rate is exact
/// to one part in six million.
const FRACTION: u32 = 16;

/// The times at which the frames of a stream are due.
#[derive(Clone, Debug)]
pub struct Pacer {
    /// Ticks between two frames, in fixed point; 0 means as fast as possible.
    interval: u64,
    /// Due time of the next frame, in fixed point.
    next: u64,
}

impl Pacer {
    /// Creates a pacer for `rate` evenly spaced frames per second; `None` means as fast as possible.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_precision_loss,
        clippy::cast_sign_loss,
        reason = "a rate is positive, and casts of floats saturate"
    )]
    pub fn new(rate: Option<f64>, ticks_per_second: u64) -> Self {
        let ticks = ticks_per_second as f64 * f64::from(1_u32 << FRACTION);
        let interval = rate.map_or(0, |rate| ((ticks / rate) as u64).max(1));
        Self { interval, next: 0 }
    }

    /// Returns the number of frames that are due at `now`, up to `most`.
    #[inline]
    pub const fn due(&self, now: u64, most: usize) -> usize {
        if self.interval == 0 {
            return most;
        }
        let (mut count, mut next) = (0, self.next);
        while count < most && next >> FRACTION <= now {
            count += 1;
            next += self.interval;
        }
        count
    }

    /// Consumes the next frame and returns its due time.
    #[inline]
    pub const fn take(&mut self, now: u64) -> u64 {
        if self.interval == 0 {
            return now;
        }
        let due = self.next >> FRACTION;
        self.next += self.interval;
        due
    }

    /// Number of frames that were due before `end` and have not been taken; 0 without a rate.
    pub const fn behind(&self, end: u64) -> u64 {
        if self.interval == 0 {
            return 0;
        }
        (end << FRACTION).saturating_sub(self.next).div_ceil(self.interval)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn frame_becomes_due_exactly_at_its_tick() {
        let mut pacer = Pacer::new(Some(1000.0), 1_000_000);
        assert_eq!(pacer.due(0, 32), 1);
        assert_eq!(pacer.take(0), 0);
        assert_eq!(pacer.due(999, 32), 0);
        assert_eq!(pacer.due(1000, 32), 1);
    }

    #[test]
    fn delayed_frames_keep_their_due_time() {
        let mut pacer = Pacer::new(Some(1000.0), 1_000_000);
        let late = 50_000;
        assert_eq!(pacer.due(late, 32), 32);
        let times: Vec<u64> = (0..3).map(|_| pacer.take(late)).collect();
        assert_eq!(times, [0, 1000, 2000]);
    }

    #[test]
    fn pacer_backlog_counts_due_frames_not_yet_sent() {
        let mut pacer = Pacer::new(Some(1000.0), 1_000_000);
        assert_eq!((pacer.behind(0), pacer.behind(1), pacer.behind(5000)), (0, 1, 5));
        pacer.take(0);
        assert_eq!((pacer.behind(1000), pacer.behind(1001)), (0, 1));
    }

    #[test]
    fn pacer_without_rate_limit_makes_every_frame_due_immediately() {
        let mut pacer = Pacer::new(None, 1_000_000);
        assert_eq!(pacer.due(7, 32), 32);
        assert_eq!(pacer.take(7), 7);
    }

    proptest! {
        #[test]
        fn paced_rate_is_accurate_over_one_second(rate in 1_u32..20_000_000) {
            let ticks_per_second = 2_600_000_000;
            let mut pacer = Pacer::new(Some(f64::from(rate)), ticks_per_second);
            pacer.next += pacer.interval * u64::from(rate);
            let end = pacer.take(0);
            let error = end.abs_diff(ticks_per_second);
            // Allow an error of one part in a hundred thousand.
            prop_assert!(error <= ticks_per_second / 100_000, "{} ticks", error);
        }
    }
}
