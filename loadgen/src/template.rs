//! Frame templates: each frame is a copy of one, with a few fields overwritten.

use bridge_model::types::{MacAddr, Tpid, VlanTag};
use wire::ethernet;

use crate::flow::Tagging;
use crate::probe::{ETHER_TYPE, Probe};
use crate::tunnel::Kind;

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

/// Returns the expected payload of `len` bytes: a prefix of the pattern.
#[inline]
pub fn payload(len: usize) -> Option<&'static [u8]> {
    PATTERN.get(..len)
}

/// Unit of copying, one cache line. A frame up to this length is written as a single block.
pub const BLOCK: usize = 64;

/// A template for frames of one length.
#[derive(Clone, Debug)]
pub struct Template {
    /// The first two blocks, which hold all headers and the probe.
    head: [u8; 2 * BLOCK],
    rest: Vec<u8>,
    len: u16,
    shape: Shape,
}

/// The headers before the probe. Loops are specialized for each shape, so that all offsets are constants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// An untagged Ethernet header.
    Untagged,
    /// An Ethernet header with one VLAN tag.
    Tagged,
    /// An untagged frame in VXLAN.
    Vxlan,
    /// An untagged frame in GRE.
    Gre,
}

impl Shape {
    /// The shape of frames with this tagging.
    pub const fn of(tagging: Tagging) -> Self {
        match tagging {
            Tagging::Untagged => Self::Untagged,
            Tagging::Tagged { .. } => Self::Tagged,
            Tagging::Tunnelled { by, .. } => match by.kind {
                Kind::Vxlan => Self::Vxlan,
                Kind::Gre => Self::Gre,
            },
        }
    }

    /// Offset of the inner frame, after any tunnel headers.
    #[inline]
    pub const fn start(self) -> usize {
        match self {
            Self::Untagged | Self::Tagged => 0,
            Self::Vxlan => Kind::Vxlan.headers_len(),
            Self::Gre => Kind::Gre.headers_len(),
        }
    }

    /// Offset of the probe.
    #[inline]
    pub const fn probe(self) -> usize {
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
    pub const ROOM_MAX: usize = 2 * BLOCK + PATTERN_LEN;

    /// Creates a template for frames of `frame_len` bytes, including the tag, excluding FCS and tunnel headers.
    pub fn new(frame_len: usize, tagging: Tagging) -> Self {
        let tags = match tagging {
            Tagging::Untagged | Tagging::Tunnelled { .. } => &[][..],
            Tagging::Tagged { .. } => &[VlanTag { tpid: Tpid::CTag, tci: 0 }],
        };
        let probe = ethernet::HEADER_LEN + tags.len() * ethernet::TAG_LEN;
        let mut rest = vec![0; Probe::LEN];
        rest.extend(payload(frame_len.saturating_sub(probe + Probe::LEN)).unwrap_or(&PATTERN));
        let mut frame = ethernet::build(MacAddr::ZERO, MacAddr::ZERO, tags, ETHER_TYPE, &rest);
        // `headers` cannot fail, because profiles limit frames to lengths that fit into a tunnel.
        if let Some(headers) = tagging.tunnel().and_then(|tunnel| tunnel.headers(frame.len())) {
            frame.splice(..0, headers);
        }
        let len = u16::try_from(frame.len()).unwrap_or(u16::MAX);
        let mut bytes = frame.into_iter();
        let head = std::array::from_fn(|_| bytes.next().unwrap_or_default());
        Self { head, rest: bytes.collect(), len, shape: Shape::of(tagging) }
    }

    /// The required buffer length in bytes.
    #[expect(clippy::cast_possible_truncation, reason = "a small constant")]
    pub const fn room(&self) -> u16 {
        if self.rest.is_empty() { self.len.next_multiple_of(BLOCK as u16) } else { self.len }
    }

    /// Writes the frame into a buffer and returns the written part; `None` if the buffer is shorter than
    /// [`Self::room`]. `shape` must be the template's own. For a frame of more than two blocks, `has_payload` decides
    /// whether the payload is written.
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
        let (start, len) = (shape.start(), usize::from(self.len));
        let mut data_len = self.len - shape.probe() as u16;
        put(buffer, 0, &self.head[..BLOCK])?;
        if start > 0 || len > BLOCK {
            put(buffer, BLOCK, &self.head[BLOCK..])?;
            if len > 2 * BLOCK {
                if has_payload() {
                    put(buffer, 2 * BLOCK, &self.rest)?;
                } else {
                    data_len |= Probe::HOLLOW;
                }
            }
        }
        let number = patch.number.unwrap_or_default();
        match shape {
            Shape::Untagged => {}
            Shape::Tagged => put(buffer, ethernet::HEADER_LEN, &(number as u16).to_be_bytes())?,
            Shape::Vxlan => {
                // RFC 7348, section 5: the source port is 49152 or higher, and depends on the inner flow.
                let flow = 0xc000 | (patch.source ^ patch.destination) as u16;
                put(buffer, start - 16, &flow.to_be_bytes())?;
                put(buffer, start - 4, &(number << 8).to_be_bytes())?;
            }
            Shape::Gre => put(buffer, start - 4, &number.to_be_bytes())?,
        }
        let mut addresses = [0; 12];
        put(&mut addresses, 0, &(patch.destination << 16 | patch.source >> 32).to_be_bytes())?;
        put(&mut addresses, 8, &(patch.source as u32).to_be_bytes())?;
        put(buffer, start, &addresses)?;
        put(buffer, shape.probe(), &Probe { data_len, ..patch.probe }.encode(&addresses))?;
        buffer.get_mut(..len)
    }

