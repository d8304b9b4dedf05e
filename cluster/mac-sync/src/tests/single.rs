//! Tests of individual MAC sync rules, with two or three hosts.

use super::super::records::{LAST_SEQUENCE, SLICE};
use super::*;

const START: Duration = Duration::from_secs(100);

fn at(millis: u64) -> Duration {
    START + Duration::from_millis(millis)
}

fn pair() -> (Registry, Registry) {
    let (mut a, mut b) = (registry(1, &[1, 2], limits()), registry(2, &[1, 2], limits()));
    while deliver(START, &mut a, &mut b) | deliver(START, &mut b, &mut a) {}
    (a, b)
}

fn limits() -> Limits {
    Limits { batch: 100, ..Limits::default() }
}

fn learn(registry: &mut Registry, now: Duration, mac: u64, port: &str) {
    let (domain, port) = (domain(registry, "blue"), port_id(registry, port));
    registry.learned(now, domain, mac, port);
}

fn lose(registry: &mut Registry, now: Duration, mac: u64) {
    let domain = domain(registry, "blue");
    registry.gone(now, domain, mac);
}

fn table(registry: &mut Registry) -> Table {
    let mut table = Table::default();
    table.follow(registry);
    table
}

fn owner(table: &Table, mac: u64) -> Option<u64> {
    table.0.get(&("blue".to_owned(), mac)).map(|owner| owner.0)
}

#[test]
fn mac_is_announced_to_the_peer_and_later_withdrawn() {
    let (mut a, mut b) = pair();
    learn(&mut a, START, 0x11, "p1");
    let mut seen = Table::default();
    assert!(deliver(START, &mut a, &mut b));
    seen.follow(&mut b);
    assert_eq!(owner(&seen, 0x11), Some(1));
    assert_eq!((a.announced(NodeId(1)), b.announced(NodeId(1))), (1, 1));
    lose(&mut a, START, 0x11);
    assert!(deliver(START, &mut a, &mut b));
    seen.follow(&mut b);
    assert_eq!(seen, Table::default());
    assert_eq!(b.announced(NodeId(1)), 0);
    assert_eq!(a.own_announcements(), 0, "a withdrawal that everyone knows is forgotten");
    assert!(!deliver(START, &mut a, &mut b), "nothing is left to say");
}

#[test]
fn many_moves_of_a_mac_between_two_messages_are_sent_as_one_entry() {
    let (mut a, mut b) = pair();
    for round in 0..1000 {
        learn(&mut a, START, 0x11, if round % 2 == 0 { "p1" } else { "p2" });
    }
    let macs = a.next(START, NodeId(2)).unwrap();
    assert_eq!((count_macs(&macs, false), count_macs(&macs, true)), (1, 0));
    assert_eq!(macs.groups[0].port, "p2");
    let receipt = b.receive(START, NodeId(1), &macs);
    a.acknowledged(NodeId(2), receipt);
    assert!(!deliver(START, &mut a, &mut b));
    // Stale log entries are compacted away.
    let entries: usize = a.own.logs.iter().map(|log| log.entries.len()).sum();
    assert!(entries < 500, "{entries}");
}

#[test]
fn flapping_mac_is_rate_limited_and_its_last_port_is_announced() {
    let (mut a, mut b) = pair();
    let mut sent = 0;
    for round in 0..500 {
        learn(&mut a, at(round), 0x11, if round % 2 == 0 { "p1" } else { "p2" });
        sent += usize::from(deliver(at(round), &mut a, &mut b));
    }
    assert_eq!(sent, 5);
    assert_eq!(a.due(NodeId(2)), Some(at(1000)));
    let macs = a.next(at(1000), NodeId(2)).unwrap();
    assert_eq!((macs.groups.len(), macs.groups[0].port.as_str()), (1, "p2"));
}

