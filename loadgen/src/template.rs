//! Frame templates: each frame is a copy of one, with a few fields overwritten and its checksums updated.

#[cfg(test)]
mod tests;

use bridge_model::types::{MacAddr, Tpid, VlanTag};
use wire::ethernet;
use wire::ip::UDP_HEADER_LEN;

use crate::checksum::{self, sum};
use crate::flow::Tagging;
use crate::inner::Inner;
use crate::probe::Probe;
use crate::tunnel::{Kind, Tunnel, UDP_VXLAN_LEN};
use crate::vteps::Vteps;

/// The pseudo-random payload pattern. It does not repeat within a frame, so shifted data is detected.
static PATTERN: [u8; PATTERN_LEN] = {
    let mut pattern = [0; PATTERN_LEN];
    let (mut at, mut word) = (0, 1_u32);
    while at < PATTERN_LEN {
        word = word.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        pattern[at] = word.to_be_bytes()[0];
        at += 1;
    }
    pattern
};
/// Length of the pattern: the largest MTU of a node file, plus room for tags.
const PATTERN_LEN: usize = 9700;

/// Returns the expected payload of `len` bytes, behind IP and UDP headers of `header_len` bytes. Skipping as much of
/// the pattern puts each of its bytes at the same offset in all frames of a stream.
#[inline]
pub fn payload(header_len: usize, len: usize) -> Option<&'static [u8]> {
    PATTERN.get(header_len..header_len + len)
}

/// Unit of copying, one cache line. A frame up to this length is written as a single block.
pub const BLOCK: usize = 64;
/// Room for the longest headers and the probe: IPv6 in VXLAN over IPv6.
const HEAD_MAX: usize = 3 * BLOCK;
/// Offset of the checksum of an outer IPv4 header.
const IPV4_CHECKSUM: usize = 24;

/// A template for frames of one length and one inner protocol.
#[derive(Clone, Debug)]
pub struct Template {
    head: [u8; HEAD_MAX],
    /// Length of the blocks of `head` that are written for every frame. They hold all headers and the probe.
    head_len: u16,
    rest: Vec<u8>,
    len: u16,
    shape: Shape,
    /// Length of the inner IP and UDP headers, and their digest with source port 0.
    header_len: usize,
    digest: u64,
    outer: Option<Outer>,
}

/// The state for updating a tunnel's headers. The sums leave out all fields that change from frame to frame.
#[derive(Clone, Copy, Debug)]
struct Outer {
    vteps: Vteps,
    ipv4_sum: u64,
    /// `None` if packets have no UDP checksum.
    udp_sum: Option<u64>,
}

/// The headers up to the `EtherType`. Loops are specialized for each shape, so that their offsets are constants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// An untagged Ethernet header.
    Untagged,
    /// An Ethernet header with one VLAN tag.
    Tagged,
    /// An untagged frame in a tunnel.
    Tunnelled(Kind),
}

impl Shape {
    /// The shape of frames with this tagging.
    pub const fn of(tagging: Tagging) -> Self {
        match tagging {
            Tagging::Untagged => Self::Untagged,
            Tagging::Tagged { .. } => Self::Tagged,
            Tagging::Tunnelled { by, .. } => Self::Tunnelled(by.kind),
        }
    }

    /// Offset of the inner frame, after any tunnel headers.
    #[inline]
    pub const fn start(self) -> usize {
        match self {
            Self::Untagged | Self::Tagged => 0,
            Self::Tunnelled(kind) => kind.headers_len(),
        }
    }

    /// Offset of the inner frame's Ethernet payload.
    #[inline]
    pub const fn network(self) -> usize {
        self.start()
            + ethernet::HEADER_LEN
            + if matches!(self, Self::Tagged) { ethernet::TAG_LEN } else { 0 }
    }
}

/// The fields that change from frame to frame.
#[derive(Clone, Copy, Debug)]
pub struct Patch {
    /// The destination address in the low 48 bits.
    pub destination: u64,
    /// The source address in the low 48 bits.
    pub source: u64,
    /// The VID or VNI, if there is one.
    pub number: Option<u32>,
    /// The frame's probe. Its length field is taken from the template.
    pub probe: Probe,
}

impl Template {
    /// Ethernet's minimum frame length, without FCS.
    pub const MIN_LEN: usize = ethernet::MIN_FRAME_LEN;
    /// Upper bound of any template's buffer length.
    pub const ROOM_MAX: usize = HEAD_MAX + PATTERN_LEN;

