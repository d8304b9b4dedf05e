//! What the gateway decides, and nothing else.
//!
//! Types, wire formats, topology and its validation, the site file, the forwarding oracle, and the
//! compilation of a topology into the tables that the data plane reads.
//!
//! **Architecture invariant:** no I/O, clock, thread, random number, async runtime, DPDK or `unsafe`.
//! The same input gives the same output in the same order, on every host and in every test.
#![forbid(unsafe_code)]

pub mod capacity;
pub mod compile;
pub mod condition;
pub mod election;
pub mod fuse;
pub mod guard;
pub mod handover;
pub mod lacp;
pub mod lint;
pub mod nearest;
pub mod oracle;
pub mod pvid;
pub mod reason;
pub mod replicated;
pub mod right;
pub mod site;
pub mod snoop;
pub mod text;
pub mod topology;
pub mod truncation;
pub mod types;
pub mod underlay;
pub mod wire;
