use super::*;
use crate::site::parse_objects;
use crate::types::VlanId;

const SITE: &str = "gatewayBridges: [{name: gw}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [a, b]}]
trunks:
- {name: t-a, gatewayBridge: gw, host: a, interface: e}
- {name: t-b, gatewayBridge: gw, host: b, interface: e}
vlans: [{vid: 10, vni: 1}, {vid: 20, vni: 2}]";

/// Checks the effects of an edit of the site. Host `a` forwards VLAN 10 and has a link on `up`; `b` forwards VLAN 20.
#[track_caller]
fn check(up: &str, edit: (&str, &str), expected: &[&str]) {
    check_site(SITE, up, edit, expected);
}

#[track_caller]
fn check_site(site: &str, up: &str, (old, new): (&str, &str), expected: &[&str]) {
    let name = |text: &str| text.parse::<Name>().unwrap();
    let gateway = |interface, vid| {
        let mut vids = VlanSet::default();
        vids.insert(VlanId::new(vid).unwrap());
        Gateway {
            working: Some([name(interface)].into()),
            forwarding: [(name("gw"), vids)].into(),
            macs: Some([(name("vlan10"), 2), (name("vlan20"), 1)].into()),
        }
    };
    let gateways = [(name("a"), gateway(up, 10)), (name("b"), gateway("e", 20))].into();
    let before = parse_objects("test", site).unwrap();
    let after = parse_objects("test", &site.replace(old, new)).unwrap();
    assert_ne!(before, after);
    let found = effects((&before, &after), &links_at_risk(&before, &after), &gateways);
    assert_eq!(found.iter().map(ToString::to_string).collect::<Vec<_>>(), expected);
}

#[test]
fn vlan_stops_without_its_link_its_bridge_or_its_last_trunk() {
    for edit in [("vid: 10", "vid: 11"), ("vni: 1", "admin: down"), (": e}", ": e, allowed: 20}")] {
        check("e", edit, &["stops VLAN 10 of gw (2 MACs active)"]);
    }
    check("e", ("name: gw", "name: gw, admin: down"), &["stops VLANs 10,20 of gw (3 MACs active)"]);
}

#[test]
fn loss_of_one_trunk_moves_its_vlans_only_if_the_other_works() {
    let moved = "moves VLAN 20 of gw off t-b on b (1 MAC active)";
    for edit in [("t-b,", "t-b, admin: down,"), ("b, interface: e", "b, interface: typo")] {
        check("e", edit, &[moved, "leaves VLANs 10,20 of gw without a backup (3 MACs active)"]);
        check("other", edit, &["stops VLANs 10,20 of gw (3 MACs active)"]);
    }
}

#[test]
fn vlan_can_lose_its_far_side() {
    check("e", ("vni: 2", "name: x"), &["leads VLAN 20 of gw into another bridge (1 MAC active)"]);
    check("e", (", vni: 2", ""), &["cuts VLAN 20 of gw off from the tunnels (1 MAC active)"]);
    check("e", ("[a, b]", "[a]"), &["cuts VLANs 10,20 of gw off from the tunnels (3 MACs active)"]);
}

#[test]
fn harmless_change_has_no_effect() {
    check("e", ("vni: 2}", "vni: 2, ageing: 60}, {vid: 30}"), &[]);
    check("e", ("t-b,", "t-b, lldp: false,"), &[]);
    check("other", ("t-a,", "t-a, admin: down,"), &[]);
}

#[test]
fn plan_names_the_peers_that_a_vlan_is_cut_off_from() {
    let site = SITE.replace("[a, b]", "[a, b, c]")
        + "
hosts: [{name: a, vtep: 192.0.2.1, underlay: [{interface: u, addresses: 192.0.2.1/24}]}]
accessPorts: [{name: p, bridge: vlan20, host: c, interface: vm}]
tunnels:
- {name: hv-1, zone: dc, remote: 192.0.2.11, bridges: [vlan10]}
- {name: hv-2, zone: dc, remote: 192.0.2.12, vnis: 1-9}";
    let cut =
        |site: &str, edit, text: &str| check_site(site, "e", edit, &[&format!("cuts {text}")]);
    cut(&site, ("vni: 1}", "vni: 3}"), "VLAN 10 of gw off from hv-1, hv-2 (2 MACs active)");
    cut(&site, ("[vlan10]", "[]"), "VLAN 10 of gw off from hv-1 (2 MACs active)");
    cut(&site, ("1-9", "1"), "VLAN 20 of gw off from hv-2 (1 MAC active)");
    cut(&site, ("[a, b, c]", "[a, b]"), "VLAN 20 of gw off from c (1 MAC active)");
    let evpn = site.replace("vxlan", "vxlan, controlPlane: evpn").replace("1-9", "none");
    cut(&evpn, ("vni: 2}", "vni: 3}"), "VLAN 20 of gw off from the VTEPs of dc (1 MAC active)");
    for harmless in [("hv-1", "hv-9"), ("bridges: [vlan10]", "vnis: all"), ("host: c", "host: a")] {
        check_site(&site, "e", harmless, &[]);
    }
}
