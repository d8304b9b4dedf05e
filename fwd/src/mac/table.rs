//! The table as workers see it: look up, refresh, move. Nothing here allocates, locks or waits.

use std::hint::select_unpredictable;

use bridge_model::types::{BridgePortId, Fid};

use super::age::AgeEpoch;
use super::batch::{HomeBuckets, KeyHasher};
use super::bucket::Bucket;
use super::kernel::{self, BucketRef, Kernel};
use super::memory::Buckets;
use super::permute::{self, Seed};
use super::word::{ALTERNATE, Word};
use crate::sync::{AtomicU64, Ordering, fence, spin_loop};

/// Entries in a bucket.
pub(super) const SLOTS_PER_BUCKET: usize = 7;

const MAC_BITS: u32 = 48;
const MAC_MASK: u64 = (1 << MAC_BITS) - 1;

/// Returns the key of a MAC, before it is permuted.
#[inline]
pub(super) fn plain_key(fid: Fid, mac: u64) -> u64 {
    u64::from(fid.0) << MAC_BITS | mac & MAC_MASK
}

/// A permuted key, the input of a lookup. Valid for the table that hashed it and for the tables that it grows into.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Hashed(pub(super) u64);

impl Hashed {
    /// Selects one of the sixteen overflow counters in the key's home bucket.
    #[inline]
    pub(super) fn class(self) -> u32 {
        (self.0 >> MacTable::LOG2_MAX & 15) as u32
    }
}

/// An error in creating or growing a MAC table.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TableError {
    /// The requested size is outside [`MacTable::LOG2_MIN`]..=[`MacTable::LOG2_MAX`].
    #[error("a MAC table of 2^{log2} buckets is not possible: choose from 2^{min} to 2^{max}",
        min = MacTable::LOG2_MIN, max = MacTable::LOG2_MAX)]
    Size {
        /// Base-2 logarithm of the requested number of buckets.
        log2: u32,
    },
    /// The table's memory could not be allocated.
    #[error("no memory for a MAC table of {octets} bytes: free some, or ask for fewer buckets")]
    Memory {
        /// The requested size in bytes.
        octets: u64,
    },
    /// Growth was requested while the table is already growing.
    #[error("the MAC table is still growing: finish that first")]
    Growing,
}

/// FDB entries by learning domain and MAC. Any number of threads look up, refresh and move entries; one
/// [`MacWriter`](super::MacWriter) inserts and removes.
#[derive(Debug)]
pub struct MacTable {
    buckets: Buckets,
    /// The number of buckets minus one.
    mask: u64,
    log2: u32,
    pub(super) seed: Seed,
}

impl MacTable {
    /// Base-2 logarithm of the smallest number of buckets: 8 MiB, which leaves 12 bits for the bridge port.
    pub const LOG2_MIN: u32 = 17;
    /// Base-2 logarithm of the largest number of buckets: 16 GiB, a billion MACs.
    pub const LOG2_MAX: u32 = 28;

    /// An empty table of 2^`log2` buckets of seven entries, keyed with `seed`.
    pub fn new(log2: u32, seed: Seed) -> Result<Self, TableError> {
        if !(Self::LOG2_MIN..=Self::LOG2_MAX).contains(&log2) {
            return Err(TableError::Size { log2 });
        }
        let buckets =
            Buckets::new(log2).ok_or(TableError::Memory { octets: (1 << log2) * BUCKET_LEN })?;
        Ok(Self { buckets, mask: (1 << log2) - 1, log2, seed })
    }

    /// Base-2 logarithm of the number of buckets.
    pub fn log2(&self) -> u32 {
        self.log2
    }

    /// The number of buckets.
    pub fn buckets(&self) -> u64 {
        self.mask + 1
    }

    /// Returns the number of entry slots, seven per bucket.
    pub fn slots(&self) -> u64 {
        self.buckets() * SLOTS_PER_BUCKET as u64
    }

    /// Returns the table's memory size in bytes.
    pub fn size_bytes(&self) -> u64 {
        self.buckets() * BUCKET_LEN
    }

