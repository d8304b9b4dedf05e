//! Tests that ports, domains, bridges and members can come and go for ever.

use std::collections::VecDeque;

use bridge_model::types::VlanId;
use proptest::prelude::*;

use super::*;

const NAMES: u32 = 32;
const SECOND: Duration = Duration::from_secs(1);

fn few() -> Limits {
    Limits { names_per_peer: NAMES, ..Limits::default() }
}

/// A sender and a receiver, with a clock that advances by a second in each round.
struct Pair {
    now: Duration,
    a: Registry,
    b: Registry,
    seen: Table,
}

impl Pair {
    fn new(limits: Limits) -> Self {
        let (a, b) = (registry(1, &[2], few()), registry(2, &[1], limits));
        Self { now: SECOND, a, b, seen: Table::default() }
    }

    /// Starts a VM, which has a port, a bridge and a domain of its own.
    fn start(&mut self, vm: u16) {
        let bridge = name(&format!("b{vm}"));
        self.a.share(NodeId(2), &bridge);
        let domain = self.a.domain(&MacDomain { bridge, payload_vid: VlanId::new(vm).ok() });
        let port = port_id(&mut self.a, &format!("p{vm}"));
        self.a.learned(self.now, domain, u64::from(vm), port);
    }

    fn stop(&mut self, vm: u16) {
        let port = port_id(&mut self.a, &format!("p{vm}"));
        self.a.port_gone(port);
        self.a.unshare(self.now, NodeId(2), &name(&format!("b{vm}")));
    }

    fn round(&mut self, is_connected: bool) {
        self.now += SECOND;
        self.a.release_ids(self.now, []);
        self.b.release_ids(self.now, []);
        if is_connected {
            while deliver(self.now, &mut self.a, &mut self.b) {}
        } else if self.a.next(self.now, NodeId(2)).is_some() {
            self.a.failed(NodeId(2));
        }
        self.seen.follow(&mut self.b);
        self.a.effects(usize::MAX);
    }

    fn seen(&self) -> BTreeSet<(String, u64)> {
        self.seen.0.keys().cloned().collect()
    }

    /// The highest range of IDs on either host.
    fn range(&self) -> usize {
        let ranges = [&self.a.names, &self.b.names]
            .map(|names| names.ports.range().max(names.domains.range()).max(names.bridges.range()));
        ranges[0].max(ranges[1])
    }
}

fn macs_of(vms: impl IntoIterator<Item = u16>) -> BTreeSet<(String, u64)> {
    vms.into_iter().map(|vm| (format!("b{vm}"), u64::from(vm))).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, ..ProptestConfig::default() })]

    #[test]
    fn ports_domains_and_bridges_go_through_ten_times_their_limit(
        rounds in proptest::collection::vec((0..8_usize, prop::bool::weighted(0.8)), 10 * NAMES as usize),
    ) {
        let (mut pair, mut running) = (Pair::new(few()), VecDeque::new());
        for (vm, (stays, is_connected)) in (1..).zip(rounds) {
            pair.start(vm);
            running.push_back(vm);
            while running.len() > stays + 1 {
                pair.stop(running.pop_front().unwrap());
            }
            pair.round(is_connected);
            if is_connected {
                prop_assert_eq!(pair.seen(), macs_of(running.iter().copied()));
            }
        }
        prop_assert_eq!(pair.b.refused(NodeId(1)), 0);
        prop_assert!(pair.range() <= NAMES as usize, "{}", pair.range());
    }
}

#[test]
fn absent_member_keeps_a_bounded_number_of_names_alive_and_catches_up() {
    let mut pair = Pair::new(few());
    pair.start(1);
    pair.round(true);
    for vm in 2..=400 {
        pair.stop(vm - 1);
        pair.start(vm);
        pair.round(false);
    }
    assert!(pair.range() <= 2 * NAMES as usize, "{}", pair.range());
    pair.round(true);
    assert_eq!(pair.seen(), macs_of([400]));
}

#[test]
fn refused_macs_arrive_once_there_is_room() {
    let limits = [
        Limits { names_per_peer: 4, ..few() },
        Limits { macs_per_peer: 4, ..few() },
        Limits { macs_of_peers: 4, ..few() },
    ];
    for limits in limits {
        let mut pair = Pair::new(limits);
        (1..=6).for_each(|vm| pair.start(vm));
        pair.round(true);
        assert_eq!((pair.seen().len(), pair.b.incomplete().collect()), (4, vec![NodeId(1)]));
        // Withdraw MACs only: unsharing a bridge would cause a full set.
        for vm in 1..=3 {
            let port = port_id(&mut pair.a, &format!("p{vm}"));
            pair.a.port_gone(port);
        }
        (0..35).for_each(|_| pair.round(true));
        assert_eq!((pair.seen(), pair.b.incomplete().count()), (macs_of(4..=6), 0));
    }
}

#[test]
fn kept_domain_is_not_released() {
    let mut a = registry(1, &[], Limits { names_per_peer: 1, ..few() });
    let [kept, other] = ["kept", "other"].map(|bridge| domain(&mut a, bridge));
    assert!(a.release_ids(SECOND, [kept]));
    assert_eq!([kept, other].map(|id| a.domain_of(id).is_some()), [true, false]);
}

#[test]
fn members_go_through_ten_times_the_range_of_their_index() {
    let (mut a, mut now) = (registry(1, &[], few()), SECOND);
    for member in (2..10 << 16).map(NodeId) {
        a.add_peer(member, []);
        assert!(a.peers.contains_key(&member), "{}", member.0);
        a.remove_peer(member);
        now += SECOND;
        a.release_ids(now, []);
    }
}
