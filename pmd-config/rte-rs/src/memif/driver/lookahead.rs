//! Prefetches a queue's next burst while the current one is processed.
//!
//! A memif frame arrives in the cache of the peer's core, and a core waits for only about ten cache lines at a time. A
//! loop that only prefetches therefore stalls as long as the loads would. Called from a loop that computes, the same
//! prefetches overlap with its work.

use super::buffers::prefetch_to_write;
use crate::queue::BURST;
use std::ptr::without_provenance;

/// The locations of the frames that a queue [will return next](crate::RxQueue::look_ahead). They are only hints, and are
/// never dereferenced.
#[derive(Debug)]
pub struct Lookahead {
    addresses: [usize; BURST],
    len: usize,
}

impl Lookahead {
    /// A value without frames.
    pub const EMPTY: Self = Self { addresses: [0; BURST], len: 0 };

    /// Prefetches the start of the frame at `index` of the next burst, if there is one.
    #[inline]
    pub fn prefetch(&self, index: usize) {
        let Some(&address) = self.addresses.get(index).filter(|_| index < self.len) else { return };
        prefetch_to_write(without_provenance(address));
    }

    #[inline]
    pub(crate) const fn clear(&mut self) {
        self.len = 0;
    }

    /// Replaces the frames.
    #[inline]
    pub(super) fn set(&mut self, frames: impl ExactSizeIterator<Item = *const u8>) {
        self.len = frames.len();
        for (address, frame) in self.addresses.iter_mut().zip(frames) {
            *address = frame.addr();
        }
    }
}
