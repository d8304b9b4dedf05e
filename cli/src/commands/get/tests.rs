use super::*;

/// Returns a function that looks up, by heading, a table cell of the document's only object.
fn cells(document: &str) -> impl Fn(&str) -> String + use<> {
    let object = site::parse_objects("test", document).unwrap().all_objects().remove(0);
    let kind = object.reference().kind;
    let text = table(kind, &[(&object).into()], Format::Wide).text();
    move |heading| {
        let (headings, row) = text.split_once('\n').unwrap();
        row[headings.find(heading).unwrap()..].split("   ").next().unwrap().trim_end().to_owned()
    }
}

/// Asserts that each value is printed as `expected`, and that `expected` parses back to the same value.
#[track_caller]
fn check(document: &str, heading: &str, values: &[(&str, &str)]) {
    let with = |value: &str| document.replace('@', value);
    let read = |value: &str| site::parse_objects("test", &with(value)).unwrap();
    for (written, expected) in values {
        assert_eq!(cells(&with(written))(heading), *expected);
        assert_eq!(read(&format!("'{expected}'")), read(written), "{expected}");
    }
}

#[test]
fn vlan_list_in_table_cell_parses_back_to_the_same_list() {
    let values = [("[]", "none"), ("null", "linked"), ("[10, 20-30]", "10,20-30")];
    check("trunks: [{name: t, gatewayBridge: gw, allowed: @}]", "ALLOWED", &values);
}

#[test]
fn duration_in_table_cell_parses_back_without_rounding() {
    let values = [("300s", "5m"), ("3661s", "3661s"), ("86400s", "24h")];
    check("bridges: [{name: web, ageing: @}]", "AGEING", &values);
    let zone = cells("tunnelZones: [{name: dc, kind: gre, bfd: {interval: 1500ms}}]");
    assert_eq!(zone("BFD"), "1500ms x 3");
}

#[test]
fn table_cells_of_keywords_names_addresses_and_labels_parse_back() {
    let bridge = "bridges: [{name: web, transparent: @}]";
    check(bridge, "TRANSPARENT", &[("true", "yes"), ("false", "no")]);
    check("bridges: [{name: web, admin: @}]", "ADMIN", &[("down", "down")]);
    check("bridges: [{name: web, labels: @}]", "LABELS", &[("{b: 2, a: 1}", "a=1,b=2")]);
    let mode = "stp-transparent";
    check("gatewayBridges: [{name: gw, mode: @}]", "MODE", &[(mode, mode)]);
    check("trunks: [{name: t, gatewayBridge: gw, tpid: @}]", "TPID", &[("0x88a8", "0x88a8")]);
    let zone = |key| format!("tunnelZones: [{{name: dc, kind: vxlan, {key}: @}}]");
    check(&zone("hosts"), "HOSTS", &[("[a, b]", "a,b")]);
    check(&zone("ipVersion"), "IP VERSION", &[("ipv6", "ipv6")]);
    check(&zone("udpChecksum"), "UDP CHECKSUM", &[("zero", "zero")]);
    check(&zone("bfd"), "BFD", &[("off", "off")]);
    check(
        "hosts: [{name: h, vtep: @}]",
        "VTEP",
        &[("[192.0.2.1, 'fd00::1']", "192.0.2.1,fd00::1")],
    );
    let mac = [("52-54-00-AA-00-01", "52:54:00:aa:00:01")];
    check("staticMacs: [{bridge: web, port: p, mac: @}]", "MAC ", &mac);
}

#[test]
fn trunk_table_shows_lag_as_resource_name_and_escapes_description() {
    let trunk = cells(r#"trunks: [{name: t, gatewayBridge: gw, lag: b0, description: "a\nb\e"}]"#);

    assert_eq!(trunk("INTERFACE"), "lags/b0");
    assert_eq!(trunk("DESCRIPTION"), r"a\nb\u{1b}");
}

#[test]
fn access_port_table_shows_guard_and_isolation() {
    let port =
        cells("accessPorts: [{name: p, bridge: web, isolated: true, sourceGuard: 10.0.0.5}]");

    assert_eq!([port("SOURCE GUARD"), port("ISOLATED")], ["10.0.0.5", "yes"]);
}

#[test]
fn object_refused_by_a_host_is_not_shown_as_programmed() {
    let refusing = proto::v1::HostProgress {
        host: "gw-b".to_owned(),
        refusal: "too many bridges".to_owned(),
        ..Default::default()
    };
    let status = ResourceStatus { programmed: true, hosts: vec![refusing], ..Default::default() };

    assert_eq!(programmed(&status), "not on gw-b");
}

#[test]
fn object_of_a_silent_host_is_not_shown_as_programmed() {
    let silent = proto::v1::Condition { reason: "MEMBER_SILENT".to_owned(), ..Default::default() };
    let status =
        ResourceStatus { programmed: true, conditions: vec![silent], ..Default::default() };

    assert_eq!(programmed(&status), "unknown");
}

#[test]
fn rate_limits_in_the_wide_table_parse_back() {
    let rate = BitRate::new(100_000_000).unwrap().to_string();
    let port = "accessPorts: [{name: p, bridge: web, rateLimit: {ingress: @}}]";
    check(port, "INGRESS LIMIT", &[(&rate, &rate)]);
    let link = "vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web, rateLimit: {egress: @}}]";
    check(link, "EGRESS LIMIT", &[(&rate, &rate)]);
}

#[test]
fn filter_is_also_applied_client_side() {
    let text = "accessPorts: [{name: p, bridge: web}, {name: q, bridge: db}]";
    let site = site::parse_objects("test", text).unwrap();
    let filter = Filter::parse(Kind::AccessPort, "bridge=db").unwrap();
    let wanted = Criteria { filter, ..Criteria::default() };

    let passes = site.all_objects().into_iter().map(|port| wanted.matches(&(&port).into()));
    assert!(passes.eq([false, true]));
}
