//! The reverse of segmentation: joins consecutive frames into one super-frame, which a kernel or a NIC cuts into the
//! same frames again.
//!
//! TCP segments come back bit for bit. The host's own VXLAN packets come back with a UDP checksum and, over IPv4, with
//! identifications that count up. Segmentation writes new checksums, so a frame with a wrong one is never merged.

use super::{
    GSO_TCP_V4, GSO_TCP_V6, GSO_UDP_L4, NEEDS_CHECKSUM, TCP_CHECKSUM, UDP_CHECKSUM,
    VIRTIO_HEADER_LEN, checksum_of, get, put,
};
use arrayvec::ArrayVec;
use std::ops::Range;
use wire::checksum::{self, Sum};
use wire::ethernet::{ADDRESSES_LEN, MAX_TAGS, TAG_LEN, has_tag_at};
use wire::ip::{
    ETHER_TYPE_IPV4, ETHER_TYPE_IPV6, IPV4_HEADER_LEN, IPV6_HEADER_LEN, PROTOCOL_UDP,
    UDP_HEADER_LEN,
};

/// The shortest payload of a first frame. Some NICs cannot cut short segments, and short frames skip the parser.
const MIN_PAYLOAD: usize = 256;
/// The longest super-frame, which is below the kernel's default `gso_max_size`.
const MAX_LEN: usize = 65_535;
/// The longest headers: Ethernet with its tags, IPv6, and TCP with 40 bytes of options.
const MAX_HEAD: usize = ADDRESSES_LEN + MAX_TAGS * TAG_LEN + 2 + IPV6_HEADER_LEN + 60;

const PROTOCOL_TCP: u8 = 6;
const DONT_FRAGMENT: u16 = 0x4000;
const VXLAN_FLAGS: u8 = 0x08;
/// Offset of the flags in a TCP header.
const TCP_FLAGS: usize = 13;
const PSH: u8 = 0x08;
const ACK: u8 = 0x10;
const ECE: u8 = 0x40;

/// A frame that may begin a super-frame. The offsets of its headers also hold for the frames that follow it.
#[derive(Clone, Copy, Debug)]
pub struct Leader<'f> {
    frame: &'f [u8],
    tags: usize,
    is_ipv6: bool,
    is_tcp: bool,
    ip: usize,
    transport: usize,
    payload: usize,
}

/// The headers of a super-frame. Its payload is that of its frames, each without its first
/// [`head_len`](Self::head_len) bytes.
#[derive(Clone, Debug)]
pub struct Merged {
    header: ArrayVec<u8, { VIRTIO_HEADER_LEN + MAX_HEAD }>,
    count: usize,
    shape: usize,
}

impl Merged {
    /// The virtio header, in host byte order, and the frame's headers.
    pub fn header(&self) -> &[u8] {
        &self.header
    }

    /// Length of the headers that each of the frames has.
    pub fn head_len(&self) -> usize {
        self.header.len() - VIRTIO_HEADER_LEN
    }

    /// Number of frames, at least 2.
    pub const fn count(&self) -> usize {
        self.count
    }

    /// See [`Leader::shape`].
    pub const fn shape(&self) -> usize {
        self.shape
    }
}

impl<'f> Leader<'f> {
    /// Number of values of [`shape`](Self::shape).
    pub const SHAPES: usize = 4 * (MAX_TAGS + 1);

    /// Accepts a TCP segment, or a VXLAN packet from the MAC `own`. Neither may have IP options or extension headers.
    #[inline]
    pub fn of(frame: &'f [u8], own: [u8; 6]) -> Option<Self> {
        if frame.len() < MIN_PAYLOAD { None } else { Self::parse(frame, own) }
    }

