//! MAC sync in the learner: the journal of local MACs, MACs that other hosts announce, and restored ones.

use std::time::Duration;

use bridge_model::compile::{BridgePortKey, Domain};
use bridge_model::site;
use bridge_model::types::{BridgePortId, Fid, IndividualMac, InterfaceId, MacAddr, Name};
use fwd::mac::Isa;
use fwd::{AnnounceResult, Change, RESTORED_LIFETIME};
use oracle::generate::{self, name};

use crate::bench::Bench;

const NOW: Duration = Duration::from_secs(1);
const ANN: u64 = 0x0200_0000_000a;
const FAR: u64 = 0x0200_0000_00fa;
/// A static MAC on a port of h2.
const AWAY: u64 = 0x0200_0000_00aa;
const A2: InterfaceId = InterfaceId(2);
const A3: InterfaceId = InterfaceId(3);
/// Twice the bridge's ageing time, so that every idle entry expires.
const LONG: Duration = Duration::from_secs(120);

const SITE: &str = "
hosts:
- name: gw
  vtep: 192.0.2.1
  underlay: [{interface: eth6, vlan: 40, addresses: [192.0.2.1/24]}]
- {name: h2, vtep: 192.0.2.2}
- {name: h3, vtep: 192.0.2.3}
bridges: [{name: web, vni: 5001, ageing: 60s}]
accessPorts:
- {name: a2, bridge: web, host: gw, interface: eth2}
- {name: a3, bridge: web, host: gw, interface: eth3}
- {name: b1, bridge: web, host: h2, interface: vm1}
- {name: c1, bridge: web, host: h3, interface: vm1}
staticMacs:
- {bridge: web, mac: '02:00:00:00:00:aa', port: b1}
tunnelZones:
- {name: dc, kind: vxlan, hosts: [gw, h2, h3]}
";

fn bench() -> Bench {
    let topology = site::parse("site.yaml", SITE).unwrap();
    let mut bench = Bench::new(topology, generate::view(), Isa::detect());
    bench.learner.keep_changes(16);
    assert!(bench.learner.drain_changes().overflowed, "what was before is not in it");
    bench
}

fn end_host(mac: u64) -> IndividualMac {
    IndividualMac::try_from(MacAddr::from_u64(mac)).unwrap()
}

fn bridge_port(bench: &Bench, key: &BridgePortKey) -> (Fid, BridgePortId) {
    let domain = Domain::Bridge(name("web"));
    let bridge_port = bench.numbering.bridge_port_id(&domain, key).unwrap();
    (bench.numbering.fid_of(&domain).unwrap(), bridge_port)
}

fn port(bench: &Bench, port: &str) -> (Fid, BridgePortId) {
    bridge_port(bench, &BridgePortKey::Access(name(port)))
}

fn host(bench: &Bench, host: &str) -> (Fid, BridgePortId) {
    bridge_port(bench, &BridgePortKey::Peer(Name::of_peer(&name(host))))
}

fn announce(bench: &mut Bench, mac: u64, on: &str) -> AnnounceResult {
    let (fid, bridge_port) = host(bench, on);
    bench.learner.apply_announcement(fid, end_host(mac), Some(bridge_port))
}

fn withdraw(bench: &mut Bench, mac: u64) {
    let (fid, _) = host(bench, "h2");
    bench.learner.apply_announcement(fid, end_host(mac), None);
}

fn learned_on(bench: &Bench, mac: u64) -> Option<BridgePortId> {
    // Find the fid by bridge, since a host may have left the bridge.
    let fid = bench.numbering.fid_of(&Domain::Bridge(name("web"))).unwrap();
    bench.learner.get(fid, end_host(mac)).map(|entry| entry.bridge_port)
}

/// Sends a broadcast from `mac` on a port.
fn send_from(bench: &mut Bench, now: Duration, mac: u64, port: InterfaceId) {
    let mut frame = [0xff; 6].to_vec();
    frame.extend(&mac.to_be_bytes()[2..]);
    frame.extend([0x08, 0x00]);
    frame.resize(100, 0x5a);
    bench.frame(now, port, &frame);
}

fn changes(bench: &mut Bench) -> Vec<(u64, Option<BridgePortId>)> {
    let changes = bench.learner.drain_changes();
    assert!(!changes.overflowed);
    changes.list.iter().map(|change: &Change| (change.mac, change.bridge_port)).collect()
}

