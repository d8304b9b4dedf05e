//! The seeds of the tests on generated sites. `SLUICE_CASES` scales their number, and `SLUICE_SEED` is the first.

use std::panic::{AssertUnwindSafe, catch_unwind};

use fwd::mac::Isa;

/// A test stops after so many failed seeds.
const MAX_FAILURES: usize = 8;

fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} is {text:?}: give a whole number")))
}

pub(crate) fn cases() -> u64 {
    number("SLUICE_CASES").unwrap_or(10)
}

/// The instruction sets for one of many seeds: all in a long run, and otherwise each in turn.
pub(crate) fn isas(seed: u64) -> Vec<Isa> {
    let all: Vec<Isa> = Isa::available().collect();
    if number("SLUICE_CASES").is_some() { all } else { vec![all[seed as usize % all.len()]] }
}

/// Runs `test` with `count` seeds. It goes on after a failure, so that one rare fault does not hide the next.
pub(crate) fn for_each_seed(count: u64, mut test: impl FnMut(u64)) {
    let first = number("SLUICE_SEED").unwrap_or(0);
    let fails = |seed: &u64| catch_unwind(AssertUnwindSafe(|| test(*seed))).is_err();
    let failed: Vec<u64> = (first..first + count).filter(fails).take(MAX_FAILURES).collect();
    if let Some(seed) = failed.first() {
        panic!("seeds {failed:?} failed; start at the first with SLUICE_SEED={seed}");
    }
}
