//! Buffers to and from a pool by their addresses alone, as the vector drivers of NICs do it.
//!
//! A buffer in a pool has one reference, one part and no successor. All else in its first cache
//! line is set when it has got a frame, and the second is never touched.

use crate::mbuf::HEADROOM;
use crate::mempool::Mempool;
use dpdk_sys::rte_mbuf;
use std::arch::x86_64::{__m128i, _MM_HINT_T0, _mm_prefetch};
use std::mem::{MaybeUninit, offset_of};
use std::os::fd::BorrowedFd;

/// Room for a buffer in a burst.
pub(super) type Place = MaybeUninit<*mut rte_mbuf>;

/// `RTE_MBUF_F_EXTERNAL` and `RTE_MBUF_F_INDIRECT`: the frame lies elsewhere.
const ATTACHED: u64 = 3 << 61;

/// The file of DPDK's memory, up to the end of a pool.
#[derive(Clone, Copy, Debug)]
pub(super) struct PoolFile {
    pub(super) file: BorrowedFd<'static>,
    pub(super) len: u32,
    base: usize,
}

impl PoolFile {
    /// `None` unless the pool lies in the first 4 GiB of one file.
    pub(super) fn of(pool: &Mempool) -> Option<Self> {
        let (mut base, mut len) = (0, 0);
        // SAFETY: the pool is never freed, and the two numbers are ours to fill in.
        let file =
            unsafe { dpdk_sys::sluice_mempool_file(pool.as_raw(), &raw mut base, &raw mut len) };
        // SAFETY: DPDK keeps the file open while any of it is in use, which the pool is for good.
        let file = (file >= 0).then(|| unsafe { BorrowedFd::borrow_raw(file) })?;
        Some(Self { file, len: u32::try_from(len).ok()?, base })
    }

    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "below `len` for all of the pool")]
    pub(super) fn offset(self, address: *const u8) -> u32 {
        address.addr().wrapping_sub(self.base) as u32
    }
}

/// Fills all of `places`, or none.
#[inline]
pub(super) fn take(pool: &Mempool, places: &mut [Place]) -> Option<()> {
    let count = u32::try_from(places.len()).ok()?;
    // SAFETY: the pool is never freed, and there are `count` places.
    let code =
        unsafe { dpdk_sys::sluice_mempool_get(pool.as_raw(), places.as_mut_ptr().cast(), count) };
    (code == 0).then_some(())
}

/// # Safety
/// Each place has a buffer that is the caller's, and [plain](is_plain) or as it was [taken](take).
#[inline]
pub(super) unsafe fn give_back(pool: &Mempool, places: &[Place]) {
    if let Ok(count @ 1..) = u32::try_from(places.len()) {
        // SAFETY: they are of this pool, and as it wants them.
        unsafe { dpdk_sys::sluice_mempool_put(pool.as_raw(), places.as_ptr().cast(), count) };
    }
}

/// Whether the whole frame lies in this buffer, which is of `pool`.
#[inline]
pub(super) fn is_plain(buffer: &rte_mbuf, pool: &Mempool) -> bool {
    buffer.pool == pool.as_raw() && buffer.nb_segs == 1 && buffer.ol_flags & ATTACHED == 0
}

/// Where an empty buffer takes its frame: pools have no private area behind the structure.
#[inline]
pub(super) const fn frame_of(buffer: *mut rte_mbuf) -> *mut u8 {
    buffer.wrapping_add(1).cast::<u8>().wrapping_add(HEADROOM as usize)
}

/// Says that a buffer has `len` bytes at [`frame_of`].
///
/// # Safety
/// The caller has [taken](take) it, and `len` is at most the pool's data room.
#[inline]
pub(super) unsafe fn set_frame(buffer: *mut rte_mbuf, len: u32) {
    // Two stores, since each takes a place in the queue behind those that wait for the peer's core.
    let store = |offset, words: [u32; 4]| {
        // SAFETY: both are 16 bytes, any of which are valid.
        let words = unsafe { std::mem::transmute::<[u32; 4], __m128i>(words) };
        // SAFETY: the buffer is the caller's alone, and has integers at these aligned offsets.
        unsafe { buffer.wrapping_byte_add(offset).cast::<__m128i>().write_volatile(words) };
    };
    // `data_off` and `refcnt`, `nb_segs` and `port`, `ol_flags`
    store(offset_of!(rte_mbuf, data_off), [u32::from(HEADROOM) | 1 << 16, 1, 0, 0]);
    // `packet_type`, `pkt_len`, `data_len` and `vlan_tci`, `hash`
    store(offset_of!(rte_mbuf, packet_type), [0, len, len, 0]);
}

/// An address in the second cache line of a frame, or in its only one.
#[inline]
pub(super) fn second_line(frame: *const u8, len: u32) -> *const u8 {
    frame.wrapping_add(len.wrapping_sub(1).min(64) as usize)
}

/// Asks for a cache line that will be read.
#[inline]
pub(super) fn prefetch(address: *const u8) {
    // SAFETY: a hint, which faults at no address.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(address.cast()) }
}

/// Takes a cache line from the peer's core in one step, where a read and a write would take two.
#[inline]
pub(super) fn prefetch_to_write(address: *const u8) {
    // SAFETY: as above. Processors that lack it take it for no operation.
    unsafe {
        std::arch::asm!("prefetchw [{}]", in(reg) address.addr(), options(nomem, nostack, preserves_flags));
    }
}
