//! The memif protocol, version 2.0, as VPP and DPDK speak it.
//!
//! The client owns all memory. Over a Unix socket of type `SOCK_SEQPACKET` it hands the server
//! *regions*, and tells where in them the *rings* are. A descriptor in a ring names a buffer in any
//! region, so a client that shares its packet buffers copies nothing. The link is up until either
//! side closes the socket.

pub(crate) mod driver;
mod handshake;
mod message;
mod ring;
#[cfg(test)]
mod tests;

pub use handshake::{HandshakeError, Layout, Link, confirm, connect, disconnect, negotiate, serve};
pub use message::{Direction, Limits, Message, RingPlace};
pub use ring::{Descriptor, Ring};
