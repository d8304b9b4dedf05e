//! Parses the original packet that an ICMP error quotes (RFC 792, RFC 4443 section 2.4 c).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use bridge_model::compile::Encapsulation;
use wire::bfd::{PORT_MULTIHOP, PORT_SINGLE_HOP};
use wire::ip::{
    IPV4_HEADER_LEN, IPV6_HEADER_LEN, PROTOCOL_GRE, PROTOCOL_ICMP, PROTOCOL_ICMPV6, PROTOCOL_UDP,
};

use super::peer::Peer;

/// The start of one of our packets, as quoted in an ICMP error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Quote<'p> {
    pub(super) source: IpAddr,
    pub(super) destination: IpAddr,
    /// The packet's length according to its IP header, in bytes.
    pub(super) len: usize,
    protocol: u8,
    /// The first 8 bytes after the IP header, which every error quotes.
    payload: &'p [u8; 8],
}

/// The kind of a quoted packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Quoted {
    /// A ping with this identifier.
    Ping(u32),
    /// A tunnel or BFD packet that we sent to the peer.
    Traffic,
}

impl<'p> Quote<'p> {
    /// Parses the packet that an error quotes; `None` if we cannot have sent it.
    pub(super) fn parse(bytes: &'p [u8]) -> Option<Self> {
        let version = bytes.first()? >> 4;
        let header_len = if version == 4 { IPV4_HEADER_LEN } else { IPV6_HEADER_LEN };
        let (header, rest) = bytes.split_at_checked(header_len)?;
        let payload = rest.first_chunk()?;
        match version {
            // Our IPv4 packets have no options and have DF set.
            4 if header[0] == 0x45 && header[6] & 0xe0 == 0x40 => Some(Self {
                source: Ipv4Addr::from_octets(*header[12..].first_chunk()?).into(),
                destination: Ipv4Addr::from_octets(*header[16..].first_chunk()?).into(),
                len: usize::from(u16::from_be_bytes([header[2], header[3]])),
                protocol: header[9],
                payload,
            }),
            6 => Some(Self {
                source: Ipv6Addr::from_octets(*header[8..].first_chunk()?).into(),
                destination: Ipv6Addr::from_octets(*header[24..].first_chunk()?).into(),
                len: usize::from(u16::from_be_bytes([header[4], header[5]])) + IPV6_HEADER_LEN,
                protocol: header[6],
                payload,
            }),
            _ => None,
        }
    }

    /// Returns the identifier of the quoted packet, if it is an echo request.
    pub(super) fn ping_id(&self) -> Option<u32> {
        let [kind, code, _, _, id @ ..] = *self.payload;
        let request =
            if self.source.is_ipv4() { (PROTOCOL_ICMP, 8, 0) } else { (PROTOCOL_ICMPV6, 128, 0) };
        ((self.protocol, kind, code) == request).then_some(u32::from_be_bytes(id))
    }

    /// Classifies the quoted packet; `None` unless we send such packets to `peer`.
    pub(super) fn of(&self, peer: &Peer) -> Option<Quoted> {
        if ![peer.local, peer.ping_source].contains(&self.source) || self.destination != peer.remote
        {
            return None;
        }
        let port = u16::from_be_bytes([self.payload[2], self.payload[3]]);
        match self.protocol {
            PROTOCOL_UDP => {
                let is_tunnel = matches!(peer.encapsulation, Encapsulation::Vxlan { port: ours, .. } if ours == port);
                let is_bfd = matches!(port, PORT_SINGLE_HOP | PORT_MULTIHOP);
                (is_tunnel || is_bfd).then_some(Quoted::Traffic)
            }
            PROTOCOL_GRE => (peer.encapsulation == Encapsulation::Gre).then_some(Quoted::Traffic),
            _ => self.ping_id().map(Quoted::Ping),
        }
    }
}
