//! Tests of a bridge's peers, their addresses, and DF election across hosts.

use super::{SITE, sent_by, shown, vxlan, world_of};
use crate::rules::world::{World, check, frame, name};

/// The tunnel destinations of a broadcast from `A` on `vm1`.
fn flooded_to(site: &str) -> Vec<String> {
    let mut w = world_of(site);
    let text = shown(&mut w, "vm1", &frame("A", "*"));
    let tunnels = text.split(' ').filter_map(|copy| copy.strip_prefix("up0[]>"));
    tunnels.map(str::to_owned).collect()
}

#[test]
fn c3_floods_reach_hosts_with_active_ports_and_listed_vteps() {
    let all = ["192.0.2.2/5001", "192.0.2.3/5001", "192.0.2.9/5001"];
    assert_eq!(flooded_to(SITE), all);
    let down =
        SITE.replace("interface: vm1}\ntunnelZones", "interface: vm1, admin: down}\ntunnelZones");
    assert_eq!(flooded_to(&down), ["192.0.2.2/5001", "192.0.2.9/5001"]);
    let unplugged = SITE.replace("bridge: web, host: o3, interface: vm1", "bridge: web");
    assert_eq!(flooded_to(&unplugged), ["192.0.2.2/5001", "192.0.2.9/5001"]);
    let other = SITE.replace("bridges: [web]", "bridges: [db, raw]");
    assert_eq!(flooded_to(&other), ["192.0.2.2/5001", "192.0.2.3/5001"]);
    // A host still gets floods if only one of its two ports in the bridge is up.
    let one = SITE.replace("host: o2, interface: vm1}", "host: o2, interface: vm1, admin: down}");
    assert_eq!(flooded_to(&one), all);
    // A bridge without a VNI is not tunnelled.
    let numberless = SITE.replace("{name: web, vni: 5001}", "{name: web}").replace("[web]", "[db]");
    assert!(flooded_to(&numberless).is_empty());
}

#[test]
fn c1_peers_need_common_zone_and_use_one_ip_version() {
    let apart = SITE.replace("hosts: [h, o2, o3]", "hosts: [h, o3]");
    assert_eq!(flooded_to(&apart), ["192.0.2.3/5001", "192.0.2.9/5001"]);
    let outside = SITE.replace("hosts: [h, o2, o3]", "hosts: [o2, o3]");
    assert!(flooded_to(&outside).is_empty());
    // Two hosts use IPv4 if both have an IPv4 VTEP, and otherwise IPv6.
    let six = SITE.replace("vtep: 192.0.2.3", "vtep: \"2001:db8::3\"");
    assert_eq!(flooded_to(&six), ["192.0.2.2/5001", "2001:db8::3/5001", "192.0.2.9/5001"]);
    let only = six.replace("kind: vxlan,", "kind: vxlan, ipVersion: ipv6,");
    assert_eq!(flooded_to(&only), ["2001:db8::2/5001", "2001:db8::3/5001", "192.0.2.9/5001"]);
    // A host without IPv6 cannot reach an IPv6 external VTEP.
    let external = SITE
        .replace("vtep: [192.0.2.1, \"2001:db8::1\"]", "vtep: 192.0.2.1")
        .replace("remote: 192.0.2.9", "remote: \"2001:db8::9\"")
        .replace("{name: o3, vtep: 192.0.2.3}", "{name: o3, vtep: [192.0.2.3, \"2001:db8::3\"]}");
    assert_eq!(flooded_to(&external), ["192.0.2.2/5001", "192.0.2.3/5001"]);
}

#[test]
fn c3_down_peer_gets_no_flooded_frames() {
    let mut w = world_of(SITE);
    let mut view = w.view.clone();
    view.peers_down.extend([name("o2"), name("leaf")]);
    let topology = w.topology.clone();
    w.reconfigure(topology, view);
    let outcome = w.send("vm1", &frame("A", "*"));
    assert_eq!(sent_by(&w, "up0", &outcome).len(), 1);
}

/// A gateway bridge in mode `stp-transparent` with a trunk here and one on `o2`. The host with the longer allowed list
/// is elected.
fn stp_world(here: &str, there: &str, more: &str) -> World {
    let trunk = "name: u, gatewayBridge: gw, host: o2, interface: eth1";
    let text = SITE
        .replace("[{name: gw}]", &format!("[{{name: gw, mode: stp-transparent{more}}}]"))
        .replace("eth1}]", &format!("eth1, allowed: {here}}}, {{{trunk}, allowed: {there}}}]"))
        .replace("bridge: web}]", "bridge: db}]");
    world_of(&text)
}