    /// Permutes a key: `mac` is the address in the low 48 bits (higher bits are ignored), as in
    /// [`MacAddr::to_u64`](bridge_model::types::MacAddr::to_u64).
    #[inline]
    pub fn hash(&self, fid: Fid, mac: u64) -> Hashed {
        Hashed(permute::permute(&self.seed, plain_key(fid, mac)))
    }

    /// Returns a by-value hasher for the loop that hashes a burst.
    #[inline]
    pub(crate) fn hasher(&self) -> KeyHasher {
        KeyHasher { seed: self.seed, identity: !self.mask }
    }

    /// Returns a by-value view of the home buckets for the loop that looks up a burst.
    #[inline]
    pub(crate) fn homes(&self) -> HomeBuckets<'_> {
        HomeBuckets(self.buckets.lines())
    }

    /// Prefetches the alternate bucket of a key, if the key may be there.
    #[inline]
    pub(crate) fn prefetch_alternate(&self, key: Hashed) {
        let home = self.home(key);
        let overflows = home.meta().overflows(key.class());
        kernel::prefetch(select_unpredictable(overflows, self.alternate(key), home));
    }

    /// Looks up a key. Never misses a present entry, even during concurrent changes.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "must be compiled for the caller's kernel")]
    pub fn find<K: Kernel>(&self, kernel: K, key: Hashed) -> Option<Hit<'_>> {
        // Nearly every entry is in its home bucket, and a hit needs no version check.
        let hit = probe(kernel, self.buckets.lines().get(key.0), self.identity(key));
        if hit.is_some() {
            return hit;
        }
        kernel.outlined(
            #[inline(always)]
            move || self.find_in_both(kernel, key),
        )
    }

    /// Looks up a key that missed a first probe of its home bucket.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "must be compiled for the caller's kernel")]
    pub(crate) fn find_in_both<K: Kernel>(&self, kernel: K, key: Hashed) -> Option<Hit<'_>> {
        let identity = self.identity(key);
        let home = self.buckets.lines().get(key.0);
        loop {
            let before = home.meta();
            if let Some(hit) = probe(kernel, home, identity) {
                return Some(hit);
            }
            // A miss in the home bucket is final only if the key cannot be in its alternate *and* did not move
            // meanwhile. A move changes the version between writing the copy and clearing the original.
            if before.overflows(key.class())
                && let Some(hit) = probe(kernel, self.alternate(key), identity | ALTERNATE)
            {
                return Some(hit);
            }
            // Orders the probes above before the second read of the meta word.
            fence(Ordering::Acquire);
            if home.meta() == before {
                return None;
            }
            spin_loop();
        }
    }

    /// Returns the bits that identify a key within its home bucket.
    #[inline]
    pub(super) fn identity(&self, key: Hashed) -> u64 {
        key.0 & !self.mask
    }

    /// The home bucket of a key.
    #[inline]
    pub(super) fn home(&self, key: Hashed) -> &Bucket {
        self.buckets.lines().get(key.0)
    }

    /// The number of the home bucket.
    #[inline]
    pub(super) fn home_index(&self, key: Hashed) -> u64 {
        key.0 & self.mask
    }

    /// Returns the index of a key's alternate bucket, which is never its home bucket. The offset between the two
    /// depends only on the key's remainder, so the mapping is its own inverse.
    #[inline]
    pub(super) fn alternate_index(&self, key: Hashed) -> u64 {
        let offset = key.0 >> (u64::BITS - self.log2) ^ key.0 >> self.log2;
        (key.0 ^ (offset | 1)) & self.mask
    }

    /// The alternate bucket of a key.
    #[inline]
    pub(super) fn alternate(&self, key: Hashed) -> &Bucket {
        self.buckets.lines().get(self.alternate_index(key))
    }

    /// A bucket by number.
    pub(super) fn bucket(&self, index: u64) -> &Bucket {
        self.buckets.lines().get(index)
    }

    /// The permuted key of an entry found in bucket `index`.
    pub(super) fn key_of(&self, index: u64, word: Word) -> Hashed {
        let remainder = word.identity() & !self.mask;
        let index = index & self.mask;
        let home = if word.is_alternate() {
            self.alternate_index(Hashed(remainder | index))
        } else {
            index
        };
        Hashed(remainder | home)
    }

    /// Recovers the fid and MAC from a permuted key.
    pub(super) fn restore(&self, key: Hashed) -> (Fid, u64) {
        let key = permute::restore(&self.seed, key.0);
        (Fid((key >> MAC_BITS) as u16), key & MAC_MASK)
    }
}

