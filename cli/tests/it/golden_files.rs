//! Every command in every format against the files in `golden/`.
//!
//! After an intended change: `SNAPSHOTS=overwrite cargo test -p cli`, then read the diff.

use std::collections::HashSet;

use snapbox::{Data, assert_data_eq};

use crate::server::{Daemon, Mode};
use crate::sluice::{command, finish};

/// Runs `arguments` in each format and compares stdout with `golden/NAME.FORMAT`.
#[track_caller]
pub(crate) fn check(mood: Mode, name: &str, arguments: &[&str], code: i32) {
    let daemon = Daemon::start(mood.clone());
    let mut table = String::new();
    let mut values: Vec<serde_json::Value> = Vec::new();
    for format in ["table", "wide", "name", "json", "yaml"] {
        let mut all = arguments.to_vec();
        all.extend(["-o", format]);
        let outcome = daemon.run_with(&all, "hosts: []\n");
        assert_eq!(outcome.code, code, "{name} as {format}: {}", outcome.stderr);
        assert_eq!(outcome.stderr, "", "{name} as {format}");
        compare(&format!("{name}.{format}"), &outcome.stdout);
        match format {
            "json" => values.push(serde_json::from_str(&outcome.stdout).unwrap()),
            "yaml" => values.push(serde_saphyr::from_str(&outcome.stdout).unwrap()),
            "table" => table = outcome.stdout,
            _ => {}
        }
    }
    assert_eq!(values[0], values[1], "{name}: JSON and YAML differ");
    if table.lines().any(|line| line.chars().count() > 80) {
        check_narrow(mood, name, arguments, &table);
    }
}

/// Checks that at 80 columns every line fits and no word of the `whole` output is cut, and compares the result with
/// `golden/NAME.narrow`.
#[track_caller]
fn check_narrow(mood: Mode, name: &str, arguments: &[&str], whole: &str) {
    let daemon = Daemon::start(mood);
    let mut command = command();
    command.env("SLUICE_ENDPOINTS", format!("unix:{}", daemon.socket().display()));
    command.env("SLUICE_WIDTH", "80").args(arguments);
    let narrow = finish(command, "hosts: []\n").stdout;
    for line in narrow.lines() {
        assert!(line.chars().count() <= 80 || !line.trim().contains(' '), "{name}: {line}");
    }
    let (whole_words, narrow_words) = (words(whole), words(&narrow));
    // The heading of an empty column may go with it, and optional columns go with a note.
    let is_value = |word: &&&str| word.contains(|c: char| c.is_lowercase() || c.is_numeric());
    let lost = whole_words.difference(&narrow_words).find(is_value);
    assert!(lost.is_none() || narrow.contains("\n-o wide adds "), "{name} lacks {lost:?}");
    compare(&format!("{name}.narrow"), &narrow);
}

fn words(text: &str) -> HashSet<&str> {
    let words = text.split([' ', '\n', ',']).map(|word| word.trim_end_matches(':'));
    words.filter(|word| !word.is_empty()).collect()
}

#[track_caller]
pub(crate) fn compare(file: &str, actual: &str) {
    let path = format!("{}/tests/it/golden/{file}", env!("CARGO_MANIFEST_DIR"));
    let expected = Data::read_from(path.as_ref(), Some(snapbox::data::DataFormat::Text));
    let actual = actual.replace(env!("CARGO_PKG_VERSION"), "RELEASE");
    // YAML quotes the version of a release, but not one that ends in `-dev`.
    let actual = actual.replace("version: \"RELEASE\"", "version: RELEASE");
    assert_data_eq!(Data::text(actual), expected.raw());
}

#[test]
fn degraded_status_lists_worst_condition_first_and_exits_with_12() {
    check(Mode::Degraded, "status", &["status"], 12);
}

#[test]
fn healthy_status_exits_with_0() {
    check(Mode::Healthy, "status-sound", &["status"], 0);
}

#[test]
fn get_lists_every_kind() {
    for kind in [
        "hosts",
        "bridges",
        "gatewayBridges",
        "trunks",
        "vlanLinks",
        "accessPorts",
        "lags",
        "staticMacs",
        "tunnelZones",
        "tunnels",
    ] {
        check(Mode::Healthy, &format!("get-{kind}"), &["get", kind], 0);
    }
}

#[test]
fn get_vlans_and_lldp_detail_match_golden_files() {
    check(Mode::Healthy, "get-vlans", &["get", "vlans"], 0);
    check(Mode::Healthy, "lldp-detail", &["lldp", "trunk0", "--detail"], 0);
}

#[test]
fn get_shows_one_object() {
    check(Mode::Healthy, "get-one", &["get", "trunk", "trunk0"], 0);
}

#[test]
fn describe_lists_referring_objects() {
    check(Mode::Healthy, "describe-bridge", &["describe", "bridges/web"], 0);
    check(Mode::Healthy, "describe-trunk", &["describe", "trunk", "trunk1"], 0);
    check(Mode::Healthy, "describe-port", &["describe", "trunks/trunk0"], 0);
    check(Mode::Healthy, "describe-gateway", &["describe", "gw/gw"], 0);
    check(Mode::Healthy, "describe-host", &["describe", "hosts/gw-a"], 0);
    check(Mode::Healthy, "describe-zone", &["describe", "tunnelZones/fabric"], 0);
    check(Mode::Healthy, "describe-tunnel", &["describe", "tunnels/far"], 0);
}

