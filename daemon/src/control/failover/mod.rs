//! The control thread's part in a fail-over: it carries out what [`failover::gateway::Gateway`] decides.

mod announcements;
mod takeover;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use bridge_model::compile::Leases;
use bridge_model::topology::VlanSet;
use bridge_model::types::Name;
use failover::announce::vids_of_peer;
use failover::gateway::{self, Action, Change, Event, Gateway, Host};
use fwd_worker::WorkerHandle;

use self::announcements::Announcer;
pub(super) use self::takeover::Images;
use self::takeover::{Common, Marks};
use super::publisher::Publisher;
use super::{Control, events};
use crate::drivers::claims::ClaimsThread;
use crate::drivers::failover::Keeper;
use crate::drivers::protocols::ProtocolHandle;
use crate::state::Shared;
use crate::state::takeovers::Takeover;

pub(super) struct FailoverDriver {
    pub(super) keeper: Arc<Keeper>,
    /// How far each worker was when the news came that waits to be compiled.
    marks: Option<Marks>,
    common: Arc<Common>,
    takeover: Option<JoinHandle<()>>,
    claims: Option<ClaimsThread>,
}

impl FailoverDriver {
    /// Starts the takeover thread and the claims thread.
    pub(super) fn start(
        shared: &Arc<Shared>,
        keeper: Arc<Keeper>,
        publisher: &Publisher,
        protocol: &ProtocolHandle,
    ) -> std::io::Result<Self> {
        let common = Arc::new(Common {
            shared: Arc::clone(shared),
            keeper: Arc::clone(&keeper),
            images: publisher.images(),
            workers: publisher.workers().iter().map(WorkerHandle::heartbeat).collect(),
            announcer: Announcer::new(Arc::clone(shared), protocol),
            is_stopping: AtomicBool::new(false),
        });
        let takeover = Some(takeover::spawn(Arc::clone(&common))?);
        let claims = Some(ClaimsThread::spawn(Arc::clone(shared), Arc::clone(&keeper), protocol)?);
        Ok(Self { keeper, marks: None, common, takeover, claims })
    }

    /// Ends both threads.
    pub(super) fn stop(&mut self) {
        self.claims = None;
        self.common.is_stopping.store(true, Ordering::Release);
        if let Some(takeover) = self.takeover.take() {
            takeover.thread().unpark();
            // A panic there has been reported.
            let _ = takeover.join();
        }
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
        let have_emptied_queues = marks.are_passed(&self.failover.common.workers);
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
            match action {
                Action::Compile(change) => self.change_leases(*change),
                action => self.failover.common.carry_out(action, &mut self.failover.marks),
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
        if let Some(leases) = change.leases.as_ref().filter(|_| change.leases != self.view.leases) {
            let open_vlans: usize = leases.open.values().map(VlanSet::len).sum();
            let (generation, fenced_hosts) = (leases.assignments.generation(), void.len());
            tracing::info!(%generation, open_vlans, fenced_hosts, "the designated forwarder assignment has changed");
        }
        (self.view.leases, self.view.passed_over) = (change.leases, change.passed_over);
        self.view.verdicts = change.verdicts;
        self.republish(&void);
    }
}

impl Common {
    /// Carries out an action that either thread may get. `marks` are the calling thread's.
    fn carry_out(&self, action: Action, marks: &mut Option<Marks>) {
        match action {
            Action::MarkQueues => *marks = Some(Marks::new(&self.workers)),
            Action::TookOver(takeover) => self.record(*takeover),
            Action::BeginWatch => self.announcer.begin_watch(&self.keeper),
            Action::Announce(round) => {
                self.keeper.handle(Event::Announced(self.announcer.announce(&round)));
            }
            Action::EndWatch => self.announcer.end_watch(),
            // The caller or the keeper has done the first five, and the others answer events of other threads.
            Action::Compile(_)
            | Action::FailOver(_)
            | Action::Deadlines(_)
            | Action::Tell(_)
            | Action::Wake
            | Action::Uplink(_)
            | Action::HoldLags(_)
            | Action::SendClaim(_)
            | Action::Exit { .. } => {}
        }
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
