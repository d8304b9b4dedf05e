use proto::resource;

use super::super::describe::settings;
use super::*;

fn object(document: &str) -> Object {
    site::parse_objects("test", document).unwrap().all_objects().remove(0)
}

/// Simulates the daemon applying `sluice set` with these arguments to `current`.
fn set(current: &Object, arguments: &[&str]) -> Result<Object, Failure> {
    let assignments = arguments.iter().map(|text| Assignment::parse(text));
    let assignments = assignments.collect::<Result<Vec<_>, _>>()?;
    let assignments = resolve_relative(&Topology::default(), current, &assignments)?;
    let changed = assign(current, &assignments)?;
    let paths = update_mask(&assignments, current, &changed);
    let merged = resource::merge(&current.into(), &(&changed).into(), &paths).unwrap();
    let merged = resource::read("resource", &merged).unwrap();
    assert_eq!(merged, changed, "the mask {paths:?} misses a field");
    Ok(merged)
}

#[test]
fn update_mask_includes_the_no_lacp_field_only_for_static_lags() {
    let lag = |mode: &str| {
        object(&format!("lags: [{{name: l, lacp: {mode}, members: [{{host: h, interface: e}}]}}]"))
    };
    for (from, to, expected) in [
        ("active", "passive", "passive"),
        ("passive", "static", "passive noLacp"),
        ("static", "active", "passive noLacp"),
    ] {
        let assignments = [Assignment::parse(&format!("lacp={to}")).unwrap()];
        assert_eq!(update_mask(&assignments, &lag(from), &lag(to)).join(" "), expected);
    }
}

#[test]
fn setting_one_field_keeps_the_port_bound() {
    let port = |keys: &str| {
        object(&format!(
            "accessPorts: [{{name: p1, bridge: web, host: h, interface: vm1, {keys}}}]"
        ))
    };
    let current = port("description: x, labels: {a: 1}");
    for (arguments, expected) in [
        (&["admin=down"][..], "description: x, labels: {a: 1}, admin: down"),
        (&["description=", "labels.a="], ""),
        (
            &["description=[a]: \"b\" #=\n\u{9b}\u{e0041}😀", "labels="],
            r#"description: "[a]: \"b\" #=\n\x9b\U000e0041😀""#,
        ),
        (&["labels.x.io/b={2}"], "description: x, labels: {a: 1, x.io/b: '{2}'}"),
        (
            &["labels={os: 22.10, rack: 04, spare: no}"],
            "description: x, labels: {os: '22.10', rack: '04', spare: 'no'}",
        ),
        (&["labels={b: 2}", "description=null"], "description: 'null', labels: {b: 2}"),
    ] {
        assert_eq!(set(&current, arguments).unwrap(), port(expected), "{arguments:?}");
    }
}

#[test]
fn allowed_vlans_can_be_set_to_list_none_or_default() {
    let trunk =
        |list| object(&format!("trunks: [{{name: t, gatewayBridge: gw, allowed: {list}}}]"));
    for from in ["[]", "[5]", "null"] {
        for (typed, to) in [("none", "[]"), ("[]", "[]"), ("10,20-30", "[10, 20-30]"), ("", "null")]
        {
            assert_eq!(set(&trunk(from), &[&format!("allowed={typed}")]).unwrap(), trunk(to));
        }
    }
}

#[test]
fn setting_none_clears_a_key_unless_the_key_refers_to_an_object_by_name() {
    let trunk = |keys: &str| object(&format!("trunks: [{{name: t, gatewayBridge: gw, {keys}}}]"));
    let current = trunk("native: 10, nativeEgress: untagged, macLimit: 5");
    let cleared = set(&current, &["native=none", "nativeEgress=none", "macLimit=none"]);
    assert_eq!(cleared.unwrap(), trunk(""));
    assert_ne!(set(&trunk(""), &["lag=none"]).unwrap(), trunk(""));
    assert_eq!(set(&current, &["tpid=none"]).unwrap_err().exit(), Exit::Invalid);
}

