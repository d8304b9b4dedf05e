//! The state machine of the heartbeat thread: runs leases and drills, and reports their state to the gateway and the
//! coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::{Assignments, DfPair, Generation, Incarnation, VlanGroupId};
use bridge_model::lacp::SharedLag;
use bridge_model::replicated::NodeId;
use bridge_model::topology::Failover;
use bridge_model::types::Name;

use crate::heartbeat::Heartbeat;
use crate::lease::{self, LeaseMachine, PeerView, Readiness, Succession};
use crate::paths::{Path, PathView, Paths};
use crate::switchover::digest::FrameDigest;
use crate::timing::Timing;

/// An input to the [`Member`], on the heartbeat thread.
#[derive(Debug)]
pub enum Event {
    /// An iteration of the thread begins, with all queued authentic heartbeats.
    BeginIteration(Vec<Heartbeat>),
    /// The iteration ends.
    EndIteration,
    /// Frame digests have arrived in a switchover message.
    Digests(Vec<FrameDigest>),
    /// A [`Gateway`](crate::gateway::Gateway) accepts reports from now on.
    Attached,
    /// The process has the cluster's key, and takes part as this member.
    Begin(NodeId, Incarnation),
    /// The members to exchange heartbeats with.
    Contacts(BTreeSet<NodeId>),
    /// The paths on which the contacts' heartbeats are expected.
    Paths(BTreeSet<(NodeId, Path)>),
    /// An authentic heartbeat of this member has arrived on this path.
    Heard(NodeId, Path),
    /// An order from the coordinator or the gateway.
    Order(Order),
}

/// A command that the coordinator or the gateway sends to the heartbeat thread.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// The timers configured in the site.
    Configured(Failover),
    /// The assignments in the log.
    Committed(Option<Arc<Assignments>>),
    /// Every worker runs the tables of this generation, and no older ones.
    Applied(Generation),
    /// The segments that this host cannot use.
    Unusable(BTreeSet<Name>),
    /// The state of this host's links in shared LAGs.
    Lags(Vec<SharedLag>),
    /// This host's readiness to forward.
    Readiness(Readiness),
    /// Whether this host has yet to send the first announcements for VIDs that move to it.
    Announcing(bool),
    /// Whether this member has been without a Raft leader for longer than an election.
    Leaderless(bool),
    /// Send these frame digests to these new forwarders.
    SendDigests(BTreeSet<NodeId>, Vec<FrameDigest>),
    /// Simulate a temporary failure of one segment or, with `None`, of the whole host.
    Drill(Option<Name>),
    /// Whether to stop sending and accepting heartbeats, because this member's history of assignments has diverged from
    /// the cluster's.
    Diverged(bool),
    /// The failures that other members report, for a host that receives no heartbeats.
    Failed(Failed),
}

/// An action that the caller must perform. Actions are performed in the order returned.
#[derive(Debug)]
pub enum Action {
    /// Page, seal and send a heartbeat.
    Send(Box<Heartbeat>),
    /// Send switchover messages.
    SendDigests(BTreeSet<NodeId>, Vec<FrameDigest>),
    /// Hand digests to the [`Relay`](crate::switchover::Relay).
    Deliver(Vec<FrameDigest>),
    /// Pass a report to the gateway, timestamped with a reading of the workers' clock taken *before* `now` was read.
    Report(Report),
    /// Publish an overview, and wake the coordinator if its failures have changed.
    Show(Arc<Overview>),
}

/// A report from the heartbeat thread to the gateway.
#[derive(Clone, Debug)]
pub enum Report {
    /// The assignments in the log, or `None` if the cluster has never had arbiters.
    Committed(Option<Arc<Assignments>>),
    /// The previous forwarders of VLAN groups that this host is about to forward. They are reported early, because the
    /// next generation's assignment would no longer name them.
    Inherited(Generation, Vec<(VlanGroupId, Succession)>),
    /// The end of a lease has changed.
    Deadline {
        /// The generation that the group ID belongs to.
        generation: Generation,
        /// The VLAN group.
        group: VlanGroupId,
        /// The time left until the forwarding deadline; zero if forwarding must stop.
        left: Duration,
        /// The previous forwarder, if the lease has just begun.
        succession: Option<Succession>,
    },
    /// The set of failed members and trunks has changed.
    Failed(Failed),
    /// The observed state of the cluster.
    Overview(Arc<Overview>),
}

