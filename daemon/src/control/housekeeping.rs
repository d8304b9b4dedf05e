//! The periodic jobs of the control thread: counters, the site file, conditions.

use std::sync::Arc;
use std::time::Duration;

use super::events;
use super::site_file::SiteFileDriver;
use crate::drivers::dpdk_log::DpdkLog;
use crate::state::Shared;
use crate::status;

/// Interval at which counters are sampled for rates and the learn backlog is checked.
const COUNTERS_INTERVAL: Duration = Duration::from_millis(500);
/// Retry interval for a failed write of the site file.
const COPY_INTERVAL: Duration = Duration::from_secs(5);
/// Interval of all other periodic jobs.
const OTHER_INTERVAL: Duration = Duration::from_secs(1);

/// Timer for a periodic job.
#[derive(Debug, Default)]
pub(super) struct Periodic {
    last: Option<Duration>,
}

impl Periodic {
    pub(super) fn is_due(&mut self, now: Duration, period: Duration) -> bool {
        let due = self.last.is_none_or(|last| now.saturating_sub(last) >= period);
        if due {
            self.last = Some(now);
        }
        due
    }
}

/// The periodic jobs that do not change the workers' tables.
pub(super) struct Housekeeping {
    shared: Arc<Shared>,
    dpdk_log: DpdkLog,
    counters: Periodic,
    copy: Periodic,
    rest: Periodic,
}

impl Housekeeping {
    pub(super) fn new(shared: Arc<Shared>, dpdk_log: DpdkLog) -> Self {
        let [counters, copy, rest] = Default::default();
        Self { shared, dpdk_log, counters, copy, rest }
    }

    pub(super) fn tick(&mut self, now: Duration, site_file: &SiteFileDriver) {
        if self.counters.is_due(now, COUNTERS_INTERVAL) {
            let reading = self.shared.reading();
            let backlog = self.shared.learning.lock().learner.backlog();
            let mut observed = self.shared.observed.lock();
            observed.window.push(now, reading);
            observed.learning_lag.sample(now, backlog);
        }
        if self.copy.is_due(now, COPY_INTERVAL) {
            site_file.retry_copy();
        }
        if self.rest.is_due(now, OTHER_INTERVAL) {
            self.shared.workers.iter().for_each(|worker| worker.counters.arm_all());
            site_file.poll();
            self.shared.observed.lock().neighbors.expire(now);
            self.follow_conditions(now);
            self.dpdk_log.forward();
        }
    }

    fn follow_conditions(&self, now: Duration) {
        let conditions = status::conditions(&self.shared, now);
        self.shared.observed.lock().findings = status::summary(&conditions);
        let changes = self.shared.observed.lock().since.update(now, &conditions);
        for ended in &changes.ended {
            self.shared.events.record(events::cleared_event(ended));
        }
        for condition in &changes.appeared {
            self.shared.events.record(events::raised_event(condition));
        }
    }
}
