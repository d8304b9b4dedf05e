//! The periodic jobs of the control thread: counters, the site file, conditions.

use std::sync::Arc;
use std::time::Duration;

use super::events;
use super::site_file::SiteFileDriver;
use crate::drivers::dpdk_log::DpdkLog;
use crate::state::Shared;
use crate::status;

/// How often counters are read for rates, and how long a learn event may wait.
const COUNTERS: Duration = Duration::from_millis(500);
/// How often a copy of the site that could not be written is tried again.
const COPY: Duration = Duration::from_secs(5);
/// How often everything else is looked at.
const REST: Duration = Duration::from_secs(1);

/// When something was last done.
#[derive(Debug, Default)]
pub(super) struct Every {
    last: Option<Duration>,
}

impl Every {
    pub(super) fn is_due(&mut self, now: Duration, period: Duration) -> bool {
        let due = self.last.is_none_or(|last| now.saturating_sub(last) >= period);
        if due {
            self.last = Some(now);
        }
        due
    }
}

/// The jobs that change nothing in the workers' tables.
pub(super) struct Housekeeping {
    shared: Arc<Shared>,
    dpdk_log: DpdkLog,
    counters: Every,
    copy: Every,
    rest: Every,
}

impl Housekeeping {
    pub(super) fn new(shared: Arc<Shared>, dpdk_log: DpdkLog) -> Self {
        let [counters, copy, rest] = Default::default();
        Self { shared, dpdk_log, counters, copy, rest }
    }

    pub(super) fn tick(&mut self, now: Duration, site_file: &SiteFileDriver) {
        if self.counters.is_due(now, COUNTERS) {
            let reading = self.shared.reading();
            let backlog = self.shared.learning.lock().learner.backlog();
            let mut observed = self.shared.observed.lock();
            observed.window.push(now, reading);
            observed.learning_lag.look(now, backlog);
        }
        if self.copy.is_due(now, COPY) {
            site_file.copy_again();
        }
        if self.rest.is_due(now, REST) {
            self.shared.workers.iter().for_each(|worker| worker.counters.arm_all());
            site_file.poll();
            self.shared.observed.lock().neighbors.expire(now);
            self.follow_conditions(now);
            self.dpdk_log.pass_on();
        }
    }

    fn follow_conditions(&self, now: Duration) {
        let conditions = status::conditions(&self.shared, now);
        self.shared.observed.lock().findings = status::summary(&conditions);
        let changes = self.shared.observed.lock().since.update(now, &conditions);
        for ended in &changes.ended {
            self.shared.events.record(events::of_cleared(ended));
        }
        for condition in &changes.appeared {
            self.shared.events.record(events::of_raised(condition));
        }
    }
}