#[test]
fn newer_learn_event_wins_and_the_old_owner_withdraws() {
    let (mut a, mut b) = pair();
    learn(&mut b, START, 0x11, "p1");
    assert!(deliver(START, &mut b, &mut a));
    // A's incarnation is lower than B's, but its later event must still win.
    learn(&mut a, START, 0x11, "p1");
    assert_eq!(table(&mut a), Table::default(), "it is here");
    assert!(deliver(START, &mut a, &mut b));
    assert_eq!(owner(&table(&mut b), 0x11), Some(1));
    assert_eq!((b.announced(NodeId(2)), b.announced(NodeId(1))), (0, 1));
    assert!(deliver(START, &mut b, &mut a));
    assert_eq!((a.announced(NodeId(2)), a.announced(NodeId(1))), (0, 1));
}

#[test]
fn mac_falls_back_to_the_next_newest_owner_when_the_newest_withdraws() {
    let mut a = registry(1, &[1, 2, 3], limits());
    let (mut b, mut c) = (registry(2, &[1, 2, 3], limits()), registry(3, &[1, 2, 3], limits()));
    learn(&mut b, START, 0x11, "p1");
    learn(&mut c, START, 0x11, "p1");
    let mut seen = Table::default();
    assert!(deliver(START, &mut c, &mut a) && deliver(START, &mut b, &mut a));
    seen.follow(&mut a);
    assert_eq!(owner(&seen, 0x11), Some(3), "not the last to arrive");
    lose(&mut c, START, 0x11);
    assert!(deliver(START, &mut c, &mut a));
    seen.follow(&mut a);
    assert_eq!(owner(&seen, 0x11), Some(2));
}

#[test]
fn removing_a_port_withdraws_all_its_macs_with_one_message_entry() {
    let (mut a, mut b) = pair();
    for mac in 1..=50 {
        learn(&mut a, START, mac * 2, if mac <= 40 { "p1" } else { "p2" });
    }
    assert!(deliver(START, &mut a, &mut b));
    let p1 = port_id(&mut a, "p1");
    a.port_gone(p1);
    learn(&mut a, START, 2, "p1");
    let macs = a.next(START, NodeId(2)).unwrap();
    assert_eq!(macs.gone_ports, ["p1"]);
    assert_eq!((count_macs(&macs, false), count_macs(&macs, true)), (1, 0));
    let receipt = b.receive(START, NodeId(1), &macs);
    assert!(!receipt.resync);
    a.acknowledged(NodeId(2), receipt);
    assert_eq!((a.announced(NodeId(1)), b.announced(NodeId(1))), (11, 11));
}

#[test]
fn mac_is_withdrawn_if_its_new_port_is_removed_before_the_move_is_sent() {
    let (mut a, mut b) = pair();
    learn(&mut a, START, 2, "p1");
    assert!(deliver(START, &mut a, &mut b));
    learn(&mut a, START, 2, "p2");
    let p2 = port_id(&mut a, "p2");
    a.port_gone(p2);
    let macs = a.next(START, NodeId(2)).unwrap();
    let receipt = b.receive(START, NodeId(1), &macs);
    assert_eq!((receipt.resync, b.announced(NodeId(1))), (false, 0));
}

#[test]
fn large_mac_backlog_on_one_port_does_not_delay_macs_of_another_port() {
    let (mut a, mut b) = pair();
    for mac in 0..100_000 {
        learn(&mut a, START, 0x1_0000_0000 + mac, "big");
    }
    assert!(deliver(START, &mut a, &mut b));
    for mac in 1..=10 {
        learn(&mut a, START, mac, "small");
    }
    let macs = a.next(START, NodeId(2)).unwrap();
    let small = macs.groups.iter().find(|group| group.port == "small").unwrap();
    assert_eq!(small.macs.len(), 10);
    assert_eq!(count_macs(&macs, false), 100);
}