fn wait(bench: &mut Bench, from: Duration) -> Duration {
    bench.wait(from, from + LONG, Duration::from_millis(800));
    from + LONG
}

/// Returns the MACs that this host has to announce.
fn local(bench: &Bench) -> Vec<u64> {
    bench.learner.local_entries_in(0, u64::MAX).0.iter().map(|entry| entry.mac).collect()
}

#[test]
fn journal_records_changes_of_local_macs() {
    let mut bench = bench();
    let (fid, a2) = port(&bench, "a2");
    let (_, a3) = port(&bench, "a3");
    send_from(&mut bench, NOW, ANN, A2);
    send_from(&mut bench, NOW, ANN, A2);
    assert_eq!(changes(&mut bench), [(ANN, Some(a2))], "said once");
    send_from(&mut bench, NOW, ANN, A3);
    assert_eq!(changes(&mut bench), [(ANN, Some(a3))]);
    assert_eq!(local(&bench), [ANN]);
    assert!(bench.learner.forget(fid, end_host(ANN)));
    assert_eq!(changes(&mut bench), [(ANN, None)]);
    send_from(&mut bench, NOW, ANN, A2);
    changes(&mut bench);
    wait(&mut bench, NOW);
    assert_eq!(changes(&mut bench), [(ANN, None)], "it aged");
}

#[test]
fn mac_change_journal_reports_overflow_if_not_drained() {
    let mut bench = bench();
    for mac in 0..40 {
        send_from(&mut bench, NOW, 0x0200_0000_0100 + mac, A2);
    }
    assert!(bench.learner.has_changes());
    let seen = bench.learner.drain_changes();
    assert!(seen.overflowed && seen.list.len() <= 16);
    assert_eq!(local(&bench).len(), 40);
    let mut from = Some(0);
    let (mut walked, mut calls) = (Vec::new(), 0);
    while let Some(at) = from {
        let (entries, next) = bench.learner.local_entries_in(at, 1024);
        walked.extend(entries.iter().map(|entry| entry.mac));
        (from, calls) = (next, calls + 1);
    }
    assert!(calls > 1 && local(&bench) == walked, "the same, piece by piece");
    assert!(!bench.learner.has_changes());
}

#[test]
fn announced_mac_does_not_age_until_withdrawn() {
    let mut bench = bench();
    let (_, h2) = host(&bench, "h2");
    assert_eq!(announce(&mut bench, FAR, "h2"), AnnounceResult::Done);
    assert_eq!(learned_on(&bench, FAR), Some(h2));
    let later = wait(&mut bench, NOW);
    assert_eq!(learned_on(&bench, FAR), Some(h2), "it does not age");
    assert_eq!(bench.learner.announced_count(), 1);
    withdraw(&mut bench, FAR);
    assert_eq!((learned_on(&bench, FAR), bench.learner.announced_count()), (None, 0));
    wait(&mut bench, later);
    assert_eq!(changes(&mut bench), [], "none of it is about this host's ports");
}

#[test]
fn local_frame_overrides_another_hosts_mac_announcement() {
    let mut bench = bench();
    let (_, a2) = port(&bench, "a2");
    announce(&mut bench, FAR, "h2");
    send_from(&mut bench, NOW, FAR, A2);
    assert_eq!(learned_on(&bench, FAR), Some(a2));
    assert_eq!(changes(&mut bench), [(FAR, Some(a2))]);
    withdraw(&mut bench, FAR);
    assert_eq!(learned_on(&bench, FAR), Some(a2), "it has been learned elsewhere since");
}

#[test]
fn newer_announcement_moves_a_local_mac() {
    let mut bench = bench();
    let (_, h3) = host(&bench, "h3");
    send_from(&mut bench, NOW, ANN, A2);
    changes(&mut bench);
    assert_eq!(announce(&mut bench, ANN, "h2"), AnnounceResult::Done);
    assert_eq!(announce(&mut bench, ANN, "h3"), AnnounceResult::Done);
    assert_eq!(learned_on(&bench, ANN), Some(h3));
    assert_eq!(changes(&mut bench), [], "who announces it knows");
    assert_eq!(local(&bench), []);
}