/// The members and trunks that have failed in the current generation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Failed {
    /// Members that a majority has fenced, or that released their lease.
    pub members: BTreeSet<NodeId>,
    /// Members that cannot use a segment, with the segment's index in the assignment.
    pub trunks: BTreeSet<(NodeId, u16)>,
}

impl Failed {
    /// Whether the VIDs of the DF pair `line` on the segment at `index` would have no forwarder if `member` failed. The
    /// assignment alone cannot answer this: after a takeover it names the failed host as DF until the next generation.
    pub fn leaves_unbacked(&self, member: NodeId, index: u16, line: DfPair) -> bool {
        let works = |host| !self.members.contains(&host) && !self.trunks.contains(&(host, index));
        let is_last = line.holders().filter(|host| works(*host)).eq([member]);
        is_last || line.designated == member && line.backup.is_none()
    }

    /// Returns the failures in `generation` according to the `reports` of other members. A report from a later
    /// generation keeps the known failures; otherwise frames would go to the failed host again until the log catches
    /// up.
    #[must_use]
    pub fn merge_reports<'a>(
        &self,
        generation: Generation,
        reports: impl Iterator<Item = &'a (Generation, Self)>,
    ) -> Self {
        let mut all = Self::default();
        for (of, reported) in reports.filter(|(of, _)| *of >= generation) {
            let failed = if *of == generation { reported } else { self };
            all.members.extend(&failed.members);
            all.trunks.extend(&failed.trunks);
        }
        all
    }
}

/// A snapshot of the cluster as seen from this member, at most a few milliseconds old.
#[derive(Clone, Debug, Default)]
pub struct Overview {
    /// The members, this one included.
    pub view: BTreeMap<NodeId, PeerView>,
    /// The heartbeat paths to the members that are heard.
    pub paths: PathView,
    /// The failed members and trunks.
    pub failed: Failed,
    /// Members that an arbiter has fenced but receives heartbeats from again.
    pub doubted: BTreeSet<NodeId>,
    /// Whether all hosts have stopped forwarding under older assignment generations.
    pub is_settled: bool,
    /// Whether the next assignment may be proposed.
    pub may_propose: bool,
    /// The newest assignment generation that this member knows.
    pub committed: Generation,
    /// The time left of this host's lease; `None` without a lease.
    pub lease: Option<Duration>,
    /// The longest recent gap between two iterations of the heartbeat thread. An overloaded host loses leases through
    /// such gaps.
    pub held_up: Duration,
    /// The longest gap between two iterations since the first heartbeat.
    pub held_up_max: Duration,
}

/// The latest value of each kind of order, kept to initialize a lease machine that starts later.
#[derive(Debug, Default)]
struct Known {
    contacts: BTreeSet<NodeId>,
    /// The Raft log has reported whether there are assignments.
    knows_assignments: bool,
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

/// The gaps between iterations of the heartbeat thread.
#[derive(Debug, Default)]
struct Stalls {
    last_iteration: Duration,
    recent: Duration,
    recent_at: Duration,
    /// The longest gap so far; `None` before the first iteration with a lease machine.
    longest: Option<Duration>,
}

/// The state machine of the heartbeat thread. Times are on the member's monotonic clock.
#[derive(Debug, Default)]
pub struct Member {
    is_witness: bool,
    is_attached: bool,
    leases: Option<LeaseMachine>,
    known: Known,
    paths: Paths,
    /// The VLAN groups that were last reported with a running deadline.
    open: BTreeSet<(Generation, VlanGroupId)>,
    failed: Failed,
    next_overview: Duration,
    drill: Option<Drill>,
    is_diverged: bool,
    stalls: Stalls,
    actions: Vec<Action>,
}

impl Member {
    /// Creates a witness: a member without workers, which applies every generation at once.
    pub fn witness() -> Self {
        let known = Known { readiness: Readiness::Ready, ..Known::default() };
        Self { is_witness: true, known, ..Self::default() }
    }

