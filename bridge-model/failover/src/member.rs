//! A cluster member on its heartbeat thread: leases, drills, and what others need to know of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::{Assignments, GateId, Generation, Incarnation, Line};
use bridge_model::lacp::SharedLag;
use bridge_model::replicated::NodeId;
use bridge_model::topology::Failover;
use bridge_model::types::Name;

use crate::Timing;
use crate::heartbeat::Heartbeat;
use crate::lease::{self, LeaseMachine, PeerView, Readiness, Succession};
use crate::paths::{Path, PathView, Paths};
use crate::switchover::digest::FrameDigest;

/// What happens on the heartbeat thread.
#[derive(Debug)]
pub enum Event {
    /// A turn of the thread begins, with all authentic heartbeats that waited.
    Turn(Vec<Heartbeat>),
    /// The turn ends.
    TurnEnded,
    /// A switchover message has come.
    Digests(Vec<FrameDigest>),
    /// A [`Gateway`](crate::gateway::Gateway) takes reports from now on.
    Attached,
    /// The process has the cluster's key, and takes part as this member.
    Begin(NodeId, Incarnation),
    /// The members to exchange heartbeats with.
    Contacts(BTreeSet<NodeId>),
    /// The paths on which their heartbeats are expected.
    Paths(BTreeSet<(NodeId, Path)>),
    /// An authentic heartbeat of this member has come by this path.
    Heard(NodeId, Path),
    /// Another machine gives an order.
    Order(Order),
}

/// What the coordinator and the gateway tell a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// The timers that the site asks for.
    Configured(Failover),
    /// The assignments in the log.
    Committed(Option<Arc<Assignments>>),
    /// Every worker runs the tables of this generation, and no older ones.
    Applied(Generation),
    /// The segments that this host cannot use.
    Unusable(BTreeSet<Name>),
    /// This host's part of the LAGs that it shares.
    Lags(Vec<SharedLag>),
    /// What this host is ready for.
    Readiness(Readiness),
    /// Whether this member has been without a Raft leader for longer than an election.
    Leaderless(bool),
    /// Name these frames to these new forwarders.
    SendDigests(BTreeSet<NodeId>, Vec<FrameDigest>),
    /// Fail on purpose for a while: on one segment, or as a whole.
    Drill(Option<Name>),
    /// Whether to neither send nor take heartbeats, because this member's generations are not the cluster's.
    Diverged(bool),
    /// What others say has failed, for a host that hears no heartbeats.
    Failed(Failed),
}

/// What the driver must do, in this order.
#[derive(Debug)]
pub enum Action {
    /// Page, seal and send a heartbeat.
    Send(Box<Heartbeat>),
    /// Send switchover messages.
    SendDigests(BTreeSet<NodeId>, Vec<FrameDigest>),
    /// Hand digests to the [`Relay`](crate::switchover::Relay).
    Deliver(Vec<FrameDigest>),
    /// Hand a report to the gateway, with a time that the workers' clock showed *before* `now` was read.
    Report(Report),
    /// Publish an overview, and wake the coordinator if its failures have changed.
    Show(Arc<Overview>),
}

/// What a member tells its gateway.
#[derive(Clone, Debug)]
pub enum Report {
    /// The assignments in the log; `None`: there have never been arbiters.
    Committed(Option<Arc<Assignments>>),
    /// Who had gates that are yet to open. If they open only in the next generation, its assignment no longer tells.
    Inherited(Generation, Vec<(GateId, Succession)>),
    /// The end of a lease has changed.
    Gate {
        /// The generation that numbers the gate.
        generation: Generation,
        /// Which gate.
        gate: GateId,
        /// How long it is open from now; zero: closed.
        left: Duration,
        /// If it has just opened: who forwarded before.
        succession: Option<Succession>,
    },
    /// Something has failed, or works again.
    Failed(Failed),
    /// How the members look.
    Overview(Arc<Overview>),
}

/// What has failed in the current generation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Failed {
    /// Members that a majority has fenced, or that released their lease.
    pub members: BTreeSet<NodeId>,
    /// Members that cannot use a segment, by its place in the assignment.
    pub trunks: BTreeSet<(NodeId, u16)>,
}

