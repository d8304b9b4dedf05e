//! Tests that each overlay constraint has its own error, which points at the value at fault.

use std::time::Duration;

use super::overlay_tests::{WHOLE, accepted, error_locations, marked};
use super::*;
use crate::topology::{BfdTimers, TunnelDscp, TunnelZone};

/// A test case: a description, the site text with `§` at the expected error, and the error code.
type Case<'a> = (&'a str, String, &'a str);

#[track_caller]
fn check(cases: &[Case<'_>], has_other: bool) {
    for (what, text, code) in cases {
        let (text, location) = marked(text);
        assert_eq!(error_locations(&text), [format!("{location} {code}")], "{what}:\n{text}");
        let errors = parse("site.yaml", &text).unwrap_err();
        let error = errors.iter().next().unwrap();
        assert!(!error.help.is_empty(), "{what}");
        assert_eq!(error.other.is_some(), has_other, "{what}:\n{errors}");
    }
}

/// Hosts with endpoints of each IP version, and bridges.
const HOSTS: &str = r#"
hosts:
- {name: a, vtep: 192.0.2.1}
- {name: b, vtep: 192.0.2.2}
- {name: s, vtep: "2001:db8::3"}
- {name: d, vtep: [192.0.2.4, "2001:db8::4"]}
bridges: [{name: web, vni: 7}, {name: db, vni: 9}]
"#;

#[test]
fn zones_may_not_overlap_and_need_a_common_ip_version() {
    let zones = |zones: &str| format!("{HOSTS}tunnelZones: [{zones}]\n");
    let overlap = "{name: y, kind: gre, hosts: [a, b]}, {name: z, kind: vxlan, hosts: §[b, d, a]}";
    let no_v6 = "{name: z, kind: gre, hosts: §[d, a], ipVersion: ipv6}";
    let cases = [
        ("two zones", zones(overlap), "zones_overlap"),
        ("no IPv6", zones(no_v6), "host_without_family"),
        ("no common", zones("{name: z, kind: gre, hosts: §[d, a, s]}"), "no_common_family"),
        ("no common", zones("{name: z, kind: gre, hosts: §[s, d, b]}"), "no_common_family"),
    ];
    check(&cases, true);
    let computed = "{name: z, kind: gre, udpChecksum: §computed}";
    let cases = [
        ("a host twice", zones("{name: z, kind: gre, hosts: §[a, a]}"), "listed_twice"),
        ("a port of UDP", zones("{name: z, kind: gre, udpPort: §4790}"), "udp_needs_vxlan"),
        ("a checksum of UDP", zones(computed), "udp_needs_vxlan"),
    ];
    check(&cases, false);
}

#[test]
fn invalid_anycast_vtep_and_evpn_over_gre_are_refused() {
    let host = |shared| format!("hosts: [{{name: a, vtep: 192.0.2.1, anycastVtep: §{shared}}}]\n");
    let gre = "tunnelZones: [{name: z, kind: gre, controlPlane: §evpn}]\n";
    let cases = [
        ("its own", host("192.0.2.1"), "address_taken"),
        ("a group", host("239.1.1.1"), "not_a_host_address"),
        ("another IP version", host("2001:db8::1"), "out_of_range"),
        ("GRE", gre.to_owned(), "out_of_range"),
    ];
    check(&cases, false);
}

#[test]
fn flood_group_needs_multicast_address_vni_and_single_zone() {
    let bridge = |keys: &str| format!("bridges: [{{name: web, {keys}}}]\n");
    let cases = [
        ("unicast", bridge("vni: 7, floodGroup: §192.0.2.9"), "not_a_flood_group"),
        ("no VNI", bridge("floodGroup: §239.1.1.1"), "group_without_vni"),
    ];
    check(&cases, false);
    let zones = |second: &str| {
        format!(
            "{}tunnelZones: [{{name: y, kind: vxlan, hosts: [a]}}, {{name: z, kind: vxlan, hosts: [b]}}]\n\
             tunnels:\n- {{name: f, zone: y, remote: 192.0.2.8, bridges: [web]}}\n\
             - {{name: g, remote: 192.0.2.9, bridges: [web], {second}}}\n",
            HOSTS.replace("vni: 7", "vni: 7, floodGroup: 239.1.1.1")
        )
    };
    check(&[("two zones", zones("zone: §z"), "group_in_two_zones")], true);
    accepted(&zones("zone: z, ingressReplication: true"));
}

#[test]
fn tunnel_needs_unique_name_and_unique_reachable_remote() {
    let tunnels = |tunnels: &str| {
        let zone = "tunnelZones: [{name: z, kind: gre, hosts: [a, b]}]";
        format!("{HOSTS}{zone}\ntunnels: [{tunnels}]\n")
    };
    let ports = "gatewayBridges: [{name: gw}]\ntrunks: [{name: t, gatewayBridge: gw}]\n\
        accessPorts: [{name: p, bridge: web}]\n";
    let named = |name: &str| {
        format!("{ports}{}", tunnels(&format!("{{name: §{name}, zone: z, remote: 192.0.2.9}}")))
    };
    let remote = |remote: &str| tunnels(&format!("{{name: t, zone: z, remote: §{remote}}}"));
    let second = "{name: t, zone: z, remote: 192.0.2.9}, {name: u, zone: z, remote: §192.0.2.9}";
    let cases = [
        ("one tunnel to a remote", tunnels(second), "remote_taken"),
        ("the remote is no host", remote("192.0.2.4"), "vtep_taken"),
        ("nobody speaks its version", remote("\"2001:db8::9\""), "remote_unreachable"),
        ("named as a host", named("a"), "port_name_taken"),
        ("named as a trunk", named("t"), "port_name_taken"),
        ("named as an access port", named("p"), "port_name_taken"),
    ];
    check(&cases, true);
    let twice = "{name: t, zone: z, remote: 192.0.2.9, bridges: §[web, db, web]}";
    let cases = [
        ("a bridge twice", tunnels(twice), "listed_twice"),
        ("a multicast remote", remote("239.0.0.1"), "not_a_host_address"),
    ];
    check(&cases, false);
}

#[test]
fn a_static_mac_may_be_behind_a_tunnel_that_carries_its_bridge() {
    let site = |entry: &str| {
        format!(
            "{HOSTS}tunnelZones: [{{name: z, kind: gre}}]\n\
             tunnels: [{{name: t, zone: z, remote: 192.0.2.9, bridges: [web]}}]\n\
             staticMacs: [{{mac: 02:00:00:00:00:01, {entry}}}]\n"
        )
    };
    accepted(&site("bridge: web, port: t"));
    let cases = [
        ("another bridge", site("bridge: db, port: §t"), "static_elsewhere"),
        ("a VLAN", site("bridge: web, port: t, vid: §5"), "static_wrong_vid"),
    ];
    check(&cases, true);
}

#[test]
fn host_may_be_in_many_zones_if_no_host_pair_shares_two() {
    let text = format!(
        "{HOSTS}tunnelZones: [{{name: x, kind: gre, hosts: [a, b]}}, {{name: y, kind: vxlan, hosts: [a, d]}}, \
         {{name: z, kind: vxlan, hosts: [b, d], ipVersion: ipv4}}, {{name: w, kind: gre, hosts: [d, s]}}]"
    );
    accepted(&text);
}

/// The text of a site with host `a`, which has these underlay links, followed by the objects in `others`.
fn underlay(links: &str, others: &str) -> String {
    format!(
        "hosts: [{{name: a, underlay: [{links}]}}]\nbridges: [{{name: web}}, {{name: raw, transparent: true}}]\n\
         gatewayBridges: [{{name: gw}}]\n{others}\n"
    )
}

/// The site text for a trunk on an interface of host `a`.
fn trunk(interface: &str, rest: &str) -> String {
    format!("trunks: [{{name: t, gatewayBridge: gw, host: a, interface: {interface}{rest}}}]")
}

fn access(interface: &str, bridge: &str) -> String {
    format!("accessPorts: [{{name: p, bridge: {bridge}, host: a, interface: {interface}}}]")
}

fn lag(interface: &str) -> String {
    format!("lags: [{{name: l, members: [{{host: a, interface: {interface}}}]}}]")
}

#[test]
fn underlay_link_cannot_share_its_vlan_with_a_port() {
    let untagged = |others: String| underlay("{interface: §up0, addresses: 192.0.2.1/24}", &others);
    let vlan =
        |others: String| underlay("{interface: up0, vlan: §40, addresses: 192.0.2.1/24}", &others);
    let linked = "\nvlanLinks: [{gatewayBridge: gw, vid: 40, bridge: web}]";
    let linked = trunk("up0", "") + linked;
    let cases = [
        ("an access port", untagged(access("up0", "web")), "underlay_untagged_taken"),
        ("a native VLAN", untagged(trunk("up0", ", native: 5")), "underlay_untagged_taken"),
        ("a lag", untagged(lag("up0")), "underlay_untagged_taken"),
        ("a VLAN of a lag", vlan(lag("up0")), "underlay_vlan_taken"),
        ("allowed", vlan(trunk("up0", ", allowed: [\"30-50\"]")), "underlay_vlan_taken"),
        ("linked", vlan(linked), "underlay_vlan_taken"),
        ("native, tagged", vlan(trunk("up0", ", native: 40")), "underlay_vlan_taken"),
        ("tags that are payload", vlan(access("up0", "raw")), "underlay_vlan_taken"),
        ("service tags", vlan(trunk("up0", ", tpid: 0x88a8")), "underlay_tpid"),
    ];
    check(&cases, true);
    let twice = "{interface: up0, vlan: 40, addresses: 192.0.2.1/24}, {interface: §up0, vlan: 40, addresses: 198.51.100.1/24}";
    let untagged_twice =
        "{interface: up0, addresses: 192.0.2.1/24}, {interface: §up0, addresses: 198.51.100.1/24}";
    let bare = "{interface: up0, addresses: §[]}";
    let cases = [
        ("a link twice", underlay(twice, ""), "underlay_twice"),
        ("an untagged link twice", underlay(untagged_twice, ""), "underlay_twice"),
        ("a link without address", underlay(bare, ""), "underlay_without_address"),
    ];
    check(&cases, false);
}

#[test]
fn underlay_link_on_a_lag_cannot_share_its_vlan_with_the_trunk() {
    let site = |link: &str, trunk: &str| {
        let trunks = format!("trunks: [{{name: t, gatewayBridge: gw, lag: l, {trunk}}}]");
        let others = format!("{}\n{trunks}", lag("up0"));
        underlay(&format!("{{{link}, addresses: 192.0.2.1/24}}"), &others)
    };
    let cases = [
        ("a native VLAN", site("lag: §l", "native: 5"), "underlay_untagged_taken"),
        ("allowed", site("lag: l, vlan: §40", "allowed: [40]"), "underlay_vlan_taken"),
        ("service tags", site("lag: l, vlan: §40", "tpid: 0x88a8"), "underlay_tpid"),
    ];
    check(&cases, true);
    for text in [site("lag: l", "allowed: [40]"), site("lag: l, vlan: 40", "native: 5")] {
        let site = accepted(&text);
        assert_eq!(accepted(&to_yaml(&site)), site);
    }
}

#[test]
fn underlay_lag_belongs_to_one_host_and_carries_no_mlag_trunk() {
    let on = |others: &str| underlay("{lag: §l, addresses: 192.0.2.1/24}", others);
    let shared =
        "lags: [{name: l, members: [{host: a, interface: up0}, {host: b, interface: up0}]}]";
    let shared = on(shared).replace("hosts: [", "hosts: [{name: b}, ");
    let mlag = on(&format!("{}\ntrunks: [{{name: t, gatewayBridge: gw, lag: l}}]", lag("up0")));
    let cases = [
        ("no members", on("lags: [{name: l, members: []}]"), "underlay_lag_empty"),
        ("two hosts", shared, "underlay_lag_shared"),
        ("mode mlag", mlag.replace("{name: gw}", "{name: gw, mode: mlag}"), "underlay_beside_mlag"),
    ];
    check(&cases, true);
}

#[test]
fn underlay_link_names_either_an_interface_or_a_lag() {
    let site = |links: &str| underlay(links, &lag("up1"));
    let alike = "{interface: l, addresses: 192.0.2.1/24}, {lag: §l, addresses: 198.51.100.1/24}";
    let cases = [
        ("both", site("{interface: up0, lag: §l, addresses: 192.0.2.1/24}"), "value"),
        ("neither", site("{§addresses: 192.0.2.1/24}"), "missing_key"),
        ("the same name", site(alike), "underlay_twice"),
    ];
    check(&cases, false);
    let errors =
        parse("site.yaml", &site("{interface: up1, addresses: 192.0.2.1/24}")).unwrap_err();
    assert_eq!(errors.iter().next().unwrap().help, "write `lag: l` in place of `interface: up1`");
}

#[test]
fn underlay_is_not_advised_onto_a_lag_that_spans_hosts() {
    for vlan in ["", ", vlan: 40"] {
        let site = format!(
            "hosts: [{{name: a, underlay: [{{interface: up1{vlan}, addresses: 192.0.2.1/24}}]}}, {{name: b}}]\n\
             lags: [{{name: l, members: [{{host: a, interface: up1}}, {{host: b, interface: up1}}]}}]"
        );

        let errors = parse("site.yaml", &site).unwrap_err();

        let help = &errors.iter().next().unwrap().help;
        assert_eq!(help, "put the underlay on an interface that is no member of lags/l");
    }
}

#[test]
fn kernel_tap_is_exclusive_to_one_underlay_link() {
    let kernel = |others: String| {
        underlay("{interface: up0, addresses: 192.0.2.1/24, kernel: §tap0}", &others)
    };
    let cases = [
        ("an access port", kernel(access("tap0", "web")), "kernel_taken"),
        ("a trunk", kernel(trunk("tap0", "")), "kernel_taken"),
        ("a lag", kernel(lag("tap0")), "kernel_taken"),
    ];
    check(&cases, true);
    let two = "{interface: up0, addresses: 192.0.2.1/24, kernel: tap0}, {interface: up1, addresses: 198.51.100.1/24, kernel: §tap0}";
    let other = "{interface: up0, addresses: 192.0.2.1/24, kernel: §up1}, {interface: up1, addresses: 198.51.100.1/24}";
    let own = "{interface: up0, addresses: 192.0.2.1/24, kernel: §up0}";
    let cases = [
        ("two links", underlay(two, ""), "kernel_taken"),
        ("another link", underlay(other, ""), "kernel_taken"),
        ("the link itself", underlay(own, ""), "kernel_taken"),
    ];
    check(&cases, false);
}

#[test]
fn one_nic_can_carry_underlay_links_and_a_trunk() {
    accepted(
        "hosts: [{name: a, vtep: 192.0.2.1, underlay: [{interface: up0, addresses: [192.0.2.1/24]}, \
         {interface: up0, vlan: 40, addresses: [198.51.100.1/24]}]}, \
         {name: b, underlay: [{interface: up0, vlan: 10, addresses: [192.0.2.2/24]}]}]\n\
         bridges: [{name: web}]\ngatewayBridges: [{name: gw}]\n\
         trunks: [{name: t, gatewayBridge: gw, host: a, interface: up0}]\n\
         vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web}]\n\
         # An access port takes what is untagged, and leaves VLANs to the underlay.\n\
         accessPorts: [{name: p, bridge: web, host: b, interface: up0}]",
    );
    // An S-tag trunk leaves untagged frames to the underlay.
    accepted(
        "hosts: [{name: a, underlay: [{interface: up0, addresses: [192.0.2.1/24]}]}]\n\
         gatewayBridges: [{name: gw}]\n\
         trunks: [{name: t, gatewayBridge: gw, host: a, interface: up0, tpid: 0x88a8}]",
    );
}

#[test]
fn duplicate_underlay_addresses_are_refused() {
    let hosts = |hosts: &str| format!("hosts: [{hosts}]\n");
    let on_link = "underlay: [{interface: up0, addresses: 192.0.2.1/24}]";
    let here = "underlay: [{interface: up0, addresses: §192.0.2.1/25}]";
    let both = hosts(&format!("{{name: a, {on_link}}}, {{name: b, {here}}}"));
    let endpoint = hosts(&format!("{{name: a, vtep: 192.0.2.1}}, {{name: b, {here}}}"));
    let endpoint_later = hosts(&format!("{{name: a, {here}}}, {{name: b, vtep: 192.0.2.1}}"));
    let endpoints = "{name: a, vtep: 192.0.2.1}, {name: b, vtep: §[\"2001:db8::1\", 192.0.2.1]}";
    let remote = hosts(&format!("{{name: a, {on_link}}}"))
        + "tunnelZones: [{name: z, kind: gre}]\ntunnels: [{name: t, zone: z, remote: §192.0.2.1}]";
    let cases = [
        ("two links", both, "address_taken"),
        ("a link and an endpoint", endpoint, "address_taken"),
        ("a link and an endpoint, the other way round", endpoint_later, "address_taken"),
        ("two endpoints", hosts(endpoints), "vtep_taken"),
        ("a link and a remote", remote, "address_taken"),
    ];
    check(&cases, true);
    let own = "{interface: up0, addresses: 192.0.2.1/24}, {interface: up1, addresses: §[\"2001:db8::1/64\", 192.0.2.1/24]}";
    let link_local = hosts("{name: a, vtep: §fe80::1}");
    let cases = [
        ("two links of one host", underlay(own, ""), "address_taken"),
        ("an endpoint", link_local, "not_a_host_address"),
    ];
    check(&cases, false);
}

#[test]
fn underlay_link_address_must_be_a_unicast_host_address() {
    let link =
        |address: &str| underlay(&format!("{{interface: up0, addresses: §\"{address}\"}}"), "");
    for bad in [
        "0.0.0.0/0",
        "0.1.2.3/8",
        "127.0.0.1/8",
        "224.0.0.5/24",
        "255.255.255.255/32",
        "192.0.2.0/24",
        "192.0.2.255/24",
        "192.0.2.4/30",
        "192.0.2.7/30",
        "::/0",
        "::1/128",
        "ff02::1/64",
        "fe80::1/64",
        "2001:db8::/64",
        "::ffff:192.0.2.1/128",
    ] {
        check(&[(bad, link(bad), "not_a_host_address")], false);
    }
    for good in [
        "192.0.2.4/31",
        "192.0.2.5/31",
        "192.0.2.4/32",
        "192.0.2.5/30",
        "192.0.3.0/23",
        "192.0.2.255/23",
        "10.0.0.1/0",
        "2001:db8::/127",
        "2001:db8::1/127",
        "2001:db8::/128",
        "2001:db8::1/126",
        "2001:db8::ffff:ffff:ffff:ffff/64",
    ] {
        accepted(&marked(&link(good)).0);
    }
}

#[test]
fn invalid_routes_and_next_hops_are_refused() {
    let routes = |routes: &str| {
        format!(
            "hosts: [{{name: a, vtep: 203.0.113.1, \
             underlay: [{{interface: up0, addresses: [192.0.2.1/24, \"2001:db8::1/64\"]}}],\n \
             routes: [{routes}]}}]\n"
        )
    };
    let via = |via: &str| routes(&format!("{{to: 0.0.0.0/0, via: §{via}}}"));
    let hops = |count: u8| {
        let hops: Vec<String> = (2..count + 2).map(|last| format!("192.0.2.{last}")).collect();
        format!("[{}]", hops.join(", "))
    };
    let second = "{to: 0.0.0.0/0, via: 192.0.2.9}, {to: §0.0.0.0/0, via: 192.0.2.8}";
    let elsewhere = "{to: \"::/0\", via: §\"2001:db8:0:1::9\"}";
    let cases = [
        ("two routes to one prefix", routes(second), "route_twice"),
        ("no next hop", via("[]"), "next_hop_count"),
        ("nine next hops", via(&hops(9)), "next_hop_count"),
        ("a next hop twice", via("[192.0.2.2, 192.0.2.2]"), "listed_twice"),
        ("the other IP version", via("\"2001:db8::9\""), "next_hop_family"),
        ("no link leads there", routes(elsewhere), "next_hop_off_link"),
        ("ourselves", via("192.0.2.1"), "next_hop_own"),
        ("our endpoint", via("203.0.113.1"), "next_hop_own"),
        ("a group", via("224.0.0.1"), "not_a_host_address"),
    ];
    check(&cases, false);
    accepted(&routes(&format!(
        "{{to: 0.0.0.0/0, via: {}}}, {{to: \"::/0\", via: \"2001:db8::9\"}}, \
         {{to: 192.0.2.9/32, via: 192.0.2.2}}",
        hops(8)
    )));
}

#[test]
fn underlay_error_shows_value_conflicting_object_and_remedy() {
    let text = "\
hosts:
- name: gw-a
  underlay:
  - {interface: up0, addresses: [192.0.2.1/24]}
  - interface: up0
    vlan: 40
    addresses: [198.51.100.1/24]
gatewayBridges: [{name: gw}]
trunks:
- {name: t, gatewayBridge: gw, host: gw-a, interface: up0, allowed: [40]}
";
    let expected = "\
site.yaml:6:11: hosts/gw-a: VLAN 40 of gw-a/up0 already belongs to trunks/t [underlay_vlan_taken]
6 |     vlan: 40
  |           ^^
10 | - {name: t, gatewayBridge: gw, host: gw-a, interface: up0, allowed: [40]}
   |    ^^^^ trunks/t stands here
  help: choose another `vlan` for the underlay, or take VLAN 40 from trunks/t
";
    assert_eq!(parse("site.yaml", text).unwrap_err().to_string(), expected);
}

fn dc(site: &mut Topology) -> &mut TunnelZone {
    site.tunnel_zones.get_mut("dc").unwrap()
}

#[test]
fn check_refuses_out_of_range_values_that_bypass_the_parser() {
    let site = accepted(WHOLE);
    let errors = |change: fn(&mut Topology)| {
        let mut site = site.clone();
        change(&mut site);
        let errors = site.check().unwrap_err();
        errors
            .iter()
            .map(|e| format!("{} {} {}", e.object(), e.field(), e.code()))
            .collect::<Vec<_>>()
    };
    assert_eq!(errors(|s| dc(s).udp_port = 3784), ["tunnelZones/dc udpPort out_of_range"]);
    assert_eq!(errors(|s| dc(s).udp_port = 0), ["tunnelZones/dc udpPort out_of_range"]);
    assert_eq!(errors(|s| dc(s).ttl = 0), ["tunnelZones/dc ttl out_of_range"]);
    let out = ["tunnelZones/dc dscp out_of_range"];
    assert_eq!(errors(|s| dc(s).dscp = TunnelDscp::Fixed(64)), out);
    let out = ["tunnelZones/dc bfd out_of_range"];
    for interval in [9_999_999, 60_001_000_000, 100_500_000] {
        let bfd = BfdTimers { interval: Duration::from_nanos(interval), multiplier: 3 };
        assert!(!bfd.is_in_range(), "{interval}");
    }
    assert_eq!(
        errors(|s| dc(s).bfd = Some(BfdTimers { multiplier: 0, ..Default::default() })),
        out
    );
    assert_eq!(
        errors(|s| {
            let bfd = BfdTimers { interval: Duration::ZERO, multiplier: 3 };
            s.tunnels.get_mut("far").unwrap().bfd = Some(bfd);
        }),
        ["tunnels/far bfd out_of_range"]
    );
    assert_eq!(
        errors(|s| {
            let route = &mut s.hosts.get_mut("gw-a").unwrap().routes[1];
            route.to = "2001:db8:1::1/48".parse().unwrap();
        }),
        ["hosts/gw-a routes out_of_range"]
    );
}
