//! Strict parsing and building of IPv4 (RFC 791) and IPv6 (RFC 8200) for the tunnel endpoint. Inner packets are only
//! payload, and are parsed leniently in [`super::inner`].

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::bytes::{array, u16_at};
use super::checksum::{self, Sum};

/// The `EtherType` of IPv4.
pub const ETHER_TYPE_IPV4: u16 = 0x0800;
/// The `EtherType` of IPv6.
pub const ETHER_TYPE_IPV6: u16 = 0x86dd;
/// Length in bytes of an IPv4 header without options.
pub const IPV4_HEADER_LEN: usize = 20;
/// Length in bytes of the IPv6 header.
pub const IPV6_HEADER_LEN: usize = 40;
/// Protocol number of ICMP.
pub const PROTOCOL_ICMP: u8 = 1;
/// Protocol number of UDP.
pub const PROTOCOL_UDP: u8 = 17;
/// Protocol number of GRE.
pub const PROTOCOL_GRE: u8 = 47;
/// Protocol number of ICMPv6.
pub const PROTOCOL_ICMPV6: u8 = 58;
/// The next header of an IPv6 fragment (RFC 8200 section 4.5).
pub const PROTOCOL_IPV6_FRAGMENT: u8 = 44;
/// ECN codepoint CE: congestion experienced (RFC 3168 section 5).
pub const ECN_CONGESTED: u8 = 3;
/// ECN codepoint ECT(1): ECN-capable transport. A router may set it as a milder congestion mark (RFC 6040 section 4.2).
pub const ECN_ECT_1: u8 = 1;
/// ECN codepoint ECT(0): ECN-capable transport.
pub const ECN_ECT_0: u8 = 2;
/// Hop limit (TTL) of packets that we originate, unless a protocol requires 255.
pub const HOP_LIMIT: u8 = 64;

/// Returns a sentence that explains why `address` is not a valid unicast host address; `None` if it is valid.
pub fn why_not_host_address(address: IpAddr) -> Option<&'static str> {
    let first = match address {
        IpAddr::V4(v4) => v4.octets()[0],
        IpAddr::V6(_) => 1,
    };
    if address.is_multicast() {
        Some("it is a multicast address")
    } else if address.is_loopback() {
        Some("it is a loopback address, which never leaves a host")
    } else if address.is_unspecified() || first == 0 {
        // RFC 1122 section 3.2.1.3: net 0 is "this network".
        Some("it does not identify a host")
    } else if address == IpAddr::V4(Ipv4Addr::BROADCAST) {
        Some("it is the broadcast address")
    } else if first >= 240 {
        // Class E is reserved (RFC 1112 section 4).
        Some("it is a reserved class E address")
    } else {
        None
    }
}

/// Whether `address` is a valid unicast host address.
pub fn is_host_address(address: IpAddr) -> bool {
    why_not_host_address(address).is_none()
}

/// Errors from parsing an IP packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IpError {
    /// The header is truncated, or has a wrong version or an invalid length.
    #[error("the IP header is malformed")]
    Header,
    /// The checksum of the IPv4 header is wrong.
    #[error("the checksum of the IPv4 header is wrong")]
    Checksum,
    /// The packet is an IPv4 fragment. (An IPv6 fragment parses with [`PROTOCOL_IPV6_FRAGMENT`] in
    /// [`Packet::protocol`].)
    #[error("the packet is a fragment")]
    Fragment,
}

/// An IP packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Packet<'p> {
    pub source: IpAddr,
    pub destination: IpAddr,
    /// The protocol; over IPv6 the next header, which may be an extension header.
    pub protocol: u8,
    /// TTL or hop limit.
    pub hop_limit: u8,
    /// The DSCP, 0 to 63.
    pub dscp: u8,
    /// The ECN field (RFC 3168 section 5), 0 to 3.
    pub ecn: u8,
    /// The payload, without any Ethernet padding.
    pub payload: &'p [u8],
}

