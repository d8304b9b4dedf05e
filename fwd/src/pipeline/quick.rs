//! The short cut through the outer headers of one frame in a tunnel: IP without options, whole and exactly as long
//! as its frame, VXLAN or GRE with nothing but a key. [`super::vxlan`] does the commonest of these by the burst.
//!
//! Octets are compared eight at a time, as little-endian words, which is how they lie in memory where it matters.

use bridge_model::types::SegmentId;
use wire::ip::{IPV4_HEADER_LEN, IPV6_HEADER_LEN, PROTOCOL_GRE, PROTOCOL_UDP};
use wire::tunnel::Mark;

use super::encap::{fold, native_sum};
use super::parse::word;
use crate::counters::PortSlot;
use crate::frame::Frame;
use crate::image::{LinkImage, SourceImage, UnderlayImage};

/// Octets of UDP and VXLAN.
const VXLAN: usize = 16;
const GRE: usize = 8;
/// Octets of IPv4, UDP and VXLAN.
pub(super) const VXLAN_V4: usize = IPV4_HEADER_LEN + VXLAN;

/// From where a frame came, for which bridge, and where in the outer one it begins, in one word that is
/// written and read whole: `column:16 | port slot:16 | flooded:1 | start:7 | VNI:24`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(transparent)]
pub(super) struct Found(u64);

impl Found {
    /// Nothing, or more than fits here: there is no VNI 0.
    pub(super) const NONE: Self = Self(0);

    #[inline]
    pub(super) fn new(
        underlay: &UnderlayImage,
        from: (u16, &SourceImage),
        key: u32,
        start: usize,
    ) -> Self {
        let mark = Mark(if from.1.is_host { key.to_be_bytes()[0] } else { from.1.mark.0 });
        if mark.is_redirected() || underlay.asks_for_segments && mark.segment() != SegmentId::NONE {
            return Self::NONE;
        }
        let column = u64::from(underlay.column(from, mark)) << 48;
        let (slot, flooded) = (u64::from(from.1.slot.0) << 32, u64::from(mark.0 & 0x80) << 24);
        // It starts at 18 + 40 + 16 at most.
        Self(column | slot | flooded | (start as u64 & 0x7f) << 24 | u64::from(key) & 0xff_ffff)
    }

    /// The same sender's frame for the bridge with the VNI in this key.
    #[inline]
    pub(super) const fn with_vni(self, key: u32) -> Self {
        Self(self.0 & !0xff_ffff | key as u64 & 0xff_ffff)
    }

    #[inline]
    pub(super) const fn column(self) -> u16 {
        (self.0 >> 48) as u16
    }

    /// What its frames count for.
    #[inline]
    pub(super) const fn slot(self) -> PortSlot {
        PortSlot((self.0 >> 32 & 0xffff) as u16)
    }

    /// Where the inner frame begins.
    #[inline]
    pub(super) const fn start(self) -> usize {
        (self.0 >> 24 & 0x7f) as usize
    }

    /// What is left of the mark: whether other hosts have a copy.
    #[inline]
    pub(super) const fn mark(self) -> Mark {
        Mark((self.0 >> 24 & 0x80) as u8)
    }

    #[inline]
    pub(super) const fn vni(self) -> u32 {
        (self.0 & 0xff_ffff) as u32
    }
}

pub(super) const fn mask(octets: [u8; 8]) -> u64 {
    u64::from_le_bytes(octets)
}

/// Version, the lower bit of ECN, length and fragment of an IPv4 header.
const PLAIN: u64 = mask([0xff, 1, 0xff, 0xff, 0, 0, 0x3f, 0xff]);

/// 0 if an IPv4 header with these words has no options, is of no fragment, has neither CE nor ECT(1) (which
/// are handed on), says that the packet has so many `octets`, and has the right checksum. Vector code joins such
/// words in fewer steps than it does comparisons.
#[inline]
pub(super) const fn ipv4_faults([a, b, c]: [u64; 3], octets: u64) -> u64 {
    (a & PLAIN ^ (0x45 | be16(octets) << 16))
        | octets >> 16
        | (ipv4_sum(a, b, c & 0xffff_ffff) ^ 0xffff)
}

