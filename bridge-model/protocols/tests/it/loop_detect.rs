//! Tests of loop detection for loops through hosts and networks (redundancy rule 5).

mod overlay;
mod world;

use std::fmt::Write as _;
use std::time::Duration;

use bridge_model::key::ClusterKey;
use bridge_model::replicated::ClusterId;
use bridge_model::types::{InterfaceId, Tpid, VlanId};
use proptest::prelude::*;
use protocols::loop_detect::{
    MacLocation, Origin, PEER_BLOCK_TIMEOUT, PER_SECOND, PERIOD, Probe, QUIET, Unreadable,
};
use wire::ethernet::Header;
use wire::probe::Envelope;

use crate::support::name;
use world::{Directions, End, MS, World, key};

const SECOND: Duration = Duration::from_secs(1);

/// A site with two hosts and two bridges. Bridge `web` is linked to VLAN 10 of both gateway bridges, and has an access
/// port on each host.
const SITE: &str = "
hosts: [{name: a, vtep: 192.0.2.1}, {name: b, vtep: 192.0.2.2}]
bridges: [{name: web}, {name: db}]
gatewayBridges: [{name: gw}, {name: other}]
trunks:
- {name: t1, gatewayBridge: gw, host: a, interface: eth1}
- {name: t2, gatewayBridge: gw, host: a, interface: eth2}
- {name: u1, gatewayBridge: other, host: a, interface: eth3}
vlanLinks:
- {gatewayBridge: gw, vid: 10, bridge: web}
- {gatewayBridge: gw, vid: 20, bridge: db}
- {gatewayBridge: other, vid: 10, bridge: web}
accessPorts:
- {name: pa, bridge: web, host: a, interface: vm1}
- {name: pb, bridge: web, host: b, interface: vm1}
- {name: db1, bridge: db, host: a, interface: vm2}
";
const INTERFACES: &[&str] = &["eth1", "eth2", "eth3", "vm1", "vm2"];

fn world(networks: &[&[End]]) -> World {
    let mut world = World::new(SITE, INTERFACES);
    world.networks = networks.iter().map(|ends| (ends.to_vec(), Directions::Both)).collect();
    world
}

/// The physical network, with VLANs 10 and 20 on both trunks of `gw`.
const FABRIC: [&[End]; 2] =
    [&[("a", "eth1", 10), ("a", "eth2", 10)], &[("a", "eth1", 20), ("a", "eth2", 20)]];

#[test]
fn loop_free_network_blocks_no_port() {
    let mut w = world(&FABRIC);
    w.run(60 * SECOND);
    assert_eq!(w.blocks(), [""; 0]);
    assert!(
        !w.heard.is_empty(),
        "trunks of one gateway bridge hear each other, and that is no loop"
    );
}

#[test]
fn a_loop_in_an_untagged_native_vlan_or_into_a_dot1q_tunnel_is_found() {
    let native = ("interface: eth3}", "interface: eth3, native: 10, nativeEgress: untagged}");
    let tunnel = ("{name: web}", "{name: web, dot1qTunnel: true}");
    for ((from, to), ends) in [
        (native, [("a", "eth3", 0), ("a", "vm1", 0)]),
        (tunnel, [("a", "eth3", 10), ("a", "vm1", 10)]),
    ] {
        let mut w = World::new(&SITE.replace(from, to), INTERFACES);
        w.networks.push((ends.to_vec(), Directions::Forward));
        w.run_until(1, 2 * SECOND);
        assert_eq!(w.blocks(), ["a pa"], "{to}");
    }
}

#[test]
fn trunk_to_access_loop_blocks_the_access_port_within_a_second() {
    for offset in [0, 130, 260, 390] {
        let mut w = world(&FABRIC);
        w.run(7 * SECOND + offset * MS);
        w.networks
            .push((vec![("a", "eth1", 10), ("a", "eth2", 10), ("a", "vm1", 0)], Directions::Both));
        assert!(w.run_until(1, 2 * SECOND) <= SECOND);
        assert_eq!(w.blocks(), ["a pa"]);
        assert!(w.reasons()[0].ends_with("VLAN 10 on a"), "{:?}", w.reasons());
        w.run(20 * SECOND);
        assert_eq!(w.blocks(), ["a pa"], "the other end goes on");
    }
}