impl<'p> Packet<'p> {
    /// Parses an Ethernet payload. Returns `None` if `ether_type` is neither IPv4 nor IPv6.
    pub fn parse(ether_type: u16, bytes: &'p [u8]) -> Option<Result<Self, IpError>> {
        match ether_type {
            ETHER_TYPE_IPV4 => Some(Self::v4(bytes)),
            ETHER_TYPE_IPV6 => Some(Self::v6(bytes)),
            _ => None,
        }
    }

    fn v4(bytes: &'p [u8]) -> Result<Self, IpError> {
        let packet = Self::v4_or_fragment(bytes)?;
        // A fragment has the MF flag or a non-zero offset.
        let is_fragment = u16_at(bytes, 6).is_some_and(|field| field & 0x3fff != 0);
        if is_fragment { Err(IpError::Fragment) } else { Ok(packet) }
    }

    pub(crate) fn v4_or_fragment(bytes: &'p [u8]) -> Result<Self, IpError> {
        let head: [u8; IPV4_HEADER_LEN] = array(bytes, 0).ok_or(IpError::Header)?;
        let header_len = usize::from(head[0] & 15) * 4;
        let total = usize::from(u16::from_be_bytes([head[2], head[3]]));
        if head[0] >> 4 != 4 || header_len < IPV4_HEADER_LEN || total < header_len {
            return Err(IpError::Header);
        }
        let payload = bytes.get(header_len..total).ok_or(IpError::Header)?;
        let header = bytes.get(..header_len).ok_or(IpError::Header)?;
        if !Sum::default().bytes(header).is_correct() {
            return Err(IpError::Checksum);
        }
        let address = |at| array(bytes, at).map_or(Ipv4Addr::UNSPECIFIED, Ipv4Addr::from_octets);
        Ok(Self {
            source: address(12).into(),
            destination: address(16).into(),
            protocol: head[9],
            hop_limit: head[8],
            dscp: head[1] >> 2,
            ecn: head[1] & 3,
            payload,
        })
    }

    fn v6(bytes: &'p [u8]) -> Result<Self, IpError> {
        let head: [u8; IPV6_HEADER_LEN] = array(bytes, 0).ok_or(IpError::Header)?;
        let length = usize::from(u16::from_be_bytes([head[4], head[5]]));
        let payload = bytes
            .get(IPV6_HEADER_LEN..IPV6_HEADER_LEN + length)
            .filter(|_| head[0] >> 4 == 6)
            .ok_or(IpError::Header)?;
        let address = |at| array(bytes, at).map_or(Ipv6Addr::UNSPECIFIED, Ipv6Addr::from_octets);
        Ok(Self {
            source: address(8).into(),
            destination: address(24).into(),
            protocol: head[6],
            hop_limit: head[7],
            dscp: (u16::from_be_bytes([head[0], head[1]]) >> 6 & 0x3f) as u8,
            ecn: head[1] >> 4 & 3,
            payload,
        })
    }
}

/// The fields of an IP header other than lengths and checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    pub source: IpAddr,
    /// Destination address, of the same family as `source`.
    pub destination: IpAddr,
    pub protocol: u8,
    /// TTL or hop limit.
    pub hop_limit: u8,
    /// The DSCP, 0 to 63.
    pub dscp: u8,
    /// The ECN field, 0 to 3.
    pub ecn: u8,
    /// The 20-bit IPv6 flow label.
    pub flow_label: u32,
}

impl Header {
    /// A header without DSCP, ECN and flow label.
    pub const fn new(source: IpAddr, destination: IpAddr, protocol: u8, hop_limit: u8) -> Self {
        Self { source, destination, protocol, hop_limit, dscp: 0, ecn: 0, flow_label: 0 }
    }

    /// The `EtherType` of a frame that carries this header.
    pub const fn ether_type(&self) -> u16 {
        if self.destination.is_ipv4() { ETHER_TYPE_IPV4 } else { ETHER_TYPE_IPV6 }
    }

