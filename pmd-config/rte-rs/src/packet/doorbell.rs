//! A ring that signals, without a system call, that frames are waiting in a packet socket.
//!
//! The ring is a `PACKET_RX_RING` whose slots are too short for any frame. With `PACKET_COPY_THRESH` the kernel then
//! queues each frame on the socket, whole and in order, and records only its length in a slot. Slots that hold frames
//! would need 64 KiB each for super-frames. Also, Linux 6.1 and other versions permanently stop filling such a ring
//! after one frame that no virtio header can describe.

use super::socket::Socket;
use crate::errno::Errno;
use libc::{SOL_PACKET, tpacket2_hdr};
use std::mem::offset_of;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// Maximum number of pending frames.
const SLOTS: u32 = 1024;
/// The shortest slot that the kernel accepts. Frame data would begin at byte 76.
const SLOT_LEN: u32 = 64;
/// Ring size in bytes: one block, and a multiple of every page size.
const RING_LEN: u32 = SLOTS * SLOT_LEN;

const STATUS: usize = offset_of!(tpacket2_hdr, tp_status);
const LEN: usize = offset_of!(tpacket2_hdr, tp_len);
const SECONDS: usize = offset_of!(tpacket2_hdr, tp_sec);
const NANOSECONDS: usize = offset_of!(tpacket2_hdr, tp_nsec);

/// The content of a ring slot.
#[derive(Clone, Copy, Debug)]
pub(super) struct Arrival {
    /// Length of the frame in bytes.
    pub(super) len: usize,
    /// Whether the frame waits in the socket. Otherwise the socket's buffer was full.
    pub(super) is_queued: bool,
}

/// The mapped ring. One thread takes its arrivals, and any may look at it.
#[derive(Debug)]
pub(super) struct Doorbell {
    slots: NonNull<tpacket2_hdr>,
    next: AtomicU32,
}

// SAFETY: this value owns the mapping, which is not tied to a thread.
unsafe impl Send for Doorbell {}
// SAFETY: every access to the mapping is atomic.
unsafe impl Sync for Doorbell {}

impl Doorbell {
    /// Creates and maps the ring of a socket that is not bound yet.
    pub(super) fn attach(socket: &Socket) -> Result<Self, Errno> {
        let version = libc::tpacket_versions::TPACKET_V2 as libc::c_int;
        socket.set(SOL_PACKET, libc::PACKET_VERSION, &version)?;
        socket.set(SOL_PACKET, libc::PACKET_COPY_THRESH, &1)?;
        let shape = libc::tpacket_req {
            tp_block_size: RING_LEN,
            tp_block_nr: 1,
            tp_frame_size: SLOT_LEN,
            tp_frame_nr: SLOTS,
        };
        socket.set(SOL_PACKET, libc::PACKET_RX_RING, &shape)?;
        let (anywhere, access) = (std::ptr::null_mut(), libc::PROT_READ | libc::PROT_WRITE);
        // SAFETY: creates a new mapping at an address chosen by the kernel, so no existing memory is affected.
        let map = unsafe {
            libc::mmap(anywhere, RING_LEN as usize, access, libc::MAP_SHARED, socket.as_raw(), 0)
        };
        let slots = NonNull::new(map).filter(|_| map != libc::MAP_FAILED);
        Ok(Self { slots: slots.ok_or_else(Errno::last_os_error)?.cast(), next: 0.into() })
    }

    /// The word at offset `FIELD` of the slot that comes `later` places after the oldest.
    #[inline]
    fn word<const FIELD: usize>(&self, later: u32) -> &AtomicU32 {
        let slot = (self.next.load(Ordering::Relaxed) + later) % SLOTS;
        let word = self.slots.as_ptr().wrapping_byte_add((slot * SLOT_LEN) as usize + FIELD);
        // SAFETY: the slot is mapped while `self` lives, and `FIELD` is the offset of an aligned 32-bit field of its
        // header, which the kernel writes as one word.
        unsafe { AtomicU32::from_ptr(word.cast()) }
    }

    #[inline]
    fn status(&self, later: u32) -> u32 {
        self.word::<STATUS>(later).load(Ordering::Acquire)
    }

    /// Whether an arrival is pending.
    #[inline]
    pub(super) fn has_pending(&self) -> bool {
        self.status(0) & libc::TP_STATUS_USER != 0
    }

    /// Whether more than a quarter of the ring is pending.
    pub(super) fn has_backlog(&self) -> bool {
        self.status(SLOTS / 4) & libc::TP_STATUS_USER != 0
    }

    /// The time of the oldest arrival, which must be pending, by the system's clock.
    pub(super) fn arrival_time(&self) -> Duration {
        Duration::from_secs(self.word::<SECONDS>(0).load(Ordering::Relaxed).into())
            + Duration::from_nanos(self.word::<NANOSECONDS>(0).load(Ordering::Relaxed).into())
    }

    /// The length in every slot, pending or not: 0 in one that was never used.
    pub(super) fn recent_lengths(&self) -> impl ExactSizeIterator<Item = usize> {
        (0..SLOTS).map(|later| self.word::<LEN>(later).load(Ordering::Relaxed) as usize)
    }

    /// Returns the oldest arrival and hands its slot back to the kernel.
    pub(super) fn take(&self) -> Option<Arrival> {
        let status = self.status(0);
        if status & libc::TP_STATUS_USER == 0 {
            return None;
        }
        let len = self.word::<LEN>(0).load(Ordering::Relaxed) as usize;
        self.word::<STATUS>(0).store(libc::TP_STATUS_KERNEL, Ordering::Release);
        self.next.store((self.next.load(Ordering::Relaxed) + 1) % SLOTS, Ordering::Relaxed);
        Some(Arrival { len, is_queued: status & libc::TP_STATUS_COPY != 0 })
    }
}

impl Drop for Doorbell {
    fn drop(&mut self) {
        // SAFETY: this is the mapping that `attach` made, and nothing refers to it after this.
        unsafe { libc::munmap(self.slots.as_ptr().cast(), RING_LEN as usize) };
    }
}
