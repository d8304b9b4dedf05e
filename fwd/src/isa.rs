//! Single instructions that Rust has no safe form of. For per-instruction-set burst code, see [`crate::mac::Isa::run`].
#![allow(unsafe_code, reason = "the time stamp counter and prefetch have no safe form")]

/// The processor's time stamp counter, read after everything before it has finished. For
/// measurements and for the clock that workers pass in.
#[cfg(all(target_arch = "x86_64", not(loom), not(miri)))]
#[inline]
pub fn time_stamp() -> u64 {
    let mut processor = 0;
    // SAFETY: every x86_64 processor that this runs on has RDTSCP; it writes to `processor` only.
    unsafe { std::arch::x86_64::__rdtscp(&raw mut processor) }
}

/// Requests the cache line before a frame, and the frame's first line, for writing. Stores retire in order, so tunnel
/// headers would otherwise wait for one miss after the other.
#[inline]
pub(crate) fn prefetch_header_room(frame: &[u8]) {
    #[cfg(all(target_arch = "x86_64", not(loom), not(miri)))]
    // SAFETY: a prefetch is a hint that neither faults nor changes memory. Processors without PREFETCHW execute it as a
    // NOP.
    unsafe {
        std::arch::asm!(
            "prefetchw [{frame} - 64]",
            "prefetchw [{frame}]",
            frame = in(reg) frame.as_ptr(),
            options(nostack, preserves_flags, readonly),
        );
    }
    #[cfg(not(all(target_arch = "x86_64", not(loom), not(miri))))]
    let _ = frame;
}

/// Like [`prefetch_header_room`], for the first cache line of any value, such as a frame that has just grown by a tag.
#[inline]
pub(crate) fn prefetch_to_write<T: ?Sized>(value: &T) {
    #[cfg(all(target_arch = "x86_64", not(loom), not(miri)))]
    // SAFETY: as in `prefetch_header_room`.
    unsafe {
        std::arch::asm!("prefetchw [{}]", in(reg) std::ptr::from_ref(value).cast::<u8>(), options(nostack, preserves_flags, readonly));
    }
    #[cfg(not(all(target_arch = "x86_64", not(loom), not(miri))))]
    let _ = value;
}

/// Memory that is still to be prefetched. It borrows nothing, since its addresses are never dereferenced.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CacheLines {
    next: *const u8,
    last: *const u8,
}

impl CacheLines {
    const LEN: usize = 64;

    #[inline]
    pub(crate) fn of(bytes: &[u8]) -> Option<Self> {
        Some(Self { next: bytes.as_ptr(), last: bytes.last()? })
    }

    /// Prefetches the next line. Past the end it repeats the last one, which is cheaper than a branch.
    #[inline]
    pub(crate) fn prefetch_one(&mut self) {
        crate::mac::prefetch(self.next.min(self.last));
        self.next = self.next.wrapping_add(Self::LEN);
    }

    #[inline]
    pub(crate) fn prefetch_rest(mut self) {
        while self.next <= self.last {
            self.prefetch_one();
        }
    }
}
