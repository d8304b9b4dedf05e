//! Recognises the copies of one frame that arrive by different paths, on any worker.
//!
//! Equal frames on one path are never copies, so an end host may repeat a frame. If another frame takes the slot
//! between two copies, both pass.

use std::sync::atomic::{AtomicU64, Ordering};

use bridge_model::types::Fid;

/// A frame is remembered for the rest of its period and for the next one.
const PERIODS_PER_SECOND: u64 = 10;
/// The bytes at the start of a frame that are compared. They hold the IP identification and the transport checksum.
const HEAD: usize = 96;
/// The bytes at the end that are compared, where traffic generators number their frames.
const TAIL: usize = 24;
/// Shorter frames may have been padded on one path.
const PADDED_LEN: usize = 60;

/// The path on which a frame arrived, as one of 16 bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Path(u16);

impl Path {
    pub(crate) const DIRECT: Self = Self(1);

    /// The path through the peer with this index.
    pub(crate) const fn through(peer: usize) -> Self {
        Self(2 << (peer % 15))
    }
}

/// Returns the number of the period that `now` is in.
pub(crate) fn period(now: u64, ticks_per_second: u64) -> u16 {
    ((now / (ticks_per_second / PERIODS_PER_SECOND).max(1)) & 0xffff) as u16
}

/// A direct-mapped table of recent frames. A frame touches one slot: `fingerprint:32 | period:16 | paths:16`.
#[derive(Debug)]
pub(crate) struct DuplicateFilter(Box<[AtomicU64]>);

impl Default for DuplicateFilter {
    fn default() -> Self {
        Self((0..=u16::MAX).map(|_| AtomicU64::new(0)).collect())
    }
}

impl DuplicateFilter {
    /// Records a frame, and returns whether it has just arrived by another path.
    pub(crate) fn is_copy(&self, fid: Fid, frame: &[u8], Path(path): Path, period: u16) -> bool {
        let (hash, path) = (fingerprint(fid, frame), u64::from(path));
        let Some(slot) = self.0.get((hash & 0xffff) as usize) else { return false };
        let is_original = |word: u64| {
            // Another worker may be in the next period already.
            let age = period.wrapping_sub((word >> 16 & 0xffff) as u16);
            word >> 32 == hash >> 32 && matches!(age, 0 | 1 | u16::MAX) && word & path == 0
        };
        let new = hash >> 32 << 32 | u64::from(period) << 16;
        let next = |word| Some(path | if is_original(word) { word } else { new });
        slot.fetch_update(Ordering::Relaxed, Ordering::Relaxed, next).is_ok_and(is_original)
    }
}

fn fingerprint(fid: Fid, frame: &[u8]) -> u64 {
    let mut head = [0; HEAD];
    head.iter_mut().zip(frame).for_each(|(to, byte)| *to = *byte);
    let tail = frame.last_chunk().filter(|_| frame.len() > HEAD).unwrap_or(&[0; TAIL]);
    let mix = |hash: u64, word: u64| {
        let product = (hash ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        product ^ product >> 32
    };
    let words = head.as_chunks().0.iter().chain(tail.as_chunks().0);
    let hash = words.map(|word| u64::from_le_bytes(*word)).fold(0, mix);
    mix(hash, u64::from(fid.0) << 16 | frame.len().max(PADDED_LEN) as u64)
}
