//! What the site checks, the compiler and the log say about native VLANs (F11), tags as payload (3.7) and transit (F12).

use bridge_model::compile::{HostView, Note, Numbering, compile};
use bridge_model::preflight::lint;
use bridge_model::replicated::{Action, LogVersion};
use bridge_model::site;

use crate::support::{topology, view};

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
