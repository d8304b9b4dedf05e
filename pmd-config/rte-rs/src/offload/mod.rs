//! Software implementation of the offloads that a sender requests: checksums, and segmentation of super-frames (TSO,
//! UDP segmentation, GRO, UFO) into wire frames. [`Leader`] merges wire frames again.
//!
//! A `virtio_net_hdr` (virtio 1.2, section 5.1.6) describes the work. Neither it nor the frame is trusted: a container
//! or a VM can write both. This module is independent of devices and buffers.
#![forbid(unsafe_code)]

mod fragments;
mod headers;
mod merge;
#[cfg(test)]
mod tests;

pub use fragments::Fragments;
pub(crate) use headers::has_cwr;
use headers::{Headers, SegmentPosition, Transport};
pub use merge::{Leader, Merged};
use wire::checksum::Sum;

/// Length of a `virtio_net_hdr` in bytes.
pub const VIRTIO_HEADER_LEN: usize = 10;

const NEEDS_CHECKSUM: u8 = 1;
const GSO_NONE: u8 = 0;
const GSO_TCP_V4: u8 = 1;
const GSO_TCP_V6: u8 = 4;
const GSO_UDP_L4: u8 = 5;
const GSO_ECN: u8 = 0x80;

/// Offsets of the UDP and SCTP checksum fields. The virtio header names no protocol, but no other protocol has its
/// checksum at these offsets.
pub(crate) const UDP_CHECKSUM: usize = 6;
const SCTP_CHECKSUM: usize = 8;
pub(crate) const TCP_CHECKSUM: usize = 16;

/// The frame does not match its virtio header, or requests an unknown offload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the frame does not fit the offloads that its sender asks for")]
pub struct Malformed;

/// A checksum that covers the frame from `start` on. Its field holds the sum of the pseudo header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartialChecksum {
    /// Offset of the transport header in the frame.
    pub start: usize,
    /// Offset of the checksum field in the transport header.
    pub offset: usize,
}

/// Writes the checksum that the sender left out.
pub fn complete_checksum(frame: &mut [u8], partial: PartialChecksum) -> Result<(), Malformed> {
    let covered = frame.get_mut(partial.start..).ok_or(Malformed)?;
    match partial.offset {
        SCTP_CHECKSUM => {
            put(covered, SCTP_CHECKSUM, [0; 4])?;
            put(covered, SCTP_CHECKSUM, crc32c::crc32c(covered).to_le_bytes())
        }
        UDP_CHECKSUM => put(covered, UDP_CHECKSUM, for_udp(checksum_of(Sum::default(), covered))),
        offset => put(covered, offset, checksum_of(Sum::default(), covered).to_be_bytes()),
    }
}

/// The wire frames that a received frame yields: the frame itself, or the segments of a super-frame.
#[derive(Clone, Copy, Debug)]
pub struct Segments {
    /// `None` if the frame needs no segmentation.
    headers: Option<Headers>,
    head_len: usize,
    /// Payload bytes in every segment but the last.
    payload_len: usize,
    count: usize,
}

impl Segments {
    /// Parses a virtio header in host byte order. If `frame` is not a super-frame, completes its checksum in place.
    pub fn of(header: [u8; VIRTIO_HEADER_LEN], frame: &mut [u8]) -> Result<Self, Malformed> {
        let [flags, gso_type, ..] = header;
        let field = |at: usize| usize::from(u16::from_ne_bytes([header[at], header[at + 1]]));
        let (payload_len, start, offset) = (field(4), field(6), field(8));
        let partial = (flags & NEEDS_CHECKSUM != 0).then_some(PartialChecksum { start, offset });
        let transport = match gso_type & !GSO_ECN {
            GSO_NONE => {
                partial.map_or(Ok(()), |partial| complete_checksum(frame, partial))?;
                return Ok(Self { headers: None, head_len: frame.len(), payload_len: 0, count: 1 });
            }
            GSO_TCP_V4 | GSO_TCP_V6 => Transport::Tcp { has_classic_ecn: gso_type & GSO_ECN != 0 },
            GSO_UDP_L4 => Transport::Udp,
            _ => return Err(Malformed),
        };
        let start = partial.map(|partial| partial.start);
        Self::with_headers(
            Headers::find(frame, frame.len(), transport, start),
            frame.len(),
            payload_len,
        )
    }

    /// Describes the segments of a TCP super-frame of `len` bytes that begins with `first` and has its TCP header at
    /// `start`.
    pub fn for_tcp(first: &[u8], len: usize, start: usize, mss: usize) -> Result<Self, Malformed> {
        let transport = Transport::Tcp { has_classic_ecn: true };
        Self::with_headers(Headers::find(first, len, transport, Some(start)), len, mss)
    }

    fn with_headers(
        headers: Option<Headers>,
        len: usize,
        payload_len: usize,
    ) -> Result<Self, Malformed> {
        let headers = headers.filter(|_| payload_len > 0).ok_or(Malformed)?;
        let head_len = headers.end();
        let count = len.saturating_sub(head_len).div_ceil(payload_len).max(1);
        Ok(Self { headers: Some(headers), head_len, payload_len, count })
    }

    /// Number of segments, at least 1.
    pub const fn count(&self) -> usize {
        self.count
    }

    /// Length of the headers that every segment repeats.
    pub const fn head_len(&self) -> usize {
        self.head_len
    }

    /// Payload bytes in every segment but the last, or 0 if the frame needs no segmentation.
    pub const fn payload_len(&self) -> usize {
        self.payload_len
    }

    /// Returns the headers and the payload of segment `number` of `frame`, counted from 0.
    pub fn parts<'f>(&self, frame: &'f [u8], number: usize) -> [&'f [u8]; 2] {
        let (head, payload) = frame.split_at(self.head_len.min(frame.len()));
        let rest = payload.get(number.saturating_mul(self.payload_len)..).unwrap_or_default();
        [head, &rest[..self.payload_len.min(rest.len())]]
    }

    /// Fixes lengths, IP IDs, sequence numbers and checksums in a copy of the [`parts`](Self::parts).
    pub fn finish(&self, segment: &mut [u8], number: usize) -> Result<(), Malformed> {
        let Some(headers) = &self.headers else { return Ok(()) };
        let offset = number.saturating_mul(self.payload_len);
        headers
            .rewrite(segment, SegmentPosition { number, offset, is_last: number + 1 == self.count })
    }
}

/// Returns the checksum of `before` plus a payload. Words are added in native byte order, which vectorizes on any
/// processor and gives the same sum (RFC 1071, section 2).
fn checksum_of(before: Sum, payload: &[u8]) -> u16 {
    let (words, rest) = payload.as_chunks();
    let sum: u64 = words.iter().map(|word| u64::from(u32::from_ne_bytes(*word))).sum();
    before.bytes(&sum.to_ne_bytes()).bytes(rest).checksum()
}

/// Encodes a UDP checksum. A result of 0 is sent as 0xffff, because 0 means "no checksum" (RFC 768).
const fn for_udp(checksum: u16) -> [u8; 2] {
    if checksum == 0 { [0xff; 2] } else { checksum.to_be_bytes() }
}

fn put<const N: usize>(bytes: &mut [u8], at: usize, value: [u8; N]) -> Result<(), Malformed> {
    *bytes.get_mut(at..).and_then(<[u8]>::first_chunk_mut).ok_or(Malformed)? = value;
    Ok(())
}

fn get<const N: usize>(bytes: &[u8], at: usize) -> Result<[u8; N], Malformed> {
    bytes.get(at..).and_then(<[u8]>::first_chunk).copied().ok_or(Malformed)
}