#[test]
fn trunk_to_trunk_loop_blocks_one_vlan_on_one_trunk() {
    // The physical network joins the trunks of two gateway bridges in the same VLAN.
    let mut w = world(&[&[("a", "eth1", 10), ("a", "eth2", 10), ("a", "eth3", 10)]]);
    assert!(w.run_until(1, 2 * SECOND) <= SECOND);
    w.run(20 * SECOND);
    assert_eq!(w.blocks().len(), 1, "{:?}", w.blocks());
    assert!(w.blocks()[0].ends_with(" 10"), "{:?}", w.blocks());
}

#[test]
fn loop_is_found_between_hosts_with_different_probe_encapsulations() {
    for (ends, ether_type) in [
        ([("a", "vm1", 0), ("b", "vm1", 0)], [0x08, 0x00]),
        ([("b", "vm1", 0), ("a", "vm1", 0)], [0x88, 0xb5]),
    ] {
        let mut w = world(&[]);
        w.host("b").set_envelope(Envelope::Legacy);
        w.networks.push((ends.to_vec(), Directions::Forward));
        w.run_until(1, 5 * SECOND);
        assert!(w.heard.iter().all(|(_, _, frame)| frame[12..14] == ether_type));
    }
}

#[test]
fn port_with_probes_off_still_answers_probes_so_a_loop_stays_blocked() {
    // Test both ports: the one with probes turned off is the end to block in one case, but not in the other.
    for (host, port) in [("a", "pa"), ("b", "pb")] {
        let site =
            SITE.replace(&format!("name: {port},"), &format!("name: {port}, loopProbes: false,"));
        let mut w = World::new(&site, INTERFACES);
        // Connect the port to another bridge, where any probe from it would be recorded without forming a loop.
        w.networks.push((vec![(host, "vm1", 0), ("a", "vm2", 0)], Directions::Forward));
        let there = MacLocation { port: &name(port), vid: None, inner_vid: None };
        for _ in 0..50 {
            let now = w.now;
            w.host(host).record_mac_move(now, None, Some(there));
            w.run(10 * MS);
        }
        assert!(w.heard.is_empty());

        w.networks = vec![(vec![("a", "vm1", 0), ("b", "vm1", 0)], Directions::Both)];
        w.run_until(1, 3 * SECOND);
        let blocks = w.blocks();
        for _ in 0..700 {
            w.run(50 * MS);
            assert_eq!(w.blocks(), blocks);
        }
    }
}

#[test]
fn loop_between_two_hosts_blocks_only_one_end() {
    let mut w = world(&[&[("a", "vm1", 0), ("b", "vm1", 0)]]);
    assert!(w.run_until(1, 2 * SECOND) <= SECOND);
    w.run(60 * SECOND);
    assert_eq!(w.blocks().len(), 1, "{:?}", w.blocks());
}

#[test]
fn one_way_loop_is_blocked_at_the_receiving_end() {
    for ends in [[("a", "vm1", 0), ("b", "vm1", 0)], [("b", "vm1", 0), ("a", "vm1", 0)]] {
        let mut w = world(&[]);
        w.networks = vec![(ends.to_vec(), Directions::Forward)];
        assert!(w.run_until(1, 5 * SECOND) <= PEER_BLOCK_TIMEOUT + 2 * PERIOD);
        assert!(w.blocks()[0].starts_with(ends[1].0), "{:?}", w.blocks());
    }
}

#[test]
fn vlan_that_reflects_is_reported_and_not_blocked() {
    let mut w = world(&[&[("a", "eth1", 20)], &[("a", "eth2", 20)]]);
    w.run(10 * SECOND);
    assert_eq!(w.blocks(), [""; 0]);
    assert_eq!(w.host("a").reflections().map(|(_, vid)| vid.get()).max(), Some(20));
    w.networks.clear();
    w.run(QUIET + PERIOD);
    assert_eq!(w.host("a").reflections().count(), 0);
}

#[test]
fn access_port_that_reflects_is_blocked() {
    let mut w = world(&[&[("a", "vm2", 0)]]);
    assert!(w.run_until(1, 2 * SECOND) <= SECOND);
    assert_eq!(w.blocks(), ["a db1"]);
    // The blocked port keeps receiving its own probes while the reflection lasts.
    w.run(100 * SECOND);
    assert_eq!(w.blocks().len(), 1);
    w.networks.clear();
    assert!(w.run_until(0, 10 * SECOND) + 2 * PERIOD >= QUIET);
}

