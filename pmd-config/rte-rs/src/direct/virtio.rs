//! The driver's end of a virtio network device: one pair of split virtqueues (Virtio 1.2, 2.7 and
//! 5.1), without offloads. Each descriptor keeps one buffer, which holds a whole frame.

use std::fs::File;
use std::ptr::NonNull;
use std::slice;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release, SeqCst};
use std::sync::atomic::{AtomicU16, AtomicU32, AtomicU64, fence};
use std::{fmt, io};

use super::{Access, BATCH, Batch, CACHE_LINE, Port, Reader, Writer};
use crate::SharedMemory;

const SLOTS: usize = VirtioLayout::SLOTS as usize;
/// `virtio_net_hdr`. It stays all zeros in what is sent.
const HEADER_LEN: u32 = 12;
const DESCRIPTOR_WRITE: u16 = 2;
/// In the flags of either ring: its writer polls the other one.
const POLLS: u16 = 1;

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

/// Where a virtqueue is. Addresses are those of this process, and serve as the guest's physical ones too.
#[derive(Debug)]
pub struct VirtqueueAddresses {
    /// The memory of the rings and buffers.
    pub file: File,
    /// Its length in bytes.
    pub len: u64,
    /// The descriptor table, which is at the start of that memory.
    pub descriptors: u64,
    /// The available ring.
    pub available: u64,
    /// The used ring.
    pub used: u64,
}

/// What the device has to be told: the receive queue, then the transmit queue.
#[derive(Debug)]
pub struct VirtioLayout(pub [VirtqueueAddresses; 2]);

impl VirtioLayout {
    /// Descriptors of each queue: the most that QEMU offers.
    pub const SLOTS: u16 = 1024;
}

/// Wakes a device that does not poll a queue.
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
    /// The longest frame.
    room: u16,
    /// Bytes from buffer to buffer.
    stride: usize,
    next_available: u16,
    next_used: u16,
}

impl Queue {
    fn new(room: u16, flags: u16, kick: Kick) -> io::Result<(Self, VirtqueueAddresses)> {
        // The header has a line before the frame's. An odd number of lines spreads buffers over the cache's sets.
        let stride = ((1 + usize::from(room).div_ceil(CACHE_LINE)) | 1) * CACHE_LINE;
        let len = (size_of::<Rings>() + SLOTS * stride).next_multiple_of(4096);
        let (memory, file) = SharedMemory::create(c"virtio", len)?;
        let queue = Self { memory, kick, room, stride, next_available: 0, next_used: 0 };
        let rings = queue.rings();
        rings.available.flags.store(POLLS, Relaxed);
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
        // SAFETY: `new` made room for them at the start of a page, and they have only atomics.
        unsafe { self.memory.base().cast().as_ref() }
    }

    /// The start of `room` bytes.
    #[inline]
    fn frame(&self, id: u16) -> NonNull<u8> {
        let offset = size_of::<Rings>() + usize::from(id) % SLOTS * self.stride + CACHE_LINE;
        // SAFETY: `new` made room for `SLOTS` buffers behind the rings.
        unsafe { self.memory.base().add(offset) }
    }

    /// How many buffers the device has given back, up to a batch.
    #[inline]
    fn ready(&self) -> usize {
        usize::from(self.rings().used.index.load(Acquire).wrapping_sub(self.next_used)).min(BATCH)
    }

    /// One of those buffers, and the bytes that the device wrote.
    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "below the number of slots")]
    fn used(&self, index: usize) -> (u16, u32) {
        let Used { id, len } = self.rings().used.entry(self.next_used, index);
        (id.load(Relaxed) as u16 % VirtioLayout::SLOTS, len.load(Relaxed))
    }

    /// Offers the first `count` of them again.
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
        // A device that goes to sleep either sees the index or is seen here (2.7.13.4).
        fence(SeqCst);
        if self.rings().used.flags.load(Relaxed) & POLLS == 0 {
            (self.kick.0)();
        }
    }
}

/// A guest's network driver, which polls.
#[derive(Debug)]
pub struct VirtioDriver {
    receive: Queue,
    transmit: Queue,
}

impl VirtioDriver {
    /// With buffers for frames of `room` bytes. The kicks are in the order of the layout.
    pub fn new(
        room: u16,
        [to_receive, to_transmit]: [Kick; 2],
    ) -> io::Result<(Self, VirtioLayout)> {
        let (mut receive, first) = Queue::new(room, DESCRIPTOR_WRITE, to_receive)?;
        let (mut transmit, second) = Queue::new(room, 0, to_transmit)?;
        receive.publish(VirtioLayout::SLOTS);
        // The used ring is the list of free buffers: it starts as if a whole round had been sent.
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
            // SAFETY: within the buffer's room, and ours until `offer`.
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
            // SAFETY: within the buffer's room, and ours until `offer`.
            Some(unsafe { slice::from_raw_parts(start, len) })
        });
        Access::Read.begin(frames);
        read(frames);
        queue.offer(count);
        count
    }
}
