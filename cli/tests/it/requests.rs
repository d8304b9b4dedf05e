//! What the program asks the daemon for.

use crate::server::{Daemon, MADE_BEFORE, Mood};

#[track_caller]
fn asked(arguments: &[&str]) -> String {
    let daemon = Daemon::start(Mood::Sound);
    let outcome = daemon.run_with(arguments, "hosts: []\n");
    assert!(outcome.stderr.is_empty(), "{}", outcome.stderr);
    daemon.heard().join("\n")
}

#[test]
fn every_filter_of_fdb_show_reaches_the_daemon() {
    let asked = asked(&[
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
        assert!(asked.contains(part), "{part} in {asked}");
    }
}

#[test]
fn a_flush_names_exactly_one_scope() {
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
        let asked = asked(&all);
        assert!(asked.contains(scope), "{scope} in {asked}");
    }
}

#[test]
fn apply_carries_out_the_plan_that_it_showed_and_no_other() {
    let daemon = Daemon::start(Mood::Sound);

    let outcome = daemon.run_with(&["apply", "-f", "-", "--prune"], "hosts: []\n");

    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    let heard = daemon.heard();
    assert_eq!(heard.len(), 2);
    assert!(heard[0].contains("validate_only: true, expected_revision: 0"), "{}", heard[0]);
    assert!(heard[1].contains("validate_only: false, expected_revision: 57"), "{}", heard[1]);
    assert!(heard.iter().all(|request| request.contains("prune: true")));
    assert!(!heard[1].contains("request_id: \"\""), "{}", heard[1]);
}

#[test]
fn a_dry_run_and_a_diff_change_nothing() {
    for arguments in [["apply", "-f", "-", "--dry-run"].as_slice(), &["diff", "-f", "-"]] {
        let asked = asked(arguments);
        assert_eq!(asked.lines().count(), 1);
        assert!(asked.contains("validate_only: true"), "{asked}");
    }
}

#[test]
fn a_diff_warns_of_an_empty_document_that_apply_would_refuse() {
    let daemon = Daemon::start(Mood::Sound);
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
fn what_the_operator_expects_and_calls_a_request_is_sent() {
    let asked =
        asked(&["apply", "-f", "-", "--expected-revision", "41", "--request-id", "change-7"]);

    assert!(asked.lines().all(|request| request.contains("expected_revision: 41")), "{asked}");
    assert!(asked.contains("request_id: \"change-7\""), "{asked}");
}

#[test]
fn a_request_that_was_answered_before_is_not_told_as_if_it_were_done_now() {
    let daemon = Daemon::start(Mood::Sound);

    let arguments = ["apply", "-f", "-", "--request-id", MADE_BEFORE];
    let outcome = daemon.run_with(&arguments, "hosts: []\n");

    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    let told = "nothing was changed: a request with this id was already answered, at revision 34";
    assert!(outcome.stdout.contains(told), "{}", outcome.stdout);
}

#[test]
fn a_selector_holds_even_if_the_daemon_ignores_it() {
    let deleted = |selector| {
        let asked = asked(&["delete", "bridges", "-l", selector]);
        asked.lines().last().unwrap().to_owned()
    };

    let netops = deleted("owner=netops");
    assert!(netops.contains("name: \"bridges/web\", etag: \"41\""), "{netops}");
    assert!(deleted("owner=nobody").contains("steps: []"));
}

#[test]
fn drops_can_be_narrowed() {
    let asked = asked(&["drops", "vlan_unknown", "--port", "trunk0", "--all"]);

    let first = asked.lines().next().unwrap_or_default();
    assert!(
        first.contains("reason: \"vlan_unknown\", port: \"trunk0\", with_zero: true"),
        "{first}"
    );
}

#[test]
fn wait_asks_again_until_the_workers_run_it() {
    let daemon = Daemon::start(Mood::Slow { questions: 3 });

    let outcome = daemon.run(&["wait", "--for=programmed", "vlanLinks/gw/10"]);

    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    assert_eq!(daemon.heard().len(), 4);
}
