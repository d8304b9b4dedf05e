//! All fail-over policy, as state machines. The design is in `docs/design/failover.md`.
//!
//! A machine takes the time and an event, and returns actions. There are three machines because their threads must not
//! wait for each other:
//!
//! ```text
//!                 orders               reports
//!   Coordinator ---------->  Member  ---------->  Gateway  --->  deadlines, what to compile, announcements
//!    |    ^                  ^  | ^                 |
//!    v    |       heartbeats |  v +----- orders ----+
//!    Raft log                network
//! ```
//!
//! * [`member::Member`] holds and arbitrates leases, on the heartbeat thread.
//! * [`coordinator::Coordinator`] follows the log and proposes the next assignment.
//! * [`gateway::Gateway`] decides what this host forwards, until when, and what it announces. Its [`claims`]
//!   cover what leases cannot.
//!
//! [`trunks::Trunks`] finds trunks that pass nothing and runs transit, [`comparison`] finds the peers that only other
//! gateways reach, [`switchover::Relay`] handles single frames
//! during a switchover, [`spof`] finds what would prevent a fail-over, [`coverage`] gives each VLAN its verdict,
//! [`readiness`] says whether frames pass on a VLAN link, [`rebalance`] spreads the VLANs on request,
//! and [`Timing`] holds the timers.
//!
//! **Architecture invariant:** no I/O, clock, thread, random number or `unsafe`.
#![forbid(unsafe_code)]

pub mod announce;
pub mod assignment;
pub mod claims;
pub mod comparison;
pub mod coordinator;
pub mod coverage;
pub mod gateway;
pub mod heartbeat;
mod host;
mod lap;
pub mod lease;
pub mod member;
mod onsets;
pub mod paths;
pub mod probing;
pub mod readiness;
pub mod rebalance;
mod rounds;
pub mod spof;
pub mod standby_trunk;
mod switch_port;
pub mod switchover;
mod timing;
pub mod transit;
pub mod trunks;
mod vids;

pub use host::{Faults, Host, HostFault, trunk_hosts};
pub use timing::Timing;
pub use vids::Vids;
