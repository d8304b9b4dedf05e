//! Allocates and frees pool buffers without touching their metadata, as vectorized NIC drivers do.
//!
//! A free buffer has one reference, one segment and no `next`. The rest of its first cache line is set when it receives
//! a frame, and its second cache line is never touched.

use crate::mbuf::{HEADROOM, Mbuf};
use crate::mempool::Mempool;
use dpdk_sys::rte_mbuf;
use std::arch::x86_64::{__m128i, _MM_HINT_T0, _mm_prefetch};
use std::mem::{MaybeUninit, offset_of};
use std::os::fd::BorrowedFd;

/// A possibly uninitialized buffer pointer in a burst.
pub(super) type MbufSlot = MaybeUninit<*mut rte_mbuf>;

pub(super) const CACHE_LINE: usize = 64;
/// Distance from an empty buffer's metadata to its frame data. Pools have no private area after the `rte_mbuf`.
const FRAME_OFFSET: usize = size_of::<rte_mbuf>() + HEADROOM as usize;

/// `RTE_MBUF_F_EXTERNAL` and `RTE_MBUF_F_INDIRECT`: the frame data is in another buffer.
const ATTACHED: u64 = 3 << 61;

/// The file that backs DPDK's memory, from its start to the end of a pool.
#[derive(Clone, Copy, Debug)]
pub(super) struct PoolFile {
    pub(super) file: BorrowedFd<'static>,
    pub(super) len: u32,
    base: usize,
}

impl PoolFile {
    /// Returns the file of `pool`, or `None` unless the pool lies in the first 4 GiB of one file.
    pub(super) fn of(pool: &Mempool) -> Option<Self> {
        let (mut base, mut len) = (0, 0);
        // SAFETY: the pool is never freed, and `base` and `len` are valid for writes.
        let file =
            unsafe { dpdk_sys::sluice_mempool_file(pool.as_raw(), &raw mut base, &raw mut len) };
        // SAFETY: DPDK keeps the file open while any of its memory is in use, and the pool is never freed.
        let file = (file >= 0).then(|| unsafe { BorrowedFd::borrow_raw(file) })?;
        Some(Self { file, len: u32::try_from(len).ok()?, base })
    }

    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "below `len` for all of the pool")]
    pub(super) fn offset(self, address: *const u8) -> u32 {
        address.addr().wrapping_sub(self.base) as u32
    }
}

/// Allocates a buffer for every element of `bufs`, or none at all.
#[inline]
pub(super) fn alloc(pool: &Mempool, bufs: &mut [MbufSlot]) -> Option<()> {
    let count = u32::try_from(bufs.len()).ok()?;
    // SAFETY: the pool is never freed, and `bufs` has `count` elements.
    let code =
        unsafe { dpdk_sys::sluice_mempool_get(pool.as_raw(), bufs.as_mut_ptr().cast(), count) };
    (code == 0).then_some(())
}

/// # Safety
/// Each element holds a buffer that the caller owns, and that is [plain](is_plain) or unchanged since it was
/// [allocated](alloc).
#[inline]
pub(super) unsafe fn free(pool: &Mempool, bufs: &[MbufSlot]) {
    if let Ok(count @ 1..) = u32::try_from(bufs.len()) {
        // SAFETY: the caller owns the buffers, and guarantees that they belong to this pool and have one segment and no
        // attached data.
        unsafe { dpdk_sys::sluice_mempool_put(pool.as_raw(), bufs.as_ptr().cast(), count) };
    }
}

/// Whether the buffer belongs to `pool` and holds the whole frame itself.
#[inline]
pub(super) fn is_plain(buffer: &rte_mbuf, pool: &Mempool) -> bool {
    buffer.pool == pool.as_raw() && buffer.nb_segs == 1 && buffer.ol_flags & ATTACHED == 0
}

/// Returns the address of the frame data in an empty buffer.
#[inline]
pub(super) const fn frame_of(buffer: *mut rte_mbuf) -> *mut u8 {
    buffer.cast::<u8>().wrapping_add(FRAME_OFFSET)
}

/// Initializes the buffer's metadata for a frame of `len` bytes at [`frame_of`].
///
/// # Safety
/// The caller has [allocated](alloc) the buffer, and `len` is at most the pool's data room.
#[inline]
pub(super) unsafe fn set_frame(buffer: *mut rte_mbuf, len: u32) {
    // Use only two stores: each occupies a store buffer entry behind stores that wait for the peer's core.
    let store = |offset, words: [u32; 4]| {
        // SAFETY: both types are 16 bytes long, and every bit pattern is valid for both.
        let words = unsafe { std::mem::transmute::<[u32; 4], __m128i>(words) };
        // SAFETY: the caller owns the buffer exclusively, and it has only integers at these aligned offsets.
        unsafe { buffer.wrapping_byte_add(offset).cast::<__m128i>().write_volatile(words) };
    };
    // Sets `data_off`, `refcnt`, `nb_segs`, `port` and `ol_flags`.
    store(offset_of!(rte_mbuf, data_off), [u32::from(HEADROOM) | 1 << 16, 1, 0, 0]);
    // Sets `packet_type`, `pkt_len`, `data_len`, `vlan_tci` and `hash`.
    store(offset_of!(rte_mbuf, packet_type), [0, len, len, 0]);
}

impl Mbuf {
    /// Prefetches the headers of a received frame: the first cache line, which will be rewritten, and the second, into
    /// which those of a tunnel packet reach.
    #[inline]
    pub(crate) fn prefetch_headers(&self) {
        let frame = self.bytes().as_ptr();
        prefetch_to_write(frame);
        prefetch(second_line(frame, self.head().data_len.into()));
    }

    /// Prefetches what a short frame and its tunnel headers will overwrite in this empty buffer. A NIC or a memif peer
    /// has read those lines last.
    #[inline]
    pub fn prefetch_to_fill(&self) {
        let frame = frame_of(self.as_raw());
        prefetch_to_write(frame);
        prefetch_to_write(frame.wrapping_sub(CACHE_LINE));
    }
}

/// Returns an address in the frame's second cache line, or in its first if the frame fits in one line.
#[inline]
pub(super) fn second_line(frame: *const u8, len: u32) -> *const u8 {
    frame.wrapping_add((len.wrapping_sub(1) as usize).min(CACHE_LINE))
}

/// Prefetches a cache line for reading.
#[inline]
pub(super) fn prefetch(address: *const u8) {
    // SAFETY: a prefetch is a hint and never faults, whatever the address.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(address.cast()) }
}

/// Prefetches a cache line for exclusive ownership: one transfer from the peer's core, where a read and then a write
/// need two.
#[inline]
pub(super) fn prefetch_to_write(address: *const u8) {
    // SAFETY: a prefetch never faults, and processors that lack `prefetchw` treat it as a no-op.
    unsafe {
        std::arch::asm!("prefetchw [{}]", in(reg) address.addr(), options(nomem, nostack, preserves_flags));
    }
}
