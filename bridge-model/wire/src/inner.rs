//! Lenient parsing of bridged frames, for the features that may depend on their contents: flow hash, DSCP, packet MTU
//! and TCP MSS. Anything unparsable counts as payload.

use super::bytes::{array, u16_at, u32_at};
use super::checksum::Sum;
use super::ethernet::Header;
use super::ip::{
    ECN_CONGESTED, ECN_ECT_0, ECN_ECT_1, ETHER_TYPE_IPV4, ETHER_TYPE_IPV6, IPV4_HEADER_LEN,
    IPV6_HEADER_LEN, PROTOCOL_UDP,
};

/// Protocol number of TCP.
pub const PROTOCOL_TCP: u8 = 6;
/// The lowest source port of a tunnel: the start of the dynamic range (RFC 6335 section 6, RFC 7348 section 5).
pub const FIRST_SOURCE_PORT: u16 = 49_152;

/// The `EtherType` of MPLS (RFC 5332 section 4).
const ETHER_TYPE_MPLS: u16 = 0x8847;
/// The `EtherType` of MPLS with an upstream-assigned label.
const ETHER_TYPE_MPLS_UPSTREAM: u16 = 0x8848;
/// Maximum number of MPLS labels that the flow hash reads, from the top of the stack.
const HASHED_LABELS: usize = 8;

/// The IP packet in a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InnerIp {
    /// Offset of the IP header in the frame.
    pub offset: usize,
    /// IP version: 4 or 6.
    pub version: u8,
    pub dscp: u8,
    /// The ECN field; 0 if the transport is not ECN-capable.
    pub ecn: u8,
    /// The protocol (next header).
    pub protocol: u8,
    /// Length of the IP header in bytes, including options.
    pub header_len: usize,
    /// Whether DF is set; always true for IPv6.
    pub dont_fragment: bool,
    /// Whether the packet is a fragment. Ports are then ignored, because only the first fragment has them.
    pub is_fragment: bool,
}

impl InnerIp {
    /// Finds the IP packet in a frame with up to two tags. Returns `None` if it is not IP or its header is truncated.
    pub fn of(frame: &[u8]) -> Option<Self> {
        let header = Header::parse(frame).ok()?;
        let offset = header.payload_offset();
        let bytes = frame.get(offset..)?;
        match header.type_or_length {
            ETHER_TYPE_IPV4 => {
                let head: [u8; IPV4_HEADER_LEN] = array(bytes, 0)?;
                let header_len = usize::from(head[0] & 15) * 4;
                let fragment = u16::from_be_bytes([head[6], head[7]]);
                (head[0] >> 4 == 4 && header_len >= IPV4_HEADER_LEN).then_some(Self {
                    offset,
                    version: 4,
                    dscp: head[1] >> 2,
                    ecn: head[1] & 3,
                    protocol: head[9],
                    header_len,
                    dont_fragment: fragment & 0x4000 != 0,
                    is_fragment: fragment & 0x3fff != 0,
                })
            }
            ETHER_TYPE_IPV6 => {
                let head: [u8; IPV6_HEADER_LEN] = array(bytes, 0)?;
                (head[0] >> 4 == 6).then_some(Self {
                    offset,
                    version: 6,
                    dscp: (u16::from_be_bytes([head[0], head[1]]) >> 6 & 0x3f) as u8,
                    ecn: head[1] >> 4 & 3,
                    protocol: head[6],
                    header_len: IPV6_HEADER_LEN,
                    dont_fragment: true,
                    is_fragment: false,
                })
            }
            _ => None,
        }
    }
}

/// Whether a frame may be forwarded if its outer packet is marked CE. RFC 6040 section 4.2 drops IP packets that are
/// not ECN-capable; non-IP frames have no ECN field and pass.
pub fn may_be_congested(frame: &[u8]) -> bool {
    InnerIp::of(frame).is_none_or(|ip| ip.ecn != 0)
}

/// Propagates the `outer` ECN field to the packet in a frame (RFC 6040 figure 4): CE to any ECN-capable packet, and
/// ECT(1) over ECT(0). An IPv4 header checksum is updated incrementally (RFC 1624).
pub fn inherit_ecn(frame: &mut [u8], outer: u8) {
    let takes_it = |ip: &InnerIp| match outer {
        ECN_CONGESTED => ip.ecn != 0,
        ECN_ECT_1 => ip.ecn == ECN_ECT_0,
        _ => false,
    };
    let Some(ip) = InnerIp::of(frame).filter(takes_it) else { return };
    let head = frame.get_mut(ip.offset..).and_then(<[u8]>::first_chunk_mut);
    let Some(head): Option<&mut [u8; IPV4_HEADER_LEN]> = head else { return };
    if ip.version == 4 {
        let old = u16::from_be_bytes([head[0], head[1]]);
        head[1] = head[1] & !3 | outer;
        let new = u16::from_be_bytes([head[0], head[1]]);
        let sum = u16::from_be_bytes([head[10], head[11]]);
        let sum = Sum::default().word(!sum).word(!old).word(new).checksum();
        head[10..12].copy_from_slice(&sum.to_be_bytes());
    } else {
        head[1] = head[1] & !0x30 | outer << 4;
    }
}

