//! VXLAN and GRE encapsulation of a single frame.
//!
//! The image holds a header template for every path to a peer. Only the per-frame fields are filled in: next hop MAC,
//! lengths, flow entropy (UDP source port or flow label, and the path), VNI and mark, copied DSCP and ECN, and
//! checksums. The `wire` crate defines the format, and tests compare the two.

use bridge_model::catalog::reason::DropReason;
use wire::ethernet::{ADDRESSES_LEN, HEADER_LEN, MAX_TAGS, MIN_FRAME_LEN, TAG_LEN};
use wire::inner::{self, FlowHash, InnerIp, PROTOCOL_TCP, protocol_bits};
use wire::ip::PROTOCOL_UDP;

use super::mss_clamp::clamp_mss;
use crate::frame::Frame;
use crate::image::{Format, PathImage, PeerImage};

/// Maximum leading bytes that the flow hash can depend on: MACs, two tags, the longest IPv4 header and the ports. MPLS
/// labels end sooner.
const LONGEST_HEADERS: usize = HEADER_LEN + MAX_TAGS * TAG_LEN + 60 + 4;

/// The flow hash and traffic class of an inner frame.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Flow {
    /// Equals [`inner::flow_hash`].
    pub(crate) hash: u16,
    /// DSCP and ECN of the IP packet; 0 for non-IP frames.
    pub(crate) class: u8,
}

impl Flow {
    /// Returns the flow of a frame as it will be after popping `pop` bytes of tags and padding.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "a loop over a burst is around it")]
    pub(crate) fn of(frame: &[u8], pop: usize) -> Self {
        if let Some(flow) = Self::of_ipv4(frame, pop) {
            return flow;
        }
        Self::of_ipv6_or_non_ip(frame, pop).unwrap_or_else(|| Self::of_any(frame, pop))
    }

    /// Fast path for IPv4 without options, long enough to hold both ports.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "a loop over a burst is around it")]
    pub(in crate::pipeline) fn of_ipv4(frame: &[u8], pop: usize) -> Option<Self> {
        let head = frame.get(..pop + HEADER_LEN + 24)?;
        let (addresses, rest) = head.split_first_chunk::<ADDRESSES_LEN>()?;
        let packet: &[u8; 24] = head.last_chunk()?;
        if *rest.get(pop..)?.first_chunk()? != [0x08, 0x00] || packet[0] != 0x45 {
            return None;
        }
        let mut hash = FlowHash::new();
        let second = upper_half(*addresses.last_chunk()?) | protocol_bits(0x0800, packet[9]);
        hash.pair(u64::from_be_bytes(*addresses.first_chunk()?), second);
        let is_fragment = u16::from_ne_bytes([packet[6], packet[7]]) & 0x3fff_u16.to_be() != 0;
        let ports = upper_half(*packet.last_chunk()?);
        let ports = if has_ports(packet[9]) && !is_fragment { ports } else { 0 };
        hash.pair(u64::from_be_bytes(*packet[12..].first_chunk()?), ports);
        Some(Self { hash: hash.finish(), class: packet[1] })
    }

    /// Fast path for IPv6 with both ports, and for frames that are neither IP nor MPLS.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "a loop over a burst is around it")]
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
                let ports =
                    if has_ports(packet[6]) { upper_half(*packet[40..].first_chunk()?) } else { 0 };
                hash.pair(first, second | protocol_bits(0x86dd, packet[6]));
                hash.pair(word(8)?, word(16)?);
                hash.pair(word(24)?, word(32)?);
                hash.pair(0, ports);
                Some(Self { hash: hash.finish(), class: packet[0] << 4 | packet[1] >> 4 })
            }
            0x0800 | 0x86dd | 0x8100 | 0x88a8 | 0x8847 | 0x8848 => None,
            other => {
                hash.pair(first, second | u64::from(other) << 16);
                Some(Self { hash: hash.finish(), class: 0 })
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
        Self { hash: inner::flow_hash(headers), class }
    }
}

#[inline]
const fn has_ports(protocol: u8) -> bool {
    matches!(protocol, PROTOCOL_TCP | PROTOCOL_UDP)
}

/// Places four bytes in the upper half of a word, as the hash expects.
#[inline]
const fn upper_half(bytes: [u8; 4]) -> u64 {
    (u32::from_be_bytes(bytes) as u64) << 32
}

