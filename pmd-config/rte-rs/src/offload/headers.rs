//! Locates the headers of a super-frame (GSO frame), and rewrites them for each segment.

use super::{Malformed, TCP_CHECKSUM, UDP_CHECKSUM, checksum_of, for_udp, get, put};
use wire::checksum::{self, Sum};

const IP_IN_IP: u8 = 4;
const TCP: u8 = 6;
const UDP: u8 = 17;
const IPV6_IN_IP: u8 = 41;
const GRE: u8 = 47;

/// Maximum number of bytes between a tunnel's IP header and the inner transport header. Bounds the search for the inner
/// IP header.
const TUNNEL_MAX: usize = 512;

/// The transport protocol to segment.
#[derive(Clone, Copy, Debug)]
pub(super) enum Transport {
    /// TCP. With classic ECN (RFC 3168), the CWR flag is kept only in the first segment; otherwise it is part of a
    /// counter and is copied to every segment.
    Tcp {
        has_classic_ecn: bool,
    },
    Udp,
}

/// Position of a segment within its super-frame.
#[derive(Clone, Copy, Debug)]
pub(super) struct SegmentPosition {
    pub(super) number: usize,
    /// Payload bytes in all earlier segments.
    pub(super) offset: usize,
    pub(super) is_last: bool,
}

/// Offsets of the headers in a super-frame.
#[derive(Clone, Copy, Debug)]
pub(super) struct Headers {
    /// The outer header, if the sender has put its packet into a tunnel.
    tunnel: Option<Ip>,
    ip: Ip,
    transport: Transport,
    end: usize,
}

impl Headers {
    /// Locates the headers. `transport_at` is the transport header's offset as given by the sender; it is `None` if a
    /// NIC merged the frames. `frame` may be only a prefix of the `frame_len` bytes.
    pub(super) fn find(
        frame: &[u8],
        frame_len: usize,
        transport: Transport,
        transport_at: Option<usize>,
    ) -> Option<Self> {
        let first = Ip::at(frame, frame_len, ip_offset(frame)?)?;
        let (tunnel, ip) = match transport_at {
            Some(at) if at != first.end => (Some(first), first.inner(frame, frame_len, at)?),
            Some(_) | None => (None, first),
        };
        let len = match (transport, ip.protocol) {
            (Transport::Tcp { .. }, TCP) => {
                Some(usize::from(frame.get(ip.end + 12)? >> 4) * 4).filter(|len| *len >= 20)?
            }
            (Transport::Udp, UDP) => 8,
            _ => return None,
        };
        let end = ip.end + len;
        (end <= frame.len()).then_some(Self { tunnel, ip, transport, end })
    }

    /// Offset of the payload.
    pub(super) const fn end(&self) -> usize {
        self.end
    }

    /// Returns the start of the IP header, the end of the headers that each IP fragment repeats, and for IPv6 the offset
    /// of their last Next Header field.
    pub(super) const fn unfragmentable(&self) -> (usize, usize, Option<usize>) {
        match self.ip.version {
            Version::V4 => (self.ip.start, self.ip.end, None),
            Version::V6 { per_fragment: (end, next_at), .. } => (self.ip.start, end, Some(next_at)),
        }
    }

    /// Rewrites a segment's headers from the inside out, because a tunnel's checksum covers the inner headers.
    pub(super) fn rewrite(
        &self,
        segment: &mut [u8],
        position: SegmentPosition,
    ) -> Result<(), Malformed> {
        self.ip.rewrite(segment, position)?;
        match self.transport {
            Transport::Tcp { has_classic_ecn } => {
                let repeats_cwr = position.number == 0 || !has_classic_ecn;
                let cleared = if position.is_last { 0 } else { FIN | PSH };
                let cleared = cleared | if repeats_cwr { 0 } else { CWR };
                self.ip.rewrite_tcp(segment, position.offset, cleared)?;
            }
            Transport::Udp => {
                self.ip.rewrite_udp_length(segment)?;
                self.ip.rewrite_udp_checksum(segment)?;
            }
        }
        self.tunnel.map_or(Ok(()), |outer| outer.rewrite_tunnel(segment, position))
    }
}

