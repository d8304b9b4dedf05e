//! A member gets the MACs of the bridges that it shares, and no others.

use super::*;
use crate::scope::LINGER;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const NOW: Duration = Duration::ZERO;

/// A has one MAC in `blue`, which B shares, and five in `red`.
fn pair() -> (Registry, Registry) {
    let limits = Limits { batch: 2, ..Limits::default() };
    let (mut a, mut b) = (registry(1, &[2], limits), registry(2, &[1], limits));
    (1..=5).for_each(|mac| learn(&mut a, "red", mac));
    learn(&mut a, "blue", 1);
    settle(NOW, &mut a, &mut b);
    (a, b)
}

fn learn(registry: &mut Registry, bridge: &str, mac: u64) {
    let (domain, port) = (domain(registry, bridge), port_id(registry, "trunk"));
    registry.learned(NOW, domain, mac, port);
}

/// How many MACs of A arrive at B.
fn settle(now: Duration, a: &mut Registry, b: &mut Registry) -> u64 {
    while carry(now, a, b) || carry(now, b, a) {}
    b.announced(A)
}

#[test]
fn macs_of_other_bridges_cause_no_message_and_do_not_spoil_the_digest() {
    let (mut a, mut b) = pair();
    assert_eq!(b.announced(A), 1);

    learn(&mut a, "red", 6);
    a.share(B, &name("empty"));
    assert_eq!(a.next(NOW, B), None);

    learn(&mut a, "blue", 2);
    let macs = a.next(NOW, B).unwrap();
    assert_eq!((told(&macs, false), macs.verifiable), (1, true));
    assert!(!b.receive(NOW, A, &macs).resync);
}

#[test]
fn the_macs_of_a_bridge_come_and_go_with_it() {
    let (mut a, mut b) = pair();
    a.share(B, &name("red"));
    assert_eq!(settle(NOW, &mut a, &mut b), 6);

    a.unshare(NOW, B, &name("red"));
    assert_eq!(a.due(B), Some(LINGER));
    assert_eq!(settle(LINGER, &mut a, &mut b), 1);
}

#[test]
fn a_bridge_that_is_soon_back_costs_nothing() {
    let (mut a, _) = pair();
    a.unshare(NOW, B, &name("blue"));
    a.share(B, &name("blue"));

    assert_eq!(a.next(LINGER, B), None);
}

#[test]
fn a_withdrawal_is_not_lost_when_its_bridge_leaves() {
    let (mut a, mut b) = pair();
    a.unshare(NOW, B, &name("blue"));
    let blue = domain(&mut a, "blue");
    a.gone(LINGER, blue, 1);

    assert_eq!(settle(LINGER, &mut a, &mut b), 0);
}

#[test]
fn a_member_that_dropped_a_peer_unnoticed_gets_its_macs_again_at_once() {
    let (mut a, mut b) = pair();
    b.remove_peer(A);
    add_peers(&mut b, [1]);

    assert_eq!(settle(NOW, &mut a, &mut b), 1);
}
