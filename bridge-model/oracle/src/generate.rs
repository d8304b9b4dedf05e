//! Random sites and frames, drawn from a seed. The tests of the compiler, the replicated site and the pipeline share them.
#![allow(
    clippy::unwrap_used,
    clippy::missing_panics_doc,
    clippy::cast_possible_truncation,
    reason = "only tests call this; generators take the low bits of random words"
)]

mod frame;
pub mod overlay;
mod port_security;
mod random;
mod site;

pub use frame::frame;
pub use port_security::{guarded_payload, source_guard, with_port_security};
pub use random::Random;
pub use site::{
    INTERFACES, VIDS, end_host, host, interface, name, random_view, topology, vid, view,
    with_rate_limits,
};
