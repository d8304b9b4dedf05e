//! Delays protocol timeouts until the workers have polled their queues, since a peer only seems silent while they have
//! not.
//!
//! On an overloaded machine a worker may not run for longer than a peer's timeout. The peer's packets then wait in a
//! device, and trusting the clock would take every tunnel down at once. So a deadline takes effect only after each
//! worker completes two iterations: the one in progress, and one that polls all its queues.

use std::time::Duration;

/// Maximum time that a deadline waits for a stalled worker. The stall is reported elsewhere, and must not hold up the
/// timers of peers that other workers serve.
const MAX_WAIT: Duration = Duration::from_secs(1);
/// Iterations that each worker must complete.
const ITERATIONS: u64 = 2;

/// The workers' iteration counts when a deadline was first reached.
#[derive(Debug, Default)]
pub(super) struct PollBarrier {
    pending: Option<(Duration, Vec<u64>)>,
}

impl PollBarrier {
    /// Returns the deadline `due` and the time at which it was first reached, once every worker has polled its queues
    /// since then. Packets later than that time may still be unread. `iterations` gives each worker's completed count.
    pub(super) fn confirm(
        &mut self,
        now: Duration,
        due: Option<Duration>,
        iterations: impl Iterator<Item = u64> + Clone,
    ) -> Option<(Duration, Duration)> {
        if due.is_none() {
            // No deadline is due: a packet received meanwhile has postponed it.
            self.pending = None;
            return None;
        }
        let (since, before) =
            self.pending.get_or_insert_with(|| (now, iterations.clone().collect()));
        let have_polled = iterations.zip(&*before).all(|(now, before)| now >= before + ITERATIONS);
        let is_sure = have_polled || now.saturating_sub(*since) >= MAX_WAIT;
        let met = due.zip(Some(*since)).filter(|_| is_sure);
        if is_sure {
            self.pending = None;
        }
        met
    }

    /// Returns for how long a deadline has been waiting for the workers.
    pub(super) fn waited(&self, now: Duration) -> Duration {
        self.pending.as_ref().map_or(Duration::ZERO, |(since, _)| now.saturating_sub(*since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);
    const DUE: Option<Duration> = Some(MS);

    #[test]
    fn deadline_fires_only_after_every_worker_has_polled_its_queues() {
        let mut barrier = PollBarrier::default();

        assert_eq!(barrier.confirm(MS, DUE, [7, 7].into_iter()), None);
        assert_eq!(barrier.confirm(300 * MS, DUE, [8, 900].into_iter()), None);
        assert_eq!(barrier.confirm(301 * MS, DUE, [9, 901].into_iter()), Some((MS, MS)));
        assert_eq!(barrier.confirm(302 * MS, DUE, [9, 901].into_iter()), None, "the next one");
    }

    #[test]
    fn postponed_deadline_restarts_the_wait_for_workers() {
        let mut barrier = PollBarrier::default();

        assert_eq!(barrier.confirm(MS, DUE, [7].into_iter()), None);
        assert_eq!(barrier.confirm(2 * MS, None, [8].into_iter()), None);
        assert_eq!(barrier.confirm(3 * MS, DUE, [9].into_iter()), None);
        assert_eq!(barrier.confirm(4 * MS, DUE, [11].into_iter()), Some((MS, 3 * MS)));
    }

    #[test]
    fn stalled_worker_delays_deadlines_by_at_most_one_second() {
        let mut barrier = PollBarrier::default();

        assert_eq!(barrier.confirm(MS, DUE, [1].into_iter()), None);
        assert_eq!(barrier.confirm(1000 * MS, DUE, [1].into_iter()), None);
        assert_eq!(barrier.waited(1000 * MS), 999 * MS);
        assert_eq!(barrier.confirm(1001 * MS, DUE, [1].into_iter()), Some((MS, MS)));
        assert_eq!(barrier.waited(1001 * MS), Duration::ZERO);
    }
}
