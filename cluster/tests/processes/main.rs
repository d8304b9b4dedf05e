//! Tests with real processes, disks and sockets. A cluster is started as an operator would, used through its API, and
//! its members are killed, paused and corrupted.
//!
//! The ordinary tests are short. The long runs and the measurements are ignored tests, started by
//! `./scripts/soak cluster` and `./scripts/bench cluster`.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stdout,
    clippy::print_stderr,
    clippy::disallowed_methods,
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::unchecked_time_subtraction,
    clippy::large_enum_variant,
    reason = "helpers of tests stop the test, tests read the clock, and measurements print rounded figures"
)]

mod control_socket;
mod damage;
mod etcd;
mod figures;
mod growth;
mod history;
mod killer;
mod leader;
mod ledger;
mod load;
mod member;
mod programmed;
mod reset;
mod soak;
mod stations;
mod trio;
