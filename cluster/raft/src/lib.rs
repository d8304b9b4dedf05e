//! One member's part of the replicated log: a Raft node and its durable store.
//!
//! ```text
//!   node ---> openraft ---> adapter ---> store (redb)
//!                              |-------> transport (a trait) <--> other members
//!                              `-------> state machine = bridge_model::replicated
//! ```
//!
//! [`bridge_model::replicated`] decides what a command does; this crate orders, stores and carries
//! commands.
//!
//! **Architecture invariant:** this crate opens no socket and handles no certificate. The caller
//! supplies the transport and the wall clock, so `tests/sim` can run whole clusters from a seed.
#![forbid(unsafe_code)]

pub mod adapter;
pub mod node;
pub mod store;
pub mod transport;
pub mod types;
