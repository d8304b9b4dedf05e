//! The flow hash, which selects a frame's path, LAG member, UDP source port and flow label. The `wire` crate defines
//! it, and tests compare the two.
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

use std::hint::select_unpredictable;

use wire::ethernet::{ADDRESSES_LEN, HEADER_LEN, MAX_TAGS, TAG_LEN};
use wire::inner::{self, FlowHash, InnerIp, PROTOCOL_TCP, protocol_bits};
use wire::ip::PROTOCOL_UDP;

use super::headers::padded_len;
use crate::frame::{Frame, TaggedBytes};
use crate::mac::Kernel;
use crate::pipeline::lanes::Lanes;
use crate::pipeline::scratch::Scratch;

/// Maximum leading bytes that the flow hash can depend on: MACs, two tags, the longest IPv4 header and the ports. MPLS
/// labels end sooner.
const LONGEST_HEADERS: usize = HEADER_LEN + MAX_TAGS * TAG_LEN + 60 + 4;

/// By IP protocol, the mask of the ports in the hash. A load is cheaper than two comparisons.
const PORT_MASKS: &[u64; 256] = &{
    let mut masks = [0; 256];
    masks[PROTOCOL_TCP as usize] = u64::MAX;
    masks[PROTOCOL_UDP as usize] = u64::MAX;
    masks
};

/// The flow hash and traffic class of an inner frame: `hash:16 | 0:16 | class:8 | kind:24`. The lower half is one load
/// from an IPv4 frame, whose kind is its `EtherType` and first byte.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Flow(u64);

impl Flow {
    #[inline(always)]
    pub(super) const fn new(hash: u16, class: u8) -> Self {
        Self((hash as u64) << 48 | (class as u64) << 24)
    }

    /// Equals [`inner::flow_hash`].
    #[inline(always)]
    pub(crate) const fn hash(self) -> u16 {
        (self.0 >> 48) as u16
    }

    /// DSCP and ECN of the IP packet; 0 for non-IP frames.
    #[inline(always)]
    pub(super) const fn class(self) -> u8 {
        (self.0 >> 24 & 0xff) as u8
    }

    /// Whether the frame was rightly [taken for IPv4](Self::assuming_ipv4).
    #[inline(always)]
    const fn is_plain_ipv4(self) -> bool {
        self.0 & 0xff_ffff == u64::from_le_bytes([0x08, 0x00, 0x45, 0, 0, 0, 0, 0])
    }

    /// Returns the flow of a frame as it will be after popping `pop` bytes of tags and padding.
    #[inline(always)]
    pub(crate) fn of(frame: &[u8], pop: usize) -> Self {
        match Self::assuming_ipv4(frame, pop) {
            Some(flow) if flow.is_plain_ipv4() => flow,
            _ => Self::of_other(frame, pop),
        }
    }

    /// Hashes a frame as IPv4 without options, whatever its type. Returns `None` if it is too short to hold both ports.
    #[inline(always)]
    fn assuming_ipv4(frame: &[u8], pop: usize) -> Option<Self> {
        let head = frame.get(..pop + HEADER_LEN + 24)?;
        let (addresses, rest) = head.split_first_chunk::<ADDRESSES_LEN>()?;
        let start = u32::from_le_bytes(*rest.get(pop..)?.first_chunk()?);
        let packet: &[u8; 24] = head.last_chunk()?;
        let mut hash = FlowHash::new();
        let second = upper_half(*addresses.last_chunk()?) | protocol_bits(0x0800, packet[9]);
        hash.pair(u64::from_be_bytes(*addresses.first_chunk()?), second);
        let is_fragment = u16::from_ne_bytes(*packet[6..].first_chunk()?) & 0x3fff_u16.to_be() != 0;
        let ports = upper_half(*packet.last_chunk()?) & PORT_MASKS[usize::from(packet[9])];
        let ports = select_unpredictable(is_fragment, 0, ports);
        hash.pair(u64::from_be_bytes(*packet[12..].first_chunk()?), ports);
        Some(Self(u64::from(hash.finish()) << 48 | u64::from(start)))
    }

    #[inline(always)]
    fn of_other(frame: &[u8], pop: usize) -> Self {
        Self::of_ipv6_or_non_ip(frame, pop).unwrap_or_else(|| Self::of_any(frame, pop))
    }

