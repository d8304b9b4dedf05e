//! Recognises the copies of one frame that arrive by different paths, on any worker.
//!
//! Equal frames on one path are never copies, so an end host may repeat a frame. If another frame takes the slot
//! between two copies, both pass.

use std::sync::atomic::{AtomicU64, Ordering};

use bridge_model::types::Fid;

use crate::isa::prefetch_to_write;

/// A frame is remembered for the rest of its period and for the next one.
const PERIODS_PER_SECOND: u64 = 10;
/// The bytes at the start of a frame that are compared. They hold the IP identification and the transport checksum.
const HEAD: usize = 3 * PART;
/// The bytes of one vector. So many are also compared at the end, where traffic generators number their frames.
const PART: usize = 32;
/// Arbitrary words, one for each word that is compared.
const KEYS: [u64; (HEAD + PART) / 8] = {
    let (mut keys, mut index) = ([0x9e37_79b9_7f4a_7c15_u64; _], 1);
    while index < keys.len() {
        keys[index] = keys[index - 1].wrapping_mul(keys[0]).rotate_left(29);
        index += 1;
    }
    keys
};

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

/// A frame and its path: `fingerprint:32 | slot:16 | path:16`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Arrival(u64);

impl Arrival {
    /// The frame must be padded to the minimum length, as decapsulated ones are.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
    pub(crate) fn of(fid: Fid, frame: &[u8], Path(path): Path) -> Option<Self> {
        let last = frame.len().checked_sub(PART)?;
        // The parts overlap in a short frame, so that nothing branches on the length.
        let starts = [0, last.min(PART), last.min(HEAD - PART), last];
        let mut sums = [0_u64; PART / 8];
        for (start, keys) in starts.into_iter().zip(KEYS.as_chunks::<{ PART / 8 }>().0) {
            let words = frame.get(start..)?.first_chunk::<PART>()?.as_chunks().0;
            for ((sum, word), key) in sums.iter_mut().zip(words).zip(keys) {
                // As in the NH hash of RFC 4418: one multiplication for each vector.
                let word = u64::from_le_bytes(*word).wrapping_add(*key);
                *sum = sum.wrapping_add((word & 0xffff_ffff) * (word >> 32));
            }
        }
        let sum = sums.into_iter().fold(0, u64::wrapping_add);
        let hash = mix(sum ^ (u64::from(fid.0) << 32 | frame.len() as u64), KEYS[0]);
        Some(Self(hash & !0xffff | u64::from(path)))
    }

    const fn slot(self) -> usize {
        (self.0 >> 16 & 0xffff) as usize
    }
}

#[inline]
#[expect(clippy::cast_possible_truncation, reason = "folds the halves of the product")]
const fn mix(one: u64, other: u64) -> u64 {
    let product = one as u128 * other as u128;
    product as u64 ^ (product >> 64) as u64
}

/// How many workers use a filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Workers {
    /// Nothing races, so a slot needs no locked instruction.
    One,
    Several,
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
    /// Fetches a frame's slot for writing. After a read, the locked write would still wait for the line's last writer.
    #[inline]
    pub(crate) fn prefetch(&self, arrival: Arrival) {
        if let Some(slot) = self.0.get(arrival.slot()) {
            prefetch_to_write(slot);
        }
    }

    /// Records a frame, and returns whether it has just arrived by another path.
    #[inline]
    pub(crate) fn is_copy(&self, arrival: Arrival, period: u16, workers: Workers) -> bool {
        let (fingerprint, path) = (arrival.0 >> 32, arrival.0 & 0xffff);
        let Some(slot) = self.0.get(arrival.slot()) else { return false };
        let is_original = |word: u64| {
            // Another worker may be in the next period already.
            let age = period.wrapping_sub((word >> 16 & 0xffff) as u16);
            word >> 32 == fingerprint && matches!(age, 0 | 1 | u16::MAX) && word & path == 0
        };
        let new = fingerprint << 32 | u64::from(period) << 16;
        let next = |word| path | if is_original(word) { word } else { new };
        if workers == Workers::Several {
            return slot
                .try_update(Ordering::Relaxed, Ordering::Relaxed, |word| Some(next(word)))
                .is_ok_and(is_original);
        }
        let word = slot.load(Ordering::Relaxed);
        slot.store(next(word), Ordering::Relaxed);
        is_original(word)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn of_the_copies_that_workers_race_for_exactly_one_passes() {
        let (filter, start) = (DuplicateFilter::default(), Barrier::new(2));
        let passed = |Path(path)| {
            start.wait();
            // One frame for each slot, so that none displaces another.
            let arrivals = (0..=0xffff).map(|slot| Arrival(1 << 32 | slot << 16 | u64::from(path)));
            arrivals.map(|one| !filter.is_copy(one, 0, Workers::Several)).collect::<Vec<_>>()
        };
        let (direct, redirected) = std::thread::scope(|scope| {
            let other = scope.spawn(|| passed(Path::through(0)));
            (passed(Path::DIRECT), other.join().unwrap())
        });
        assert!(direct.iter().zip(&redirected).all(|(one, other)| one != other));
    }

    #[test]
    fn every_compared_bit_the_length_and_the_domain_change_the_fingerprint() {
        let mut seen = BTreeSet::new();
        let mut is_new = |fid, frame: &[u8]| {
            seen.insert(Arrival::of(Fid(fid), frame, Path::DIRECT).unwrap().0 >> 32)
        };
        for len in [60, 61, 96, 97, 1514] {
            assert!(is_new(1, &vec![0; len]) && is_new(2, &vec![0; len]));
            for bit in (0..8 * len).filter(|bit| bit / 8 < HEAD || bit / 8 >= len - PART) {
                let mut frame = vec![0; len];
                frame[bit / 8] = 1 << (bit % 8);
                assert!(is_new(1, &frame), "bit {bit} of {len} bytes");
            }
        }
    }
}
