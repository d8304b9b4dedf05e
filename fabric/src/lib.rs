//! A host's state for an externally controlled overlay: it imports peers, MACs and routes, and exports local MACs.
//!
//! ```text
//!   adapter or API client <-- Session --> Fabric --- Learned ---> the compiler
//!                                           ^------- MacTable --> the MAC table
//! ```
//!
//! [`Fabric`] holds the logic, and has no I/O or clock. Adapters see only a [`Session`].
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
pub use interface::{Bridge, Event, Health, Link, Owner, RemoteMac, Sessions, Site, Update};
pub use ipnet::IpNet;
pub use macs::{Bindings, MacKey, MacLocation, MacTable};
pub use session::{Hub, Session};
pub use state::{Counts, Fabric};
pub use zone::Zone;
