//! Read-only view of the workers, for all threads but the control thread.
//!
//! The control thread owns the worker handles and copies their state here. Liveness is read from the worker itself, so
//! that a long compile does not look like a stall.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bridge_model::text::Readable;
use bridge_model::types::{Epoch, Revision};
use fwd::counters::WorkerCounters;
use fwd_worker::{Observation, Stalls, WorkerMonitor};

/// Minimum time between two log messages about stalls.
const REPORT_AGAIN: Duration = Duration::from_secs(60);

/// The published state of one worker.
#[derive(Debug)]
pub struct WorkerView {
    /// The worker's index, from 0.
    pub index: u32,
    /// The CPU that the worker runs on.
    pub cpu: u32,
    /// The instruction set of the worker's SIMD kernels.
    pub isa: &'static str,
    pub counters: Arc<WorkerCounters>,
    /// Whether the worker has a dedicated CPU.
    pub is_dedicated: bool,
    monitor: WorkerMonitor,
    ticks_per_second: u64,
    /// The start of the last iteration that the control thread has seen, and when it looked.
    alive_at: AtomicU64,
    observed_at: AtomicU64,
    busy: AtomicU64,
    all: AtomicU64,
    gap_max: AtomicU64,
    /// Number of stalls already logged. `reported_at` is the time of that message.
    reported: AtomicU64,
    reported_at: AtomicU64,
    epoch: AtomicU64,
    revision: AtomicU64,
}

/// The fixed properties of a worker.
#[derive(Clone, Copy, Debug)]
pub struct WorkerFacts {
    /// The worker's index, from 0.
    pub index: u32,
    /// The CPU that the worker runs on.
    pub cpu: u32,
    /// The instruction set of the worker's SIMD kernels.
    pub isa: &'static str,
    /// Whether the worker has a dedicated CPU.
    pub is_dedicated: bool,
    /// Frequency of the worker's clock.
    pub ticks_per_second: u64,
}

impl WorkerView {
    /// Creates the view of a worker that has just started.
    pub fn new(facts: WorkerFacts, counters: Arc<WorkerCounters>, monitor: WorkerMonitor) -> Self {
        let WorkerFacts { index, cpu, isa, is_dedicated, ticks_per_second } = facts;
        let zero = || AtomicU64::new(0);
        Self {
            index,
            cpu,
            isa,
            counters,
            is_dedicated,
            monitor,
            ticks_per_second,
            alive_at: AtomicU64::new(rte_rs::ticks()),
            observed_at: AtomicU64::new(rte_rs::ticks()),
            busy: zero(),
            all: zero(),
            gap_max: zero(),
            reported: zero(),
            reported_at: zero(),
            epoch: zero(),
            revision: zero(),
        }
    }

    /// Stores the worker's latest observation.
    pub(crate) fn observe(&self, seen: &Observation) {
        // Until the worker's first iteration, keep the creation time.
        if seen.alive_at != 0 {
            self.alive_at.store(seen.alive_at, Ordering::Relaxed);
        }
        self.observed_at.store(rte_rs::ticks(), Ordering::Relaxed);
        self.busy.store(seen.busy_ticks, Ordering::Relaxed);
        let all = seen.busy_ticks + seen.idle_ticks + seen.slept_ticks;
        self.all.store(all, Ordering::Relaxed);
        self.gap_max.fetch_max(seen.poll_gap_max_ticks, Ordering::Relaxed);
        if seen.stalls.all() > self.reported.load(Ordering::Relaxed) {
            self.report_stalls(seen.stalls);
        }
    }

    /// Logs the worker's stalls and their causes, at most once a minute. Frames may have been lost during a stall.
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
            "the worker did not poll for more than 250 µs (counts are since the start); see docs/operate/troubleshooting.md#the-host"
        );
    }

    /// Records the image and revision that the worker runs.
    pub(crate) fn set_running(&self, epoch: Epoch, revision: Revision) {
        self.epoch.store(epoch.0, Ordering::Relaxed);
        self.revision.store(revision.0, Ordering::Relaxed);
    }

    /// Returns the start of the worker's last iteration, in ticks. Read directly from the worker, so a busy control
    /// thread does not delay it.
    pub fn last_iteration(&self) -> u64 {
        self.monitor.last_iteration_at()
    }

    /// Returns the time since the worker's last iteration.
    pub fn silent_for(&self) -> Duration {
        let alive_at = self.alive_at.load(Ordering::Relaxed).max(self.last_iteration());
        self.time_of(rte_rs::ticks().saturating_sub(alive_at))
    }

    /// Returns the age of what the control thread has copied here, such as the epoch.
    pub fn observed_ago(&self) -> Duration {
        self.time_of(rte_rs::ticks().saturating_sub(self.observed_at.load(Ordering::Relaxed)))
    }

    /// Converts the worker's ticks to a duration.
    pub fn time_of(&self, ticks: u64) -> Duration {
        ticks_as_time(ticks, self.ticks_per_second)
    }

    /// Returns the epoch of the image that the worker runs.
    pub fn epoch(&self) -> Epoch {
        Epoch(self.epoch.load(Ordering::Relaxed))
    }

    /// Returns the revision that the worker's image was compiled from.
    pub fn revision(&self) -> Revision {
        Revision(self.revision.load(Ordering::Relaxed))
    }

    /// Returns the ticks spent on frames, and the total ticks.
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

/// Converts clock ticks to a duration.
pub fn ticks_as_time(ticks: u64, per_second: u64) -> Duration {
    let nanoseconds = u128::from(ticks) * 1_000_000_000 / u128::from(per_second.max(1));
    Duration::from_nanos(u64::try_from(nanoseconds).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_convert_to_duration_without_overflow() {
        assert_eq!(ticks_as_time(5_000_000_000, 2_500_000_000), Duration::from_secs(2));
        assert_eq!(ticks_as_time(u64::MAX, 1).as_nanos(), u128::from(u64::MAX));
        assert_eq!(ticks_as_time(7, 0), Duration::from_secs(7));
    }
}
