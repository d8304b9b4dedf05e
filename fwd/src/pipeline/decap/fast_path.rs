//! The per-packet fast path for outer headers: unfragmented IP without options or trailing bytes, carrying VXLAN, or
//! GRE with only a key. [`super::vxlan_burst`] handles the most common case in bulk.
//!
//! Bytes are compared eight at a time as little-endian words, which needs no swap on little-endian CPUs.

use bridge_model::types::SegmentId;
use wire::ip::{IPV4_HEADER_LEN, IPV6_HEADER_LEN, PROTOCOL_GRE, PROTOCOL_UDP};
use wire::tunnel::Mark;

use crate::counters::PortSlot;
use crate::frame::Frame;
use crate::image::{LinkImage, SourceImage, UnderlayImage};
use crate::pipeline::encap::{fold, native_sum};
use crate::pipeline::parse::load_le64;

/// Bytes of the UDP and VXLAN headers.
const VXLAN: usize = 16;
const GRE: usize = 8;
/// Bytes of the IPv4, UDP and VXLAN headers.
pub(in crate::pipeline) const VXLAN_V4: usize = IPV4_HEADER_LEN + VXLAN;

/// The sender, VNI and inner frame offset of a tunnel packet, in one word: `column:16 | port slot:16 | flooded:1 |
/// start:7 | VNI:24`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(transparent)]
pub(super) struct DecapInfo(u64);

impl DecapInfo {
    /// The packet needs the slow path. VNI 0 is never valid.
    pub(super) const NONE: Self = Self(0);

    #[inline]
    pub(super) fn new(
        underlay: &UnderlayImage,
        from: (u16, &SourceImage),
        key: u32,
        start: usize,
    ) -> Self {
        let mark = Mark(if from.1.is_host { key.to_be_bytes()[0] } else { from.1.mark.0 });
        if mark.is_redirected() || underlay.needs_segment_mark && mark.segment() != SegmentId::NONE
        {
            return Self::NONE;
        }
        let column = u64::from(underlay.column(from, mark)) << 48;
        let (slot, flooded) = (u64::from(from.1.slot.0) << 32, u64::from(mark.0 & 0x80) << 24);
        // `start` is at most 18 + 40 + 16, so it fits 7 bits.
        Self(column | slot | flooded | (start as u64 & 0x7f) << 24 | u64::from(key) & 0xff_ffff)
    }

    /// Replaces the VNI with that of `key`.
    #[inline]
    pub(super) const fn with_vni(self, key: u32) -> Self {
        Self(self.0 & !0xff_ffff | key as u64 & 0xff_ffff)
    }

    #[inline]
    pub(super) const fn column(self) -> u16 {
        (self.0 >> 48) as u16
    }

    /// The counter slot of the sending peer.
    #[inline]
    pub(super) const fn slot(self) -> PortSlot {
        PortSlot((self.0 >> 32 & 0xffff) as u16)
    }

    /// The offset of the inner frame.
    #[inline]
    pub(super) const fn start(self) -> usize {
        (self.0 >> 24 & 0x7f) as usize
    }

    /// Returns the frame's mark, reduced to its flooded bit, which says whether other hosts also got a copy.
    #[inline]
    pub(super) const fn mark(self) -> Mark {
        Mark((self.0 >> 24 & 0x80) as u8)
    }

    #[inline]
    pub(super) const fn vni(self) -> u32 {
        (self.0 & 0xff_ffff) as u32
    }
}

pub(super) const fn mask(bytes: [u8; 8]) -> u64 {
    u64::from_le_bytes(bytes)
}

/// Mask for the version, low ECN bit, total length and fragment fields of an IPv4 header.
const PLAIN: u64 = mask([0xff, 1, 0xff, 0xff, 0, 0, 0x3f, 0xff]);

/// Returns 0 if the IPv4 header in these words has no options, is not a fragment, has neither CE nor ECT(1) (which must
/// be propagated), has the given total length, and has a valid checksum. Vector code combines such words faster than
/// comparisons.
#[inline]
pub(super) const fn ipv4_mismatch([a, b, c]: [u64; 3], bytes: u64) -> u64 {
    (a & PLAIN ^ (0x45 | be16(bytes) << 16))
        | bytes >> 16
        | (ipv4_sum(a, b, c & 0xffff_ffff) ^ 0xffff)
}

/// The expected Ethernet header of frames for an underlay link.
#[derive(Clone, Copy, Debug)]
pub(super) struct LinkPattern {
    raw_mac: u64,
    tag_bits: u64,
    tag: u64,
}