#[test]
fn port_stays_blocked_while_its_loop_exists_and_longer_after_a_repeat() {
    let mut w = world(&[&[("a", "vm1", 0), ("b", "vm1", 0)]]);
    w.run_until(1, SECOND);
    w.run(300 * SECOND);
    assert_eq!(
        w.blocks().len(),
        1,
        "no data is let through to see whether the loop is still there"
    );
    w.networks.clear();
    assert!(w.run_until(0, 10 * SECOND) + 2 * PERIOD >= QUIET);

    w.networks = vec![(vec![("a", "vm1", 0), ("b", "vm1", 0)], Directions::Both)];
    w.run_until(1, 2 * SECOND);
    w.networks.clear();
    let second = w.run_until(0, 100 * SECOND);
    assert!(second > 59 * SECOND && second <= 61 * SECOND, "twice as long: {second:?}");
}

#[test]
fn stp_transparent_trunks_form_a_loop_only_with_transit() {
    let with = |mode: &str| {
        let site = SITE.replace("{name: gw}", mode);
        let mut w = World::new(&site, INTERFACES);
        w.networks = FABRIC.iter().map(|ends| (ends.to_vec(), Directions::Both)).collect();
        w.run(10 * SECOND);
        w.blocks().len()
    };
    assert_eq!(with("{name: gw, mode: stp-transparent}"), 0);
    assert_eq!(with("{name: gw, mode: stp-transparent, transit: true}"), 2, "one for each VLAN");
}

#[test]
fn probes_between_transit_trunks_of_two_hosts_are_not_a_loop() {
    let site =
        SITE.replace("{name: gw}", "{name: gw, mode: stp-transparent, transit: true}").replace(
            "gatewayBridge: gw, host: a, interface: eth2",
            "gatewayBridge: gw, host: b, interface: eth2",
        );
    let mut w = World::new(&site, INTERFACES);
    let networks: [&[End]; 1] = [&[("a", "eth1", 20), ("b", "eth2", 20)]];
    w.networks = networks.iter().map(|ends| (ends.to_vec(), Directions::Both)).collect();
    w.run(10 * SECOND);
    assert_eq!(w.blocks(), [""; 0]);
    assert!(!w.heard.is_empty());
}

/// Returns the site with a second VLAN linked to `web`.
fn joined() -> String {
    let link = "vlanLinks:\n- {gatewayBridge: gw, vid: 30, bridge: web, join: true}";
    SITE.replace("vlanLinks:", link)
}

#[test]
fn new_vlan_link_that_would_close_a_loop_never_passes_data() {
    // The existing path ends at a port of this host in one case, and of another host in the other.
    for end in [("a", "vm1", 0), ("b", "vm1", 0)] {
        let mut w = world(&[&[("a", "eth1", 30), ("a", "eth2", 30), end]]);
        w.run(10 * SECOND);
        w.change(&joined());
        for _ in 0..500 {
            w.run(10 * MS);
            assert!(!w.passes("a", "t1", 30) && !w.passes("a", "t2", 30));
        }
        assert_eq!(w.blocks(), ["a t1 30", "a t2 30"], "the other end goes on");
        w.networks.clear();
        w.run(60 * SECOND);
        assert!(w.passes("a", "t1", 30));
    }
}

#[test]
fn new_vlan_link_without_a_loop_passes_data_after_probing() {
    let mut w = world(&[&[("a", "eth1", 30), ("a", "eth2", 30)]]);
    w.run(10 * SECOND);
    w.change(&joined());
    assert!(!w.passes("a", "t1", 30));
    w.run(110 * MS);
    assert!(w.passes("a", "t1", 30));

    // The new bridge has no other port, so the link needs no probing.
    let new = "vlanLinks:\n- {gatewayBridge: gw, vid: 40, bridge: new}";
    w.change(&SITE.replace("bridges: [", "bridges: [{name: new}, ").replace("vlanLinks:", new));
    assert!(w.passes("a", "t1", 40));
}

#[test]
fn setting_a_port_admin_down_clears_its_loop_block() {
    let mut w = world(&[&[("a", "vm1", 0), ("a", "eth3", 10)]]);
    w.run_until(1, SECOND);
    w.change(&SITE.replace("interface: vm1}", "interface: vm1, admin: down}"));
    assert_eq!(w.blocks(), [""; 0]);
    w.run(10 * SECOND);
    assert_eq!(w.blocks(), [""; 0]);
    w.change(SITE);
    w.run_until(1, SECOND);
}

/// A trunk with `count` VLANs, each with a bridge.
fn many(count: u16) -> World {
    let mut site = "hosts: [{name: a}]\ngatewayBridges: [{name: gw}]\n\
        trunks: [{name: t1, gatewayBridge: gw, host: a, interface: eth1}]\n\
        accessPorts: [{name: p, bridge: b4000, host: a, interface: vm1}]\n"
        .to_owned();
    let bridges = (1..=count).map(|vid| format!("- {{name: b{vid}}}\n"));
    let links =
        (1..=count).map(|vid| format!("- {{gatewayBridge: gw, vid: {vid}, bridge: b{vid}}}\n"));
    write!(
        site,
        "bridges:\n{}vlanLinks:\n{}",
        bridges.collect::<String>(),
        links.collect::<String>()
    )
    .unwrap();
    World::new(&site, INTERFACES)
}

