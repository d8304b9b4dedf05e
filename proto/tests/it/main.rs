//! All tests of the crate, in one program: unit tests would compile the generated code a second time.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests")]

mod contract;
mod failure;
mod field;
mod generate;
mod log_v1;
mod mask;
mod messages;
mod overlay;
mod releases;
mod replicated;
mod resource;
mod stamps;
