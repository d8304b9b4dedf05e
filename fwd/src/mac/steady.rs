//! The table for the loops over a burst: what they need of it, by value.
//!
//! Behind a reference the compiler would read seed, mask and address again after every store and every atomic load.
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

use bridge_model::types::{Fid, MemberId};

use super::age::Clock;
use super::bucket::{Bucket, LANES};
use super::kernel::{self, BucketRef, Kernel};
use super::kernel_memory::Lines;
use super::permute::Seed;
use super::table::Hashed;
use super::word::Word;
use crate::sync::{Ordering, fence};

/// What the entry of a key is known by in its home bucket.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Identity(u64);

/// The word of a slot that may be the entry of a key. The default is an empty slot.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Suggestion(u64);

impl Suggestion {
    /// The number of the member that the station is behind; 0, which leads nowhere, if this is not its entry.
    #[inline(always)]
    pub(crate) fn member(self, identity: Identity) -> u64 {
        let word = Word(self.0);
        u64::from(word.member().0) & u64::from(word.identity() == identity.0).wrapping_neg()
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
    /// The key of an address in a learning domain.
    #[inline(always)]
    pub(crate) fn hash(&self, fid: Fid, mac: u64) -> Hashed {
        Hashed::new(&self.seed, fid, mac)
    }

    #[inline(always)]
    pub(crate) fn identity(&self, key: Hashed) -> Identity {
        Identity(key.0 & self.identity)
    }

    /// The entry of a station of which it is no news that it is behind `member` now.
    #[inline(always)]
    pub(crate) fn unchanged(&self, key: Hashed, member: MemberId, now: Clock) -> Unchanged {
        Unchanged(Word::heard(key.0 & self.identity, member, now.step(key)).0)
    }
}

/// The home buckets of keys.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Homes<'t> {
    pub(super) lines: Lines<'t>,
    /// The bits of a key that its entry holds.
    pub(super) identity: u64,
}

impl<'t> Homes<'t> {
    #[inline(always)]
    pub(crate) fn of(self, key: Hashed) -> Home<'t> {
        Home(self.lines.get(key.0))
    }

    /// Whether the home bucket proves that the key has no entry, by the same steps as
    /// [`MacTable::find`](super::MacTable::find).
    #[inline(always)]
    pub(crate) fn lack<K: Kernel>(self, kernel: K, key: Hashed) -> bool {
        let home = self.lines.get(key.0);
        let before = home.meta();
        if before.overflows(key.class())
            || kernel.probe(BucketRef(home), key.0 & self.identity) != 0
        {
            return false;
        }
        fence(Ordering::Acquire);
        home.meta() == before
    }
}

/// One look into the home bucket of a key. "No" is never final: the entry may be in its other bucket.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Home<'t>(&'t Bucket);

impl Home<'_> {
    /// Brings the bucket near.
    #[inline(always)]
    pub(crate) fn prefetch(self) {
        kernel::prefetch(self.0);
    }

    /// Whether the entry says so; a static one never does.
    #[inline(always)]
    pub(crate) fn says<K: Kernel>(self, kernel: K, unchanged: Unchanged) -> bool {
        kernel.holds(BucketRef(self.0), unchanged.0)
    }

    /// The slot with this identity, or else the last one, which spares a branch.
    #[inline(always)]
    pub(crate) fn suggest<K: Kernel>(self, kernel: K, identity: Identity) -> Suggestion {
        let slots = kernel.probe(BucketRef(self.0), identity.0) >> 1 | 1 << (LANES - 2);
        Suggestion(self.0.slot(slots.trailing_zeros() as usize + 1).load(Ordering::Acquire))
    }
}
