//! Tests of the `cluster` commands: their requests, output files and errors.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use proto::v1::ErrorReason;
use tonic::Code;

use crate::server::{Daemon, Mode};

#[test]
fn api_token_request_has_role_lifetime_and_name() {
    let daemon = Daemon::start(Mode::Healthy);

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
    let requests = daemon.requests().concat();
    for word in ["Api(Viewer)", "seconds: 90", "grafana"] {
        assert!(requests.contains(word), "no {word} in {requests}");
    }
    assert_eq!(daemon.run(&["cluster", "token"]).code, 2, "for what?");
}

#[test]
fn join_token_can_be_read_from_stdin() {
    let daemon = Daemon::start(Mode::Healthy);

    let outcome = daemon.run_with(&["cluster", "join", "-", "--discard-site"], "  sluice1.abc \n");

    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    let requests = daemon.requests().concat();
    assert!(requests.contains("token: \"sluice1.abc\"") && requests.contains("discard_site: true"));
}

#[test]
fn failover_drill_needs_confirmation_and_exits_with_12_if_outage_is_too_long() {
    let daemon = Daemon::start(Mode::Healthy);
    let unasked = daemon.run(&["drill", "failover", "trunks/t1"]);
    assert_eq!(unasked.code, 2, "{}", unasked.stderr);
    assert!(unasked.stderr.contains("--yes"), "{}", unasked.stderr);
    assert!(!daemon.requests().concat().contains("DrillFailoverRequest"));

    let slow = daemon.run(&["drill", "failover", "trunks/t1", "--yes", "--aim", "30ms"]);

    assert_eq!(slow.code, 12, "{}", slow.stderr);
    assert!(slow.stdout.contains("LONGER THAN 30ms"), "{}", slow.stdout);
    assert!(daemon.requests().concat().contains("Trunk(\"t1\")"));
}

#[test]
fn certificate_is_written_with_owner_only_key() {
    let daemon = Daemon::start(Mode::Healthy);
    let directory = daemon.socket().parent().unwrap().join("keys");
    let folder = directory.display().to_string();

    let outcome = daemon.run(&[
        "cluster",
        "certificate",
        "ci",
        "--role",
        "provisioner",
        "--directory",
        &folder,
    ]);

    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    assert_eq!(fs::read_to_string(directory.join("ci.crt")).unwrap(), "certificate\n");
    assert_eq!(fs::read_to_string(directory.join("ca.crt")).unwrap(), "ca\n");
    let key = directory.join("ci.key");
    assert_eq!(fs::read_to_string(&key).unwrap(), "key\n");
    assert_eq!(fs::metadata(&key).unwrap().permissions().mode() & 0o777, 0o600);
}

#[test]
fn existing_key_or_ca_is_overwritten_only_with_replace() {
    let daemon = Daemon::start(Mode::Healthy);
    let (key, ca) = (daemon.file("me.key", "old"), daemon.socket().with_file_name("ca.crt"));
    let folder = key.parent().unwrap().display().to_string();
    let ask = ["cluster", "certificate", "me", "--role", "viewer", "--directory", &folder];

    let refused = daemon.run(&ask);
    assert_eq!(refused.code, 4, "{}", refused.stderr);
    assert!(refused.stderr.contains("me.key exists"), "{}", refused.stderr);
    assert_eq!(fs::read_to_string(&key).unwrap(), "old");
    assert!(daemon.requests().is_empty(), "none is issued in vain");

    fs::remove_file(&key).unwrap();
    fs::write(&ca, "that of another cluster").unwrap();
    assert_eq!(daemon.run(&ask).code, 4);
    assert!(!key.exists());

    assert_eq!(daemon.run(&[&ask[..], &["--replace"]].concat()).code, 0);
    assert_eq!(fs::read_to_string(&key).unwrap(), "key\n");
    assert_eq!(fs::read_to_string(&ca).unwrap(), "ca\n");
}

#[test]
fn unknown_outcome_prints_request_id_for_retry() {
    for mood in
        [Mode::Refuse(ErrorReason::OutcomeUnknown), Mode::Fail(Code::Unavailable), Mode::Silent]
    {
        for change in [&["delete", "bridges/web"][..], &["rollback", "7"]] {
            let daemon = Daemon::start(mood.clone());

            let outcome = daemon.run(&[change, &["--timeout", "200ms"]].concat());

            let id = outcome.stderr.split("--request-id ").nth(1).unwrap_or_default();
            let id = id.split(':').next().unwrap();
            assert_eq!(id.len(), 36, "{}", outcome.stderr);
            assert!(daemon.requests().concat().contains(id), "{mood:?}: {}", outcome.stderr);
            let again = daemon.run(&[change, &["--timeout", "200ms", "--request-id", id]].concat());
            assert!(again.stderr.contains(id), "{}", again.stderr);
            assert!(daemon.requests()[1].contains(id));
        }
    }
    let daemon = Daemon::start(Mode::Refuse(ErrorReason::SiteInvalid));
    let refused = daemon.run(&["delete", "bridges/web"]);
    assert!(!refused.stderr.contains("--request-id"), "{}", refused.stderr);
}