#[test]
fn announced_mac_is_restored_after_a_locally_learned_entry_ages_out() {
    let mut bench = bench();
    let (_, h2) = host(&bench, "h2");
    announce(&mut bench, FAR, "h2");
    send_from(&mut bench, NOW, FAR, A2);
    wait(&mut bench, NOW);
    assert_eq!(learned_on(&bench, FAR), Some(h2));
}

#[test]
fn announcement_does_not_override_a_static_entry() {
    let mut bench = bench();
    let (fid, h2) = host(&bench, "h2");
    assert_eq!(announce(&mut bench, AWAY, "h3"), AnnounceResult::Static);
    withdraw(&mut bench, AWAY);
    let entry = bench.learner.get(fid, end_host(AWAY)).unwrap();
    assert_eq!((entry.bridge_port, entry.is_static), (h2, true));
}

#[test]
fn announced_mac_is_restored_when_its_static_entry_is_removed() {
    const STATICS: &str = "staticMacs:\n- {bridge: web, mac: '02:00:00:00:00:aa', port: b1}\n";
    let mut bench = bench();
    let view = bench.view.clone();
    let (_, h3) = host(&bench, "h3");
    assert_eq!(announce(&mut bench, AWAY, "h3"), AnnounceResult::Static, "it was there first");
    let without = site::parse("site.yaml", &SITE.replace(STATICS, "")).unwrap();
    bench.reconfigure(without.clone(), view.clone(), NOW);
    assert_eq!(learned_on(&bench, AWAY), Some(h3));
    // Repeat with a static entry that is added after the announcement.
    bench.reconfigure(site::parse("site.yaml", SITE).unwrap(), view.clone(), NOW);
    assert_ne!(learned_on(&bench, AWAY), Some(h3));
    bench.reconfigure(without.clone(), view.clone(), NOW);
    assert_eq!(learned_on(&bench, AWAY), Some(h3));
    // An announcement that is withdrawn while a static entry overrides it is not restored.
    bench.reconfigure(site::parse("site.yaml", SITE).unwrap(), view.clone(), NOW);
    withdraw(&mut bench, AWAY);
    bench.reconfigure(without, view, NOW);
    assert_eq!(learned_on(&bench, AWAY), None);
}

#[test]
fn announcement_from_a_host_outside_the_bridge_is_refused() {
    let mut bench = bench();
    let (fid, h2) = host(&bench, "h2");
    announce(&mut bench, FAR, "h2");
    let elsewhere = SITE.replace("host: h2, interface: vm1", "host: h3, interface: vm9");
    let topology = site::parse("site.yaml", &elsewhere).unwrap();
    let view = bench.view.clone();
    bench.reconfigure(topology, view, NOW);
    assert_eq!(
        bench.learner.apply_announcement(fid, end_host(FAR), Some(h2)),
        AnnounceResult::NoBridgePort
    );
    assert_eq!((learned_on(&bench, FAR), bench.learner.announced_count()), (None, 0));
}

#[test]
fn m2_bridge_without_learning_ignores_announcements() {
    let mut bench = bench();
    assert_eq!(announce(&mut bench, FAR, "h2"), AnnounceResult::Done);
    let site = SITE.replace("ageing: 60s", "learning: false");
    bench.reconfigure(site::parse("site.yaml", &site).unwrap(), generate::view(), NOW);
    assert_eq!(announce(&mut bench, FAR, "h2"), AnnounceResult::LearningOff);
    assert_eq!((learned_on(&bench, FAR), bench.learner.announced_count()), (None, 0));
    assert_eq!(learned_on(&bench, AWAY), Some(host(&bench, "h2").1), "a static MAC stays");
}

fn restore(bench: &mut Bench, mac: u64, on: &str) {
    let (fid, bridge_port) = port(bench, on);
    bench.learner.restore(fid, end_host(mac), bridge_port, NOW);
}

fn unconfirmed(bench: &Bench) -> Vec<u64> {
    bench.learner.unconfirmed_entries().map(|entry| entry.mac).collect()
}