    /// Creates a template for frames of `frame_len` bytes, including the tag, excluding FCS and tunnel headers. A frame
    /// that is too short for its headers and the probe is made longer.
    pub fn new(frame_len: usize, tagging: Tagging, inner: Inner) -> Self {
        let tags = match tagging {
            Tagging::Untagged | Tagging::Tunnelled { .. } => &[][..],
            Tagging::Tagged { .. } => &[VlanTag { tpid: Tpid::CTag, tci: 0 }],
        };
        let (shape, header_len) = (Shape::of(tagging), inner.header_len());
        let probe_end = shape.network() + header_len + Probe::LEN;
        let payload_len = (shape.start() + frame_len).saturating_sub(probe_end);
        let data = [&[0; Probe::LEN][..], payload(header_len, payload_len).unwrap_or_default()];
        let (ether_type, packet) = inner.wrap(&data.concat());
        let digest = Inner::strip(ether_type, &packet).map_or(0, |stripped| stripped.digest);
        let mut frame = ethernet::build(MacAddr::ZERO, MacAddr::ZERO, tags, ether_type, &packet);
        let outer = tagging.tunnel().and_then(|tunnel| Outer::prepend(&tunnel, &mut frame));

        let has_checksum = outer.is_some_and(|outer| outer.udp_sum.is_some());
        let head_max = if has_checksum || probe_end > 2 * BLOCK { HEAD_MAX } else { 2 * BLOCK };
        let head_len = frame.len().next_multiple_of(BLOCK).min(head_max);
        let rest = frame.get(head_len..).unwrap_or_default().to_vec();
        let head = std::array::from_fn(|at| frame.get(at).copied().unwrap_or_default());
        let [head_len, len] =
            [head_len, frame.len()].map(|len| u16::try_from(len).unwrap_or(u16::MAX));
        Self { head, head_len, rest, len, shape, header_len, digest, outer }
    }

    /// The required buffer length in bytes.
    pub fn room(&self) -> u16 {
        self.len.max(self.head_len)
    }

    /// Whether every frame needs a third block, which a port does not prefetch.
    pub fn has_third_block(&self) -> bool {
        usize::from(self.head_len) > 2 * BLOCK
    }

    /// Whether frames have a UDP checksum, which depends on their probe.
    pub fn has_checksum(&self) -> bool {
        self.outer.is_some_and(|outer| outer.udp_sum.is_some())
    }

    /// Writes the frame into a buffer and returns the written part; `None` if the buffer is shorter than
    /// [`Self::room`]. `shape` must be the template's own. For a long frame, `has_payload` decides whether the payload
    /// is written.
    #[inline(always)]
    #[expect(
        clippy::cast_possible_truncation,
        reason = "a frame is shorter than 64 KiB, and a VID than 16 bits"
    )]
    pub fn write<'b>(
        &self,
        shape: Shape,
        buffer: &'b mut [u8],
        patch: &Patch,
        has_payload: impl FnOnce() -> bool,
    ) -> Option<&'b mut [u8]> {
        let probe_at = shape.network() + self.header_len;
        let mut data_len = self.len - probe_at as u16;
        put(buffer, 0, &self.head[..BLOCK])?;
        if shape.start() > 0 || usize::from(self.head_len) > BLOCK {
            put(buffer, BLOCK, &self.head[BLOCK..2 * BLOCK])?;
            if self.has_third_block() {
                put(buffer, 2 * BLOCK, &self.head[2 * BLOCK..])?;
            }
            if !self.rest.is_empty() {
                if has_payload() {
                    put(buffer, self.head_len.into(), &self.rest)?;
                } else {
                    data_len |= Probe::HOLLOW;
                    if shape.start() > 0 && self.has_checksum() && !self.is_payload_in(buffer) {
                        self.restore_payload(buffer)?;
                    }
                }
            }
        }
        // RFC 7348, section 5: the source port is 49152 or higher, and depends on the inner flow. The inner source port
        // is the same.
        let port =
            (0xc000 | (patch.source ^ patch.destination.rotate_left(3)) as u16).to_be_bytes();
        let inner_port = if self.header_len > 0 { sum(&port) } else { 0 };
        if self.header_len > 0 {
            put(buffer, probe_at - UDP_HEADER_LEN, &port)?;
        }
        let mut addresses = [0; 12];
        put(&mut addresses, 0, &(patch.destination << 16 | patch.source >> 32).to_be_bytes())?;
        put(&mut addresses, 8, &(patch.source as u32).to_be_bytes())?;
        put(buffer, shape.start(), &addresses)?;
        let digest = self.digest.wrapping_add(inner_port);
        let probe = Probe { data_len, ..patch.probe }.encode(&addresses, digest);
        put(buffer, probe_at, &probe)?;
        let number = patch.number.unwrap_or_default();
        match shape {
            Shape::Untagged => {}
            Shape::Tagged => put(buffer, ethernet::HEADER_LEN, &(number as u16).to_be_bytes())?,
            Shape::Tunnelled(kind) => {
                let inner_sum = || inner_port + sum(&addresses) + sum(&probe);
                self.outer.as_ref()?.write(kind, buffer, patch, port, inner_sum)?;
            }
        }
        buffer.get_mut(..self.len.into())
    }

    /// Whether the buffer still holds the payload from an earlier frame, judging by its two ends. A UDP checksum needs
    /// a known payload, and writing it for each frame would make the generator slower than the device.
    #[inline(always)]
    fn is_payload_in(&self, buffer: &[u8]) -> bool {
        let ends = |bytes: &[u8]| Some((*bytes.first_chunk::<8>()?, *bytes.last_chunk::<8>()?));
        let found = buffer.get(HEAD_MAX..self.len.into()).and_then(ends);
        found.is_some() && found == ends(&self.rest)
    }

    /// Fills the buffer to its end with the pattern, so that it serves the stream's frames of every length.
    #[cold]
    fn restore_payload(&self, buffer: &mut [u8]) -> Option<()> {
        let skipped = HEAD_MAX - self.shape.network() - Probe::LEN;
        put(buffer, HEAD_MAX, payload(skipped, buffer.len().checked_sub(HEAD_MAX)?)?)
    }

    /// Builds the frame in a new vector.
    pub(crate) fn to_frame(&self, patch: &Patch) -> Vec<u8> {
        let mut buffer = vec![0; self.room().into()];
        self.write(self.shape, &mut buffer, patch, || true).unwrap_or_default().to_vec()
    }
}

