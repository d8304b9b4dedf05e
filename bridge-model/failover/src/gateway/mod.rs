//! The gateway state machine: which VIDs a host forwards, until when, and which MACs it announces.
//!
//! A lease ends by time alone: workers compare their clock with a deadline. A fail-over activates standby entries of
//! the running tables; any other start of forwarding needs new tables.
//!
//! Several threads share the machine. Each has its own entry, whose result is all that this thread has to do:
//!
//! | thread | entry | result |
//! |---|---|---|
//! | control | [`Gateway::control`] | what to compile, and [`Action`]s |
//! | takeover | [`Gateway::take_over`] | the standby entries to put in force, and [`Action`]s |
//! | protocol | [`Gateway::follow_underlay`] | the [`Isolation`] of the host |
//! | claims | [`Gateway::poll_claims`] | the claims to send |
//! | the one that stops the process | [`Gateway::stop`] | when to [`Exit`] |
//! | any | [`Gateway::handle`] | none |
//!
//! After any of them, the caller performs the [effects](Gateway::take_effects).

mod announcements;
mod claims;
mod deadlines;
mod eligibility;
mod forwarding;
mod gaps;
mod peers;
mod standby;
mod switchover;
mod takeover;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::{Assignments, Generation};
use bridge_model::compile::{FailedOver, LeaseId, Leases};
use bridge_model::replicated::NodeId;
use bridge_model::types::{Epoch, Name};

use crate::claims::{Claims, Run, Setting};
use crate::comparison::Moves;
use crate::host::{Faults, Host};
use crate::lease::{Readiness, Succession};
use crate::member::{Order, Overview, Report};
use crate::rounds::{Round, RoundId};
use crate::switchover::Unforwarded;
use crate::timing::Timing;
use crate::vids::Vids;

use self::deadlines::TrunkRows;

pub use deadlines::{DeadlineSlot, NEVER};
pub use eligibility::{Isolation, LagHold, Peer, StepBack, Underlay};
pub use forwarding::Change;
pub use gaps::Gap;
pub use standby::Progress;
pub use switchover::Exit;
pub use takeover::Takeover;

/// An input that any thread may pass to [`Gateway::handle`].
#[derive(Debug)]
pub enum Event<'a> {
    /// The heartbeat thread has started and accepts orders.
    Attached,
    /// A report from the heartbeat thread.
    Report(Report),
    /// A site is about to be installed, with these members and assignments.
    Site(BTreeMap<NodeId, Name>, Option<Arc<Assignments>>),
    /// These tables are about to be published, with [some standby entries](Gateway::failed_over) in force.
    Publishing(Epoch, Host<'a>),
    /// A link has gone down or come up.
    Links(Host<'a>),
    /// These hosts and external VTEPs are reached again, and may have missed announcements.
    Returned(BTreeSet<Name>),
    /// Another host has [left the MLAG](crate::announce::MlagSiblings) of these VIDs.
    MlagLeft(Vids),
    /// The newest tables forward these VIDs on a different trunk, or on one whose frames did not reach the switch
    /// before.
    Rerouted(Vids),
    /// The continuity checks find these faults now.
    TrunkFaults(Faults),
    /// The [comparison](crate::comparison) with the siblings' peers asks for these moves now.
    Compared(Moves),
    /// A round of announcements [has been sent](crate::announce::Announcer::take_sent).
    Announced(RoundId),
    /// The switchover relay has received these frames and has not forwarded them.
    NotForwarded(Vec<Unforwarded>),
    /// A setting of the claims has changed.
    Set(Setting),
}

/// A step of the control thread, for [`Gateway::control`].
#[derive(Clone, Copy, Debug)]
pub enum Step<'a> {
    /// Poll for pending changes that need a compile.
    Poll,
    /// The workers have been checked, as they must be while the gateway [waits](Gateway::is_waiting).
    Workers {
        /// The current site and host view.
        host: Host<'a>,
        /// All workers have emptied their queues since [`Action::MarkQueues`].
        have_emptied_queues: bool,
    },
    /// Every worker runs these tables, which were compiled with these leases.
    Running(Epoch, Option<&'a Leases>),
    /// Check whether announcements are due.
    Announce,
}

/// What the control thread or the takeover thread has to do.
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub struct Work<T> {
    /// The tables to publish, before the actions.
    pub tables: Option<T>,
    pub actions: Vec<Action>,
}

/// An action of the control thread or the takeover thread. Actions are performed in the order returned.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Record each worker's position in its queues, to detect when they have drained. Frames that another host has
    /// forwarded may still be queued, and must not leave on a trunk that is about to open.
    MarkQueues,
    /// Record a takeover.
    TookOver(Box<Takeover>),
    /// Have workers start watching for duplicate frames, and for frames addressed to announced MACs.
    BeginWatch,
    /// Send a round of announcements, and answer with [`Event::Announced`].
    Announce(Round),
    /// Add the workers' observations to the takeover records, and end the watch.
    EndWatch,
}

