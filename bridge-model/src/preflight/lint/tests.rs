use super::*;
use crate::site::parse;
use crate::topology::AccessPort;

const WORKING_SITE: &str = "
hosts: [{name: gw-a}]
bridges: [{name: web}]
gatewayBridges: [{name: gw}]
trunks: [{name: trunk0, gatewayBridge: gw, host: gw-a, interface: eth1}]
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web}]
accessPorts: [{name: p1, bridge: web, host: gw-a, interface: vm1}]
";

fn objects(document: &str) -> Vec<String> {
    warnings(&parse("test", document).unwrap()).iter().map(|w| w.object.to_string()).collect()
}

#[test]
fn working_site_has_no_warnings() {
    assert!(objects(WORKING_SITE).is_empty());
    assert!(objects("{}").is_empty());
}

#[test]
fn unbound_and_unused_objects_get_warnings() {
    for (from, to, object) in [
        (", host: gw-a, interface: eth1", "", "trunks/trunk0"),
        (", host: gw-a, interface: vm1", "", "accessPorts/p1"),
        ("interface: eth1", "interface: eth1, allowed: [20]", "vlanLinks/gw/10"),
        ("{name: gw}", "{name: gw}, {name: idle}", "gatewayBridges/idle"),
        ("{name: web}", "{name: web}, {name: idle}", "bridges/idle"),
    ] {
        let document = WORKING_SITE.replacen(from, to, 1);
        assert_ne!(document, WORKING_SITE);
        assert_eq!(objects(&document), [object], "{document}");
    }
}

#[test]
fn port_that_depends_on_static_macs_warns_if_it_has_none() {
    for (after, object, entry) in [
        ("interface: vm1", "accessPorts/p1", "port: p1"),
        ("{name: web", "accessPorts/p1", "port: p1"),
        ("interface: eth1", "trunks/trunk0", "port: trunk0, vid: 10"),
    ] {
        let with = |keys: &str| WORKING_SITE.replace(after, &format!("{after}, {keys}"));
        let fixed = format!("staticMacs: [{{bridge: web, mac: 52-54-00-00-00-01, {entry}}}]");
        for keys in ["staticMacsOnly: true", "learning: false, floodUnknownUnicast: false"] {
            assert_eq!(objects(&with(keys)), [object]);
            assert!(objects(&format!("{}{fixed}", with(keys))).is_empty());
        }
        for keys in ["learning: false", "floodUnknownUnicast: false"] {
            assert!(objects(&with(keys)).is_empty());
        }
    }
}

#[test]
fn bridge_served_by_controller_gets_no_dead_end_warning() {
    let site = |plane: &str, vni: &str| {
        objects(&format!(
            "hosts:
- {{name: a, vtep: 192.0.2.1, underlay: [{{interface: up, addresses: 192.0.2.1/24}}]}}
- {{name: b, vtep: 192.0.2.2, underlay: [{{interface: up, addresses: 192.0.2.2/24}}]}}
tunnelZones: [{{name: dc, kind: vxlan, hosts: [a, b], controlPlane: {plane}}}]
bridges: [{{name: web{vni}}}]
gatewayBridges: [{{name: gw}}]
trunks: [{{name: t, gatewayBridge: gw, host: a, interface: e}}, {{name: u, gatewayBridge: gw, host: b, interface: e}}]
vlanLinks: [{{gatewayBridge: gw, vid: 10, bridge: web}}]"
        ))
    };
    let cases = [("none", ", vni: 7"), ("evpn", ", vni: 7"), ("evpn", ""), ("ovsdb", "")];
    assert_eq!(cases.map(|(plane, vni)| site(plane, vni).is_empty()), [false, true, false, true]);
}

#[test]
fn settings_incompatible_with_controller_get_warnings() {
    let site = |host: &str, zone: &str| {
        let text = format!(
            "hosts:
- {{name: a, vtep: [192.0.2.1, '2001:db8::1'], {host}
   underlay: [{{interface: up, addresses: [192.0.2.1/24, '2001:db8::1/64']}}]}}
tunnelZones: [{{name: dc, kind: vxlan, hosts: [a], controlPlane: {zone}}}]"
        );
        parse("test", &text).unwrap()
    };
    let misfit = |misfit| Some(Problem::Controller("dc".parse().unwrap(), misfit));
    let anycast = "anycastVtep: 203.0.113.1,";
    let second = "api}, {name: edge, kind: vxlan, hosts: [a], controlPlane: api";
    let mut lint = Lint::default();
    for (host, zone, expected) in [
        ("", "ovsdb", None),
        ("", "ovsdb, ipVersion: ipv6", misfit(Incompatibility::Ipv6)),
        ("", "ovsdb, udpPort: 8472", Some(Problem::OvnPort(8472))),
        (anycast, "ovsdb", misfit(Incompatibility::Anycast)),
        (anycast, "evpn, udpPort: 8472", None),
        ("", "evpn, ipVersion: ipv6", None),
        ("", second, misfit(Incompatibility::SecondController)),
        ("", "api, ipVersion: ipv6", None),
    ] {
        lint = lint.follow(&site(host, zone));
        let found: Vec<_> = lint.warnings.iter().map(|warning| warning.problem.clone()).collect();
        assert_eq!(found, expected.as_slice(), "{host} {zone}");
    }
}

