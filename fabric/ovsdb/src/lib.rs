//! Makes a gateway a VTEP of OVN, as a client of an OVSDB server (RFC 7047) with the schema `hardware_vtep`.
//!
//! The gateway writes its physical switch, a logical switch for each bridge, and the VLAN bindings.
//! `ovn-controller-vtep` writes the VNIs, the remote MACs and the flood lists. [`Client`] makes all decisions, without
//! I/O or a clock, and [`run`] connects it to a socket.
//!
//! Local MACs are not written. OVN then sends to every gateway of a network, so a fail-over does not wait for it.
//! An OVN that reads them would keep those of a dead gateway for ever, and send their frames only there.

mod bindings;
mod client;
mod cluster;
mod error;
mod framing;
mod heartbeat;
mod message;
mod networks;
mod replica;
mod socket;
mod southbound;
#[cfg(test)]
mod tests;
mod tls;

pub use client::{Client, Output};
pub use error::Error;
pub use socket::{Remote, run};
pub use tls::Keys;
