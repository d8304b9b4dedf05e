//! A ring that signals, without a system call, that frames are waiting in a packet socket.
//!
//! The ring is a `PACKET_RX_RING` whose slots are too short for any frame. With `PACKET_COPY_THRESH` the kernel then
//! queues each frame on the socket, whole and in order, and records only its length in a slot. Slots that hold frames
//! would need 64 KiB each for super-frames. Also, Linux 6.1 and other versions permanently stop filling such a ring
//! after one frame that no virtio header can describe.

use super::socket::Socket;
use crate::errno::Errno;
use libc::{SOL_PACKET, tpacket2_hdr};
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU32, Ordering};

/// Maximum number of pending frames.
const SLOTS: u32 = 1024;
/// The shortest slot that the kernel accepts. Frame data would begin at byte 76.
const SLOT_LEN: u32 = 64;
/// Ring size in bytes: one block, and a multiple of every page size.
const RING_LEN: u32 = SLOTS * SLOT_LEN;

/// The content of a ring slot.
#[derive(Clone, Copy, Debug)]
pub(super) enum Arrival {
    /// A frame of this length waits in the socket.
    Queued { len: usize },
    /// The socket's buffer was full.
    Dropped,
}

/// The mapped ring.
#[derive(Debug)]
pub(super) struct Doorbell {
    slots: NonNull<tpacket2_hdr>,
    next: u32,
}

// SAFETY: this value owns the mapping, which is not tied to a thread.
unsafe impl Send for Doorbell {}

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
        Ok(Self { slots: slots.ok_or_else(Errno::last_os_error)?.cast(), next: 0 })
    }

    #[inline]
    fn slot(&self) -> *mut tpacket2_hdr {
        self.slots.as_ptr().wrapping_byte_add((self.next * SLOT_LEN) as usize)
    }

    #[inline]
    fn status(&self) -> &AtomicU32 {
        // SAFETY: the slot is mapped while `self` lives. It is aligned and begins with its status,
        // which the kernel reads and writes as one word.
        unsafe { AtomicU32::from_ptr(self.slot().cast()) }
    }

    /// Whether an arrival is pending.
    #[inline]
    pub(super) fn has_pending(&self) -> bool {
        self.status().load(Ordering::Acquire) & libc::TP_STATUS_USER != 0
    }

    /// Returns the oldest arrival and hands its slot back to the kernel.
    pub(super) fn take(&mut self) -> Option<Arrival> {
        if !self.has_pending() {
            return None;
        }
        // SAFETY: the slot is mapped, and the kernel leaves it alone until its status is reset.
        let header = unsafe { self.slot().read() };
        self.status().store(libc::TP_STATUS_KERNEL, Ordering::Release);
        self.next = (self.next + 1) % SLOTS;
        Some(match header.tp_status & libc::TP_STATUS_COPY {
            0 => Arrival::Dropped,
            _ => Arrival::Queued { len: header.tp_len as usize },
        })
    }
}

impl Drop for Doorbell {
    fn drop(&mut self) {
        // SAFETY: this is the mapping that `attach` made, and nothing refers to it after this.
        unsafe { libc::munmap(self.slots.as_ptr().cast(), RING_LEN as usize) };
    }
}