    /// Builds the header for `len` bytes of payload. IPv4: no options, identification 0 and DF set (an atomic datagram,
    /// RFC 6864), checksum computed. Returns `None` if the families differ or the length does not fit its field.
    pub fn build(&self, len: usize) -> Option<Vec<u8>> {
        let class = self.dscp << 2 | self.ecn;
        match (self.source, self.destination) {
            (IpAddr::V4(source), IpAddr::V4(destination)) => {
                let total = u16::try_from(len + IPV4_HEADER_LEN).ok()?;
                let mut header = vec![0x45, class];
                header.extend(total.to_be_bytes());
                header.extend([0, 0, 0x40, 0, self.hop_limit, self.protocol, 0, 0]);
                header.extend(source.octets());
                header.extend(destination.octets());
                let checksum = checksum::internet(&header).to_be_bytes();
                header[10..12].copy_from_slice(&checksum);
                Some(header)
            }
            (IpAddr::V6(source), IpAddr::V6(destination)) => {
                let length = u16::try_from(len).ok()?;
                let first = 6 << 28 | u32::from(class) << 20 | self.flow_label & 0xf_ffff;
                let mut header = first.to_be_bytes().to_vec();
                header.extend(length.to_be_bytes());
                header.extend([self.protocol, self.hop_limit]);
                header.extend(source.octets());
                header.extend(destination.octets());
                Some(header)
            }
            _ => None,
        }
    }

    /// Builds the whole packet: header and payload.
    pub fn packet(&self, payload: &[u8]) -> Option<Vec<u8>> {
        let mut packet = self.build(payload.len())?;
        packet.extend(payload);
        Some(packet)
    }
}

/// A UDP datagram (RFC 768).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Datagram<'p> {
    /// Source port.
    pub source: u16,
    /// Destination port.
    pub destination: u16,
    /// The checksum field; 0 means no checksum.
    pub checksum: u16,
    /// The payload, as delimited by the length field.
    pub payload: &'p [u8],
}

/// Length of a UDP header in bytes.
pub const UDP_HEADER_LEN: usize = 8;

impl<'p> Datagram<'p> {
    /// Parses the payload of an IP packet. Returns `None` if it is truncated or its length field is invalid.
    pub fn parse(bytes: &'p [u8]) -> Option<Self> {
        let length = usize::from(u16_at(bytes, 4)?);
        Some(Self {
            source: u16_at(bytes, 0)?,
            destination: u16_at(bytes, 2)?,
            checksum: u16_at(bytes, 6)?,
            payload: bytes.get(UDP_HEADER_LEN..length)?,
        })
    }

    /// Whether the UDP checksum of `packet` is correct. The caller must handle a checksum of 0.
    pub fn checksum_is_correct(packet: &Packet<'_>) -> bool {
        let length = u16_at(packet.payload, 4).map_or(0, usize::from);
        let Some(datagram) = packet.payload.get(..length) else { return false };
        let Ok(datagram_len) = u32::try_from(datagram.len()) else { return false };
        Sum::default()
            .pseudo(packet.source, packet.destination, PROTOCOL_UDP, datagram_len)
            .bytes(datagram)
            .is_correct()
    }

    /// Builds a datagram between two addresses, with or without a checksum.
    pub fn build(
        (source, destination): (IpAddr, IpAddr),
        (from, to): (u16, u16),
        payload: &[u8],
        with_checksum: bool,
    ) -> Option<Vec<u8>> {
        let length = u16::try_from(payload.len() + UDP_HEADER_LEN).ok()?;
        let mut datagram = Vec::with_capacity(usize::from(length));
        for field in [from, to, length, 0] {
            datagram.extend(field.to_be_bytes());
        }
        datagram.extend(payload);
        if with_checksum {
            let sum = Sum::default()
                .pseudo(source, destination, PROTOCOL_UDP, u32::from(length))
                .bytes(&datagram)
                .checksum();
            // 0 means no checksum, so send the equivalent 0xffff.
            let sum = if sum == 0 { 0xffff } else { sum };
            datagram[6..8].copy_from_slice(&sum.to_be_bytes());
        }
        Some(datagram)
    }
}