    /// Returns when the next iteration is due.
    pub fn deadline(&self) -> Option<Duration> {
        self.leases.as_ref().map(LeaseMachine::deadline)
    }

    /// Handles an event and returns the actions to perform.
    pub fn handle(&mut self, now: Duration, event: Event) -> Vec<Action> {
        match event {
            Event::BeginIteration(heartbeats) if heartbeats.is_empty() || self.is_muted() => {
                self.drive_leases(now, lease::Event::Tick);
            }
            Event::BeginIteration(heartbeats) => {
                self.drive_leases(now, lease::Event::Received(heartbeats));
            }
            Event::EndIteration => self.end_iteration(now),
            Event::Digests(_) if self.is_muted() => {}
            Event::Digests(frames) => self.actions.push(Action::Deliver(frames)),
            Event::Attached => {
                self.is_attached = true;
                if self.known.knows_assignments {
                    self.report(Report::Committed(self.known.assignments.clone()));
                }
            }
            Event::Begin(me, incarnation) => self.begin(now, me, incarnation),
            Event::Contacts(contacts) => {
                self.known.contacts.clone_from(&contacts);
                self.drive_leases(now, lease::Event::Contacts(contacts));
            }
            Event::Paths(paths) => self.paths.configure(now, paths),
            Event::Heard(member, path) => {
                self.paths.record_heartbeat(now, member, path, &self.timing());
            }
            Event::Order(order) => self.handle_order(now, order),
        }
        std::mem::take(&mut self.actions)
    }

    /// Starts a new lease machine as member `me`, discarding any earlier identity and leases.
    fn begin(&mut self, now: Duration, me: NodeId, incarnation: Incarnation) {
        self.leases = Some(LeaseMachine::new(now, me, incarnation));
        self.failed = Failed::default();
        self.drive_leases(now, lease::Event::Configured(self.known.configured));
        self.drive_leases(now, lease::Event::Contacts(self.known.contacts.clone()));
        if self.known.knows_assignments {
            self.handle_order(now, Order::Committed(self.known.assignments.clone()));
        }
        self.drive_leases(now, lease::Event::Applied(self.known.applied));
        self.update_unusable(now);
        self.drive_leases(now, lease::Event::Lags(self.known.lags.clone()));
        self.drive_leases(now, lease::Event::Readiness(self.known.readiness));
    }