#[test]
fn with_4094_vlans_probes_are_rate_limited_and_a_mac_move_triggers_one() {
    let mut w = many(4094);
    w.run(10 * SECOND);
    let sent = w.sent("a");
    assert!(sent <= usize::try_from(PER_SECOND).unwrap() * 10 + 1, "{sent}");

    w.networks = vec![(vec![("a", "eth1", 4000), ("a", "vm1", 0)], Directions::Both)];
    let now = w.now;
    let vid = VlanId::new(4000).ok();
    let [port, trunk] = [name("p"), name("t1")];
    let location = MacLocation { port: &port, vid: None, inner_vid: None };
    w.host("a").record_mac_move(
        now,
        Some(location),
        Some(MacLocation { port: &trunk, vid, inner_vid: None }),
    );
    assert!(w.run_until(1, SECOND) <= 200 * MS);
    assert_eq!(w.blocks(), ["a p"]);
}

/// Returns a probe that host `a` sent on VLAN 10 of `t1` or `t2`: the frame, its arrival interface and its contents.
fn probe(w: &mut World) -> (Vec<u8>, InterfaceId, Probe) {
    w.run(2 * SECOND);
    let read = |frame: &[u8]| Probe::open(frame, &Header::parse(frame).unwrap(), &key()).unwrap();
    let heard =
        w.heard.iter().rev().find(|(_, _, frame)| read(frame).origin.vid == VlanId::new(10).ok());
    let (_, interface, frame) = heard.expect("a probe").clone();
    let probe = read(&frame);
    (frame, interface, probe)
}

#[test]
fn forged_or_replayed_probes_block_nothing() {
    let mut w = world(&FABRIC);
    let (frame, _, probe) = probe(&mut w);
    let source = bridge_model::types::MacAddr::new([2, 0, 0, 0, 0, 1]);
    let access = InterfaceId(3);
    let forged = probe.frame(&ClusterKey::new([4; 32]), Envelope::Quiet, source, Tpid::default());
    let other_cluster = Probe { cluster: ClusterId([8; 16]), ..probe };
    let other_cluster = other_cluster.frame(&key(), Envelope::Quiet, source, Tpid::default());
    for round in 0..50 {
        let now = w.now;
        let detector = w.host("a");
        assert_eq!(detector.frame(now, access, &forged), Err(Unreadable::Seal));
        assert_eq!(detector.frame(now, access, &other_cluster), Err(Unreadable::Seal));
        // A replayed probe must block nothing: it is too old, and repeats of one probe do not confirm a loop.
        detector.frame(now, access, &untagged(&frame)).unwrap();
        w.run(100 * MS);
        assert_eq!(w.blocks(), [""; 0], "round {round}");
    }
}

fn untagged(frame: &[u8]) -> Vec<u8> {
    [&frame[..12], &frame[16..]].concat()
}

#[test]
fn truncated_or_altered_probe_is_rejected() {
    let mut w = world(&FABRIC);
    let (frame, interface, _) = probe(&mut w);
    let now = w.now;
    let detector = w.host("a");
    assert_eq!(detector.frame(now, interface, &frame), Ok(()));
    for len in 0..frame.len() {
        assert!(detector.frame(now, interface, &frame[..len]).is_err(), "{len}");
    }
    for at in 18..frame.len() {
        let mut changed = frame.clone();
        changed[at] ^= 0x10;
        assert!(detector.frame(now, interface, &changed).is_err(), "{at}");
    }
}

proptest! {
    #[test]
    fn parsing_arbitrary_bytes_as_a_probe_does_not_panic(frame in proptest::collection::vec(any::<u8>(), 0..200)) {
        if let Ok(header) = Header::parse(&frame) {
            prop_assert!(Probe::open(&frame, &header, &key()).is_err());
        }
    }
}

/// All hosts use the same order to choose the bridge port to block.
#[test]
fn loop_blocking_prefers_an_access_port_to_a_trunk_vlan() {
    let mut w = world(&FABRIC);
    let (_, _, probe) = probe(&mut w);
    let access = Origin { is_access: true, vid: None, ..probe.origin };
    assert!(access > probe.origin);
}
