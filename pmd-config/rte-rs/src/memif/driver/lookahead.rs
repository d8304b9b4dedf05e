//! Prefetches a queue's next burst while the current one is processed.
//!
//! A memif frame arrives in the cache of the peer's core, and a core waits for only about ten cache lines at a time. A
//! loop that only prefetches therefore stalls as long as the loads would. Called from a loop that computes, the same
//! prefetches overlap with its work.

use super::buffers::{CACHE_LINE, prefetch, prefetch_to_write};
use crate::queue::BURST;
use std::ptr::without_provenance;

/// The locations of the frames that a queue [will return next](crate::RxQueue::look_ahead). They are only hints, and are
/// never dereferenced.
#[derive(Debug)]
pub struct Lookahead {
    addresses: [usize; BURST],
    len: usize,
    /// Offset of another cache line to prefetch; 0 for none.
    other_line: isize,
    /// The frames are in pool buffers, where they will be rewritten. Otherwise they are only copied.
    is_in_place: bool,
}

impl Lookahead {
    /// A value without frames.
    pub const EMPTY: Self =
        Self { addresses: [0; BURST], len: 0, other_line: 0, is_in_place: false };

    /// Prefetches the start of the frame at `index` of the next burst, if there is one.
    #[inline]
    pub fn prefetch(&self, index: usize) {
        let Some(&address) = self.addresses.get(index).filter(|_| index < self.len) else { return };
        let frame: *const u8 = without_provenance(address);
        if self.is_in_place {
            prefetch_to_write(frame);
            prefetch_to_write(frame.wrapping_offset(self.other_line));
        } else {
            prefetch(frame);
            prefetch(frame.wrapping_offset(self.other_line));
        }
    }

    #[inline]
    pub(crate) const fn clear(&mut self) {
        self.len = 0;
    }

    /// Replaces the frames.
    #[inline]
    pub(super) fn set(
        &mut self,
        frames: impl ExactSizeIterator<Item = *const u8>,
        other_line: OtherLine,
        is_in_place: bool,
    ) {
        self.len = frames.len();
        self.other_line = other_line as isize;
        self.is_in_place = is_in_place;
        for (address, frame) in self.addresses.iter_mut().zip(frames) {
            *address = frame.addr();
        }
    }
}

/// The cache line beside a frame's first that its receiver will need. The value is its offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OtherLine {
    None = 0,
    /// The rest of a long frame, or the inner headers of a tunnel packet.
    Next = 64,
}

impl OtherLine {
    /// The line that a copy needs, if the next frames are as long as these. Reading their descriptors for the lengths
    /// would cost more than a wrong guess.
    #[inline]
    pub(super) const fn to_copy(frames: usize, total_len: u32) -> Self {
        if total_len as usize > frames * CACHE_LINE { Self::Next } else { Self::None }
    }
}