/// A consequence that any entry can have. It never blocks, so every thread performs its own.
#[derive(Debug, PartialEq, Eq)]
pub enum Effect {
    /// Store these deadlines for the workers, before the machine is entered again.
    Deadlines(BTreeMap<DeadlineSlot, Duration>),
    /// Send an order to the heartbeat thread.
    SendOrder(Order),
    /// Wake the takeover thread and the control thread.
    Wake,
}

/// State machine that decides which VIDs this host forwards and until when. Times are on the workers' clock.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Gateway {
    /// The time of the last event or reading.
    now: Duration,
    host: Name,
    is_attached: bool,
    /// The Raft log has reported whether there are assignments.
    knows_assignments: bool,
    /// No other host has been able to forward in place of this one at any time since before this process started.
    is_irreplaceable: bool,
    /// The stored restart marker says that a restart must wait for a lease.
    restart_needs_lease: bool,
    /// The newest tables have leases, and the restart marker is not stored yet.
    is_marker_due: bool,
    needs_compile: bool,
    /// Every worker runs the newest tables.
    is_quiescent: bool,
    assignments: Option<Arc<Assignments>>,
    /// The assignments installed with the newest site; `None` if they have no arbiters.
    of_site: Option<Arc<Assignments>>,
    hosts: BTreeMap<NodeId, Name>,
    /// Like `hosts`, but including the members removed since this process started.
    all_hosts: BTreeMap<NodeId, Name>,
    overview: Arc<Overview>,
    overview_at: Duration,
    claims: Claims,
    /// Each gap with the last sign that its old forwarder still flooded.
    gaps: Vec<(Gap, Duration)>,
    last_claims: gaps::LastClaims,
    /// When the underlay last passed nothing from each sibling.
    cut_off_at: BTreeMap<Name, Duration>,
    trunk_faults: Faults,
    trunk_faults_at: Duration,
    moves: Moves,
    /// When each of this host's leases ends.
    lease_ends: BTreeMap<LeaseId, Duration>,
    /// All deadlines had expired when the current generation arrived, so other hosts may have fenced this one.
    had_lost_leases: bool,
    /// This host's rows in each set of tables that a worker may still run.
    rows: BTreeMap<Epoch, Vec<TrunkRows>>,
    /// The deadlines that the workers have.
    slots: BTreeMap<DeadlineSlot, Duration>,
    /// Members that were fenced in the current generation.
    fenced: BTreeSet<NodeId>,
    /// Members that were fenced since the last compile.
    newly_fenced: BTreeSet<NodeId>,
    /// Members that cannot use a segment, with the segment's index in the assignment.
    unusable: BTreeSet<(NodeId, u16)>,
    /// When the static election resumes, which is after all leases have ended.
    static_from: Option<Duration>,
    /// Since when a change has been waiting for a compile.
    waiting_since: Option<Duration>,
    standby: standby::Standby,
    uplink: eligibility::Uplink,
    switchover: Option<switchover::Switchover>,
    /// An old or new forwarder has failed during the last switchover.
    is_switchover_disturbed: bool,
    stopping: Option<switchover::Stopping>,
    /// VLAN groups gained from another host that workers do not forward yet, with the time when that host was last
    /// heard.
    successions: BTreeMap<LeaseId, (Succession, Duration)>,
    /// The takeovers that wait for their first announcements, each with the time when the workers began to forward.
    taken_over: Vec<(Takeover, Duration)>,
    announcements: announcements::Announcements,
    /// Actions that arise on another thread wait here for the next [`Work`].
    actions: Vec<Action>,
    effects: Vec<Effect>,
}

