//! Tests of `top` without a terminal. The screen has unit tests in `commands/top`.

use serde_json::Value;

use crate::server::{Daemon, Mode};

#[test]
fn top_without_terminal_prints_one_sample_as_plain_tables() {
    let outcome = Daemon::start(Mode::Degraded).run(&["top", "--interval", "200ms"]);

    assert_eq!((outcome.code, outcome.stderr.as_str()), (0, ""));
    let first_words: Vec<_> =
        outcome.stdout.split("\n\n").filter_map(|table| table.split(' ').next()).collect();
    assert_eq!(first_words, ["host", "PORT", "VLAN", "WORKER", "REASON"], "{}", outcome.stdout);
    assert!(!outcome.stdout.contains('\u{1b}'));
}

#[test]
fn top_json_lists_ports_in_requested_order() {
    let arguments = ["top", "-d", "200ms", "--sort", "name", "-o", "json"];

    let outcome = Daemon::start(Mode::Degraded).run(&arguments);

    let sample: Value = serde_json::from_str(&outcome.stdout).unwrap();
    let ports = sample["ports"].as_array().unwrap();
    assert!(ports.len() > 1 && ports.is_sorted_by_key(|port| port["name"].as_str()), "{sample}");
    assert_eq!(ports[0]["rxBps"], 0.0, "the counters of this daemon stand still");
}

#[test]
fn top_rejects_interval_below_200_ms() {
    let outcome = crate::sluice::run(&["top", "--interval", "199ms"]);

    assert_eq!(outcome.code, 2);
    assert!(outcome.stderr.contains("from 200ms to 1h"), "{}", outcome.stderr);
}
