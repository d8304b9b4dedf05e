use bridge_model::types::MacAddr;

use super::*;
use crate::state::testing;

/// hv-1 is known by its loopback, behind 192.0.2.11. The bridge `idle` has no port on this host.
const SITE: &str = "
hosts:
- name: gw-a
  vtep: 192.0.2.1
  underlay: [{interface: up0, addresses: 192.0.2.1/24}]
  routes: [{to: 203.0.113.0/24, via: 192.0.2.11}]
- {name: gw-b, vtep: 192.0.2.2}
bridges: [{name: web, vni: 5001}, {name: app, vni: 7000}, {name: idle, vni: 5009}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-a, gw-b]}]
tunnels:
- {name: hv-1, zone: dc, remote: 203.0.113.11, bridges: [web]}
- {name: hv-2, zone: dc, remote: 192.0.2.12, vnis: all}
accessPorts:
- {name: vm1, bridge: web, host: gw-a, interface: vm1}
- {name: vm2, bridge: app, host: gw-a, interface: vm2}
";
const BOTH: &[&str] = &["hv-1", "hv-2"];

struct Scene {
    /// The peers whose frames pass.
    working: &'static [&'static str],
    station: Option<(Fid, BridgePortId)>,
}

impl Heard for Scene {
    fn has_delivered(&self, peer: &Name) -> bool {
        self.working.contains(&peer.as_str())
    }

    fn has_macs(&self, peer: &Name) -> bool {
        self.has_delivered(peer)
    }

    fn place_of(&self, fid: Fid, _: IndividualMac) -> Option<BridgePortId> {
        self.station.filter(|(at, _)| *at == fid).map(|(_, bridge_port)| bridge_port)
    }
}

fn from(source: &str) -> Stray {
    Stray {
        source: source.parse().unwrap(),
        destination: [192, 0, 2, 1].into(),
        shape: Shape::Vxlan(4789),
        vni: Some(5001),
        station: MacAddr::new([2, 0, 0, 0, 0, 7]).try_into().ok(),
    }
}

/// Each row has the packet, the working peers, the peer behind which its end host is known in `web`, and the verdict.
fn check(reason: DropReason, rows: &[(Stray, &'static [&'static str], &str, &str)]) {
    let site = testing::shared(SITE, &["up0", "vm1", "vm2"]).site();
    let web = site.tables.underlay.vnis.get(&Vni::new(5001).unwrap()).unwrap();
    for (packet, working, home, expected) in rows {
        let home = vteps(&site).find(|vtep| vtep.peer.name.as_str() == *home);
        let scene = Scene {
            working,
            station: home.map(|it| (web.fid, *web.bridge_ports.get(&it.id).unwrap())),
        };
        let verdict = judge(&site, &scene, reason, packet).map_or_else(String::new, |it| {
            let severity = if it.severity == Severity::Warning { "warning" } else { "remark" };
            format!("{severity}: {}", it.message)
        });
        let fits = verdict.starts_with(expected) && verdict.is_empty() == expected.is_empty();
        assert!(fits, "{packet:?} with {working:?}: {verdict}");
    }
}

#[test]
fn other_source_address_is_a_warning_only_if_it_points_to_a_vtep() {
    let link = "warning: 192.0.2.11 sends VNI 5001 of bridges/web, but is no peer; it may be another \
                address of tunnels/hv-1 (203.0.113.11)";
    let stranger = from("198.51.100.7");
    check(
        DropReason::VtepUnknown,
        &[
            (from("192.0.2.11"), &["hv-2"], "", link),
            (Stray { shape: Shape::Vxlan(8472), ..from("192.0.2.11") }, &[], "", link),
            (from("192.0.2.11"), BOTH, "", "remark"),
            (stranger, &[], "", "warning: 198.51.100.7"),
            (stranger, BOTH, "hv-2", "warning: 198.51.100.7"),
            (stranger, &["hv-1"], "", "remark: 198.51.100.7"),
            (stranger, BOTH, "", "remark: 198.51.100.7"),
            (Stray { vni: Some(99), ..stranger }, &[], "", ""),
            (Stray { destination: [239, 1, 1, 1].into(), ..stranger }, &[], "", ""),
            (from("192.0.2.2"), &[], "", ""),
        ],
    );
}

#[test]
fn other_port_encapsulation_or_destination_is_named() {
    let shaped = |shape, vni| Stray { shape, vni, ..from("203.0.113.11") };
    let astray = Stray { destination: [192, 0, 2, 77].into(), ..from("203.0.113.11") };
    let port = "warning: 203.0.113.11 sends VXLAN to UDP port 8472, but its tunnel expects VXLAN to \
                UDP port 4789";
    check(
        DropReason::TunnelUnexpected,
        &[
            (shaped(Shape::Vxlan(8472), Some(5001)), BOTH, "", port),
            (shaped(Shape::Gre, Some(5001)), BOTH, "", "warning: 203.0.113.11 sends GRE, but"),
            (shaped(Shape::Geneve, Some(5001)), &[], "", "warning: 203.0.113.11 sends Geneve"),
            (shaped(Shape::Gre, None), &[], "", "remark: 203.0.113.11 sends GRE"),
            (shaped(Shape::Vxlan(8472), Some(1)), BOTH, "", ""),
            (astray, &[], "", "warning: 203.0.113.11 sends its tunnel packets to 192.0.2.77, but"),
            (astray, BOTH, "", "remark"),
            (from("203.0.113.11"), &[], "", ""),
        ],
    );
}

#[test]
fn unknown_vni_is_a_warning_unless_it_is_another_networks() {
    let with = |source, vni| Stray { vni: Some(vni), ..from(source) };
    let typo = "warning: 192.0.2.12 sends VNI 5010, which no bridge has; it may mean VNI 5001 of bridges/web";
    check(
        DropReason::VniUnknown,
        &[
            (with("203.0.113.11", 42), &[], "", "warning: 203.0.113.11 sends VNI 42"),
            (with("203.0.113.11", 42), BOTH, "hv-1", "warning"),
            (with("203.0.113.11", 42), BOTH, "hv-2", "remark"),
            (with("203.0.113.11", 5002), BOTH, "", "remark"),
            (with("192.0.2.12", 5010), BOTH, "", typo),
            (with("192.0.2.12", 42), BOTH, "", "remark"),
            (with("192.0.2.12", 5009), &[], "", ""),
        ],
    );
}

#[test]
fn tagged_frames_are_a_warning_only_from_a_silent_vtep() {
    let packet = from("192.0.2.12");
    let named = "warning: 192.0.2.12 sends frames with a VLAN tag in VNI 5001";
    check(DropReason::TunnelTagged, &[(packet, &[], "", named), (packet, BOTH, "", "remark")]);
}

#[test]
fn slip_of_the_finger_is_one_digit_or_one_swap() {
    let is_near = |typed| is_one_slip("5012", typed);
    assert_eq!(["5013", "512", "50120", "5102", "6012"].map(is_near), [true; 5]);
    assert_eq!(["5", "5120", "6013", ""].map(is_near), [false; 4]);
}
