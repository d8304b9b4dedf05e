//! The site and its compiler.
//!
//! The objects of a site and their constraints, the site file, the replicated state machine that changes
//! a site, and the compilation of a site into the tables that the data plane reads.
//!
//! **Architecture invariant:** no I/O, clock, thread, random number, async runtime, DPDK or `unsafe`.
//! The same input gives the same output in the same order, on every host and in every test.
#![forbid(unsafe_code)]

pub mod assignment;
pub mod catalog;
pub mod compile;
pub mod election;
pub mod fnv;
pub mod key;
pub mod lacp;
pub mod nearest;
pub mod preflight;
pub mod reach;
pub mod replicated;
pub mod reuse;
pub mod site;
pub mod suppression;
pub mod switchover;
pub mod text;
pub mod topology;
pub mod types;
pub mod vtep_setup;
