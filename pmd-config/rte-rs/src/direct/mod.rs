//! Links whose frames are read and written in place in shared memory, without mbufs, pool or EAL. They serve the load
//! generator, which has to be faster than any driver.
//!
//! Every descriptor is bounds-checked. The peer is trusted not to touch a buffer that this side owns, and not to offer
//! one twice.

mod memif;
#[cfg(test)]
mod tests;
mod virtio;

use std::arch::asm;
use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
use std::mem::MaybeUninit;
use std::ops::Deref;

pub use memif::MemifServer;
pub use virtio::{Kick, VirtioDriver, VirtioLayout, VirtqueueAddresses};

/// The most frames that a [`Writer`] or [`Reader`] is given at once.
pub const BATCH: usize = 128;

const CACHE_LINE: usize = 64;

/// Callback that writes a frame into each buffer and truncates the slice to the frame's length.
pub type Writer<'a> = &'a mut dyn FnMut(&mut [&mut [u8]]);
/// Callback that inspects a batch of received frames.
pub type Reader<'a> = &'a mut dyn FnMut(&[&[u8]]);

/// One end of a link.
pub trait Port: Send + std::fmt::Debug {
    /// Sends as many frames as fit, up to `most`, and returns their number. Each buffer has `room` bytes and is not
    /// cleared.
    fn send(&mut self, most: usize, room: u16, write: Writer<'_>) -> usize;

    /// Receives up to a batch from each queue, and returns the number of frames.
    fn receive(&mut self, read: Reader<'_>) -> usize;

    /// The rings behind this port, if it is a memif server with a client.
    fn memif_server(&mut self) -> Option<&mut MemifServer> {
        None
    }
}

/// Uninitialized storage for a batch of slices.
struct Batch<T>([MaybeUninit<T>; BATCH]);

impl<T> Batch<T> {
    const EMPTY: Self = Self([const { MaybeUninit::uninit() }; BATCH]);

    /// Collects `item(0)`, `item(1)` and so on, up to `most` items or the first `None`.
    #[inline]
    fn gather(&mut self, most: usize, mut item: impl FnMut(usize) -> Option<T>) -> &mut [T] {
        let mut count = 0;
        while count < most.min(BATCH)
            && let Some(item) = item(count)
        {
            self.0[count].write(item);
            count += 1;
        }
        // SAFETY: the loop above initialized the first `count` items.
        unsafe { self.0[..count].assume_init_mut() }
    }
}

/// Whether to prefetch for reading or for writing. The prefetched bytes were last accessed by another core.
#[derive(Clone, Copy, Debug)]
pub enum Access {
    /// Access by a [`Reader`].
    Read,
    /// Access by a [`Writer`].
    Write,
}

#[expect(clippy::inline_always, reason = "once for each frame")]
impl Access {
    /// Prefetch distance in frames: about the number of cache misses that a core can have outstanding. Prefetching a
    /// whole batch is slower.
    const AHEAD: usize = 24;
    /// Distance in frames of a second prefetch, because a processor may drop the first.
    const AGAIN: usize = 10;

    /// Prefetches the headers of a later frame. A port prefetches only the first few frames; readers and writers call
    /// this at each `index`, so that their work overlaps the memory latency.
    #[inline(always)]
    pub fn look_ahead(self, batch: &[impl Deref<Target = [u8]>], index: usize) {
        if let Some(bytes) = batch.get(index + Self::AGAIN) {
            self.fetch(bytes);
        }
        if let Some(bytes) = batch.get(index + Self::AHEAD) {
            self.fetch(bytes);
        }
    }

    #[inline]
    fn begin(self, batch: &[impl Deref<Target = [u8]>]) {
        for bytes in &batch[..batch.len().min(Self::AHEAD)] {
            self.fetch(bytes);
        }
    }

    /// Prefetches the cache lines of up to the first 128 bytes.
    #[inline(always)]
    pub fn fetch(self, bytes: &[u8]) {
        let line = |offset| match self {
            Self::Read => prefetch(bytes.as_ptr().wrapping_add(offset)),
            Self::Write => prefetch_to_write(bytes.as_ptr().wrapping_add(offset)),
        };
        line(0);
        // VLAN tags and tunnel headers can shift a frame from the start of its cache line, so it may span more lines.
        let end = bytes.as_ptr().addr() % CACHE_LINE + bytes.len().min(2 * CACHE_LINE);
        if end > CACHE_LINE {
            line(CACHE_LINE);
            if end > 2 * CACHE_LINE {
                line(2 * CACHE_LINE);
            }
        }
    }
}

#[inline]
fn prefetch(address: *const u8) {
    // SAFETY: a prefetch never faults, and every x86-64 CPU has `prefetcht0`.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(address.cast()) }
}

/// Prefetches a cache line for exclusive ownership; a plain prefetch would only share it with the other core.
#[inline]
fn prefetch_to_write(address: *const u8) {
    // SAFETY: a prefetch never faults, and SSE 4.2 processors that lack `prefetchw` ignore it.
    unsafe {
        asm!("prefetchw [{}]", in(reg) address.addr(), options(nomem, nostack, preserves_flags));
    }
}
