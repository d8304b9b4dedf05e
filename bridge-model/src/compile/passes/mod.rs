//! The passes, each of which writes one part of the output. The parent module lists them in order.

pub(super) mod flood_groups;
pub(super) mod interfaces;
pub(super) mod lags;
pub(super) mod learning_domains;
pub(super) mod loop_probes;
pub(super) mod mirrors;
pub(super) mod notes;
pub(super) mod ports;
mod reserved;
pub(super) mod static_macs;
pub(super) mod switchover;
mod transit_gaps;
pub(super) mod underlay;
