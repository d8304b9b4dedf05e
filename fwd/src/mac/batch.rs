//! By-value views of the MAC table for the loops over a burst.
//!
//! Behind a reference the compiler would read seed, mask and address again after every store and every atomic load.
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

use bridge_model::types::{BridgePortId, Fid};

use super::age::Clock;
use super::bucket::{Bucket, LANES};
use super::kernel::{self, BucketRef, Kernel};
use super::memory::Lines;
use super::permute::Seed;
use super::table::Hashed;
use super::word::Word;
use crate::sync::{Ordering, fence};

/// The bits that identify a key's entry within its home bucket.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Identity(u64);

/// The contents of a slot that may hold a key's entry. The default is an empty slot.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Candidate(u64);

impl Candidate {
    /// Returns the bridge port number, or the unused number 0 if the slot belongs to another key.
    #[inline(always)]
    pub(crate) fn bridge_port(self, identity: Identity) -> u64 {
        let word = Word(self.0);
        u64::from(word.bridge_port().0) & u64::from(word.identity() == identity.0).wrapping_neg()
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
    /// Hashes a MAC and its learning domain into a lookup key.
    #[inline(always)]
    pub(crate) fn hash(&self, fid: Fid, mac: u64) -> Hashed {
        Hashed::new(&self.seed, fid, mac)
    }

    #[inline(always)]
    pub(crate) fn identity(&self, key: Hashed) -> Identity {
        Identity(key.0 & self.identity)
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
pub(crate) struct HomeBuckets<'t> {
    pub(super) lines: Lines<'t>,
    /// Mask of the key bits that are stored in an entry.
    pub(super) identity: u64,
}

impl<'t> HomeBuckets<'t> {
    #[inline(always)]
    pub(crate) fn of(self, key: Hashed) -> HomeBucket<'t> {
        HomeBucket(self.lines.get(key.0))
    }

    /// Whether the home bucket proves that the key has no entry. Uses the same steps as
    /// [`MacTable::find`](super::MacTable::find).
    #[inline(always)]
    pub(crate) fn is_definite_miss<K: Kernel>(self, kernel: K, key: Hashed) -> bool {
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

/// The home bucket of a key, for a single probe. A miss is not final: the entry may be in its alternate bucket.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HomeBucket<'t>(&'t Bucket);

impl HomeBucket<'_> {
    #[inline(always)]
    pub(crate) fn prefetch(self) {
        kernel::prefetch(self.0);
    }

    /// Whether the bucket holds exactly this entry word. A static entry never matches.
    #[inline(always)]
    pub(crate) fn contains<K: Kernel>(self, kernel: K, fresh_entry: FreshEntry) -> bool {
        kernel.contains(BucketRef(self.0), fresh_entry.0)
    }

    /// Returns the slot with this identity. If there is none, returns the last slot, which avoids a branch.
    #[inline(always)]
    pub(crate) fn candidate<K: Kernel>(self, kernel: K, identity: Identity) -> Candidate {
        let slots = kernel.probe(BucketRef(self.0), identity.0) >> 1 | 1 << (LANES - 2);
        Candidate(self.0.slot(slots.trailing_zeros() as usize + 1).load(Ordering::Acquire))
    }
}
