//! What a host knows of an overlay that somebody else runs: peers, MACs and routes in, local MACs out.
//!
//! ```text
//!   adapter or API client <-- Session --> Fabric --- Learned ---> the compiler
//!                                           ^------- MacTable --> the MAC table
//! ```
//!
//! [`Fabric`] decides, and has no I/O or clock. Adapters see only a [`Session`].
#![forbid(unsafe_code)]

mod facts;
mod interface;
pub mod limits;
mod macs;
mod outbox;
mod problems;
mod session;
mod state;
#[cfg(test)]
mod tests;
mod tunnels;
mod zone;

pub use bridge_model::compile::NextHop;
pub use interface::{Bridge, Event, Health, Link, RemoteMac, Site, Update};
pub use ipnet::IpNet;
pub use macs::{Bindings, MacKey, MacTable, Whereabouts};
pub use session::{Hub, Session};
pub use state::{Counts, Fabric};
pub use zone::Zone;
