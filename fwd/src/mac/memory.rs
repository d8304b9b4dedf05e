//! The memory of a MAC table: zeroed cache lines, aligned so that the kernel can back them with huge pages. With 4-KiB
//! pages nearly every random lookup walks the page table; with 2-MiB pages hardly any does.
#![allow(unsafe_code, reason = "pages straight from the kernel and the index by mask need it")]

#[cfg(not(any(loom, miri)))]
pub(super) use mapped::{Buckets, Lines};
#[cfg(any(loom, miri))]
pub(super) use plain::{Buckets, Lines};

/// Memory from `mmap`. Miri and loom use the `plain` module instead.
#[cfg(not(any(loom, miri)))]
mod mapped {
    use std::marker::PhantomData;
    use std::ptr::{self, NonNull};

    use super::super::bucket::Bucket;

    const HUGE_PAGE: usize = 2 << 20;

    /// A power-of-two number of buckets.
    #[derive(Debug)]
    pub(in super::super) struct Buckets {
        first: NonNull<Bucket>,
        /// The index mask: the number of buckets minus one.
        mask: u64,
        /// The whole mapping, which is longer than the buckets so that they can start at a huge page boundary.
        mapping: NonNull<libc::c_void>,
        mapping_len: usize,
    }

    // SAFETY: a `Buckets` owns its memory like a box of a slice, and a bucket is made of atomics.
    unsafe impl Send for Buckets {}
    // SAFETY: buckets consist of atomics, so shared access cannot race.
    unsafe impl Sync for Buckets {}

    impl Buckets {
        /// 2^`log2` empty buckets, or `None` if there is no memory for them.
        ///
        /// Fresh pages are zero and are mapped on first touch, so this takes no time. They are huge only if `madvise`
        /// precedes the first touch, which rules out an allocator that zeroes by writing.
        pub(in super::super) fn new(log2: u32) -> Option<Self> {
            let length = size_of::<Bucket>().checked_mul(1_usize.checked_shl(log2)?)?;
            let mapping_len = length.checked_add(HUGE_PAGE)?;
            let access = libc::PROT_READ | libc::PROT_WRITE;
            let kind = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
            // SAFETY: an anonymous mapping at an address chosen by the kernel affects no existing memory.
            let start = unsafe { libc::mmap(ptr::null_mut(), mapping_len, access, kind, -1, 0) };
            if start == libc::MAP_FAILED {
                return None;
            }
            let mapping = NonNull::new(start)?;
            let slack = start.align_offset(HUGE_PAGE).min(HUGE_PAGE);
            let memory = start.wrapping_byte_add(slack);
            // SAFETY: `length` bytes from here lie in the mapping, which has a huge page to spare. The advice changes
            // no content; if the kernel refuses, the pages stay small.
            unsafe { libc::madvise(memory, length, libc::MADV_HUGEPAGE) };
            // All-zero bytes are valid buckets: eight atomic integers of value 0.
            let first = NonNull::new(memory.cast::<Bucket>())?;
            Some(Self { first, mask: (1 << log2) - 1, mapping, mapping_len })
        }

        #[inline]
        pub(in super::super) fn lines(&self) -> Lines<'_> {
            Lines { first: self.first, mask: self.mask, buckets: PhantomData }
        }
    }

    /// A borrowed view of the buckets: a pointer and a mask, which a loop can keep in registers.
    #[derive(Clone, Copy, Debug)]
    pub(in super::super) struct Lines<'b> {
        first: NonNull<Bucket>,
        mask: u64,
        buckets: PhantomData<&'b Buckets>,
    }

    impl<'b> Lines<'b> {
        /// Returns the bucket selected by the low bits of `index`.
        #[inline(always)]
        #[expect(clippy::inline_always, reason = "one add on the lookup path")]
        pub(in super::super) fn get(self, index: u64) -> &'b Bucket {
            #[expect(clippy::cast_possible_truncation, reason = "masked to the bucket count")]
            let index = (index & self.mask) as usize;
            // SAFETY: index <= mask, and mask + 1 buckets were mapped.
            let bucket = unsafe { self.first.add(index) };
            // SAFETY: in bounds and initialised (see `new`); only ever accessed through shared
            // references to atomics while the buckets are borrowed.
            unsafe { bucket.as_ref() }
        }
    }

    impl Drop for Buckets {
        fn drop(&mut self) {
            // SAFETY: mapped in `new` with this length; buckets have no destructor, and no borrow of them remains.
            unsafe { libc::munmap(self.mapping.as_ptr(), self.mapping_len) };
        }
    }
}

#[cfg(any(loom, miri))]
mod plain {
    use super::super::bucket::Bucket;

    /// A power-of-two number of buckets.
    #[derive(Debug)]
    pub(in super::super) struct Buckets(Box<[Bucket]>);

    impl Buckets {
        /// Allocates 2^`log2` empty buckets, or only four under loom, which tracks every atomic. The entry layout still
        /// follows `log2`, so keys in a loom test must differ in their remainders.
        pub(in super::super) fn new(log2: u32) -> Option<Self> {
            let count = if cfg!(loom) { 4 } else { 1_usize.checked_shl(log2)? };
            Some(Self((0..count).map(|_| Bucket::empty()).collect()))
        }

        pub(in super::super) fn lines(&self) -> Lines<'_> {
            Lines(&self.0)
        }
    }

    /// A borrowed view of the buckets.
    #[derive(Clone, Copy, Debug)]
    pub(in super::super) struct Lines<'b>(&'b [Bucket]);

    impl<'b> Lines<'b> {
        /// Returns the bucket selected by the low bits of `index`.
        #[expect(clippy::cast_possible_truncation, reason = "masked to the bucket count")]
        pub(in super::super) fn get(self, index: u64) -> &'b Bucket {
            &self.0[index as usize & (self.0.len() - 1)]
        }
    }
}
