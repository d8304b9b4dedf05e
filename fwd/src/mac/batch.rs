//! By-value views of the MAC table for the loops over a burst.
//!
//! Behind a reference the compiler would read seed, mask and address again after every store and every atomic load.
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

use bridge_model::types::{BridgePortId, Fid};

use super::age::Clock;
use super::bucket::Bucket;
use super::kernel::{self, BucketRef, Kernel};
use super::memory::Lines;
use super::permute::{Seed, two_rounds};
use super::table::{Hashed, Hit, plain_key};
use super::word::{ALTERNATE, Word};
use crate::sync::{Ordering, fence};

/// The contents of a slot that may hold a key's entry. The default is an empty slot.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Candidate(u64);

impl Candidate {
    /// Returns the word that the entry would have in its home bucket.
    #[inline(always)]
    pub(crate) fn of(hit: &Hit<'_>) -> Self {
        Self(hit.word.0 & !ALTERNATE)
    }

    /// Whether the search for `key` matched no slot, so that the key was not in its home bucket.
    ///
    /// Also true if another slot with the same upper half (one in 2^32) changed during the search. So use it only where
    /// an error costs no more than one frame.
    #[inline(always)]
    pub(crate) fn is_miss(self, key: Hashed) -> bool {
        (self.0 ^ key.0) >> 32 != 0
    }

    /// Whether this is a source's entry, and a frame needs neither to move nor to refresh it.
    #[inline(always)]
    pub(crate) fn is_unchanged(self, fresh: FreshEntry) -> bool {
        (self.0 == fresh.0) | (self.0 == Word(fresh.0).with_static_flag().0)
    }
}

/// The word that a source MAC's entry holds if a frame requires no move or refresh.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FreshEntry(u64);

/// Hashes keys for one table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyHasher {
    pub(super) seed: Seed,
    /// Mask of the key bits that are stored in an entry.
    pub(super) identity: u64,
}

impl KeyHasher {
    /// The first half of [`MacTable::hash`](super::MacTable::hash).
    #[inline(always)]
    pub(crate) fn begin(&self, fid: Fid, mac: u64) -> u64 {
        two_rounds::<0>(&self.seed, plain_key(fid, mac))
    }

    /// Completes what [`begin`](Self::begin) has returned.
    #[inline(always)]
    pub(crate) fn finish(&self, begun: u64) -> Hashed {
        Hashed(two_rounds::<2>(&self.seed, begun))
    }

    /// Returns the bridge port number in `candidate`, from the home bucket of `key`, or the unused number 0 if it is
    /// not that key's entry.
    #[inline(always)]
    pub(crate) fn bridge_port(&self, key: Hashed, candidate: Candidate) -> u64 {
        let word = Word(candidate.0);
        let is_entry = word.identity() == key.0 & self.identity;
        u64::from(word.bridge_port().0) & u64::from(is_entry).wrapping_neg()
    }

    /// Returns the entry word of a MAC that is on `bridge_port` and already refreshed at `now`.
    #[inline(always)]
    pub(crate) fn fresh_entry(
        &self,
        key: Hashed,
        bridge_port: BridgePortId,
        now: Clock,
    ) -> FreshEntry {
        FreshEntry(Word::learned_at_step(key.0 & self.identity, bridge_port, now.step(key)).0)
    }
}

/// The home buckets of keys.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HomeBuckets<'t>(pub(super) Lines<'t>);

impl<'t> HomeBuckets<'t> {
    #[inline(always)]
    pub(crate) fn of(self, key: Hashed) -> HomeBucket<'t> {
        HomeBucket(self.0.get(key.0))
    }
}

/// The home bucket of a key, for a single probe. A miss is not final: the entry may be in its alternate bucket.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HomeBucket<'t>(&'t Bucket);

impl HomeBucket<'_> {
    #[inline(always)]
    pub(crate) fn prefetch(self) {
        kernel::prefetch(self.0);
    }

    /// Whether no key with this home has ever been in its alternate bucket. That makes an earlier
    /// [miss](Candidate::is_miss) final, because a displacement changes the meta word before it clears the slot.
    #[inline(always)]
    pub(crate) fn has_never_overflowed(self) -> bool {
        fence(Ordering::Acquire);
        self.0.meta().is_initial()
    }

    /// Returns the slot that most likely holds the key's entry, without a branch.
    #[inline(always)]
    pub(crate) fn candidate<K: Kernel>(self, kernel: K, key: Hashed) -> Candidate {
        Candidate(kernel.candidate(BucketRef(self.0), key.0))
    }
}
