//! This crate is only its manifest.
//!
//! `cargo install daemon cli cluster` chooses features for each package alone, and compiles a crate again if any
//! feature below it differs. All three depend on this crate, which turns on the features that only some of them need.
