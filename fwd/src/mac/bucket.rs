//! One cache line: a meta word and seven entries.
//!
//! Meta word: bits 0..32 are sixteen 2-bit counters, bits 32..64 a version.
//!
//! * Counter `c` counts the keys of class `c` whose *home* is this bucket and that live in their
//!   alternate bucket. Zero means that a miss here is final after one line. A counter that reaches 3
//!   stays there (the count is lost), which costs later misses of that class a second line until
//!   the table is rebuilt.
//! * The version changes whenever a key with this home moves between its two buckets. A reader that
//!   missed compares the whole word before and after.

use super::word::Word;
use crate::sync::{AtomicU64, Ordering};

/// Words in a bucket: lane 0 is the meta word.
pub(super) const LANES: usize = 8;

/// One bucket, exactly one cache line.
#[repr(C, align(64))]
#[derive(Debug)]
pub(super) struct Bucket {
    words: [AtomicU64; LANES],
}

#[cfg(not(loom))]
const _: () = assert!(size_of::<Bucket>() == 64 && align_of::<Bucket>() == 64);

const COUNTER_FULL: u64 = 3;
const VERSION_STEP: u64 = 1 << 32;

/// A snapshot of a bucket's meta word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Meta(u64);

impl Meta {
    /// Whether a key of this class may live in its alternate bucket.
    #[inline]
    pub(super) fn overflows(self, class: u32) -> bool {
        self.0 >> (2 * class) & COUNTER_FULL != 0
    }

    /// Whether version and counters are all zero.
    #[inline]
    pub(super) fn is_initial(self) -> bool {
        self.0 == 0
    }

    /// Whether the overflow counter of this class is saturated.
    pub(super) fn is_saturated(self, class: u32) -> bool {
        self.0 >> (2 * class) & COUNTER_FULL == COUNTER_FULL
    }
}

impl Bucket {
    #[cfg(any(loom, miri))]
    pub(super) fn empty() -> Self {
        Self { words: std::array::from_fn(|_| AtomicU64::new(0)) }
    }

    /// Returns the bucket's raw words, for the search kernels. Lane 0 is the meta word.
    #[inline]
    pub(super) fn words(&self) -> &[AtomicU64; LANES] {
        &self.words
    }

    /// The slot in a lane, 1..=7. Lane numbers are masked so that no bounds check remains.
    #[inline]
    pub(super) fn slot(&self, lane: usize) -> &AtomicU64 {
        &self.words[lane & (LANES - 1)]
    }

    /// Loads the meta word with Acquire, so later reads see everything that the writer wrote before it.
    #[inline]
    pub(super) fn meta(&self) -> Meta {
        Meta(self.words[0].load(Ordering::Acquire))
    }

    /// Finds the entry with this identity by a scalar search, and returns its lane and word.
    #[inline]
    pub(super) fn position(&self, identity: u64) -> Option<(usize, Word)> {
        (1..LANES).find_map(|lane| {
            let word = self.word(lane)?;
            (word.identity() == identity).then_some((lane, word))
        })
    }

    /// The entry in a lane, or `None` when the slot is empty.
    #[inline]
    pub(super) fn word(&self, lane: usize) -> Option<Word> {
        let word = self.slot(lane).load(Ordering::Acquire);
        (word != 0).then_some(Word(word))
    }

    /// The first free lane.
    pub(super) fn free_lane(&self) -> Option<usize> {
        (1..LANES).find(|lane| self.word(*lane).is_none())
    }

    /// Writer only: tells readers that a key whose home is this bucket is being displaced. Call it after writing the
    /// copy and before clearing the original.
    pub(super) fn bump_version(&self) {
        let meta = self.words[0].load(Ordering::Relaxed);
        self.words[0].store(meta.wrapping_add(VERSION_STEP), Ordering::Release);
    }

    /// Writer only: increments the count of keys of `class` that are stored in their alternate bucket.
    pub(super) fn count_overflow(&self, class: u32) {
        let meta = self.words[0].load(Ordering::Relaxed);
        let step = if Meta(meta).is_saturated(class) { 0 } else { 1 << (2 * class) };
        self.words[0].store(meta.wrapping_add(VERSION_STEP + step), Ordering::Release);
    }

    /// Writer only: decrements the count of keys of `class` that are stored in their alternate bucket, unless the count
    /// is saturated.
    pub(super) fn uncount_overflow(&self, class: u32) {
        let meta = self.words[0].load(Ordering::Relaxed);
        if Meta(meta).overflows(class) && !Meta(meta).is_saturated(class) {
            self.words[0].store(meta.wrapping_sub(1 << (2 * class)), Ordering::Release);
        }
    }
}