const FIN: u8 = 0x01;
const PSH: u8 = 0x08;
const CWR: u8 = 0x80;

/// Whether the TCP header at `start` says that the congestion window was reduced.
pub(crate) fn has_cwr(frame: &[u8], start: usize) -> bool {
    frame.get(start + 13).is_some_and(|flags| flags & CWR != 0)
}

/// Returns the offset of the IP header in an Ethernet frame, after any VLAN tags.
fn ip_offset(frame: &[u8]) -> Option<usize> {
    let mut at = 12;
    loop {
        match word(frame, at).ok()? {
            0x8100 | 0x88a8 => at += 4,
            0x0800 | 0x86dd => return Some(at + 2),
            _ => return None,
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Version {
    V4,
    /// `destination_at` is the offset of the final destination address, which may be in a routing header.
    V6 {
        destination_at: usize,
        /// The end of the headers that routers read, and the offset of the last one's Next Header field.
        per_fragment: (usize, usize),
    },
}

/// An IP header with its options or extensions, whose packet ends where the frame does.
#[derive(Clone, Copy, Debug)]
struct Ip {
    version: Version,
    start: usize,
    end: usize,
    protocol: u8,
}

impl Ip {
    fn at(frame: &[u8], frame_len: usize, start: usize) -> Option<Self> {
        let (packet, len) = (frame.get(start..)?, frame_len.checked_sub(start)?);
        let ip = match packet.first()? {
            first @ 0x45..=0x4f if usize::from(word(packet, 2).ok()?) == len => {
                let end = start + usize::from(first & 0x0f) * 4;
                Self { version: Version::V4, start, end, protocol: *packet.get(9)? }
            }
            0x60..=0x6f if usize::from(word(packet, 4).ok()?) + 40 == len => {
                Self::v6_at(frame, start)?
            }
            _ => return None,
        };
        (ip.end <= frame.len()).then_some(ip)
    }

    fn v6_at(frame: &[u8], start: usize) -> Option<Self> {
        const HOP_BY_HOP: u8 = 0;
        const ROUTING: u8 = 43;
        const DESTINATION_OPTIONS: u8 = 60;
        let (mut protocol, mut end) = (*frame.get(start + 6)?, start + 40);
        let (mut destination_at, mut per_fragment) = (start + 24, (end, start + 6));
        while matches!(protocol, HOP_BY_HOP | ROUTING | DESTINATION_OPTIONS) {
            let [next, len, routing_type, segments_left] = get(frame, end).ok()?;
            if protocol == ROUTING && segments_left > 0 {
                // Mobile IPv6 and segment routing list the final destination first.
                destination_at = matches!(routing_type, 2 | 4).then_some(end + 8)?;
            }
            let next_start = end + (usize::from(len) + 1) * 8;
            if protocol != DESTINATION_OPTIONS {
                per_fragment = (next_start, end);
            }
            (protocol, end) = (next, next_start);
        }
        Some(Self { version: Version::V6 { destination_at, per_fragment }, start, end, protocol })
    }

    /// Finds the inner IP header that ends at `end`. The virtio header does not give its start, and the tunnel header
    /// may be of any kind, so it is recognized by its length fields.
    fn inner(&self, frame: &[u8], frame_len: usize, end: usize) -> Option<Self> {
        let is_tunnel = matches!(self.protocol, UDP | GRE | IP_IN_IP | IPV6_IN_IP);
        if !is_tunnel || end > self.end + TUNNEL_MAX {
            return None;
        }
        (self.end..end)
            .rev()
            .find_map(|start| Self::at(frame, frame_len, start).filter(|ip| ip.end == end))
    }

    fn rewrite(&self, segment: &mut [u8], position: SegmentPosition) -> Result<(), Malformed> {
        match self.version {
            Version::V4 => {
                let len = len_from(segment, self.start)?;
                let header = segment.get_mut(self.start..self.end).ok_or(Malformed)?;
                let number = u16::try_from(position.number).map_err(|_| Malformed)?;
                put(header, 2, len.to_be_bytes())?;
                put(header, 4, word(header, 4)?.wrapping_add(number).to_be_bytes())?;
                put(header, 10, [0; 2])?;
                put(header, 10, checksum::internet(header).to_be_bytes())
            }
            Version::V6 { .. } => {
                put(segment, self.start + 4, len_from(segment, self.start + 40)?.to_be_bytes())
            }
        }
    }

    fn rewrite_tcp(&self, segment: &mut [u8], offset: usize, cleared: u8) -> Result<(), Malformed> {
        let offset = u32::try_from(offset).map_err(|_| Malformed)?;
        let sequence = u32::from_be_bytes(get(segment, self.end + 4)?).wrapping_add(offset);
        put(segment, self.end + 4, sequence.to_be_bytes())?;
        *segment.get_mut(self.end + 13).ok_or(Malformed)? &= !cleared;
        put(segment, self.end + TCP_CHECKSUM, [0; 2])?;
        put(segment, self.end + TCP_CHECKSUM, self.payload_checksum(segment)?.to_be_bytes())
    }

    fn rewrite_udp_length(&self, segment: &mut [u8]) -> Result<(), Malformed> {
        put(segment, self.end + 4, len_from(segment, self.end)?.to_be_bytes())
    }

    fn rewrite_udp_checksum(&self, segment: &mut [u8]) -> Result<(), Malformed> {
        put(segment, self.end + UDP_CHECKSUM, [0; 2])?;
        put(segment, self.end + UDP_CHECKSUM, for_udp(self.payload_checksum(segment)?))
    }

    fn rewrite_tunnel(
        &self,
        segment: &mut [u8],
        position: SegmentPosition,
    ) -> Result<(), Malformed> {
        const GRE_HAS_CHECKSUM: u16 = 0x8000;
        self.rewrite(segment, position)?;
        if self.protocol == UDP {
            self.rewrite_udp_length(segment)?;
            if word(segment, self.end + UDP_CHECKSUM)? != 0 {
                self.rewrite_udp_checksum(segment)?;
            }
        } else if self.protocol == GRE && word(segment, self.end)? & GRE_HAS_CHECKSUM != 0 {
            let gre = segment.get_mut(self.end..).ok_or(Malformed)?;
            put(gre, 4, [0; 4])?;
            put(gre, 4, checksum::internet(gre).to_be_bytes())?;
        }
        Ok(())
    }

    /// Computes the transport checksum of this header's payload, including the pseudo header.
    fn payload_checksum(&self, segment: &[u8]) -> Result<u16, Malformed> {
        let addresses = match self.version {
            Version::V4 => Sum::default().bytes(&get::<8>(segment, self.start + 12)?),
            Version::V6 { destination_at, .. } => Sum::default()
                .bytes(&get::<16>(segment, self.start + 8)?)
                .bytes(&get::<16>(segment, destination_at)?),
        };
        let pseudo = addresses.word(u16::from(self.protocol)).word(len_from(segment, self.end)?);
        Ok(checksum_of(pseudo, segment.get(self.end..).ok_or(Malformed)?))
    }
}

fn word(bytes: &[u8], at: usize) -> Result<u16, Malformed> {
    get(bytes, at).map(u16::from_be_bytes)
}

/// Returns the number of bytes from `at` to the end, for a 16-bit length field.
fn len_from(bytes: &[u8], at: usize) -> Result<u16, Malformed> {
    bytes.len().checked_sub(at).and_then(|len| u16::try_from(len).ok()).ok_or(Malformed)
}
