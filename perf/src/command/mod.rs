//! Commands of `sluice-perf` that do more than measure and print one table.

pub(crate) mod all;
pub(crate) mod compare;
pub(crate) mod instructions;

/// Exit code for a performance regression, distinct from both success and error.
pub(crate) const REGRESSION: u8 = 13;
