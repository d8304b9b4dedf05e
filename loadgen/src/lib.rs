//! A packet generator with a verifying sink: what measures a gateway, or anything else that moves
//! frames between interfaces.
//!
//! ```text
//!   profile, flags --> Profile --> Session (links) ----> Engine, one core:
//!                                    per stream: pace -> template -> patch -> transmit
//!                                    per port:   receive -> verify -> tally, latency
//!   control thread: one line a second, result.json  <---- snapshots ----'
//! ```
//!
//! Each frame says which one it is and when it was due. So the sink knows what got lost, came twice,
//! came late or elsewhere, and latency counts from the time at which a frame should have left: a
//! generator that is held up does not hide the wait (no coordinated omission).
//!
//! **Architecture invariant:** knows nothing of what it measures: no bridge, no forwarder, no site
//! file. In the packet loop no allocation, lock, system call or log line, except to wake a peer that
//! does not poll and to unmap one that has gone.
#![expect(clippy::inline_always, reason = "the loops over frames are compiled for each shape")]

pub mod clock;
pub mod engine;
pub mod flow;
pub mod intervals;
pub mod lacp;
pub mod latency;
pub mod link;
pub mod pace;
pub mod prepared;
pub mod probe;
pub mod profile;
pub mod result;
pub mod search;
pub mod session;
pub mod sink;
pub mod source;
pub mod steady;
pub mod tally;
pub mod template;
pub mod tunnel;
pub mod window;
