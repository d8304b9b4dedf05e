//! The data plane as its users see it, judged by the oracle.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::cast_possible_truncation,
    reason = "helpers of tests are tests; generators take the low bits of random words"
)]

mod accounting;
mod aftermath;
mod aggregation;
mod bench;
mod budgets;
mod differential;
mod external;
mod flapping;
mod generate;
mod groups;
mod history;
mod leases;
mod offloaded;
mod overlay;
mod port_modes;
mod publication;
mod random;
mod redirect;
mod rules;
mod scale;
mod sharing;
mod taps;
mod transit;
mod tunnels;
mod underlay;
