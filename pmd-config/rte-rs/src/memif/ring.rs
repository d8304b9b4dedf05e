//! A ring in shared memory.
//!
//! Only the client moves `head`, and only the server `tail`; both count freely, modulo 2^16. The
//! slots from `tail` up to `head` are the server's: frames in a ring to the server, empty buffers
//! in a ring to the client.

use std::fs::File;
use std::io::Write as _;
use std::ptr::NonNull;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU16, AtomicU32, AtomicU64};

use crate::SharedMemory;
use crate::ring_index::MemifHeader;

const COOKIE: u32 = 0x03e3_1f20;
/// Ring flag: the receiver polls and needs no interrupt.
const POLLED: u16 = 1;
const HEADER_LEN: u32 = 128;
const SLOT_LEN: u32 = 16;

/// The ring header. `head` and `tail` are on separate cache lines, because different sides write them.
#[repr(C)]
struct Header {
    cookie: AtomicU32,
    flags: AtomicU16,
    head: AtomicU16,
    _padding: [AtomicU64; 7],
    tail: AtomicU16,
}

#[repr(C)]
pub(super) struct Slot {
    /// The descriptor's flags, region and length, packed in that order from the lowest bit.
    word: AtomicU64,
    offset: AtomicU32,
    _metadata: AtomicU32,
}

impl Slot {
    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "fields of the word")]
    pub(super) fn get(&self) -> Descriptor {
        let (word, offset) = (self.word.load(Relaxed), self.offset.load(Relaxed));
        Descriptor {
            flags: word as u16,
            region: (word >> 16) as u16,
            len: (word >> 32) as u32,
            offset,
        }
    }

    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "fields of the word")]
    pub(super) fn flags_and_len(&self) -> (u16, u32) {
        let word = self.word.load(Relaxed);
        (word as u16, (word >> 32) as u32)
    }

    #[inline]
    pub(super) fn set(&self, descriptor: Descriptor) {
        self.word.store(word(descriptor), Relaxed);
        self.offset.store(descriptor.offset, Relaxed);
    }
}

const _: () = assert!(std::mem::offset_of!(Header, tail) == 64);
const _: () = assert!(size_of::<Slot>() == SLOT_LEN as usize && cfg!(target_endian = "little"));

/// A copy of a slot. Untrusted: the peer may have written any values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Descriptor {
    /// [`Descriptor::NEXT`] or 0.
    pub flags: u16,
    /// The region of the buffer.
    pub region: u16,
    /// Data length in bytes, or the capacity of an empty buffer.
    pub len: u32,
    /// Offset in bytes from the start of the region.
    pub offset: u32,
}

impl Descriptor {
    /// Flag: the frame continues in the next slot.
    pub const NEXT: u16 = 1;
}

/// A ring, which keeps its region mapped.
#[derive(Debug)]
pub struct Ring {
    start: NonNull<u8>,
    mask: u16,
    event: File,
    _region: Arc<SharedMemory>,
}

// SAFETY: the pointer is into `_region`, which is not tied to a thread.
unsafe impl Send for Ring {}
// SAFETY: every access to the ring's memory is atomic.
unsafe impl Sync for Ring {}

impl Ring {
    /// Log2 of the maximum number of slots, as in VPP and DPDK.
    pub const LOG2_SLOTS_MAX: u8 = 14;

    /// Returns the size of a ring in bytes. `log2_slots` must be at most `LOG2_SLOTS_MAX`.
    pub(super) const fn len_of(log2_slots: u8) -> u32 {
        HEADER_LEN + (SLOT_LEN << log2_slots)
    }

    /// Returns `None` if the ring is too large, misaligned, or not inside the region.
    pub(super) fn new(
        region: &Arc<SharedMemory>,
        offset: u32,
        log2_slots: u8,
        event: File,
    ) -> Option<Self> {
        if log2_slots > Self::LOG2_SLOTS_MAX || !offset.is_multiple_of(SLOT_LEN) {
            return None;
        }
        let start = region.at(offset, Self::len_of(log2_slots))?;
        Some(Self { start, mask: (1 << log2_slots) - 1, event, _region: Arc::clone(region) })
    }

    #[inline]
    fn header(&self) -> &Header {
        // SAFETY: `new` checked bounds and alignment, and a header has only atomics.
        unsafe { self.start.cast().as_ref() }
    }

    /// Returns the address of the slot at `position`, which is taken modulo the ring size.
    #[inline]
    pub const fn address(&self, position: u16) -> NonNull<u8> {
        let offset = HEADER_LEN as usize + (position & self.mask) as usize * SLOT_LEN as usize;
        // SAFETY: `new` checked that `mask + 1` slots are inside the region.
        unsafe { self.start.add(offset) }
    }

    #[inline]
    fn slot(&self, position: u16) -> &Slot {
        // SAFETY: `new` checked bounds and alignment, and a slot has only atomics.
        unsafe { self.address(position).cast().as_ref() }
    }

    /// Returns all slots, for loops that need no index mask.
    #[inline]
    pub(super) fn all(&self) -> &[Slot] {
        // SAFETY: `new` checked bounds and alignment of all slots, and a slot has only atomics.
        unsafe { std::slice::from_raw_parts(self.address(0).cast().as_ptr(), self.slots().into()) }
    }

    /// Returns the number of slots, a power of two.
    #[inline]
    pub const fn slots(&self) -> u16 {
        self.mask + 1
    }

    /// The client's position.
    #[inline]
    pub fn head(&self) -> &AtomicU16 {
        &self.header().head
    }

    /// The server's position.
    #[inline]
    pub fn tail(&self) -> &AtomicU16 {
        &self.header().tail
    }

    /// Reads a slot.
    #[inline]
    pub fn get(&self, position: u16) -> Descriptor {
        self.slot(position).get()
    }

    /// Writes a slot.
    #[inline]
    pub fn set(&self, position: u16, descriptor: Descriptor) {
        self.slot(position).set(descriptor);
    }

    /// Writes a slot's flags, region and length, but not its offset.
    #[inline]
    pub fn set_keeping_offset(&self, position: u16, descriptor: Descriptor) {
        self.slot(position).word.store(word(descriptor), Relaxed);
    }

    /// Wakes the receiver with a system call, unless it polls. The sender calls this after advancing its position.
    #[inline]
    pub fn notify(&self) {
        if self.header().flags.load(Relaxed) & POLLED == 0 {
            // The write fails only if the `eventfd` counter is full, and then the receiver is already signalled.
            let _ = (&self.event).write(&1_u64.to_ne_bytes());
        }
    }

    pub(super) const fn event(&self) -> &File {
        &self.event
    }

    pub(super) fn set_polled(&self) {
        self.header().flags.store(POLLED, Relaxed);
    }

    pub(super) fn set_cookie(&self) {
        self.header().cookie.store(COOKIE, Relaxed);
    }

    pub(super) fn has_cookie(&self) -> bool {
        self.header().cookie.load(Relaxed) == COOKIE
    }
}

impl MemifHeader for Ring {
    type Index = AtomicU16;

    #[inline]
    fn head(&self) -> &AtomicU16 {
        self.head()
    }

    #[inline]
    fn tail(&self) -> &AtomicU16 {
        self.tail()
    }

    #[inline]
    fn slots(&self) -> u16 {
        self.slots()
    }

    #[inline]
    fn notify(&self) {
        self.notify();
    }
}

#[inline]
fn word(Descriptor { flags, region, len, .. }: Descriptor) -> u64 {
    u64::from(flags) | u64::from(region) << 16 | u64::from(len) << 32
}
