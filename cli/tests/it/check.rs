//! Tests of `check -f`, which validates a site document without a daemon.

use crate::golden_files::compare;
use crate::sluice::{command, finish};

const VALID: &str = "\
hosts:
- name: gw-a
bridges:
- name: web
gatewayBridges:
- name: gw
trunks:
- {name: trunk0, gatewayBridge: gw, host: gw-a, interface: eth1}
vlanLinks:
- {gatewayBridge: gw, vid: 10, bridge: web}
accessPorts:
- {name: p1, bridge: web, host: gw-a, interface: vm1}
";

/// Checks `document` in each format. Errors go to stderr in text formats, and to stdout in the others.
#[track_caller]
fn check(name: &str, document: &str, code: i32) {
    for format in ["table", "wide", "name", "json", "yaml"] {
        let mut command = command();
        command.args(["check", "-f", "-", "-o", format]);
        let outcome = finish(command, document);
        assert_eq!(outcome.code, code, "{name} as {format}: {}", outcome.stderr);
        assert!(outcome.stdout.is_empty() || outcome.stderr.is_empty(), "{name} as {format}");
        compare(&format!("{name}.{format}"), &(outcome.stdout + &outcome.stderr));
    }
}

#[test]
fn valid_document_prints_object_counts() {
    check("check-sound", VALID, 0);
}

#[test]
fn empty_or_truncated_document_is_invalid() {
    check("check-empty", "", 5);
    let cases = [
        ("# to be filled in\n", 5, "is empty except for comments"),
        ("hosts: [{name: gw-a}]\nbridges:\n", 5, "looks cut off: it ends in line 2"),
        ("{}\n", 0, "it holds no object"),
    ];
    for (document, code, says) in cases {
        let mut command = command();
        command.args(["check", "-f", "-"]);
        let outcome = finish(command, document);
        assert_eq!(outcome.code, code, "{outcome:?}");
        assert!(outcome.stdout.contains(says) || outcome.stderr.contains(says), "{outcome:?}");
    }
}

#[test]
fn valid_document_with_unbound_trunk_exits_with_12() {
    check("check-problems", &VALID.replace(", host: gw-a, interface: eth1", ""), 12);
}

#[test]
fn native_vlan_hint_does_not_affect_exit_code() {
    check("check-notes", &VALID.replace("eth1}", "eth1, native: 10}"), 0);
}

#[test]
fn all_validation_errors_are_reported_with_locations() {
    let document = VALID
        .replace("vid: 10, bridge: web", "vid: 4095, bridge: web")
        .replace("bridge: web, host", "bridge: wbe, host")
        .replace("gatewayBridge: gw, host", "gatewayBridge: gw, hots");
    check("check-mistakes", &document, 5);
}

#[test]
fn yaml_syntax_error_is_reported_with_location() {
    check("check-syntax", "hosts: [{name: gw-a}\nbridges:\n", 5);
}

#[test]
fn partial_document_is_checked_against_base() {
    let directory = tempfile::tempdir().unwrap();
    let base = directory.path().join("site.yaml");
    std::fs::write(&base, VALID).unwrap();
    let check = |part: &str, with_base: bool| {
        let mut command = command();
        command.args(["check", "-f", "-"]);
        if with_base {
            command.arg("--base").arg(&base);
        }
        finish(command, part)
    };
    let part = "accessPorts: [{name: p2, bridge: web, host: gw-a, interface: vm2}]\n";

    let outcome = check(part, false);
    assert_eq!(outcome.code, 5);
    assert!(outcome.stderr.contains("--base FILE"), "{}", outcome.stderr);
    let outcome = check(part, true);
    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    assert_eq!(outcome.stdout, "stdin is valid: 1 access port\n");
    let outcome = check("bridges: [{name: idle}]\n", true);
    assert_eq!(outcome.code, 12);
    assert!(outcome.stdout.contains("bridges/idle: it has neither"), "{}", outcome.stdout);
    std::fs::write(&base, "hosts: 7\n").unwrap();
    let outcome = check(part, true);
    assert_eq!(outcome.code, 5);
    assert!(outcome.stderr.contains("site.yaml:1:"), "{}", outcome.stderr);
}

#[test]
fn apply_validates_rejected_document_locally_to_show_locations() {
    use crate::server::{Daemon, Mode};

    let daemon = Daemon::start(Mode::Refuse(proto::v1::ErrorReason::SiteInvalid));
    for verb in ["apply", "diff"] {
        let outcome = daemon.run_with(&[verb, "-f", "-"], "hosts: [{nmae: gw-a}]\n");
        assert_eq!(outcome.code, 5);
        assert!(outcome.stderr.contains("stdin:1:"), "{}", outcome.stderr);

        // A reference to an existing object is valid in a document that is merged into the site.
        let part = "accessPorts: [{name: p2, bridge: web, mtu: 9}]\n";
        let outcome = daemon.run_with(&[verb, "-f", "-"], part);
        assert!(outcome.stderr.contains("stdin has one mistake"), "{}", outcome.stderr);
        let outcome = daemon.run_with(&[verb, "-f", "-", "--prune"], part);
        assert!(outcome.stderr.contains("stdin has 2 mistakes"), "{}", outcome.stderr);

        // If the document is valid locally, the daemon's own error is shown.
        let outcome = daemon.run_with(&[verb, "-f", "-"], VALID);
        assert_eq!(outcome.code, 5);
        for part in ["the daemon says why", "3:7: no such bridge", "sluice explain SITE_INVALID"] {
            assert!(outcome.stderr.contains(part), "{part} in {}", outcome.stderr);
        }
    }
}

#[test]
fn site_with_too_many_pairs_of_tunnel_and_bridge_is_invalid() {
    let tunnel = |n| {
        let remote = format!("10.1.{}.{}", n / 200, 1 + n % 200);
        format!("- {{name: hv{n}, zone: dc, remote: {remote}, vnis: all}}\n")
    };
    let document = "\
hosts: [{name: gw-a, vtep: 10.0.0.1}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-a]}]
gatewayBridges: [{name: gw}]
trunks: [{name: t, gatewayBridge: gw, host: gw-a, interface: eth1}]
vlans: [{vid: 1-4000, vni: '{vid+10000}'}]
tunnels:
"
    .to_owned()
        + &(0..300).map(tunnel).collect::<String>();
    let mut command = command();
    command.args(["check", "-f", "-"]);

    let outcome = finish(command, &document);

    assert_eq!(outcome.code, 5, "{}", outcome.stdout);
    assert!(
        outcome.stderr.contains("hosts/gw-a: it cannot run 1208000 ports"),
        "{}",
        outcome.stderr
    );
}