/// Returns the length of a frame of `len` bytes after popping `pop` bytes of tags and padding.
#[inline]
pub(super) const fn padded_len(len: usize, pop: usize) -> usize {
    let rest = len.saturating_sub(pop);
    if pop > 0 && rest < MIN_FRAME_LEN { MIN_FRAME_LEN } else { rest }
}

/// A frame's path to a peer with its next hop MAC, resolved without modifying the frame.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ResolvedPath<'p> {
    pub(crate) path: &'p PathImage,
    /// The next hop's address in the low 48 bits.
    next_hop: u64,
    flow: Flow,
}

impl<'p> ResolvedPath<'p> {
    /// Selects the path for `flow`. `len` is the frame's length after popping tags.
    #[inline]
    pub(crate) fn find(peer: &'p PeerImage, flow: Flow, len: usize) -> Result<Self, DropReason> {
        let Some(path) = peer.path(flow.hash) else { return Err(DropReason::TunnelNoRoute) };
        if len > usize::from(peer.max_frame) {
            return Err(DropReason::MtuExceeded);
        }
        match path.next_hop.address() {
            Some(next_hop) => Ok(Self { path, next_hop, flow }),
            None => Self::find_fallback(&peer.paths, path, flow),
        }
    }

    /// A quick check that [`find`](Self::find) will succeed for any flow: the frame fits the MTU and the first path
    /// can be used.
    #[inline]
    pub(super) fn is_surely_resolved(peer: &PeerImage, len: usize) -> bool {
        len <= usize::from(peer.max_frame)
            && peer.paths.first().is_some_and(|path| path.next_hop.address().is_some())
    }

    /// Returns the next path after `first` that can be used.
    #[cold]
    fn find_fallback(
        paths: &'p [PathImage],
        first: &PathImage,
        flow: Flow,
    ) -> Result<Self, DropReason> {
        let first = paths.iter().position(|path| std::ptr::eq(path, first)).unwrap_or(0);
        let (before, from) = paths.split_at(first);
        let mut others = from.iter().chain(before);
        let found = others
            .find_map(|path| path.next_hop.address().map(|next_hop| Self { path, next_hop, flow }));
        found.ok_or(DropReason::NeighborUnresolved)
    }
}

/// A tunnel type and IP version as compile-time constants, so that encapsulation is monomorphised for each.
trait TunnelKind {
    /// Bytes from the start of the outer IP header to the inner frame.
    const OVERHEAD: usize;
    const IS_V4: bool;
    const IS_VXLAN: bool;
}

macro_rules! wrapping {
    ($($name:ident: $octets:expr, $is_v4:expr, $is_vxlan:expr;)*) => {$(
        struct $name;

        impl TunnelKind for $name {
            const OVERHEAD: usize = $octets;
            const IS_V4: bool = $is_v4;
            const IS_VXLAN: bool = $is_vxlan;
        }
    )*};
}

wrapping! {
    VxlanV4: 20 + 8 + 8, true, true;
    VxlanV6: 40 + 8 + 8, false, true;
    GreV4: 20 + 8, true, false;
    GreV6: 40 + 8, false, false;
}

/// Pops `pop` bytes of tags and prepends the headers for `peer`, with a key of `mark:8 | VNI:24`. The frame must
/// already be padded. `clamp` is the MTU that the TCP MSS is clamped to. `is_offloaded` reports UDP checksum offload,
/// and is called only if a checksum is needed. Returns false if there is no headroom.
#[inline(always)]
#[expect(clippy::inline_always, reason = "one caller on the packet path")]
pub(crate) fn encapsulate<F: Frame>(
    frame: &mut F,
    pop: usize,
    (peer, key): (&PeerImage, u32),
    route: &ResolvedPath<'_>,
    clamp: Option<u16>,
    is_offloaded: impl FnOnce() -> bool,
) -> bool {
    let options = EncapOptions {
        class: route.flow.class & peer.copied_class,
        clamp,
        checksum: peer.udp_checksum.then_some(peer.pseudo_sum),
        is_offloaded,
    };
    let (to, hash) = ((route.path, route.next_hop), route.flow.hash);
    match route.path.format {
        Format::VxlanV4 => encapsulate_as::<F, VxlanV4, 50>(frame, pop, to, key, hash, options),
        Format::VxlanV4Tagged => {
            encapsulate_as::<F, VxlanV4, 54>(frame, pop, to, key, hash, options)
        }
        Format::VxlanV6 => encapsulate_as::<F, VxlanV6, 70>(frame, pop, to, key, hash, options),
        Format::VxlanV6Tagged => {
            encapsulate_as::<F, VxlanV6, 74>(frame, pop, to, key, hash, options)
        }
        Format::GreV4 => encapsulate_as::<F, GreV4, 42>(frame, pop, to, key, hash, options),
        Format::GreV4Tagged => encapsulate_as::<F, GreV4, 46>(frame, pop, to, key, hash, options),
        Format::GreV6 => encapsulate_as::<F, GreV6, 62>(frame, pop, to, key, hash, options),
        Format::GreV6Tagged => encapsulate_as::<F, GreV6, 66>(frame, pop, to, key, hash, options),
    }
}

