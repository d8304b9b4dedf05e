//! The server's end of a memif link.

#[cfg(test)]
mod loom_tests;

use std::ptr::NonNull;
use std::slice;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Release};

use super::{Access, BATCH, Batch, Port, Reader, Writer, prefetch, prefetch_to_write};
use crate::SharedMemory;
use crate::memif::{Descriptor, Link, Ring};
use crate::ring_index::{MemifHeader, RingIndex as _};

/// A memif server that sends on one server-to-client ring and receives on any number of client-to-server rings.
#[derive(Debug)]
pub struct MemifServer {
    regions: Regions,
    receive: Vec<Cursor>,
    transmit: Option<Cursor>,
    /// Scratch buffer for a frame that spans several ring buffers.
    scratch: Box<[u8]>,
}

#[derive(Debug)]
struct Regions(Vec<Arc<SharedMemory>>);

impl Regions {
    /// Returns a pointer to the descriptor's buffer, or `None` unless its first `len` bytes are inside a region.
    #[inline]
    fn at(&self, descriptor: Descriptor, len: u32) -> Option<NonNull<u8>> {
        self.0.get(usize::from(descriptor.region))?.at(descriptor.offset, len)
    }
}

#[derive(Debug)]
struct Cursor<R = Ring> {
    ring: R,
    /// Cached copy of the ring's head. Reading the real one takes its cache line from the client.
    head: u16,
    tail: u16,
}

impl<R: MemifHeader> Cursor<R> {
    /// Returns the number of slots that the server owns, up to `most`.
    #[inline]
    fn ready(&mut self, most: usize) -> usize {
        if usize::from(self.head.wrapping_sub(self.tail)) < most {
            self.head = self.ring.head().load(Acquire);
        }
        usize::from(self.head.wrapping_sub(self.tail).min(self.ring.slots())).min(most)
    }

    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "positions count modulo 2^16")]
    const fn position(&self, index: usize) -> u16 {
        self.tail.wrapping_add(index as u16)
    }

    #[inline]
    fn release(&mut self, count: usize) {
        self.tail = self.position(count);
        self.ring.tail().store(self.tail, Release);
    }
}

impl Cursor {
    #[inline]
    fn get(&self, index: usize) -> Descriptor {
        self.ring.get(self.position(index))
    }

    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "a frame is shorter than 64 KiB")]
    fn fill(&self, index: usize, len: usize, flags: u16) {
        let descriptor = Descriptor { flags, len: len as u32, ..self.get(index) };
        self.ring.set_keeping_offset(self.position(index), descriptor);
    }

    /// Prefetches the descriptors of the next `count` slots, so that their cache misses overlap.
    #[inline]
    fn prefetch_slots(&self, count: usize, prefetch: impl Fn(*const u8)) {
        const SLOTS_PER_LINE: usize = 4;
        for line in 0..count.div_ceil(SLOTS_PER_LINE) {
            prefetch(self.ring.address(self.position(line * SLOTS_PER_LINE)).as_ptr());
        }
    }

    /// Writes frames, which the client sees only after the next [`release`](Self::release).
    fn stage(&mut self, regions: &Regions, ready: usize, room: u16, write: Writer<'_>) -> usize {
        self.prefetch_slots(ready, prefetch_to_write);
        let mut batch = Batch::EMPTY;
        let buffers = batch.gather(ready, |index| {
            let descriptor = self.get(index);
            let start = regions.at(descriptor, room.into());
            let start = start.filter(|_| descriptor.len >= room.into())?.as_ptr();
            // SAFETY: `Regions::at` checked that the buffer is inside a region, and the server owns it until `release`.
            Some(unsafe { slice::from_raw_parts_mut(start, room.into()) })
        });
        Access::Write.begin(buffers);
        write(buffers);
        for (index, frame) in buffers.iter().enumerate() {
            self.fill(index, frame.len(), 0);
        }
        self.tail = self.position(buffers.len());
        buffers.len()
    }

    /// Sends one frame across several buffers, if the available buffers can hold a frame of maximum length.
    #[cold]
    fn send_chained(&mut self, regions: &Regions, scratch: &mut [u8], write: Writer<'_>) -> usize {
        let (ready, mut room) = (self.ready(usize::MAX), 0);
        let fits = (0..ready).any(|index| {
            room += self.get(index).len as usize;
            room >= scratch.len()
        });
        if !fits {
            return 0;
        }
        let mut frames = [scratch];
        write(&mut frames);
        let (mut rest, mut count) = (&*frames[0], 0);
        while !rest.is_empty() && count < ready {
            let descriptor = self.get(count);
            let part;
            (part, rest) = rest.split_at(rest.len().min(descriptor.len as usize));
            if let Some(start) = regions.at(descriptor, descriptor.len) {
                // SAFETY: the buffer is inside a region, is owned by the server until `release`, and is at least as
                // long as `part`.
                unsafe { start.as_ptr().copy_from(part.as_ptr(), part.len()) };
            }
            self.fill(count, part.len(), if rest.is_empty() { 0 } else { Descriptor::NEXT });
            count += 1;
        }
        self.release(count);
        1
    }

    fn receive(&mut self, regions: &Regions, ready: usize, read: Reader<'_>) -> usize {
        self.prefetch_slots(ready, prefetch);
        let mut batch = Batch::EMPTY;
        let frames = batch.gather(ready, |index| {
            let descriptor = self.get(index);
            let is_whole = descriptor.flags & Descriptor::NEXT == 0;
            let start = regions.at(descriptor, descriptor.len).filter(|_| is_whole)?.as_ptr();
            // SAFETY: `Regions::at` checked that the buffer is inside a region, and the server owns it until `release`.
            Some(unsafe { slice::from_raw_parts(start, descriptor.len as usize) })
        });
        Access::Read.begin(frames);
        read(frames);
        self.release(frames.len());
        frames.len()
    }

    /// Receives one frame that spans several buffers. Skips a buffer that is outside the regions or would exceed the
    /// maximum frame length.
    #[cold]
    fn receive_chained(
        &mut self,
        regions: &Regions,
        scratch: &mut [u8],
        read: Reader<'_>,
    ) -> usize {
        let mut len = 0;
        for index in 0..self.ready(usize::MAX) {
            let descriptor = self.get(index);
            if let Some(start) = regions.at(descriptor, descriptor.len)
                && let Some(part) = scratch.get_mut(len..len + descriptor.len as usize)
            {
                // SAFETY: the buffer is inside a region, is owned by the server until `release`, and is as long as
                // `part`.
                unsafe { part.as_mut_ptr().copy_from(start.as_ptr(), part.len()) };
                len += part.len();
            }
            if descriptor.flags & Descriptor::NEXT == 0 {
                read(&[&scratch[..len]]);
                self.release(index + 1);
                return 1;
            }
        }
        0
    }
}