    /// Builds the frame in a new vector.
    pub(crate) fn to_frame(&self, patch: &Patch) -> Vec<u8> {
        let mut buffer = vec![0; self.room().into()];
        self.write(self.shape, &mut buffer, patch, || true).unwrap_or_default().to_vec()
    }
}

#[inline(always)]
fn put(buffer: &mut [u8], at: usize, bytes: &[u8]) -> Option<()> {
    buffer.get_mut(at..at + bytes.len()).map(|target| target.copy_from_slice(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use bridge_model::types::VlanId;
    use proptest::prelude::*;
    use wire::ethernet::Header;

    const PROBE: Probe = Probe { run: 1, stream: 2, lane: 3, data_len: 0, sequence: 4, stamp: 5 };

    proptest! {
        #[test]
        fn written_frame_parses_to_patched_values(
            frame_len in Template::MIN_LEN..9700,
            destination in 0_u64..1 << 48,
            source in 0_u64..1 << 48,
            vid in proptest::option::of(1_u16..4095),
        ) {
            let tagging = vid.map_or(Tagging::Untagged, |vid| Tagging::Tagged {
                first: VlanId::new(vid).unwrap(),
                count: 1,
            });
            let template = Template::new(frame_len, tagging);
            let frame = template.to_frame(&Patch { destination, source, number: vid.map(u32::from), probe: PROBE });

            let header = Header::parse(&frame).unwrap();
            prop_assert_eq!(frame.len(), frame_len);
            prop_assert_eq!(header.destination.to_u64(), destination);
            prop_assert_eq!(header.source.to_u64(), source);
            prop_assert_eq!(header.outer_vid_raw(), vid);
            prop_assert_eq!(header.type_or_length, ETHER_TYPE);
            let (addresses, _) = frame.split_first_chunk::<12>().unwrap();
            let (wire, rest) = frame[header.payload_offset()..].split_first_chunk().unwrap();
            let length = u16::try_from(frame_len - header.payload_offset()).unwrap();
            prop_assert_eq!(Probe::decode(addresses, wire), Some(Probe { data_len: length, ..PROBE }));
            prop_assert_eq!(Some(rest), payload(rest.len()));
        }
    }
}
