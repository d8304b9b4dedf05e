//! Tests of the individual lease rules.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::{
    Arbiters, Assignment, Assignments, DfTable, Generation, Incarnation, InvalidArbiters,
    VlanGroupId,
};
use bridge_model::replicated::NodeId;
use failover::Timing;
use failover::heartbeat::{Ack, Coverage, Fence, Flags, Heartbeat};
use failover::lease::{Action, Event, LeaseMachine, Readiness};

use crate::fixtures::{first_assignment, line, segment, vid};

const MS: Duration = Duration::from_millis(1);

/// A cluster member under test. It starts with the first assignment applied and its clock at one second.
struct Member {
    me: u64,
    node: LeaseMachine,
    now: Duration,
    sent: Vec<Heartbeat>,
    sequence: u64,
}

impl Member {
    fn new(me: u64, run: u64) -> Self {
        let now = Duration::from_secs(1);
        let node = LeaseMachine::new(now, NodeId(me), Incarnation(run));
        let mut member = Self { me, node, now, sent: Vec::new(), sequence: 0 };
        member.event(Event::Contacts([1, 2, 3].map(NodeId).into()));
        member.event(Event::Committed(Arc::new(Assignments::new(first_assignment(1), None))));
        member.event(Event::Applied(Generation(1)));
        member
    }

    fn event(&mut self, event: Event) -> Vec<(Generation, VlanGroupId, Duration)> {
        let mut deadlines = Vec::new();
        for action in self.node.handle(self.now, event) {
            match action {
                Action::Deadline { generation, group, open_until } => {
                    deadlines.push((generation, group, open_until));
                }
                Action::Send(heartbeat) => self.sent.push(*heartbeat),
            }
        }
        deadlines
    }

    /// Runs the member's timers for `time` without any received heartbeat.
    fn wait(&mut self, time: Duration) {
        let end = self.now + time;
        while self.node.deadline() <= end {
            assert!(self.node.deadline() > self.now, "due at once at {:?}", self.now);
            self.now = self.node.deadline();
            self.event(Event::Tick);
        }
        self.now = end;
        self.event(Event::Tick);
    }

    /// A heartbeat from another member to this one.
    fn heartbeat(&mut self, from: u64) -> Heartbeat {
        self.sequence += 1;
        Heartbeat {
            from: NodeId(from),
            to: NodeId(self.me),
            incarnation: Incarnation(1),
            sequence: self.sequence,
            stamp: Duration::from_secs(77),
            committed: Generation(1),
            claimed: Generation(1),
            floor: Generation(1),
            flags: Flags { asks: true, hears: true, ready: true, ..Flags::default() },
            version: 1,
            seen: 0,
            ack: None,
            fences: Vec::new(),
            missing: Vec::new(),
            given_up: Vec::new(),
            unusable: Vec::new(),
            lags: Vec::new(),
            coverage: Coverage::ALL,
        }
    }

    /// Delivers the witness's ack of the newest heartbeat. With `fences`, the witness has fenced member 1 in the first
    /// generation.
    fn hear_witness(&mut self, fences: bool) {
        let stamp = self.sent.iter().rfind(|sent| sent.flags.asks).unwrap().stamp;
        let generation = self.node.claimed();
        let mut answer = self.heartbeat(3);
        answer.ack = Some(Ack { stamp, low: generation, high: generation });
        answer
            .fences
            .extend(fences.then_some(Fence { member: NodeId(1), generation: Generation(1) }));
        self.event(Event::Received(vec![answer]));
    }

    /// Runs for this many heartbeat intervals in which only the witness answers.
    fn run_with_witness(&mut self, heartbeats: u32, fences: bool) {
        for _ in 0..heartbeats {
            self.wait(Timing::default().interval);
            self.hear_witness(fences);
        }
    }

    /// Delivers a heartbeat, and returns whether the member answered with an ack.
    fn acknowledges(&mut self, heartbeat: Heartbeat) -> bool {
        self.sent.clear();
        self.event(Event::Received(vec![heartbeat]));
        self.sent.iter().any(|sent| sent.ack.is_some())
    }
}