    /// Fast path for IPv6 with both ports, and for frames that are neither IP nor MPLS.
    #[inline(always)]
    fn of_ipv6_or_non_ip(frame: &[u8], pop: usize) -> Option<Self> {
        let addresses: &[u8; ADDRESSES_LEN] = frame.first_chunk()?;
        let rest = frame.get(pop..)?;
        let first = u64::from_be_bytes(*addresses.first_chunk()?);
        let second = upper_half(*addresses.last_chunk()?);
        let mut hash = FlowHash::new();
        // The `EtherType` and the first two bytes of the packet.
        let word = u32::from_be_bytes(*rest.get(ADDRESSES_LEN..)?.first_chunk()?);
        match word >> 16 {
            0x86dd if word >> 12 & 15 == 6 => {
                let packet: &[u8; 44] = rest.get(HEADER_LEN..)?.first_chunk()?;
                let word =
                    |at: usize| packet[at..].first_chunk().map(|bytes| u64::from_be_bytes(*bytes));
                let ports = upper_half(*packet.last_chunk()?) & PORT_MASKS[usize::from(packet[6])];
                hash.pair(first, second | protocol_bits(0x86dd, packet[6]));
                hash.pair(word(8)?, word(16)?);
                hash.pair(word(24)?, word(32)?);
                hash.pair(0, ports);
                Some(Self::new(hash.finish(), packet[0] << 4 | packet[1] >> 4))
            }
            0x0800 | 0x86dd | 0x8100 | 0x88a8 | 0x8847 | 0x8848 => None,
            other => {
                hash.pair(first, second | u64::from(other) << 16);
                Some(Self::new(hash.finish(), 0))
            }
        }
    }

    /// Slow path for any frame, using the reference implementation in `wire`.
    #[inline(never)]
    fn of_any(frame: &[u8], pop: usize) -> Self {
        let mut headers = [0; LONGEST_HEADERS];
        let len = padded_len(frame.len(), pop);
        let (addresses, rest) = frame.split_at(frame.len().min(ADDRESSES_LEN));
        let rest = rest.get(pop..).unwrap_or_default();
        for (slot, byte) in headers.iter_mut().zip(addresses.iter().chain(rest)) {
            *slot = *byte;
        }
        let headers = headers.get(..len).unwrap_or(&headers);
        let class = InnerIp::of(headers).map_or(0, |ip| ip.dscp << 2 | ip.ecn);
        Self::new(inner::flow_hash(headers), class)
    }
}

/// Stores the flow of each frame among `lanes`, which must all pop the same tags. After each store, `visit` gets the
/// lane and the frame.
///
/// Every frame is first hashed as IPv4, and the others are then hashed again. With IPv4 and IPv6 interleaved, a branch
/// on the type would be mispredicted for every second frame.
#[inline(always)]
pub(in crate::pipeline) fn hash_flows<K: Kernel, F: Frame>(
    kernel: K,
    frames: &mut [F],
    scratch: &mut Scratch,
    lanes: Lanes,
    visit: impl Fn(&mut Scratch, usize, TaggedBytes<'_>),
) {
    let Some(first) = lanes.first() else { return };
    kernel.outlined(
        #[inline(always)]
        // Constant offsets leave the registers to the hash.
        || match scratch.rx_metas[first].pop() {
            0 => hash_as_ipv4(frames, scratch, lanes, 0, &visit),
            TAG_LEN => hash_as_ipv4(frames, scratch, lanes, TAG_LEN, &visit),
            _ => hash_as_ipv4(frames, scratch, lanes, MAX_TAGS * TAG_LEN, &visit),
        },
    );
    let others = lanes & Lanes::select(frames.len(), |index| !scratch.flows[index].is_plain_ipv4());
    if others == Lanes::NONE {
        return;
    }
    kernel.outlined(
        #[inline(always)]
        || {
            let pop = scratch.rx_metas[first].pop();
            for index in others.indices() {
                if let Some(frame) = frames.get(index) {
                    scratch.flows[index] = Flow::of_other(frame.bytes(), pop);
                    visit(scratch, index, TaggedBytes::of(frame, pop));
                }
            }
        },
    );
}

#[inline(always)]
fn hash_as_ipv4<F: Frame>(
    frames: &mut [F],
    scratch: &mut Scratch,
    lanes: Lanes,
    pop: usize,
    visit: &impl Fn(&mut Scratch, usize, TaggedBytes<'_>),
) {
    lanes.retain_with(
        frames,
        #[inline(always)]
        |index, frame| {
            let bytes = frame.bytes();
            scratch.flows[index] = Flow::assuming_ipv4(bytes, pop).unwrap_or_default();
            visit(scratch, index, TaggedBytes { bytes, pop });
            true
        },
    );
}

/// Places four bytes in the upper half of a word, as the hash expects.
#[inline]
const fn upper_half(bytes: [u8; 4]) -> u64 {
    (u32::from_be_bytes(bytes) as u64) << 32
}
