//! The control thread's side of fail-over: executes the actions of [`failover::gateway::Gateway`].

mod announcements;
mod known_macs;
mod mlag;
mod monitor;
mod standby_trunk;
mod strays;
mod takeover;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use bridge_model::compile::{BridgePortRoute, Leases};
use bridge_model::topology::{Kind, StaticKey, VlanSet};
use bridge_model::types::Name;
use failover::Host;
use failover::announce::{MlagSiblings, StaticMoves, TrunkMoves, TrunkVids};
use failover::gateway::{self, Action, Change, Event, Gateway, Step, Work};
use fwd_worker::WorkerHandle;
use parking_lot::Mutex;

use self::announcements::Announcements;
use self::monitor::Monitor;
pub(super) use self::takeover::Images;
use self::takeover::{Common, Marks};
use super::publisher::Publisher;
use super::{Control, events};
use crate::drivers::claims::ClaimsThread;
use crate::drivers::failover::LeaseKeeper;
use crate::drivers::protocols::{Content, ProtocolHandle};
use crate::state::takeovers::Takeover;
use crate::state::{Shared, SiteView};

pub(super) struct FailoverDriver {
    pub(super) keeper: Arc<LeaseKeeper>,
    /// Snapshot of each worker's progress, taken while a DF change waits to be compiled. It shows when the workers have
    /// emptied their queues.
    marks: Option<Marks>,
    common: Arc<Common>,
    takeover: Option<JoinHandle<()>>,
    claims: Option<ClaimsThread>,
    trunk_moves: TrunkMoves,
    static_moves: StaticMoves,
    mlag_siblings: MlagSiblings,
}

impl FailoverDriver {
    /// Starts the threads for takeovers, announcements and claims.
    pub(super) fn start(
        shared: &Arc<Shared>,
        keeper: Arc<LeaseKeeper>,
        publisher: &Publisher,
        protocol: &ProtocolHandle,
    ) -> std::io::Result<Self> {
        let monitor = Arc::new(Monitor::new(shared));
        let announcements = Announcements::spawn(shared, &keeper, &monitor, protocol)?;
        let common = Arc::new(Common {
            shared: Arc::clone(shared),
            keeper: Arc::clone(&keeper),
            images: publisher.images(),
            workers: publisher.workers().iter().map(WorkerHandle::monitor).collect(),
            unplaced: Mutex::default(),
            announcements,
            monitor,
            is_stopping: AtomicBool::new(false),
        });
        let takeover = Some(takeover::spawn(Arc::clone(&common))?);
        let claims = Some(ClaimsThread::spawn(Arc::clone(shared), Arc::clone(&keeper), protocol)?);
        Ok(Self {
            keeper,
            marks: None,
            common,
            takeover,
            claims,
            trunk_moves: TrunkMoves::default(),
            static_moves: StaticMoves::default(),
            mlag_siblings: MlagSiblings::default(),
        })
    }

    /// Stops those threads.
    pub(super) fn stop(&mut self) {
        self.claims = None;
        self.common.announcements.stop();
        self.common.is_stopping.store(true, Ordering::Release);
        if let Some(takeover) = self.takeover.take() {
            takeover.thread().unpark();
            // The panic hook has already reported any panic in the thread.
            let _ = takeover.join();
        }
    }

    /// Whether a change is waiting for the workers, or for this host's step in a switchover.
    pub(super) const fn is_waiting(&self) -> bool {
        self.marks.is_some()
    }
}

impl Control {
    /// Polls the fail-over state machine, and compiles its forwarding decisions once they are due.
    pub(super) fn follow_leases(&mut self) {
        self.step(Step::Poll);
        let Some(marks) = &self.failover.marks else { return };
        let have_emptied_queues = marks.are_passed(&self.failover.common.workers);
        let site = self.shared.site();
        let host = Host { topology: &site.topology, view: &self.view };
        let step = Step::Workers { host, have_emptied_queues };
        self.execute(self.failover.keeper.enter(|gateway, now| gateway.control(now, step)));
        if !self.failover.keeper.with_gateway(Gateway::is_waiting) {
            self.failover.marks = None;
        }
    }

    /// Returns the initial leases for a site with arbiters that the heartbeat thread has not seen yet.
    pub(super) fn first_leases(&self) -> Option<Leases> {
        self.failover.keeper.with_gateway(|gateway| gateway.first_leases(self.view.leases.as_ref()))
    }

    /// Notifies the fail-over state machine that a link has gone down or come up.
    pub(super) fn notify_links(&self) {
        let site = self.shared.site();
        self.failover
            .keeper
            .handle(Event::Links(Host { topology: &site.topology, view: &self.view }));
    }

    /// Notifies the fail-over state machine that every worker runs the newest image.
    pub(super) fn notify_running(&mut self) {
        self.failover.common.place_macs();
        let step = Step::Running(self.publisher.published(), self.view.leases.as_ref());
        self.execute(self.failover.keeper.enter(|gateway, now| gateway.control(now, step)));
    }