impl Failed {
    /// Whether nobody would take over a line of the segment at `place` from `member`. The assignment alone does not say:
    /// after a takeover it names the failed host as designated until the next generation.
    pub fn leaves_unbacked(&self, member: NodeId, place: u16, line: Line) -> bool {
        let works = |host| !self.members.contains(&host) && !self.trunks.contains(&(host, place));
        let is_last = line.holders().filter(|host| works(*host)).eq([member]);
        is_last || line.designated == member && line.backup.is_none()
    }

    /// What has failed in `generation` by the `reports` of others. A member in a later generation says nothing of this
    /// one, so what was known stays. Otherwise frames would go to the failed host again until the log catches up.
    #[must_use]
    pub fn as_told<'a>(
        &self,
        generation: Generation,
        reports: impl Iterator<Item = &'a (Generation, Self)>,
    ) -> Self {
        let mut all = Self::default();
        for (of, told) in reports.filter(|(of, _)| *of >= generation) {
            let failed = if *of == generation { told } else { self };
            all.members.extend(&failed.members);
            all.trunks.extend(&failed.trunks);
        }
        all
    }
}

/// How the cluster looked from here a few milliseconds ago.
#[derive(Clone, Debug, Default)]
pub struct Overview {
    /// The members, this one included.
    pub view: BTreeMap<NodeId, PeerView>,
    /// The heartbeat paths to those that are heard.
    pub paths: PathView,
    /// What has failed.
    pub failed: Failed,
    /// Members that an arbiter has fenced and hears again.
    pub doubted: BTreeSet<NodeId>,
    /// Nobody forwards under an older generation any more.
    pub is_settled: bool,
    /// The next generation may be proposed.
    pub may_propose: bool,
    /// The newest generation that is known here.
    pub committed: Generation,
    /// What is left of this host's lease; `None`: it has none.
    pub lease: Option<Duration>,
    /// The longest recent time between two turns. A host that is too busy loses leases that way.
    pub held_up: Duration,
    /// The longest since the first heartbeat.
    pub held_up_max: Duration,
}

/// The newest order of each kind, for a lease machine that begins later.
#[derive(Debug, Default)]
struct Known {
    contacts: BTreeSet<NodeId>,
    /// The log has said whether there are assignments.
    is_told: bool,
    configured: Failover,
    assignments: Option<Arc<Assignments>>,
    applied: Generation,
    unusable: BTreeSet<Name>,
    lags: Vec<SharedLag>,
    readiness: Readiness,
    is_leaderless: bool,
}

#[derive(Debug)]
struct Drill {
    segment: Option<Name>,
    end: Duration,
}

/// The times between the turns of the thread.
#[derive(Debug, Default)]
struct Stalls {
    last_turn: Duration,
    recent: Duration,
    recent_at: Duration,
    /// `None` before the first turn with a lease machine.
    longest: Option<Duration>,
}

/// The machine of the heartbeat thread. Its time is the member's monotonic clock.
#[derive(Debug, Default)]
pub struct Member {
    is_witness: bool,
    is_attached: bool,
    leases: Option<LeaseMachine>,
    known: Known,
    paths: Paths,
    /// The gates that were last reported as open.
    open: BTreeSet<(Generation, GateId)>,
    failed: Failed,
    next_overview: Duration,
    drill: Option<Drill>,
    is_diverged: bool,
    stalls: Stalls,
    actions: Vec<Action>,
}

impl Member {
    /// A member without workers, which is ready for every generation at once.
    pub fn witness() -> Self {
        let known = Known { readiness: Readiness::Ready, ..Known::default() };
        Self { is_witness: true, known, ..Self::default() }
    }

    /// When the next turn is due.
    pub fn deadline(&self) -> Option<Duration> {
        self.leases.as_ref().map(LeaseMachine::deadline)
    }

