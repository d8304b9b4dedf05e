//! Leases: which VLANs this host forwards changes without a change of the site.

use std::time::Duration;

use bridge_model::compile::Leases;
use bridge_model::topology::VlanSet;
use bridge_model::types::Name;
use fwd_worker::{Progress, WorkerHandle};

use super::Control;
use crate::convergence::Takeover;
use crate::leases::Vids;

/// A worker that does not turn for so long is not waited for: see `diagnosis`.
const PATIENCE: Duration = Duration::from_secs(1);

/// What is under way.
#[derive(Debug, Default)]
pub(super) struct Opening {
    /// Since when, and how far each worker was then. What another host forwarded last may still wait in a queue of
    /// ours: it has to be passed on by the old tables, and not by the trunk that is about to open.
    waits: Option<(Duration, Vec<Progress>)>,
}

impl Opening {
    pub(super) const fn is_under_way(&self) -> bool {
        self.waits.is_some()
    }
}

impl Control {
    /// Compiles what may be forwarded now, and forgets what was learned behind hosts that fell.
    pub(super) fn follow_leases(&mut self, now: Duration) {
        if self.leases.take_news() {
            self.begin_watch(now);
            self.opening.waits =
                Some((now, self.workers.iter().map(WorkerHandle::progress).collect()));
        }
        let progress = self.workers.iter().map(WorkerHandle::progress);
        if let Some((since, before)) = &self.opening.waits
            && (progress.zip(before).all(|(now, before)| now.is_past(*before))
                || now.saturating_sub(*since) >= PATIENCE)
            && self.leases.is_its_turn(self.view.leases.as_ref(), now.saturating_sub(*since))
        {
            self.opening.waits = None;
            self.take_leases(now);
        }
    }

    fn take_leases(&mut self, now: Duration) {
        let void = self.leases.take_fallen();
        let leases = self.leases.leases(self.view.leases.as_ref());
        let passed_over = self.leases.passed_over();
        if leases == self.view.leases && passed_over == self.view.passed_over && void.is_empty() {
            return;
        }
        let site = self.shared.site();
        let is_replaceable =
            |leases: &Leases| self.leases.is_replaceable(leases, &site.topology, &self.view);
        // By the site file alone a host that is passed over would forward what others do.
        let needed =
            leases.as_ref().is_some_and(is_replaceable) || passed_over.contains(&self.view.host);
        if self.store.needs_leases() != needed
            && let Err(error) = self.store.note_leases(needed)
        {
            tracing::error!(%error, "a restart will not know at once whether this host needs leases");
        }
        let fallen = leases.as_ref().filter(|leases| leases.fallen.contains(&self.view.host));
        let lost =
            fallen.map(|now| opened(Some(now), self.view.leases.as_ref())).unwrap_or_default();
        let opened = opened(self.view.leases.as_ref(), leases.as_ref());
        if let Some(leases) = &leases {
            let vids: usize = leases.open.values().map(VlanSet::len).sum();
            let epoch = leases.rights.epoch();
            tracing::info!(%epoch, vids, void = void.len(), "the right to forward has changed");
        }
        (self.view.leases, self.view.passed_over) = (leases, passed_over);
        self.republish(&void);
        if !opened.is_empty() || !lost.is_empty() {
            self.watch_moved(now, &opened, &lost);
        }
    }

    /// Remembers how long it took.
    pub(super) fn note_takeovers(&self, takeovers: Vec<Takeover>) {
        if takeovers.is_empty() {
            return;
        }
        let mut observed = self.shared.observed.lock();
        for takeover in takeovers {
            let Takeover { gateway, vids, from, had_failed, gap, .. } = &takeover;
            tracing::info!(%gateway, %vids, %from, had_failed, ?gap, "took over from another host");
            observed.convergence.note(takeover);
        }
    }
}

/// The VIDs that are forwarded now and were not before.
fn opened(before: Option<&Leases>, after: Option<&Leases>) -> Vids {
    let Some(after) = after else { return Vids::new() };
    let new = |(gateway, vids): (&Name, &VlanSet)| {
        let was_open = before.and_then(|before| before.open.get(gateway));
        let vids = was_open.map_or_else(|| vids.clone(), |was_open| vids.difference(was_open));
        (!vids.is_empty()).then(|| (gateway.clone(), vids))
    };
    after.open.iter().filter_map(new).collect()
}
