//! The port modes of 802.1Q: a native VLAN that leaves untagged (F11), tags as payload (3.7), and transit as a
//! cable (F12).

use crate::rules::overlay::{self, only_copy, teach, vxlan, world_of};
use crate::rules::world::{World, check, frame};

const INTERFACES: &[&str] = &["eth1", "eth2", "vm1", "vm2"];
const UNTAGGED: &str = "native: 10, nativeEgress: untagged";

/// One trunk and two bridges, with further keys for the trunk and for `web`.
fn site(trunk: &str, web: &str) -> String {
    format!(
        "
hosts: [{{name: h}}]
bridges: [{{name: web, {web}}}, {{name: db}}]
gatewayBridges: [{{name: gw}}]
trunks: [{{name: t, gatewayBridge: gw, host: h, interface: eth1, {trunk}}}]
vlanLinks: [{{gatewayBridge: gw, vid: 10, bridge: web}}, {{gatewayBridge: gw, vid: 20, bridge: db}}]
accessPorts:
- {{name: p1, bridge: web, host: h, interface: vm1}}
- {{name: p2, bridge: db, host: h, interface: vm2}}
"
    )
}

fn world(trunk: &str, web: &str) -> World {
    World::new(&site(trunk, web), INTERFACES)
}

#[test]
fn f11_native_vlan_leaves_untagged_and_is_accepted_with_or_without_tag() {
    check(
        &mut world(UNTAGGED, ""),
        &[
            ("eth1", frame("S", "*"), "vm1[]"),
            ("eth1", frame("S", "*").tag(10), "vm1[]"),
            ("eth1", frame("S", "*").tag_with_pcp(0), "vm1[]"),
            ("vm1", frame("A", "*"), "eth1[]"),
            ("vm1", frame("A", "S"), "eth1[]"),
            ("vm1", frame("A", "S").tag_with_pcp(0), "eth1[]"),
            ("vm2", frame("B", "*"), "eth1[20]"),
            ("vm1", frame("A", "S").grown(1514), "eth1[]"),
            ("vm1", frame("A", "S").grown(1515), "drop mtu_exceeded"),
        ],
    );
}

#[test]
fn f11_native_vlan_leaves_tagged_by_default() {
    for keys in ["native: 10", "native: 10, nativeEgress: tagged", "nativeEgress: untagged"] {
        check(&mut world(keys, ""), &[("vm1", frame("A", "*"), "eth1[10]")]);
    }
}

#[test]
fn f11_a_tagged_payload_keeps_the_native_tag_in_front() {
    check(&mut world(UNTAGGED, ""), &[("vm1", frame("A", "*").tag(20).tag(0), "eth1[10.20]")]);
    check(
        &mut world(UNTAGGED, "dot1qTunnel: true"),
        &[
            ("vm1", frame("A", "*"), "eth1[]"),
            ("vm1", frame("A", "*").tag(20), "eth1[10.20]"),
            ("vm1", frame("A", "*").stag(20), "eth1[10.s20]"),
            ("vm1", frame("A", "*").tag(20).tag(0), "eth1[10.0]"),
        ],
    );
}

#[test]
fn f11_qinq_link_keeps_both_tags_in_native_vlan() {
    let text = site(UNTAGGED, "").replace("vid: 10,", "vid: 10, innerVid: 7,");
    check(&mut World::new(&text, INTERFACES), &[("vm1", frame("A", "*"), "eth1[10.7]")]);
}

#[test]
fn section_3_7_tags_are_payload_both_ways_through_a_vlan_link() {
    let mut w = world("", "dot1qTunnel: true");
    check(
        &mut w,
        &[
            ("eth1", frame("S", "*").tag(77).tag(10), "vm1[77]"),
            ("vm1", frame("A", "S").tag(77), "eth1[10.77]"),
            ("vm1", frame("A", "S"), "eth1[10]"),
            ("vm1", frame("A", "S").tag_with_pcp(78), "eth1[10p5d.78p5d]"),
            ("vm1", frame("A", "S").tag(0), "eth1[10.0]"),
            ("vm1", frame("A", "S").tag(4094), "eth1[10.4094]"),
            ("vm1", frame("A", "S").tag(4095), "drop vlan_reserved"),
            ("vm1", frame("A", "01:80:c2:00:00:00").tag(77), "drop bpdu_on_access"),
            ("vm1", frame("A", "S").tag(77).grown(1518), "eth1[10.77]"),
            ("vm1", frame("A", "S").tag(77).grown(1519), "drop mtu_exceeded"),
            ("vm2", frame("B", "*").tag(77), "drop tagged_on_access"),
        ],
    );
    assert_eq!(w.learned(), ["web:A@p1", "web:S@t/10"], "one table for all payload VLANs");
    let mut provider = world("tpid: 0x88a8", "dot1qTunnel: true");
    check(&mut provider, &[("vm1", frame("A", "*").tag(77), "eth1[s10.77]")]);
}

#[test]
fn u11_tags_are_payload_across_tunnels_with_dot1q_tunnel() {
    let mut w = world_of(&overlay::SITE.replace("vni: 5001}", "vni: 5001, dot1qTunnel: true}"));
    teach(&mut w, "192.0.2.2", 5001, "B");
    let from_peer = |vid| vxlan("192.0.2.2", 5001, &frame("B", "*").tag(vid));
    check(
        &mut w,
        &[
            ("up0", from_peer(77), "eth1[10.77] vm1[77] vm2[77]"),
            ("up0", from_peer(0), "eth1[10.0] vm1[0] vm2[0]"),
            ("up0", from_peer(4095), "drop vlan_reserved"),
        ],
    );
    let tagged = frame("A", "B").tag(77);
    for (interface, sent) in [("vm1", tagged.clone()), ("eth1", tagged.clone().tag(10))] {
        assert!(only_copy(&w.send(interface, &sent)).ends_with(&tagged.bytes), "from {interface}");
    }
}

/// Two trunks with transit, each with further keys.
fn ring(west: &str, east: &str) -> String {
    let east =
        format!("trunks: [{{name: u, gatewayBridge: gw, host: h, interface: eth2, {east}}}, ");
    site(west, "")
        .replace("{name: gw}", "{name: gw, mode: stp-transparent, transit: true}")
        .replace("trunks: [", &east)
}

const CABLE: &str = "allowed: 1-4094, native: 1, nativeEgress: untagged";

#[test]
fn f12_transit_with_all_vlans_passes_frames_unchanged() {
    check(
        &mut World::new(&ring(CABLE, CABLE), INTERFACES),
        &[
            ("eth1", frame("A", "*"), "eth2[]"),
            ("eth2", frame("B", "A"), "eth1[]"),
            ("eth1", frame("A", "*").tag_with_pcp(4094), "eth2[4094p5d]"),
            ("eth1", frame("A", "*").tag(77).tag(99), "eth2[99.77]"),
            ("eth1", frame("A", "*").tag(77).tag(1), "eth2[1.77]"),
            ("eth1", frame("A", "*").tag(10), "eth2[10] vm1[]"),
        ],
    );
}

#[test]
fn f12_transit_carries_untagged_native_vlan_without_link_or_allowed_list() {
    for (keys, expected) in
        [("native: 1, nativeEgress: untagged", "eth2[]"), ("native: 1", "drop vlan_unknown")]
    {
        let mut w = World::new(&ring(keys, keys), INTERFACES);
        check(&mut w, &[("eth1", frame("A", "*"), expected)]);
    }
}