/// Computes the flow hash of a frame, which is the same for all frames of a flow, in both tunnel kinds and on every
/// host. It covers both MACs and the type; for IP also both addresses, the protocol and, for unfragmented TCP and UDP,
/// both ports; for MPLS the labels. They are hashed in pairs of words:
///
/// | word | first | second |
/// |---|---|---|
/// | always | destination and first two bytes of the source | rest of the source, type, 0, protocol |
/// | IPv4 | both addresses | both ports, 0 |
/// | IPv6 | source address | the rest of it |
/// | | destination address | the rest of it |
/// | | 0 | both ports, 0 |
/// | MPLS, for each label | the label | 0 |
///
/// The hash selects the source port (`49152 + hash % 16384`), the flow label (the hash's 16 bits) and the next hop
/// (`hash * n >> 16`).
pub fn flow_hash(frame: &[u8]) -> u16 {
    let mut hash = FlowHash::new();
    let word = |at| word(frame, at, 8);
    let ip = InnerIp::of(frame);
    let ether_type = Header::parse(frame).map_or(0, |header| header.type_or_length);
    let protocol = ip.map_or(0, |ip| ip.protocol);
    hash.pair(word(0), self::word(frame, 8, 4) | protocol_bits(ether_type, protocol));
    if matches!(ether_type, ETHER_TYPE_MPLS | ETHER_TYPE_MPLS_UPSTREAM) {
        hash_labels(frame, &mut hash);
    }
    let Some(ip) = ip else { return hash.finish() };
    let has_ports = matches!(protocol, PROTOCOL_TCP | PROTOCOL_UDP) && !ip.is_fragment;
    let ports = if has_ports { self::word(frame, ip.offset + ip.header_len, 4) } else { 0 };
    if ip.version == 4 {
        hash.pair(word(ip.offset + 12), ports);
    } else {
        hash.pair(word(ip.offset + 8), word(ip.offset + 16));
        hash.pair(word(ip.offset + 24), word(ip.offset + 32));
        hash.pair(0, ports);
    }
    hash.finish()
}

/// Mixes in the labels of an MPLS frame, including entropy and flow labels (RFC 6790, RFC 6391). Traffic class, TTL and
/// special-purpose labels are skipped, because they vary within a flow (RFC 7325 section 2.4.5.1). The payload is not
/// read: a pseudowire's can look like IP (RFC 4928).
fn hash_labels(frame: &[u8], hash: &mut FlowHash) {
    const FIRST_ORDINARY_LABEL: u32 = 16;
    const BOTTOM_OF_STACK: u32 = 0x100;
    let Ok(header) = Header::parse(frame) else { return };
    let offsets = (header.payload_offset()..).step_by(4).take(HASHED_LABELS);
    for entry in offsets.map_while(|at| u32_at(frame, at)) {
        let label = entry >> 12;
        if label >= FIRST_ORDINARY_LABEL {
            hash.pair(label.into(), 0);
        }
        if entry & BOTTOM_OF_STACK != 0 {
            break;
        }
    }
}

/// Reads up to `len` bytes at `at` into the upper bytes of a word. Missing bytes are 0.
fn word(frame: &[u8], at: usize, len: usize) -> u64 {
    let mut word = [0; 8];
    let there = frame.get(at..).unwrap_or_default().iter().take(len);
    word.iter_mut().zip(there).for_each(|(slot, byte)| *slot = *byte);
    u64::from_be_bytes(word)
}

/// Packs the `EtherType` and IP protocol into the low 32 bits of the flow hash's second input word. The high 32 bits
/// hold the last four bytes of the source MAC.
#[inline]
pub const fn protocol_bits(ether_type: u16, protocol: u8) -> u64 {
    (ether_type as u64) << 16 | protocol as u64
}

/// The UDP source port of a flow.
pub const fn source_port(hash: u16) -> u16 {
    FIRST_SOURCE_PORT | hash & 0x3fff
}

/// Hashes pairs of 64-bit words. As in wyhash, each pair is multiplied and folded independently of the previous one.
#[derive(Clone, Copy, Debug)]
pub struct FlowHash(u64);

impl FlowHash {
    const FIRST: u64 = 0x9e37_79b9_7f4a_7c15;
    const SECOND: u64 = 0xd6e8_feb8_6659_fd93;

    /// The initial hash state.
    #[expect(clippy::new_without_default, reason = "a start value, no default of anything")]
    pub const fn new() -> Self {
        Self(0)
    }

    /// Mixes in two words.
    #[inline]
    pub const fn pair(&mut self, first: u64, second: u64) {
        let (first, second) = (first ^ Self::FIRST, second ^ Self::SECOND);
        let product = first as u128 * second as u128;
        #[expect(clippy::cast_possible_truncation, reason = "both halves of the product")]
        let folded = product as u64 ^ (product >> 64) as u64;
        self.0 = self.0.rotate_left(23) ^ folded;
    }

    /// Returns a 16-bit hash that depends on all state bits, so that flows with consecutive ports spread evenly.
    #[inline]
    pub const fn finish(self) -> u16 {
        (self.0.wrapping_mul(Self::SECOND) >> 48) as u16
    }
}

/// Returns the offset and value of the MSS option's two bytes (RFC 9293 section 3.7.1), if the frame is a TCP SYN with
/// that option.
pub fn mss_option(frame: &[u8], ip: &InnerIp) -> Option<(usize, u16)> {
    const SYN: u8 = 2;
    if ip.protocol != PROTOCOL_TCP || ip.is_fragment {
        return None;
    }
    let tcp = ip.offset + ip.header_len;
    let flags = *frame.get(tcp + 13)?;
    let header_len = usize::from(*frame.get(tcp + 12)? >> 4) * 4;
    if flags & SYN == 0 {
        return None;
    }
    let mut at = tcp + 20;
    let end = (tcp + header_len).min(frame.len());
    while at < end {
        match *frame.get(at)? {
            0 => return None,
            1 => at += 1,
            2 if *frame.get(at + 1)? == 4 && at + 4 <= end => {
                return Some((at + 2, u16_at(frame, at + 2)?));
            }
            _ => at += usize::from(*frame.get(at + 1)?).max(2),
        }
    }
    None
}
