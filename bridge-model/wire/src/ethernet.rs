//! Ethernet frames and their tags.
//!
//! ```text
//! | destination 6 | source 6 | [TPID 2 | TCI 2]* | EtherType or 802.3 length 2 | ...
//! ```

use super::bytes::{array, u16_at};
use crate::types::{MacAddr, Tpid, VlanTag};

/// Length of an untagged Ethernet header, and of the shortest frame that is admitted.
pub const HEADER_LEN: usize = 14;
/// Length of a VLAN tag in bytes.
pub const TAG_LEN: usize = 4;
/// Length of both MAC addresses, which precede the first tag.
pub const ADDRESSES_LEN: usize = 12;
/// Length without FCS to which a frame is padded after tags are removed.
pub const MIN_FRAME_LEN: usize = 60;
/// Values of the type field below this are a length (IEEE 802.3).
pub const MIN_ETHER_TYPE: u16 = 0x0600;
/// Number of leading tags that are parsed; further ones count as payload.
pub const MAX_TAGS: usize = 2;

/// The frame is too short for its header or for a tag that it announces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the frame of {len} bytes is shorter than its Ethernet header and tags")]
pub struct Truncated {
    /// Length of the frame in bytes.
    pub len: usize,
}

/// The header of a frame: addresses, the first two tags, and the type or length field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// The destination address.
    pub destination: MacAddr,
    /// The source address.
    pub source: MacAddr,
    /// The outer tag, of either TPID.
    pub outer: Option<VlanTag>,
    /// The inner tag, of either TPID.
    pub inner: Option<VlanTag>,
    /// The type or length field after these tags. It may announce yet another tag.
    pub type_or_length: u16,
}

/// Whether a tag, of either TPID, begins at this offset of a frame.
#[inline]
pub fn has_tag_at(frame: &[u8], offset: usize) -> bool {
    matches!(frame.get(offset..), Some([0x81, 0x00, ..] | [0x88, 0xa8, ..]))
}

impl Header {
    /// Parses the header. Up to [`MAX_TAGS`] tags are read, and each must be complete and followed by a type field.
    /// Deeper tags count as payload.
    pub fn parse(frame: &[u8]) -> Result<Self, Truncated> {
        let error = Truncated { len: frame.len() };
        let destination = MacAddr::new(array(frame, 0).ok_or(error)?);
        let source = MacAddr::new(array(frame, 6).ok_or(error)?);
        let mut type_or_length = u16_at(frame, ADDRESSES_LEN).ok_or(error)?;
        let mut tags = [None; MAX_TAGS];
        for (index, slot) in tags.iter_mut().enumerate() {
            let Some(tpid) = Tpid::from_ether_type(type_or_length) else { break };
            let offset = ADDRESSES_LEN + index * TAG_LEN;
            let tci = u16_at(frame, offset + 2).ok_or(error)?;
            *slot = Some(VlanTag { tpid, tci });
            type_or_length = u16_at(frame, offset + TAG_LEN).ok_or(error)?;
        }
        let [outer, inner] = tags;
        Ok(Self { destination, source, outer, inner, type_or_length })
    }

    /// Number of parsed tags: 0 to [`MAX_TAGS`].
    pub fn tag_count(&self) -> usize {
        usize::from(self.outer.is_some()) + usize::from(self.inner.is_some())
    }

    /// The offset of the payload, after the type or length field.
    pub fn payload_offset(&self) -> usize {
        HEADER_LEN + self.tag_count() * TAG_LEN
    }

    /// The unvalidated VID of the outer tag; `None` for an untagged frame.
    pub fn outer_vid_raw(&self) -> Option<u16> {
        self.outer.map(VlanTag::vid_raw)
    }
}

/// Builds a frame from addresses, tags (outermost first), type and payload.
pub fn build(
    destination: MacAddr,
    source: MacAddr,
    tags: &[VlanTag],
    type_or_length: u16,
    payload: &[u8],
) -> Vec<u8> {
    let mut frame = Vec::with_capacity(HEADER_LEN + tags.len() * TAG_LEN + payload.len());
    frame.extend(destination.octets());
    frame.extend(source.octets());
    for tag in tags {
        frame.extend(tag.tpid.ether_type().to_be_bytes());
        frame.extend(tag.tci.to_be_bytes());
    }
    frame.extend(type_or_length.to_be_bytes());
    frame.extend(payload);
    frame
}
