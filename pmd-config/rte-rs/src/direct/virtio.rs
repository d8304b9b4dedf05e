//! The driver's end of a virtio network device: one pair of split virtqueues (Virtio 1.2, 2.7 and
//! 5.1), without offloads. Each descriptor keeps one buffer, which holds a whole frame.

#[cfg(test)]
mod tests;

use std::fs::File;
use std::ptr::NonNull;
use std::slice;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release, SeqCst};
use std::sync::atomic::{AtomicU16, AtomicU32, AtomicU64, fence};
use std::{fmt, io};

use super::{Access, BATCH, Batch, CACHE_LINE, Port, Reader, Writer};
use crate::SharedMemory;

const SLOTS: usize = VirtioLayout::SLOTS as usize;
/// Length of `virtio_net_hdr`, which is all zeros in transmitted frames.
const HEADER_LEN: u32 = 12;
const DESCRIPTOR_WRITE: u16 = 2;
/// Flag of the available and used rings: the ring's writer polls the other ring and needs no notification.
const NO_NOTIFY: u16 = 1;

#[repr(C)]
struct Descriptor {
    address: AtomicU64,
    len: AtomicU32,
    flags: AtomicU16,
    _next: AtomicU16,
}

#[repr(C)]
struct Used {
    id: AtomicU32,
    len: AtomicU32,
}

#[repr(C, align(64))]
struct Ring<T> {
    flags: AtomicU16,
    index: AtomicU16,
    entries: [T; SLOTS],
}

impl<T> Ring<T> {
    #[inline]
    fn entry(&self, position: u16, ahead: usize) -> &T {
        &self.entries[(usize::from(position) + ahead) % SLOTS]
    }
}

/// The start of a queue's memory; its buffers follow.
#[repr(C)]
struct Rings {
    descriptors: [Descriptor; SLOTS],
    available: Ring<AtomicU16>,
    used: Ring<Used>,
}

/// Location of a virtqueue. The addresses are virtual addresses of this process, and also serve as guest physical
/// addresses.
#[derive(Debug)]
pub struct VirtqueueAddresses {
    /// The memory of the rings and buffers.
    pub file: File,
    /// Length of `file` in bytes.
    pub len: u64,
    /// The descriptor table, which is at the start of that memory.
    pub descriptors: u64,
    /// The available ring.
    pub available: u64,
    /// The used ring.
    pub used: u64,
}

/// The virtqueue addresses to send to the device: the receive queue, then the transmit queue.
#[derive(Debug)]
pub struct VirtioLayout(pub [VirtqueueAddresses; 2]);

impl VirtioLayout {
    /// Number of descriptors per virtqueue: the maximum that QEMU supports.
    pub const SLOTS: u16 = 1024;
}

/// Callback that notifies the virtio device of new buffers when it is not polling the queue.
pub struct Kick(pub Box<dyn Fn() + Send>);

impl fmt::Debug for Kick {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Kick")
    }
}

#[derive(Debug)]
struct Queue {
    memory: SharedMemory,
    kick: Kick,
    /// Maximum frame length in bytes.
    room: u16,
    /// Distance between consecutive buffers in bytes.
    stride: usize,
    next_available: u16,
    next_used: u16,
}

impl Queue {
    fn new(room: u16, flags: u16, kick: Kick) -> io::Result<(Self, VirtqueueAddresses)> {
        // The virtio header gets its own cache line before the frame. An odd number of lines spreads the buffers over
        // the cache sets.
        let stride = ((1 + usize::from(room).div_ceil(CACHE_LINE)) | 1) * CACHE_LINE;
        let len = (size_of::<Rings>() + SLOTS * stride).next_multiple_of(4096);
        let (memory, file) = SharedMemory::create(c"virtio", len)?;
        let queue = Self { memory, kick, room, stride, next_available: 0, next_used: 0 };
        let rings = queue.rings();
        rings.available.flags.store(NO_NOTIFY, Relaxed);
        for (id, descriptor) in (0..).zip(&rings.descriptors) {
            let header = queue.frame(id).addr().get() as u64 - u64::from(HEADER_LEN);
            descriptor.address.store(header, Relaxed);
            descriptor.len.store(HEADER_LEN + u32::from(room), Relaxed);
            descriptor.flags.store(flags, Relaxed);
            rings.available.entry(id, 0).store(id, Relaxed);
            rings.used.entry(id, 0).id.store(id.into(), Relaxed);
        }
        let addresses = VirtqueueAddresses {
            file,
            len: len as u64,
            descriptors: (&raw const rings.descriptors).addr() as u64,
            available: (&raw const rings.available).addr() as u64,
            used: (&raw const rings.used).addr() as u64,
        };
        Ok((queue, addresses))
    }