#[test]
fn setting_null_unbinds_a_trunk_and_binding_conflict_explains_how_to_clear() {
    let trunk = |keys: &str| object(&format!("trunks: [{{name: t, gatewayBridge: gw, {keys}}}]"));
    let bound = trunk("host: h, interface: e");

    assert_eq!(set(&bound, &["lag=b", "host=null", "interface=~"]).unwrap(), trunk("lag: b"));
    let failure = set(&bound, &["lag=b"]).unwrap_err();
    assert!(failure.to_string().contains("`host= interface=`"), "{failure}");
    assert_eq!(failure.exit(), Exit::Invalid);
}

#[test]
fn relative_assignments_add_and_remove_allowed_vlans() {
    let trunk =
        |list| object(&format!("trunks: [{{name: t, gatewayBridge: gw, allowed: {list}}}]"));
    for (from, typed, to) in [
        ("[10]", &["allowed+=20-30", "allowed-=21-30,99"][..], "[10, 20]"),
        ("[10]", &["allowed-=10"], "[]"),
        ("null", &["allowed=1-4094", "allowed-=1"], "[2-4094]"),
        ("null", &["allowed-=20"], "[1-19, 21-4094]"),
        ("null", &["allowed+=5"], "null"),
    ] {
        assert_eq!(set(&trunk(from), typed).unwrap(), trunk(to));
    }
}

#[test]
fn relative_assignments_work_on_every_list() {
    let tunnel = "tunnels: [{name: hv, zone: dc, remote: 192.0.2.9, @}]";
    let port =
        "accessPorts: [{name: p, bridge: web, sourceGuard: {dhcpServer: true, addresses: @}}]";
    let lag = "lags: [{name: l, members: [{host: h, interface: e}@]}]";
    let host = "hosts: [{name: h, vtep: @}]";
    for (document, from, typed, to) in [
        (tunnel, "bridges: [a, b]", &["bridges+=c,a", "bridges-=b"][..], "bridges: [a, c]"),
        (tunnel, "bridges: [a]", &["bridges-=a", "vnis+=10-19", "vnis-=11"], "vnis: [10, 12-19]"),
        (port, "[10.0.0.5]", &["sourceGuard+=FD00:0::1"], "[10.0.0.5, 'fd00::1']"),
        (port, "[10.0.0.5]", &["sourceGuard.addresses-=10.0.0.5/32"], "[]"),
        (lag, "", &["members+=[{host: h, interface: f}]"], ", {host: h, interface: f}"),
        (host, "192.0.2.1", &["vtep+=fd00::1"], "[192.0.2.1, 'fd00::1']"),
        ("trunks: [{name: t, gatewayBridge: gw, preferred: @}]", "[5]", &["preferred+=6"], "5-6"),
    ] {
        let [from, to] = [from, to].map(|value| object(&document.replace('@', value)));
        assert_eq!(set(&from, typed).unwrap(), to, "{typed:?}");
    }
}

#[test]
fn relative_assignment_needs_a_list() {
    let port = object("accessPorts: [{name: p, bridge: web}]");
    for (typed, words) in [
        ("bridge+=db", "holds no list"),
        ("admin+=up", "holds no list"),
        ("description+=more", "holds no list"),
        ("rateLimit+=1G", "holds no list"),
        ("stormControl.broadcast+=5", "holds no list"),
        ("sourceGuard+=10.0.0.5", "there is no source guard"),
        ("bridges+=db", "has no key"),
    ] {
        let failure = set(&port, &[typed]).unwrap_err().to_string();
        assert!(failure.contains(words), "{failure}");
    }
}

