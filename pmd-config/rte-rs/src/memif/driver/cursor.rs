//! One side's position in a ring. Every value that the peer can write is validated.

#[cfg(test)]
mod loom_tests;

use super::buffers::prefetch_to_write;
use crate::devargs::Role;
use crate::memif::Ring;
use crate::ring_index::{MemifHeader, RingIndex as _};
use std::ops::Range;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};

/// Descriptors in a cache line.
const PER_LINE: u16 = 4;

/// Counters and error flag of a queue, read by other threads. Only the queue's worker updates the counters.
#[derive(Debug, Default)]
pub(super) struct QueueStats {
    pub(super) frames: AtomicU64,
    pub(super) bytes: AtomicU64,
    pub(super) errors: AtomicU64,
    /// The peer has made the ring unusable.
    pub(super) is_broken: AtomicBool,
}

impl QueueStats {
    #[inline]
    pub(super) fn count(&self, frames: usize, bytes: u32) {
        self.frames.store(self.frames.load(Relaxed).wrapping_add(frames as u64), Relaxed);
        self.bytes.store(self.bytes.load(Relaxed).wrapping_add(bytes.into()), Relaxed);
    }

    pub(super) fn count_error(&self) {
        self.errors.fetch_add(1, Relaxed);
    }
}

/// A 16-bit ring position, stored in 32 bits. The compiler loads 16 bits as 32, and such a load after a narrower store
/// waits for all earlier stores, including those to the peer's cache lines.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position(u32);

impl Position {
    pub(super) const START: Self = Self(0);

    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "it has 16 bits")]
    pub(super) const fn get(self) -> u16 {
        self.0 as u16
    }

    #[inline]
    pub(super) fn set(&mut self, position: u16) {
        self.0 = position.into();
    }

    #[inline]
    pub(super) fn advance(&mut self, slots: u16) {
        self.set(self.get().wrapping_add(slots));
    }
}

#[derive(Debug)]
pub(super) struct Cursor<R = Ring> {
    pub(super) ring: R,
    role: Role,
    /// The slot to use next.
    pub(super) next: Position,
    /// The peer's position when it was last read.
    pub(super) theirs: Position,
    /// Our position as last published to the peer.
    pub(super) ours: Position,
}

impl<R: MemifHeader> Cursor<R> {
    pub(super) const fn new(ring: R, role: Role) -> Self {
        Self { ring, role, next: Position::START, theirs: Position::START, ours: Position::START }
    }

    /// Reads the peer's ring position. Marks the ring as broken if that position moved backwards, or past the slots
    /// that the peer owns.
    #[inline]
    pub(super) fn load_peer_position(&mut self, stats: &QueueStats) {
        let (position, limit) = match self.role {
            Role::Server => (self.ring.head(), self.ours.get().wrapping_add(self.ring.slots())),
            Role::Client => (self.ring.tail(), self.ours.get()),
        };
        let position = position.load(Acquire);
        if position.wrapping_sub(self.theirs.get()) <= limit.wrapping_sub(self.theirs.get()) {
            self.theirs.set(position);
        } else {
            stats.is_broken.store(true, Relaxed);
        }
    }

    /// Returns the number of usable slots: from `next` up to `lead` slots past the peer's position. Rereads the peer's
    /// position only if the cached value gives fewer than `wanted` slots, because the read is a cache miss.
    #[inline]
    pub(super) fn usable(&mut self, lead: u16, wanted: usize, stats: &QueueStats) -> u16 {
        if usize::from(self.known(lead)) < wanted {
            self.load_peer_position(stats);
        }
        self.known(lead)
    }

    #[inline]
    pub(super) const fn known(&self, lead: u16) -> u16 {
        self.theirs.get().wrapping_add(lead).wrapping_sub(self.next.get())
    }

    #[inline]
    pub(super) fn publish(&mut self, position: u16) {
        self.ours.set(position);
        match self.role {
            Role::Server => self.ring.tail().store(position, Release),
            Role::Client => self.ring.head().store(position, Release),
        }
    }

    /// Publishes the frames before `next` and notifies the peer.
    #[inline]
    pub(super) fn send(&mut self) {
        if self.ours.get() != self.next.get() {
            self.publish(self.next.get());
            self.ring.notify();
        }
    }
}

impl Cursor {
    /// Returns the slot indexes of `count` positions, cut off at the end of the ring.
    #[inline]
    pub(super) fn slot_range(&self, position: u16, count: u16) -> Range<usize> {
        let start = usize::from(position & (self.ring.slots() - 1));
        start..(start + usize::from(count)).min(self.ring.slots().into())
    }

    /// Returns the slot indexes of the next usable positions, at most `limit`, cut off at the end of the ring.
    #[inline]
    pub(super) fn next_slots(&self, lead: u16, limit: usize) -> Range<usize> {
        self.slot_range(self.next.get(), at_most(self.known(lead), limit))
    }

    /// Prefetches the next `count` descriptors, which this side owns.
    #[inline]
    pub(super) fn prefetch(&self, count: u16) {
        for line in 0..count / PER_LINE {
            prefetch_to_write(
                self.ring.address(self.next.get().wrapping_add(line * PER_LINE)).as_ptr(),
            );
        }
    }
}

/// The smaller of a number of slots and a number of frames.
#[inline]
pub(super) fn at_most(slots: u16, frames: usize) -> u16 {
    u16::try_from(frames).map_or(slots, |frames| frames.min(slots))
}