    fn parse(frame: &'f [u8], own: [u8; 6]) -> Option<Self> {
        let is_tag = |tag: &usize| has_tag_at(frame, ADDRESSES_LEN + tag * TAG_LEN);
        let tags = (0..MAX_TAGS).take_while(is_tag).count();
        let ip = ADDRESSES_LEN + tags * TAG_LEN + 2;
        let is_ipv6 = match (word(frame, ip - 2)?, frame.get(ip)?) {
            (ETHER_TYPE_IPV4, 0x45) if word(frame, ip + 6)? & !DONT_FRAGMENT == 0 => false,
            (ETHER_TYPE_IPV6, 0x60..=0x6f) => true,
            _ => return None,
        };
        let (protocol, transport) =
            if is_ipv6 { (ip + 6, ip + IPV6_HEADER_LEN) } else { (ip + 9, ip + IPV4_HEADER_LEN) };
        let (is_tcp, header_len) = match *frame.get(protocol)? {
            PROTOCOL_TCP => {
                let [offset @ 0x50..=0xff, flags] = get(frame, transport + 12).ok()? else {
                    return None;
                };
                (flags & !ECE == ACK).then_some((true, usize::from(offset >> 4) * 4))?
            }
            PROTOCOL_UDP => {
                // The identification of an IPv4 packet means nothing only if it cannot be fragmented (RFC 6864).
                let is_own_tunnel = get(frame, 6) == Ok(own)
                    && frame.get(transport + UDP_HEADER_LEN) == Some(&VXLAN_FLAGS)
                    && (is_ipv6 || word(frame, ip + 6)? == DONT_FRAGMENT);
                is_own_tunnel.then_some((false, UDP_HEADER_LEN))?
            }
            _ => return None,
        };
        let payload = transport + header_len;
        let leader = Self { frame, tags, is_ipv6, is_tcp, ip, transport, payload };
        (frame.len() >= payload + MIN_PAYLOAD).then_some(leader)
    }

    /// Numbers the combination of tags, IP version and protocol. A device may segment only some of them.
    pub fn shape(&self) -> usize {
        4 * self.tags + 2 * usize::from(self.is_ipv6) + usize::from(self.is_tcp)
    }

    /// Merges this frame with as many of the `following` ones as continue it. `None` if the first of them does not.
    pub fn merge(&self, following: impl Iterator<Item = &'f [u8]>) -> Option<Merged> {
        let (mut last, mut count, mut len) = (self.frame, 1, self.frame.len());
        for next in following {
            let longer = len + next.len().saturating_sub(self.payload);
            let is_next = longer <= MAX_LEN
                && self.continues(last, next) == Some(true)
                && self.is_intact(next) == Some(true);
            if !is_next {
                break;
            }
            (last, count, len) = (next, count + 1, longer);
        }
        if count == 1 || !self.is_intact(self.frame)? {
            return None;
        }
        Some(Merged { header: self.header(last, len)?, count, shape: self.shape() })
    }

    /// Whether segmentation would put the headers of `next` after those of `last`, lengths and checksums aside.
    fn continues(&self, last: &[u8], next: &[u8]) -> Option<bool> {
        let Self { frame, ip, transport, payload, .. } = *self;
        if last.len() != frame.len() || !(payload + 1..=frame.len()).contains(&next.len()) {
            return None;
        }
        let same = |range: Range<usize>| last.get(range.clone()) == next.get(range);
        let is_same_flow = if self.is_ipv6 {
            same(0..ip + 4) && same(ip + 6..transport + 4)
        } else {
            word(next, ip + 4)? == word(last, ip + 4)?.wrapping_add(self.is_tcp.into())
                && same(0..ip + 2)
                && same(ip + 6..ip + 10)
                && same(ip + 12..transport + 4)
        };
        if !is_same_flow || !self.is_tcp {
            return Some(is_same_flow);
        }
        let sequence = |frame| get(frame, transport + 4).ok().map(u32::from_be_bytes);
        let (advance, flags) = (u32::try_from(frame.len() - payload).ok()?, transport + TCP_FLAGS);
        // Only the last segment keeps PSH, so nothing continues one that has it.
        Some(
            sequence(next)? == sequence(last)?.wrapping_add(advance)
                && *last.get(flags)? == next.get(flags)? & !PSH
                && same(transport + 8..flags)
                && same(flags + 1..transport + TCP_CHECKSUM)
                && same(transport + TCP_CHECKSUM + 2..payload),
        )
    }

