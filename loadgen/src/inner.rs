//! The IP and UDP headers between a frame's `EtherType` and its probe, which give a device a flow to hash.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use wire::ip::{
    self, Datagram, ETHER_TYPE_IPV4, ETHER_TYPE_IPV6, HOP_LIMIT, IPV4_HEADER_LEN, IPV6_HEADER_LEN,
    PROTOCOL_UDP, UDP_HEADER_LEN,
};

use crate::probe::ETHER_TYPE;

/// The UDP destination port: discard (RFC 863).
const PORT: u16 = 9;
const IPV4_LEN: usize = IPV4_HEADER_LEN + UDP_HEADER_LEN;
const IPV6_LEN: usize = IPV6_HEADER_LEN + UDP_HEADER_LEN;

/// The protocol that carries the probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Inner {
    /// No IP: the probe follows an experimental `EtherType`.
    Raw,
    /// UDP over IPv4.
    Ipv4,
    /// UDP over IPv6.
    Ipv6,
}

/// A received frame after its IP and UDP headers.
#[derive(Clone, Copy, Debug)]
pub struct Stripped<'f> {
    /// A hash of the headers, which the probe's check value covers. The UDP source port is added to it last, as a
    /// little-endian number, so that a sender can update it.
    pub digest: u64,
    /// Length of the headers in bytes.
    pub header_len: usize,
    /// The probe and the payload.
    pub data: &'f [u8],
}

impl Inner {
    /// Length of the headers in bytes.
    #[inline]
    pub const fn header_len(self) -> usize {
        match self {
            Self::Raw => 0,
            Self::Ipv4 => IPV4_LEN,
            Self::Ipv6 => IPV6_LEN,
        }
    }

    /// Returns the `EtherType`, and `data` behind its headers. UDP has source port 0 and no checksum. The addresses are
    /// from the benchmarking ranges of RFC 2544 and RFC 5180.
    pub fn wrap(self, data: &[u8]) -> (u16, Vec<u8>) {
        let ends: [IpAddr; 2] = match self {
            Self::Raw => return (ETHER_TYPE, data.to_vec()),
            Self::Ipv4 => [1, 2].map(|host| Ipv4Addr::new(198, 19, 0, host).into()),
            Self::Ipv6 => [1, 2].map(|host| Ipv6Addr::new(0x2001, 2, 0, 0, 0, 0, 0, host).into()),
        };
        let header = ip::Header::new(ends[0], ends[1], PROTOCOL_UDP, HOP_LIMIT);
        // Neither step can fail, because profiles limit frames to the largest MTU.
        let datagram = Datagram::build(ends.into(), (0, PORT), data, false);
        let packet = datagram.and_then(|datagram| header.packet(&datagram));
        (header.ether_type(), packet.unwrap_or_default())
    }

    /// Returns the protocol that a frame of the generator with this `EtherType` has.
    #[inline]
    pub const fn of(ether_type: u16) -> Self {
        match ether_type {
            ETHER_TYPE_IPV4 => Self::Ipv4,
            ETHER_TYPE_IPV6 => Self::Ipv6,
            _ => Self::Raw,
        }
    }

    /// Splits the headers off an Ethernet payload. Returns `None` if it is not the generator's protocol.
    #[inline(always)]
    pub fn strip(ether_type: u16, bytes: &[u8]) -> Option<Stripped<'_>> {
        match ether_type {
            ETHER_TYPE => Some(Stripped { digest: 0, header_len: 0, data: bytes }),
            ETHER_TYPE_IPV4 => strip_udp::<IPV4_LEN>(bytes, 9),
            ETHER_TYPE_IPV6 => strip_udp::<IPV6_LEN>(bytes, 6),
            _ => None,
        }
    }
}

/// Splits off `LEN` bytes of IP and UDP headers, whose protocol number is at offset `protocol`.
#[inline(always)]
fn strip_udp<const LEN: usize>(bytes: &[u8], protocol: usize) -> Option<Stripped<'_>> {
    let (header, data) = bytes.split_first_chunk::<LEN>()?;
    let is_ours =
        header[protocol] == PROTOCOL_UDP && header[LEN - 6..LEN - 4] == PORT.to_be_bytes();
    let first = u64::from(u32::from_le_bytes(*header.first_chunk()?));
    let add = |sum: u64, word: &[u8; 8]| sum.rotate_left(9).wrapping_add(u64::from_le_bytes(*word));
    let digest = header.as_rchunks().1.iter().fold(first, add);
    is_ours.then_some(Stripped { digest, header_len: LEN, data })
}
