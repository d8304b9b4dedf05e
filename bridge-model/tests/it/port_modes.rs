//! The port modes of 802.1Q: a native VLAN that leaves untagged (F11), tags as payload (3.7), and transit as a
//! cable (F12).

use bridge_model::compile::{HostView, Note, Numbering, compile};
use bridge_model::preflight::lint;
use bridge_model::replicated::{Action, LogVersion};
use bridge_model::site;

use crate::overlay::{self, only_copy, teach, vxlan, world_of};
use crate::world::{World, check, frame, topology, view};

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

#[test]
fn section_1_dot1q_tunnel_port_cannot_share_interface_with_vlans() {
    let codes = |text: &str| match site::parse("test.yaml", text) {
        Ok(_) => Vec::new(),
        Err(errors) => errors.iter().map(|error| error.code).collect(),
    };
    let underlay = "{name: h, underlay: [{interface: vm1, vlan: 5, addresses: [192.0.2.1/24]}]}";
    for (from, to, code) in [
        ("interface: vm1", "interface: eth1", "tagged_taken"),
        ("{name: h}", underlay, "underlay_vlan_taken"),
    ] {
        assert_eq!(codes(&site("", "dot1qTunnel: true").replace(from, to)), [code]);
        assert_eq!(codes(&site("", "").replace(from, to)), [""; 0]);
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

/// Returns the text of the compiler note that lists what transit does not carry.
fn gaps(text: &str, view: &HostView) -> String {
    let compiled = compile(&topology(text), view, &mut Numbering::default()).unwrap();
    let gaps = compiled.notes.iter().filter_map(|note| match note {
        Note::TransitPartial { gaps, .. } => Some(gaps.to_string()),
        _ => None,
    });
    gaps.collect()
}

#[test]
fn f12_compiler_reports_traffic_that_transit_does_not_carry() {
    let east = |from, to: &str| ring(CABLE, &CABLE.replace(from, to));
    let cable = ring(CABLE, CABLE);
    let odd: Vec<String> = (1..100).step_by(2).map(|vid: u16| vid.to_string()).collect();
    for (text, expected) in [
        (cable.clone(), ""),
        (site("", ""), ""),
        (ring("", "admin: down"), ""),
        (
            ring("", ""),
            "it does not pass VLANs 1-9,11-19,21-4094 (`allowed`); \
             it does not pass untagged frames (`native`, `nativeEgress`)",
        ),
        (east("1-4094", "1-4093"), "it does not pass VLAN 4094 (`allowed`)"),
        (east("1-4094", &odd.join(" ")), "it does not pass 4044 VLANs (`allowed`)"),
        (east("native: 1", "native: 2"), "its trunks have different native VLANs (`native`)"),
        (
            east("untagged", "tagged"),
            "untagged frames leave with the tag of VLAN 1 (`nativeEgress`)",
        ),
        (east("native:", "tpid: 0x88a8, native:"), "its trunks have different TPIDs (`tpid`)"),
        (
            cable.replace("vid: 20,", "vid: 20, innerVid: 7,"),
            "the designated forwarder of VLAN 20 passes only linked pairs of tags (`innerVid`)",
        ),
        (
            cable.replace("{name: db}", "{name: db, admin: down}"),
            "the designated forwarder does not pass VLAN 20 while the linked bridge is down (`admin`)",
        ),
    ] {
        assert_eq!(gaps(&text, &view(INTERFACES)), expected, "{text}");
    }
    let mut jumbo = view(INTERFACES);
    jumbo.interfaces[0].mtu = 9000;
    let expected = "it does not pass packets above 1500 bytes (`mtu` in the node file)";
    assert_eq!(gaps(&cable, &jumbo), expected);
}

#[test]
fn setting_only_one_of_native_and_native_egress_gives_hint_not_warning() {
    for (keys, hints) in [
        ("", 0),
        ("native: 10", 1),
        ("nativeEgress: untagged", 1),
        ("native: 10, nativeEgress: tagged", 0),
        (UNTAGGED, 0),
    ] {
        let site = topology(&site(keys, ""));
        assert_eq!((lint::hints(&site).len(), lint::warnings(&site).len()), (hints, 0), "{keys}");
    }
}

#[test]
fn a_dot1q_tunnel_in_a_native_vlan_gets_a_warning() {
    for (keys, warnings) in [("native: 10", 1), (UNTAGGED, 1), ("native: 20", 0), ("", 0)] {
        let site = topology(&site(keys, "dot1qTunnel: true"));
        assert_eq!(lint::warnings(&site).len(), warnings, "{keys}");
    }
}

#[test]
fn native_egress_and_dot1q_tunnel_need_log_version_2() {
    for (trunk, web, version) in [
        ("native: 10", "dot1qTunnel: false", LogVersion::V1),
        (UNTAGGED, "", LogVersion::V2),
        ("nativeEgress: tagged", "", LogVersion::V2),
        ("", "dot1qTunnel: true", LogVersion::V2),
    ] {
        let restore = Action::Restore(Box::new(topology(&site(trunk, web))));
        assert_eq!(restore.log_version(), version, "{trunk} {web}");
    }
}
