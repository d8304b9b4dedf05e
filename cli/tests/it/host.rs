//! Tests of `check --host` and `host setup`, with a shell script in place of `sluiced`.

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

/// A temporary directory with the `sluice` executable, and optionally a fake daemon.
///
/// Both are links, because a freshly written executable can be busy (`ETXTBSY`) while another test forks.
struct InstallDir(TempDir);

impl InstallDir {
    fn with_daemon() -> Self {
        let install = Self::without_daemon();
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/sluiced.sh");
        symlink(script, install.0.path().join("sluiced")).unwrap();
        install
    }

    fn without_daemon() -> Self {
        let program = Path::new(env!("CARGO_BIN_EXE_sluice"));
        let install = Self(tempfile::tempdir_in(program.parent().unwrap()).unwrap());
        fs::hard_link(program, install.0.path().join("sluice")).unwrap();
        install
    }

    /// Runs `check --host`. `daemon` holds environment variables that control the script.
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
fn host_check_prints_one_finding_per_line_with_its_fix() {
    let install = InstallDir::with_daemon();
    for format in ["table", "wide", "name", "json", "yaml"] {
        let outcome = install.check(&["-o", format], &[("ANSWER", FINDINGS), ("CODE", "12")]);
        assert_eq!(outcome.code, 12, "{}", outcome.stderr);
        compare(&format!("check-host.{format}"), &outcome.stdout);
    }
}

#[test]
fn clean_host_check_exits_with_0() {
    let fine = r#"[{"severity": "ok", "subject": "CPU", "text": "2 cores"}]"#;
    let outcome = InstallDir::with_daemon().check(&[], &[("ANSWER", fine)]);

    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    assert!(outcome.stdout.ends_with("this host can run the daemon\n"), "{}", outcome.stdout);
}

#[test]
fn config_option_is_passed_to_the_daemon() {
    let outcome = InstallDir::with_daemon()
        .check(&["--config", "/etc/other.toml"], &[("SAY_ARGUMENTS", "1"), ("CODE", "5")]);

    assert_eq!(outcome.code, 5);
    assert!(outcome.stderr.contains("--check-host -o json --config /etc/other.toml"));
    let end = "the configuration has mistakes; they are listed above\n";
    assert!(outcome.stderr.ends_with(end), "{}", outcome.stderr);
}

#[test]
fn missing_daemon_or_unparsable_output_is_reported() {
    let outcome = InstallDir::without_daemon().check(&[], &[]);
    assert_eq!(outcome.code, 1);
    assert!(outcome.stderr.contains("neither beside this program nor in PATH"));

    for nonsense in ["hello", "{}", "[1]"] {
        let outcome = InstallDir::with_daemon().check(&[], &[("ANSWER", nonsense)]);
        assert_eq!(outcome.code, 1, "{nonsense}");
        assert!(outcome.stderr.contains("sluiced --version"), "{}", outcome.stderr);
        assert_eq!(outcome.stdout, "");
    }

    let outcome = InstallDir::with_daemon().check(&[], &[("SIGNAL", "9")]);
    assert_eq!(outcome.code, 1);
    assert!(outcome.stderr.contains("by a signal"), "{}", outcome.stderr);
}

const PLAN: &str = r#"{"fingerprint": "f1", "steps": ["load vfio-pci", "start sluiced.service"],
  "findings": [{"severity": "ok", "subject": "left alone", "text": "eth0 has an address"}]}"#;

fn setup(arguments: &[&str], daemon: &[(&str, &str)]) -> Outcome {
    let daemon = [&[("SAY_ARGUMENTS", "1"), ("ANSWER", PLAN)], daemon].concat();
    InstallDir::with_daemon().run(&[&["host", "setup"], arguments].concat(), &daemon)
}

#[test]
fn host_setup_applies_the_displayed_plan() {
    let outcome = setup(&["--yes", "--nic", "ens1", "--nic", "3b:00.1"], &[]);

    assert_eq!(outcome.code, 0, "{}", outcome.stderr);
    let asked = "--setup-host --nic=ens1 --nic=3b:00.1";
    assert_eq!(outcome.stderr, format!("{asked}\n{asked} --apply=f1\n"));
    let shown = "ok    left alone  eth0 has an address\n\nThe plan:\n   1. load vfio-pci\n   \
        2. start sluiced.service\nthis host is set up";
    assert!(outcome.stdout.starts_with(shown), "{}", outcome.stdout);
}

#[test]
fn host_setup_changes_nothing_without_consent_or_after_failed_check() {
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
fn failed_host_setup_suggests_undo() {
    let outcome = setup(&["--yes"], &[("APPLY_CODE", "8")]);

    assert_eq!(outcome.code, 8);
    assert!(outcome.stderr.contains("sluice host setup --undo"), "{}", outcome.stderr);
    assert!(!outcome.stdout.contains("is set up"), "{}", outcome.stdout);
}
