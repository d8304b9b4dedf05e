//! What the commands of the cluster ask, write and refuse.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use proto::v1::ErrorReason;
use tonic::Code;

use crate::server::{Daemon, Mood};

#[test]
fn a_token_for_a_client_has_a_role_a_lifetime_and_a_name() {
    let daemon = Daemon::start(Mood::Sound);

    let outcome = daemon.run(&[
        "cluster",
        "token",
        "--api",
        "viewer",
        "--lifetime",
        "90s",
        "--name",
        "grafana",
    ]);

    assert_eq!((outcome.code, outcome.stdout.as_str()), (0, "sluice1.c2VjcmV0\n"));
    let heard = daemon.heard().concat();
    for word in ["Api(Viewer)", "seconds: 90", "grafana"] {
        assert!(heard.contains(word), "no {word} in {heard}");
    }
    assert_eq!(daemon.run(&["cluster", "token"]).code, 2, "for what?");
}

#[test]
fn a_token_to_join_is_read_from_stdin_so_that_nobody_sees_it_in_a_list_of_processes() {
    let daemon = Daemon::start(Mood::Sound);

    let outcome = daemon.run_with(&["cluster", "join", "-", "--discard-site"], "  sluice1.abc \n");

    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    let heard = daemon.heard().concat();
    assert!(heard.contains("token: \"sluice1.abc\"") && heard.contains("discard_site: true"));
}

#[test]
fn a_drill_asks_first_and_ends_with_12_if_the_gap_is_longer_than_the_aim() {
    let daemon = Daemon::start(Mood::Sound);
    let unasked = daemon.run(&["drill", "failover", "trunks/t1"]);
    assert_eq!(unasked.code, 2, "{}", unasked.stderr);
    assert!(unasked.stderr.contains("--yes"), "{}", unasked.stderr);
    assert!(!daemon.heard().concat().contains("DrillFailoverRequest"));

    let slow = daemon.run(&["drill", "failover", "trunks/t1", "--yes", "--aim", "30ms"]);

    assert_eq!(slow.code, 12, "{}", slow.stderr);
    assert!(slow.stdout.contains("LONGER THAN 30ms"), "{}", slow.stdout);
    assert!(daemon.heard().concat().contains("Trunk(\"t1\")"));
}

#[test]
fn a_certificate_is_written_and_its_key_is_for_nobody_else() {
    let daemon = Daemon::start(Mood::Sound);
    let directory = daemon.socket().parent().unwrap().join("keys");
    let place = directory.display().to_string();

    let outcome = daemon.run(&[
        "cluster",
        "certificate",
        "ci",
        "--role",
        "provisioner",
        "--directory",
        &place,
    ]);

    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    assert_eq!(fs::read_to_string(directory.join("ci.crt")).unwrap(), "certificate\n");
    assert_eq!(fs::read_to_string(directory.join("ca.crt")).unwrap(), "ca\n");
    let key = directory.join("ci.key");
    assert_eq!(fs::read_to_string(&key).unwrap(), "key\n");
    assert_eq!(fs::metadata(&key).unwrap().permissions().mode() & 0o777, 0o600);
}

#[test]
fn a_key_or_an_authority_that_is_there_is_not_replaced_without_a_word() {
    let daemon = Daemon::start(Mood::Sound);
    let (key, ca) = (daemon.file("me.key", "old"), daemon.socket().with_file_name("ca.crt"));
    let place = key.parent().unwrap().display().to_string();
    let ask = ["cluster", "certificate", "me", "--role", "viewer", "--directory", &place];

    let refused = daemon.run(&ask);
    assert_eq!(refused.code, 4, "{}", refused.stderr);
    assert!(refused.stderr.contains("me.key exists"), "{}", refused.stderr);
    assert_eq!(fs::read_to_string(&key).unwrap(), "old");
    assert!(daemon.heard().is_empty(), "none is issued in vain");

    fs::remove_file(&key).unwrap();
    fs::write(&ca, "that of another cluster").unwrap();
    assert_eq!(daemon.run(&ask).code, 4);
    assert!(!key.exists());

    assert_eq!(daemon.run(&[&ask[..], &["--replace"]].concat()).code, 0);
    assert_eq!(fs::read_to_string(&key).unwrap(), "key\n");
    assert_eq!(fs::read_to_string(&ca).unwrap(), "ca\n");
}