    /// Takes an event in.
    pub fn handle(&mut self, now: Duration, event: Event) -> Vec<Action> {
        match event {
            Event::Turn(heartbeats) if heartbeats.is_empty() || self.is_muted() => {
                self.tell(now, lease::Event::Tick);
            }
            Event::Turn(heartbeats) => self.tell(now, lease::Event::Received(heartbeats)),
            Event::TurnEnded => self.end_turn(now),
            Event::Digests(_) if self.is_muted() => {}
            Event::Digests(frames) => self.actions.push(Action::Deliver(frames)),
            Event::Attached => {
                self.is_attached = true;
                if self.known.is_told {
                    self.report(Report::Committed(self.known.assignments.clone()));
                }
            }
            Event::Begin(me, incarnation) => self.begin(now, me, incarnation),
            Event::Contacts(contacts) => {
                self.known.contacts.clone_from(&contacts);
                self.tell(now, lease::Event::Contacts(contacts));
            }
            Event::Paths(paths) => self.paths.configure(now, paths),
            Event::Heard(member, path) => self.paths.hear(now, member, path, &self.timing()),
            Event::Order(order) => self.follow(now, order),
        }
        std::mem::take(&mut self.actions)
    }

    /// Whatever this process was before, it is another member now, with nothing open.
    fn begin(&mut self, now: Duration, me: NodeId, incarnation: Incarnation) {
        self.leases = Some(LeaseMachine::new(now, me, incarnation, Timing::of));
        self.failed = Failed::default();
        self.tell(now, lease::Event::Configured(self.known.configured));
        self.tell(now, lease::Event::Contacts(self.known.contacts.clone()));
        if self.known.is_told {
            self.follow(now, Order::Committed(self.known.assignments.clone()));
        }
        self.tell(now, lease::Event::Applied(self.known.applied));
        self.tell_unusable(now);
        self.tell(now, lease::Event::Lags(self.known.lags.clone()));
        self.tell(now, lease::Event::Readiness(self.known.readiness));
    }

    fn follow(&mut self, now: Duration, order: Order) {
        match order {
            Order::Configured(timers) => {
                self.known.configured = timers;
                self.tell(now, lease::Event::Configured(timers));
            }
            Order::Committed(assignments) => {
                self.report(Report::Committed(assignments.clone()));
                // A fence belongs to one generation, so the same fence in the next is news again.
                self.note_failed(now, Failed { members: BTreeSet::new(), ..self.failed.clone() });
                if let Some(assignments) = &assignments {
                    self.tell(now, lease::Event::Committed(Arc::clone(assignments)));
                    let gates =
                        self.leases.as_ref().map(|leases| leases.inheritance(now, assignments));
                    if let Some(gates) = gates.filter(|gates| !gates.is_empty()) {
                        self.report(Report::Inherited(assignments.generation(), gates));
                    }
                    if self.is_witness {
                        self.tell(now, lease::Event::Applied(assignments.generation()));
                    }
                }
                self.known.is_told = true;
                self.known.assignments = assignments;
            }
            Order::Applied(generation) => {
                self.known.applied = generation;
                self.tell(now, lease::Event::Applied(generation));
            }
            Order::Unusable(segments) => {
                self.known.unusable = segments;
                self.tell_unusable(now);
            }
            Order::Lags(lags) => {
                self.known.lags.clone_from(&lags);
                self.tell(now, lease::Event::Lags(lags));
            }
            Order::Readiness(readiness) => {
                self.known.readiness = readiness;
                self.tell(now, lease::Event::Readiness(readiness));
            }
            Order::Leaderless(is_leaderless) => self.known.is_leaderless = is_leaderless,
            Order::Drill(segment) => {
                self.drill = Some(Drill { segment, end: now + self.timing().drill() });
                self.tell_unusable(now);
            }
            Order::Diverged(is_diverged) => self.is_diverged = is_diverged,
            Order::SendDigests(to, frames) if !self.is_muted() => {
                self.actions.push(Action::SendDigests(to, frames));
            }
            Order::Failed(failed) if self.leases.is_none() => self.note_failed(now, failed),
            Order::SendDigests(..) | Order::Failed(_) => {}
        }
    }

    fn timing(&self) -> Timing {
        self.leases.as_ref().map(LeaseMachine::timing).unwrap_or_default()
    }

    /// Whether a drill or a diverged log cuts this host off from all heartbeats.
    const fn is_muted(&self) -> bool {
        self.is_diverged || matches!(self.drill, Some(Drill { segment: None, .. }))
    }

