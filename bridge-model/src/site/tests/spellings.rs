//! Tests that common spelling variants parse like the canonical form, or give an error that names the cause.

use super::{WHOLE, accepted, error_locations, parse};

/// A site in which one object of `kind` has the extra keys `part`.
fn site(kind: &str, part: &str) -> String {
    let object = match kind {
        "trunks" => "name: t, gatewayBridge: g",
        "accessPorts" => "name: p, bridge: b",
        "staticMacs" => "bridge: b, port: q",
        "tunnelZones" => "name: z, kind: vxlan",
        _ => "name: x",
    };
    format!(
        "hosts: [{{name: h, vtep: 192.0.2.1}}, {{name: i, vtep: 192.0.2.2}}]\nbridges: [{{name: b}}]\n\
         gatewayBridges: [{{name: g}}]\naccessPorts: [{{name: q, bridge: b}}]\n\
         ---\n{kind}: [{{{object}, {part}}}]\n"
    )
}

#[test]
fn alternative_spellings_parse_like_canonical_form() {
    let unlimited =
        "stormControl: {broadcast: unlimited, multicast: unlimited, unknownUnicast: unlimited}";
    let table: &[(&str, &str, &[&str])] = &[
        ("trunks", r#"allowed: [10, "20-30"]"#, &[r#"allowed: "10,20-30""#, "allowed: [10 20-30]"]),
        ("trunks", "allowed: [10]", &["allowed: 10"]),
        ("trunks", "allowed: []", &["allowed: none", "allowed: None"]),
        ("trunks", "", &["allowed: all", "allowed: [ALL]", "allowed: linked", "tpid: 8100"]),
        ("trunks", "", &["native: none", "native: None", "nativeEgress: none", "macLimit: none"]),
        ("bridges", "", &["vni: none"]),
        ("trunks", "tpid: 0x88a8", &["tpid: 88A8", "tpid: 34984", "tpid: 802.1ad"]),
        ("trunks", unlimited, &["stormControl: unlimited", "stormControl: Off"]),
        ("accessPorts", unlimited, &["stormControl: Unlimited"]),
        (
            "accessPorts",
            "",
            &["rateLimit: unlimited", "rateLimit: none", "rateLimit: {egress: off}"],
        ),
        ("accessPorts", "rateLimit: {ingress: 1G, egress: 1G}", &["rateLimit: 1000 Mbps"]),
        ("accessPorts", "", &["sourceGuard: off", "sourceGuard: none", "isolated: no"]),
        (
            "accessPorts",
            "sourceGuard: {addresses: [10.0.0.5, 'fd00::/64'], dhcpServer: false}",
            &["sourceGuard: ['FD00::/64', 10.0.0.5/32]", "sourceGuard: '10.0.0.5, fd00::/64'"],
        ),
        ("accessPorts", "sourceGuard: [0.0.0.0/0, '::/0']", &["sourceGuard: any"]),
        ("staticMacs", "mac: 52:54:00:11:22:33", &["mac: 5254.0011.2233", "mac: 525400112233"]),
        ("bridges", "mssClamp: true", &["mssClamp: True", "mssClamp: yes", "mssClamp: 'on'"]),
        ("bridges", "admin: down", &["admin: Down"]),
        ("bridges", "ageing: 90s", &["ageing: 90", "ageing: 1m30s", "ageing: 1.5 min"]),
        ("bridges", "macLimit: 1000000", &["macLimit: 1_000_000", "macLimit: 1e+06"]),
        ("gatewayBridges", "mode: stp-transparent", &["mode: STP_TRANSPARENT"]),
        ("hosts", "vtep: [192.0.2.9, '2001:db8::9']", &["vtep: '192.0.2.9,2001:DB8::9'"]),
        ("tunnelZones", "hosts: [h, i]", &["hosts: 'h, i'"]),
        ("tunnelZones", "fragmentation: off", &["fragmentation: false", "fragmentation: OFF"]),
        ("tunnelZones", "ipVersion: ipv4, dscp: copy", &["ipVersion: 4, dscp: COPY"]),
        ("tunnelZones", "bfd: off", &["bfd: False", "bfd: disabled"]),
        ("tunnelZones", "bfd: {}", &["bfd: on", "bfd: {interval: 0.1s}"]),
    ];
    for (kind, clean, typed) in table {
        for typed in *typed {
            assert_eq!(accepted(&site(kind, typed)), accepted(&site(kind, clean)), "{typed}");
        }
    }
}

#[test]
fn ambiguous_or_invalid_input_is_refused_with_cause() {
    let table = [
        (site("trunks", "allowed: ''"), "write `all` or `none`"),
        (site("trunks", "allowed: 10,20-30"), "put quotes around a list"),
        (site("trunks", "allowed: [all, 10]"), "`all` cannot be one item"),
        (site("trunks", "tpid: 9100"), r#""9100" is not a tag protocol identifier"#),
        (site("accessPorts", "rateLimit: 100MB"), "reads as bytes"),
        (site("accessPorts", "rateLimit: {ingress: 100}"), "100 has no unit"),
        (site("accessPorts", "rateLimit: {in: 1G}"), "ingress"),
        (site("accessPorts", "sourceGuard: 10.0.0.5/24"), "10.0.0.5/24 has host bits"),
        (site("accessPorts", "sourceGuard: true"), "is not an IP address or a prefix"),
        (site("accessPorts", "sourceGuard: {dhcpServer: true}"), "has no `addresses`"),
        (site("bridges", "ageing: 10.5s"), "not a whole number of seconds"),
        (site("bridges", "macLimit: 1.000"), r#""1.000" is not a number"#),
        (site("tunnelZones", "bfd: {interval: 50}"), "50 has no unit"),
        ("bridges: [{name: Ethernet1/1}]".to_owned(), "write Ethernet1-1;"),
        ("bridges:\n\t- name: a".to_owned(), "indent with spaces"),
        ("bridges: [{name: {{ name }}}]".to_owned(), "render it first"),
        ("```yaml\nbridges: []\n```\n".to_owned(), "code fence of Markdown"),
        ("bridges:\n- name:\u{a0}a\n  vni: 1".to_owned(), "no-break space"),
        ("bridges:\n- name:\u{a0}a".to_owned(), "no-break space"),
        ("bridges:\n- name: a\n\u{a0}\u{a0}vni: 1".to_owned(), "no-break space"),
        ("bridges: [{name: grün}]".to_owned(), "ASCII letters"),
        ("bridges: &a [*a]".to_owned(), "inside the value that it refers to"),
        ("bridges: [{name: a}]\n\0\0\0".to_owned(), "\\u{0}"),
    ];
    for (text, cause) in table {
        let errors = parse("site", &text).unwrap_err().to_string();
        assert!(errors.contains(cause), "{text}\n{errors}");
    }
}

#[test]
fn json_comment_is_reported_at_its_location() {
    for (text, location) in [
        ("// site\n{\"bridges\": [\n{\"name\": \"db\"}]}", "1:1 syntax"),
        ("{\"bridges\": [\n{\"name\": \"db\"} /* a */\n]}", "2:16 syntax"),
        ("{ // a\n\"bridges\": []}", "1:3 syntax"),
    ] {
        assert_eq!(error_locations(text), [location], "{text}");
        assert!(parse("site", text).unwrap_err().to_string().contains("no comments with //"));
    }
}

#[test]
fn line_ends_and_a_byte_order_mark_change_nothing() {
    for text in [WHOLE.replace('\n', "\r\n"), WHOLE.replace('\n', "\r"), format!("\u{feff}{WHOLE}")]
    {
        assert_eq!(accepted(&text), accepted(WHOLE));
    }
    let errors = parse("site", "\u{feff}# é\r\nbridge: []\r\n").unwrap_err().to_string();
    assert!(errors.contains("\n2 | bridge: []\n  | ^^^^^^\n"), "{errors}");
}

#[test]
fn multiple_yaml_documents_merge_into_one_site() {
    let text = "---\naccessPorts: [{name: p, bridge: b}]\n---\n---\nbridges: [{name: a}]\n...\n\
                ---\nbridges: [{name: b}]\n---\n";
    let clean = "bridges: [{name: a}, {name: b}]\naccessPorts: [{name: p, bridge: b}]";
    assert_eq!(accepted(text), accepted(clean));
    assert_eq!(
        error_locations("bridges: [{name: a}]\n---\nbridges: [{name: a}]"),
        ["3:12 duplicate"]
    );
    assert_eq!(error_locations("failover: {}\n---\nfailover: {}"), ["3:11 duplicate"]);
}

#[test]
fn yaml_merge_prefers_own_keys_then_earlier_sources() {
    let text = "bridges:\n- &a {name: a, ageing: 10s}\n- &b {name: b, ageing: 20s, macLimit: 2}\n\
                - {<<: [*a, *b], name: c}";
    let clean = accepted("bridges: [{name: c, ageing: 10s, macLimit: 2}]");
    assert_eq!(accepted(text).bridges["c"], clean.bridges["c"]);
}

#[test]
fn standard_yaml_tags_are_honoured() {
    let text =
        "bridges: [{name: !!str null, vni: !!null x}, {name: !!binary d2Vi}, {name: ! NULL}]";
    assert_eq!(accepted(text), accepted("bridges: [{name: 'null'}, {name: web}, {name: 'NULL'}]"));
}
