//! What goes in front of a frame that leaves in a tunnel.
//!
//! The header is a template that the image holds ready for every way to a peer; only what depends on
//! the frame is filled in: the next hop's address, lengths, the flow (UDP source port or flow label,
//! and which of several ways), the VNI and the mark, copied DSCP and ECN, and checksums. `wire` defines the
//! octets; tests hold this against it.

use bridge_model::catalog::reason::DropReason;
use wire::ethernet::{ADDRESSES_LEN, HEADER_LEN, MAX_TAGS, MIN_FRAME_LEN, TAG_LEN};
use wire::inner::{self, FlowHash, InnerIp, PROTOCOL_TCP, about};
use wire::ip::PROTOCOL_UDP;

use super::clamp::clamp_mss;
use crate::frame::Frame;
use crate::image::{Format, PathImage, PeerImage};

/// Octets at the beginning of a frame that a flow can depend on: addresses, two tags, the longest IPv4
/// header, ports. MPLS labels end sooner.
const LONGEST_HEADERS: usize = HEADER_LEN + MAX_TAGS * TAG_LEN + 60 + 4;

/// What is copied or hashed from an inner frame.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Flow {
    /// As [`inner::flow_hash`].
    pub(crate) hash: u16,
    /// DSCP and ECN of the IP packet, 0 without.
    pub(crate) class: u8,
}

impl Flow {
    /// Of a frame of which `pop` octets of tags will be taken off, and that is padded then.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "a loop over a burst is around it")]
    pub(crate) fn of(frame: &[u8], pop: usize) -> Self {
        if let Some(flow) = Self::of_ipv4(frame, pop) {
            return flow;
        }
        Self::of_plain(frame, pop).unwrap_or_else(|| Self::of_any(frame, pop))
    }

    /// The commonest case: IPv4 without options, with room for both ports.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "a loop over a burst is around it")]
    pub(super) fn of_ipv4(frame: &[u8], pop: usize) -> Option<Self> {
        let head = frame.get(..pop + HEADER_LEN + 24)?;
        let (addresses, rest) = head.split_first_chunk::<ADDRESSES_LEN>()?;
        let packet: &[u8; 24] = head.last_chunk()?;
        if *rest.get(pop..)?.first_chunk()? != [0x08, 0x00] || packet[0] != 0x45 {
            return None;
        }
        let mut hash = FlowHash::new();
        let second = upper(*addresses.last_chunk()?) | about(0x0800, packet[9]);
        hash.pair(u64::from_be_bytes(*addresses.first_chunk()?), second);
        let is_fragment = u16::from_ne_bytes([packet[6], packet[7]]) & 0x3fff_u16.to_be() != 0;
        let ports = upper(*packet.last_chunk()?);
        let ports = if has_ports(packet[9]) && !is_fragment { ports } else { 0 };
        hash.pair(u64::from_be_bytes(*packet[12..].first_chunk()?), ports);
        Some(Self { hash: hash.finish(), class: packet[1] })
    }

