//! Links whose frames are written and read where they lie, in shared memory: no mbufs, no pool and
//! no EAL. For a generator, which has to be faster than any driver.
//!
//! Every descriptor is checked against its memory. The peer is trusted to leave a buffer alone
//! while it is this side's, and not to offer one twice.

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

/// Writes a frame into each buffer, and shortens the buffer to it.
pub type Writer<'a> = &'a mut dyn FnMut(&mut [&mut [u8]]);
/// Looks at frames.
pub type Reader<'a> = &'a mut dyn FnMut(&[&[u8]]);

/// One end of a link.
pub trait Port: Send + std::fmt::Debug {
    /// Sends as many frames as there is room for, up to `most`, and returns their number. Each
    /// buffer has `room` bytes, with whatever was in them before.
    fn send(&mut self, most: usize, room: u16, write: Writer<'_>) -> usize;

    /// Receives up to a batch from each queue, and returns the number of frames.
    fn receive(&mut self, read: Reader<'_>) -> usize;
}

/// Room for a batch of slices, which costs nothing until it is filled.
struct Batch<T>([MaybeUninit<T>; BATCH]);

impl<T> Batch<T> {
    const EMPTY: Self = Self([const { MaybeUninit::uninit() }; BATCH]);

    /// The items from index 0 on, up to `most` or the first that is missing.
    #[inline]
    fn gather(&mut self, most: usize, mut item: impl FnMut(usize) -> Option<T>) -> &mut [T] {
        let mut count = 0;
        while count < most.min(BATCH)
            && let Some(item) = item(count)
        {
            self.0[count].write(item);
            count += 1;
        }
        // SAFETY: so many were just written.
        unsafe { self.0[..count].assume_init_mut() }
    }
}

/// What is about to be done with bytes that another core has touched last.
#[derive(Clone, Copy, Debug)]
pub enum Access {
    /// By a [`Reader`].
    Read,
    /// By a [`Writer`].
    Write,
}

#[expect(clippy::inline_always, reason = "once for each frame")]
impl Access {
    /// About as many as a core can wait for at once. Asking for a whole batch is slower.
    const AHEAD: usize = 24;
    /// A processor may drop a prefetch, so each is repeated.
    const AGAIN: usize = 10;

    /// Fetches the headers of a later frame. A port fetches only those of the first few; readers and
    /// writers call this as they come to each `index`, so that their work overlaps the wait.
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

    #[inline(always)]
    fn fetch(self, bytes: &[u8]) {
        let line = |offset| match self {
            Self::Read => prefetch(bytes.as_ptr().wrapping_add(offset)),
            Self::Write => prefetch_to_write(bytes.as_ptr().wrapping_add(offset)),
        };
        line(0);
        // Tags and tunnel headers move a frame off the start of its line.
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
    // SAFETY: a prefetch never faults, and every x86-64 has this one.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(address.cast()) }
}

/// Takes the line from the other core at once; a plain prefetch would only share it.
#[inline]
fn prefetch_to_write(address: *const u8) {
    // SAFETY: a prefetch never faults, and processors with SSE 4.2 that lack this one ignore it.
    unsafe {
        asm!("prefetchw [{}]", in(reg) address.addr(), options(nomem, nostack, preserves_flags));
    }
}
