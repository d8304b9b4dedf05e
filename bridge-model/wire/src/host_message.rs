//! Datagrams between the control planes of two Sluice hosts, on the underlay.
//!
//! A message is a VXLAN or GRE packet, so it passes every filter that the tunnels pass. Its VNI is 0, which no bridge
//! has, and the byte beside the VNI is set, so no VTEP encapsulates an end host's frame into one. The payload follows an
//! Ethernet header that no bridge forwards.

use std::net::IpAddr;

use crate::inner::FIRST_SOURCE_PORT;
use crate::ip::{Datagram, Header, PROTOCOL_GRE, PROTOCOL_UDP, Packet};

/// Maximum payload in bytes.
pub const MAX_LEN: usize = 1228;
/// Every host accepts messages on this UDP port, besides the ports of its zones.
pub const DEFAULT_PORT: u16 = 4789;

const VXLAN: [u8; 8] = [0x08, 0, 0, 0, 0, 0, 0, 0xff];
const GRE: [u8; 8] = [0x20, 0, 0x65, 0x58, 0xff, 0, 0, 0];
/// Ethernet header of a message: nearest-bridge destination, invalid all-zero source, and the local experimental type.
pub const ETHERNET: [u8; 14] = [0x01, 0x80, 0xc2, 0, 0, 0x0e, 0, 0, 0, 0, 0, 0, 0x88, 0xb5];
/// CS6, network control (RFC 4594 section 3.1).
const DSCP: u8 = 48;
const TTL: u8 = 64;

/// The outer protocol of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Carrier {
    /// VXLAN to this UDP port.
    Vxlan(u16),
    /// GRE, sent without a checksum.
    Gre,
}

/// The carrier and payload of `packet`, if it is a message. The UDP checksum is not verified.
pub fn parse<'p>(packet: &Packet<'p>) -> Option<(Carrier, &'p [u8])> {
    let (carrier, frame) = match packet.protocol {
        PROTOCOL_UDP => {
            let datagram = Datagram::parse(packet.payload)?;
            (Carrier::Vxlan(datagram.destination), datagram.payload.strip_prefix(&VXLAN)?)
        }
        PROTOCOL_GRE => (Carrier::Gre, packet.payload.strip_prefix(&GRE)?),
        _ => return None,
    };
    let payload = frame.strip_prefix(&ETHERNET)?;
    (payload.len() <= MAX_LEN).then_some((carrier, payload))
}

/// Builds the IP packet of a message. Returns `None` if the payload exceeds [`MAX_LEN`] or the address families differ.
pub fn build((from, to): (IpAddr, IpAddr), carrier: Carrier, payload: &[u8]) -> Option<Vec<u8>> {
    if payload.len() > MAX_LEN {
        return None;
    }
    let behind = |header: &[u8]| [header, &ETHERNET, payload].concat();
    let (protocol, body) = match carrier {
        Carrier::Vxlan(port) => {
            let ports = (FIRST_SOURCE_PORT, port);
            (PROTOCOL_UDP, Datagram::build((from, to), ports, &behind(&VXLAN), true)?)
        }
        Carrier::Gre => (PROTOCOL_GRE, behind(&GRE)),
    };
    Header { dscp: DSCP, ..Header::new(from, to, protocol, TTL) }.packet(&body)
}