#[test]
fn removal_is_refused_while_the_other_key_of_the_tunnel_carries_the_bridge() {
    let both = "bridges: [web], vnis: all";
    for (keys, typed, advice) in [
        ("vnis: all", "bridges-=web", Some("`vnis-=7`")),
        (both, "bridges-=web", Some("`vnis-=7`")),
        (both, "vnis-=5-9", Some("`bridges-=web`")),
        ("bridges: [web]", "vnis-=7", Some("`bridges-=web`")),
        (both, "bridges-=web vnis-=8", Some("`vnis-=7`")),
        (both, "vnis-=8", None),
        (both, "bridges-=web vnis-=7", None),
        (both, "vnis-=7 bridges-=web", None),
        ("bridges: [web]", "bridges-=web vnis+=7", None),
    ] {
        let tunnels = format!("tunnels: [{{name: hv, zone: dc, remote: 192.0.2.9, {keys}}}]");
        let text = format!("bridges: [{{name: web, vni: 7}}]\n{tunnels}");
        let site = site::parse_objects("test", &text).unwrap();
        let assignments: Vec<_> =
            typed.split(' ').map(|it| Assignment::parse(it).unwrap()).collect();

        match (resolve_relative(&site, &object(&tunnels), &assignments), advice) {
            (Ok(_), None) => {}
            (Err(failure), Some(advice)) if failure.to_string().contains(advice) => {}
            (outcome, _) => panic!("{keys}, {typed}: {outcome:?}"),
        }
    }
}

#[test]
fn plus_after_the_equals_sign_replaces_no_list() {
    let tunnel = object("tunnels: [{name: hv, zone: dc, remote: 192.0.2.9, vnis: 7}]");
    let trunk = object("trunks: [{name: t, gatewayBridge: gw, allowed: [7]}]");
    for (object, key) in [(&tunnel, "vnis"), (&trunk, "allowed"), (&trunk, "preferred")] {
        let failure = set(object, &[&format!("{key}=+5")]).unwrap_err().to_string();
        assert!(failure.contains(&format!("`{key}+=5`")), "{failure}");
    }
    set(&trunk, &["native=+7", "description=+1 555"]).unwrap();
}

const LINKED: &str = "\
hosts: [{name: h, underlay: [{interface: e, vlan: 40, addresses: 192.0.2.1/24}]}]
gatewayBridges: [{name: gw}]
trunks: [{name: t, gatewayBridge: gw, host: h, interface: e}]
bridges: [{name: a}, {name: b}]
vlanLinks:
- {gatewayBridge: gw, vid: 10, bridge: a, labels: {x: y}}
- {gatewayBridge: gw, vid: 20, bridge: b}
- {gatewayBridge: gw, vid: 21, bridge: b, join: true}";

#[test]
fn first_removal_from_a_trunk_admits_no_underlay_or_transit_vlan() {
    for (gateway, expected) in [
        ("{name: gw}", "1-19,21-39,41-4094"),
        ("{name: gw, mode: stp-transparent, transit: true}", "10,21"),
    ] {
        let site = site::parse_objects("test", &LINKED.replace("{name: gw}", gateway)).unwrap();
        let trunk = Object::Trunk(site.trunks.get("t").unwrap().clone());
        let typed = [Assignment::parse("allowed-=20").unwrap()];

        let resolved = resolve_relative(&site, &trunk, &typed).unwrap();

        assert_eq!(resolved[0].text(), Some(expected));
    }
}

#[test]
fn keys_of_a_vlan_go_to_its_link_or_its_bridge() {
    let site = site::parse_objects("test", LINKED).unwrap();
    let planned = |list, selector: Option<&str>, typed: &str| {
        let selector: Option<Selector> = selector.map(|text| text.parse().unwrap());
        let texts: Vec<String> = typed.split(' ').map(str::to_owned).collect();
        let line = |update: &Update| {
            let keys: Vec<_> = update.assignments.iter().map(Assignment::key).collect();
            format!("{} {}", update.current.reference(), keys.join(","))
        };
        let updates = vlans::updates(&site, list, selector.as_ref(), &texts).ok()?;
        Some(updates.iter().map(line).collect::<Vec<_>>().join("; "))
    };

    assert_eq!(planned(Some("10-19"), None, "vni={vid}").unwrap(), "bridges/a vni");
    assert_eq!(planned(Some("10-20"), None, "vni={vid}"), None, "VLAN 21 shares bridge b");
    assert_eq!(
        planned(None, Some("x"), "join=true description=d").unwrap(),
        "bridges/a description; vlanLinks/gw/10 join,description"
    );
    assert_eq!(planned(Some("20-21"), None, "vni=7").unwrap(), "bridges/b vni");
    assert_eq!(planned(Some("20-21"), None, "vni={vid}"), None);
    assert_eq!(planned(None, None, "vni=7"), None);
}

