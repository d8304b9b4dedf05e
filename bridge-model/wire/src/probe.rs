//! The encapsulation of the probes that gateways send into a VLAN or to an access port.
//!
//! Every end host there receives the probes, so they should not trigger error counters. Linux counts an unknown
//! `EtherType` in `rx_dropped`, switches inspect ARP, and a host with IPv6 turned off counts IPv6 as discarded. An IPv4
//! packet to a group without members avoids all of that.

use std::net::{IpAddr, Ipv4Addr};

use super::ethernet::{self, Header};
use super::ip;
use super::reserved::{PROBE, PROBE_ETHER_TYPE};
use crate::types::{MacAddr, VlanTag};

/// IP header of a probe: from 0.0.0.0 to the experimental group of RFC 4727, with an experimental protocol (RFC 3692).
/// Snooping switches flood a link-local group (RFC 4541 section 2.1.2), and routers never forward it. The TTL is not 1,
/// which some switches punt to their CPU.
const QUIET: ip::Header = ip::Header::new(
    IpAddr::V4(Ipv4Addr::UNSPECIFIED),
    IpAddr::V4(Ipv4Addr::new(224, 0, 0, 254)),
    253,
    255,
);

/// The encapsulation of a probe. Both kinds are sent to [`PROBE`], and both are always accepted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Envelope {
    /// An IPv4 packet that no end host counts as an error. Release 0.1.0 bridges it as multicast.
    #[default]
    Quiet,
    /// A bare frame with [`PROBE_ETHER_TYPE`], the only one that release 0.1.0 reads.
    Legacy,
}

impl Envelope {
    /// Builds a frame around `body`, which must fit into an IP packet. `tags` are listed outermost first.
    pub fn frame(self, source: MacAddr, tags: &[VlanTag], body: &[u8]) -> Vec<u8> {
        match self {
            Self::Quiet => {
                let packet = QUIET.packet(body).unwrap_or_default();
                ethernet::build(PROBE, source, tags, QUIET.ether_type(), &packet)
            }
            Self::Legacy => ethernet::build(PROBE, source, tags, PROBE_ETHER_TYPE, body),
        }
    }
}

/// Returns the body of a probe in either envelope, possibly with padding. `None` if the frame has neither envelope.
pub fn body<'f>(frame: &'f [u8], header: &Header) -> Option<&'f [u8]> {
    let payload = frame.get(header.payload_offset()..)?;
    if header.type_or_length == PROBE_ETHER_TYPE {
        return Some(payload);
    }
    let packet = ip::Packet::parse(header.type_or_length, payload)?.ok()?;
    let is_ours = packet.destination == QUIET.destination && packet.protocol == QUIET.protocol;
    is_ours.then_some(packet.payload)
}