#[test]
fn bridge_with_single_attachment_gets_warning() {
    let document = WORKING_SITE
        .replace("accessPorts: [{name: p1, bridge: web, host: gw-a, interface: vm1}]", "");

    assert_eq!(objects(&document), ["bridges/web"]);
}

const OVERLAY: &str = "
hosts:
- {name: gw-a, vtep: 192.0.2.1, underlay: [{interface: up0, addresses: 192.0.2.1/24}]}
- {name: cn-1, vtep: 192.0.2.2, underlay: [{interface: up0, addresses: 192.0.2.2/24}]}
bridges: [{name: web, vni: 7}]
gatewayBridges: [{name: gw}]
trunks: [{name: trunk0, gatewayBridge: gw, host: gw-a, interface: eth1}]
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web}]
accessPorts: [{name: p1, bridge: web, host: cn-1, interface: vm1}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-a, cn-1]}]
tunnels: [{name: far, zone: dc, remote: 192.0.2.9, bridges: [web]}]
";

#[test]
fn connected_overlay_has_no_warnings() {
    assert!(objects(OVERLAY).is_empty());
    // A VLAN link and an external VTEP are enough to avoid the warning that the bridge is a dead end.
    let document = OVERLAY
        .replace("accessPorts: [{name: p1, bridge: web, host: cn-1, interface: vm1}]", "")
        .replace("[gw-a, cn-1]", "[gw-a]");
    assert_eq!(objects(&document), [""; 0]);
}

#[test]
fn disconnected_overlay_objects_get_warnings() {
    for (from, to, expected) in [
        ("[gw-a, cn-1]", "[gw-a]", &["bridges/web"][..]),
        ("underlay: [{interface: up0, addresses: 192.0.2.2/24}]", "", &["hosts/cn-1"]),
        ("bridges: [web]", "bridges: []", &["tunnels/far"]),
        ("[gw-a, cn-1]", "[]", &["bridges/web", "tunnelZones/dc"]),
    ] {
        let document = OVERLAY.replacen(from, to, 1);
        assert_ne!(document, OVERLAY);
        assert_eq!(objects(&document), expected, "{document}");
    }
    let without =
        OVERLAY.replace("tunnels: [{name: far, zone: dc, remote: 192.0.2.9, bridges: [web]}]", "");
    assert!(objects(&without).is_empty());
    assert_eq!(objects(&without.replace("web, vni: 7", "web")), ["bridges/web"]);
    let alone = without.replace("[gw-a, cn-1]", "[gw-a]");
    assert_eq!(objects(&alone), ["bridges/web", "tunnelZones/dc"]);
}

#[test]
fn empty_allowed_list_warns_on_trunk_and_vlan_links() {
    let document = WORKING_SITE.replace("interface: eth1", "interface: eth1, allowed: []");

    assert_eq!(objects(&document), ["trunks/trunk0", "vlanLinks/gw/10"]);
}

#[test]
fn zone_check_includes_hosts_of_trunk_lag_members() {
    let document = OVERLAY
        .replace("host: gw-a, interface: eth1}]", "lag: bond0}]")
        .replace("[gw-a, cn-1]", "[cn-1]");
    let lag = "lags: [{name: bond0, members: [{host: gw-a, interface: eth1}]}]";

    assert_eq!(objects(&format!("{document}{lag}")), ["bridges/web"]);
}

#[test]
fn each_host_pair_of_a_bridge_must_share_a_zone() {
    let problems = |zones: &str| {
        let host = |n| format!("{{name: h{n}, vtep: 192.0.2.{n}}}");
        let port = |n| format!("{{name: p{n}, bridge: web, host: h{n}, interface: vm}}");
        let [hosts, ports] = [[1, 2, 3].map(host), [1, 2, 3].map(port)].map(|all| all.join(","));
        let document = format!(
            "hosts: [{hosts}]\nbridges: [{{name: web, vni: 7}}]\naccessPorts: [{ports}]\n\
             tunnelZones: [{{name: x, kind: gre, hosts: [h1, h2]}}, \
             {{name: y, kind: gre, hosts: [h1, h3]}}{zones}]"
        );
        let found = warnings(&parse("test", &document).unwrap()).into_iter();
        found.map(|w| w.problem).filter(|p| *p != Problem::NoUnderlay).collect::<Vec<_>>()
    };

    let apart = Problem::NoCommonZone("h2".parse().unwrap(), "h3".parse().unwrap());
    assert_eq!(problems(""), [apart]);
    assert_eq!(problems(", {name: z, kind: gre, hosts: [h2, h3]}"), []);
}

