//! Outer headers of tunnel packets: builds them as a peer would, and parses them for display.

use std::fmt;
use std::net::IpAddr;

use bridge_model::compile::{Encapsulation, PeerTable, UnderlayLinkTable, UnderlayTable};
use bridge_model::types::{MacAddr, Tpid, VlanTag, Vni};
use wire::bytes::array;
use wire::ethernet::{self, Header};
use wire::fragment::Fragment;
use wire::ip::{self, Datagram, HOP_LIMIT, PROTOCOL_GRE, PROTOCOL_UDP, Packet, UDP_HEADER_LEN};
use wire::tunnel::{Mark, gre, gre_header, vxlan, vxlan_header};

use super::fields::DEFAULT_SOURCE;

/// The first of the UDP source ports that RFC 7348 recommends.
const SOURCE_PORT: u16 = 49_152;

/// The fields of a tunnel packet's outer headers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outer {
    pub(super) source: IpAddr,
    destination: IpAddr,
    pub(super) vni: u32,
    /// UDP source port of VXLAN; `None` for GRE.
    source_port: Option<u16>,
}

impl Outer {
    /// Parses a tunnel packet or its first fragment.
    pub(super) fn parse(frame: &[u8], underlay: &UnderlayTable) -> Option<Self> {
        let header = Header::parse(frame).ok()?;
        let bytes = frame.get(header.payload_offset()..)?;
        let packet = match Fragment::parse(header.type_or_length, bytes) {
            Some(fragment) => (fragment.part.start == 0).then_some(fragment.packet)?,
            None => Packet::parse(header.type_or_length, bytes)?.ok()?,
        };
        let port = |at| array(packet.payload, at).map(u16::from_be_bytes);
        let (inner, source_port) = match packet.protocol {
            PROTOCOL_GRE => (gre(packet.payload), None),
            PROTOCOL_UDP if underlay.vxlan_ports.contains(&port(2)?) => {
                (vxlan(packet.payload.get(UDP_HEADER_LEN..)?), port(0))
            }
            _ => return None,
        };
        let Packet { source, destination, .. } = packet;
        Some(Self { source, destination, vni: inner.ok()?.vni, source_port })
    }
}

impl fmt::Display for Outer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { source, destination, vni, source_port } = self;
        match source_port {
            Some(port) => {
                write!(f, "VXLAN VNI {vni}, {source} > {destination}, source port {port}")
            }
            None => write!(f, "GRE key {vni}, {source} > {destination}"),
        }
    }
}

/// Encapsulates `frame` as `peer` would for this host, in an untagged outer frame.
pub(super) fn from_peer(peer: &PeerTable, vni: Vni, frame: &[u8]) -> Option<Vec<u8>> {
    let (protocol, payload) = match peer.encapsulation {
        Encapsulation::Gre => (PROTOCOL_GRE, [&gre_header(vni, Mark::NONE)[..], frame].concat()),
        Encapsulation::Vxlan { port, .. } => {
            let inner = [&vxlan_header(vni, Mark::NONE)[..], frame].concat();
            let ends = (peer.remote, peer.local);
            (PROTOCOL_UDP, Datagram::build(ends, (SOURCE_PORT, port), &inner, true)?)
        }
    };
    let header = ip::Header::new(peer.remote, peer.local, protocol, HOP_LIMIT);
    let packet = header.packet(&payload)?;
    Some(ethernet::build(MacAddr::ZERO, DEFAULT_SOURCE, &[], header.ether_type(), &packet))
}

/// Rewrites a peer's packet as the underlay would deliver it to `link`: to the link's MAC and VLAN, from the last hop
/// if known. A frame without an Ethernet header is returned unchanged.
pub(super) fn delivered(
    frame: &[u8],
    link: &UnderlayLinkTable,
    last_hop: Option<MacAddr>,
) -> Vec<u8> {
    let Ok(header) = Header::parse(frame) else { return frame.to_vec() };
    let destination = if header.destination.is_group() { header.destination } else { link.mac };
    let tag = link.vlan.map(|vid| VlanTag { tpid: Tpid::CTag, tci: vid.get() });
    let packet = frame.get(header.payload_offset()..).unwrap_or_default();
    let source = last_hop.unwrap_or(header.source);
    ethernet::build(destination, source, tag.as_slice(), header.type_or_length, packet)
}