impl MemifServer {
    /// Deals a link's rings out to `parts` servers. Those that get no ring to send on send nothing.
    pub fn split(link: Link, parts: usize) -> Vec<Self> {
        let cursor = |ring| Cursor { ring, head: 0, tail: 0 };
        let mut transmit = link.transmit.into_iter().map(cursor);
        let server = |_| Self {
            regions: Regions(link.regions.clone()),
            receive: Vec::new(),
            transmit: transmit.next(),
            scratch: vec![0; u16::MAX.into()].into(),
        };
        let mut servers: Vec<Self> = (0..parts).map(server).collect();
        for (part, ring) in (0..parts).cycle().zip(link.receive) {
            servers[part].receive.push(cursor(ring));
        }
        servers
    }

    /// Like [`Port::send`], but the client sees the frames only after [`publish`](Self::publish). Each frame must fit
    /// into one buffer.
    pub fn stage(&mut self, most: usize, room: u16, write: Writer<'_>) -> usize {
        self.transmit.as_mut().map_or(0, |cursor| {
            let ready = cursor.ready(most);
            cursor.stage(&self.regions, ready, room, write)
        })
    }

    /// Hands the staged frames to the client.
    pub fn publish(&mut self) {
        if let Some(cursor) = &mut self.transmit {
            cursor.release(0);
            cursor.ring.notify();
        }
    }

    /// The number of buffers that the client has sent and that are not received yet. Touches none of them.
    pub fn waiting(&mut self) -> usize {
        self.receive.iter_mut().map(|cursor| cursor.ready(usize::MAX)).sum()
    }

    /// The number of buffers that can wait in the smallest receive ring.
    pub fn receive_slots(&self) -> usize {
        self.receive.iter().map(|cursor| cursor.ring.slots()).min().unwrap_or(0).into()
    }
}

impl Port for MemifServer {
    fn send(&mut self, most: usize, room: u16, write: Writer<'_>) -> usize {
        let Some(cursor) = &mut self.transmit else { return 0 };
        let ready = cursor.ready(most);
        if ready == 0 {
            return 0;
        }
        let mut count = cursor.stage(&self.regions, ready, room, write);
        if count == 0 {
            let scratch = &mut self.scratch[..room.into()];
            count = (0..ready).map(|_| cursor.send_chained(&self.regions, scratch, write)).sum();
        }
        self.publish();
        count
    }

    fn receive(&mut self, read: Reader<'_>) -> usize {
        let mut total = 0;
        for cursor in &mut self.receive {
            let ready = cursor.ready(BATCH);
            if ready == 0 {
                continue;
            }
            let count = cursor.receive(&self.regions, ready, read);
            let in_parts = |_| cursor.receive_chained(&self.regions, &mut self.scratch, read);
            total += count + (count..ready).map(in_parts).sum::<usize>();
        }
        total
    }
}