/// Size of a bucket in bytes: one cache line.
const BUCKET_LEN: u64 = 64;

/// Returns the first slot that the kernel matches to `identity`, and its current word.
#[inline(always)]
#[expect(clippy::inline_always, reason = "must be compiled for the caller's kernel")]
fn candidate<K: Kernel>(kernel: K, bucket: &Bucket, identity: u64) -> Option<(Word, &AtomicU64)> {
    let lanes = kernel.probe(BucketRef(bucket), identity);
    if lanes == 0 {
        return None;
    }
    let slot = bucket.slot(lanes.trailing_zeros() as usize);
    Some((Word(slot.load(Ordering::Acquire)), slot))
}

#[inline(always)]
#[expect(clippy::inline_always, reason = "must be compiled for the caller's kernel")]
fn probe<K: Kernel>(kernel: K, bucket: &Bucket, identity: u64) -> Option<Hit<'_>> {
    let (word, slot) = candidate(kernel, bucket, identity)?;
    if word.identity() == identity && word.0 != 0 {
        return Some(Hit { word, slot });
    }
    recheck(bucket, identity)
}

/// Repeats a probe with scalar loads. Needed if the entry changed between the vector load and the atomic load, or if
/// the identity is 0 (one key in 2^47) and matched an empty slot.
#[cold]
fn recheck(bucket: &Bucket, identity: u64) -> Option<Hit<'_>> {
    let (lane, word) = bucket.position(identity)?;
    Some(Hit { word, slot: bucket.slot(lane) })
}

/// A snapshot of an entry, returned by a lookup.
#[derive(Clone, Copy, Debug)]
pub struct Hit<'t> {
    pub(super) word: Word,
    slot: &'t AtomicU64,
}

impl Hit<'_> {
    #[inline]
    pub fn bridge_port(&self) -> BridgePortId {
        self.word.bridge_port()
    }

    /// Whether an administrator put the entry here: it neither moves nor ages.
    #[inline]
    pub fn is_static(&self) -> bool {
        self.word.is_static()
    }

    /// The ageing step in which the MAC last sent a frame. Meaningless for a static entry.
    #[inline]
    pub fn age(&self) -> AgeEpoch {
        self.word.age()
    }

    /// Whether the entry was last seen before the epoch `now`, and so needs a [`refresh`](Self::refresh).
    #[inline]
    pub fn is_stale(&self, now: AgeEpoch) -> bool {
        !self.is_static() && self.age() != now
    }

    /// Resets the entry's age. A concurrent change of the entry wins. Call it only if [`is_stale`](Self::is_stale),
    /// since a store takes the cache line from other cores.
    #[inline]
    pub fn refresh(&self, now: AgeEpoch) {
        self.replace(self.word.with_age(now));
    }

    /// Moves the entry to another bridge port, effective for the next frame of any worker. Returns false if the entry
    /// is static or has changed since the lookup; the next frame then retries. Report a successful move to the writer,
    /// which updates its counts.
    #[inline]
    pub fn move_to(&self, bridge_port: BridgePortId, now: AgeEpoch) -> bool {
        self.replace(self.word.with_bridge_port(bridge_port).with_age(now))
    }

    #[inline]
    fn replace(&self, word: Word) -> bool {
        !self.is_static()
            && self
                .slot
                .compare_exchange(self.word.0, word.0, Ordering::AcqRel, Ordering::Relaxed)
                .is_ok()
    }
}
