//! Decides how long the protocol thread sleeps, and whether the workers wake it for frames.
//!
//! A dedicated worker makes no system call, so the thread polls its ring. If all workers share their cores, they wake
//! the thread for sparse frames. Dense frames and timers are handled in batches, since a wake-up costs more than either.

use std::time::Duration;

/// Maximum sleep during a switchover, announcements, pings or shutdown. Events that are closer together are dense.
pub(super) const SLEEP: Duration = Duration::from_millis(1);
/// Maximum sleep if no frame is expected, or a frame ends the sleep. Bounds the delay of API requests.
const SLEEP_IDLE: Duration = Duration::from_millis(10);
/// Minimum sleep under load. The thread has priority, so other threads would otherwise get no CPU.
const SLEEP_BUSY: Duration = Duration::from_micros(50);
/// Minimum time between two runs of the timers, per peer and up to [`SLEEP`]. Each run wakes every sleeping worker.
const TIMER_SPACING: Duration = Duration::from_micros(4);

/// The frames that an iteration has taken from the workers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Load {
    #[default]
    None,
    /// A few packets of the underlay's protocols.
    Light,
    /// Many packets, or frames of the bridges, which may come at line rate.
    Heavy,
}

/// The protocol thread's work other than timers, which decides how long it may sleep.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Duty {
    /// No protocol is configured.
    None,
    /// Frames and orders.
    #[default]
    Listen,
    /// As `Listen`, and poll the gateway's view of an unhealthy underlay.
    Watch,
    /// A switchover, announcements or pings are in progress.
    Urgent,
}

/// The thread's state at the end of an iteration.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Outlook {
    pub(super) load: Load,
    pub(super) duty: Duty,
    /// The earliest timer.
    pub(super) due: Option<Duration>,
    /// How long that timer has been waiting for the workers to poll their queues.
    pub(super) waited: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sleep {
    /// Frames wait in the rings until the sleep ends.
    Fixed(Duration),
    /// The workers end the sleep when they have a frame.
    UntilFrame(Duration),
}

#[derive(Debug)]
pub(super) struct Pacing {
    /// Whether every worker shares its core, and so can wake the thread.
    are_workers_shared: bool,
    /// Maximum wait of a frame while any protocol is active. A copy, because reading the fail-over timers takes a lock.
    pub(super) poll_interval: Duration,
    /// The end of the last iteration that had frames.
    frames_at: Option<Duration>,
    /// The earliest time of the next run of the timers.
    timers_from: Duration,
}

impl Pacing {
    pub(super) const fn new(are_workers_shared: bool) -> Self {
        Self {
            are_workers_shared,
            poll_interval: SLEEP,
            frames_at: None,
            timers_from: Duration::ZERO,
        }
    }

    /// Records that the timers have run, on a host with this many peers.
    pub(super) fn record_timers(&mut self, now: Duration, peers: usize) {
        if self.are_workers_shared {
            let peers = u32::try_from(peers).unwrap_or(u32::MAX);
            self.timers_from = now + TIMER_SPACING.saturating_mul(peers).min(SLEEP);
        }
    }

    /// Returns when to run a timer that expires at `due`.
    pub(super) fn batched(&self, due: Duration) -> Duration {
        due.max(self.timers_from)
    }

    pub(super) fn next_sleep(&mut self, now: Duration, outlook: Outlook) -> Sleep {
        let Outlook { load, duty, due, waited } = outlook;
        let is_dense = load != Load::None
            && self.frames_at.replace(now).is_some_and(|last| now.saturating_sub(last) < SLEEP);
        if load == Load::Heavy || load == Load::Light && !self.are_workers_shared {
            return Sleep::Fixed(SLEEP_BUSY);
        }
        let polled = match duty {
            Duty::None => SLEEP_IDLE,
            Duty::Listen | Duty::Watch => self.poll_interval,
            Duty::Urgent => SLEEP,
        };
        // Back off while a deadline waits for a worker: polling at real-time priority would take that worker's CPU.
        let back_off = waited.min(SLEEP);
        let left = due.map_or(SLEEP_IDLE, |due| due.saturating_sub(now).max(back_off));
        if self.are_workers_shared && duty == Duty::Listen && !is_dense && left > polled {
            Sleep::UntilFrame(left.min(SLEEP_IDLE))
        } else {
            Sleep::Fixed(left.clamp(SLEEP_BUSY, polled))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn with_load(load: Load) -> Outlook {
        Outlook { load, ..Outlook::default() }
    }

    #[test]
    fn rings_of_dedicated_workers_are_polled() {
        let mut pacing = Pacing::new(false);
        assert_eq!(pacing.next_sleep(MS, with_load(Load::None)), Sleep::Fixed(SLEEP));
        assert_eq!(pacing.next_sleep(2 * MS, with_load(Load::Light)), Sleep::Fixed(SLEEP_BUSY));
        pacing.record_timers(3 * MS, 500);
        assert_eq!(pacing.batched(3 * MS), 3 * MS);
    }

    #[test]
    fn shared_workers_wake_the_thread_only_for_sparse_frames() {
        let mut pacing = Pacing::new(true);
        let woken = Sleep::UntilFrame(SLEEP_IDLE);
        assert_eq!(pacing.next_sleep(MS, with_load(Load::Light)), woken);
        assert_eq!(pacing.next_sleep(6 * MS, with_load(Load::Light)), woken);
        assert_eq!(pacing.next_sleep(6 * MS + MS / 2, with_load(Load::Light)), Sleep::Fixed(SLEEP));
        assert_eq!(pacing.next_sleep(8 * MS, with_load(Load::Heavy)), Sleep::Fixed(SLEEP_BUSY));
        assert_eq!(pacing.next_sleep(9 * MS, with_load(Load::None)), woken);
    }

    #[test]
    fn sleep_ends_at_the_next_timer() {
        let mut pacing = Pacing::new(true);
        let mut at = |due| pacing.next_sleep(MS, Outlook { due: Some(due), ..Outlook::default() });
        assert_eq!(at(8 * MS), Sleep::UntilFrame(7 * MS));
        assert_eq!(at(MS + MS / 2), Sleep::Fixed(MS / 2));
        assert_eq!(at(MS), Sleep::Fixed(SLEEP_BUSY));
    }

    #[test]
    fn duties_without_a_wakeup_are_polled() {
        let mut pacing = Pacing::new(true);
        for duty in [Duty::Watch, Duty::Urgent] {
            let outlook = Outlook { duty, ..Outlook::default() };
            assert_eq!(pacing.next_sleep(MS, outlook), Sleep::Fixed(SLEEP));
        }
    }

    #[test]
    fn timers_of_many_peers_are_batched_for_at_most_a_millisecond() {
        let mut pacing = Pacing::new(true);
        pacing.record_timers(MS, 5);
        assert_eq!(pacing.batched(MS + MS / 10), MS + MS / 10);
        pacing.record_timers(MS, 5000);
        assert_eq!([MS + MS / 10, 3 * MS].map(|due| pacing.batched(due)), [2 * MS, 3 * MS]);
    }
}
