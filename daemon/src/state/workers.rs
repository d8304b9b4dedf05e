//! The workers as everyone but the control thread sees them.
//!
//! The control thread owns the handles and copies what they show; so a stalled control thread looks
//! like stalled workers, and the watchdog notices both.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bridge_model::text::Readable;
use bridge_model::types::{Epoch, Revision};
use fwd::counters::WorkerCounters;
use fwd_worker::{Heartbeat, Observation, Stalls};

/// Between two reports of stalls.
const REPORT_AGAIN: Duration = Duration::from_secs(60);

/// One worker.
#[derive(Debug)]
pub struct WorkerView {
    /// Its number, from 0.
    pub index: u32,
    /// The CPU it runs on.
    pub cpu: u32,
    /// The instruction set of its kernels.
    pub isa: &'static str,
    /// Its counters.
    pub counters: Arc<WorkerCounters>,
    /// Whether nothing else is meant to run on its CPU.
    pub is_alone: bool,
    heartbeat: Heartbeat,
    ticks_per_second: u64,
    alive_at: AtomicU64,
    busy: AtomicU64,
    all: AtomicU64,
    gap_max: AtomicU64,
    /// Stalls that were reported, and when.
    reported: AtomicU64,
    reported_at: AtomicU64,
    epoch: AtomicU64,
    revision: AtomicU64,
}

/// What never changes about a worker.
#[derive(Clone, Copy, Debug)]
pub struct WorkerFacts {
    /// Its number, from 0.
    pub index: u32,
    /// The CPU it runs on.
    pub cpu: u32,
    /// The instruction set of its kernels.
    pub isa: &'static str,
    /// Whether nothing else is meant to run on its CPU.
    pub is_alone: bool,
    /// How many of its ticks make a second.
    pub ticks_per_second: u64,
}

impl WorkerView {
    /// A worker that has just been started.
    pub fn new(facts: WorkerFacts, counters: Arc<WorkerCounters>, heartbeat: Heartbeat) -> Self {
        let WorkerFacts { index, cpu, isa, is_alone, ticks_per_second } = facts;
        let zero = || AtomicU64::new(0);
        Self {
            index,
            cpu,
            isa,
            counters,
            is_alone,
            heartbeat,
            ticks_per_second,
            alive_at: AtomicU64::new(rte_rs::ticks()),
            busy: zero(),
            all: zero(),
            gap_max: zero(),
            reported: zero(),
            reported_at: zero(),
            epoch: zero(),
            revision: zero(),
        }
    }

    /// Takes what the worker shows.
    pub(crate) fn observe(&self, seen: &Observation) {
        // One that has not made its first turn yet counts from when it was made.
        if seen.alive_at != 0 {
            self.alive_at.store(seen.alive_at, Ordering::Relaxed);
        }
        self.busy.store(seen.busy_ticks, Ordering::Relaxed);
        let all = seen.busy_ticks + seen.idle_ticks + seen.slept_ticks;
        self.all.store(all, Ordering::Relaxed);
        self.gap_max.fetch_max(seen.poll_gap_max_ticks, Ordering::Relaxed);
        if seen.stalls.all() > self.reported.load(Ordering::Relaxed) {
            self.report_stalls(seen.stalls);
        }
    }

    /// Says that frames may have been lost before anybody saw them, and why; once a minute at most.
    fn report_stalls(&self, stalls: Stalls) {
        let now = rte_rs::ticks();
        let since = now.saturating_sub(self.reported_at.load(Ordering::Relaxed));
        if self.reported.load(Ordering::Relaxed) > 0
            && ticks_as_time(since, self.ticks_per_second) < REPORT_AGAIN
        {
            return;
        }
        self.reported_at.store(now, Ordering::Relaxed);
        self.reported.store(stalls.all(), Ordering::Relaxed);
        tracing::info!(
            worker = self.index,
            cpu = self.cpu,
            longest = %Readable(self.poll_gap_max()),
            other_program = stalls.preempted,
            new_tables = stalls.changed,
            driver = stalls.driver,
            "the worker did not poll for more than 250 µs (counts are since the start); see docs/operate/troubleshooting.md"
        );
    }

    /// Takes which image the worker runs.
    pub(crate) fn runs(&self, epoch: Epoch, revision: Revision) {
        self.epoch.store(epoch.0, Ordering::Relaxed);
        self.revision.store(revision.0, Ordering::Relaxed);
    }

    /// When its last turn began, in ticks, as it says itself: a busy control thread does not matter here.
    pub fn turned_at(&self) -> u64 {
        self.heartbeat.turned_at()
    }

    /// For how long the control thread has not seen it.
    pub fn silent_for(&self) -> Duration {
        let alive_at = self.alive_at.load(Ordering::Relaxed);
        ticks_as_time(rte_rs::ticks().saturating_sub(alive_at), self.ticks_per_second)
    }

    /// So many of its ticks as time.
    pub fn time_of(&self, ticks: u64) -> Duration {
        ticks_as_time(ticks, self.ticks_per_second)
    }

    /// The image it runs.
    pub fn epoch(&self) -> Epoch {
        Epoch(self.epoch.load(Ordering::Relaxed))
    }

    /// The revision that its image was compiled from.
    pub fn revision(&self) -> Revision {
        Revision(self.revision.load(Ordering::Relaxed))
    }

    /// Ticks spent on frames, and all ticks.
    pub fn cycles(&self) -> (u64, u64) {
        (self.busy.load(Ordering::Relaxed), self.all.load(Ordering::Relaxed))
    }

    /// The time spent on frames.
    pub fn busy_time(&self) -> Duration {
        ticks_as_time(self.busy.load(Ordering::Relaxed), self.ticks_per_second)
    }

    /// The longest time between two polls so far.
    pub fn poll_gap_max(&self) -> Duration {
        ticks_as_time(self.gap_max.load(Ordering::Relaxed), self.ticks_per_second)
    }
}

/// `ticks` as time.
pub fn ticks_as_time(ticks: u64, per_second: u64) -> Duration {
    let nanoseconds = u128::from(ticks) * 1_000_000_000 / u128::from(per_second.max(1));
    Duration::from_nanos(u64::try_from(nanoseconds).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_become_time_without_overflow() {
        assert_eq!(ticks_as_time(5_000_000_000, 2_500_000_000), Duration::from_secs(2));
        assert_eq!(ticks_as_time(u64::MAX, 1).as_nanos(), u128::from(u64::MAX));
        assert_eq!(ticks_as_time(7, 0), Duration::from_secs(7));
    }
}