#[test]
fn late_or_duplicate_message_is_ignored() {
    let (mut a, mut b) = pair();
    learn(&mut a, START, 2, "p1");
    let first = a.next(START, NodeId(2)).unwrap();
    a.failed(NodeId(2));
    assert!(a.next(at(1), NodeId(2)).is_none(), "not at once again");
    lose(&mut a, at(2), 2);
    learn(&mut a, at(2), 4, "p1");
    let second = a.next(a.due(NodeId(2)).unwrap(), NodeId(2)).unwrap();
    assert!(!b.receive(at(3), NodeId(1), &second).resync);
    let receipt = b.receive(at(4), NodeId(1), &first);
    assert_eq!(receipt.upto, second.upto);
    assert!(!b.receive(at(5), NodeId(1), &second).resync);
    let seen = table(&mut b);
    assert_eq!((owner(&seen, 2), owner(&seen, 4)), (None, Some(1)));
}

#[test]
fn digest_mismatch_triggers_a_full_mac_resync() {
    let (mut a, mut b) = pair();
    learn(&mut a, START, 2, "p1");
    assert!(deliver(START, &mut a, &mut b));
    // Simulate a fault outside the protocol: the receiver loses the record.
    let lost = b.records.of_owner(1, |_| true)[0];
    b.records.remove(lost);
    let later = a.due(NodeId(2)).unwrap();
    assert!(deliver(later, &mut a, &mut b), "it asks although nothing happened");
    // Removing the record did not change the receiver's digest, so corrupt the message's digest too.
    learn(&mut a, later, 4, "p1");
    let mut macs = a.next(later, NodeId(2)).unwrap();
    macs.digest ^= 1;
    let receipt = b.receive(later, NodeId(1), &macs);
    assert!(receipt.resync);
    a.acknowledged(NodeId(2), receipt);
    let full = a.next(later, NodeId(2)).unwrap();
    assert_eq!((full.after, full.complete, count_macs(&full, false)), (0, true, 2));
}

#[test]
fn restarted_host_receives_all_peer_macs_and_its_old_macs_are_withdrawn() {
    let (mut a, mut b) = pair();
    learn(&mut a, START, 2, "p1");
    learn(&mut b, START, 4, "p1");
    while deliver(START, &mut a, &mut b) | deliver(START, &mut b, &mut a) {}
    let mut seen = Table::default();
    seen.follow(&mut b);
    let mut a = Registry::new(NodeId(1), limits());
    add_peers(&mut a, [2]);
    assert!(a.next(START, NodeId(2)).is_none(), "it has no incarnation yet");
    learn(&mut a, START, 6, "p1");
    a.begin(9);
    while deliver(START, &mut a, &mut b) | deliver(START, &mut b, &mut a) {}
    seen.follow(&mut b);
    assert_eq!((owner(&seen, 2), owner(&seen, 6)), (None, Some(1)));
    assert_eq!(owner(&table(&mut a), 4), Some(2), "nothing of others is lost");
}

#[test]
fn tombstones_stay_bounded_for_an_unresponsive_peer() {
    let mut a = registry(1, &[1, 2, 3], limits());
    let mut b = registry(2, &[1, 2, 3], limits());
    for round in 0..4_u64 {
        let macs = round << 32..(round << 32) + 30_000;
        for mac in macs.clone() {
            learn(&mut a, START, mac + 1, "p1");
        }
        while deliver(START, &mut a, &mut b) {}
        for mac in macs {
            lose(&mut a, START, mac + 1);
        }
        while deliver(START, &mut a, &mut b) {}
    }
    assert!(a.own_announcements() <= 66_000, "{}", a.own_announcements());
    let mut c = registry(3, &[1, 2, 3], limits());
    learn(&mut a, START, 2, "p1");
    while deliver(START, &mut a, &mut c) {}
    assert_eq!((a.own_announcements(), c.announced(NodeId(1))), (1, 1));
}

#[test]
fn per_peer_mac_limit_is_enforced_without_a_resync_loop() {
    let few = Limits { macs_per_peer: 10, ..limits() };
    let (mut a, mut b) = (registry(1, &[1, 2], limits()), registry(2, &[1, 2], few));
    for mac in 1..=20 {
        learn(&mut a, START, mac, "p1");
    }
    assert!(deliver(START, &mut a, &mut b));
    assert_eq!((b.announced(NodeId(1)), b.refused(NodeId(1))), (10, 10));
    assert!(!deliver(START, &mut a, &mut b));
}

