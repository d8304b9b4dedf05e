//! Integration tests of the data plane, checked against the oracle.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::cast_possible_truncation,
    reason = "helpers of tests are tests; generators take the low bits of random words"
)]

mod accounting;
mod bench;
mod capture_mirror;
mod captures;
mod crowded_table;
mod differential;
mod edge_cases;
mod external_vteps;
mod flapping;
mod flood_backlog;
mod flood_groups;
mod history;
mod invariants;
mod lag;
mod leases;
mod mac_sync;
mod offloaded;
mod overlay;
mod pair;
mod policing;
mod port_modes;
mod publication;
mod rate_limits;
mod redirect;
mod rules;
mod scale;
mod seeds;
mod standby_trunk;
mod switchover;
mod takeover_monitor;
mod transit;
mod tunnels;
mod underlay;