impl LinkPattern {
    #[inline]
    pub(super) const fn of(link: &LinkImage) -> Self {
        let (tag_bits, tag) = match link.vlan {
            0 => (0, 0),
            vlan => {
                (mask([0, 0, 0, 0, 0xff, 0xff, 0x0f, 0xff]), 0x81 << 32 | be16(vlan as u64) << 48)
            }
        };
        Self { raw_mac: link.raw_mac, tag_bits, tag }
    }

    /// Returns 0 if a frame that begins with these words has a unicast source, the link's MAC as destination, and the
    /// link's tag with any priority.
    #[inline]
    pub(super) const fn mismatch(self, [first, second]: [u64; 2]) -> u64 {
        let source = first >> 48 | (second & 0xffff_ffff) << 16;
        let is_group_or_none = source & 1 | source.wrapping_sub(1) >> 48;
        (first << 16 ^ self.raw_mac) | is_group_or_none | (second & self.tag_bits ^ self.tag)
    }
}

/// Parses the outer headers of a tunnel packet, with the same result as [`super::slow_path`]. Returns `None` if the
/// packet needs the slow path.
#[inline]
pub(super) fn parse_outer<F: Frame>(
    underlay: &UnderlayImage,
    link: &LinkImage,
    frame: &F,
) -> Option<DecapInfo> {
    let (frame, is_verified) = (frame.bytes(), frame.is_checksum_verified());
    if LinkPattern::of(link).mismatch([load_le64(frame, 0), load_le64(frame, 8)]) != 0 {
        return None;
    }
    let start = link.header_len();
    let packet = frame.get(start..)?;
    let (peer, source, protocol, bytes) = match frame.get(start - 2..)?.first_chunk()? {
        [0x08, 0x00, 0x45] => parse_ipv4(underlay, packet)?,
        [0x86, 0xdd, 0x60..=0x6f] => parse_ipv6(underlay, packet)?,
        _ => return None,
    };
    let payload = packet.get(bytes..)?;
    let (key, bytes) = match protocol {
        PROTOCOL_UDP => {
            let is_correct = || is_verified || udp_is_correct(packet, bytes);
            (parse_vxlan(source, payload, is_correct)?, bytes + VXLAN)
        }
        PROTOCOL_GRE => (parse_gre(source, payload)?, bytes + GRE),
        _ => return None,
    };
    let found = || DecapInfo::new(underlay, (peer, source), key, start + bytes);
    source.state.is_up().then(found)
}

/// The peer, protocol and IP header length of a valid packet to the local address.
type Outer<'u> = (u16, &'u SourceImage, u8, usize);

#[inline]
fn parse_ipv4<'u>(underlay: &'u UnderlayImage, packet: &[u8]) -> Option<Outer<'u>> {
    let head: &[u8; IPV4_HEADER_LEN] = packet.first_chunk()?;
    let (a, b, c) = (load_le64(head, 0), load_le64(head, 8), load_le64(head, 12) >> 32);
    if ipv4_mismatch([a, b, c], packet.len() as u64) != 0 {
        return None;
    }
    let (peer, source) = underlay.peer_v4((b >> 32) as u32)?;
    (source.local[0] & 0xffff_ffff == c).then_some((peer, source, head[9], IPV4_HEADER_LEN))
}

#[inline]
fn parse_ipv6<'u>(underlay: &'u UnderlayImage, packet: &[u8]) -> Option<Outer<'u>> {
    let head: &[u8; IPV6_HEADER_LEN] = packet.first_chunk()?;
    let length = u16::from_be_bytes([head[4], head[5]]);
    // Check for the ECN codepoints CE and ECT(1), which the slow path propagates to the inner packet.
    let is_marked = head[1] >> 4 & 1 != 0;
    if is_marked || packet.len() != IPV6_HEADER_LEN + usize::from(length) {
        return None;
    }
    let source: &[u8; 16] = head[8..].first_chunk()?;
    let (peer, source) = underlay.peer_v6(u128::from_be_bytes(*source).into())?;
    let local = [load_le64(head, 24), load_le64(head, 32)];
    (source.local == local).then_some((peer, source, head[6], IPV6_HEADER_LEN))
}

/// Extracts `mark:8 | VNI:24` from the last word of a VXLAN header, in wire order.
#[inline]
const fn vxlan_key(raw: u32) -> u32 {
    raw.swap_bytes().rotate_right(8)
}