#[test]
fn arbiter_set_must_have_three_or_five_members() {
    for count in 0..8_u64 {
        let arbiters = Arbiters::new((0..count).map(NodeId));
        let is_good = count == 3 || count == 5;
        assert_eq!(arbiters.is_ok(), is_good, "{count}");
        if !is_good {
            let count = usize::try_from(count).unwrap();
            assert_eq!(arbiters, Err(InvalidArbiters { count }));
        }
    }
    let arbiters = Arbiters::new([1, 2, 3].map(NodeId)).unwrap();
    assert!(arbiters.has_majority(|arbiter| arbiter != NodeId(2)));
    assert!(!arbiters.has_majority(|arbiter| arbiter == NodeId(2)));
    assert_eq!(
        arbiters.majority(|arbiter| Some([0, 1, 9, 5][usize::try_from(arbiter.0).unwrap()])),
        Some(5)
    );
    assert_eq!(arbiters.majority(|arbiter| (arbiter == NodeId(1)).then_some(1)), None);
    assert_eq!(Arbiters::none().majority(Some), None);
    assert!(!Arbiters::none().has_majority(|_| true));
}

#[test]
fn l1_lease_needs_a_majority_and_ends_20_ms_after_the_acked_stamp() {
    let mut member = Member::new(1, 1);
    member.wait(100 * MS);
    assert_eq!(member.node.lease(), None);

    let mut member = Member::new(1, 1);
    member.wait(5 * MS);
    let asked = member.sent.iter().rfind(|sent| sent.to == NodeId(2)).unwrap().clone();
    member.now += 3 * MS;
    let mut answer = member.heartbeat(2);
    answer.ack = Some(Ack { stamp: asked.stamp, low: Generation(1), high: Generation(1) });
    let deadlines = member.event(Event::Received(vec![answer]));
    let end = asked.stamp + 20 * MS;
    assert_eq!(member.node.lease(), Some(end));
    let assignments = Assignments::new(first_assignment(1), None);
    let own = assignments.vlan_group(&segment(), vid(10)).unwrap();
    assert_eq!(assignments.vlan_groups()[own.index()].pair, line(1, 2));
    assert_eq!(
        deadlines,
        [(Generation(1), own, end)],
        "its own gate, and not that of the other host"
    );
    // Rule L3: when the lease expires, it is released for the rest of the generation.
    member.wait(20 * MS);
    assert_eq!(member.node.lease(), None);
    assert!(member.sent.iter().any(|sent| sent.flags.released));
}

#[test]
fn l3_late_ack_restores_a_lease_only_if_there_is_no_live_backup() {
    for (backup_is_dead, late, comes_back) in
        [(true, 100, true), (false, 100, false), (true, 300, false)]
    {
        let mut member = Member::new(2, 1);
        member.run_with_witness(10, backup_is_dead);
        assert!(member.node.lease() > Some(member.now));
        member.wait(late * MS);
        assert!(member.node.lease() < Some(member.now));
        member.hear_witness(backup_is_dead);
        assert_eq!(
            member.node.lease() > Some(member.now),
            comes_back,
            "{backup_is_dead}, {late} ms"
        );
    }
}

#[test]
fn restarted_arbiter_waits_only_one_dead_interval_for_a_fenced_host() {
    for fences in [true, false] {
        let mut member = Member::new(2, 2);
        let mut assignment = first_assignment(2);
        assignment.members.insert(NodeId(2), Incarnation(2));
        member.event(Event::Committed(Arc::new(Assignments::new(
            assignment,
            Some(first_assignment(1)),
        ))));
        member.event(Event::Applied(Generation(2)));
        member.run_with_witness(5, fences);
        assert!(!member.node.is_settled(), "what its last run acknowledged may still count");
        member.run_with_witness(1, fences);
        assert_eq!(member.node.is_settled(), fences);
    }
}

