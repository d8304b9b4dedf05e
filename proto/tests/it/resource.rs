//! The site's objects as resources.

use bridge_model::compile::StormRate;
use bridge_model::replicated::Etag;
use bridge_model::site;
use bridge_model::topology::{Binding, Kind, Topology, TrunkPort, VlanSet};
use bridge_model::types::{Name, Revision, Tpid, VlanId};
use proptest::prelude::*;
use proto::cluster::change::{Edit, Remove, edit};
use proto::resource::*;
use proto::v1::resource::Spec;
use proto::{cluster, v1};

use crate::generate;

/// A site with every key of the site file at a non-default value, except the overlay keys, which the overlay tests
/// cover.
const SITE: &str = r#"
hosts: [{name: gw-a}, {name: gw-b}]
bridges:
- {name: web, vni: 5001, ageing: 5m, macLimit: 1000, macLimitPolicy: drop, admin: down}
- {name: db}
- {name: raw, transparent: true}
gatewayBridges:
- name: gw
  mode: stp-transparent
  transit: true
  reserved: [{address: "01:80:c2:00:00:21", action: pass}, {address: 01-80-C2-00-00-03, action: drop}]
- {name: gl, mode: mlag, admin: down}
lags:
- {name: bond0, members: [{host: gw-a, interface: eth8}, {host: gw-b, interface: eth8}]}
trunks:
- name: trunk0
  gatewayBridge: gw
  host: gw-a
  interface: eth1
  allowed: [10, "20-30", 4094]
  native: 20
  tpid: 0x88a8
  macLimit: 7
  stormControl: {broadcast: 1000, multicast: {framesPerSecond: 5000, burst: 500}, unknownUnicast: 9, perVlan: {broadcast: 100}}
- {name: trunk1, gatewayBridge: gl, lag: bond0, admin: down}
- {name: trunk2, gatewayBridge: gl}
- {name: trunk3, gatewayBridge: gw, allowed: [], host: gw-b, interface: eth1}
vlanLinks:
- {gatewayBridge: gw, vid: 10, bridge: web}
- {gatewayBridge: gw, vid: 20, bridge: web, join: true}
- {gatewayBridge: gw, vid: 30, innerVid: 7, bridge: db}
accessPorts:
- {name: p1, bridge: web, host: gw-a, interface: vm1, admin: down, macLimit: 3, macLimitPolicy: drop, stormControl: {broadcast: 5}}
- {name: p2, bridge: raw}
staticMacs:
- {bridge: web, mac: "52:54:00:00:00:01", port: p1}
- {bridge: web, mac: "52:54:00:00:00:02", port: trunk0, vid: 10}
- {bridge: raw, mac: 52:54:00:00:00:03, port: p2, payloadVid: 99}
failover: {heartbeatInterval: 100ms, multiplier: 10}
"#;

fn parsed() -> Topology {
    site::parse("site", SITE).unwrap_or_else(|errors| panic!("{errors}"))
}

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

/// Asserts that every object of a site round-trips through protobuf.
#[track_caller]
fn assert_round_trip(site: &Topology) {
    for object in site.all_objects() {
        let wire = v1::Resource::from(&object);
        assert_eq!(read("resource", &wire).as_ref(), Ok(&object), "{wire:?}");
        assert_eq!(proto::resource::object("name", &wire.name), Ok(object.reference()));
    }
}

fn resource(name: &str) -> v1::Resource {
    let object = parsed().object(&object("name", name).unwrap()).unwrap();
    (&object).into()
}

fn vid(raw: u16) -> VlanId {
    VlanId::new(raw).unwrap()
}

#[test]
fn site_file_keys_match_the_protobuf_fields() {
    use std::collections::BTreeSet;

    // `vlans` is only a short form of bridges and VLAN links.
    for section in site::reference().into_iter().filter(|section| section.name != "vlans") {
        let singular = section.name.trim_end_matches('s');
        let resource = proto::messages::fields("sluice.v1.Resource");
        let spec = resource.iter().find(|field| field.json == singular).unwrap();
        let fields = proto::messages::fields(spec.message.as_deref().unwrap());
        let fields: BTreeSet<&str> = fields.iter().map(|field| field.json.as_str()).collect();

        // `name` is a field of the resource, not of its spec.
        let keys = section.keys.iter().filter(|key| key.name != "name");
        let keys = keys.flat_map(|key| key.api_fields.unwrap_or(std::slice::from_ref(&key.name)));

        assert_eq!(keys.copied().collect::<BTreeSet<_>>(), fields, "{}", section.name);
    }
}