/// Validates the UDP and VXLAN headers, and returns the mark and VNI.
#[inline]
fn parse_vxlan(
    source: &SourceImage,
    payload: &[u8],
    checksum_is_correct: impl FnOnce() -> bool,
) -> Option<u32> {
    let head: &[u8; VXLAN] = payload.first_chunk()?;
    // `a` holds the UDP ports, length and checksum; `b` the VXLAN flags and VNI.
    let (a, b) = (load_le64(head, 0), load_le64(head, 8));
    let expected =
        u64::from(source.vxlan_port.swap_bytes()) << 16 | be16(payload.len() as u64) << 32;
    // A VXLAN port of 0 marks a GRE peer.
    if a & mask([0, 0, 0xff, 0xff, 0xff, 0xff, 0, 0]) != expected
        || b & 0x08 == 0
        || source.vxlan_port == 0
    {
        return None;
    }
    let is_correct =
        if a >> 48 == 0 { source.accepts_zero_checksum } else { checksum_is_correct() };
    is_correct.then_some(vxlan_key((b >> 32) as u32))
}

/// Whether the UDP checksum is valid. `header` is the IP header length in bytes.
fn udp_is_correct(packet: &[u8], header: usize) -> bool {
    let addresses = if header == IPV4_HEADER_LEN { 12 } else { 8 };
    let length = u16::try_from(packet.len().saturating_sub(header)).unwrap_or(0);
    // The pseudo header's addresses directly precede the datagram, so one sum covers both.
    let bytes = packet.get(addresses..).unwrap_or_default();
    let sum = u16::from_be(fold(native_sum(bytes)));
    fold(u32::from(sum) + u32::from(PROTOCOL_UDP) + u32::from(length)) == 0xffff
}

/// Validates the GRE header, and returns its key: the mark and VNI.
#[inline]
fn parse_gre(source: &SourceImage, payload: &[u8]) -> Option<u32> {
    let a = load_le64(payload.first_chunk::<GRE>()?, 0);
    // Require only the key flag and an Ethernet payload. Only a host may set a mark beside the VNI.
    let mark_mask = if source.is_host { 0 } else { 0xff };
    let fixed = a & mask([0xff, 0xff, 0xff, 0xff, mark_mask, 0, 0, 0]);
    let is_plain = fixed == mask([0x20, 0, 0x65, 0x58, 0, 0, 0, 0]) && source.vxlan_port == 0;
    is_plain.then_some(((a >> 32) as u32).swap_bytes())
}

/// Encodes the low 16 bits of a length as a big-endian field in a little-endian word.
#[inline]
pub(in crate::pipeline) const fn be16(bytes: u64) -> u64 {
    bytes.swap_bytes() >> 48
}

/// Returns 0xffff if the header in `a`, `b` and the lower half of `c` has a valid checksum. The check is independent of
/// byte order (RFC 1071 section 2(B)).
#[inline]
const fn ipv4_sum(a: u64, b: u64, c: u64) -> u64 {
    const HALF: u64 = 0xffff_ffff;
    let sum = (a & HALF) + (a >> 32) + (b & HALF) + (b >> 32) + c;
    // Two folds suffice. The sum has 35 bits, 20 after the first fold, and after the second is too small to be any
    // multiple of 0xffff but 0xffff itself.
    let sum = (sum & 0xffff) + (sum >> 16);
    (sum & 0xffff) + (sum >> 16)
}

#[cfg(test)]
mod tests {
    use super::*;
    use wire::checksum::internet;

    #[test]
    fn ipv4_sum_accepts_valid_headers_and_detects_bit_flips() {
        let mut state = 1_u64;
        for _ in 0..2000 {
            let mut header = [0; 20];
            for byte in &mut header {
                state =
                    state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
                *byte = if state >> 62 == 0 { 0xff } else { (state >> 40 & 0xff) as u8 };
            }
            header[10..12].fill(0);
            let sum = internet(&header).to_be_bytes();
            header[10..12].copy_from_slice(&sum);
            let check = |header: &[u8; 20]| {
                let (a, b) = (load_le64(header, 0), load_le64(header, 8));
                ipv4_sum(a, b, load_le64(header, 12) >> 32) == 0xffff
            };
            assert!(check(&header), "{header:02x?}");
            header[(state >> 33) as usize % 20] ^= 1 << (state >> 50 & 7);
            assert!(!check(&header), "{header:02x?}");
        }
    }
}