#[test]
fn reassignment_from_a_host_without_a_trunk_counts_as_failover() {
    for has_no_trunk in [false, true] {
        let mut member = Member::new(2, 1);
        let mut heartbeat = member.heartbeat(1);
        heartbeat.given_up.extend(has_no_trunk.then_some(0));
        member.event(Event::Received(vec![heartbeat]));
        let mut assignment = first_assignment(2);
        assignment.segments.insert(segment(), DfTable::new([(vid(10), line(2, 1))]).unwrap());
        member.event(Event::Committed(Arc::new(Assignments::new(
            assignment,
            Some(first_assignment(1)),
        ))));
        member.event(Event::Applied(Generation(2)));

        let before = member.node.succession(member.now, VlanGroupId(0)).unwrap();

        assert_eq!((before.from, before.had_failed), (NodeId(1), has_no_trunk));
    }
}

#[test]
fn host_that_has_restarted_is_no_predecessor() {
    let mut member = Member::new(2, 1);
    let heartbeat = Heartbeat { incarnation: Incarnation(2), ..member.heartbeat(1) };
    member.event(Event::Received(vec![heartbeat]));
    assert_eq!(member.node.succession(member.now, VlanGroupId(0)), None);

    let mut next = first_assignment(2);
    next.segments.insert(segment(), DfTable::new([(vid(10), line(2, 1))]).unwrap());
    member.event(Event::Committed(Arc::new(Assignments::new(next, Some(first_assignment(1))))));
    member.event(Event::Applied(Generation(2)));
    assert_eq!(member.node.succession(member.now, VlanGroupId(0)), None);
}

#[test]
fn gap_counts_from_before_a_stall_although_the_host_is_heard_again() {
    let mut member = Member::new(2, 1);
    for stall in [25 * MS, MS] {
        let heartbeat = member.heartbeat(1);
        member.event(Event::Received(vec![heartbeat]));
        member.wait(stall);
    }

    let before = member.node.succession(member.now, VlanGroupId(0)).unwrap();

    assert_eq!(before.silence, 26 * MS);
}

#[test]
fn a_new_assignment_does_not_postpone_the_fence_on_a_silent_member() {
    let mut arbiter = Member::new(3, 1);
    arbiter.wait(15 * MS);
    let mut assignment = first_assignment(2);
    assignment.members.insert(NodeId(2), Incarnation(2));
    arbiter
        .event(Event::Committed(Arc::new(Assignments::new(assignment, Some(first_assignment(1))))));
    let fences = |arbiter: &Member, member, generation| {
        let fence = Fence { member: NodeId(member), generation: Generation(generation) };
        arbiter.sent.last().unwrap().fences.contains(&fence)
    };
    arbiter.wait(6 * MS);
    assert!(!fences(&arbiter, 1, 1) && !fences(&arbiter, 1, 2));

    arbiter.wait(MS);

    assert!(fences(&arbiter, 1, 1) && fences(&arbiter, 1, 2));
    assert!(!fences(&arbiter, 2, 2), "a member that has restarted gets a whole dead interval");
}

#[test]
fn a_fenced_member_that_is_still_silent_is_fenced_in_the_next_assignment_at_once() {
    let mut arbiter = Member::new(3, 1);
    arbiter.wait(30 * MS);
    let next = Assignments::new(first_assignment(2), Some(first_assignment(1)));

    arbiter.event(Event::Committed(Arc::new(next)));
    arbiter.wait(MS);

    let fence = Fence { member: NodeId(1), generation: Generation(2) };
    assert!(arbiter.sent.last().unwrap().fences.contains(&fence));
}

#[test]
fn assignment_applied_before_its_commit_arrives_is_claimed_after_the_commit() {
    let now = Duration::ZERO;
    let mut node = LeaseMachine::new(now, NodeId(1), Incarnation(1));
    node.handle(now, Event::Applied(Generation(1)));
    assert_eq!(node.claimed(), Generation(0));

    node.handle(now, Event::Committed(Arc::new(Assignments::new(first_assignment(1), None))));
    assert_eq!(node.claimed(), Generation(1));

    node.handle(
        now,
        Event::Committed(Arc::new(Assignments::new(
            first_assignment(2),
            Some(first_assignment(1)),
        ))),
    );
    assert_eq!(node.claimed(), Generation(1), "the workers do not run that one");
}