#[test]
fn every_kind_has_an_enum_number_and_zero_is_invalid() {
    let kinds: Vec<_> = (1..=11).map(|raw| kind("kind", raw).unwrap()).collect();

    assert!(Kind::ALL.iter().all(|kind| kinds.contains(kind)));
    assert_eq!(kind("kind", 0).unwrap_err().field, "kind");
    assert_eq!(kind("kind", 99).unwrap_err().field, "kind");
}

#[test]
fn resource_name_needs_a_known_collection_and_an_id() {
    assert_eq!(object("name", "vlanLinks/gw/10").unwrap().to_string(), "vlanLinks/gw/10");
    for text in ["", "bridges", "bridges/", "cities/rome", "/web"] {
        let bad = object("name", text).unwrap_err();
        assert!(bad.description.contains("gatewayBridges"), "{}", bad.description);
    }
}

#[test]
fn trunk_message_carries_vid_ranges_tpid_and_storm_limits() {
    let binding = Binding { host: name("gw-a"), interface: name("eth1") };
    let mut trunk = TrunkPort::new(name("t0"), name("gw"), Some(binding));
    let mut allowed = VlanSet::default();
    allowed.insert_range(vid(10), vid(12));
    allowed.insert_range(vid(20), vid(20));
    trunk.allowed = Some(allowed);
    trunk.native = Some(vid(1));
    trunk.tpid = Tpid::STag;
    trunk.storm_control.per_vlan.broadcast = Some(StormRate { frames_per_second: 5, burst: 7 });
    let mut topology = Topology::default();
    topology.trunks.insert(trunk.name.clone(), trunk);

    let [resource] = &resources(&topology, Kind::Trunk)[..] else { panic!("one trunk") };

    assert_eq!(resource.name, "trunks/t0");
    let Some(Spec::Trunk(trunk)) = &resource.spec else { panic!("{resource:?}") };
    assert_eq!((trunk.host.as_str(), trunk.interface.as_str()), ("gw-a", "eth1"));
    let ranges: Vec<_> = trunk.allowed.iter().map(|range| (range.first, range.last)).collect();
    assert_eq!(ranges, [(10, 12), (20, 20)]);
    assert_eq!((trunk.native_vid, trunk.tpid), (Some(1), 0x88a8));
    let storm = trunk.storm_control.as_ref().unwrap();
    assert_eq!(storm.broadcast, None);
    let per_vlan = storm.per_vlan.as_ref().unwrap();
    assert_eq!(
        per_vlan.broadcast,
        Some(v1::StormRate { frames_per_second: 5, burst: 7, unlimited: false })
    );
}

#[test]
fn static_mac_round_trips_through_protobuf() {
    let wire = v1::StaticMac {
        bridge: "web".into(),
        mac: "52:54:00:00:00:01".into(),
        port: "t0".into(),
        vid: Some(10),
        inner_vid: Some(20),
        payload_vid: None,
        addresses: vec!["10.0.0.1".into(), "fe80::1".into()],
        router: Some(false),
    };

    let model = static_mac("mac", &wire).unwrap();

    assert_eq!(v1::StaticMac::from(&model), wire);
}

#[test]
fn each_bad_field_of_a_static_mac_is_named_with_its_path() {
    let good = v1::StaticMac {
        bridge: "web".into(),
        mac: "52:54:00:00:00:01".into(),
        port: "p1".into(),
        ..Default::default()
    };
    let check = |change: fn(&mut v1::StaticMac), field: &str| {
        let mut entry = good.clone();
        change(&mut entry);
        assert_eq!(static_mac("mac", &entry).unwrap_err().field, field);
    };

    assert!(static_mac("mac", &good).is_ok());
    check(|entry| entry.bridge = "a b".into(), "mac.bridge");
    check(|entry| entry.mac = "01:00:5e:00:00:01".into(), "mac.mac");
    check(|entry| entry.port.clear(), "mac.port");
    check(|entry| entry.vid = Some(0), "mac.vid");
    check(|entry| entry.inner_vid = Some(5), "mac.inner_vid");
    check(|entry| entry.payload_vid = Some(4095), "mac.payload_vid");
    check(|entry| entry.addresses = vec!["10.0.0.1".into(), "ff02::1".into()], "mac.addresses[1]");
    check(|entry| entry.addresses = vec!["10.0.0.1".into(); 257], "mac.addresses");
    check(
        |it| (it.addresses, it.payload_vid) = (vec!["10.0.0.1".into()], Some(7)),
        "mac.addresses",
    );
}