#[test]
fn restored_mac_gets_unicast_but_is_not_announced_and_ends_early() {
    let site = site::parse("site.yaml", &SITE.replace("60s", "600s")).unwrap();
    let mut bench = bench();
    bench.reconfigure(site, generate::view(), NOW);
    changes(&mut bench);
    restore(&mut bench, ANN, "a2");
    bench.learn(NOW);
    assert_eq!(
        (changes(&mut bench), local(&bench), learned_on(&bench, ANN)),
        (vec![], vec![], None)
    );
    assert!(bench.learner.entries().all(|entry| entry.is_static));

    let mut frame = [&ANN.to_be_bytes()[2..], &FAR.to_be_bytes()[2..], &[0x08, 0x00]].concat();
    frame.resize(100, 0x5a);
    let seen = bench.frame(NOW, A3, &frame);
    assert_eq!((seen.sent, seen.dropped), (vec![(A2, frame)], vec![]));

    bench.learn(NOW + RESTORED_LIFETIME);
    assert_eq!(bench.learner.learned_in_fid(port(&bench, "a2").0), 1, "only the sender is left");
}

#[test]
fn any_frame_makes_a_restored_mac_a_learned_one() {
    for (interface, on) in [(A2, "a2"), (A3, "a3")] {
        let mut bench = bench();
        restore(&mut bench, ANN, "a2");
        send_from(&mut bench, NOW, ANN, interface);
        bench.learn(NOW + RESTORED_LIFETIME);

        let at = Some(port(&bench, on).1);
        assert_eq!((changes(&mut bench), learned_on(&bench, ANN)), (vec![(ANN, at)], at));
    }
}

#[test]
fn only_an_unconfirmed_mac_is_discarded_and_that_is_no_news() {
    let mut bench = bench();
    restore(&mut bench, ANN, "a2");
    send_from(&mut bench, NOW, FAR, A2);
    changes(&mut bench);
    let (fid, a2) = port(&bench, "a2");
    for mac in [ANN, FAR] {
        bench.learner.discard_unconfirmed(fid, end_host(mac), |at| at == a2);
    }

    assert_eq!((unconfirmed(&bench), changes(&mut bench)), (vec![], vec![]));
    assert_eq!(learned_on(&bench, FAR), Some(a2));
}

#[test]
fn announcement_wins_over_an_earlier_or_later_restore() {
    let mut bench = bench();
    restore(&mut bench, FAR, "a2");
    announce(&mut bench, FAR, "h2");
    restore(&mut bench, FAR, "a3");
    bench.learn(NOW + RESTORED_LIFETIME);

    assert_eq!(learned_on(&bench, FAR), Some(host(&bench, "h2").1));
}

#[test]
fn restore_skips_a_disputed_mac_and_leaves_half_of_a_limit() {
    let site = site::parse("site.yaml", &SITE.replace("eth2}", "eth2, macLimit: 4}")).unwrap();
    let mut bench = Bench::new(site, generate::view(), Isa::detect());
    for on in ["a2", "a3", "a2"] {
        restore(&mut bench, FAR, on);
    }
    for mac in [ANN, ANN, ANN + 1, ANN + 2] {
        restore(&mut bench, mac, "a2");
    }

    assert_eq!(unconfirmed(&bench), [ANN, ANN + 1]);
}

/// An access port stands in for the tunnel, so that the bench can send from it.
#[test]
fn hearsay_is_reported_once_a_frame_confirms_it() {
    let mut bench = bench();
    let (fid, a2) = port(&bench, "a2");
    bench.learner.apply_hearsay(fid, end_host(ANN), Some(a2));
    let now = wait(&mut bench, NOW);
    assert_eq!((learned_on(&bench, ANN), changes(&mut bench)), (Some(a2), vec![]));
    send_from(&mut bench, now, ANN, A2);
    bench.wait(now, now + LONG / 8, Duration::from_millis(800));
    let confirmed = Change { mac: ANN, fid, bridge_port: Some(a2), is_news: false };
    assert_eq!(bench.learner.drain_changes().list, [confirmed]);
    wait(&mut bench, now + LONG / 8);
    assert_eq!(learned_on(&bench, ANN), None);
}

#[test]
fn hearsay_does_not_undo_a_frame_that_mac_sync_has_yet_to_see() {
    let mut bench = bench();
    let ((fid, a2), (_, a3)) = (port(&bench, "a2"), port(&bench, "a3"));
    send_from(&mut bench, NOW, ANN, A3);
    bench.learner.apply_hearsay(fid, end_host(ANN), Some(a2));
    assert_eq!(changes(&mut bench), [(ANN, Some(a3))]);
    assert_eq!(learned_on(&bench, ANN), Some(a3));
}