#[test]
fn saved_snapshot_is_restored_unchanged() {
    let daemon = Daemon::start(Mode::Healthy);
    let file = daemon.socket().with_file_name("saved");
    let name = file.display().to_string();

    assert_eq!(daemon.run(&["cluster", "snapshot", &name]).code, 0);
    let saved = fs::read(&file).unwrap();
    assert!(saved.starts_with(b"the replicated state") && saved.ends_with(&[7; 32]));
    let outcome = daemon.run(&["cluster", "restore", &name, "--dry-run"]);

    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    assert!(outcome.stdout.contains("3 objects would change"), "{}", outcome.stdout);
    assert!(outcome.stdout.contains("+ bridges/db"), "{}", outcome.stdout);
    let requests = daemon.requests().concat();
    assert!(requests.contains("the replicated state") && requests.contains("validate_only: true"));
}

#[test]
fn failed_write_leaves_the_old_backup_whole() {
    let daemon = Daemon::start(Mode::Healthy);
    for command in ["cluster snapshot", "export"] {
        let file = daemon.file("backup", "last night's");
        let run = |limit: &str| {
            let line = format!("trap '' XFSZ; ulimit -f {limit}; {}", daemon.shell_line(command));
            let mut shell = std::process::Command::new("sh");
            shell.arg("-c").arg(line + " \"$0\"").arg(&file);
            (crate::sluice::finish(shell, "").code, fs::read(&file).unwrap() == b"last night's")
        };

        assert_eq!([run("0"), run("100")], [(1, true), (0, false)], "{command}");
    }
}

#[test]
fn truncated_snapshot_is_not_saved_and_invalid_file_is_not_restored() {
    let daemon = Daemon::start(Mode::Degraded);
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
    let export = daemon.file("export", crate::canned::SITE).display().to_string();
    let outcome = daemon.run(&["cluster", "restore", &export]);
    assert!(outcome.code == 5 && outcome.stderr.contains("apply --prune"), "{}", outcome.stderr);
    assert_eq!(daemon.run(&["cluster", "restore", "/nonexistent"]).code, 3);
}

#[test]
fn apply_confirm_sends_confirm_timeout() {
    let daemon = Daemon::start(Mode::Healthy);
    let file = daemon.file("site.yaml", "bridges: [{name: db}]\n").display().to_string();

    let outcome = daemon.run(&["apply", "-f", &file, "--confirm", "5m"]);

    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    let requests = daemon.requests();
    let has_timeout =
        |request: &&String| request.contains("confirm_timeout: Some(Duration { seconds: 300");
    assert_eq!(requests.iter().filter(has_timeout).count(), 1, "{requests:?}");
}

#[test]
fn https_requires_ca_and_cert_requires_key() {
    let daemon = Daemon::start(Mode::Healthy);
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
fn removing_a_gateway_lists_its_remaining_trunks() {
    let daemon = Daemon::start(Mode::Healthy);

    let asked = daemon.run(&["cluster", "remove", "gw-a"]);
    assert!(asked.code == 2 && asked.stderr.contains("fewer than 3 arbiters"), "{}", asked.stderr);
    let outcome = daemon.run(&["cluster", "remove", "gw-a", "--yes"]);

    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    let expected = "still in the site: trunks/trunk0, trunks/trunk1, hosts/gw-a; keep them if";
    assert!(outcome.stdout.contains(expected), "{}", outcome.stdout);
    assert!(!daemon.run(&["cluster", "remove", "gw-b", "--yes"]).stdout.contains("trunks/"));
}

#[test]
fn host_option_fails_if_daemon_ignores_host_header() {
    let daemon = Daemon::start(Mode::Healthy);
    for command in [&["status"][..], &["ports"], &["drops"], &["fdb", "show"]] {
        let outcome = daemon.run(&[command, &["--host", "hosts/gw-b"]].concat());

        assert_eq!((outcome.code, outcome.stdout.as_str()), (4, ""), "{command:?}");
        assert!(outcome.stderr.contains("cannot ask other hosts"), "{}", outcome.stderr);
    }
}

#[test]
fn on_a_terminal_a_person_is_asked_and_a_script_is_not() {
    let daemon = Daemon::start(Mode::Healthy);
    let line = daemon.shell_line("cluster forward-alone");
    let is_asked = |shell: &str| {
        let script = daemon.file("script", &format!("{line}\necho ended\n"));
        let mut terminal = std::process::Command::new("script");
        terminal.args(["-qc", &format!("{shell} '{}'", script.display()), "/dev/null"]);
        let shown = crate::sluice::finish(terminal, "n\n").stdout;
        assert!(shown.contains("ended"), "{shown}");
        shown.contains("[y/N]")
    };

    // With -m, a shell makes jobs as an interactive one does.
    assert_eq!([is_asked("sh -m"), is_asked("sh")], [true, false]);
}