#[test]
fn every_object_of_a_site_round_trips_through_protobuf() {
    let site = parsed();
    assert_round_trip(&site);
    let listed: usize = Kind::ALL.iter().map(|kind| resources(&site, *kind).len()).sum();
    assert_eq!(listed, site.all_objects().len());
}

#[test]
fn example_sites_in_the_docs_round_trip_through_protobuf() {
    let manual = concat!(
        include_str!("../../../docs/first-site.md"),
        include_str!("../../../docs/setup/tunnels.md"),
    );
    let examples = manual.split("```yaml\n").skip(1);
    let examples = examples.filter_map(|text| text.split_once("\n```"));
    let sites: Vec<_> = examples.filter_map(|(text, _)| site::parse("manual", text).ok()).collect();

    assert!(sites.len() >= 2, "{}", sites.len());
    sites.iter().for_each(assert_round_trip);
}

proptest! {
    #[test]
    fn any_object_round_trips_through_protobuf_and_json(object in generate::object()) {
        let wire = v1::Resource::from(&object);
        prop_assert_eq!(read("resource", &wire), Ok(object), "{:?}", wire);
        let json = serde_json::to_string(&wire).unwrap();
        prop_assert_eq!(serde_json::from_str::<v1::Resource>(&json).unwrap(), wire);
    }
}

#[test]
fn resource_name_is_optional_only_if_the_spec_contains_it() {
    for full in ["vlanLinks/gw/30.7", "staticMacs/raw/52:54:00:00:00:03/99"] {
        let mut wire = resource(full);
        wire.name.clear();
        assert_eq!(read("resource", &wire).unwrap().reference().to_string(), full);
    }
    let mut wire = resource("bridges/web");
    wire.name.clear();
    assert_eq!(read("resource", &wire).unwrap_err().field, "resource.name");
}

#[test]
fn resource_name_that_contradicts_its_spec_is_refused() {
    let check = |of: &str, name: &str| {
        let wire = v1::Resource { name: name.to_owned(), ..resource(of) };
        let bad = read("resource", &wire).unwrap_err();
        assert_eq!(bad.field, "resource.name", "{}", bad.description);
    };

    check("vlanLinks/gw/10", "vlanLinks/gw/11");
    check("vlanLinks/gw/10", "vlanLinks/gl/10");
    check("vlanLinks/gw/10", "vlanLinks/gw/10.7");
    check("vlanLinks/gw/10", "vlanLinks/gw/10/7");
    check("vlanLinks/gw/10", "staticMacs/gw/10");
    check("staticMacs/web/52:54:00:00:00:01", "staticMacs/web/52:54:00:00:00:02");
    check("staticMacs/web/52:54:00:00:00:01", "staticMacs/web/52:54:00:00:00:01/5");
    check("bridges/web", "trunks/web");
    check("bridges/web", "bridges/a/b");
    check("bridges/web", "web");
}

#[test]
fn mac_in_a_resource_name_matches_the_spec_in_any_notation() {
    let mut wire = resource("staticMacs/web/52:54:00:00:00:01");
    wire.name = "staticMacs/web/52-54-00-00-00-01".into();
    assert!(read("resource", &wire).is_ok());
}

#[test]
fn missing_spec_error_lists_the_possible_specs() {
    let wire = v1::Resource { name: "bridges/web".into(), ..Default::default() };
    let bad = read("resource", &wire).unwrap_err();
    assert_eq!(bad.field, "resource");
    assert!(bad.description.contains("vlan_link"), "{}", bad.description);
}

