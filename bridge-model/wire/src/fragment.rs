//! IPv4 (RFC 791 section 3.2) and IPv6 (RFC 8200 section 4.5) fragments: parsing, fragmentation, and the header of a
//! reassembled packet. Nothing here allocates.

use super::bytes::{array, u16_at};
use super::checksum;
use super::ip::{
    ETHER_TYPE_IPV4, ETHER_TYPE_IPV6, IPV4_HEADER_LEN, IPV6_HEADER_LEN, PROTOCOL_IPV6_FRAGMENT,
    Packet,
};

/// Length of the IPv6 fragment header in bytes.
pub const IPV6_FRAGMENT_HEADER_LEN: usize = 8;
/// Maximum number of fragments per packet. A jumbo frame needs 18 at the smallest probed MTU, 576.
pub const MAX_FRAGMENTS: usize = 32;
/// Maximum payload length to fragment or reassemble: a jumbo frame with its tags and tunnel headers.
pub const MAX_PAYLOAD_LEN: usize = 9728;

/// Unit of fragment offsets, in bytes.
const UNIT: usize = 8;
/// The MF flag of IPv4.
const MORE_FRAGMENTS: u16 = 0x2000;

/// The part of a packet's payload that one fragment carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part {
    /// The offset of its first byte, a multiple of 8.
    pub start: usize,
    /// The offset just past its last byte.
    pub end: usize,
    /// Whether this is the last part of the payload.
    pub is_last: bool,
}

/// A parsed IP fragment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fragment<'p> {
    /// The fragment's header, with the protocol of the whole packet, and its part of the payload.
    pub packet: Packet<'p>,
    /// The ID shared by all fragments of a packet; 16 bits in IPv4.
    pub identification: u32,
    /// The position of the fragment's payload in the whole payload.
    pub part: Part,
}

impl<'p> Fragment<'p> {
    /// Parses an Ethernet payload of type `ether_type`. Returns `None` if it is not a fragment, is empty, or is a
    /// non-final fragment whose length is not a multiple of 8.
    pub fn parse(ether_type: u16, bytes: &'p [u8]) -> Option<Self> {
        let fragment = match ether_type {
            ETHER_TYPE_IPV4 => Self::v4(bytes)?,
            ETHER_TYPE_IPV6 => Self::v6(bytes)?,
            _ => return None,
        };
        let Part { start, end, is_last } = fragment.part;
        (start < end && (is_last || end.is_multiple_of(UNIT))).then_some(fragment)
    }

    fn v4(bytes: &'p [u8]) -> Option<Self> {
        let packet = Packet::v4_or_fragment(bytes).ok()?;
        let field = u16_at(bytes, 6)?;
        let start = usize::from(field & 0x1fff) * UNIT;
        let is_last = field & MORE_FRAGMENTS == 0;
        let part = Part { start, end: start + packet.payload.len(), is_last };
        let identification = u16_at(bytes, 4)?.into();
        (start > 0 || !is_last).then_some(Self { packet, identification, part })
    }

    fn v6(bytes: &'p [u8]) -> Option<Self> {
        let outer = Packet::parse(ETHER_TYPE_IPV6, bytes)?.ok()?;
        if outer.protocol != PROTOCOL_IPV6_FRAGMENT {
            return None;
        }
        let (head, payload) = outer.payload.split_first_chunk::<IPV6_FRAGMENT_HEADER_LEN>()?;
        let field = u16_at(head, 2)?;
        let start = usize::from(field >> 3) * UNIT;
        Some(Self {
            packet: Packet { protocol: head[0], payload, ..outer },
            identification: u32::from_be_bytes(array(head, 4)?),
            part: Part { start, end: start + payload.len(), is_last: field & 1 == 0 },
        })
    }
}

/// Splits a payload of `len` bytes into parts of at most `room` bytes, in order. Returns `None` if that exceeds
/// [`MAX_FRAGMENTS`] or [`MAX_PAYLOAD_LEN`].
pub fn parts(len: usize, room: usize) -> Option<impl Iterator<Item = Part> + Clone> {
    let step = room / UNIT * UNIT;
    if step == 0 || len > MAX_PAYLOAD_LEN || len.div_ceil(step) > MAX_FRAGMENTS {
        return None;
    }
    let part =
        move |start| Part { start, end: len.min(start + step), is_last: len <= start + step };
    Some((0..len).step_by(step).map(part))
}

/// Rewrites a packet's header for one of its fragments. `header` is an IPv4 header without options, or an IPv6 header
/// plus room for the fragment header; anything else is left unchanged. DF is cleared, so that a router can fragment
/// further.
pub fn write_header(header: &mut [u8], identification: u32, part: Part) {
    let (start, len) = (narrow(part.start), part.end - part.start);
    let identification = identification.to_be_bytes();
    if header.len() == IPV4_HEADER_LEN {
        let flags = if part.is_last { 0 } else { MORE_FRAGMENTS };
        header[4..6].copy_from_slice(&identification[2..]);
        finish_v4(header, flags | start >> 3, len);
    } else if header.len() == IPV6_HEADER_LEN + IPV6_FRAGMENT_HEADER_LEN {
        let [high, low] = (start | u16::from(!part.is_last)).to_be_bytes();
        let protocol = std::mem::replace(&mut header[6], PROTOCOL_IPV6_FRAGMENT);
        header[4..6].copy_from_slice(&narrow(IPV6_FRAGMENT_HEADER_LEN + len).to_be_bytes());
        header[40..44].copy_from_slice(&[protocol, 0, high, low]);
        header[44..].copy_from_slice(&identification);
    }
}

/// The header fields of a reassembled packet that differ from those of its fragments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reassembled {
    /// The upper-layer protocol.
    pub protocol: u8,
    /// The ECN field, 0 to 3.
    pub ecn: u8,
    /// Payload length in bytes.
    pub len: usize,
}

impl Reassembled {
    /// Rewrites the first 20 bytes of an IPv4 fragment, or the first 40 of an IPv6 fragment, into the reassembled
    /// packet's header. Any other `header` is left unchanged. IPv4 options are dropped.
    pub fn write_header(self, header: &mut [u8]) {
        if header.len() == IPV4_HEADER_LEN {
            header[0] = 0x45;
            header[1] = header[1] & !3 | self.ecn;
            finish_v4(header, 0, self.len);
        } else if header.len() == IPV6_HEADER_LEN {
            header[1] = header[1] & !0x30 | self.ecn << 4;
            header[4..6].copy_from_slice(&narrow(self.len).to_be_bytes());
            header[6] = self.protocol;
        }
    }
}

/// Combines the ECN fields of two fragments into the more severe mark (RFC 3168 section 5.3). Returns `None` if only
/// one is ECN-capable, which no valid sender produces.
pub const fn combined_ecn(one: u8, other: u8) -> Option<u8> {
    match (one, other) {
        (0, 0) => Some(0),
        (0, _) | (_, 0) => None,
        (3, _) | (_, 3) => Some(3),
        (1, _) | (_, 1) => Some(1),
        _ => Some(2),
    }
}

fn finish_v4(header: &mut [u8], flags_and_offset: u16, payload_len: usize) {
    header[2..4].copy_from_slice(&narrow(IPV4_HEADER_LEN + payload_len).to_be_bytes());
    header[6..8].copy_from_slice(&flags_and_offset.to_be_bytes());
    header[10..12].fill(0);
    let sum = checksum::internet(header);
    header[10..12].copy_from_slice(&sum.to_be_bytes());
}

fn narrow(len: usize) -> u16 {
    u16::try_from(len).unwrap_or(u16::MAX)
}
