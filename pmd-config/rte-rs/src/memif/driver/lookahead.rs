//! Prefetches a queue's next burst while the current one is processed.
//!
//! A memif frame arrives in the cache of the peer's core, and a core waits for only about ten cache lines at a time. A
//! loop that only prefetches therefore stalls as long as the loads would. Called from a loop that computes, the same
//! prefetches overlap with its work.

use super::buffers::{CACHE_LINE, FRAME_OFFSET, prefetch, prefetch_to_write};
use crate::queue::BURST;
use std::ptr::without_provenance;

/// The locations of the frames that a queue [will return next](crate::RxQueue::look_ahead). They are only hints, and are
/// never dereferenced.
#[derive(Debug)]
pub struct Lookahead {
    addresses: [usize; BURST],
    len: usize,
    /// Offset of the second cache line to prefetch; 0 if the frames fit in one.
    second_line: usize,
    /// The frames are in pool buffers, where they will be rewritten. Otherwise they are only copied.
    is_in_place: bool,
}

impl Lookahead {
    /// A value without frames.
    pub const EMPTY: Self =
        Self { addresses: [0; BURST], len: 0, second_line: 0, is_in_place: false };

    /// Prefetches the start of the frame at `index` of the next burst, if there is one.
    #[inline]
    pub fn prefetch(&self, index: usize) {
        let Some(&address) = self.addresses.get(index).filter(|_| index < self.len) else { return };
        let frame: *const u8 = without_provenance(address);
        if self.is_in_place {
            prefetch_to_write(frame);
            prefetch_to_write(frame.wrapping_add(self.second_line));
            // Tags and tunnel headers are written to the previous cache line.
            prefetch_to_write(frame.wrapping_sub(CACHE_LINE));
            prefetch_to_write(frame.wrapping_sub(FRAME_OFFSET));
        } else {
            prefetch(frame);
            prefetch(frame.wrapping_add(self.second_line));
        }
    }

    #[inline]
    pub(crate) const fn clear(&mut self) {
        self.len = 0;
    }

    /// Replaces the frames. They are expected to be as long as the `previous` ones, because reading their descriptors
    /// for the lengths would cost more than a wrong guess.
    #[inline]
    pub(super) fn set(
        &mut self,
        frames: impl ExactSizeIterator<Item = *const u8>,
        previous: FrameLength,
        is_in_place: bool,
    ) {
        self.len = frames.len();
        self.second_line = if previous == FrameLength::OneLine { 0 } else { CACHE_LINE };
        self.is_in_place = is_in_place;
        for (address, frame) in self.addresses.iter_mut().zip(frames) {
            *address = frame.addr();
        }
    }
}

/// The average length of the frames of a burst.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FrameLength {
    OneLine,
    Longer,
}

impl FrameLength {
    #[inline]
    pub(super) const fn of(frames: usize, total_len: u32) -> Self {
        if total_len as usize > frames * CACHE_LINE { Self::Longer } else { Self::OneLine }
    }
}
