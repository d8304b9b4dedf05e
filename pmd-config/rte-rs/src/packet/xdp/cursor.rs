//! The producer and consumer indexes of an XDP ring, which decide which side owns an entry.

#[cfg(test)]
mod loom_tests;

use crate::ring_index::RingIndex;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};

/// The producer and consumer indexes of a ring. Both are free-running, modulo 2^32. The consumer owns the entries from
/// `consumer` up to `producer`.
pub(super) struct Cursor<'a, I> {
    pub(super) producer: &'a I,
    pub(super) consumer: &'a I,
}

impl<I: RingIndex<u32>> Cursor<'_, I> {
    /// Returns the number of entries that are produced and not yet consumed.
    #[inline]
    pub(super) fn waiting(&self) -> usize {
        let consumed = self.consumer.load(Acquire);
        self.producer.load(Acquire).wrapping_sub(consumed) as usize
    }

    /// Calls `read` with the indexes of at most `most` waiting entries, and then returns them to the producer.
    #[inline]
    pub(super) fn consume(&self, most: usize, mut read: impl FnMut(u32)) {
        let mut index = self.consumer.load(Relaxed);
        for _ in 0..self.waiting().min(most) {
            read(index);
            index = index.wrapping_add(1);
        }
        self.consumer.store(index, Release);
    }

    /// Calls `write` with each entry and its index, and then publishes them. Does not check that there is room.
    #[inline]
    pub(super) fn produce<T>(
        &self,
        entries: impl IntoIterator<Item = T>,
        mut write: impl FnMut(u32, T),
    ) {
        let mut index = self.producer.load(Relaxed);
        for entry in entries {
            write(index, entry);
            index = index.wrapping_add(1);
        }
        self.producer.store(index, Release);
    }

    /// Removes all waiting entries. The consumer must not have seen any of them.
    #[inline]
    pub(super) fn retract(&self) {
        self.producer.store(self.consumer.load(Acquire), Release);
    }
}