/// What frames for a link begin with.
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

    /// 0 if a frame that begins with these words is from a station to the link, with its tag, of any priority.
    #[inline]
    pub(super) const fn faults(self, [first, second]: [u64; 2]) -> u64 {
        let source = first >> 48 | (second & 0xffff_ffff) << 16;
        let is_group_or_none = source & 1 | source.wrapping_sub(1) >> 48;
        (first << 16 ^ self.raw_mac) | is_group_or_none | (second & self.tag_bits ^ self.tag)
    }
}

/// Whom any frame in a tunnel came from and for which bridge, and where the inner frame begins, as
/// [`super::underlay`] would say.
#[inline]
pub(super) fn quick<F: Frame>(
    underlay: &UnderlayImage,
    link: &LinkImage,
    frame: &F,
) -> Option<Found> {
    let (frame, is_verified) = (frame.bytes(), frame.is_checksum_verified());
    if LinkPattern::of(link).faults([word(frame, 0), word(frame, 8)]) != 0 {
        return None;
    }
    let start = link.header_octets();
    let packet = frame.get(start..)?;
    let (peer, source, protocol, octets) = match frame.get(start - 2..)?.first_chunk()? {
        [0x08, 0x00, 0x45] => ipv4(underlay, packet)?,
        [0x86, 0xdd, 0x60..=0x6f] => ipv6(underlay, packet)?,
        _ => return None,
    };
    let payload = packet.get(octets..)?;
    let (key, octets) = match protocol {
        PROTOCOL_UDP => {
            let is_correct = || is_verified || udp_is_correct(packet, octets);
            (vxlan(source, payload, is_correct)?, octets + VXLAN)
        }
        PROTOCOL_GRE => (gre(source, payload)?, octets + GRE),
        _ => return None,
    };
    let found = || Found::new(underlay, (peer, source), key, start + octets);
    source.cell.is_up().then(found)
}

/// Peer, protocol and length of the header of a packet that is exactly as long as it says and for us.
type Outer<'u> = (u16, &'u SourceImage, u8, usize);

#[inline]
fn ipv4<'u>(underlay: &'u UnderlayImage, packet: &[u8]) -> Option<Outer<'u>> {
    let head: &[u8; IPV4_HEADER_LEN] = packet.first_chunk()?;
    let (a, b, c) = (word(head, 0), word(head, 8), word(head, 12) >> 32);
    if ipv4_faults([a, b, c], packet.len() as u64) != 0 {
        return None;
    }
    let (peer, source) = underlay.peer_v4((b >> 32) as u32)?;
    (source.local[0] & 0xffff_ffff == c).then_some((peer, source, head[9], IPV4_HEADER_LEN))
}

#[inline]
fn ipv6<'u>(underlay: &'u UnderlayImage, packet: &[u8]) -> Option<Outer<'u>> {
    let head: &[u8; IPV6_HEADER_LEN] = packet.first_chunk()?;
    let length = u16::from_be_bytes([head[4], head[5]]);
    // CE or ECT(1).
    let is_marked = head[1] >> 4 & 1 != 0;
    if is_marked || packet.len() != IPV6_HEADER_LEN + usize::from(length) {
        return None;
    }
    let source: &[u8; 16] = head[8..].first_chunk()?;
    let (peer, source) = underlay.peer_v6(u128::from_be_bytes(*source).into())?;
    let local = [word(head, 24), word(head, 32)];
    (source.local == local).then_some((peer, source, head[6], IPV6_HEADER_LEN))
}

/// `mark:8 | VNI:24` of the last word of a VXLAN header, as it lies in memory.
#[inline]
const fn vxlan_key(raw: u32) -> u32 {
    raw.swap_bytes().rotate_right(8)
}

