//! `check --host` and `host setup` with a daemon of shell script beside the program.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use crate::golden_files::compare;
use crate::sluice::{Outcome, finish};

const FINDINGS: &str = r#"{"findings": [
  {"severity": "ok", "subject": "CPU", "text": "2 cores"},
  {"severity": "warn", "subject": "memory", "text": "no hugepages", "fix": "sysctl vm.nr_hugepages=512"},
  {"severity": "FAIL", "subject": "interface eth1", "text": "no such device", "fix": "ip link show"}
]}"#;

/// The program in a directory of its own, with or without a daemon beside it.
///
/// Both are links: a program that was just written may be busy for as long as another test is about
/// to start one.
struct Place(TempDir);

impl Place {
    fn with_daemon() -> Self {
        let place = Self::without_daemon();
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/sluiced.sh");
        symlink(script, place.0.path().join("sluiced")).unwrap();
        place
    }

    fn without_daemon() -> Self {
        let program = Path::new(env!("CARGO_BIN_EXE_sluice"));
        let place = Self(tempfile::tempdir_in(program.parent().unwrap()).unwrap());
        fs::hard_link(program, place.0.path().join("sluice")).unwrap();
        place
    }

    /// Runs the check; `daemon` tells the script what to do.
    fn check(&self, arguments: &[&str], daemon: &[(&str, &str)]) -> Outcome {
        self.run(&[&["check", "--host"], arguments].concat(), daemon)
    }

    fn run(&self, arguments: &[&str], daemon: &[(&str, &str)]) -> Outcome {
        let mut command = Command::new(self.0.path().join("sluice"));
        command.env("PATH", "/nonexistent").envs(daemon.iter().copied());
        command.args(arguments);
        finish(command, "")
    }
}

#[test]
fn findings_are_shown_one_per_line_with_their_fix() {
    let place = Place::with_daemon();
    for format in ["table", "wide", "name", "json", "yaml"] {
        let outcome = place.check(&["-o", format], &[("ANSWER", FINDINGS), ("CODE", "12")]);
        assert_eq!(outcome.code, 12, "{}", outcome.stderr);
        compare(&format!("check-host.{format}"), &outcome.stdout);
    }
}

#[test]
fn a_host_without_problem_ends_with_0() {
    let fine = r#"[{"severity": "ok", "subject": "CPU", "text": "2 cores"}]"#;
    let outcome = Place::with_daemon().check(&[], &[("ANSWER", fine)]);

    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    assert!(outcome.stdout.ends_with("this host can run the daemon\n"), "{}", outcome.stdout);
}

#[test]
fn the_node_file_is_handed_on() {
    let outcome = Place::with_daemon()
        .check(&["--config", "/etc/other.toml"], &[("SAY_ARGUMENTS", "1"), ("CODE", "5")]);

    assert_eq!(outcome.code, 5);
    assert!(outcome.stderr.contains("--check-host -o json --config /etc/other.toml"));
    let end = "the configuration has mistakes; they are listed above\n";
    assert!(outcome.stderr.ends_with(end), "{}", outcome.stderr);
}

#[test]
fn a_daemon_that_is_missing_or_talks_nonsense_is_named() {
    let outcome = Place::without_daemon().check(&[], &[]);
    assert_eq!(outcome.code, 1);
    assert!(outcome.stderr.contains("neither beside this program nor in PATH"));

    for nonsense in ["hello", "{}", "[1]"] {
        let outcome = Place::with_daemon().check(&[], &[("ANSWER", nonsense)]);
        assert_eq!(outcome.code, 1, "{nonsense}");
        assert!(outcome.stderr.contains("sluiced --version"), "{}", outcome.stderr);
        assert_eq!(outcome.stdout, "");
    }

    let outcome = Place::with_daemon().check(&[], &[("SIGNAL", "9")]);
    assert_eq!(outcome.code, 1);
    assert!(outcome.stderr.contains("on a signal"), "{}", outcome.stderr);
}

const PLAN: &str = r#"{"fingerprint": "f1", "steps": ["load vfio-pci", "start sluiced.service"],
  "findings": [{"severity": "ok", "subject": "left alone", "text": "eth0 has an address"}]}"#;

fn setup(arguments: &[&str], daemon: &[(&str, &str)]) -> Outcome {
    let daemon = [&[("SAY_ARGUMENTS", "1"), ("ANSWER", PLAN)], daemon].concat();
    Place::with_daemon().run(&[&["host", "setup"], arguments].concat(), &daemon)
}

#[test]
fn the_setup_applies_the_plan_that_it_has_shown() {
    let outcome = setup(&["--yes", "--nic", "ens1", "--nic", "3b:00.1"], &[]);

    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    let asked = "--setup-host --nic=ens1 --nic=3b:00.1";
    assert_eq!(outcome.stderr, format!("{asked}\n{asked} --apply=f1\n"));
    let shown = "ok    left alone  eth0 has an address\n\nThe plan:\n   1. load vfio-pci\n   \
        2. start sluiced.service\nthis host is set up";
    assert!(outcome.stdout.starts_with(shown), "{}", outcome.stdout);
}

#[test]
fn the_setup_changes_nothing_without_consent_or_after_a_refusal() {
    for (outcome, code) in [
        (setup(&["--dry-run", "--yes"], &[]), 0),
        (setup(&[], &[]), 2),
        (setup(&["--undo"], &[]), 2),
        (setup(&["--yes"], &[("CODE", "12")]), 12),
    ] {
        assert_eq!(outcome.code, code, "{}", outcome.stderr);
        assert!(!outcome.stderr.contains("--apply"), "{}", outcome.stderr);
    }
}

#[test]
fn a_setup_that_fails_names_the_way_on_and_the_way_back() {
    let outcome = setup(&["--yes"], &[("APPLY_CODE", "8")]);

    assert_eq!(outcome.code, 8);
    assert!(outcome.stderr.contains("sluice host setup --undo"), "{}", outcome.stderr);
    assert!(!outcome.stdout.contains("is set up"), "{}", outcome.stdout);
}
