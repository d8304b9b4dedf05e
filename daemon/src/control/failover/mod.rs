//! The control thread's part in a fail-over: it carries out what [`failover::gateway::Gateway`] decides.

mod announcements;
mod precompute;

use std::sync::Arc;

use bridge_model::compile::Leases;
use bridge_model::topology::VlanSet;
use bridge_model::types::Name;
use failover::announce::vids_of_peer;
use failover::gateway::{self, Action, Change, Event, Gateway, Host};
use fwd_worker::{Progress, WorkerHandle};

use self::announcements::Announcer;
use self::precompute::Precomputed;
use super::{Control, events};
use crate::drivers::failover::Keeper;
use crate::state::Shared;
use crate::state::takeovers::Takeover;

pub(super) struct FailoverDriver {
    pub(super) keeper: Arc<Keeper>,
    /// How far each worker was when the news came that waits to be compiled.
    marks: Option<Vec<Progress>>,
    announcer: Announcer,
    pub(super) precomputed: Precomputed,
}

impl FailoverDriver {
    pub(super) fn new(shared: &Arc<Shared>, keeper: Arc<Keeper>) -> Self {
        let announcer = Announcer::new(Arc::clone(shared));
        Self { keeper, marks: None, announcer, precomputed: Precomputed::default() }
    }

    /// News waits for the workers, or for this host's turn in a switchover.
    pub(super) const fn is_waiting(&self) -> bool {
        self.marks.is_some()
    }
}

impl Control {
    /// Compiles what may be forwarded now, once it is time.
    pub(super) fn follow_leases(&mut self) {
        self.carry_out(self.failover.keeper.handle(Event::Poll));
        let Some(marks) = &self.failover.marks else { return };
        let mut workers = self.publisher.workers().iter().zip(marks);
        let have_emptied_queues = workers.all(|(worker, mark)| worker.progress().is_past(*mark));
        let site = self.shared.site();
        let host = Host { topology: &site.topology, view: &self.view };
        self.carry_out(self.failover.keeper.handle(Event::Workers { host, have_emptied_queues }));
        if !self.failover.keeper.ask(Gateway::is_waiting) {
            self.failover.marks = None;
        }
    }

    /// The leases for a site that has arbiters before the heartbeat thread knows of them.
    pub(super) fn first_leases(&self) -> Option<Leases> {
        self.failover.keeper.ask(|gateway| gateway.first_leases(self.view.leases.as_ref()))
    }

    /// A link has gone down or come up.
    pub(super) fn note_links(&self) {
        let site = self.shared.site();
        self.failover
            .keeper
            .handle(Event::Links(Host { topology: &site.topology, view: &self.view }));
    }

    /// Every worker runs the newest image.
    pub(super) fn note_running(&mut self) {
        let event = Event::Running(self.publisher.published(), self.view.leases.as_ref());
        self.carry_out(self.failover.keeper.handle(event));
    }

    pub(super) fn note_tunnel_up(&mut self, peer: &Name) {
        let site = self.shared.site();
        let vids = vids_of_peer(Host { topology: &site.topology, view: &self.view }, peer);
        self.carry_out(self.failover.keeper.handle(Event::TunnelUp(vids)));
    }

    pub(super) fn follow_announcements(&mut self) {
        self.carry_out(self.failover.keeper.handle(Event::Announce(self.view.leases.as_ref())));
    }

    pub(super) fn carry_out(&mut self, actions: Vec<Action>) {
        for action in actions {
            let FailoverDriver { keeper, marks, announcer, .. } = &mut self.failover;
            match action {
                Action::MarkQueues => {
                    *marks =
                        Some(self.publisher.workers().iter().map(WorkerHandle::mark).collect());
                }
                Action::Compile(change) => self.change_leases(*change),
                Action::TookOver(takeover) => self.record(*takeover),
                Action::BeginWatch => announcer.begin_watch(keeper),
                Action::Announce(round) => {
                    let frames = announcer.frames(&round);
                    keeper.handle(Event::Announced(frames.len()));
                    self.protocol.announce(frames);
                }
                Action::EndWatch => announcer.end_watch(),
                // The keeper has done the first three, and the others answer events of other threads.
                Action::Deadlines(_)
                | Action::Tell(_)
                | Action::Wake
                | Action::Uplink(_)
                | Action::HoldLags(_)
                | Action::Exit { .. } => {}
            }
        }
    }

    fn change_leases(&mut self, change: Change) {
        if change.fenced.contains(&self.view.host) {
            self.shared.events.record(events::of_fencing(self.failover.keeper.longest_stall()));
        }
        let store = self.site_file.store();
        if store.needs_leases() != change.needs_lease
            && let Err(error) = store.note_leases(change.needs_lease)
        {
            tracing::error!(%error, "cannot record for the next start whether this host needs leases");
        }
        let void = change.void();
        if let Some(leases) = &change.leases {
            let open_vlans: usize = leases.open.values().map(VlanSet::len).sum();
            let (generation, fenced_hosts) = (leases.assignments.generation(), void.len());
            tracing::info!(%generation, open_vlans, fenced_hosts, "the designated forwarder assignment has changed");
        }
        (self.view.leases, self.view.passed_over) = (change.leases, change.passed_over);
        self.republish(&void);
    }

    fn record(&self, takeover: gateway::Takeover) {
        let at = self.shared.wall();
        let Some(takeover) = takeover.of_linked(&self.shared.site().topology) else { return };
        let gateway::Takeover { gateway, vids, from, had_failed, gap } = takeover;
        let timings = &self.shared.timings;
        let takeovers = if had_failed { &timings.after_failure } else { &timings.planned };
        takeovers.note(gap);
        let takeover = Takeover { gateway, vids, from, had_failed, gap, at, outcome: None };
        self.shared.events.record(events::of_takeover(&takeover));
        self.shared.observed.lock().convergence.note(takeover);
    }
}