impl Outer {
    /// Puts the tunnel's headers in front of `frame`, with zeros in the fields that change. This cannot fail, because
    /// profiles limit frames to lengths that fit into a tunnel.
    fn prepend(tunnel: &Tunnel, frame: &mut Vec<u8>) -> Option<Self> {
        let (kind, datagram_len) = (tunnel.kind, UDP_VXLAN_LEN + frame.len());
        frame.splice(..0, tunnel.headers(frame.len())?);
        put(frame, Self::vtep_offset(kind), &[0; 4])?;
        put(frame, kind.headers_len() - 4, &[0; 4])?;
        if kind != Kind::Vxlan6 {
            put(frame, IPV4_CHECKSUM, &[0; 2])?;
        }
        let udp_sum = checksum::udp_sum(frame.get(kind.source_offset()..)?, datagram_len);
        Some(Self {
            vteps: tunnel.our_vteps,
            ipv4_sum: sum(frame.get(14..34)?),
            udp_sum: tunnel.has_checksums.then_some(udp_sum),
        })
    }

    /// Offset of the last 32 bits of the source address.
    const fn vtep_offset(kind: Kind) -> usize {
        kind.source_offset() + if matches!(kind, Kind::Vxlan6) { 12 } else { 0 }
    }

    /// Writes the source address and port, the VNI and the checksums. `inner_sum` returns the sum of the fields that
    /// were written into the inner frame.
    #[inline(always)]
    #[expect(clippy::cast_possible_truncation, reason = "the last 32 bits of a MAC")]
    fn write(
        &self,
        kind: Kind,
        buffer: &mut [u8],
        patch: &Patch,
        port: [u8; 2],
        inner_sum: impl FnOnce() -> u64,
    ) -> Option<()> {
        let (end, number) = (kind.headers_len(), patch.number.unwrap_or_default());
        let index = self.vteps.select(patch.probe.lane, patch.source as u32);
        let vtep = self.vteps.low_bits().wrapping_add(index).to_be_bytes();
        put(buffer, Self::vtep_offset(kind), &vtep)?;
        if kind != Kind::Vxlan6 {
            put(buffer, IPV4_CHECKSUM, &checksum::ipv4_field(self.ipv4_sum + sum(&vtep)))?;
        }
        if kind == Kind::Gre {
            return put(buffer, end - 4, &number.to_be_bytes());
        }
        let (udp, vni) = (end - UDP_VXLAN_LEN, (number << 8).to_be_bytes());
        put(buffer, udp, &port)?;
        if let Some(fixed) = self.udp_sum {
            let all = fixed + sum(&vtep) + sum(&port) + sum(&vni) + inner_sum();
            put(buffer, udp + 6, &checksum::udp_field(all))?;
        }
        put(buffer, end - 4, &vni)
    }
}

#[inline(always)]
fn put(buffer: &mut [u8], at: usize, bytes: &[u8]) -> Option<()> {
    buffer.get_mut(at..at + bytes.len()).map(|target| target.copy_from_slice(bytes))
}
