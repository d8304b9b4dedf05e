//! Tests that lists too long for one heartbeat still arrive, using real datagrams between two members.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::{Assignment, Assignments, DfTable, Generation, Incarnation};
use bridge_model::key::ClusterKey;
use bridge_model::lacp::SharedLag;
use bridge_model::replicated::NodeId;
use bridge_model::site;
use bridge_model::topology::Topology;
use bridge_model::types::Name;
use failover::Timing;
use failover::heartbeat::{Format, Heartbeat, MAX_LEN, Overflow};
use failover::lease::{Action, Event, LeaseMachine};

use crate::fixtures::{first_assignment, line, vid};

/// Members 1 and 2 of an assignment. All other members are silent.
struct Pair {
    nodes: [LeaseMachine; 2],
    now: Duration,
    newest: Format,
    /// The format numbers of all datagrams so far.
    sent: BTreeSet<u8>,
}

impl Pair {
    fn new(assignment: Assignment, newest: Format) -> Self {
        let nodes = [1, 2].map(|me| LeaseMachine::new(Duration::ZERO, NodeId(me), Incarnation(1)));
        let mut pair = Self { nodes, now: Duration::ZERO, newest, sent: BTreeSet::new() };
        let assignments = Arc::new(Assignments::new(assignment, None));
        for member in 0..2 {
            pair.deliver(member, Event::Contacts([1, 2].map(NodeId).into()));
            pair.deliver(member, Event::Committed(Arc::clone(&assignments)));
            pair.deliver(member, Event::Applied(Generation(1)));
        }
        pair
    }

    fn deliver(&mut self, member: usize, event: Event) {
        let key = ClusterKey::new([7; 32]);
        for action in self.nodes[member].handle(self.now, event) {
            if let Action::Send(heartbeat) = action {
                let datagram = heartbeat.paged(self.newest).seal(&key);
                assert!(datagram.len() <= MAX_LEN);
                self.sent.insert(datagram[4]);
                self.deliver(
                    1 - member,
                    Event::Received(vec![Heartbeat::open(&datagram, &key).unwrap()]),
                );
            }
        }
    }

    fn run(&mut self, heartbeats: u32) {
        for _ in 0..heartbeats {
            self.now += Timing::default().interval;
            self.deliver(0, Event::Tick);
            self.deliver(1, Event::Tick);
        }
    }
}

fn lags(numbers: impl Iterator<Item = u32>) -> Vec<SharedLag> {
    numbers.map(|number| SharedLag { lag: number * 1000, partner: number, links: 1 }).collect()
}

fn with_silent_members(count: u64) -> Assignment {
    let mut assignment = first_assignment(1);
    assignment.members.extend((10..10 + count).map(|id| (NodeId(id), Incarnation(1))));
    assignment
}

#[test]
fn paged_heartbeats_add_and_withdraw_hundreds_of_shared_lags() {
    let mut pair = Pair::new(first_assignment(1), Format::V3);
    for own in [lags(0..256), lags((0..256).step_by(3)), lags(5..7)] {
        pair.deliver(0, Event::Lags(own.clone()));
        pair.run(8);
        assert_eq!(pair.nodes[1].view(pair.now)[&NodeId(1)].lags, own);
    }
}

#[test]
fn paged_heartbeats_carry_hundreds_of_unusable_segments() {
    let names: Vec<Name> = (0..200).map(|number| format!("gw{number}").parse().unwrap()).collect();
    let table = DfTable::new([(vid(10), line(1, 2))]).unwrap();
    let segments = names.iter().map(|name| (name.clone(), table.clone())).collect();
    let mut pair = Pair::new(Assignment { segments, ..first_assignment(1) }, Format::V3);

    pair.deliver(0, Event::Unusable(names.into_iter().collect()));
    pair.run(4);

    let seen = &pair.nodes[1].view(pair.now)[&NodeId(1)];
    assert_eq!((seen.unusable.len(), seen.given_up.len()), (200, 200));
}

#[test]
fn every_fence_arrives_when_a_hundred_members_have_failed() {
    for newest in [Format::V2, Format::V3] {
        let mut pair = Pair::new(with_silent_members(100), newest);
        pair.run(16);
        // Expect 101 fences, because member 3 is silent too. Each fence needs both remaining arbiters.
        assert_eq!(pair.nodes[1].fenced().len(), 101, "{newest:?}");
    }
}

#[test]
fn no_failed_member_appears_recovered_when_a_hundred_have_failed() {
    let mut pair = Pair::new(with_silent_members(100), Format::V3);
    pair.run(16);
    assert_eq!(pair.nodes[1].doubted(pair.now), BTreeSet::new());
}

#[test]
fn heartbeat_format_3_is_sent_only_if_needed_and_readable_by_every_member() {
    for (count, newest, expected) in
        [(9, Format::V3, vec![2]), (10, Format::V2, vec![2]), (10, Format::V3, vec![2, 3])]
    {
        let mut pair = Pair::new(first_assignment(1), newest);
        pair.deliver(0, Event::Lags(lags(0..count)));
        pair.run(2);
        assert_eq!(Vec::from_iter(pair.sent), expected, "{count} LAGs, {newest:?}");
    }
}

/// Returns a site of two hosts with `lags` shared LAGs, and `trunks` plain trunks on one of them.
fn site_with(lags: usize, trunks: usize) -> Topology {
    let list =
        |count, item: fn(usize) -> String| (0..count).map(item).collect::<Vec<_>>().join(",");
    let lags = list(lags, |n| {
        format!(
            "{{name: l{n}, members: [{{host: a, interface: l{n}}}, {{host: b, interface: l{n}}}]}}"
        )
    });
    let gateways = list(trunks, |n| format!("{{name: g{n}}}"));
    let trunks =
        list(trunks, |n| format!("{{name: t{n}, gatewayBridge: g{n}, host: b, interface: t{n}}}"));
    let text = format!(
        "{{hosts: [{{name: a}}, {{name: b}}], lags: [{lags}], gatewayBridges: [{gateways}], trunks: [{trunks}]}}"
    );
    site::parse("site", &text).unwrap()
}

#[test]
fn site_change_overflows_heartbeat_format_2_only_if_a_count_grows_beyond_a_limit() {
    let overflow = |before: &Topology, after| Overflow::of(before, &after).map(|it| it.to_string());
    let empty = Topology::default();
    assert_eq!(overflow(&empty, site_with(9, 64)), None);
    assert!(overflow(&empty, site_with(10, 0)).unwrap().starts_with("hosts/a would have 10 LAGs"));
    assert!(
        overflow(&empty, site_with(0, 65)).unwrap().starts_with("hosts/b would have 65 gateway")
    );
    assert_eq!(overflow(&site_with(12, 0), site_with(12, 1)), None);
}