#[test]
fn total_mac_limit_applies_across_all_peers() {
    let few = Limits { macs_of_peers: 15, ..limits() };
    let mut a = registry(1, &[1, 2, 3], limits());
    let (mut b, mut c) = (registry(2, &[1, 2, 3], few), registry(3, &[1, 2, 3], limits()));
    for mac in 1..=10 {
        learn(&mut a, START, mac * 2, "p1");
        learn(&mut c, START, 0x100 + mac * 2, "p1");
    }
    assert!(deliver(START, &mut a, &mut b) && deliver(START, &mut c, &mut b));
    assert_eq!((b.announced(NodeId(1)), b.announced(NodeId(3))), (10, 5));
    assert_eq!((b.refused(NodeId(1)), b.refused(NodeId(3))), (0, 5));
    // Withdrawing a MAC or removing its member frees capacity.
    lose(&mut a, START, 2);
    learn(&mut c, START, 0x200, "p1");
    assert!(deliver(START, &mut a, &mut b) && deliver(START, &mut c, &mut b));
    assert_eq!((b.announced(NodeId(1)), b.announced(NodeId(3))), (9, 6));
    b.remove_peer(NodeId(1));
    assert_eq!(b.of_peers, 6);
}

#[test]
fn new_domain_and_port_names_are_limited_per_peer() {
    let few = Limits { names_per_peer: 3, ..limits() };
    let (mut a, mut b) = (registry(1, &[1, 2], limits()), registry(2, &[1, 2], few));
    port_id(&mut b, "known");
    learn(&mut a, START, 2, "known");
    for mac in 1..=5 {
        learn(&mut a, START, 0x100 + mac * 2, &format!("p{mac}"));
    }
    assert!(deliver(START, &mut a, &mut b));
    assert_eq!((b.announced(NodeId(1)), b.refused(NodeId(1))), (4, 2));
    let p1 = port_id(&mut a, "p1");
    for bridge in ["b1", "b2", "b3", "b4"] {
        a.share(NodeId(2), &name(bridge));
        let domain = domain(&mut a, bridge);
        a.learned(START, domain, 2, p1);
    }
    assert!(deliver(START, &mut a, &mut b));
    assert_eq!((b.announced(NodeId(1)), b.refused(NodeId(1))), (6, 4), "blue was the first");
    // A withdrawal does not register an unknown name.
    let b4 = domain(&mut a, "b4");
    a.gone(START, b4, 2);
    assert!(deliver(START, &mut a, &mut b));
    assert!(
        b.names
            .known_domain(&MacDomain { bridge: "b4".parse().unwrap(), payload_vid: None })
            .is_none()
    );
}

#[test]
fn implausible_mac_versions_are_refused_until_the_receiver_catches_up() {
    let (mut a, mut b) = pair();
    b.set_applied(1000);
    learn(&mut a, START, 2, "p1");
    let macs = a.next(START, NodeId(2)).unwrap();
    let with = |epoch, sequence| {
        let mut macs = macs.clone();
        (macs.groups[0].epochs[0], macs.groups[0].sequences[0]) = (epoch, sequence);
        macs.verifiable = false;
        macs
    };
    for absurd in [with(1_001_001, 1), with(u64::MAX, 1), with(1, u64::MAX)] {
        assert!(b.receive(START, NodeId(1), &absurd).resync);
        assert_eq!((b.announced(NodeId(1)), b.has_effects()), (0, false));
    }
    assert_eq!(b.refused(NodeId(1)), 3);
    let started = Macs { incarnation: 1_001_001, ..macs.clone() };
    assert!(b.receive(START, NodeId(1), &started).resync);
    // A version that was refused because this host lagged is accepted once it has caught up.
    let ahead = with(1_001_001, LAST_SEQUENCE);
    assert!(b.receive(START, NodeId(1), &ahead).resync);
    b.set_applied(1001);
    b.set_applied(1000);
    assert!(!b.receive(START, NodeId(1), &ahead).resync);
    let mut seen = table(&mut b);
    assert_eq!(owner(&seen, 2), Some(1));
    // The highest sequence number can still be superseded, by a new epoch.
    learn(&mut b, START, 2, "p9");
    seen.follow(&mut b);
    assert_eq!(seen, Table::default());
    let macs = b.next(START, NodeId(1)).unwrap();
    assert_eq!((macs.groups[0].epochs[0], macs.groups[0].sequences[0]), (1_001_002, 1));
}

