//! Every input of the corpora, once.

#![expect(clippy::panic, clippy::print_stderr, reason = "a test")]

use std::path::Path;

use fuzz::Outcome;

/// Calls `target` with the name and the content of every input.
fn for_each_input(name: &str, mut target: impl FnMut(&str, &[u8])) {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(name);
    let inputs: Vec<_> = std::fs::read_dir(&corpus)
        .and_then(|entries| entries.map(|entry| entry.map(|entry| entry.path())).collect())
        .unwrap_or_default();
    assert!(!inputs.is_empty(), "{} is empty", corpus.display());
    for path in inputs {
        // Shown if the target panics.
        eprintln!("{}", path.display());
        let input = std::fs::read(&path).unwrap_or_else(|error| panic!("{error}"));
        target(&path.file_name().unwrap_or_default().to_string_lossy(), &input);
    }
}

fn replay(target: fn(&[u8]), name: &str) {
    for_each_input(name, |_, input| target(input));
}

/// Seeds named `valid-*` must be read. Otherwise a change of format would leave the fuzzer outside the parser.
fn replay_seeded(target: impl Fn(&[u8]) -> Outcome, name: &str) {
    let mut valid = 0;
    for_each_input(name, |file, input| {
        let outcome = target(input);
        if file.starts_with("valid-") {
            assert_eq!(outcome, Outcome::Read, "{name}/{file}");
            valid += 1;
        }
    });
    assert!(valid > 0, "{name} has no valid seed");
}

#[test]
fn wire_formats_hold_on_every_input_of_the_corpus() {
    replay(fuzz::wire, "wire");
}

#[test]
fn protocols_hold_on_every_input_of_the_corpus() {
    replay(fuzz::protocols, "protocols");
}

#[test]
fn the_pipeline_holds_on_every_input_of_the_corpus() {
    replay(fuzz::pipeline, "pipeline");
}

#[test]
fn offloads_hold_on_every_input_of_the_corpus() {
    replay_seeded(fuzz::offload, "offload");
}

#[test]
fn memif_messages_hold_on_every_input_of_the_corpus() {
    replay_seeded(fuzz::memif, "memif");
}

#[test]
fn the_ovsdb_client_holds_on_every_input_of_the_corpus() {
    replay_seeded(fuzz::ovsdb, "ovsdb");
}

#[test]
fn site_files_hold_on_every_input_of_the_corpus() {
    replay_seeded(fuzz::site, "site");
}

#[test]
fn node_files_hold_on_every_input_of_the_corpus() {
    replay_seeded(fuzz::node, "node");
}

#[test]
fn the_evpn_parsers_hold_on_every_input_of_the_corpus() {
    replay_seeded(fuzz::evpn, "evpn");
}

#[test]
fn sealed_messages_hold_on_every_input_of_the_corpus() {
    replay_seeded(fuzz::sealed, "sealed");
}

#[test]
fn messages_of_members_hold_on_every_input_of_the_corpus() {
    replay_seeded(fuzz::members, "members");
}

#[test]
fn the_authority_filter_holds_on_every_input_of_the_corpus() {
    replay_seeded(fuzz::authority, "authority");
}

#[test]
fn rest_holds_on_every_input_of_the_corpus() {
    let server = fuzz::Rest::start();
    replay_seeded(|input| server.request(input), "rest");
}

#[test]
fn stored_files_hold_on_every_input_of_the_corpus() {
    replay_seeded(fuzz::stored, "stored");
}