    /// Whether the lengths and checksums of `frame` are those that segmentation would write.
    fn is_intact(&self, frame: &[u8]) -> Option<bool> {
        let (segment, (ip_len_at, counted_from)) = (frame.get(self.transport..)?, self.ip_length());
        let is_ip_intact = usize::from(word(frame, ip_len_at)?) == frame.len() - counted_from
            && (self.is_ipv6
                || is_unambiguous(word(frame, self.ip + 10)?)
                    && checksum::internet(frame.get(self.ip..self.transport)?) == 0);
        let (pseudo, field) =
            (self.pseudo(frame, segment.len())?, word(segment, self.checksum_offset())?);
        let is_sum_right = || checksum_of(pseudo, segment) == 0;
        let is_segment_intact = if self.is_tcp {
            is_unambiguous(field) && is_sum_right()
        } else {
            usize::from(word(segment, 4)?) == segment.len() && (field == 0 || is_sum_right())
        };
        Some(is_ip_intact && is_segment_intact)
    }

    /// Builds the headers of a super-frame of `len` bytes that ends with `last`.
    fn header(
        &self,
        last: &[u8],
        len: usize,
    ) -> Option<ArrayVec<u8, { VIRTIO_HEADER_LEN + MAX_HEAD }>> {
        let Self { frame, ip, transport, payload, .. } = *self;
        let narrow = |value: usize| u16::try_from(value).ok();
        let gso_type = match (self.is_tcp, self.is_ipv6) {
            (true, false) => GSO_TCP_V4,
            (true, true) => GSO_TCP_V6,
            (false, _) => GSO_UDP_L4,
        };
        let mut header = ArrayVec::new();
        header.try_extend_from_slice(&[NEEDS_CHECKSUM, gso_type]).ok()?;
        for field in [payload, frame.len() - payload, transport, self.checksum_offset()] {
            header.try_extend_from_slice(&narrow(field)?.to_ne_bytes()).ok()?;
        }
        header.try_extend_from_slice(frame.get(..payload)?).ok()?;
        let head = header.get_mut(VIRTIO_HEADER_LEN..)?;
        let set = |head: &mut [u8], at, value: u16| put(head, at, value.to_be_bytes()).ok();
        let (ip_len_at, counted_from) = self.ip_length();
        set(head, ip_len_at, narrow(len - counted_from)?)?;
        if !self.is_ipv6 {
            set(head, ip + 10, 0)?;
            let sum = checksum::internet(head.get(ip..transport)?);
            set(head, ip + 10, sum)?;
        }
        if self.is_tcp {
            *head.get_mut(transport + TCP_FLAGS)? = *last.get(transport + TCP_FLAGS)?;
        } else {
            set(head, transport + 4, narrow(len - transport)?)?;
        }
        let partial = !self.pseudo(frame, len - transport)?.checksum();
        set(head, transport + self.checksum_offset(), partial)?;
        Some(header)
    }

    /// The offset of the IP header's length field, and that of the first byte that it counts.
    const fn ip_length(&self) -> (usize, usize) {
        if self.is_ipv6 { (self.ip + 4, self.transport) } else { (self.ip + 2, self.ip) }
    }

    const fn checksum_offset(&self) -> usize {
        if self.is_tcp { TCP_CHECKSUM } else { UDP_CHECKSUM }
    }

    /// The sum of the pseudo header for `len` bytes of TCP or UDP.
    fn pseudo(&self, frame: &[u8], len: usize) -> Option<Sum> {
        let addresses = frame.get(self.ip + if self.is_ipv6 { 8 } else { 12 }..self.transport)?;
        let protocol = if self.is_tcp { PROTOCOL_TCP } else { PROTOCOL_UDP };
        Some(Sum::default().bytes(addresses).word(protocol.into()).word(u16::try_from(len).ok()?))
    }
}

/// Whether a checksum has only one spelling. Segmentation may write either of the two for zero.
const fn is_unambiguous(checksum: u16) -> bool {
    !matches!(checksum, 0 | 0xffff)
}

fn word(bytes: &[u8], at: usize) -> Option<u16> {
    get(bytes, at).ok().map(u16::from_be_bytes)
}
