//! The memif protocol, version 2.0, as implemented by VPP and DPDK.
//!
//! The client owns all memory. Over a Unix socket of type `SOCK_SEQPACKET` it passes *regions* to the server, and
//! announces the locations of the *rings* in them. A descriptor in a ring can point to a buffer in any region, so a
//! client that shares its packet buffers copies nothing. The link is up until either side closes the socket.

pub(crate) mod driver;
mod handshake;
mod message;
mod ring;
#[cfg(test)]
mod tests;

pub use handshake::{HandshakeError, Layout, Link, confirm, connect, disconnect, negotiate, serve};
pub use message::{Direction, Limits, Message, RingInfo};
pub use ring::{Descriptor, Ring};