    /// Other common cases: IPv6 with both ports; a type without IP or MPLS.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "a loop over a burst is around it")]
    fn of_plain(frame: &[u8], pop: usize) -> Option<Self> {
        let addresses: &[u8; ADDRESSES_LEN] = frame.first_chunk()?;
        let rest = frame.get(pop..)?;
        let first = u64::from_be_bytes(*addresses.first_chunk()?);
        let second = upper(*addresses.last_chunk()?);
        let mut hash = FlowHash::new();
        // The type and the first two octets of the packet.
        let word = u32::from_be_bytes(*rest.get(ADDRESSES_LEN..)?.first_chunk()?);
        match word >> 16 {
            0x86dd if word >> 12 & 15 == 6 => {
                let packet: &[u8; 44] = rest.get(HEADER_LEN..)?.first_chunk()?;
                let word = |at: usize| {
                    packet[at..].first_chunk().map(|octets| u64::from_be_bytes(*octets))
                };
                let ports =
                    if has_ports(packet[6]) { upper(*packet[40..].first_chunk()?) } else { 0 };
                hash.pair(first, second | about(0x86dd, packet[6]));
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

    /// The same by the definition.
    #[inline(never)]
    fn of_any(frame: &[u8], pop: usize) -> Self {
        let mut headers = [0; LONGEST_HEADERS];
        let octets = padded(frame.len(), pop);
        let (addresses, rest) = frame.split_at(frame.len().min(ADDRESSES_LEN));
        let rest = rest.get(pop..).unwrap_or_default();
        for (place, octet) in headers.iter_mut().zip(addresses.iter().chain(rest)) {
            *place = *octet;
        }
        let headers = headers.get(..octets).unwrap_or(&headers);
        let class = InnerIp::of(headers).map_or(0, |ip| ip.dscp << 2 | ip.ecn);
        Self { hash: inner::flow_hash(headers), class }
    }
}

#[inline]
const fn has_ports(protocol: u8) -> bool {
    matches!(protocol, PROTOCOL_TCP | PROTOCOL_UDP)
}

/// Four octets as the hash takes them: a word whose rest is zero.
#[inline]
const fn upper(octets: [u8; 4]) -> u64 {
    (u32::from_be_bytes(octets) as u64) << 32
}

/// The length of a frame of `octets` when `pop` octets of tags are off.
#[inline]
pub(super) const fn padded(octets: usize, pop: usize) -> usize {
    let rest = octets.saturating_sub(pop);
    if pop > 0 && rest < MIN_FRAME_LEN { MIN_FRAME_LEN } else { rest }
}

/// The way that a frame takes, found without touching the frame.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Way<'p> {
    pub(crate) path: &'p PathImage,
    /// The next hop's address in the low 48 bits.
    next_hop: u64,
    flow: Flow,
}

impl<'p> Way<'p> {
    /// The way of a frame of `flow` with `octets` after tags were taken off.
    #[inline]
    pub(crate) fn find(peer: &'p PeerImage, flow: Flow, octets: usize) -> Result<Self, DropReason> {
        let Some(path) = peer.path(flow.hash) else { return Err(DropReason::TunnelNoRoute) };
        if octets > usize::from(peer.max_frame) {
            return Err(DropReason::MtuExceeded);
        }
        match path.next_hop.address() {
            Some(next_hop) => Ok(Self { path, next_hop, flow }),
            None => Self::find_other(&peer.paths, path, flow),
        }
    }

    /// Whether [`find`](Self::find) succeeds for every flow, as far as the first path tells.
    #[inline]
    pub(super) fn surely_exists(peer: &PeerImage, octets: usize) -> bool {
        octets <= usize::from(peer.max_frame)
            && peer.paths.first().is_some_and(|path| path.next_hop.address().is_some())
    }

    /// The first of the following ways whose next hop is known.
    #[cold]
    fn find_other(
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

/// A kind of tunnel over an IP version, for code that is compiled for each.
trait Wrapping {
    /// Octets from the IP header to the inner frame.
    const OCTETS: usize;
    const IS_V4: bool;
    const IS_VXLAN: bool;
}

macro_rules! wrapping {
    ($($name:ident: $octets:expr, $is_v4:expr, $is_vxlan:expr;)*) => {$(
        struct $name;

        impl Wrapping for $name {
            const OCTETS: usize = $octets;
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

/// Takes `pop` octets of tags off a frame, which is long enough without, and puts the headers towards `peer`
/// on, with a key of `mark:8 | VNI:24`. With `clamp`, a TCP SYN segment announces at most what fits
/// packets of so many octets. `is_offloaded` says whether the device computes the UDP checksum, and is asked
/// only if there is one. False if there is no headroom.
#[inline(always)]
#[expect(clippy::inline_always, reason = "one caller on the packet path")]
pub(crate) fn encapsulate<F: Frame>(
    frame: &mut F,
    pop: usize,
    (peer, key): (&PeerImage, u32),
    way: &Way<'_>,
    clamp: Option<u16>,
    is_offloaded: impl FnOnce() -> bool,
) -> bool {
    let extras = Extras {
        class: way.flow.class & peer.copied_class,
        clamp,
        checksum: peer.udp_checksum.then_some(peer.pseudo_sum),
        is_offloaded,
    };
    let (to, hash) = ((way.path, way.next_hop), way.flow.hash);
    match way.path.format {
        Format::VxlanV4 => wrap::<F, VxlanV4, 50>(frame, pop, to, key, hash, extras),
        Format::VxlanV4Tagged => wrap::<F, VxlanV4, 54>(frame, pop, to, key, hash, extras),
        Format::VxlanV6 => wrap::<F, VxlanV6, 70>(frame, pop, to, key, hash, extras),
        Format::VxlanV6Tagged => wrap::<F, VxlanV6, 74>(frame, pop, to, key, hash, extras),
        Format::GreV4 => wrap::<F, GreV4, 42>(frame, pop, to, key, hash, extras),
        Format::GreV4Tagged => wrap::<F, GreV4, 46>(frame, pop, to, key, hash, extras),
        Format::GreV6 => wrap::<F, GreV6, 62>(frame, pop, to, key, hash, extras),
        Format::GreV6Tagged => wrap::<F, GreV6, 66>(frame, pop, to, key, hash, extras),
    }
}

/// What only some tunnels want.
#[derive(Clone, Copy, Debug)]
struct Extras<O> {
    /// What is copied of the inner packet's DSCP and ECN.
    class: u8,
    /// TCP SYN segments announce what fits packets of so many octets.
    clamp: Option<u16>,
    /// The UDP checksum, with this sum of the pseudo header.
    checksum: Option<u32>,
    /// Whether the device computes it.
    is_offloaded: O,
}

/// The same for headers of `LEN` octets: all offsets are constants.
#[inline(always)]
#[expect(clippy::inline_always, reason = "one call site for each format")]
fn wrap<F: Frame, W: Wrapping, const LEN: usize>(
    frame: &mut F,
    pop: usize,
    (path, next_hop): (&PathImage, u64),
    key: u32,
    hash: u16,
    extras: Extras<impl FnOnce() -> bool>,
) -> bool {
    const { assert!(LEN - W::OCTETS == 14 || LEN - W::OCTETS == 18, "an Ethernet header in front") };
    if !frame.prepend(LEN - pop) {
        return false;
    }
    let bytes = frame.bytes_mut();
    // The addresses go over the tags.
    if pop > 0
        && let Some(head) = bytes.get_mut(LEN - pop..LEN + ADDRESSES_LEN)
    {
        head.copy_within(..ADDRESSES_LEN, pop);
    }
    let parts = (bytes.split_first_chunk_mut::<LEN>(), path.header.first_chunk());
    let (Some((header, inner)), Some(template)) = parts else { return true };
    if let Some(mtu) = extras.clamp {
        clamp_mss(inner, mtu);
    }
    *header = *template;
    let [_, _, next_hop @ ..] = next_hop.to_be_bytes();
    put(header, 0, next_hop);
    // No frame is longer than an IP packet can be: the MTU was checked.
    #[expect(clippy::cast_possible_truncation, reason = "below 64 KiB by the MTU of the peer")]
    let octets = (inner.len() + W::OCTETS) as u16;
    if W::IS_V4 {
        ipv4(header, LEN - W::OCTETS, octets, extras.class, path.ip_sum);
    } else {
        ipv6(header, LEN - W::OCTETS, octets, extras.class, hash);
    }
    if W::IS_VXLAN {
        put(header, LEN - 16, inner::source_port(hash).to_be_bytes());
        let ip_octets = if W::IS_V4 { 20 } else { 40 };
        put(header, LEN - 12, (octets - ip_octets).to_be_bytes());
        put(header, LEN - 4, key.rotate_left(8).to_be_bytes());
        if let Some(pseudo) = extras.checksum {
            if (extras.is_offloaded)() {
                put(header, LEN - 10, fold(pseudo + u32::from(octets - ip_octets)).to_be_bytes());
                frame.leave_checksum(LEN - W::OCTETS, ip_octets.into());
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

/// Writes at a place that the compiler knows to be within.
#[inline(always)]
#[expect(clippy::inline_always, reason = "one store")]
fn put<const LEN: usize, const N: usize>(header: &mut [u8; LEN], at: usize, octets: [u8; N]) {
    if let Some(place) = header.get_mut(at..at + N) {
        place.copy_from_slice(&octets);
    }
}

/// Total length and checksum of the IPv4 header at `at`, of whose words `sum` is the sum, and the bits
/// of DSCP and ECN that are copied, which are 0 in it.
#[inline(always)]
#[expect(clippy::inline_always, reason = "a few instructions")]
fn ipv4<const LEN: usize>(header: &mut [u8; LEN], at: usize, octets: u16, class: u8, sum: u32) {
    if let Some(octet) = header.get_mut(at + 1) {
        *octet |= class;
    }
    let sum = sum + u32::from(octets) + u32::from(class);
    put(header, at + 2, octets.to_be_bytes());
    put(header, at + 10, (!fold(sum)).to_be_bytes());
}

/// Copied DSCP and ECN, flow label and payload length of the IPv6 header at `at`. `octets` are those of the packet.
#[inline(always)]
#[expect(clippy::inline_always, reason = "a few instructions")]
fn ipv6<const LEN: usize>(header: &mut [u8; LEN], at: usize, octets: u16, class: u8, hash: u16) {
    if class != 0
        && let Some([first, second]) = header.get_mut(at..at + 2)
    {
        *first |= class >> 4;
        *second |= class << 4;
    }
    // The upper 4 bits of the label are 0.
    put(header, at + 2, hash.to_be_bytes());
    put(header, at + 4, (octets - 40).to_be_bytes());
}

/// The checksum of the UDP datagram that the headers of UDP and VXLAN make with the inner frame.
#[inline(never)]
fn udp_checksum(headers: Option<&[u8; 16]>, inner: &[u8], pseudo: u32) -> u16 {
    let headers = headers.copied().unwrap_or_default();
    let octets = u16::from_be_bytes([headers[4], headers[5]]);
    let sum = native_sum(&headers) + native_sum(inner);
    let sum = u32::from(fold(sum).swap_bytes()) + pseudo + u32::from(octets);
    // 0 means none, and 0xffff is the same number.
    match !fold(sum) {
        0 => 0xffff,
        checksum => checksum,
    }
}

/// The sum of 16-bit words in the machine's order: swapped, it is that of the network's (RFC 1071
/// section 2(B)).
#[inline]
pub(super) fn native_sum(bytes: &[u8]) -> u32 {
    let words = bytes.chunks_exact(4);
    let mut last = [0; 4];
    for (place, octet) in last.iter_mut().zip(words.remainder()) {
        *place = *octet;
    }
    let sum = u64::from(u32::from_ne_bytes(last));
    let sum = words.fold(sum, |sum, word| {
        sum + word.try_into().map_or(0, |word| u64::from(u32::from_ne_bytes(word)))
    });
    // Below 2^16 words of 32 bits: the upper half is small, and 2^16 = 1 in this arithmetic.
    let sum = (sum & 0xffff) + (sum >> 16 & 0xffff) + (sum >> 32);
    u32::try_from(sum).unwrap_or(0)
}

/// A sum of few words as one.
#[inline]
pub(super) const fn fold(sum: u32) -> u16 {
    let sum = (sum & 0xffff) + (sum >> 16);
    let sum = (sum & 0xffff) + (sum >> 16);
    // Below 2^16 after two steps.
    (sum & 0xffff) as u16
}

/// The largest layer 3 packet of a frame to `peer`, in octets, when its sender asks; the tags that
/// the frame keeps take some.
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