    /// Notifies the fail-over state machine of the VIDs that new tables move between this host's trunks, and notes the
    /// static MACs that they move.
    pub(super) fn notify_moves(&mut self, before: &SiteView, after: &SiteView) {
        let (was, is) = (trunk_vids(before), trunk_vids(after));
        let moved = self.failover.trunk_moves.follow(&after.topology, &was, &is);
        if !moved.is_empty() {
            self.failover.keeper.handle(Event::Rerouted(moved));
        }
        self.failover.static_moves.follow(after.published, &before.topology, &after.topology);
    }

    pub(super) fn follow_announcements(&mut self) {
        self.step(Step::Announce);
        if self.publisher.is_quiesced() {
            let timing = self.failover.keeper.timing();
            let moved = self.failover.static_moves.take_due(self.shared.now(), &timing);
            self.announce_static(&moved);
        }
        self.follow_mlag_siblings();
    }

    /// Floods a RARP frame for each of these static MACs that is behind a port of this host, as its end host would.
    fn announce_static(&self, macs: &[StaticKey]) {
        if macs.is_empty() {
            return;
        }
        let (site, learning) = (self.shared.site(), self.shared.learning.lock());
        let frames = macs.iter().filter_map(|key| {
            let fid = site.numbering.fid_of_bridge(&key.bridge, None)?;
            let port = learning.learner.get(fid, key.mac)?.bridge_port;
            let is_here = matches!(site.route(fid, port)?, BridgePortRoute::Port { .. });
            is_here.then(|| (fid, port, Content::RarpFrom(key.mac.get())))
        });
        self.protocol.announcer()(frames.collect());
    }

    fn step(&mut self, step: Step<'_>) {
        self.execute(self.failover.keeper.enter(|gateway, now| gateway.control(now, step)));
    }

    fn execute(&mut self, Work { tables, actions }: Work<Change>) {
        if let Some(change) = tables {
            self.change_leases(change);
        }
        self.failover.common.correct_macs(&actions);
        for action in actions {
            self.failover.common.execute(action, &mut self.failover.marks);
        }
    }

    fn change_leases(&mut self, change: Change) {
        if change.fenced.contains(&self.view.host) {
            self.shared.events.record(events::fenced_event(self.failover.keeper.longest_stall()));
        }
        let store = self.site_file.store();
        if store.needs_leases() != change.needs_lease
            && let Err(error) = store.set_needs_leases(change.needs_lease)
        {
            tracing::error!(%error, "cannot record for the next start whether this host needs leases");
        }
        let flushes = change.flush_scopes();
        if let Some(leases) = change.leases.as_ref().filter(|_| change.leases != self.view.leases) {
            // A lease also covers the VIDs that have no link.
            let site = self.shared.site();
            let linked = |(gateway, open): (&Name, &VlanSet)| {
                let linked: VlanSet =
                    site.topology.links_of(gateway).map(|it| it.key.vid).collect();
                linked.intersection(open).len()
            };
            let open_vlans: usize = leases.open.iter().map(linked).sum();
            let (generation, fenced_hosts) = (leases.assignments.generation(), flushes.len());
            tracing::info!(%generation, open_vlans, fenced_hosts, "the designated forwarder assignment has changed");
        }
        (self.view.leases, self.view.passed_over) = (change.leases, change.passed_over);
        self.view.verdicts = change.verdicts;
        self.republish(&flushes);
    }
}

fn trunk_vids(site: &SiteView) -> TrunkVids {
    let mut vids = TrunkVids::new();
    for trunk in site.ports.iter().filter(|port| port.kind == Kind::Trunk) {
        let of_interface = vids.entry(trunk.interface.clone()).or_default();
        of_interface.insert(trunk.bridge.clone(), trunk.forwarding.clone());
    }
    vids
}

impl Common {
    /// Executes an action that may reach either the control thread or the takeover thread. `marks` is the calling
    /// thread's snapshot of worker progress.
    fn execute(&self, action: Action, marks: &mut Option<Marks>) {
        match action {
            Action::MarkQueues => *marks = Some(Marks::new(&self.workers)),
            Action::TookOver(takeover) => self.record(*takeover),
            Action::BeginWatch => self.monitor.begin(&self.keeper),
            Action::Announce(round) => self.announcements.send(round),
            Action::EndWatch => self.monitor.end(&self.shared),
        }
    }

    fn record(&self, takeover: gateway::Takeover) {
        let at = self.shared.wall();
        let Some(takeover) = takeover.of_linked(&self.shared.site().topology) else { return };
        let gateway::Takeover { gateway, vids, from, had_failed, gap } = takeover;
        let timings = &self.shared.timings;
        let takeovers = if had_failed { &timings.after_failure } else { &timings.planned };
        takeovers.record(gap);
        let takeover = Takeover { gateway, vids, from, had_failed, gap, at, outcome: None };
        self.shared.events.record(events::takeover_event(&takeover));
        self.shared.observed.lock().convergence.record(takeover);
    }
}