/// Optional per-tunnel encapsulation features.
#[derive(Clone, Copy, Debug)]
struct EncapOptions<O> {
    /// The DSCP and ECN bits copied from the inner packet.
    class: u8,
    /// The MTU that the TCP MSS is clamped to.
    clamp: Option<u16>,
    /// The pseudo header sum, if a UDP checksum is required.
    checksum: Option<u32>,
    /// Whether the UDP checksum is offloaded to the device.
    is_offloaded: O,
}

/// Encapsulates with headers of `LEN` bytes, so that all offsets are constants.
#[inline(always)]
#[expect(clippy::inline_always, reason = "one call site for each format")]
fn encapsulate_as<F: Frame, W: TunnelKind, const LEN: usize>(
    frame: &mut F,
    pop: usize,
    (path, next_hop): (&PathImage, u64),
    key: u32,
    hash: u16,
    options: EncapOptions<impl FnOnce() -> bool>,
) -> bool {
    const { assert!(LEN - W::OVERHEAD == 14 || LEN - W::OVERHEAD == 18, "an Ethernet header in front") };
    if !frame.prepend(LEN - pop) {
        return false;
    }
    let bytes = frame.bytes_mut();
    // Move the MAC addresses over the popped tags.
    if pop > 0
        && let Some(head) = bytes.get_mut(LEN - pop..LEN + ADDRESSES_LEN)
    {
        head.copy_within(..ADDRESSES_LEN, pop);
    }
    let parts = (bytes.split_first_chunk_mut::<LEN>(), path.header.first_chunk());
    let (Some((header, inner)), Some(template)) = parts else { return true };
    if let Some(mtu) = options.clamp {
        clamp_mss(inner, mtu);
    }
    *header = *template;
    let [_, _, next_hop @ ..] = next_hop.to_be_bytes();
    put(header, 0, next_hop);
    // The MTU check guarantees that the length fits 16 bits.
    #[expect(clippy::cast_possible_truncation, reason = "below 64 KiB by the MTU of the peer")]
    let len = (inner.len() + W::OVERHEAD) as u16;
    if W::IS_V4 {
        finish_ipv4(header, LEN - W::OVERHEAD, len, options.class, path.ip_sum);
    } else {
        finish_ipv6(header, LEN - W::OVERHEAD, len, options.class, hash);
    }
    if W::IS_VXLAN {
        put(header, LEN - 16, inner::source_port(hash).to_be_bytes());
        let ip_len = if W::IS_V4 { 20 } else { 40 };
        put(header, LEN - 12, (len - ip_len).to_be_bytes());
        put(header, LEN - 4, key.rotate_left(8).to_be_bytes());
        if let Some(pseudo) = options.checksum {
            if (options.is_offloaded)() {
                put(header, LEN - 10, fold(pseudo + u32::from(len - ip_len)).to_be_bytes());
                frame.offload_checksum(LEN - W::OVERHEAD, ip_len.into());
            } else {
                let checksum = udp_checksum(header.last_chunk(), inner, pseudo);
                put(header, LEN - 10, checksum.to_be_bytes());
            }
        }
    } else {
        put(header, LEN - 4, key.to_be_bytes());
    }
    true
}

