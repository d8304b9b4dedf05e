//! Commands of `sluice-perf` that do more than measure and print one table.

pub(crate) mod all;
pub(crate) mod compare;
pub(crate) mod instructions;

use std::num::NonZeroUsize;

/// Exit code for a performance regression, distinct from both success and error.
pub(crate) const REGRESSION: u8 = 13;

/// Parses the value of `--rounds`.
pub(crate) fn rounds(text: &str) -> Result<NonZeroUsize, &'static str> {
    text.parse().map_err(|_| "write a whole number of 1 or more")
}