#[test]
fn describe_output_round_trips_through_set() {
    for (kind, identity, keys) in [
        ("hosts", "name: h", "vtep: [192.0.2.1, 'fd00::1'], description: A B, labels: {x.io/a: b}"),
        (
            "bridges",
            "name: web",
            "vni: 7, ageing: 3661s, macLimit: 5, macLimitPolicy: drop, transparent: true, \
             neighborSuppression: true, mssClamp: true, dot1qTunnel: true, admin: down",
        ),
        ("gatewayBridges", "name: gw", "mode: stp-transparent, transit: true"),
        (
            "lags",
            "name: b, members: []",
            "lacp: passive, rate: slow, minLinks: 2, key: 7, systemPriority: 1, \
             systemId: 52-54-00-00-00-07",
        ),
        (
            "trunks",
            "name: t, gatewayBridge: gw",
            "lag: b, allowed: [10, 20-30], preferred: [20-25], native: 10, nativeEgress: untagged, tpid: 0x88a8, bpduGuard: true, rootGuard: true, \
             stormControl: {broadcast: 500, multicast: unlimited, perVlan: {broadcast: 50}}",
        ),
        (
            "vlanLinks",
            "gatewayBridge: gw, vid: 10, innerVid: 7, bridge: web",
            "join: true, rateLimit: 2.5G, sourceGuard: any",
        ),
        (
            "accessPorts",
            "name: p, bridge: web",
            "host: h, interface: vm1, learning: false, floodUnknownUnicast: false, staticMacsOnly: true, \
             rateLimit: {egress: 1544k}, isolated: true, sourceGuard: {addresses: [10.0.0.5], dhcpServer: true}",
        ),
        ("staticMacs", "bridge: web, mac: 52-54-00-00-00-01, port: t", "vid: 10, innerVid: 7"),
        (
            "tunnelZones",
            "name: dc, kind: vxlan",
            "hosts: [a, b], ipVersion: ipv6, udpChecksum: zero, udpPort: 8472, dscp: copy, ecn: true, ttl: 8, fragmentation: all, bfd: off",
        ),
        (
            "tunnels",
            "name: far, zone: dc, remote: 192.0.2.9",
            "bridges: [web], bfd: {interval: 1500ms}",
        ),
    ] {
        let plain = object(&format!("{kind}: [{{{identity}}}]"));
        let full = object(&format!("{kind}: [{{{identity}, {keys}}}]"));
        let lines = settings::lines(&full).into_iter().map(|(key, value)| format!("{key}={value}"));
        let lines: Vec<String> = lines.collect();

        let typed = set(&plain, &lines.iter().map(String::as_str).collect::<Vec<_>>());

        assert_eq!(typed.unwrap(), full, "{lines:?}");
    }
}

#[test]
fn set_rejects_invalid_assignments_without_sending_them() {
    let port = object("accessPorts: [{name: p1, bridge: web, host: h, interface: vm1}]");
    for (argument, words, exit) in [
        ("admin", "expected KEY=VALUE", Exit::Usage),
        ("=down", "expected a key", Exit::Usage),
        ("labels={a", "expected a list or mapping", Exit::Usage),
        ("name=p2", "cannot change what identifies accessPorts/p1", Exit::Usage),
        ("mtu=9000", "in the node file", Exit::Invalid),
        ("admn=", "did you mean `admin`?", Exit::Invalid),
        ("admin=sideways", "accessPorts/p1: \"sideways\" is not up or down", Exit::Invalid),
        ("host=", "`interface` without `host`", Exit::Invalid),
    ] {
        let failure = set(&port, &[argument]).unwrap_err();
        assert!(failure.to_string().contains(words), "{failure}");
        assert_eq!(failure.exit(), exit, "{argument}");
    }
}
