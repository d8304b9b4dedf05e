//! Tests that a member gets the MACs of shared bridges only.

use super::*;
use crate::scope::LINGER;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const NOW: Duration = Duration::ZERO;

/// Returns two synchronised registries. A has one MAC in bridge `blue`, which it shares with B, and five in the
/// unshared bridge `red`.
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

/// Exchanges messages until none is due, and returns the number of A's MACs at B.
fn settle(now: Duration, a: &mut Registry, b: &mut Registry) -> u64 {
    while deliver(now, a, b) || deliver(now, b, a) {}
    b.announced(A)
}

#[test]
fn macs_of_unshared_bridges_affect_neither_messages_nor_digest() {
    let (mut a, mut b) = pair();
    assert_eq!(b.announced(A), 1);

    learn(&mut a, "red", 6);
    a.share(B, &name("empty"));
    assert_eq!(a.next(NOW, B), None);

    learn(&mut a, "blue", 2);
    let macs = a.next(NOW, B).unwrap();
    assert_eq!((count_macs(&macs, false), macs.verifiable), (1, true));
    assert!(!b.receive(NOW, A, &macs).resync);
}

#[test]
fn sharing_a_bridge_sends_its_macs_and_unsharing_removes_them() {
    let (mut a, mut b) = pair();
    a.share(B, &name("red"));
    assert_eq!(settle(NOW, &mut a, &mut b), 6);

    a.unshare(NOW, B, &name("red"));
    assert_eq!(a.due(B), Some(LINGER));
    assert_eq!(settle(LINGER, &mut a, &mut b), 1);
}

#[test]
fn bridge_shared_again_within_linger_time_sends_no_message() {
    let (mut a, _) = pair();
    a.unshare(NOW, B, &name("blue"));
    a.share(B, &name("blue"));

    assert_eq!(a.next(LINGER, B), None);
}

#[test]
fn mac_withdrawal_is_not_lost_when_its_bridge_is_unshared() {
    let (mut a, mut b) = pair();
    a.unshare(NOW, B, &name("blue"));
    let blue = domain(&mut a, "blue");
    a.gone(LINGER, blue, 1);

    assert_eq!(settle(LINGER, &mut a, &mut b), 0);
}

#[test]
fn member_that_removes_and_re_adds_a_peer_gets_its_macs_again() {
    let (mut a, mut b) = pair();
    b.remove_peer(A);
    add_peers(&mut b, [1]);

    assert_eq!(settle(NOW, &mut a, &mut b), 1);
}