/// The warnings of `WORKING_SITE` with these unbound ports added.
fn with_unbound(names: impl Iterator<Item = String>) -> Findings {
    let mut site = parse("test", WORKING_SITE).unwrap();
    for name in names {
        let port = AccessPort::new(name.parse().unwrap(), "web".parse().unwrap(), None);
        site.access_ports.insert(port.name.clone(), port);
    }
    Lint::of(&site).warnings
}

#[test]
fn thousands_of_warnings_fold_into_a_few_lines_and_a_count() {
    let lines =
        |count| with_unbound((0..count).map(|n| format!("u{n}"))).fold(&Findings::default(), []);

    assert!(lines(SHOWN_PER_PROBLEM + 1).iter().all(|line| line.object.contains('/')));
    let many = lines(20_000);
    assert_eq!(many.len(), SHOWN_PER_PROBLEM + 1);
    let count = many[SHOWN_PER_PROBLEM].to_string();
    assert!(count.starts_with("accessPorts: 19995 more are bound to no interface; "), "{count}");
}

#[test]
fn new_warning_is_listed_before_older_ones() {
    let old = || (0..100).map(|n| format!("a{n}"));
    let (before, after) = (with_unbound(old()), with_unbound(old().chain(["z".to_owned()])));

    let first = after.fold(&before, [])[0].to_string();

    assert!(first.starts_with("accessPorts/z: it is bound to no interface; "), "{first}");
    assert!(first.contains("sluice set accessPorts/z "), "{first}");
}

#[test]
fn ineffective_keys_get_one_hint_per_object() {
    let hinted = |lacp: &str, suppression: bool| {
        let site = format!(
            "bridges: [{{name: web, neighborSuppression: {suppression}}}]\n\
             lags: [{{name: l, members: [], fallback: true, lacp: {lacp}}}]\nstaticMacs:\n\
             - {{bridge: web, mac: 5254.0000.0001, port: p, addresses: 10.0.0.1}}\n\
             - {{bridge: web, mac: 5254.0000.0002, port: p, addresses: 10.0.0.2}}"
        );
        let hints = hints(&crate::site::parse_objects("test", &site).unwrap());
        hints.into_iter().map(|hint| hint.problem).collect::<Vec<_>>()
    };

    let both = [Problem::FallbackWithoutLacp, Problem::SeedsWithoutSuppression];
    assert_eq!(hinted("static", false), both);
    assert!(hinted("active", true).is_empty());
}

#[test]
fn pseudowire_trunk_has_a_hint_unless_it_needs_an_lacp_partner() {
    for (lag, expected) in
        [("", "east"), (", lacp: static", "east west"), (", fallback: true", "east west")]
    {
        let site = format!(
            "hosts: [{{name: a, vtep: 192.0.2.1}}, {{name: b, vtep: 192.0.2.2}}]
tunnelZones: [{{name: dc, kind: vxlan, hosts: [a, b]}}]
gatewayBridges: [{{name: gw, mode: stp-transparent, transit: true, pseudowire: true}}]
lags: [{{name: bond, members: [{{host: a, interface: p0}}]{lag}}}]
trunks: [{{name: west, gatewayBridge: gw, lag: bond}}, {{name: east, gatewayBridge: gw, host: b, interface: p0}}]"
        );
        let found = hints(&parse("site", &site).unwrap());
        assert!(found.iter().all(|hint| hint.problem == Problem::PseudowireWithoutLacp));
        let trunks: Vec<&str> = found.iter().map(|hint| &*hint.object.id).collect();
        assert_eq!(trunks.join(" "), expected);
    }
}

#[test]
fn dead_ends_share_one_line() {
    let site = "gatewayBridges: [{name: gw}]\nvlans: [{vid: 1-7}]";
    let lines = Lint::of(&parse("site", site).unwrap()).warnings.fold(&Findings::default(), []);
    let of_bridges: Vec<_> =
        lines.iter().filter(|line| line.object.starts_with("bridges")).collect();
    let expected =
        "vlan1, vlan2, vlan3, vlan4, vlan5 and 2 more have only one port, VLAN link or tunnel";
    assert_eq!((of_bridges.len(), of_bridges[0].message.as_str()), (1, expected));
}
