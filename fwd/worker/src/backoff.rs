//! Idle backoff: when a worker without frames sleeps, and for how long.

use std::time::{Duration, Instant};

/// Whether a worker has its core to itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sharing {
    /// The core is dedicated: busy-poll and never sleep.
    Dedicated,
    /// The core is shared: sleep briefly after a while without frames.
    Shared,
    /// The core is shared and latency is secondary: sleep this long after every empty iteration.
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

/// Returns the sleep time after `sleeps` consecutive sleeps.
fn sleep_time(sleeps: u32) -> Duration {
    let doubled = (sleeps / SLEEPS_TO_DOUBLE).min(u32::BITS - 1);
    MIN_SLEEP.saturating_mul(1 << doubled).min(MAX_SLEEP)
}

/// Counts empty iterations and decides when to sleep.
#[derive(Debug)]
pub(crate) struct Backoff {
    sharing: Sharing,
    empty: u32,
    /// Number of contended sleeps still to do, counting down from [`CONTENDED_SLEEPS`].
    contended: u32,
}

impl Backoff {
    pub(crate) fn new(sharing: Sharing) -> Self {
        if sharing != Sharing::Dedicated {
            // Minimise timer slack: by default the kernel adds up to 50 us to every sleep to save wake-ups.
            rte_rs::minimize_timer_slack();
        }
        Self { sharing, empty: 0, contended: 0 }
    }

    /// Called after every iteration. Returns true if the worker slept.
    #[inline]
    pub(crate) fn end_iteration(&mut self, busy: bool) -> bool {
        if busy {
            self.empty = 0;
            return false;
        }
        self.empty = self.empty.saturating_add(1);
        let Some(time) = self.next_sleep() else {
            std::hint::spin_loop();
            return false;
        };
        #[expect(
            clippy::disallowed_methods,
            reason = "the worker's own clock, off the packet path"
        )]
        let begin = Instant::now();
        std::thread::sleep(time);
        self.record_wakeup(begin.elapsed().saturating_sub(time));
        true
    }

    #[inline]
    fn next_sleep(&self) -> Option<Duration> {
        match self.sharing {
            Sharing::Dedicated => None,
            Sharing::Sleeping(time) => Some(time),
            Sharing::Shared if self.contended > 0 => Some(CONTENDED_SLEEP),
            Sharing::Shared => self.empty.checked_sub(SPIN_ITERATIONS).map(sleep_time),
        }
    }

    fn record_wakeup(&mut self, late: Duration) {
        self.contended =
            if late >= LATE_WAKEUP { CONTENDED_SLEEPS } else { self.contended.saturating_sub(1) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_wakeup_switches_to_longer_sleeps_for_a_while() {
        let mut backoff = Backoff::new(Sharing::Shared);
        backoff.record_wakeup(LATE_WAKEUP / 2);
        assert_eq!(backoff.next_sleep(), None);
        backoff.record_wakeup(LATE_WAKEUP);
        assert!(!backoff.end_iteration(true), "frames that are there do not wait");
        for _ in 0..CONTENDED_SLEEPS {
            assert_eq!(backoff.next_sleep(), Some(CONTENDED_SLEEP));
            backoff.record_wakeup(Duration::ZERO);
        }
        assert_eq!(backoff.next_sleep(), None);
    }

    #[test]
    fn worker_with_a_fixed_sleep_time_sleeps_only_after_empty_iterations() {
        let sleep = Duration::from_millis(1);
        let mut backoff = Backoff::new(Sharing::Sleeping(sleep));
        assert_eq!(
            [false, true, false].map(|busy| backoff.end_iteration(busy)),
            [true, false, true]
        );
        backoff.record_wakeup(LATE_WAKEUP);
        assert_eq!(backoff.next_sleep(), Some(sleep));
    }

    #[test]
    fn idle_sleep_doubles_up_to_a_maximum() {
        let at = |sleeps| sleep_time(sleeps).as_micros();
        assert_eq!([0, 511, 512, 1023, 1024, 1536].map(at), [20, 20, 40, 40, 80, 160]);
        assert_eq!([2048, u32::MAX].map(at), [160, 160]);
    }
}
