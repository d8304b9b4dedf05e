//! What a host forwards, until when, and what it announces.
//!
//! A lease ends by time alone: workers compare their clock with a deadline. A fail-over puts standby entries of
//! the running tables in force; any other start needs new tables. The machine only says what to do, so the heartbeat and
//! takeover threads, which share it with the control and protocol threads, never wait for a compile.

mod announcements;
mod claims;
mod deadlines;
mod eligibility;
mod forwarding;
mod peers;
mod standby;
mod switchover;
mod takeover;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::{Assignments, GateId, Generation};
use bridge_model::compile::{FailedOver, HostView, Leases, Link};
use bridge_model::replicated::NodeId;
use bridge_model::topology::Topology;
use bridge_model::types::{Epoch, Name};

use crate::claims::{Claims, Outgoing, Received, Run, Setting, Source};
use crate::lease::{Readiness, Succession};
use crate::member::{Order, Overview, Report};
use crate::switchover::digest::FrameDigest;
use crate::{Timing, Vids, vids};

pub use announcements::Round;
pub use deadlines::{Cell, NEVER};
pub(crate) use eligibility::is_connected;
pub use eligibility::{LagHold, Peer, Underlay};
pub use forwarding::Change;
pub use peers::Cover;
pub use standby::Progress;
pub use takeover::Takeover;

/// What a host's tables are compiled from.
#[derive(Clone, Copy, Debug)]
pub struct Host<'a> {
    /// The site.
    pub topology: &'a Topology,
    /// The host's links and leases.
    pub view: &'a HostView,
}

