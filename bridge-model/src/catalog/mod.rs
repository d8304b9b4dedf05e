//! The closed lists that Sluice reports from. Counters, the API, `sluice explain` and the manual follow them.

pub mod condition;
pub mod event;
pub mod reason;