    #[inline]
    fn rings(&self) -> &Rings {
        // SAFETY: `new` allocated a `Rings` at the page-aligned start of the memory, and `Rings` consists of atomics
        // only.
        unsafe { self.memory.base().cast().as_ref() }
    }

    /// Returns the start of the frame area of buffer `id`, which is `room` bytes long.
    #[inline]
    fn frame(&self, id: u16) -> NonNull<u8> {
        let offset = size_of::<Rings>() + usize::from(id) % SLOTS * self.stride + CACHE_LINE;
        // SAFETY: `new` made room for `SLOTS` buffers behind the rings.
        unsafe { self.memory.base().add(offset) }
    }

    /// Returns the number of buffers that the device has returned, up to a batch.
    #[inline]
    fn ready(&self) -> usize {
        usize::from(self.rings().used.index.load(Acquire).wrapping_sub(self.next_used)).min(BATCH)
    }

    /// Returns the ID of the returned buffer at `index`, and the number of bytes that the device wrote.
    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "below the number of slots")]
    fn used(&self, index: usize) -> (u16, u32) {
        let Used { id, len } = self.rings().used.entry(self.next_used, index);
        (id.load(Relaxed) as u16 % VirtioLayout::SLOTS, len.load(Relaxed))
    }

    /// Moves the first `count` used buffers back to the available ring.
    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "at most a batch")]
    fn offer(&mut self, count: usize) {
        for index in 0..count {
            let entry = self.rings().available.entry(self.next_available, index);
            entry.store(self.used(index).0, Relaxed);
        }
        self.next_used = self.next_used.wrapping_add(count as u16);
        self.publish(count as u16);
    }

    #[inline]
    fn publish(&mut self, count: u16) {
        self.next_available = self.next_available.wrapping_add(count);
        self.rings().available.index.store(self.next_available, Release);
        // With this fence, a device that stops polling either sees the new index or gets a kick (Virtio 1.2, 2.7.13.4).
        fence(SeqCst);
        if self.rings().used.flags.load(Relaxed) & NO_NOTIFY == 0 {
            (self.kick.0)();
        }
    }
}

/// A polling virtio-net driver: the guest's end of the link.
#[derive(Debug)]
pub struct VirtioDriver {
    receive: Queue,
    transmit: Queue,
}

impl VirtioDriver {
    /// Creates a driver with buffers for frames of `room` bytes. The kicks are for the receive queue and the transmit
    /// queue, in that order.
    pub fn new(
        room: u16,
        [to_receive, to_transmit]: [Kick; 2],
    ) -> io::Result<(Self, VirtioLayout)> {
        let (mut receive, first) = Queue::new(room, DESCRIPTOR_WRITE, to_receive)?;
        let (mut transmit, second) = Queue::new(room, 0, to_transmit)?;
        receive.publish(VirtioLayout::SLOTS);
        // The used ring serves as the free list, so it starts as if all buffers had been sent and returned.
        transmit.next_used = VirtioLayout::SLOTS.wrapping_neg();
        Ok((Self { receive, transmit }, VirtioLayout([first, second])))
    }
}

impl Port for VirtioDriver {
    #[expect(clippy::cast_possible_truncation, reason = "a frame is shorter than 64 KiB")]
    fn send(&mut self, most: usize, room: u16, write: Writer<'_>) -> usize {
        let queue = &mut self.transmit;
        let count = queue.ready().min(most);
        if count == 0 || room > queue.room {
            return 0;
        }
        let mut batch = Batch::EMPTY;
        let buffers = batch.gather(count, |index| {
            let start = queue.frame(queue.used(index).0).as_ptr();
            // SAFETY: the length is at most the buffer's `room`, and the driver owns the buffer until `offer`.
            Some(unsafe { slice::from_raw_parts_mut(start, room.into()) })
        });
        Access::Write.begin(buffers);
        write(buffers);
        for (index, frame) in buffers.iter().enumerate() {
            let descriptor = &queue.rings().descriptors[usize::from(queue.used(index).0)];
            descriptor.len.store(HEADER_LEN + frame.len() as u32, Relaxed);
        }
        queue.offer(count);
        count
    }

    fn receive(&mut self, read: Reader<'_>) -> usize {
        let queue = &mut self.receive;
        let count = queue.ready();
        if count == 0 {
            return 0;
        }
        let mut batch = Batch::EMPTY;
        let frames = batch.gather(count, |index| {
            let (id, len) = queue.used(index);
            let start = queue.frame(id).as_ptr();
            let len = len.saturating_sub(HEADER_LEN).min(queue.room.into()) as usize;
            // SAFETY: the length is at most the buffer's `room`, and the driver owns the buffer until `offer`.
            Some(unsafe { slice::from_raw_parts(start, len) })
        });
        Access::Read.begin(frames);
        read(frames);
        queue.offer(count);
        count
    }
}