#[test]
fn a_change_that_may_have_been_made_comes_with_the_id_to_repeat_it_by() {
    for mood in
        [Mood::Refuse(ErrorReason::OutcomeUnknown), Mood::Fail(Code::Unavailable), Mood::Silent]
    {
        for change in [&["delete", "bridges/web"][..], &["rollback", "7"]] {
            let daemon = Daemon::start(mood.clone());

            let outcome = daemon.run(&[change, &["--timeout", "200ms"]].concat());

            let id = outcome.stderr.split("--request-id ").nth(1).unwrap_or_default();
            let id = id.split(':').next().unwrap();
            assert_eq!(id.len(), 36, "{}", outcome.stderr);
            assert!(daemon.heard().concat().contains(id), "{mood:?}: {}", outcome.stderr);
            let again = daemon.run(&[change, &["--timeout", "200ms", "--request-id", id]].concat());
            assert!(again.stderr.contains(id), "{}", again.stderr);
            assert!(daemon.heard()[1].contains(id));
        }
    }
    let daemon = Daemon::start(Mood::Refuse(ErrorReason::SiteInvalid));
    let refused = daemon.run(&["delete", "bridges/web"]);
    assert!(!refused.stderr.contains("--request-id"), "{}", refused.stderr);
}

#[test]
fn a_snapshot_comes_back_as_it_was_saved() {
    let daemon = Daemon::start(Mood::Sound);
    let file = daemon.socket().with_file_name("saved");
    let name = file.display().to_string();

    assert_eq!(daemon.run(&["cluster", "snapshot", &name]).code, 0);
    let saved = fs::read(&file).unwrap();
    assert!(saved.starts_with(b"the replicated state") && saved.ends_with(&[7; 32]));
    let outcome = daemon.run(&["cluster", "restore", &name, "--dry-run"]);

    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    assert!(outcome.stdout.contains("3 objects would change"), "{}", outcome.stdout);
    let heard = daemon.heard().concat();
    assert!(heard.contains("the replicated state") && heard.contains("validate_only: true"));
}

#[test]
fn a_snapshot_that_breaks_off_is_not_saved_and_what_is_none_is_not_sent() {
    let daemon = Daemon::start(Mood::Degraded);
    let file = daemon.socket().with_file_name("saved");
    let name = file.display().to_string();

    let outcome = daemon.run(&["cluster", "snapshot", &name]);
    assert_eq!(outcome.code, 1);
    assert!(outcome.stderr.contains("is incomplete"), "{}", outcome.stderr);
    assert!(!file.exists());

    let short = daemon.file("short", "x").display().to_string();
    let outcome = daemon.run(&["cluster", "restore", &short]);
    assert_eq!(outcome.code, 5);
    assert!(outcome.stderr.contains("not a snapshot"), "{}", outcome.stderr);
    assert_eq!(daemon.run(&["cluster", "restore", "/nonexistent"]).code, 3);
}

#[test]
fn a_change_can_be_on_trial() {
    let daemon = Daemon::start(Mood::Sound);
    let file = daemon.file("site.yaml", "bridges: [{name: db}]\n").display().to_string();

    let outcome = daemon.run(&["apply", "-f", &file, "--confirm", "5m"]);

    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    let heard = daemon.heard();
    let trial =
        |request: &&String| request.contains("confirm_timeout: Some(Duration { seconds: 300");
    assert_eq!(heard.iter().filter(trial).count(), 1, "{heard:?}");
}

#[test]
fn tls_needs_a_ca_and_certificate_and_key_belong_together() {
    let daemon = Daemon::start(Mood::Sound);
    let pem = daemon.file("x.pem", "nonsense").display().to_string();

    let no_ca = daemon.run(&["--endpoints", "https://127.0.0.1:1", "status"]);
    assert_eq!(no_ca.code, 2);
    assert!(no_ca.stderr.contains("--ca"), "{}", no_ca.stderr);
    let half =
        daemon.run(&["--endpoints", "https://127.0.0.1:1", "--ca", &pem, "--cert", &pem, "status"]);
    assert_eq!(half.code, 2);
    assert!(half.stderr.contains("belong together"), "{}", half.stderr);
}

#[test]
fn who_removes_a_gateway_is_told_of_its_trunks() {
    let daemon = Daemon::start(Mood::Sound);

    let asked = daemon.run(&["cluster", "remove", "gw-a"]);
    assert!(asked.code == 2 && asked.stderr.contains("fewer than 3 arbiters"), "{}", asked.stderr);
    let outcome = daemon.run(&["cluster", "remove", "gw-a", "--yes"]);

    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    let told = "still in the site: trunks/trunk0, trunks/trunk1, hosts/gw-a; ";
    assert!(outcome.stdout.contains(told), "{}", outcome.stdout);
    assert!(!daemon.run(&["cluster", "remove", "gw-b", "--yes"]).stdout.contains("trunks/"));
}

#[test]
fn a_daemon_that_ignores_the_host_is_not_taken_for_that_host() {
    let daemon = Daemon::start(Mood::Sound);
    for command in [&["status"][..], &["ports"], &["drops"], &["fdb", "show"]] {
        let outcome = daemon.run(&[command, &["--host", "hosts/gw-b"]].concat());

        assert_eq!((outcome.code, outcome.stdout.as_str()), (4, ""), "{command:?}");
        assert!(outcome.stderr.contains("cannot ask other hosts"), "{}", outcome.stderr);
    }
}
