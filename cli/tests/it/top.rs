//! `top` without a terminal. Its screen is tested beside its source.

use serde_json::Value;

use crate::server::{Daemon, Mood};

#[test]
fn without_a_terminal_one_sample_is_printed_as_plain_tables() {
    let outcome = Daemon::start(Mood::Degraded).run(&["top", "--interval", "200ms"]);

    assert_eq!((outcome.code, outcome.stderr.as_str()), (0, ""));
    let first_words: Vec<_> =
        outcome.stdout.split("\n\n").filter_map(|table| table.split(' ').next()).collect();
    assert_eq!(first_words, ["host", "PORT", "VLAN", "WORKER", "REASON"], "{}", outcome.stdout);
    assert!(!outcome.stdout.contains('\u{1b}'));
}

#[test]
fn json_has_the_ports_in_the_order_that_was_asked_for() {
    let arguments = ["top", "-d", "200ms", "--sort", "name", "-o", "json"];

    let outcome = Daemon::start(Mood::Degraded).run(&arguments);

    let sample: Value = serde_json::from_str(&outcome.stdout).unwrap();
    let ports = sample["ports"].as_array().unwrap();
    assert!(ports.len() > 1 && ports.is_sorted_by_key(|port| port["name"].as_str()), "{sample}");
    assert_eq!(ports[0]["rxBps"], 0.0, "the counters of this daemon stand still");
}

#[test]
fn an_interval_that_would_load_the_daemon_is_refused() {
    let outcome = crate::sluice::run(&["top", "--interval", "199ms"]);

    assert_eq!(outcome.code, 2);
    assert!(outcome.stderr.contains("from 200ms to 1h"), "{}", outcome.stderr);
}