#[test]
fn removing_a_peer_removes_its_macs() {
    let (mut a, mut b) = pair();
    learn(&mut a, START, 2, "p1");
    assert!(deliver(START, &mut a, &mut b));
    let mut seen = Table::default();
    seen.follow(&mut b);
    b.remove_peer(NodeId(1));
    seen.follow(&mut b);
    assert_eq!(seen, Table::default());
    learn(&mut a, START, 4, "p1");
    let macs = a.next(START, NodeId(2)).unwrap();
    assert!(b.receive(START, NodeId(1), &macs).resync);
    assert_eq!(table(&mut b), Table::default());
}

#[test]
fn removed_and_re_added_peer_gets_a_full_mac_resync() {
    let (mut a, mut b) = pair();
    for mac in 1..=20 {
        learn(&mut a, START, mac * 2, "p1");
        assert!(deliver(START, &mut a, &mut b));
    }
    // Remove the peer on one side only. The other side does not notice, and remembers the message numbers.
    a.remove_peer(NodeId(2));
    lose(&mut a, START, 2);
    add_peers(&mut a, [2]);
    while deliver(START, &mut a, &mut b) {}
    assert_eq!((a.announced(NodeId(1)), b.announced(NodeId(1))), (19, 19));
}

#[test]
fn local_macs_can_be_listed_in_bounded_batches() {
    let (mut a, mut b) = pair();
    for mac in 1..=3 * u64::from(SLICE) {
        learn(if mac % 3 == 0 { &mut b } else { &mut a }, START, mac * 2, "p1");
    }
    while deliver(START, &mut b, &mut a) {}
    lose(&mut a, START, 2);
    let (mut seen, mut from) = (BTreeSet::new(), Some(0));
    while let Some(at) = from {
        let (records, next) = a.own_macs_from(at);
        assert!(records.len() <= SLICE as usize);
        seen.extend(records);
        from = next;
    }
    let all: BTreeSet<_> = a.own_macs().into_iter().map(|(domain, mac, _)| (domain, mac)).collect();
    assert_eq!(seen.len() as u64, 2 * u64::from(SLICE) - 1);
    assert_eq!(seen, all);
}

#[test]
fn replay_reinstalls_only_the_macs_of_the_given_domains() {
    let (mut a, mut b) = pair();
    learn(&mut a, START, 2, "p1");
    assert!(deliver(START, &mut a, &mut b));
    assert_eq!(owner(&table(&mut b), 2), Some(1));
    assert_eq!(table(&mut b), Table::default());
    let blue = domain(&mut b, "blue");
    b.replay(BTreeSet::from([DomainId(blue.0 + 1)]));
    assert_eq!(table(&mut b), Table::default());
    b.replay(BTreeSet::from([blue]));
    assert_eq!(owner(&table(&mut b), 2), Some(1));
}

#[test]
fn macs_of_a_silent_host_are_hidden_until_it_reports_again() {
    let (mut a, mut b) = pair();
    for mac in 1..=3 * u64::from(SLICE) {
        learn(&mut a, START, mac * 2, "p1");
    }
    while deliver(START, &mut a, &mut b) {}
    let mut seen = Table::default();
    seen.follow(&mut b);
    assert_eq!(seen.0.len() as u64, b.announced(NodeId(1)));
    b.silence(NodeId(1));
    assert!(b.has_effects(), "at once");
    seen.follow(&mut b);
    assert_eq!(seen, Table::default());
    // The silent host's versions are still known, so a local event supersedes them.
    learn(&mut b, START, 2, "p9");
    lose(&mut b, START, 4);
    b.unsilence(NodeId(1));
    seen.follow(&mut b);
    assert_eq!((owner(&seen, 2), owner(&seen, 4), owner(&seen, 6)), (None, Some(1), Some(1)));
    assert_eq!(seen.0.len() as u64, b.announced(NodeId(1)) - 1);
    assert!(deliver(START, &mut b, &mut a));
    assert_eq!(owner(&table(&mut a), 2), Some(2));
}

