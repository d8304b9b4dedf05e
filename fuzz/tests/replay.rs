//! Replays every corpus input once through its fuzz target.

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
        // Print the path, so that a panic can be traced to its input.
        eprintln!("{}", path.display());
        let input = std::fs::read(&path).unwrap_or_else(|error| panic!("{error}"));
        target(&path.file_name().unwrap_or_default().to_string_lossy(), &input);
    }
}

fn replay(target: fn(&[u8]), name: &str) {
    for_each_input(name, |_, input| target(input));
}

/// Replays a corpus, and asserts that seeds named `valid-*` parse. Otherwise a format change could leave the fuzzer
/// without valid seeds.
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
fn wire_fuzz_corpus_passes() {
    replay(fuzz::wire, "wire");
}

#[test]
fn protocols_fuzz_corpus_passes() {
    replay(fuzz::protocols, "protocols");
}

#[test]
fn pipeline_fuzz_corpus_passes() {
    replay(fuzz::pipeline, "pipeline");
}

#[test]
fn offload_fuzz_corpus_passes() {
    replay_seeded(fuzz::offload, "offload");
}

#[test]
fn memif_fuzz_corpus_passes() {
    replay_seeded(fuzz::memif, "memif");
}

#[test]
fn ovsdb_fuzz_corpus_passes() {
    replay_seeded(fuzz::ovsdb, "ovsdb");
}

#[test]
fn site_file_fuzz_corpus_passes() {
    replay_seeded(fuzz::site, "site");
}

#[test]
fn node_file_fuzz_corpus_passes() {
    replay_seeded(fuzz::node, "node");
}

#[test]
fn evpn_fuzz_corpus_passes() {
    replay_seeded(fuzz::evpn, "evpn");
}

#[test]
fn signed_message_fuzz_corpus_passes() {
    replay_seeded(fuzz::sealed, "sealed");
}

#[test]
fn cluster_message_fuzz_corpus_passes() {
    replay_seeded(fuzz::members, "members");
}

#[test]
fn http2_authority_fuzz_corpus_passes() {
    replay_seeded(fuzz::authority, "authority");
}

#[test]
fn grpc_request_fuzz_corpus_passes() {
    replay_seeded(fuzz::grpc, "grpc");
}

#[test]
fn rest_api_fuzz_corpus_passes() {
    let server = fuzz::Rest::start();
    replay_seeded(|input| server.request(input), "rest");
}

#[test]
fn stored_file_fuzz_corpus_passes() {
    replay_seeded(fuzz::stored, "stored");
}
