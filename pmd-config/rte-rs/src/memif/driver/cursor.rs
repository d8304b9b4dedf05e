//! One side's position in a ring. Nothing that the peer can write is believed unchecked.

use super::buffers::prefetch_to_write;
use crate::devargs::Role;
use crate::memif::Ring;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};

/// Descriptors in a cache line.
const PER_LINE: u16 = 4;

/// What a queue tells other threads. Only its worker counts.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) frames: AtomicU64,
    pub(super) octets: AtomicU64,
    pub(super) errors: AtomicU64,
    /// The peer has made the ring unusable.
    pub(super) is_broken: AtomicBool,
}

impl Tally {
    #[inline]
    pub(super) fn count(&self, frames: usize, octets: u32) {
        self.frames.store(self.frames.load(Relaxed).wrapping_add(frames as u64), Relaxed);
        self.octets.store(self.octets.load(Relaxed).wrapping_add(octets.into()), Relaxed);
    }

    pub(super) fn count_error(&self) {
        self.errors.fetch_add(1, Relaxed);
    }
}

#[derive(Debug)]
pub(super) struct Cursor {
    pub(super) ring: Ring,
    role: Role,
    /// The slot to use next.
    pub(super) next: u16,
    /// The peer's position when it was last read.
    pub(super) theirs: u16,
    /// Our position as the peer was last told.
    pub(super) ours: u16,
}

impl Cursor {
    pub(super) const fn new(ring: Ring, role: Role) -> Self {
        Self { ring, role, next: 0, theirs: 0, ours: 0 }
    }

    /// Reads the peer's position, which may only move forwards, over slots that are the peer's.
    #[inline]
    pub(super) fn look(&mut self, tally: &Tally) {
        let (position, limit) = match self.role {
            Role::Server => (self.ring.head(), self.ours.wrapping_add(self.ring.slots())),
            Role::Client => (self.ring.tail(), self.ours),
        };
        let position = position.load(Acquire);
        if position.wrapping_sub(self.theirs) <= limit.wrapping_sub(self.theirs) {
            self.theirs = position;
        } else {
            tally.is_broken.store(true, Relaxed);
        }
    }

    /// Slots from `next` up to `lead` past the peer's position. That is in the peer's cache, so it
    /// is read only if fewer than `wanted` are known.
    #[inline]
    pub(super) fn usable(&mut self, lead: u16, wanted: usize, tally: &Tally) -> u16 {
        if usize::from(self.known(lead)) < wanted {
            self.look(tally);
        }
        self.known(lead)
    }

    #[inline]
    pub(super) const fn known(&self, lead: u16) -> u16 {
        self.theirs.wrapping_add(lead).wrapping_sub(self.next)
    }

    #[inline]
    pub(super) fn publish(&mut self, position: u16) {
        self.ours = position;
        match self.role {
            Role::Server => self.ring.tail().store(position, Release),
            Role::Client => self.ring.head().store(position, Release),
        }
    }

    /// Gives the peer the frames before `next`.
    #[inline]
    pub(super) fn send(&mut self) {
        if self.ours != self.next {
            self.publish(self.next);
            self.ring.notify();
        }
    }

    /// Asks for the next `count` descriptors, which are ours.
    #[inline]
    pub(super) fn prefetch(&self, count: u16) {
        for line in 0..count / PER_LINE {
            prefetch_to_write(self.ring.address(self.next.wrapping_add(line * PER_LINE)).as_ptr());
        }
    }
}

/// The smaller of a number of slots and a number of frames.
#[inline]
pub(super) fn at_most(slots: u16, frames: usize) -> u16 {
    u16::try_from(frames).map_or(slots, |frames| frames.min(slots))
}
