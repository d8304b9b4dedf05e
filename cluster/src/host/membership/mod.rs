//! Cluster membership: founding, joining, admission and removal.

pub(super) mod admin;
pub(super) mod admission;
pub(super) mod join;
pub(super) mod registration;
mod voter_advice;
