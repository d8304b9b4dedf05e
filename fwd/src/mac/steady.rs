//! The table for the loops over a burst: what they need of it, by value.
//!
//! Behind a reference the compiler would read seed, mask and address again after every store and every atomic load.
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

use bridge_model::types::{Fid, MemberId};

use super::age::Clock;
use super::kernel::{self, BucketRef, Kernel};
use super::kernel_memory::Lines;
use super::permute::Seed;
use super::table::{Hashed, suggested};
use super::word::{IDENTITY, Word};

/// Where and when a station was seen, in a word as wide as its address: `0:16 | clock:16 | member:16 | fid:16`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sighting(u64);

impl Sighting {
    #[inline(always)]
    pub(crate) fn new(fid: Fid, member: MemberId, now: Clock) -> Self {
        Self(u64::from(now.0) << 32 | u64::from(member.0) << 16 | u64::from(fid.0))
    }

    #[inline(always)]
    const fn part(self, number: u32) -> u16 {
        (self.0 >> (16 * number) & 0xffff) as u16
    }
}

/// What an entry says if a frame of its station leaves it as it is.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Unchanged(u64);

/// Makes the keys of one table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Keys {
    pub(super) seed: Seed,
    /// The bits of a key that its entry holds.
    pub(super) identity: u64,
}

impl Keys {
    /// The key of an address in the learning domain of a sighting.
    #[inline(always)]
    pub(crate) fn hash(&self, seen: Sighting, mac: u64) -> Hashed {
        Hashed::new(&self.seed, Fid(seen.part(0)), mac)
    }

    /// The entry of a station to which this sighting is no news.
    #[inline(always)]
    pub(crate) fn unchanged(&self, key: Hashed, seen: Sighting) -> Unchanged {
        let step = Clock(seen.part(2)).step(key);
        Unchanged(Word::heard(key.0 & self.identity, MemberId(seen.part(1)), step).0)
    }
}

/// One look into the home bucket of a key. "No" is never final: the entry may be in its other bucket.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Homes<'t> {
    pub(super) lines: Lines<'t>,
    /// The bits of a key that its entry holds.
    pub(super) identity: u64,
}

impl Homes<'_> {
    /// Brings the bucket near.
    #[inline(always)]
    pub(crate) fn prefetch(self, key: Hashed) {
        kernel::prefetch(self.lines.get(key.0));
    }

    /// Whether the entry says so; a static one never does.
    #[inline(always)]
    pub(crate) fn says<K: Kernel>(self, kernel: K, key: Hashed, unchanged: Unchanged) -> bool {
        kernel.holds(BucketRef(self.lines.get(key.0)), unchanged.0)
    }

    /// Where the station is. Member 0, which leads nowhere, if an empty slot looks like its entry (one key in 2^47).
    #[inline(always)]
    pub(crate) fn member<K: Kernel>(self, kernel: K, key: Hashed) -> Option<MemberId> {
        let identity = key.0 & self.identity;
        let (word, _) = suggested(kernel, self.lines.get(key.0), identity)?;
        ((word.0 ^ identity) & IDENTITY == 0).then_some(word.member())
    }
}
