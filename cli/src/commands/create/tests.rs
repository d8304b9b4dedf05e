use bridge_model::site;

use super::*;

fn texts(arguments: &str) -> Vec<String> {
    arguments.split_whitespace().map(str::to_owned).collect()
}

fn objects(document: &str) -> Vec<Object> {
    site::parse_objects("test", document).unwrap().all_objects()
}

#[test]
fn create_derives_identifying_keys_from_the_object_name() {
    for (kind, name, arguments, expected) in [
        (Kind::Bridge, Some("010"), "vni=7", "bridges: [{name: '010', vni: 7}]"),
        (Kind::Bridge, None, "name=web", "bridges: [{name: web}]"),
        (
            Kind::VlanLink,
            Some("gw/10.7"),
            "bridge=web",
            "vlanLinks: [{gatewayBridge: gw, vid: 10, innerVid: 7, bridge: web}]",
        ),
        (
            Kind::VlanLink,
            Some("gw/10,12"),
            "bridge=b{vid}",
            "vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: b10}, {gatewayBridge: gw, vid: 12, bridge: b12}]",
        ),
        (
            Kind::StaticMac,
            Some("web/5254.0000.0001"),
            "port=p",
            "staticMacs: [{bridge: web, mac: '52:54:00:00:00:01', port: p}]",
        ),
        (Kind::Failover, Some("site"), "multiplier=5", "failover: {multiplier: 5}"),
    ] {
        assert_eq!(of_kind(kind, name, &texts(arguments)).unwrap(), objects(expected));
    }
}

#[test]
fn create_rejects_invalid_arguments_without_calling_the_daemon() {
    for (kind, name, arguments, words) in [
        (Kind::Bridge, "web", "name=db", "the name gives `name`"),
        (Kind::Bridge, "web", "vin=7", "bridges/web: a bridge has no key `vin`"),
        (Kind::AccessPort, "p1", "", "has no `bridge`"),
        (Kind::VlanLink, "10", "bridge=web", "expected GATEWAY_BRIDGE/VID"),
        (Kind::VlanLink, "gw/20-10", "bridge=web", "ascending range"),
        (Kind::VlanLink, "gw/1-2", "bridge=b{vid*2}", "expected {vid} or {vid+NUMBER}"),
    ] {
        let failure = of_kind(kind, Some(name), &texts(arguments)).unwrap_err();
        assert!(failure.to_string().contains(words), "{failure}");
    }
}

#[test]
fn create_vlans_adds_links_and_missing_bridges() {
    let site = "gatewayBridges: [{name: gw}]\nbridges: [{name: vlan11, vni: 5011}]";
    let site = site::parse("test", site).unwrap();
    let created =
        |arguments| vlans(&site, &VlanRange::in_site("10-11", &site).unwrap(), &texts(arguments));

    let expected = "bridges: [{name: vlan10, vni: 5010, labels: {a: b}}]\nvlanLinks:\n\
        - {gatewayBridge: gw, vid: 10, bridge: vlan10, labels: {a: b}}\n\
        - {gatewayBridge: gw, vid: 11, bridge: vlan11, labels: {a: b}}";
    assert_eq!(created("vni={vid+5000} labels.a=b").unwrap(), objects(expected));
    assert_eq!(created("").unwrap().len(), 3);
    assert_eq!(created("bridge=one join=true").unwrap().len(), 3);
    assert!(created("bridge=one vni={vid}").is_err());
    assert!(created("name=db").unwrap_err().to_string().contains("write bridge=db"));
    // A conflicting vlan11 is included, for the daemon to reject as a duplicate.
    assert_eq!(created("vni={vid}").unwrap().len(), 4);
}
