//! The switchover message, in which the old forwarder lists the BUM frames that it received and did not forward.
//!
//! | bytes | field |
//! |---|---|
//! | 4 | `SLHO` |
//! | 1 | version, 1 |
//! | 8 each | digest of a frame, its VLAN and its side |
//! | 16 | HMAC-SHA256 over all before it, first half (RFC 2104 section 5) |
//!
//! Numbers are big endian. If a message is lost, the frames that it lists are lost too, but none is duplicated.

use bridge_model::key::{ClusterKey, TAG_LEN};
use bridge_model::switchover::Side;
use bridge_model::types::{Name, VlanId};
use sha2::{Digest as _, Sha256};

const HEAD: [u8; 5] = *b"SLHO\x01";
const DIGEST_LEN: usize = 8;
/// Maximum number of digests per message, which keeps it within the size limit of a heartbeat.
pub const MAX_FRAMES: usize = 128;
const _: () = assert!(
    HEAD.len() + MAX_FRAMES * DIGEST_LEN + TAG_LEN <= crate::heartbeat::MAX_LEN,
    "it is read into the buffer of a heartbeat"
);

/// A hash that identifies a frame by its content, its VLAN, and whether it came from the bridge or the physical
/// network. It is the same on every host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FrameDigest(u64);

impl FrameDigest {
    /// Hashes a frame as its bridge sees it. Trailing zeros are ignored, because removing a tag may have left the frame
    /// padded.
    pub fn of((gateway_bridge, vid): (&Name, VlanId), side: Side, frame: &[u8]) -> Self {
        let end = frame.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        let hash = Sha256::new()
            .chain_update(gateway_bridge.as_str())
            .chain_update([side as u8])
            .chain_update(vid.get().to_be_bytes())
            .chain_update(frame.get(..end).unwrap_or_default());
        Self(hash.finalize().first_chunk().copied().map_or(0, u64::from_be_bytes))
    }
}

/// Builds an authenticated message from the first [`MAX_FRAMES`] of `frames`.
pub fn seal(frames: &[FrameDigest], key: &ClusterKey) -> Vec<u8> {
    let digests = frames.iter().take(MAX_FRAMES).flat_map(|frame| frame.0.to_be_bytes());
    let mut bytes: Vec<u8> = HEAD.into_iter().chain(digests).collect();
    bytes.extend(key.tag(&bytes));
    bytes
}

/// Parses a message. Returns `None` unless it is a switchover message of this cluster.
pub fn open(bytes: &[u8], key: &ClusterKey) -> Option<Vec<FrameDigest>> {
    let (body, tag) = bytes.split_at_checked(bytes.len().checked_sub(TAG_LEN)?)?;
    let (digests, rest) = body.strip_prefix(&HEAD)?.as_chunks::<DIGEST_LEN>();
    let is_whole = rest.is_empty() && key.verifies(body, tag);
    is_whole
        .then(|| digests.iter().map(|digest| FrameDigest(u64::from_be_bytes(*digest))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(vid: u16, frame: &[u8]) -> FrameDigest {
        FrameDigest::of((&"gw".parse().unwrap(), VlanId::new(vid).unwrap()), Side::Bridge, frame)
    }

    #[test]
    fn frame_digest_ignores_padding_and_depends_on_the_vlan() {
        assert_eq!(digest(100, &[1, 2, 3]), digest(100, &[1, 2, 3, 0, 0]));
        assert_ne!(digest(100, &[1, 2, 3]), digest(100, &[1, 2, 4]));
        assert_ne!(digest(100, &[1, 2, 3]), digest(101, &[1, 2, 3]));
    }

    #[test]
    fn switchover_message_round_trips_and_rejects_tampering() {
        let (key, other) = (ClusterKey::new([1; 32]), ClusterKey::new([2; 32]));
        let frames: Vec<FrameDigest> = (0..200).map(|number| digest(100, &[number])).collect();
        let sealed = seal(&frames, &key);
        assert_eq!(open(&sealed, &key).as_deref(), frames.get(..MAX_FRAMES));
        assert_eq!(open(&seal(&[], &key), &key), Some(Vec::new()));
        assert_eq!(open(&sealed, &other), None);
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            assert_eq!(open(&changed, &key), None, "octet {at}");
            assert_eq!(open(&sealed[..at], &key), None, "{at} octets");
        }
    }
}