#[test]
fn fdb_show_fetches_all_pages() {
    check(Mode::Healthy, "fdb-show", &["fdb", "show"], 0);
}

#[test]
fn fdb_add_del_and_flush_report_their_changes() {
    let add =
        ["fdb", "add", "52:54:00:00:00:01", "--bridge", "web", "--port", "trunk0", "--vid", "10"];
    check(Mode::Healthy, "fdb-add", &add, 0);
    let del = ["fdb", "del", "52:54:00:00:00:01", "--bridge", "web"];
    check(Mode::Healthy, "fdb-del", &del, 0);
    let missing = ["fdb", "del", "52:54:00:00:00:01", "--bridge", "web", "--allow-missing"];
    check(Mode::Healthy, "fdb-del-missing", &missing, 0);
    let flush = ["fdb", "flush", "--gateway-bridge", "gw", "--vid", "10"];
    check(Mode::Healthy, "fdb-flush", &flush, 0);
}

#[test]
fn ports_show_counters() {
    check(Mode::Healthy, "ports", &["ports"], 0);
    check(Mode::Healthy, "ports-vlans", &["ports", "--vlans"], 0);
    check(Mode::Healthy, "ports-interfaces", &["ports", "--interfaces"], 0);
    check(Mode::Healthy, "ports-neighbors", &["ports", "--neighbors"], 0);
}

#[test]
fn tunnels_shows_next_hops_and_state_of_each_peer() {
    check(Mode::Healthy, "tunnels", &["tunnels"], 0);
    check(Mode::Healthy, "tunnels-one", &["tunnels", "cn-2"], 0);
}

#[test]
fn underlay_shows_links_and_neighbours() {
    check(Mode::Healthy, "underlay", &["underlay"], 0);
}

#[test]
fn drops_shows_sample_frames_and_accounting_line() {
    check(Mode::Degraded, "drops", &["drops"], 0);
    check(Mode::Healthy, "drops-none", &["drops"], 0);
    check(Mode::Healthy, "drops-accounting", &["drops", "--accounting"], 0);
}

#[test]
fn unbalanced_frame_accounting_exits_with_12() {
    check(Mode::Unbalanced, "drops-unbalanced", &["drops", "--accounting"], 12);
}

#[test]
fn apply_shows_the_plan_then_the_revision() {
    check(Mode::Healthy, "apply", &["apply", "-f", "-"], 0);
    check(Mode::Healthy, "apply-dry-run", &["apply", "-f", "-", "--dry-run"], 0);
}

#[test]
fn apply_without_differences_changes_nothing() {
    check(Mode::Healthy, "apply-none", &["apply", "-f", "/dev/null"], 0);
}

#[test]
fn diff_exits_with_10_on_differences() {
    check(Mode::Healthy, "diff", &["diff", "-f", "-"], 10);
    check(Mode::Healthy, "diff-none", &["diff", "-f", "/dev/null"], 0);
}

#[test]
fn export_prints_the_site_document() {
    check(Mode::Healthy, "export", &["export"], 0);
}

#[test]
fn wait_succeeds_when_programmed() {
    check(Mode::Healthy, "wait-object", &["wait", "--for=programmed", "vlanLinks/gw/10"], 0);
    check(Mode::Healthy, "wait-site", &["wait", "--for", "programmed"], 0);
}

#[test]
fn version_shows_cli_and_daemon_versions() {
    check(Mode::Healthy, "version", &["version"], 0);
}

#[test]
fn cluster_status_shows_missing_members_and_exits_with_12() {
    check(Mode::Healthy, "cluster-status", &["cluster", "status"], 0);
    check(Mode::Degraded, "cluster-status-degraded", &["cluster", "status"], 12);
}

#[test]
fn membership_drain_and_drill_output_matches_golden_files() {
    check(Mode::Healthy, "cluster-init", &["cluster", "init"], 0);
    check(Mode::Healthy, "cluster-token", &["cluster", "token", "--join", "gateway"], 0);
    check(Mode::Healthy, "cluster-join", &["cluster", "join", "sluice1.x"], 0);
    check(Mode::Healthy, "cluster-remove", &["cluster", "remove", "gw-b", "--yes"], 0);
    check(Mode::Healthy, "cluster-transfer", &["cluster", "transfer-leader"], 0);
    check(Mode::Healthy, "drain", &["drain", "gw-b"], 0);
    check(Mode::Degraded, "drain-unfinished", &["drain", "gw-b"], 7);
    check(Mode::Healthy, "undrain", &["undrain", "gw-b"], 0);
    check(Mode::Healthy, "drill", &["drill", "failover", "gw-a", "--yes"], 0);
    check(Mode::Healthy, "cluster-revoke", &["cluster", "revoke-token", "gw-c"], 0);
}

#[test]
fn cluster_hash_mismatch_exits_with_12() {
    check(Mode::Healthy, "cluster-hash", &["cluster", "hash"], 0);
    check(Mode::Degraded, "cluster-hash-different", &["cluster", "hash"], 12);
}

#[test]
fn history_rollback_confirm_and_delete_match_golden_files() {
    check(Mode::Healthy, "history", &["history"], 0);
    check(Mode::Healthy, "rollback", &["rollback", "41"], 0);
    check(Mode::Healthy, "rollback-dry-run", &["rollback", "41", "--dry-run"], 0);
    check(Mode::Healthy, "confirm", &["confirm"], 0);
    check(Mode::Healthy, "delete", &["delete", "bridges/db"], 0);
}
