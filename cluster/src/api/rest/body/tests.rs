use proto::v1;
use serde_json::{Value, json};

use super::{OBJECTS_MAX, body};

fn read(written: &Value) -> v1::Resource {
    body(written.to_string().as_bytes()).unwrap_or_else(|bad| panic!("{written}: {bad:?}"))
}

fn refusal(written: &str) -> String {
    let bad = body::<v1::Resource>(written.as_bytes()).unwrap_err();
    format!("{}: {}", bad.field, bad.description)
}

#[test]
fn site_file_notation_parses_like_proto3_json() {
    let ranges = json!([{ "first": 10, "last": 10 }, { "first": 20, "last": 30 }]);
    let listed = json!({ "allowed": ranges, "allowedNone": false });
    let unlimited = json!({ "unlimited": true });
    let table = [
        ("bridge", json!({ "ageing": "5m" }), json!({ "ageing": "300s" })),
        ("bridge", json!({ "ageing": 300 }), json!({ "ageing": "300s" })),
        ("bridge", json!({ "admin": "Down" }), json!({ "admin": "ADMIN_STATE_DOWN" })),
        (
            "bridge",
            json!({ "mss_clamp": "True", "vni": "0x10" }),
            json!({ "mssClamp": true, "vni": 16 }),
        ),
        ("gatewayBridge", json!({ "mode": "stp-transparent" }), json!({ "mode": 2 })),
        (
            "tunnelZone",
            json!({ "kind": "kind_gre", "dscp": 46 }),
            json!({ "kind": "KIND_GRE", "dscp": "46" }),
        ),
        ("host", json!({ "vtep": "192.0.2.1" }), json!({ "vtep": ["192.0.2.1"] })),
        ("trunk", json!({ "allowed": "10,20-30" }), listed.clone()),
        ("trunk", json!({ "allowed": [10, "20-30"] }), listed),
        ("trunk", json!({ "allowed": "none" }), json!({ "allowedNone": true })),
        ("trunk", json!({ "allowed": "all" }), json!({ "allowedNone": false })),
        ("trunk", json!({ "allowed": [] }), json!({})),
        ("trunk", json!({ "tpid": "88a8" }), json!({ "tpid": 0x88a8 })),
        (
            "vlanLink",
            json!({ "rateLimit": "64 kbit/s" }),
            json!({ "rateLimit": { "ingress": "64000", "egress": 64_000 } }),
        ),
        (
            "vlanLink",
            json!({ "sourceGuard": "10.0.0.5" }),
            json!({ "sourceGuard": { "addresses": ["10.0.0.5"] } }),
        ),
        (
            "accessPort",
            json!({ "rateLimit": { "ingress": "2.5G", "egress": "unlimited" } }),
            json!({ "rateLimit": { "ingress": "2500000000" } }),
        ),
        (
            "accessPort",
            json!({ "stormControl": { "broadcast": 5, "multicast": "unlimited" } }),
            json!({ "stormControl": { "broadcast": { "framesPerSecond": 5 }, "multicast": unlimited } }),
        ),
    ];
    for (kind, typed, strict) in table {
        let strict = json!({ kind: strict });
        let expected: v1::Resource = serde_json::from_value(strict.clone()).unwrap();
        assert_eq!(read(&json!({ kind: typed })), expected, "{typed}");
        assert_eq!(read(&strict), expected);
        assert_eq!(read(&serde_json::to_value(&expected).unwrap()), expected);
    }
}

#[test]
fn a_body_may_be_utf_16_with_a_byte_order_mark() {
    let bytes: Vec<u8> =
        "\u{feff}{\"name\": \"a\"}".encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(body::<v1::Resource>(&bytes).unwrap().name, "a");
}

#[test]
fn body_errors_are_short_escaped_and_name_field_and_cause() {
    let huge = "x".repeat(100_000);
    let table = [
        (
            r#"{"bridge": {"admin": "off"}}"#.to_owned(),
            r#"bridge.admin: "off" is not one of ADMIN_STATE_UP"#,
        ),
        (r#"{"bridge": {"vni": 1, "vni": 2}}"#.to_owned(), r#"key "vni" is given twice"#),
        (
            r#"{"trunk": {"allowed": "10,5000"}}"#.to_owned(),
            r#"trunk.allowed: "5000" is not a VLAN id"#,
        ),
        (r#"{"trunk": {"allowed": "all", "allowedNone": true}}"#.to_owned(), "contradicts"),
        (r#"{"k\u001b\n": 1}"#.to_owned(), r"k\u{1b}\n: not known here"),
        (format!(r#"{{"{huge}": 1}}"#), "... (100000 bytes)"),
        (
            format!(r#"{{"bridge": {{"ageing": "{huge}"}}}}"#),
            "... (100000 bytes) is not a duration",
        ),
        ("[".repeat(100_000), "nested more than 64 deep"),
        (format!("[{}0]", "{},".repeat(OBJECTS_MAX + 1)), "at most 400000 JSON objects"),
        (format!("[{}0]", "0,".repeat(2_000_000)), "at most 2000000 JSON values"),
    ];
    for (written, cause) in table {
        let refusal = refusal(&written);
        assert!(refusal.contains(cause) && refusal.len() < 400, "{refusal}");
    }
}
