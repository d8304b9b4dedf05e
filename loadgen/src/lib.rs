//! A packet generator with a verifying sink, for measuring a gateway or any other device that forwards frames between
//! interfaces.
//!
//! ```text
//!   profile, flags --> Profile --> Session (links) ----> an Engine on each core:
//!                                    per stream: pace -> template -> patch -> transmit
//!                                    per port:   receive -> verify -> tally, latency
//!   control thread: one line a second, result.json  <---- snapshots ----'
//! ```
//!
//! Each frame carries its sequence number and the time at which it was due. So the sink detects lost, duplicated, late
//! and misdirected frames, and latency counts from the scheduled send time: a delayed generator does not hide the wait
//! (no coordinated omission).
//!
//! **Architecture invariant:** the generator is independent of the device under test: no bridge, no forwarder, no site
//! file. The packet loop has no allocation, lock, system call or log line, except to wake a peer that does not poll, to
//! unmap one that has disconnected, and to answer an IPv6 neighbour solicitation.
#![expect(clippy::inline_always, reason = "the loops over frames are compiled for each shape")]

pub mod checksum;
pub mod clock;
pub mod cores;
pub mod engine;
pub mod flow;
pub mod inner;
pub mod intervals;
pub mod lacp;
pub mod latency;
pub mod link;
pub mod neighbor;
pub mod outcome;
pub mod pace;
pub mod prepared;
pub mod probe;
pub mod profile;
pub mod result;
pub mod search;
pub mod session;
pub mod share;
pub mod sink;
pub mod source;
pub mod steady;
pub mod tally;
pub mod template;
pub mod tunnel;
pub mod vteps;
pub mod window;