    fn tell_unusable(&mut self, now: Duration) {
        let drilled = self.drill.iter().filter_map(|drill| drill.segment.clone());
        let segments = self.known.unusable.iter().cloned().chain(drilled).collect();
        self.tell(now, lease::Event::Unusable(segments));
    }

    fn report(&mut self, report: Report) {
        if self.is_attached {
            self.actions.push(Action::Report(report));
        }
    }

    fn note_failed(&mut self, now: Duration, failed: Failed) {
        if failed != self.failed {
            self.report(Report::Failed(failed.clone()));
            (self.failed, self.next_overview) = (failed, now);
        }
    }

    fn tell(&mut self, now: Duration, event: lease::Event) {
        let is_muted = self.is_muted();
        let Some(leases) = &mut self.leases else { return };
        for action in leases.handle(now, event) {
            match action {
                lease::Action::Gate { generation, gate, open_until } if self.is_attached => {
                    let left = open_until.saturating_sub(now);
                    // A gate that only lapsed for a moment is not closed here: it was nobody else's.
                    let opens = if left.is_zero() {
                        self.open.remove(&(generation, gate));
                        false
                    } else {
                        self.open.insert((generation, gate))
                    };
                    let is_takeover = opens && generation == leases.claimed();
                    let succession = is_takeover.then(|| leases.succession(now, gate)).flatten();
                    let report = Report::Gate { generation, gate, left, succession };
                    self.actions.push(Action::Report(report));
                }
                lease::Action::Send(heartbeat) if !is_muted => {
                    self.actions.push(Action::Send(heartbeat));
                }
                lease::Action::Gate { .. } | lease::Action::Send(_) => {}
            }
        }
    }

    fn end_turn(&mut self, now: Duration) {
        if self.drill.take_if(|drill| now >= drill.end).is_some() {
            self.tell_unusable(now);
        }
        let is_detached =
            self.known.is_leaderless || self.paths.has_just_lost_cluster(now, &self.timing());
        if self.leases.as_ref().is_some_and(|leases| leases.is_detached() != is_detached) {
            self.tell(now, lease::Event::Detached(is_detached));
        }
        let stalls = &mut self.stalls;
        let pause = now.saturating_sub(std::mem::replace(&mut stalls.last_turn, now));
        if pause >= stalls.recent || now >= stalls.recent_at + Timing::STALL_MEMORY {
            (stalls.recent, stalls.recent_at) = (pause, now);
        }
        let Some(leases) = &self.leases else { return };
        stalls.longest = Some(stalls.longest.map_or(Duration::ZERO, |longest| longest.max(pause)));
        self.note_failed(now, Failed { members: leases.fenced(), trunks: leases.stranded() });
        let Some(leases) = self.leases.as_ref().filter(|_| now >= self.next_overview) else {
            return;
        };
        self.next_overview = now + Timing::REVIEW;
        let lease = leases.lease().and_then(|end| end.checked_sub(now));
        let overview = Arc::new(Overview {
            view: leases.view(now),
            paths: self.paths.view(now, &leases.timing()),
            failed: self.failed.clone(),
            doubted: leases.doubted(now),
            is_settled: leases.is_settled(),
            // A drill stands for a dead host, which would propose nothing.
            may_propose: leases.may_propose(now)
                && !self.is_muted()
                && !is_detached
                && !leases.has_hidden_holder(now),
            committed: leases.committed().map_or(Generation(0), |known| known.generation()),
            lease: lease.filter(|left| !left.is_zero()),
            held_up: self.stalls.recent,
            held_up_max: self.stalls.longest.unwrap_or_default(),
        });
        self.report(Report::Overview(Arc::clone(&overview)));
        self.actions.push(Action::Show(overview));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_not_over_because_others_are_a_generation_ahead() {
        let known = Failed { trunks: [(NodeId(2), 0)].into(), ..Failed::default() };
        let none = Failed::default();
        let (seven, eight) = (Generation(7), Generation(8));
        assert_eq!(none.as_told(seven, [(seven, known.clone())].iter()), known);
        assert_eq!(known.as_told(seven, [(eight, none.clone())].iter()), known);
        assert_eq!(known.as_told(seven, [(seven, none.clone())].iter()), none);
        assert_eq!(known.as_told(eight, [(seven, known.clone())].iter()), none);
    }
}
