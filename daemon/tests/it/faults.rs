//! Tests of the daemon's error messages and exit codes when it cannot start.

use std::fs;

use crate::gateway::{Gateway, INTERFACES, SITE, enter_new_namespaces};
use crate::wire::Wire;

const NULL: &str = "[interfaces.eth1]\nkind = \"null\"\n";

#[track_caller]
fn check(gateway: &Gateway, arguments: &[&str], code: i32, words: &[&str]) {
    let (ended, text) = gateway.run(arguments);
    assert_eq!(ended, code, "{text}");
    for word in words {
        assert!(text.contains(word), "no {word:?} in: {text}");
    }
}

#[test]
fn invalid_command_line_exits_with_a_usage_error() {
    let gateway = Gateway::new(NULL);
    check(&gateway, &["--colour"], 2, &["--colour"]);
    check(&gateway, &["-o", "json"], 2, &["--check-host"]);
}

#[test]
fn missing_or_invalid_node_file_error_names_the_file_and_line() {
    let gateway = Gateway::new("[interfaces.eth1]\nkind = \"af_paket\"\n");
    check(&gateway, &[], 5, &["sluice.toml:7", "af_paket"]);

    fs::remove_file(gateway.path("sluice.toml")).unwrap();
    check(&gateway, &[], 3, &["sluice.toml", "--config"]);
}

#[test]
fn invalid_site_file_is_reported_with_its_line_before_opening_devices() {
    let gateway = Gateway::new("[interfaces.eth1]\nkind = \"af_packet\"\n");
    fs::write(gateway.site(), "bridges: [{name: web, colour: red}]\n").unwrap();
    check(&gateway, &[], 5, &["site.yaml:1:", "colour", "^"]);

    fs::write(gateway.site(), [0xff, 0xff]).unwrap();
    check(&gateway, &[], 5, &["site.yaml", "UTF-8"]);

    let members = "{host: gw-a, interface: eth1}, {host: gw-b, interface: eth1}";
    let lag = format!("lags: [{{name: l, members: [{members}]}}]\n");
    let bound = SITE.replace("host: gw-a, interface: eth1", "lag: l");
    let bound = bound.replace("{name: gw-a}", "{name: gw-a}, {name: gw-b}");
    fs::write(gateway.site(), format!("{lag}{bound}")).unwrap();
    check(&gateway, &[], 5, &["trunks/t1", "lag_needs_mlag", "LAG members on one host"]);
}

#[test]
fn failed_host_check_reports_the_problem_and_its_fix() {
    let gateway = Gateway::new(NULL);
    let node = fs::read_to_string(gateway.path("sluice.toml")).unwrap();
    fs::write(gateway.path("sluice.toml"), format!("cores = \"900\"\n{node}")).unwrap();

    check(&gateway, &[], 12, &["sluice.toml", "900", "fix:"]);
    check(&gateway, &["--check-host"], 12, &["900", "fix:", "1 problem"]);
    let (_, text) = gateway.run(&["--check-host", "-o", "json"]);
    let report: serde_json::Value = serde_json::from_str(&text).unwrap();
    let findings = report["findings"].as_array().unwrap();
    assert!(findings.iter().any(|finding| finding["severity"] == "FAIL"), "{report:#}");
}

#[test]
fn check_host_reports_unusable_listeners_and_tls_files() {
    enter_new_namespaces();
    let gateway = Gateway::new(&format!(
        "group = 'no-such-group'\n[api]\nlisten = '192.0.2.1:7443'\n\
         [ovsdb]\nremote = 'ssl:127.0.0.1:6640'\n\
         private_key = '/none/key'\ncertificate = '/none/cert'\nca_cert = '/none/ca'\n{NULL}"
    ));

    let found = ["no group \"no-such-group\"", "the address 192.0.2.1", "cannot use /none/key"];
    check(&gateway, &["--check-host"], 12, &found);
}

#[test]
fn suitable_host_passes_check_host() {
    enter_new_namespaces();
    let _cables = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let gateway = Gateway::new(INTERFACES);

    check(&gateway, &["--check-host"], 0, &["0 problems"]);
}