impl Gateway {
    /// Creates the state machine for a host's first tables. They have leases if the previous run [required
    /// that](Change::needs_lease).
    pub fn new(now: Duration, run: Run, host @ Host { view, .. }: Host<'_>) -> Self {
        Self {
            now,
            host: view.host.clone(),
            is_attached: false,
            knows_assignments: false,
            is_irreplaceable: view.leases.is_none(),
            restart_needs_lease: view.leases.is_some(),
            is_marker_due: false,
            needs_compile: false,
            is_quiescent: false,
            assignments: None,
            of_site: None,
            hosts: BTreeMap::new(),
            all_hosts: BTreeMap::new(),
            overview: Arc::default(),
            overview_at: now,
            claims: Claims::new(now, run, host),
            gaps: Vec::new(),
            last_claims: gaps::LastClaims::default(),
            cut_off_at: BTreeMap::new(),
            trunk_faults: Faults::new(),
            trunk_faults_at: now,
            moves: Moves::default(),
            lease_ends: BTreeMap::new(),
            had_lost_leases: false,
            rows: BTreeMap::new(),
            slots: BTreeMap::new(),
            fenced: BTreeSet::new(),
            newly_fenced: BTreeSet::new(),
            unusable: BTreeSet::new(),
            static_from: None,
            waiting_since: None,
            standby: standby::Standby::new(view.leases.clone()),
            uplink: eligibility::Uplink::new(now, host),
            switchover: None,
            is_switchover_disturbed: false,
            stopping: None,
            successions: BTreeMap::new(),
            taken_over: Vec::new(),
            announcements: announcements::Announcements::new(host),
            actions: Vec::new(),
            effects: Vec::new(),
        }
    }

    /// Returns the gateway for reading at `now`. Readers take no time of their own, so only the owner of the machine
    /// needs to know its clock.
    pub const fn at(&mut self, now: Duration) -> &Self {
        self.now = now;
        self
    }

    /// Handles an event.
    pub fn handle(&mut self, now: Duration, event: Event<'_>) {
        self.now = now;
        match event {
            Event::Attached => {
                self.is_attached = true;
                self.send_order(Order::Readiness(Readiness::Ready));
            }
            Event::Report(report) => self.handle_report(now, report),
            Event::Site(hosts, assignments) => {
                let of_site = assignments.filter(|of_site| of_site.current().has_arbiters());
                // Compile again when the site loses its arbiters: if the heartbeat thread reported the final assignment
                // first, `first_leases` has held it back.
                self.needs_compile |= self.of_site.is_some() && of_site.is_none();
                self.of_site = of_site;
                if self.hosts != hosts {
                    self.all_hosts.extend(hosts.clone());
                    (self.hosts, self.needs_compile) = (hosts, true);
                }
            }
            Event::Publishing(tables, host) => {
                self.is_quiescent = false;
                self.is_marker_due = !self.restart_needs_lease
                    && host
                        .view
                        .leases
                        .as_ref()
                        .is_some_and(|new| self.is_replaceable(new, host.topology));
                self.needs_compile |= self.is_marker_due;
                self.claims.publish(now, host);
                self.rows.insert(tables, TrunkRows::of_all(host));
                self.stand_by(tables, host.view.leases.as_ref());
                self.set_deadlines(now);
                self.note_published(host);
                self.report_unusable(host);
            }
            Event::Links(host) => self.report_unusable(host),
            Event::Returned(peers) => self.note_returned(now, peers),
            Event::MlagLeft(vids) => self.note_mlag_left(now, vids),
            Event::Rerouted(vids) => self.note_closed(&vids),
            Event::TrunkFaults(faults) => {
                (self.trunk_faults, self.trunk_faults_at) = (faults, now);
                self.claims.invalidate();
            }
            Event::Compared(moves) => {
                if self.moves != moves {
                    self.moves = moves;
                    self.claims.invalidate();
                }
            }
            Event::Announced(id) => self.note_announced(now, id),
            Event::NotForwarded(frames) => self.send_digests(&frames),
            Event::Set(setting) => self.claims.set(now, setting),
        }
    }