#[test]
fn proposals_wait_until_every_member_has_had_time_to_start_forwarding() {
    let skew = Timing::default().skew;
    let mut member = Member::new(3, 1);
    member.wait(skew);
    assert!(member.node.is_settled() && !member.node.may_propose(member.now));
    member.wait(skew);
    assert!(member.node.may_propose(member.now));

    let late = member.heartbeat(1);
    member.event(Event::Received(vec![late]));

    member.wait(skew);
    assert!(!member.node.may_propose(member.now), "its gates open about now");
    member.wait(skew);
    assert!(member.node.may_propose(member.now));
}

#[test]
fn g_arbiter_fences_permanently_after_exactly_22_ms_of_silence() {
    let mut arbiter = Member::new(3, 1);
    arbiter.wait(21 * MS);
    assert!(arbiter.sent.iter().all(|sent| sent.fences.is_empty()));
    arbiter.wait(MS);
    let sent_to_backup = arbiter.sent.iter().rfind(|sent| sent.to == NodeId(2)).unwrap();
    assert_eq!(sent_to_backup.fences.iter().map(|fence| fence.member).max(), Some(NodeId(2)));
    let heartbeat = arbiter.heartbeat(1);
    assert!(!arbiter.acknowledges(heartbeat), "fenced stays fenced");
}

#[test]
fn g_host_that_releases_its_lease_is_fenced_at_once() {
    let mut arbiter = Member::new(3, 1);
    let heartbeat = arbiter.heartbeat(1);
    assert!(arbiter.acknowledges(heartbeat));
    let mut released = arbiter.heartbeat(1);
    released.flags.released = true;
    assert!(!arbiter.acknowledges(released));
    let sent_to_backup = arbiter.sent.iter().find(|sent| sent.to == NodeId(2)).unwrap();
    assert_eq!(sent_to_backup.fences.len(), 1, "repeated with the same event");
}

#[test]
fn g_a_fence_is_sent_at_once_and_then_in_every_heartbeat() {
    let mut arbiter = Member::new(3, 1);
    arbiter.wait(21 * MS);
    for (wait, count) in [(MS, 1), (10 * MS, 2)] {
        arbiter.sent.clear();
        arbiter.wait(wait);
        let told =
            arbiter.sent.iter().filter(|sent| sent.to == NodeId(2) && !sent.fences.is_empty());
        assert_eq!(told.count(), count);
    }
}

#[test]
fn g_restarted_arbiter_is_inactive_until_an_assignment_names_it() {
    let mut arbiter = Member::new(3, 2);
    let heartbeat = arbiter.heartbeat(1);
    assert!(!arbiter.acknowledges(heartbeat));
    arbiter.wait(100 * MS);
    assert!(arbiter.sent.iter().all(|sent| sent.fences.is_empty()));
    let mut assignment = first_assignment(2);
    assignment.members.insert(NodeId(3), Incarnation(2));
    arbiter
        .event(Event::Committed(Arc::new(Assignments::new(assignment, Some(first_assignment(1))))));
    let heartbeat = arbiter.heartbeat(1);
    assert!(
        !arbiter.acknowledges(heartbeat),
        "it does not know what it did in the generation before"
    );
    let mut heartbeat = arbiter.heartbeat(1);
    (heartbeat.committed, heartbeat.claimed) = (Generation(2), Generation(2));
    assert!(arbiter.acknowledges(heartbeat));
}