#[test]
fn silent_host_does_not_mask_another_owner_of_the_same_mac() {
    let mut a = registry(1, &[1, 2, 3], limits());
    let (mut b, mut c) = (registry(2, &[1, 2, 3], limits()), registry(3, &[1, 2, 3], limits()));
    learn(&mut b, START, 0x11, "p1");
    learn(&mut c, START, 0x11, "p1");
    assert!(deliver(START, &mut c, &mut a) && deliver(START, &mut b, &mut a));
    let mut seen = table(&mut a);
    assert_eq!(owner(&seen, 0x11), Some(3));
    a.silence(NodeId(3));
    a.silence(NodeId(3));
    seen.follow(&mut a);
    assert_eq!(owner(&seen, 0x11), Some(2));
    // A message from a silenced sender is kept, and takes effect later.
    learn(&mut c, START, 0x13, "p1");
    assert!(deliver(START, &mut c, &mut a));
    seen.follow(&mut a);
    assert_eq!(owner(&seen, 0x13), None);
    a.unsilence(NodeId(3));
    seen.follow(&mut a);
    assert_eq!((owner(&seen, 0x11), owner(&seen, 0x13)), (Some(3), Some(3)));
}

#[test]
fn macs_received_from_a_silenced_peer_are_installed_once_it_is_unsilenced() {
    let (mut a, mut b) = pair();
    let blue = domain(&mut b, "blue");
    // Queue the silent host's sweep behind a replay, at a time when the host has no MACs.
    b.replay(BTreeSet::from([blue]));
    b.silence(NodeId(1));
    learn(&mut a, START, 2, "p1");
    assert!(deliver(START, &mut a, &mut b));
    assert_eq!(b.effects(9), []);
    b.unsilence(NodeId(1));
    assert_eq!(owner(&table(&mut b), 2), Some(1));
}

#[test]
fn invalid_macs_and_names_in_a_message_are_ignored() {
    let (mut a, mut b) = pair();
    learn(&mut a, START, 2, "p1");
    let mut macs = a.next(START, NodeId(2)).unwrap();
    macs.verifiable = false;
    macs.groups[0].macs = vec![0, 1 << 40, 1 << 50, 8, 10];
    macs.groups[0].epochs = vec![1, 1, 1, 1];
    macs.groups[0].sequences = vec![1; 9];
    let mut unnamed = macs.groups[0].clone();
    unnamed.bridge = "not a name!".to_owned();
    macs.groups.push(unnamed);
    b.receive(START, NodeId(1), &macs);
    assert_eq!(b.announced(NodeId(1)), 1);
}

#[test]
fn returning_host_does_not_regain_a_mac_from_a_vtep_until_it_learns_it_again() {
    let (mut a, mut b) = pair();
    learn(&mut a, START, 2, "p1");
    learn(&mut a, START, 4, "p1");
    assert!(deliver(START, &mut a, &mut b));
    let (mut seen, blue) = (table(&mut b), domain(&mut b, "blue"));
    b.silence(NodeId(1));
    b.learned_externally(START, blue, 2);
    b.unsilence(NodeId(1));
    b.replay(BTreeSet::from([blue]));
    seen.follow(&mut b);
    assert_eq!((owner(&seen, 2), owner(&seen, 4)), (None, Some(1)));
    lose(&mut a, at(2000), 2);
    learn(&mut a, at(2000), 2, "p1");
    assert!(deliver(at(2000), &mut a, &mut b));
    seen.follow(&mut b);
    assert_eq!(owner(&seen, 2), Some(1));
}