#[test]
fn c5_stp_transparent_mode_has_one_forwarding_host() {
    check(
        &mut stp_world("[10, 11]", "[10]", ""),
        &[("vm3", frame("A", "*"), "eth1[10]"), ("eth1", frame("S", "*").tag(10), "vm3[]")],
    );
    check(
        &mut stp_world("[10]", "[10, 11]", ""),
        &[
            ("vm3", frame("A", "*"), "up0[]>192.0.2.2/5002"),
            ("eth1", frame("S", "*").tag(10), "drop trunk_standby"),
            ("up0", vxlan("192.0.2.2", 5002, &frame("B", "*")), "vm3[]"),
        ],
    );
    // A VID is in transit if it has no link, or if another host is its DF.
    let transit = ", transit: true";
    check(
        &mut stp_world("[10, 11]", "[10]", transit),
        &[("eth1", frame("S", "*").tag(11), "drop no_destination")],
    );
    check(
        &mut stp_world("[10, 11]", "[10, 11, 12]", transit),
        &[
            ("eth1", frame("S", "*").tag(11), "drop no_destination"),
            ("eth1", frame("S", "*").tag(10), "drop no_destination"),
        ],
    );
    // A VID that the elected host does not carry has no forwarder.
    check(
        &mut stp_world("[10]", "[11, 12]", ""),
        &[
            ("vm3", frame("A", "*"), "drop no_destination"),
            ("eth1", frame("S", "*").tag(10), "drop trunk_standby"),
        ],
    );
}

#[test]
fn f8_static_mac_on_trunk_follows_the_df() {
    for port in ["t", "u"] {
        let with_static = |w: World| {
            let text = bridge_model::site::to_yaml(&w.topology);
            let mac = "02:00:00:00:00:53";
            world_of(&format!(
                "{text}\nstaticMacs: [{{bridge: db, mac: '{mac}', port: {port}, vid: 10}}]\n"
            ))
        };
        check(
            &mut with_static(stp_world("[10, 11]", "[10]", "")),
            &[
                ("vm3", frame("A", "S"), "eth1[10]"),
                ("eth1", frame("S", "A").tag(10), "vm3[]"),
                ("vm3", frame("S", "A"), "drop static_mac_violation"),
            ],
        );
        check(
            &mut with_static(stp_world("[10]", "[10, 11]", "")),
            &[
                ("vm3", frame("A", "S"), "up0[]>192.0.2.2/5002"),
                ("up0", vxlan("192.0.2.2", 5002, &frame("S", "A")), "vm3[]"),
                ("vm3", frame("S", "A"), "drop static_mac_violation"),
            ],
        );
    }
}

#[test]
fn c5_election_ignores_carrier_and_skips_admin_down_trunks() {
    let text = SITE
        .replace("eth1}]", "eth1}, {name: u, gatewayBridge: gw, host: o2, interface: eth1}]")
        .replace("bridge: web}]", "bridge: db}]");
    let down =
        text.replace("host: o2, interface: eth1}]", "host: o2, interface: eth1, admin: down}]");
    for vid in 10..20 {
        let vid_of = |text: &str| text.replace("vid: 10", &format!("vid: {vid}"));
        // This host has the only trunk that is up, so it forwards every VID, whatever the election hash.
        let mut w = world_of(&vid_of(&down));
        assert_eq!(shown(&mut w, "vm3", &frame("A", "*")), format!("eth1[{vid}]"));
        // A host without carrier may still be elected, because hosts do not know each other's carrier state.
        let mut w = world_of(&vid_of(&text));
        let before = shown(&mut w, "vm3", &frame("A", "*"));
        let mut view = w.view.clone();
        view.interfaces[0].link = bridge_model::compile::Link::Down;
        let topology = w.topology.clone();
        w.reconfigure(topology, view);
        let after = shown(&mut w, "vm3", &frame("A", "*"));
        if before == format!("eth1[{vid}]") {
            assert_eq!(after, "drop no_destination");
        } else {
            assert_eq!(
                (before.as_str(), after.as_str()),
                ("up0[]>192.0.2.2/5002", "up0[]>192.0.2.2/5002")
            );
        }
    }
}

#[test]
fn c4_bridge_with_only_a_vlan_link_accepts_tunnel_traffic() {
    // No access port of web on this host, only a VLAN of the trunk.
    let text = SITE
        .replace("- {name: p1, bridge: web, host: h, interface: vm1}", "")
        .replace("- {name: p2, bridge: web, host: h, interface: vm2}", "");
    let mut w = world_of(&text);
    check(
        &mut w,
        &[
            ("up0", vxlan("192.0.2.2", 5001, &frame("B", "*")), "eth1[10]"),
            ("eth1", frame("S", "B").tag(10), "up0[]>192.0.2.2/5001"),
        ],
    );
    // Without carrier the bridge stays on this host, with no local port.
    let mut view = w.view.clone();
    view.interfaces[0].link = bridge_model::compile::Link::Down;
    let topology = w.topology.clone();
    w.reconfigure(topology, view);
    check(&mut w, &[("up0", vxlan("192.0.2.2", 5001, &frame("B", "*")), "drop split_horizon")]);
}
