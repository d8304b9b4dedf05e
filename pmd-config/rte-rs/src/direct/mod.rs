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

/// Fetches the headers of a frame, which another core has touched last.
#[inline]
fn prefetch_frame(start: *const u8, len: usize) {
    prefetch(start);
    prefetch(start.wrapping_add(len.min(2 * CACHE_LINE)).wrapping_sub(1));
}

/// The same for a buffer that is about to be written.
#[inline]
fn prefetch_buffer(start: *const u8, len: usize) {
    prefetch_to_write(start);
    if len > CACHE_LINE {
        prefetch_to_write(start.wrapping_add(CACHE_LINE));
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
