//! Tests of the requests that the CLI sends to the daemon.

use crate::server::{Daemon, Mode, REPLAYED_ID};

#[track_caller]
fn requests_of(arguments: &[&str]) -> String {
    let daemon = Daemon::start(Mode::Healthy);
    let outcome = daemon.run_with(arguments, "hosts: []\n");
    assert!(outcome.stderr.is_empty(), "{}", outcome.stderr);
    daemon.requests().join("\n")
}

#[test]
fn owner_or_limit_is_not_sent_to_a_daemon_that_would_ignore_it() {
    for command in [
        "apply --prune --owner ci -f -",
        "delete bridges/web --owner ci",
        "rollback 3 --owner ci",
        "cluster token --api provisioner --vids 100-199",
    ] {
        let daemon = Daemon::start(Mode::Healthy);

        let outcome = daemon.run_with(&command.split(' ').collect::<Vec<_>>(), "hosts: []\n");

        assert!(outcome.stderr.contains("knows neither owners nor limits"), "{}", outcome.stderr);
        assert!(
            daemon.requests().iter().all(|request| request.contains("GetCluster")),
            "{command}"
        );
    }
}

#[test]
fn timed_rollback_is_not_sent_to_a_daemon_that_would_ignore_the_timer() {
    let daemon = Daemon::start(Mode::Healthy);

    let outcome = daemon.run(&["rollback", "41", "--confirm", "5m"]);

    assert!(outcome.stderr.contains("takes no --confirm"), "{}", outcome.stderr);
    assert!(daemon.requests().iter().all(|request| request.contains("validate_only: true")));
}

#[test]
fn every_filter_of_fdb_show_reaches_the_daemon() {
    let requests = requests_of(&[
        "fdb",
        "show",
        "--bridge",
        "web",
        "--port",
        "p1",
        "--mac",
        "52:54:00:AA:00:01",
        "--vid",
        "10",
        "--static",
    ]);

    for part in ["\"web\"", "\"p1\"", "\"52:54:00:aa:00:01\"", "vid: Some(10)", "origin: Static"] {
        assert!(requests.contains(part), "{part} in {requests}");
    }
}

#[test]
fn fdb_flush_sends_exactly_one_scope() {
    for (arguments, scope) in [
        (vec!["--all"], "All(AllScope)"),
        (vec!["--bridge", "web"], "Bridge(\"web\")"),
        (vec!["--port", "p1"], "Port(\"p1\")"),
        (
            vec!["--gateway-bridge", "gw"],
            "GatewayBridgeScope { gateway_bridge: \"gw\", vid: None }",
        ),
        (vec!["--gateway-bridge", "gw", "--vid", "10"], "vid: Some(10)"),
    ] {
        let all: Vec<&str> = ["fdb", "flush"].into_iter().chain(arguments).collect();
        let requests = requests_of(&all);
        assert!(requests.contains(scope), "{scope} in {requests}");
    }
}

#[test]
fn apply_sends_the_displayed_plans_revision_as_expected_revision() {
    let daemon = Daemon::start(Mode::Healthy);

    let outcome = daemon.run_with(&["apply", "-f", "-", "--prune"], "hosts: []\n");

    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    let requests = daemon.requests();
    assert_eq!(requests.len(), 2);
    assert!(requests[0].contains("validate_only: true, expected_revision: 0"), "{}", requests[0]);
    assert!(requests[1].contains("validate_only: false, expected_revision: 57"), "{}", requests[1]);
    assert!(requests.iter().all(|request| request.contains("prune: true")));
    assert!(!requests[1].contains("request_id: \"\""), "{}", requests[1]);
}

#[test]
fn dry_run_and_diff_only_validate() {
    for arguments in [["apply", "-f", "-", "--dry-run"].as_slice(), &["diff", "-f", "-"]] {
        let requests = requests_of(arguments);
        assert_eq!(requests.lines().count(), 1);
        assert!(requests.contains("validate_only: true"), "{requests}");
    }
}

#[test]
fn a_diff_warns_of_an_empty_document_that_apply_would_refuse() {
    let daemon = Daemon::start(Mode::Healthy);
    let pruned = ["diff", "-f", "-", "--prune"];

    let whole = daemon.run_with(&pruned, "hosts: []\n");
    let merged = daemon.run_with(&["diff", "-f", "-"], "\n");
    // For this document the canned daemon finds no differences, as for an empty site.
    let harmless = daemon.run_with(&pruned, "");

    assert_eq!([&whole.stderr, &merged.stderr, &harmless.stderr], [""; 3]);
    for document in ["\n", "# nothing\n"] {
        let outcome = daemon.run_with(&pruned, document);
        assert!(outcome.stderr.starts_with("warning: "), "{}", outcome.stderr);
        assert!(outcome.stderr.contains("`sluice apply --prune` refuses it"), "{}", outcome.stderr);
        assert_eq!((outcome.code, &outcome.stdout), (whole.code, &whole.stdout));
    }
}

#[test]
fn apply_sends_expected_revision_and_request_id() {
    let requests =
        requests_of(&["apply", "-f", "-", "--expected-revision", "41", "--request-id", "change-7"]);

    assert!(
        requests.lines().all(|request| request.contains("expected_revision: 41")),
        "{requests}"
    );
    assert!(requests.contains("request_id: \"change-7\""), "{requests}");
}

#[test]
fn replayed_request_id_is_reported_as_no_change() {
    let daemon = Daemon::start(Mode::Healthy);

    let arguments = ["apply", "-f", "-", "--request-id", REPLAYED_ID];
    let outcome = daemon.run_with(&arguments, "hosts: []\n");

    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    let expected =
        "nothing was changed: a request with this id was already answered, at revision 34";
    assert!(outcome.stdout.contains(expected), "{}", outcome.stdout);
}

#[test]
fn delete_applies_selector_even_if_daemon_ignores_it() {
    let deleted = |selector| {
        let requests = requests_of(&["delete", "bridges", "-l", selector]);
        requests.lines().last().unwrap().to_owned()
    };

    let netops = deleted("owner=netops");
    assert!(netops.contains("name: \"bridges/web\", etag: \"41\""), "{netops}");
    assert!(deleted("owner=nobody").contains("steps: []"));
}

#[test]
fn drops_sends_reason_and_port_filters() {
    let requests = requests_of(&["drops", "vlan_unknown", "--port", "trunk0", "--all"]);

    let first = requests.lines().next().unwrap_or_default();
    assert!(
        first.contains("reason: \"vlan_unknown\", port: \"trunk0\", with_zero: true"),
        "{first}"
    );
}

#[test]
fn wait_polls_until_programmed() {
    let daemon = Daemon::start(Mode::Slow { requests: 3 });

    let outcome = daemon.run(&["wait", "--for=programmed", "vlanLinks/gw/10"]);

    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    assert_eq!(daemon.requests().len(), 4);
}