#[test]
fn omitted_port_fields_take_the_site_file_defaults() {
    let id = || name("x");
    let gateway = v1::GatewayBridge::default();
    let default = bridge_model::topology::GatewayBridge::new(id());
    assert_eq!(gateway_bridge("g", id(), &gateway), Ok(default));
    let wire = v1::Trunk { gateway_bridge: "gw".into(), ..Default::default() };
    assert_eq!(trunk("t", id(), &wire), Ok(TrunkPort::new(id(), name("gw"), None)));
    let wire = v1::AccessPort { bridge: "web".into(), ..Default::default() };
    let default = bridge_model::topology::AccessPort::new(id(), name("web"), None);
    assert_eq!(access_port("p", id(), &wire), Ok(default));

    let rate = |frames_per_second| Some(v1::StormRate { frames_per_second, ..Default::default() });
    let storm =
        v1::StormControl { broadcast: rate(5000), multicast: rate(3), ..Default::default() };
    let wire =
        v1::AccessPort { bridge: "web".into(), storm_control: Some(storm), ..Default::default() };
    let limits = access_port("p", id(), &wire).unwrap().storm_control.port;
    assert_eq!(limits.broadcast, Some(StormRate { frames_per_second: 5000, burst: 500 }));
    assert_eq!(limits.multicast, Some(StormRate { frames_per_second: 3, burst: 1 }));
}

/// Asserts that applying `change` to the spec of the object `of` causes an error at `field`.
#[track_caller]
fn refused(of: &str, change: impl Fn(&mut Spec), field: &str) {
    let mut wire = resource(of);
    change(wire.spec.as_mut().unwrap());
    let bad = read("resource", &wire).unwrap_err();
    assert_eq!(bad.field, format!("resource.{field}"), "{}", bad.description);
}

#[test]
fn each_bad_field_of_a_trunk_is_named_with_its_path() {
    fn check(change: impl Fn(&mut v1::Trunk), field: &str) {
        let change = |spec: &mut Spec| {
            let Spec::Trunk(x) = spec else { panic!("{spec:?}") };
            change(x);
        };
        refused("trunks/trunk0", change, &format!("trunk.{field}"));
    }
    fn storm(x: &mut v1::Trunk) -> &mut v1::StormControl {
        x.storm_control.as_mut().unwrap()
    }
    let range = |first, last| v1::VidRange { first, last };

    check(|x| x.gateway_bridge.clear(), "gateway_bridge");
    check(|x| x.host.clear(), "host");
    check(|x| x.interface.clear(), "interface");
    check(|x| x.lag = "bond0".into(), "lag");
    check(|x| x.allowed.push(range(0, 5)), "allowed[3].first");
    check(|x| x.allowed.push(range(5, 4095)), "allowed[3].last");
    check(|x| x.allowed.push(range(5, 4)), "allowed[3].last");
    check(|x| x.allowed_none = Some(true), "allowed_none");
    check(|x| x.native_vid = Some(0), "native_vid");
    check(|x| x.tpid = 0x9100, "tpid");
    check(|x| x.tpid = 0x1_8100, "tpid");
    check(|x| x.admin = 9, "admin");
    check(|x| x.mac_limit.as_mut().unwrap().entries = 0, "mac_limit.entries");
    check(|x| x.mac_limit.as_mut().unwrap().policy = 9, "mac_limit.policy");
    let rate = v1::StormRate { frames_per_second: 0, burst: 1, unlimited: false };
    check(|x| storm(x).broadcast = Some(rate), "storm_control.broadcast.frames_per_second");
    let both = Some(v1::StormRate { unlimited: true, ..rate });
    check(|x| storm(x).broadcast = both, "storm_control.broadcast.unlimited");
    let nested = |x: &mut v1::Trunk| {
        let inner = storm(x).per_vlan.clone().unwrap();
        storm(x).per_vlan.as_mut().unwrap().per_vlan = Some(inner);
    };
    check(nested, "storm_control.per_vlan.per_vlan");
}

