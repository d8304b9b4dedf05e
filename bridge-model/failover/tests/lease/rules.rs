//! The rules of the DF role, one by one.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::{
    Arbiters, Assignment, Assignments, GateId, Generation, Incarnation, InvalidArbiters, Table,
};
use bridge_model::replicated::NodeId;
use failover::Timing;
use failover::heartbeat::{Ack, Coverage, Fence, Flags, Heartbeat};
use failover::lease::{Action, Event, LeaseMachine, Readiness};

use crate::world::{first_assignment, line, segment, vid};

const MS: Duration = Duration::from_millis(1);

/// A member with the first assignments applied, at one second of its clock.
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
        let node = LeaseMachine::new(now, NodeId(me), Incarnation(run), Timing::of);
        let mut member = Self { me, node, now, sent: Vec::new(), sequence: 0 };
        member.event(Event::Contacts([1, 2, 3].map(NodeId).into()));
        member.event(Event::Committed(Arc::new(Assignments::new(first_assignment(1), None))));
        member.event(Event::Applied(Generation(1)));
        member
    }

    fn event(&mut self, event: Event) -> Vec<(Generation, GateId, Duration)> {
        let mut gates = Vec::new();
        for action in self.node.handle(self.now, event) {
            match action {
                Action::Gate { generation, gate, open_until } => {
                    gates.push((generation, gate, open_until));
                }
                Action::Send(heartbeat) => self.sent.push(*heartbeat),
            }
        }
        gates
    }

    /// Runs for some time, whenever it is due, without hearing anything.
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

    /// The witness answers its newest heartbeat, and has fenced member 1 in the first generation or not.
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

    /// Runs for so many heartbeats with nobody but the witness.
    fn run_with_witness(&mut self, heartbeats: u32, fences: bool) {
        for _ in 0..heartbeats {
            self.wait(Timing::default().interval);
            self.hear_witness(fences);
        }
    }

    /// Whether the last event made it answer with an ack.
    fn acknowledges(&mut self, heartbeat: Heartbeat) -> bool {
        self.sent.clear();
        self.event(Event::Received(vec![heartbeat]));
        self.sent.iter().any(|sent| sent.ack.is_some())
    }
}

#[test]
fn there_are_three_or_five_arbiters() {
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
    assert_eq!(Arbiters::nobody().majority(Some), None);
    assert!(!Arbiters::nobody().has_majority(|_| true));
}

#[test]
fn l1_without_a_second_arbiter_there_is_no_lease_and_with_one_it_ends_20_ms_after_the_own_stamp() {
    let mut member = Member::new(1, 1);
    member.wait(100 * MS);
    assert_eq!(member.node.lease(), None);

    let mut member = Member::new(1, 1);
    member.wait(5 * MS);
    let asked = member.sent.iter().rfind(|sent| sent.to == NodeId(2)).unwrap().clone();
    member.now += 3 * MS;
    let mut answer = member.heartbeat(2);
    answer.ack = Some(Ack { stamp: asked.stamp, low: Generation(1), high: Generation(1) });
    let gates = member.event(Event::Received(vec![answer]));
    let end = asked.stamp + 20 * MS;
    assert_eq!(member.node.lease(), Some(end));
    let assignments = Assignments::new(first_assignment(1), None);
    let own = assignments.gate(&segment(), vid(10)).unwrap();
    assert_eq!(assignments.gates()[own.index()].line, line(1, 2));
    assert_eq!(gates, [(Generation(1), own, end)], "its own gate, and not that of the other host");
    // L3: at its end the lease is given up, and with it the generation.
    member.wait(20 * MS);
    assert_eq!(member.node.lease(), None);
    assert!(member.sent.iter().any(|sent| sent.flags.released));
}