/// What happens to a gateway.
#[derive(Debug)]
pub enum Event<'a> {
    /// The heartbeat thread runs, and takes orders.
    Attached,
    /// The heartbeat thread reports.
    Report(Report),
    /// A site is about to be installed, with these members and assignments.
    Site(BTreeMap<NodeId, Name>, Option<Arc<Assignments>>),
    /// The control thread looks for news.
    Poll,
    /// The control thread has looked at the workers, which it does while the gateway [waits](Gateway::is_waiting).
    Workers {
        /// The host.
        host: Host<'a>,
        /// All have emptied their queues since [`Action::MarkQueues`].
        have_emptied_queues: bool,
    },
    /// The takeover thread has looked at the workers, which it does when woken and [from then on](Gateway::is_failing_over).
    Standby(Progress),
    /// These tables are about to be published, with [some standby entries](Gateway::failed_over) in force.
    Publishing(Epoch, Host<'a>),
    /// Every worker runs these tables, which were compiled with these leases.
    Running(Epoch, Option<&'a Leases>),
    /// A link has gone down or come up.
    Links(Host<'a>),
    /// The protocol thread has looked at the underlay.
    Underlay(Underlay<'a>),
    /// The control thread has received [`Action::Uplink`].
    Uplink(Link, Host<'a>),
    /// The tunnel to a gateway is back, which [may forward these VIDs](crate::announce::vids_of_peer).
    TunnelUp(Vids),
    /// The newest tables forward these VIDs by another trunk than before, or by one that the switch did not hear.
    Rerouted(Vids),
    /// The control thread looks whether announcements are due. The tables have these leases.
    Announce(Option<&'a Leases>),
    /// The last round had this many frames.
    Announced(usize),
    /// The relay has received these frames and not forwarded them.
    NotForwarded(Vec<FrameDigest>),
    /// The claims thread takes a turn, with the claims that have come. It does so for each, and when one [is due](Claims::due).
    Claims(&'a [(Source, Received)]),
    /// A setting of the claims has changed.
    Set(Setting),
    /// The process is to stop. This is repeated until [`Action::Exit`].
    Stop,
}

/// What the driver must do, in this order.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Store these deadlines for the workers, before any other event is handled.
    Deadlines(BTreeMap<Cell, Duration>),
    /// Give the heartbeat thread an order.
    Tell(Order),
    /// Wake the takeover thread and the control thread.
    Wake,
    /// Note how far each worker is. Frames that another host has forwarded may still wait in its queues, and must not
    /// leave by a trunk that is about to open.
    MarkQueues,
    /// Publish the newest tables again, with these standby entries in force.
    FailOver(FailedOver),
    /// Compile and publish new tables.
    Compile(Box<Change>),
    /// Record a takeover.
    TookOver(Box<Takeover>),
    /// Have workers watch for duplicates, and for frames to announced MACs.
    BeginWatch,
    /// Send a round of announcements, and answer with [`Event::Announced`].
    Announce(Round),
    /// Add what workers saw to the takeover records, and end the watch.
    EndWatch,
    /// Tell the control thread that the host is isolated (`Down`), or is no longer.
    Uplink(Link),
    /// Stay out of shared LAGs, or join them.
    HoldLags(Option<LagHold>),
    /// Seal and send a claim.
    SendClaim(Box<Outgoing>),
    /// Stop the process, after [`Setting::Leaving`].
    Exit {
        /// After this delay.
        after: Duration,
        /// False if no other host took over in time.
        is_handed_over: bool,
    },
}

/// See the module. Its time is the workers' clock.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Gateway {
    host: Name,
    is_attached: bool,
    /// The log has said whether there are assignments.
    is_told: bool,
    /// Since before this start, no other host could forward in place of this one.
    is_irreplaceable: bool,
    /// The disk says that a restart must wait for a lease.
    restart_needs_lease: bool,
    /// The newest tables have leases of which the disk knows nothing yet.
    is_marker_due: bool,
    has_news: bool,
    /// Every worker runs the newest tables.
    is_quiescent: bool,
    assignments: Option<Arc<Assignments>>,
    /// The assignments that the newest site came with, if they have arbiters.
    of_site: Option<Arc<Assignments>>,
    hosts: BTreeMap<NodeId, Name>,
    /// The same, with the members that were removed since this process started.
    all_hosts: BTreeMap<NodeId, Name>,
    overview: Arc<Overview>,
    overview_at: Duration,
    claims: Claims,
    /// VIDs that the static election has moved here, until the workers forward them.
    newly_elected: Vids,
    /// Until when each gate is open.
    openings: BTreeMap<(Generation, GateId), Duration>,
    /// A gate has opened after all had closed, so another host may have forwarded in between.
    has_lapsed: bool,
    /// All gates were closed when the current generation came, so other hosts may have fenced this one.
    had_lost_leases: bool,
    /// What each set of tables needs that a worker may still run.
    needs: BTreeMap<Epoch, Vec<deadlines::Need>>,
    /// Members that were fenced in the current generation.
    fenced: BTreeSet<NodeId>,
    /// Members that were fenced since the last compile.
    newly_fenced: BTreeSet<NodeId>,
    /// Members that cannot use a segment, by its place in the assignment.
    unusable: BTreeSet<(NodeId, u16)>,
    /// Segments that this host has given up in the running generation.
    given_up: BTreeSet<Name>,
    /// When the static election resumes, because nobody can hold a lease any more.
    static_from: Option<Duration>,
    /// Since when news has waited to be compiled.
    waiting_since: Option<Duration>,
    standby: standby::Standby,
    uplink: eligibility::Uplink,
    switchover: Option<switchover::Switchover>,
    /// An old or new forwarder has failed during the last switchover.
    is_switchover_disturbed: bool,
    stopping: Option<switchover::Stopping>,
    /// Gates that were another host's and that workers do not forward by yet, with that host's last sign of life.
    successions: BTreeMap<(Generation, GateId), (Succession, Duration)>,
    watch: Option<announcements::Watch>,
    actions: Vec<Action>,
}

impl Gateway {
    /// For a host that starts with these tables. They have leases if its last run [asked for that](Change::needs_lease).
    pub fn new(now: Duration, run: Run, host @ Host { view, .. }: Host<'_>) -> Self {
        Self {
            host: view.host.clone(),
            is_attached: false,
            is_told: false,
            is_irreplaceable: view.leases.is_none(),
            restart_needs_lease: view.leases.is_some(),
            is_marker_due: false,
            has_news: false,
            is_quiescent: false,
            assignments: None,
            of_site: None,
            hosts: BTreeMap::new(),
            all_hosts: BTreeMap::new(),
            overview: Arc::default(),
            overview_at: now,
            newly_elected: Vids::new(),
            claims: Claims::new(now, run, host),
            openings: BTreeMap::new(),
            has_lapsed: false,
            had_lost_leases: false,
            needs: BTreeMap::new(),
            fenced: BTreeSet::new(),
            newly_fenced: BTreeSet::new(),
            unusable: BTreeSet::new(),
            given_up: BTreeSet::new(),
            static_from: None,
            waiting_since: None,
            standby: standby::Standby::new(view.leases.clone()),
            uplink: eligibility::Uplink::new(now),
            switchover: None,
            is_switchover_disturbed: false,
            stopping: None,
            successions: BTreeMap::new(),
            watch: None,
            actions: Vec::new(),
        }
    }

    /// Takes an event in.
    pub fn handle(&mut self, now: Duration, event: Event<'_>) -> Vec<Action> {
        match event {
            Event::Attached => {
                self.is_attached = true;
                self.tell(Order::Readiness(Readiness::Ready));
            }
            Event::Report(report) => self.take_report(now, report),
            Event::Site(hosts, assignments) => {
                let of_site = assignments.filter(|of_site| of_site.current().has_arbiters());
                // The heartbeat thread may have reported the last assignment first, and `first_leases` held it back.
                self.has_news |= self.of_site.is_some() && of_site.is_none();
                self.of_site = of_site;
                if self.hosts != hosts {
                    self.all_hosts.extend(hosts.clone());
                    (self.hosts, self.has_news) = (hosts, true);
                }
            }
            Event::Poll => self.poll(now),
            Event::Workers { host, have_emptied_queues } => {
                let Some(since) = self.waiting_since else { return Vec::new() };
                let waited = now.saturating_sub(since);
                if (have_emptied_queues || waited >= self.timing().empty_queues())
                    && self.may_compile(now, host.view.leases.as_ref(), waited)
                {
                    self.waiting_since = None;
                    self.compile(now, host);
                }
            }
            Event::Standby(progress) => self.fail_over(now, progress),
            Event::Publishing(tables, host) => {
                self.is_quiescent = false;
                self.is_marker_due = !self.restart_needs_lease
                    && host
                        .view
                        .leases
                        .as_ref()
                        .is_some_and(|new| self.is_replaceable(new, host.topology));
                self.has_news |= self.is_marker_due;
                vids::add(&mut self.newly_elected, &self.claims.publish(now, host));
                self.needs.insert(tables, self.needs_of(host));
                self.stand_by(tables, host.view.leases.as_ref());
                self.set_deadlines();
                self.tell_unusable(host);
            }
            Event::Running(tables, leases) => {
                self.is_quiescent = true;
                self.needs.retain(|older, _| *older >= tables);
                self.set_deadlines();
                self.claims.retire_tables();
                let elected = std::mem::take(&mut self.newly_elected);
                if !elected.is_empty() {
                    self.announce_rerouted(now, &elected);
                }
                // A backup is named once this host claims the generation, so the need for a lease must be durable first.
                if let Some(leases) = leases.filter(|_| !self.is_marker_due) {
                    self.tell(Order::Applied(leases.assignments.generation()));
                    self.record_takeovers(now, leases);
                }
            }
            Event::Links(host) => self.tell_unusable(host),
            Event::Underlay(underlay) => self.follow_underlay(now, underlay),
            Event::Uplink(link, host) => {
                self.uplink.in_effect = link;
                self.tell_unusable(host);
            }
            Event::TunnelUp(vids) => self.announce_moved(now, &Vids::new(), &vids),
            Event::Rerouted(vids) => self.announce_rerouted(now, &vids),
            Event::Announce(running) => self.announce(now, running),
            Event::Announced(frames) => self.allow_for_sending(frames),
            Event::NotForwarded(frames) => self.send_digests(frames),
            Event::Claims(received) => self.turn_claims(now, received),
            Event::Set(setting) => self.claims.set(now, setting),
            Event::Stop => self.stop(now),
        }
        std::mem::take(&mut self.actions)
    }

    /// The timers of the current assignment.
    pub fn timing(&self) -> Timing {
        let timers = self.assignments.as_ref().map(|known| known.current().failover);
        Timing::of(timers.unwrap_or_default())
    }

    /// Whether news waits to be compiled.
    pub const fn is_waiting(&self) -> bool {
        self.waiting_since.is_some()
    }

    fn tell(&mut self, order: Order) {
        if self.is_attached {
            self.actions.push(Action::Tell(order));
        }
    }

    /// The member that a host is.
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

    fn take_report(&mut self, now: Duration, report: Report) {
        match report {
            Report::Committed(assignments) => self.commit(now, assignments),
            Report::Gate { generation, gate, left, succession } => {
                let until = if left.is_zero() { Duration::ZERO } else { now + left };
                self.has_lapsed |= !left.is_zero() && self.have_all_gates_closed(now);
                let before = self.openings.insert((generation, gate), until).unwrap_or_default();
                self.set_deadlines();
                if let Some(succession) = succession {
                    self.note_succession(now, (generation, gate), succession);
                }
                if left.is_zero() || before > now {
                    return;
                }
            }
            Report::Inherited(generation, gates) => {
                for (gate, succession) in gates {
                    self.note_succession(now, (generation, gate), succession);
                }
                return;
            }
            Report::Failed(failed) => {
                self.newly_fenced.extend(failed.members.difference(&self.fenced));
                self.fenced.extend(failed.members);
                self.unusable = failed.trunks;
                self.is_switchover_disturbed |= self.has_party_failed();
                // A trunk may be back before the next compile, and the switch has forgotten its MACs all the same.
                self.given_up.extend(self.own_unusable_segments());
            }
            Report::Overview(overview) => {
                if overview.lease.is_some() != self.overview.lease.is_some() {
                    self.claims.invalidate();
                }
                (self.overview, self.overview_at) = (overview, now);
                return;
            }
        }
        self.claims.invalidate();
        self.has_news = true;
        self.actions.push(Action::Wake);
    }

    fn have_all_gates_closed(&self, now: Duration) -> bool {
        !self.openings.is_empty() && self.openings.values().rev().all(|until| *until <= now)
    }

    fn commit(&mut self, now: Duration, assignments: Option<Arc<Assignments>>) {
        let before = self.generation();
        let has_forwarded = !self.openings.is_empty();
        let are_gates_closed = self.have_all_gates_closed(now);
        (self.assignments, self.is_told) = (assignments, true);
        if let Some(known) = &self.assignments {
            let first = known.previous().unwrap_or(known.current()).generation;
            self.openings.retain(|(generation, _), _| *generation >= first);
        }
        // A host that needed no lease when it started did not wait for others before, either.
        let is_free = before.is_none() && self.is_irreplaceable;
        let wait = if is_free { Duration::ZERO } else { self.timing().last_leases() };
        let is_last = self.assignments.is_some() && !self.has_arbiters();
        self.static_from = is_last.then_some(now + wait);
        if before != self.generation() {
            // A host that has just started has missed the switchover.
            self.switchover = before.and_then(|_| self.begin_switchover(now));
            self.fenced.clear();
            self.had_lost_leases = are_gates_closed;
            if self.switchover.is_some() {
                // A restart takes the trunk down, even if it is too quick to get the host fenced.
                self.is_switchover_disturbed = self.has_party_failed() || !has_forwarded;
            }
        }
    }

    fn poll(&mut self, now: Duration) {
        if self.static_from.take_if(|from| now >= *from).is_some() {
            self.has_news = true;
            // The next assignment with arbiters waits for this.
            if let Some(generation) = self.generation() {
                self.tell(Order::Applied(generation));
            }
        }
        self.has_news |= self.switchover.take_if(|switchover| now >= switchover.end).is_some();
        if std::mem::take(&mut self.has_news) {
            self.begin_watch(now);
            self.waiting_since = Some(now);
            self.actions.push(Action::MarkQueues);
        }
    }
}

#[cfg(test)]
mod tests;
