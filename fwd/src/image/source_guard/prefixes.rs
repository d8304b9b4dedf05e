//! Sets of IP prefixes: a complete one to search, and a hash table that finds most addresses in one probe.
#![expect(clippy::inline_always, reason = "in the loop over a burst")]

use std::ops::BitAnd;

/// Disjoint ranges of addresses as (first, last), ascending.
#[derive(Debug)]
pub(super) struct Ranges<A>(Box<[(A, A)]>);

impl<A: Copy + Ord> Ranges<A> {
    pub(super) fn new(mut ranges: Vec<(A, A)>) -> Self {
        ranges.sort_unstable();
        ranges.dedup_by(|next, kept| {
            let overlaps = next.0 <= kept.1;
            if overlaps {
                kept.1 = kept.1.max(next.1);
            }
            overlaps
        });
        Self(ranges.into())
    }

    pub(super) fn contains(&self, address: A) -> bool {
        let at = self.0.partition_point(|(_, last)| *last < address);
        self.0.get(at).is_some_and(|(first, _)| *first <= address)
    }
}

/// An address as a little-endian load from a packet gives it.
pub(super) trait Word: Copy + Ord + From<u8> + BitAnd<Output = Self> {
    /// Multiplicative hashing. With an odd `factor` no two words have the same hash, so a table can hold the hashes.
    fn hash(self, factor: u64) -> Self;
    /// The upper bits of a hash: 64 minus `shift` of them, from 1 to 32.
    fn upper_bits(self, shift: u32) -> usize;
}

#[expect(clippy::cast_possible_truncation, reason = "the lower half of an odd factor is odd")]
impl Word for u32 {
    #[inline(always)]
    fn hash(self, factor: u64) -> Self {
        self.wrapping_mul(factor as Self)
    }

    #[inline(always)]
    fn upper_bits(self, shift: u32) -> usize {
        self.wrapping_shr(shift) as usize
    }
}

#[expect(clippy::cast_possible_truncation, reason = "works on the two halves")]
impl Word for u128 {
    #[inline(always)]
    fn hash(self, factor: u64) -> Self {
        let (low, high) = (self as u64, (self >> 64) as u64);
        Self::from((low ^ high).wrapping_mul(factor)) << 64 | Self::from(low)
    }

    #[inline(always)]
    fn upper_bits(self, shift: u32) -> usize {
        ((self >> 64) as u64).wrapping_shr(shift) as usize
    }
}

/// The prefixes of a set's most common length, except the few that collide. A lookup reads one slot.
#[derive(Debug)]
pub(super) struct PrefixTable<W> {
    mask: W,
    factor: u64,
    shift: u32,
    /// The hashes, in a power of two of slots. A free slot repeats another hash.
    slots: Box<[W]>,
}

/// With these, 100 random addresses rarely have a collision.
const SLOTS_PER_PREFIX: usize = 16;
const FACTORS_TRIED: u32 = 64;

impl<W: Word> PrefixTable<W> {
    /// Builds the table from pairs of mask and network.
    pub(super) fn new(mut prefixes: Vec<(W, W)>) -> Self {
        prefixes.sort_unstable();
        let Some(common) = prefixes.chunk_by(|a, b| a.0 == b.0).max_by_key(|same| same.len())
        else {
            // No hash is 1 under a mask of 0.
            return Self { mask: W::from(0), factor: 1, shift: 63, slots: [W::from(1)].into() };
        };
        let (mask, filler) = common[0];
        let count = (common.len() * SLOTS_PER_PREFIX).next_power_of_two();
        let shift = u64::BITS - count.ilog2();
        let attempt = |number| {
            let factor = 0x9e37_79b9_7f4a_7c15_u64.wrapping_pow(number);
            let mut slots = vec![filler.hash(factor); count];
            for (_, network) in common {
                let hash = network.hash(factor);
                slots[hash.upper_bits(shift)] = hash;
            }
            let table = Self { mask, factor, shift, slots: slots.into() };
            (common.iter().filter(|(_, network)| !table.contains(*network)).count(), table)
        };
        let mut best = attempt(1);
        for number in 2..=FACTORS_TRIED {
            if best.0 == 0 {
                break;
            }
            best = std::cmp::min_by_key(best, attempt(number), |(collisions, _)| *collisions);
        }
        best.1
    }

    #[inline(always)]
    pub(super) fn contains(&self, address: W) -> bool {
        let hash = (address & self.mask).hash(self.factor);
        let Some(last) = self.slots.len().checked_sub(1) else { return false };
        self.slots.get(hash.upper_bits(self.shift) & last) == Some(&hash)
    }

    /// Always true. A loop that tests this first needs no bounds check.
    #[inline(always)]
    pub(super) fn has_slots(&self) -> bool {
        !self.slots.is_empty()
    }
}