    fn handle_order(&mut self, now: Duration, order: Order) {
        match order {
            Order::Configured(timers) => {
                self.known.configured = timers;
                self.drive_leases(now, lease::Event::Configured(timers));
            }
            Order::Committed(assignments) => {
                self.report(Report::Committed(assignments.clone()));
                // Clear the set of fenced members. A fence applies to one assignment generation, so it must be reported
                // again if it recurs in the next.
                self.note_failed(now, Failed { members: BTreeSet::new(), ..self.failed.clone() });
                if let Some(assignments) = &assignments {
                    self.drive_leases(now, lease::Event::Committed(Arc::clone(assignments)));
                    let groups =
                        self.leases.as_ref().map(|leases| leases.inheritance(now, assignments));
                    if let Some(groups) = groups.filter(|groups| !groups.is_empty()) {
                        self.report(Report::Inherited(assignments.generation(), groups));
                    }
                    if self.is_witness {
                        self.drive_leases(now, lease::Event::Applied(assignments.generation()));
                    }
                }
                self.known.knows_assignments = true;
                self.known.assignments = assignments;
            }
            Order::Applied(generation) => {
                self.known.applied = generation;
                self.drive_leases(now, lease::Event::Applied(generation));
            }
            Order::Unusable(segments) => {
                self.known.unusable = segments;
                self.update_unusable(now);
            }
            Order::Lags(lags) => {
                self.known.lags.clone_from(&lags);
                self.drive_leases(now, lease::Event::Lags(lags));
            }
            Order::Readiness(readiness) => {
                self.known.readiness = readiness;
                self.drive_leases(now, lease::Event::Readiness(readiness));
            }
            Order::Announcing(is_announcing) => {
                self.drive_leases(now, lease::Event::Announcing(is_announcing));
            }
            Order::Leaderless(is_leaderless) => self.known.is_leaderless = is_leaderless,
            Order::Drill(segment) => {
                self.drill = Some(Drill { segment, end: now + self.timing().drill() });
                self.update_unusable(now);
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
        self.leases.as_ref().map_or_default(LeaseMachine::timing)
    }

    /// Whether a drill or a diverged log cuts this host off from all heartbeats.
    const fn is_muted(&self) -> bool {
        self.is_diverged || matches!(self.drill, Some(Drill { segment: None, .. }))
    }

    fn update_unusable(&mut self, now: Duration) {
        let drilled = self.drill.iter().filter_map(|drill| drill.segment.clone());
        let segments = self.known.unusable.iter().cloned().chain(drilled).collect();
        self.drive_leases(now, lease::Event::Unusable(segments));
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

    fn drive_leases(&mut self, now: Duration, event: lease::Event) {
        let is_muted = self.is_muted();
        let Some(leases) = &mut self.leases else { return };
        for action in leases.handle(now, event) {
            match action {
                lease::Action::Deadline { generation, group, open_until } if self.is_attached => {
                    let left = open_until.saturating_sub(now);
                    // A lease that only lapsed briefly stays in `open`, because no other host took the group over.
                    let opens = if left.is_zero() {
                        self.open.remove(&(generation, group));
                        false
                    } else {
                        self.open.insert((generation, group))
                    };
                    let is_takeover = opens && generation == leases.claimed();
                    let succession = is_takeover.then(|| leases.succession(now, group)).flatten();
                    let report = Report::Deadline { generation, group, left, succession };
                    self.actions.push(Action::Report(report));
                }
                lease::Action::Send(heartbeat) if !is_muted => {
                    self.actions.push(Action::Send(heartbeat));
                }
                lease::Action::Deadline { .. } | lease::Action::Send(_) => {}
            }
        }
    }

    fn end_iteration(&mut self, now: Duration) {
        if self.drill.take_if(|drill| now >= drill.end).is_some() {
            self.update_unusable(now);
        }
        let is_detached =
            self.known.is_leaderless || self.paths.has_just_lost_cluster(now, &self.timing());
        if self.leases.as_ref().is_some_and(|leases| leases.is_detached() != is_detached) {
            self.drive_leases(now, lease::Event::Detached(is_detached));
        }
        let stalls = &mut self.stalls;
        let pause = now.saturating_sub(std::mem::replace(&mut stalls.last_iteration, now));
        if pause >= stalls.recent || now >= stalls.recent_at + Timing::STALL_MEMORY {
            (stalls.recent, stalls.recent_at) = (pause, now);
        }
        let Some(leases) = &self.leases else { return };
        stalls.longest = Some(stalls.longest.map_or(Duration::ZERO, |longest| longest.max(pause)));
        self.note_failed(now, Failed { members: leases.fenced(), trunks: leases.trunks_down() });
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
            // A drill simulates a dead host, which would propose nothing.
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
    fn report_from_a_later_generation_does_not_clear_a_failure() {
        let known = Failed { trunks: [(NodeId(2), 0)].into(), ..Failed::default() };
        let none = Failed::default();
        let (seven, eight) = (Generation(7), Generation(8));
        assert_eq!(none.merge_reports(seven, [(seven, known.clone())].iter()), known);
        assert_eq!(known.merge_reports(seven, [(eight, none.clone())].iter()), known);
        assert_eq!(known.merge_reports(seven, [(seven, none.clone())].iter()), none);
        assert_eq!(known.merge_reports(eight, [(seven, known.clone())].iter()), none);
    }
}