    /// Takes a step of the control thread. Its tables have to be compiled.
    pub fn control(&mut self, now: Duration, step: Step<'_>) -> Work<Change> {
        self.now = now;
        let mut tables = None;
        match step {
            Step::Poll => self.poll(now),
            Step::Workers { host, have_emptied_queues } => {
                tables = self.compile_when_due(now, host, have_emptied_queues);
            }
            Step::Running(tables, leases) => self.run_tables(now, tables, leases),
            Step::Announce => self.announce(now),
        }
        Work { tables, actions: std::mem::take(&mut self.actions) }
    }

    /// Takes a step of the takeover thread, which it does when woken and [during a fail-over](Self::is_failing_over).
    /// Its tables are the newest ones, with these standby entries in force.
    pub fn take_over(&mut self, now: Duration, progress: Progress) -> Work<FailedOver> {
        self.now = now;
        Work { tables: self.fail_over(now, progress), actions: std::mem::take(&mut self.actions) }
    }

    /// Returns the effects of the last entry, in the order in which to perform them.
    pub fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    fn compile_when_due(
        &mut self,
        now: Duration,
        host: Host<'_>,
        have_emptied_queues: bool,
    ) -> Option<Change> {
        let waited = now.saturating_sub(self.waiting_since?);
        self.switchover.take_if(|switchover| !switchover.has_links(host.topology));
        // The control thread also begins the announcements, which would have to wait for the whole compile.
        let is_ready = have_emptied_queues && !self.has_just_opened();
        let is_due = (is_ready || waited >= Timing::WORKER_STALLED + self.timing().slack)
            && self.may_compile(now, host.view.leases.as_ref(), waited);
        self.waiting_since.take_if(|_| is_due)?;
        self.compile(now, host)
    }

    fn run_tables(&mut self, now: Duration, tables: Epoch, leases: Option<&Leases>) {
        self.is_quiescent = true;
        self.rows.retain(|older, _| *older >= tables);
        self.set_deadlines(now);
        self.claims.retire_tables();
        // An old forwarder that hears of the applied generation must not take its announcements for sent.
        self.report_announcing();
        // Store the restart marker before reporting the generation as applied, because a backup is assigned as soon as
        // this host claims the generation.
        if let Some(leases) = leases.filter(|_| !self.is_marker_due) {
            self.send_order(Order::Applied(leases.assignments.generation()));
            self.record_takeovers(now, leases);
        }
    }

    /// The timers of the current assignment or, without one, of the site.
    pub fn timing(&self) -> Timing {
        let timers = self.assignments.as_ref().map(|known| known.current().failover);
        timers.map_or_else(|| self.claims.timing(), Timing::of)
    }

    /// Whether a change is waiting for a compile.
    pub const fn is_waiting(&self) -> bool {
        self.waiting_since.is_some()
    }

    fn send_order(&mut self, order: Order) {
        if self.is_attached {
            self.effects.push(Effect::SendOrder(order));
        }
    }

    /// Returns the member ID of a host.
    pub fn member(&self, host: &Name) -> Option<NodeId> {
        self.hosts.iter().find(|(_, name)| *name == host).map(|(id, _)| *id)
    }

    fn me(&self) -> Option<NodeId> {
        self.member(&self.host)
    }

    fn generation(&self) -> Option<Generation> {
        self.assignments.as_deref().map(Assignments::generation)
    }

    fn has_arbiters(&self) -> bool {
        self.assignments.as_ref().is_some_and(|known| known.current().has_arbiters())
    }

