//! Builds the egress form of a frame: tags, padding and the MTU check.

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::{Priority, VlanTag};
use wire::ethernet::{ADDRESSES_LEN, HEADER_LEN, Header, MAX_TAGS, MIN_FRAME_LEN, TAG_LEN};

/// A frame being forwarded, with the number of popped tags and the priority for pushed tags.
#[derive(Clone, Copy, Debug)]
pub(super) struct Transit<'a> {
    pub(super) frame: &'a [u8],
    pub(super) header: Header,
    popped: usize,
    /// PCP and DEI of the ingress tag, including a priority tag.
    priority: Priority,
}

impl<'a> Transit<'a> {
    /// Wraps a frame whose first `popped` tags are popped.
    pub(super) fn new(frame: &'a [u8], header: Header, popped: usize) -> Self {
        let priority = header.outer.map_or_default(VlanTag::priority);
        Self { frame, header, popped, priority }
    }

    /// Wraps a frame that keeps all its tags.
    pub(super) fn unchanged(frame: &'a [u8], header: Header) -> Self {
        Self::new(frame, header, 0)
    }

    /// Overrides the priority taken from the outer tag.
    pub(super) fn with_priority(self, priority: Priority) -> Self {
        Self { priority, ..self }
    }

    /// The priority that new tags get.
    pub(super) fn priority(&self) -> Priority {
        self.priority
    }

    /// Returns the number of parsed tags that are not popped.
    pub(super) fn tags_kept(&self) -> usize {
        self.header.tag_count() - self.popped
    }

    /// Returns the frame without its popped tags, padded if that made it too short.
    pub(super) fn untagged(&self) -> Vec<u8> {
        self.with_tags(&[])
    }

    /// Returns the frame with the tags in `push`, or an error if it exceeds the layer 3 `mtu`.
    pub(super) fn for_egress(&self, push: &[VlanTag], mtu: u16) -> Result<Vec<u8>, DropReason> {
        let bytes = self.with_tags(push);
        let tags = (push.len() + self.tags_kept()).min(MAX_TAGS);
        if bytes.len() > HEADER_LEN + tags * TAG_LEN + usize::from(mtu) {
            return Err(DropReason::MtuExceeded);
        }
        Ok(bytes)
    }

    fn with_tags(&self, push: &[VlanTag]) -> Vec<u8> {
        let (addresses, rest) = self.frame.split_at(ADDRESSES_LEN);
        let mut bytes = addresses.to_vec();
        for tag in push {
            bytes.extend(tag.tpid.ether_type().to_be_bytes());
            bytes.extend(tag.tci.to_be_bytes());
        }
        bytes.extend(rest.iter().skip(self.popped * TAG_LEN));
        if bytes.len() < self.frame.len() && bytes.len() < MIN_FRAME_LEN {
            bytes.resize(MIN_FRAME_LEN, 0);
        }
        bytes
    }
}