/// Returns for how long the witness acknowledges member 1, which runs the first generation and knows `committed`,
/// after it has learned of `next`. Its floor must stay down for as long, and no longer.
fn patience(next: Assignment, committed: u64) -> Duration {
    let (mut arbiter, step) = (Member::new(3, 1), 20 * MS);
    arbiter.event(Event::Committed(Arc::new(Assignments::new(next, Some(first_assignment(1))))));
    arbiter.event(Event::Applied(Generation(2)));
    let begin = arbiter.now;
    loop {
        let heartbeat = Heartbeat { committed: Generation(committed), ..arbiter.heartbeat(1) };
        let (is_acknowledged, waited) =
            (arbiter.acknowledges(heartbeat), arbiter.now.saturating_sub(begin));
        arbiter.wait(step);
        let floor = arbiter.sent.first().unwrap().floor;
        assert_eq!(floor, Generation(if is_acknowledged { 1 } else { 2 }), "after {waited:?}");
        if !is_acknowledged {
            return waited;
        }
    }
}

#[test]
fn arbiter_waits_for_a_compile_unless_it_hangs_or_the_leases_end() {
    let timing = Timing::default();
    assert_eq!(patience(first_assignment(2), 1), timing.grace, "it does not follow the log");
    assert_eq!(patience(first_assignment(2), 2), timing.longest_compile());
    let last = Assignment { arbiters: Arbiters::none(), ..first_assignment(2) };
    assert_eq!(patience(last, 2), timing.grace, "the static election resumes by the clock");
}

#[test]
fn stale_misaddressed_or_replayed_heartbeat_is_ignored() {
    let mut arbiter = Member::new(3, 1);
    let mut other_run = arbiter.heartbeat(1);
    other_run.incarnation = Incarnation(0);
    assert!(!arbiter.acknowledges(other_run));
    let mut to_another = arbiter.heartbeat(1);
    to_another.to = NodeId(2);
    assert!(!arbiter.acknowledges(to_another));
    let good = arbiter.heartbeat(1);
    assert!(arbiter.acknowledges(good.clone()));
    assert!(!arbiter.acknowledges(good), "the same again");
    let late = arbiter.heartbeat(1);
    let newer = arbiter.heartbeat(1);
    assert!(arbiter.acknowledges(newer));
    assert!(arbiter.acknowledges(late.clone()), "overtaken is not replayed");
    assert!(!arbiter.acknowledges(late));
}

#[test]
fn stalled_arbiter_does_not_fence_hosts_for_its_own_stall() {
    let mut arbiter = Member::new(3, 1);
    arbiter.now += 500 * MS;
    arbiter.event(Event::Tick);
    let heartbeat = arbiter.heartbeat(1);
    assert!(arbiter.acknowledges(heartbeat));
}

#[test]
fn next_tick_is_always_in_the_future_in_every_readiness_state() {
    for readiness in [Readiness::Starting, Readiness::Ready, Readiness::Draining] {
        for me in 1..=3 {
            let mut member = Member::new(me, 1);
            member.event(Event::Readiness(readiness));
            member.event(Event::Unusable([segment()].into()));
            member.wait(3000 * MS);
        }
    }
}

#[test]
fn peer_view_ignores_the_ack_request_flag() {
    let mut member = Member::new(1, 1);
    let mut looks = |asks| {
        let mut heartbeat = member.heartbeat(2);
        heartbeat.flags.asks = asks;
        member.event(Event::Received(vec![heartbeat]));
        member.node.view(member.now)
    };
    // The proposer compares views a hundred times a second, and recomputes the assignment only after a change.
    assert_eq!(looks(true), looks(false));
}

#[test]
fn member_becomes_steady_in_a_cluster_without_arbiters() {
    let mut member = Member::new(1, 1);
    member.wait(100 * MS);
    let is_steady = |member: &Member| member.node.view(member.now)[&NodeId(1)].is_steady;
    assert!(!is_steady(&member), "two of three arbiters are gone");

    let none = Assignment { generation: Generation(2), ..Assignment::default() };
    member.event(Event::Committed(Arc::new(Assignments::new(none, Some(first_assignment(1))))));
    member.event(Event::Applied(Generation(2)));
    member.wait(Timing::default().steady + 10 * MS);
    assert!(is_steady(&member));
}
