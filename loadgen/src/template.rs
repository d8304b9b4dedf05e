//! Frames made in advance: a copy, and the few octets that change are written over it.

use bridge_model::types::{MacAddr, Tpid, VlanTag};
use wire::ethernet;

use crate::flow::Tagging;
use crate::probe::{ETHER_TYPE, Probe};
use crate::tunnel::Kind;

/// What payloads are cut from. No two shifts of it look alike within a frame.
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
/// The longest MTU of a node file, tags beside it.
const PATTERN_LEN: usize = 9700;

/// What the payload of every frame is, as far as it goes.
#[inline]
pub fn payload(octets: usize) -> Option<&'static [u8]> {
    PATTERN.get(..octets)
}

/// Frames up to this length are written as one block of it: a cache line.
pub const BLOCK: usize = 64;

/// A frame of one length.
#[derive(Clone, Debug)]
pub struct Template {
    /// The first two blocks, which hold all headers and the probe.
    head: [u8; 2 * BLOCK],
    rest: Vec<u8>,
    len: u16,
    shape: Shape,
}

/// What is in front of the probe. Loops are compiled for each, so that all places are constants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// Two addresses and a type.
    Untagged,
    /// And a tag.
    Tagged,
    /// An untagged frame in VXLAN.
    Vxlan,
    /// An untagged frame in GRE.
    Gre,
}

impl Shape {
    /// That of frames with this tagging.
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

    /// Where the frame itself starts.
    #[inline]
    pub const fn start(self) -> usize {
        match self {
            Self::Untagged | Self::Tagged => 0,
            Self::Vxlan => Kind::Vxlan.headers_len(),
            Self::Gre => Kind::Gre.headers_len(),
        }
    }

    /// Where the probe starts.
    #[inline]
    pub const fn probe(self) -> usize {
        self.start()
            + ethernet::HEADER_LEN
            + if matches!(self, Self::Tagged) { ethernet::TAG_LEN } else { 0 }
    }
}

/// What changes from frame to frame.
#[derive(Clone, Copy, Debug)]
pub struct Patch {
    /// The destination address in the low 48 bits.
    pub destination: u64,
    /// The source address in the low 48 bits.
    pub source: u64,
    /// The VID or VNI, if there is one.
    pub number: Option<u32>,
    /// What the frame says about itself; its length is the template's.
    pub probe: Probe,
}

impl Template {
    /// The shortest frame, without frame check sequence, that Ethernet carries.
    pub const OCTETS_MIN: usize = ethernet::MIN_FRAME_LEN;
    /// No template needs a longer buffer.
    pub const ROOM_MAX: usize = 2 * BLOCK + PATTERN_LEN;

    /// A frame of so many octets, tag included, without frame check sequence and tunnel headers.
    pub fn new(octets: usize, tagging: Tagging) -> Self {
        let tags = match tagging {
            Tagging::Untagged | Tagging::Tunnelled { .. } => &[][..],
            Tagging::Tagged { .. } => &[VlanTag { tpid: Tpid::CTag, tci: 0 }],
        };
        let probe = ethernet::HEADER_LEN + tags.len() * ethernet::TAG_LEN;
        let mut rest = vec![0; Probe::LEN];
        rest.extend(payload(octets.saturating_sub(probe + Probe::LEN)).unwrap_or(&PATTERN));
        let mut frame = ethernet::build(MacAddr::ZERO, MacAddr::ZERO, tags, ETHER_TYPE, &rest);
        // A frame is never too long for a tunnel: both have the same limit.
        if let Some(headers) = tagging.tunnel().and_then(|tunnel| tunnel.headers(frame.len())) {
            frame.splice(..0, headers);
        }
        let len = u16::try_from(frame.len()).unwrap_or(u16::MAX);
        let mut bytes = frame.into_iter();
        let head = std::array::from_fn(|_| bytes.next().unwrap_or_default());
        Self { head, rest: bytes.collect(), len, shape: Shape::of(tagging) }
    }

    /// How long a buffer has to be.
    #[expect(clippy::cast_possible_truncation, reason = "a small constant")]
    pub const fn room(&self) -> u16 {
        if self.rest.is_empty() { self.len.next_multiple_of(BLOCK as u16) } else { self.len }
    }

    /// Writes the frame into a buffer, and returns that part of it; `None` without [`Self::room`].
    /// `shape` is the template's own. A frame of more than two blocks asks `has_payload`.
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
        let mut octets = self.len - shape.probe() as u16;
        put(buffer, 0, &self.head[..BLOCK])?;
        if start > 0 || len > BLOCK {
            put(buffer, BLOCK, &self.head[BLOCK..])?;
            if len > 2 * BLOCK {
                if has_payload() {
                    put(buffer, 2 * BLOCK, &self.rest)?;
                } else {
                    octets |= Probe::HOLLOW;
                }
            }
        }
        let number = patch.number.unwrap_or_default();
        match shape {
            Shape::Untagged => {}
            Shape::Tagged => put(buffer, ethernet::HEADER_LEN, &(number as u16).to_be_bytes())?,
            Shape::Vxlan => {
                // RFC 7348, section 5: the source port is from 49152 on, by the inner flow.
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
        put(buffer, shape.probe(), &Probe { octets, ..patch.probe }.encode(&addresses))?;
        buffer.get_mut(..len)
    }

    /// The frame as octets.
    pub(crate) fn octets_of(&self, patch: &Patch) -> Vec<u8> {
        let mut buffer = vec![0; self.room().into()];
        self.write(self.shape, &mut buffer, patch, || true).unwrap_or_default().to_vec()
    }
}

#[inline(always)]
fn put(buffer: &mut [u8], at: usize, bytes: &[u8]) -> Option<()> {
    buffer.get_mut(at..at + bytes.len()).map(|place| place.copy_from_slice(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use bridge_model::types::VlanId;
    use proptest::prelude::*;
    use wire::ethernet::Header;

    const PROBE: Probe = Probe { run: 1, stream: 2, lane: 3, octets: 0, sequence: 4, stamp: 5 };

    proptest! {
        #[test]
        fn a_frame_parses_to_what_was_patched_in(
            octets in Template::OCTETS_MIN..9700,
            destination in 0_u64..1 << 48,
            source in 0_u64..1 << 48,
            vid in proptest::option::of(1_u16..4095),
        ) {
            let tagging = vid.map_or(Tagging::Untagged, |vid| Tagging::Tagged {
                first: VlanId::new(vid).unwrap(),
                count: 1,
            });
            let template = Template::new(octets, tagging);
            let frame = template.octets_of(&Patch { destination, source, number: vid.map(u32::from), probe: PROBE });

            let header = Header::parse(&frame).unwrap();
            prop_assert_eq!(frame.len(), octets);
            prop_assert_eq!(header.destination.to_u64(), destination);
            prop_assert_eq!(header.source.to_u64(), source);
            prop_assert_eq!(header.outer_vid_raw(), vid);
            prop_assert_eq!(header.type_or_length, ETHER_TYPE);
            let (addresses, _) = frame.split_first_chunk::<12>().unwrap();
            let (wire, rest) = frame[header.payload_offset()..].split_first_chunk().unwrap();
            let length = u16::try_from(octets - header.payload_offset()).unwrap();
            prop_assert_eq!(Probe::decode(addresses, wire), Some(Probe { octets: length, ..PROBE }));
            prop_assert_eq!(Some(rest), payload(rest.len()));
        }
    }
}