/// Writes bytes at a constant offset, so the bounds check is optimised away.
#[inline(always)]
#[expect(clippy::inline_always, reason = "one store")]
fn put<const LEN: usize, const N: usize>(header: &mut [u8; LEN], at: usize, bytes: [u8; N]) {
    if let Some(slot) = header.get_mut(at..at + N) {
        slot.copy_from_slice(&bytes);
    }
}

/// Sets the total length, copied DSCP and ECN bits, and checksum of the IPv4 header at `at`. `sum` is the word sum of
/// the template, in which those fields are 0.
#[inline(always)]
#[expect(clippy::inline_always, reason = "a few instructions")]
fn finish_ipv4<const LEN: usize>(header: &mut [u8; LEN], at: usize, len: u16, class: u8, sum: u32) {
    if let Some(byte) = header.get_mut(at + 1) {
        *byte |= class;
    }
    let sum = sum + u32::from(len) + u32::from(class);
    put(header, at + 2, len.to_be_bytes());
    put(header, at + 10, (!fold(sum)).to_be_bytes());
}

/// Sets the copied DSCP and ECN, flow label and payload length of the IPv6 header at `at`. `len` is the packet's
/// length.
#[inline(always)]
#[expect(clippy::inline_always, reason = "a few instructions")]
fn finish_ipv6<const LEN: usize>(
    header: &mut [u8; LEN],
    at: usize,
    len: u16,
    class: u8,
    hash: u16,
) {
    if class != 0
        && let Some([first, second]) = header.get_mut(at..at + 2)
    {
        *first |= class >> 4;
        *second |= class << 4;
    }
    // The upper 4 bits of the label are 0.
    put(header, at + 2, hash.to_be_bytes());
    put(header, at + 4, (len - 40).to_be_bytes());
}

/// Computes the UDP checksum over the UDP and VXLAN headers and the inner frame.
#[inline(never)]
fn udp_checksum(headers: Option<&[u8; 16]>, inner: &[u8], pseudo: u32) -> u16 {
    let headers = headers.copied().unwrap_or_default();
    let len = u16::from_be_bytes([headers[4], headers[5]]);
    let sum = native_sum(&headers) + native_sum(inner);
    let sum = u32::from(fold(sum).swap_bytes()) + pseudo + u32::from(len);
    // A checksum of 0 means "none", so send the equivalent 0xffff.
    match !fold(sum) {
        0 => 0xffff,
        checksum => checksum,
    }
}

/// Sums 16-bit words in native byte order. Byte-swapped, the result is the sum in network order (RFC 1071 section
/// 2(B)).
#[inline]
pub(in crate::pipeline) fn native_sum(bytes: &[u8]) -> u32 {
    let words = bytes.chunks_exact(4);
    let mut last = [0; 4];
    for (slot, byte) in last.iter_mut().zip(words.remainder()) {
        *slot = *byte;
    }
    let sum = u64::from(u32::from_ne_bytes(last));
    let sum = words.fold(sum, |sum, word| {
        sum + word.try_into().map_or(0, |word| u64::from(u32::from_ne_bytes(word)))
    });
    // Fold the sum to 32 bits. With fewer than 2^16 words the upper half is small, and 2^16 equals 1 in one's
    // complement arithmetic.
    let sum = (sum & 0xffff) + (sum >> 16 & 0xffff) + (sum >> 32);
    u32::try_from(sum).unwrap_or(0)
}

/// Folds a one's complement sum to 16 bits.
#[inline]
pub(in crate::pipeline) const fn fold(sum: u32) -> u16 {
    let sum = (sum & 0xffff) + (sum >> 16);
    let sum = (sum & 0xffff) + (sum >> 16);
    // After two folds the sum fits 16 bits.
    (sum & 0xffff) as u16
}

/// Returns the layer 3 MTU, in bytes, to report to the sender of a frame for a peer. Tags that the frame keeps reduce
/// it.
pub(super) fn layer3_mtu(frame: &[u8], pop: usize, max_frame: u16) -> u16 {
    let tags = (ADDRESSES_LEN + pop..)
        .step_by(TAG_LEN)
        .take(MAX_TAGS)
        .take_while(|at| matches!(frame.get(*at..at + 2), Some([0x81, 0x00] | [0x88, 0xa8])))
        .count();
    let headers = HEADER_LEN + tags * TAG_LEN;
    max_frame.saturating_sub(u16::try_from(headers).unwrap_or(0))
}

#[cfg(test)]
mod tests;