#[test]
fn each_bad_field_of_a_link_an_access_port_or_a_gateway_bridge_is_named_with_its_path() {
    fn link(change: impl Fn(&mut v1::VlanLink), field: &str) {
        let change = |spec: &mut Spec| {
            let Spec::VlanLink(x) = spec else { panic!("{spec:?}") };
            change(x);
        };
        refused("vlanLinks/gw/10", change, &format!("vlan_link.{field}"));
    }
    fn access(change: impl Fn(&mut v1::AccessPort), field: &str) {
        let change = |spec: &mut Spec| {
            let Spec::AccessPort(x) = spec else { panic!("{spec:?}") };
            change(x);
        };
        refused("accessPorts/p1", change, &format!("access_port.{field}"));
    }
    fn gateway(change: impl Fn(&mut v1::GatewayBridge), field: &str) {
        let change = |spec: &mut Spec| {
            let Spec::GatewayBridge(x) = spec else { panic!("{spec:?}") };
            change(x);
        };
        refused("gatewayBridges/gw", change, &format!("gateway_bridge.{field}"));
    }

    link(|x| x.vid = 0, "vid");
    link(|x| x.inner_vid = Some(5000), "inner_vid");
    link(|x| x.bridge = "a b".into(), "bridge");
    link(|x| x.gateway_bridge.clear(), "gateway_bridge");
    link(|x| x.rate_limit.get_or_insert_default().ingress = Some(0), "rate_limit.ingress");
    access(|x| x.rate_limit.get_or_insert_default().egress = Some(u64::MAX), "rate_limit.egress");
    link(
        |x| x.source_guard.get_or_insert_default().addresses = vec!["10.0.0.5/24".into()],
        "source_guard.addresses",
    );
    access(
        |x| {
            let addresses = (0..=256).map(|last| format!("fd00::{last}"));
            x.source_guard.get_or_insert_default().addresses = addresses.collect();
        },
        "source_guard.addresses",
    );
    access(|x| x.bridge.clear(), "bridge");
    access(|x| x.interface = "a/b".into(), "interface");
    let per_vlan = |x: &mut v1::AccessPort| {
        let limits = x.storm_control.clone().unwrap();
        x.storm_control.as_mut().unwrap().per_vlan = Some(Box::new(limits));
    };
    access(per_vlan, "storm_control.per_vlan");
    gateway(|x| x.mode = 9, "mode");
    gateway(|x| x.reserved[0].action = "maybe".into(), "reserved[0].action");
    gateway(|x| x.reserved[1].address = "nowhere".into(), "reserved[1].address");
    gateway(|x| x.reserved[1] = x.reserved[0].clone(), "reserved[1].address");
    let lag = |spec: &mut Spec| {
        let Spec::Lag(x) = spec else { panic!("{spec:?}") };
        x.members[1].host.clear();
    };
    refused("lags/bond0", lag, "lag.members[1].host");
}

#[test]
fn many_overlapping_vid_ranges_merge_into_one_set() {
    let range = |first, last| v1::VidRange { first, last };
    let mut allowed = vec![range(1, 4094); 50_000];
    let wire = |allowed| v1::Trunk { gateway_bridge: "gw".into(), allowed, ..Default::default() };
    let set = |allowed| trunk("t", name("x"), &wire(allowed)).unwrap().allowed.unwrap();

    assert_eq!(set(std::mem::take(&mut allowed)).len(), 4094);
    let few = vec![range(20, 30), range(25, 40), range(7, 7), range(41, 41)];
    assert_eq!(set(few).to_string(), "7,20-41");
}

#[test]
fn etag_round_trips_through_text() {
    let given = Etag(Revision(u64::MAX));
    assert_eq!(etag("etag", &etag_text(given)), Ok(Some(given)));
    assert_eq!(etag("etag", ""), Ok(None));
    assert_eq!(etag("etag", "-1").unwrap_err().field, "etag");
}

#[test]
fn mac_in_a_resource_name_is_normalised_except_in_the_log() {
    let typed = "staticMacs/web/5254.00AA.bbcc/7";
    assert_eq!(object("name", typed).unwrap().id, "web/52:54:00:aa:bb:cc/7");

    let remove = edit::Edit::Remove(Remove { object: typed.into(), allow_missing: false });
    let logged = cluster::Change { edits: vec![Edit { edit: Some(remove) }], ..Default::default() };
    let replayed = proto::replicated::change("change", 1, &logged).unwrap();
    assert_eq!(cluster::Change::from(&replayed).edits, logged.edits);
}
