//! Idle backoff: whether a worker without frames polls, sleeps or parks. Independent of DPDK and of the clock.
//!
//! A parked worker is woken by the next frame. That is the cheapest and fastest way to wait for sparse frames, but
//! would cost a stream one wake-up per frame. So between dense frames the worker polls and takes timed sleeps.

use rte_rs::Unparked;
use std::time::Duration;

/// Whether a worker has its core to itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sharing {
    /// The core is dedicated: busy-poll and never sleep.
    Dedicated,
    /// The core is dedicated: busy-poll through a stream, and sleep this long between polls once it has paused.
    Resting(Duration),
    /// The core is shared: park between sparse frames if possible, and otherwise sleep briefly.
    Shared,
    /// The core is shared and latency is secondary: between dense frames, sleep this long after every empty iteration.
    Sleeping(Duration),
}

/// Empty iterations before the first sleep: about 50 us of polling, so that a steady stream never causes one.
const SPIN_ITERATIONS: u32 = 512;

/// The initial sleep time. The kernel adds its wake-up latency: 20 to 25 us in a virtual machine, without timer slack.
/// So on a free core a frame waits about 45 us at most, and longer only after an idle period (see `sleep_time`).
const MIN_SLEEP: Duration = Duration::from_micros(20);

/// Sleeps after which the sleep time doubles, up to [`MAX_SLEEP`]: about 20 ms without frames. Frequent useless
/// wake-ups take the core from other threads.
const SLEEPS_TO_DOUBLE: u32 = 512;

/// The longest sleep, reached after about 150 ms without a frame.
const MAX_SLEEP: Duration = Duration::from_micros(160);

/// A wake-up that is later than this shows that a busy thread competes for the core.
const LATE_WAKEUP: Duration = Duration::from_millis(1);

/// After a late wake-up, the worker sleeps this long as soon as it is idle, [`CONTENDED_SLEEPS`] times. Useless polling
/// would use up its CPU share, and the scheduler would then delay it by tens of milliseconds when frames arrive.
const CONTENDED_SLEEP: Duration = Duration::from_micros(500);
const CONTENDED_SLEEPS: u32 = 256;

/// Frames are sparse if the worker sleeps at least this long between them, and at least twice a fixed sleep time.
const SPARSE_GAP: Duration = Duration::from_micros(50);
/// The moving average of the gaps spans about this many. A gap counts as at most this many sparse ones, so that a
/// stream is recognized within 16 gaps after any pause.
const GAPS: u32 = 8;
/// Empty iterations before each park. Other threads unpark a worker and count two to know that it has polled its queues.
const POLLS_BEFORE_PARK: u32 = 2;

/// Returns the sleep time after `sleeps` consecutive sleeps.
fn sleep_time(sleeps: u32) -> Duration {
    let doubled = (sleeps / SLEEPS_TO_DOUBLE).min(u32::BITS - 1);
    MIN_SLEEP.saturating_mul(1 << doubled).min(MAX_SLEEP)
}

/// A worker's idle action before its next iteration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rest {
    Poll,
    Sleep(Duration),
    /// Block until there is work.
    Park,
}

/// Follows the iterations of a worker that may sleep, and decides how it rests.
#[derive(Debug)]
pub(crate) struct Backoff {
    sharing: Sharing,
    /// Empty iterations since the last busy one.
    empty: u32,
    /// Empty iterations since the last busy one or the last park.
    polls: u32,
    /// Number of contended sleeps still to do, counting down from [`CONTENDED_SLEEPS`].
    contended: u32,
    /// Time asleep or parked since the last busy iteration.
    gap: Duration,
    mean_gap: Duration,
    /// A queue ended the last park and has yielded no frame. It may end the next park too, so a sleep comes first.
    is_queue_stuck: bool,
}

impl Backoff {
    pub(crate) const fn new(sharing: Sharing) -> Self {
        Self {
            sharing,
            empty: 0,
            polls: 0,
            contended: 0,
            gap: Duration::ZERO,
            mean_gap: Duration::ZERO,
            is_queue_stuck: false,
        }
    }

    /// Called after every iteration. `can_park` says whether all work would end a park.
    pub(crate) fn end_iteration(&mut self, busy: bool, can_park: impl FnOnce() -> bool) -> Rest {
        if busy {
            if self.empty > 0 {
                self.end_gap();
            }
            return Rest::Poll;
        }
        self.empty = self.empty.saturating_add(1);
        self.polls = self.polls.saturating_add(1);
        if self.gap.max(self.mean_gap) >= self.sparse_gap() && !self.is_queue_stuck && can_park() {
            return if self.polls < POLLS_BEFORE_PARK { Rest::Poll } else { Rest::Park };
        }
        self.next_sleep().map_or(Rest::Poll, Rest::Sleep)
    }

    /// Records that a sleep of `time` has taken `took`.
    pub(crate) fn record_sleep(&mut self, time: Duration, took: Duration) {
        let is_late = took.saturating_sub(time) >= LATE_WAKEUP;
        self.contended = if is_late { CONTENDED_SLEEPS } else { self.contended.saturating_sub(1) };
        self.gap = self.gap.saturating_add(took);
        self.is_queue_stuck = false;
    }

    pub(crate) fn record_park(&mut self, reason: Unparked, took: Duration) {
        self.contended = self.contended.saturating_sub(1);
        self.gap = self.gap.saturating_add(took);
        self.polls = 0;
        self.is_queue_stuck = reason == Unparked::Queue;
    }

    fn end_gap(&mut self) {
        let gap = std::mem::take(&mut self.gap).min(self.sparse_gap() * GAPS);
        self.mean_gap = (self.mean_gap * (GAPS - 1) + gap) / GAPS;
        (self.empty, self.polls, self.is_queue_stuck) = (0, 0, false);
    }