    fn has_failed(&self, host: NodeId, segment: u16) -> bool {
        self.fenced.contains(&host) || self.unusable.contains(&(host, segment))
    }

    fn handle_report(&mut self, now: Duration, report: Report) {
        match report {
            Report::Committed(assignments) => self.commit(now, assignments),
            Report::Deadline { generation, group, left, succession } => {
                let until = if left.is_zero() { Duration::ZERO } else { now + left };
                let before = self.lease_ends.insert((generation, group), until).unwrap_or_default();
                self.set_deadlines(now);
                if let Some(succession) = succession {
                    self.note_succession(now, (generation, group), succession);
                }
                if left.is_zero() || before > now {
                    return;
                }
            }
            Report::Inherited(generation, groups) => {
                for (group, succession) in groups {
                    self.note_succession(now, (generation, group), succession);
                }
                return;
            }
            Report::Failed(failed) => {
                self.newly_fenced.extend(failed.members.difference(&self.fenced));
                self.fenced.extend(failed.members);
                self.unusable = failed.trunks;
                self.is_switchover_disturbed |= self.has_participant_failed();
            }
            Report::Overview(overview) => {
                if overview.lease.is_some() != self.overview.lease.is_some() {
                    self.claims.invalidate();
                }
                // Once the member runs, overviews come every few milliseconds, so this host has stalled.
                if !self.overview.view.is_empty()
                    && now > self.overview_at + self.timing().underlay_lost()
                {
                    self.uplink.doubted_carrier_at = now;
                }
                (self.overview, self.overview_at) = (overview, now);
                return;
            }
        }
        self.claims.invalidate();
        self.needs_compile = true;
        self.effects.push(Effect::Wake);
    }

    fn have_all_leases_expired(&self, now: Duration) -> bool {
        !self.lease_ends.is_empty() && self.lease_ends.values().rev().all(|until| *until <= now)
    }

    fn commit(&mut self, now: Duration, assignments: Option<Arc<Assignments>>) {
        let before = self.generation();
        let has_forwarded = !self.lease_ends.is_empty();
        let have_leases_expired = self.have_all_leases_expired(now);
        (self.assignments, self.knows_assignments) = (assignments, true);
        if let Some(known) = &self.assignments {
            let first = known.previous().unwrap_or(known.current()).generation;
            self.lease_ends.retain(|(generation, _), _| *generation >= first);
        }
        // A host that started without needing a lease has never waited for other hosts, and does not wait now.
        let is_free = before.is_none() && self.is_irreplaceable;
        let wait = if is_free { Duration::ZERO } else { self.timing().last_leases() };
        let is_last = self.assignments.is_some() && !self.has_arbiters();
        self.static_from = is_last.then_some(now + wait);
        if before != self.generation() {
            // The workers relay for an unfinished switchover until they get the next tables.
            let is_still_disturbed = self.switchover.is_some() && self.is_switchover_disturbed;
            // A host that has just started has missed the switchover.
            self.switchover = before.and_then(|_| self.begin_switchover(now));
            self.fenced.clear();
            self.had_lost_leases = have_leases_expired;
            if self.switchover.is_some() {
                // A restart takes the trunk down, even if it is too quick to get the host fenced.
                self.is_switchover_disturbed =
                    is_still_disturbed || self.has_participant_failed() || !has_forwarded;
            }
        }
    }

    fn poll(&mut self, now: Duration) {
        if self.static_from.take_if(|from| now >= *from).is_some() {
            self.needs_compile = true;
            // Report the generation as applied, because the next assignment with arbiters waits for that.
            if let Some(generation) = self.generation() {
                self.send_order(Order::Applied(generation));
            }
        }
        // After a conflict, the switch may have learned MACs on the other forwarder's trunk.
        let regained = self.claims.take_regained();
        self.note_closed(&regained);
        self.end_switchover(now);
        self.report_announcing();
        if std::mem::take(&mut self.needs_compile) {
            self.begin_watch(now);
            self.waiting_since = Some(now);
            self.actions.push(Action::MarkQueues);
        }
    }
}

#[cfg(test)]
mod tests;
