//! Tests that parsing cost is linear in document size, and that error output is bounded and escaped.

use std::fmt::Write as _;

use super::{accepted, error_locations, parse};
use crate::site::error::COLLECTED_MAX;
use crate::text::needs_escape;

/// Upper bound on the size of twenty displayed errors with full excerpts.
const SHOWN_BYTES_MAX: usize = 16 << 10;

fn refused(text: &str) -> String {
    let shown = parse("site", text).unwrap_err().to_string();
    assert!(shown.len() < SHOWN_BYTES_MAX, "{} bytes", shown.len());
    shown
}

#[test]
fn only_first_twenty_errors_are_shown() {
    let link = |vid| format!(r#"{{"gateway_bridge": "gw", "vid": {vid}, "bridge": "b"}}"#);
    let links: Vec<String> = (1..=4094).map(link).collect();
    let shown = refused(&format!(r#"{{"vlanLinks": [{}]}}"#, links.join(", ")));
    assert_eq!(shown.matches("  help: ").count(), 20);
    assert!(shown.contains("did you mean `gatewayBridge`?"), "{shown}");
    assert!(shown.ends_with("(and 8168 more that are not listed)\n"), "{shown}");
}

#[test]
fn parsing_stops_at_error_limit() {
    let errors =
        parse("site", &format!("bridges: [{}]", "1,".repeat(COLLECTED_MAX + 10))).unwrap_err();
    assert_eq!((errors.len(), errors.is_complete()), (COLLECTED_MAX, false));
    assert!(errors.to_string().contains("and at least 99980 more"));
}

#[test]
fn error_limit_applies_to_aliased_missing_references() {
    let names = (0..500).fold(String::new(), |names, name| names + &format!("b{name},"));
    let mut text =
        format!("tunnels:\n- {{name: t, zone: z, remote: 10.1.0.0, bridges: &all [{names}]}}\n");
    for tunnel in 0..250 {
        writeln!(text, "- {{name: t{tunnel}, zone: z, remote: 10.0.0.{tunnel}, bridges: *all}}")
            .unwrap();
    }
    let errors = parse("site", &text).unwrap_err();
    assert!(errors.len() <= COLLECTED_MAX && !errors.is_complete());
}

#[test]
fn huge_values_are_truncated_in_errors() {
    let huge = "x".repeat(20_000);
    for object in [
        "bridges: [{name: @}]",
        "bridges: [{name: a, vni: @, ageing: @, admin: @, transparent: @}]",
        "trunks: [{name: t, gatewayBridge: g, allowed: @, tpid: @}]",
        "staticMacs: [{mac: @}]",
        "hosts: [{name: h, vtep: @, underlay: [{addresses: @}], routes: [{to: @}]}]",
        "tunnelZones: [{name: z, kind: gre, bfd: @}]",
        "? @\n: 1",
    ] {
        assert!(refused(&object.replace('@', &huge)).contains("... (20000 bytes)"), "{object}");
    }
}

#[test]
fn exceeded_document_limit_is_named_in_error() {
    let mut bomb = "a0: &a0 [x, x, x, x, x, x, x, x, x]\n".to_owned();
    let mut chain = "a0: &a0 []\n".to_owned();
    for level in 1..100 {
        let alias = format!("*a{},", level - 1);
        writeln!(bomb, "a{level}: &a{level} [{}]", alias.repeat(9)).unwrap();
        writeln!(chain, "a{level}: &a{level} [{alias}]").unwrap();
    }
    let aliased = format!("a: &a [{}]\nb: [{}]", "x".repeat(100_000), "*a,".repeat(900));
    let key = "k".repeat(10_240);
    let table = [
        ("[".repeat(100_000), "nested more than 64 deep"),
        ("{\"a\":".repeat(100_000), "nested more than 64 deep"),
        ("- ".repeat(100_000), "nested more than 64 deep"),
        (chain, "nested more than 64 deep"),
        (bomb, "more than 4000000 values"),
        (format!("[{}]", "1,".repeat(1_000_001)), "more than 1000000 items"),
        (aliased, "more than 32 MiB of text"),
        (format!("{key}: 1"), "longer than 1024 bytes"),
        (format!("bridges:\n- name: a\n  {key}: 1"), "longer than 1024 bytes"),
        (format!("{{{key}: 1}}"), "longer than 1024 bytes"),
    ];
    for (text, limit) in table {
        let shown = refused(&text);
        assert!(shown.contains(limit) && shown.contains("[document_limit]"), "{shown}");
    }
    let nested = |depth| error_locations(&("[".repeat(depth) + &"]".repeat(depth)));
    assert_eq!([nested(64), nested(65)], [["1:1 value"], ["1:65 document_limit"]]);
}

fn ports_like_the_first(storm_control: &str) -> String {
    let mut text = format!(
        "bridges: [{{name: &web web}}]\naccessPorts:\n\
         - &port {{name: p0, bridge: *web, stormControl: &storm {storm_control}}}\n"
    );
    for port in 1..=6000 {
        writeln!(text, "- {{<<: *port, name: m{port}}}").unwrap();
        writeln!(text, "- {{name: a{port}, bridge: *web, stormControl: *storm}}").unwrap();
    }
    text
}

#[test]
fn yaml_anchor_can_be_reused_by_thousands_of_objects() {
    let ports = accepted(&ports_like_the_first("{broadcast: 7}")).access_ports;
    assert_eq!(ports.len(), 12_001);
    let rates = ports.values().map(|port| port.storm_control.port.broadcast.unwrap());
    assert!(rates.into_iter().all(|rate| rate.frames_per_second == 7));
}

#[test]
fn error_in_reused_yaml_anchor_is_reported_once() {
    assert_eq!(error_locations(&ports_like_the_first("{broadcats: 7}")), ["3:56 unknown_key"]);
}

#[test]
fn errors_escape_terminal_control_characters() {
    for text in [
        r#""k\e[31m\nx": 1"#,
        r#"bridges: [{name: "a\e[2J", "\u202ex": 1}]"#,
        r#"{"\e": 1, "\e": 2}"#,
        "bridges: [{name: \u{202e}bew}] # \u{2066}",
        "a: \u{1b}[31m",
    ] {
        let shown = parse("si\u{1b}te", text).unwrap_err().to_string();
        assert!(!shown.replace('\n', "").contains(needs_escape), "{shown:?}");
    }
    assert!(refused(r#""k\e[31m\nx": 1"#).contains(r"has no key `k\u{1b}[31m\nx`"));
}