/// Mark and VNI.
#[inline]
fn vxlan(
    source: &SourceImage,
    payload: &[u8],
    checksum_is_correct: impl FnOnce() -> bool,
) -> Option<u32> {
    let head: &[u8; VXLAN] = payload.first_chunk()?;
    // Ports, length, checksum; flags and VNI.
    let (a, b) = (word(head, 0), word(head, 8));
    let expected =
        u64::from(source.vxlan_port.swap_bytes()) << 16 | be16(payload.len() as u64) << 32;
    // Port 0 is GRE.
    if a & mask([0, 0, 0xff, 0xff, 0xff, 0xff, 0, 0]) != expected
        || b & 0x08 == 0
        || source.vxlan_port == 0
    {
        return None;
    }
    let is_correct = if a >> 48 == 0 { source.accepts_zero } else { checksum_is_correct() };
    is_correct.then_some(vxlan_key((b >> 32) as u32))
}

/// Whether the checksum of UDP is right. `header` octets are those of the IP header.
fn udp_is_correct(packet: &[u8], header: usize) -> bool {
    let addresses = if header == IPV4_HEADER_LEN { 12 } else { 8 };
    let length = u16::try_from(packet.len().saturating_sub(header)).unwrap_or(0);
    // Both addresses and the datagram lie one behind the other.
    let octets = packet.get(addresses..).unwrap_or_default();
    let sum = u16::from_be(fold(native_sum(octets)));
    fold(u32::from(sum) + u32::from(PROTOCOL_UDP) + u32::from(length)) == 0xffff
}

/// The key: mark and VNI.
#[inline]
fn gre(source: &SourceImage, payload: &[u8]) -> Option<u32> {
    let a = word(payload.first_chunk::<GRE>()?, 0);
    // A key and nothing else, Ethernet, and nothing beside the VNI but of a host.
    let octet = if source.is_host { 0 } else { 0xff };
    let fixed = a & mask([0xff, 0xff, 0xff, 0xff, octet, 0, 0, 0]);
    let is_plain = fixed == mask([0x20, 0, 0x65, 0x58, 0, 0, 0, 0]) && source.vxlan_port == 0;
    is_plain.then_some(((a >> 32) as u32).swap_bytes())
}

/// A length as a big-endian field looks in a little-endian word. The upper half of a longer one is
/// lost.
#[inline]
pub(super) const fn be16(octets: u64) -> u64 {
    octets.swap_bytes() >> 48
}

/// 0xffff if the checksum of the header in `a`, `b` and the lower half of `c` is right. (A sum of words in
/// any order of octets is right or wrong alike, RFC 1071 section 2(B).)
#[inline]
const fn ipv4_sum(a: u64, b: u64, c: u64) -> u64 {
    const HALF: u64 = 0xffff_ffff;
    let sum = (a & HALF) + (a >> 32) + (b & HALF) + (b >> 32) + c;
    // 35 bits, then 20, then too few for another multiple of 0xffff.
    let sum = (sum & 0xffff) + (sum >> 16);
    (sum & 0xffff) + (sum >> 16)
}

#[cfg(test)]
mod tests {
    use super::*;
    use wire::checksum::internet;

    #[test]
    fn a_header_has_the_right_sum_exactly_if_its_checksum_says_so() {
        let mut state = 1_u64;
        for _ in 0..2000 {
            let mut header = [0; 20];
            for octet in &mut header {
                state =
                    state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
                *octet = if state >> 62 == 0 { 0xff } else { (state >> 40 & 0xff) as u8 };
            }
            header[10..12].fill(0);
            let sum = internet(&header).to_be_bytes();
            header[10..12].copy_from_slice(&sum);
            let check = |header: &[u8; 20]| {
                let (a, b) = (word(header, 0), word(header, 8));
                ipv4_sum(a, b, word(header, 12) >> 32) == 0xffff
            };
            assert!(check(&header), "{header:02x?}");
            header[(state >> 33) as usize % 20] ^= 1 << (state >> 50 & 7);
            assert!(!check(&header), "{header:02x?}");
        }
    }
}
