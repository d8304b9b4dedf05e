//! Catalogues of conditions, events and drop reasons. Counters, the API, `sluice explain` and the manual derive from
//! them.

pub mod condition;
pub mod event;
pub mod reason;
