//! Simulates whole clusters in one thread: real nodes on a network, clocks and disks whose faults a
//! seed decides, checked against invariants.
//!
//! ```text
//!   faults --> net, disks, clocks --> nodes <-- clients, watchers, MACs
//!                                       |
//!                       trace (digest)  +--> invariants: one file each
//! ```
//!
//! A run has two phases. While faults are injected, no invariant may be violated (safety). After
//! they end, the cluster must recover within a minute (liveness). See docs/develop/simulation.md.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stdout,
    clippy::print_stderr,
    clippy::cast_possible_truncation,
    unexpected_cfgs,
    unreachable_pub,
    reason = "helpers of tests are tests; generators take the low bits of random words"
)]

mod bugs;
mod clients;
mod disks;
mod faults;
mod history;
mod invariants;
mod life;
mod macs;
mod net;
mod plan;
mod repair;
mod run;
mod trace;
mod watchers;
mod world;

use std::time::Instant;

use self::bugs::Bug;
use self::run::Outcome;

/// Number of seeds in the ordinary test run, which is a debug build.
const SEEDS: u64 = 10;

fn env_number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable}={text}: not a number")))
}

fn report(outcome: &Outcome) {
    for (invariant, why) in &outcome.violations {
        println!("seed {}: {invariant}: {why}", outcome.seed);
    }
}

#[test]
fn no_seed_violates_an_invariant() {
    if let Some(seed) = env_number("SLUICE_SIM_SEED") {
        let outcome = run::run(seed, None, true);
        report(&outcome);
        println!("seed {seed}: {}", outcome.summary());
        assert!(outcome.violations.is_empty(), "seed {seed} violates {:?}", outcome.names());
        return;
    }
    let first = env_number("SLUICE_SIM_FROM").unwrap_or(1);
    let count = env_number("SLUICE_SIM_SEEDS").unwrap_or(SEEDS);
    #[expect(clippy::disallowed_methods, reason = "how long it really takes")]
    let begin = Instant::now();
    let mut failed = Vec::new();
    let mut acknowledged = 0;
    for seed in first..first + count {
        let outcome = run::run(seed, None, false);
        acknowledged += outcome.acknowledged;
        if !outcome.violations.is_empty() {
            report(&outcome);
            println!("seed {seed}: FAILED; again: ./scripts/sim --seed {seed}");
            failed.push(seed);
        }
        let done = seed - first + 1;
        if done.is_multiple_of(10) || done == count {
            println!(
                "{done} of {count} seeds, {} failed, {acknowledged} writes acknowledged, {:.0} s",
                failed.len(),
                begin.elapsed().as_secs_f64()
            );
        }
    }
    println!("{} passed, {} failed", count - failed.len() as u64, failed.len());
    assert!(failed.is_empty(), "seeds {failed:?} fail: ./scripts/sim --seed {}", failed[0]);
    assert!(acknowledged > count * 20, "only {acknowledged} writes: the runs show nothing");
}

/// Checks that runs are deterministic. Needs tokio's unstable build, the only one in which a seed controls the order in
/// which waiters are woken.
#[test]
#[cfg_attr(not(tokio_unstable), ignore = "needs RUSTFLAGS='--cfg tokio_unstable': ./scripts/sim")]
fn a_seed_has_one_trace() {
    for seed in [1, 2, 3] {
        let [first, second] = [(); 2].map(|()| run::run(seed, None, false));
        assert_eq!(first.summary(), second.summary(), "seed {seed}");
    }
}

/// Runs seeds until `invariant` detects the planted bug.
fn assert_caught(bug: Bug, invariant: &str, within: u64) {
    let mut others = Vec::new();
    for seed in 1..=within {
        let outcome = run::run(seed, Some(bug), false);
        if let Some((_, why)) = outcome.violations.iter().find(|(name, _)| *name == invariant) {
            println!("{bug:?} is caught by {invariant} with seed {seed}: {why}");
            return;
        }
        others.extend(outcome.names());
    }
    panic!("{bug:?} is not caught by {invariant} within {within} seeds, only by {others:?}");
}

#[test]
fn skipped_sync_is_caught() {
    assert_caught(Bug::AcknowledgesBeforeSync, invariants::NOTHING_LOST, 40);
}

#[test]
fn lost_vote_is_caught() {
    assert_caught(Bug::ForgetsItsVote, invariants::ELECTION_SAFETY, 40);
}

#[test]
fn duplicated_change_is_caught() {
    assert_caught(Bug::DeliversTwice, invariants::LINEARIZABLE, 40);
}

#[test]
fn stale_local_read_is_caught() {
    assert_caught(Bug::ReadsLocally, invariants::LINEARIZABLE, 40);
}