#[test]
fn l3_a_lease_that_no_backup_waits_for_comes_back_when_an_arbiter_was_only_late() {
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
fn a_host_that_died_while_another_arbiter_restarted_is_not_waited_for_longer_than_its_lease() {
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
fn what_a_new_assignment_takes_from_a_host_without_a_trunk_is_no_planned_move() {
    for has_no_trunk in [false, true] {
        let mut member = Member::new(2, 1);
        let mut heartbeat = member.heartbeat(1);
        heartbeat.given_up.extend(has_no_trunk.then_some(0));
        member.event(Event::Received(vec![heartbeat]));
        let mut assignment = first_assignment(2);
        assignment.segments.insert(segment(), Table::new([(vid(10), line(2, 1))]).unwrap());
        member.event(Event::Committed(Arc::new(Assignments::new(
            assignment,
            Some(first_assignment(1)),
        ))));
        member.event(Event::Applied(Generation(2)));

        let before = member.node.succession(member.now, GateId(0)).unwrap();

        assert_eq!((before.from, before.had_failed), (NodeId(1), has_no_trunk));
    }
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
fn an_assignment_is_claimed_also_if_the_workers_run_it_before_it_is_known_to_be_committed() {
    let now = Duration::ZERO;
    let mut node = LeaseMachine::new(now, NodeId(1), Incarnation(1), Timing::of);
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
fn no_assignment_is_proposed_until_the_gates_of_every_member_have_had_time_to_open() {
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
fn g_an_arbiter_fences_after_22_ms_of_silence_and_not_before_and_never_takes_it_back() {
    let mut arbiter = Member::new(3, 1);
    arbiter.wait(21 * MS);
    assert!(arbiter.sent.iter().all(|sent| sent.fences.is_empty()));
    arbiter.wait(MS);
    let told = arbiter.sent.iter().rfind(|sent| sent.to == NodeId(2)).unwrap();
    assert_eq!(told.fences.iter().map(|fence| fence.member).max(), Some(NodeId(2)));
    let heartbeat = arbiter.heartbeat(1);
    assert!(!arbiter.acknowledges(heartbeat), "fenced stays fenced");
}

#[test]
fn g_one_who_gives_up_is_fenced_at_once() {
    let mut arbiter = Member::new(3, 1);
    let heartbeat = arbiter.heartbeat(1);
    assert!(arbiter.acknowledges(heartbeat));
    let mut released = arbiter.heartbeat(1);
    released.flags.released = true;
    assert!(!arbiter.acknowledges(released));
    let told = arbiter.sent.iter().find(|sent| sent.to == NodeId(2)).unwrap();
    assert_eq!(told.fences.len(), 1, "repeated with the same event");
}

#[test]
fn g_a_fence_is_repeated_every_millisecond_until_it_is_acknowledged() {
    let mut arbiter = Member::new(3, 1);
    let count =
        |arbiter: &Member, to| arbiter.sent.iter().filter(|sent| sent.to == NodeId(to)).count();
    arbiter.wait(22 * MS);
    arbiter.sent.clear();
    let mut seen = arbiter.heartbeat(2);
    arbiter.wait(MS);
    seen.seen = arbiter.sent[0].version;
    arbiter.event(Event::Received(vec![seen]));
    arbiter.sent.clear();
    arbiter.wait(10 * MS);
    assert!(count(&arbiter, 1) >= 9, "{}", count(&arbiter, 1));
    assert!(count(&arbiter, 2) <= 3, "{}", count(&arbiter, 2));
}

#[test]
fn g_an_arbiter_that_restarted_acknowledges_and_fences_nothing_until_a_generation_that_names_its_run()
 {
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

#[test]
fn a_heartbeat_of_another_run_or_for_another_member_or_twice_counts_for_nothing() {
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
fn an_arbiter_that_did_not_run_blames_nobody_for_what_it_did_not_hear() {
    let mut arbiter = Member::new(3, 1);
    arbiter.now += 500 * MS;
    arbiter.event(Event::Tick);
    let heartbeat = arbiter.heartbeat(1);
    assert!(arbiter.acknowledges(heartbeat));
}

#[test]
fn a_member_is_never_due_at_once_whatever_it_is_ready_for() {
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
fn how_a_member_looks_does_not_change_with_each_heartbeat() {
    let mut member = Member::new(1, 1);
    let mut looks = |asks| {
        let mut heartbeat = member.heartbeat(2);
        heartbeat.flags.asks = asks;
        member.event(Event::Received(vec![heartbeat]));
        member.node.view(member.now)
    };
    // Whoever proposes assignments looks a hundred times a second, and reckons only when something has changed.
    assert_eq!(looks(true), looks(false));
}

#[test]
fn a_member_is_steady_where_nobody_arbiters_so_that_arbiters_can_be_chosen_again() {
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