    fn sparse_gap(&self) -> Duration {
        self.fixed_sleep().map_or(SPARSE_GAP, |time| SPARSE_GAP.max(time * 2))
    }

    const fn fixed_sleep(&self) -> Option<Duration> {
        match self.sharing {
            Sharing::Sleeping(time) => Some(time),
            Sharing::Shared if self.contended > 0 => Some(CONTENDED_SLEEP),
            Sharing::Shared | Sharing::Dedicated | Sharing::Resting(_) => None,
        }
    }

    fn next_sleep(&self) -> Option<Duration> {
        if let Sharing::Resting(time) = self.sharing {
            return (self.empty >= SPIN_ITERATIONS).then_some(time);
        }
        self.fixed_sleep().or_else(|| self.empty.checked_sub(SPIN_ITERATIONS).map(sleep_time))
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const MS: Duration = Duration::from_millis(1);
    const US: Duration = Duration::from_micros(1);

    /// Runs empty iterations until the worker stops polling.
    fn next_rest(backoff: &mut Backoff) -> Rest {
        let mut rests = std::iter::repeat_with(|| backoff.end_iteration(false, || true));
        rests.find(|rest| *rest != Rest::Poll).unwrap()
    }

    /// A worker that has been parked between frames for a while.
    fn at_rest(sharing: Sharing) -> Backoff {
        let mut backoff = Backoff::new(sharing);
        for _ in 0..100 {
            backoff.end_iteration(false, || true);
            backoff.record_park(Unparked::Queue, 100 * MS);
            backoff.end_iteration(true, || true);
        }
        backoff
    }

    #[test]
    fn late_wakeup_switches_to_longer_sleeps_for_a_while() {
        let mut backoff = Backoff::new(Sharing::Shared);
        backoff.record_sleep(MIN_SLEEP, LATE_WAKEUP / 2);
        assert_eq!(backoff.next_sleep(), None);
        backoff.record_sleep(MIN_SLEEP, MIN_SLEEP + LATE_WAKEUP);
        assert_eq!(backoff.end_iteration(true, || false), Rest::Poll, "frames do not wait");
        for _ in 0..CONTENDED_SLEEPS {
            assert_eq!(backoff.next_sleep(), Some(CONTENDED_SLEEP));
            backoff.record_sleep(CONTENDED_SLEEP, CONTENDED_SLEEP);
        }
        assert_eq!(backoff.next_sleep(), None);
    }

    #[test]
    fn worker_that_cannot_park_sleeps_after_empty_iterations() {
        let mut backoff = at_rest(Sharing::Sleeping(MS));
        assert_eq!(
            [false, true, false].map(|busy| backoff.end_iteration(busy, || false)),
            [Rest::Sleep(MS), Rest::Poll, Rest::Sleep(MS)]
        );
        backoff.record_sleep(MS, MS + LATE_WAKEUP);
        assert_eq!(backoff.next_sleep(), Some(MS));
    }

    #[test]
    fn resting_worker_polls_through_short_gaps_and_sleeps_in_long_ones() {
        let mut backoff = Backoff::new(Sharing::Resting(MS));
        for _ in 0..2 {
            let mut rest = |busy| backoff.end_iteration(busy, || false);
            assert!((0..SPIN_ITERATIONS).all(|turn| rest(turn == 0) == Rest::Poll));
            assert_eq!([false; 2].map(rest), [Rest::Sleep(MS); 2]);
        }
    }

    #[test]
    fn worker_parks_when_a_stream_ends() {
        for (sharing, sleeps) in [(Sharing::Shared, 3), (Sharing::Sleeping(MS), 2)] {
            let mut backoff = Backoff::new(sharing);
            let mut slept = 0;
            while let Rest::Sleep(time) = next_rest(&mut backoff) {
                backoff.record_sleep(time, time);
                slept += 1;
            }
            assert_eq!(slept, sleeps, "{sharing:?}");
        }
    }

    #[test]
    fn worker_polls_twice_before_each_park() {
        let mut backoff = at_rest(Sharing::Shared);
        for _ in 0..3 {
            assert_eq!(
                [(); 2].map(|()| backoff.end_iteration(false, || true)),
                [Rest::Poll, Rest::Park]
            );
            backoff.record_park(Unparked::Other, Duration::ZERO);
        }
    }

    #[test]
    fn stream_ends_parking_within_a_few_frames() {
        for sharing in [Sharing::Shared, Sharing::Sleeping(MS)] {
            let mut backoff = at_rest(sharing);
            for _ in 0..16 {
                assert_eq!(next_rest(&mut backoff), Rest::Park);
                backoff.record_park(Unparked::Queue, US);
                backoff.end_iteration(true, || true);
            }
            assert_matches!(next_rest(&mut backoff), Rest::Sleep(_), "{sharing:?}");
        }
    }

    #[test]
    fn queue_that_is_ready_without_frames_causes_no_busy_loop() {
        let mut backoff = at_rest(Sharing::Shared);
        for _ in 0..3 {
            assert_eq!(next_rest(&mut backoff), Rest::Park);
            backoff.record_park(Unparked::Queue, Duration::ZERO);
            assert_eq!(next_rest(&mut backoff), Rest::Sleep(MIN_SLEEP));
            backoff.record_sleep(MIN_SLEEP, MIN_SLEEP);
        }
    }

    #[test]
    fn idle_sleep_doubles_up_to_a_maximum() {
        let at = |sleeps| sleep_time(sleeps).as_micros();
        assert_eq!([0, 511, 512, 1023, 1024, 1536].map(at), [20, 20, 40, 40, 80, 160]);
        assert_eq!([2048, u32::MAX].map(at), [160, 160]);
    }
}
