use std::assert_matches;

use super::*;
use crate::topology::{AccessPort, Binding, Tunnel, TunnelZone};

fn check(before: &Topology, after: &Topology) -> Result<(), Excess> {
    check_counts(before, after).and_then(|()| Meter::default().check_size(before, after))
}

fn parse(text: &str) -> Topology {
    site::parse("test", text).unwrap()
}

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn uuid(number: usize) -> Name {
    name(&format!("{number:08x}-89ab-4def-8123-456789abcdef"))
}

fn zones(count: usize) -> Topology {
    let mut site = parse("tunnelZones: [{name: z, kind: vxlan}]");
    let zone = std::mem::take(&mut site.tunnel_zones).into_iter().next().unwrap().1;
    site.tunnel_zones =
        (0..count).map(|at| (uuid(at), TunnelZone { name: uuid(at), ..zone.clone() })).collect();
    site
}

fn linked(count: usize, bridge: &str) -> Topology {
    let link = |vid| format!("{{gatewayBridge: gw, vid: {vid}, bridge: web, join: true}}");
    let links = (1..=count).map(link).collect::<Vec<_>>().join(", ");
    parse(&format!("bridges: [{bridge}]\ngatewayBridges: [{{name: gw}}]\nvlanLinks: [{links}]"))
}

/// A site with `count` tunnels, each listing `bridges` bridge names of maximum length.
fn tunnels(count: usize, bridges: usize) -> Topology {
    let mut site = parse(
        "tunnelZones: [{name: z, kind: vxlan}]\ntunnels: [{name: t, zone: z, remote: 192.0.2.1}]",
    );
    let mut tunnel = std::mem::take(&mut site.tunnels).into_iter().next().unwrap().1;
    tunnel.bridges = vec![name(&"b".repeat(Name::MAX_LEN)); bridges];
    site.tunnels =
        (0..count).map(|at| (uuid(at), Tunnel { name: uuid(at), ..tunnel.clone() })).collect();
    site
}

#[test]
fn object_count_over_limit_may_not_grow() {
    let excess = Err(Excess::Count { kind: Kind::TunnelZone, limit: 4096 });
    assert_eq!(check(&zones(0), &zones(4096)), Ok(()));
    assert_eq!(check(&zones(4096), &zones(4097)), excess);
    assert_eq!(check(&zones(4200), &zones(4200)), Ok(()));
    assert_eq!(check(&zones(4200), &zones(4199)), Ok(()));
    assert_eq!(check(&zones(4200), &zones(4201)), excess);
}

#[test]
fn bridge_with_vni_is_limited_to_126_vlan_links() {
    let (local, spanning) = ("{name: web}", "{name: web, vni: 7}");
    let excess = |count| Err(Excess::Links { bridge: name("web"), count });
    assert_eq!(linked(126, spanning).segments().len(), 126);
    assert_eq!(check(&Topology::default(), &linked(126, spanning)), Ok(()));
    assert_eq!(check(&linked(126, spanning), &linked(127, spanning)), excess(127));
    assert_eq!(check(&Topology::default(), &linked(200, local)), Ok(()));
    assert_eq!(check(&linked(200, local), &linked(200, spanning)), excess(200));
    assert_eq!(check(&linked(200, spanning), &linked(199, spanning)), Ok(()));

    let isolating = |count| {
        let mut site = linked(count, spanning);
        let port = AccessPort { isolated: true, ..AccessPort::new(name("p"), name("web"), None) };
        site.access_ports.insert(name("p"), port);
        site
    };
    let excess = Err(Excess::LinksWithIsolation { bridge: name("web"), count: 125 });
    assert_eq!(check(&linked(124, spanning), &isolating(124)), Ok(()));
    assert_eq!(check(&linked(125, spanning), &isolating(125)), excess);
    assert_eq!(check(&isolating(124), &isolating(125)), excess);
}

#[test]
fn oversized_object_is_named_in_error() {
    assert_eq!(check(&Topology::default(), &tunnels(1, 8000)), Ok(()));
    let excess = check(&Topology::default(), &tunnels(1, 8100)).unwrap_err();
    assert!(excess.to_string().contains(uuid(0).as_str()), "{excess}");
    assert_eq!(check(&tunnels(1, 8200), &tunnels(1, 8100)), Ok(()));
}

#[test]
fn site_over_document_size_limit_may_only_shrink() {
    let (large, larger) = (tunnels(65, 8000), tunnels(66, 8000));
    assert_matches!(check(&Topology::default(), &large), Err(Excess::SiteSize { .. }));
    assert_eq!(check(&larger, &large), Ok(()));
}

#[test]
fn site_with_100k_uuid_named_ports_fits_limits() {
    let binding = Binding { host: uuid(2), interface: uuid(3) };
    let mut site = Topology::default();
    site.access_ports.insert(uuid(0), AccessPort::new(uuid(0), uuid(1), Some(binding)));
    let ports = COUNT_LIMITS.iter().find(|of| of.kind == Kind::AccessPort).unwrap();

    assert!(site::to_yaml(&site).len() * 100_000 < DOCUMENT_BYTES * 3 / 4);
    assert!(ports.limit >= 100_000);
}

#[test]
fn oversized_list_is_refused_before_full_parse() {
    let document = |count| {
        let zones = "  - {name: z, hosts: [a, b], bfd: {multiplier: 3}}\n".repeat(count);
        format!("hosts: [{{name: a}}]\ntunnelZones:\n{zones}  - ] not YAML")
    };
    let excess = Err(Excess::Count { kind: Kind::TunnelZone, limit: 4096 });
    assert_eq!(check_entries(&zones(0), &document(4096)), Ok(()));
    assert_eq!(check_entries(&zones(0), &document(4097)), excess);
    assert_eq!(check_entries(&zones(4200), &document(4200)), Ok(()));
    let names = format!("tunnelZones: [{}", "zone,".repeat(10_000));
    assert_eq!(check_entries(&zones(0), &names), excess);
    let vlans = format!("vlans: [{}", "1,".repeat(100_002));
    let excess = Err(Excess::Count { kind: Kind::VlanLink, limit: 100_000 });
    assert_eq!(check_entries(&zones(0), &vlans), excess);
}

#[test]
fn scan_stops_at_value_limit() {
    let document = "unknown: [[1, 1], [1, 1]]";
    assert_eq!(entries::scan(&zones(0), document, 9), Ok(()));
    assert_eq!(entries::scan(&zones(0), document, 8), Err(Excess::DocumentValues));
}

#[test]
fn pairs_of_link_and_trunk_may_not_grow_past_their_limit() {
    let site = |trunks: usize| {
        let trunks: Vec<_> =
            (0..trunks).map(|n| format!("{{name: t{n}, gatewayBridge: gw}}")).collect();
        let trunks = trunks.join(", ");
        parse(&format!(
            "gatewayBridges: [{{name: gw}}]\nvlans: [{{vid: 1-2048}}]\ntrunks: [{trunks}]"
        ))
    };
    let (full, over) = (site(2048), site(2049));

    assert_eq!(check_counts(&Topology::default(), &full), Ok(()));
    assert_eq!(check_counts(&full, &over), Err(Excess::CarriedLinks { count: 2049 * 2048 }));
    assert_eq!(check_counts(&over, &over), Ok(()));
}
