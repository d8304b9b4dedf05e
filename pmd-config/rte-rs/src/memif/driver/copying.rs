//! Copying mode of a memif ring, for client or server: frames are copied between the ring's buffers and pool buffers.

use super::buffers::{self, MbufSlot, frame_of, prefetch, prefetch_to_write, second_line};
use super::copier::{Copier, Direction};
use super::cursor::{Cursor, QueueStats, at_most};
use crate::SharedMemory;
use crate::devargs::Role;
use crate::mbuf::Mbuf;
use crate::memif::{Descriptor, Ring};
use crate::mempool::Mempool;
use dpdk_sys::rte_mbuf;
use std::ptr::{NonNull, copy_nonoverlapping};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Prefetch distance within a burst, in frames: about as many cache lines as a core can wait for at a time.
const AHEAD: usize = 10;

#[derive(Debug)]
pub(super) struct Copying {
    cursor: Cursor,
    regions: Vec<Arc<SharedMemory>>,
    /// For a client, the buffer of slot 0; the buffers of the other slots follow it. `None` for a server.
    first: Option<Descriptor>,
    pool: Mempool,
}

impl Copying {
    pub(super) fn new(
        ring: Ring,
        role: Role,
        regions: Vec<Arc<SharedMemory>>,
        pool: Mempool,
    ) -> Self {
        let first = (role == Role::Client).then(|| ring.get(0));
        Self { cursor: Cursor::new(ring, role), regions, first, pool }
    }

    /// Number of slots that this side owns at the start: all for a client, none for a server.
    #[inline]
    const fn lead(&self) -> u16 {
        if self.first.is_some() { self.cursor.ring.slots() } else { 0 }
    }

    /// Returns the descriptor of a slot's empty buffer.
    #[inline]
    fn empty(&self, position: u16) -> Descriptor {
        let ring = &self.cursor.ring;
        let Some(first) = self.first else { return ring.get(position) };
        own_buffer(first, (position & (ring.slots() - 1)).into())
    }

    /// Returns the address of a descriptor's buffer, if the buffer is entirely inside its region.
    #[inline]
    fn bytes(&self, Descriptor { region, offset, len, .. }: Descriptor) -> Option<*mut u8> {
        self.regions.get(usize::from(region))?.at(offset, len).map(NonNull::as_ptr)
    }

    /// Returns the consumed slots to the peer.
    #[inline]
    pub(super) fn refill(&mut self) {
        let end = self.cursor.next.get().wrapping_add(self.lead());
        if let Some(first) = self.first {
            let mut position = self.cursor.ours.get();
            while position != end {
                let run = self.cursor.slot_range(position, end.wrapping_sub(position));
                position = position.wrapping_add(at_most(u16::MAX, run.len()));
                for (slot, index) in self.cursor.ring.all()[run.clone()].iter().zip(run) {
                    slot.set(own_buffer(first, index));
                }
            }
        }
        self.cursor.publish(end);
    }

    #[inline(never)]
    pub(super) fn receive(&mut self, bufs: &mut [MbufSlot], stats: &QueueStats) -> usize {
        // Ask for two bursts, so that the descriptors of the second can be prefetched.
        let wanted = at_most(self.cursor.usable(0, 2 * bufs.len(), stats), bufs.len());
        let bufs = &mut bufs[..wanted.into()];
        if wanted == 0 || buffers::alloc(&self.pool, bufs).is_none() {
            return 0;
        }
        let (mut count, mut total_len) = (0, 0);
        while self.cursor.known(0) > 0 && count < bufs.len() {
            // SAFETY: `alloc` initialized every element of `bufs`, and those from `count` on are unused.
            let (frames, len) = unsafe { self.read_plain(&bufs[count..]) };
            (count, total_len) = (count + frames, total_len + len);
            if frames > 0 {
                continue;
            }
            // SAFETY: `alloc` initialized every element of `bufs`.
            let buffer = unsafe { bufs[count].assume_init() };
            // SAFETY: the buffer was just allocated, so its whole data room is writable.
            let Some(len) = (unsafe { self.read_chained(frame_of(buffer)) }) else {
                stats.count_error();
                continue;
            };
            // SAFETY: the buffer was allocated above, and `read_chained` returns at most the data room.
            unsafe { buffers::set_frame(buffer, len) };
            (count, total_len) = (count + 1, total_len + len);
        }
        // SAFETY: the remaining buffers were allocated above, and their metadata is unchanged.
        unsafe { buffers::free(&self.pool, &bufs[count..]) };
        self.refill();
        self.cursor.prefetch(self.cursor.known(0).min(wanted));
        stats.count(count, total_len);
        count
    }

    /// Copies the leading frames that have one valid descriptor each and share a region, up to the ring's wrap-around.
    /// Returns their number and total length.
    ///
    /// # Safety
    /// Every element of `bufs` is a buffer that the caller has allocated from the pool, and does not use yet.
    #[inline]
    unsafe fn read_plain(&mut self, bufs: &[MbufSlot]) -> (usize, u32) {
        let slots = &self.cursor.ring.all()[self.cursor.next_slots(0, bufs.len())];
        let Some(number) = slots.first().map(|slot| slot.get().region) else { return (0, 0) };
        let Some(region) = self.regions.get(usize::from(number)) else { return (0, 0) };
        let region: &SharedMemory = region;
        let room = u32::from(self.pool.data_room());
        let prefetch_frame = |index: usize| {
            if let Some(slot) = slots.get(index) {
                let part = slot.get();
                let data = hint(region, part.offset);
                prefetch(data);
                prefetch(second_line(data, part.len));
            }
        };
        (0..AHEAD).for_each(prefetch_frame);
        let mut copier = Copier::new();
        let (mut count, mut total_len) = (0, 0);
        for (slot, buf) in slots.iter().zip(bufs) {
            prefetch_frame(count + AHEAD);
            // The peer can change the slot at any time, so only this copy is checked and used.
            let part = slot.get();
            if part.flags & Descriptor::NEXT != 0 || part.region != number || part.len > room {
                break;
            }
            let Some(from) = region.at(part.offset, part.len) else { break };
            // SAFETY: the caller has initialized every element of `bufs`.
            let buffer = unsafe { buf.assume_init() };
            // SAFETY: the source was just checked to be inside its region, and to fit the unused buffer's data room.
            unsafe { copier.copy(from.as_ptr(), frame_of(buffer), part.len as usize) };
            // SAFETY: the caller has allocated the buffer, and the length is at most the data room.
            unsafe { buffers::set_frame(buffer, part.len) };
            count += 1;
            total_len += part.len;
        }
        copier.finish(Direction::FromPeer);
        self.cursor.next.advance(at_most(u16::MAX, count));
        (count, total_len)
    }

    /// Copies the next frame to `to` and returns its length. Skips the frame and returns `None` if it is too long,
    /// outside its region or lacks a last descriptor.
    ///
    /// # Safety
    /// `to` must be valid for writes of the pool's data room.
    #[inline(never)]
    unsafe fn read_chained(&mut self, to: *mut u8) -> Option<u32> {
        let (room, mut len, mut is_whole) = (u32::from(self.pool.data_room()), 0, true);
        loop {
            let part = self.cursor.ring.get(self.cursor.next.get());
            self.cursor.next.advance(1);
            if part.len <= room - len
                && let Some(from) = self.bytes(part)
            {
                // SAFETY: the source was just checked to be inside its region, and the destination to be within the
                // data room.
                unsafe {
                    copy_nonoverlapping(from, to.wrapping_add(len as usize), part.len as usize);
                }
                len += part.len;
            } else {
                is_whole = false;
            }
            if part.flags & Descriptor::NEXT == 0 {
                return is_whole.then_some(len);
            }
            if self.cursor.known(0) == 0 {
                return None;
            }
        }
    }

    /// # Safety
    /// The caller owns the buffers, and does not use those that this call takes.
    #[inline(never)]
    pub(super) unsafe fn transmit(
        &mut self,
        raw: &mut [*mut rte_mbuf],
        stats: &QueueStats,
    ) -> usize {
        // SAFETY: `Mbuf` is a transparent wrapper of a buffer pointer, and the caller owns these buffers.
        let frames: &[Mbuf] = unsafe { std::slice::from_raw_parts(raw.as_ptr().cast(), raw.len()) };
        let lead = self.lead();
        let wanted = at_most(self.cursor.usable(lead, frames.len(), stats), frames.len());
        self.cursor.prefetch(wanted);
        let frames = &frames[..usize::from(wanted)];
        let (mut count, mut total_len, mut are_plain) = (0_u16, 0, true);
        while let Some(frame) = frames.get(usize::from(count)) {
            let (written, len) = self.write_plain(&frames[usize::from(count)..]);
            (count, total_len) = (count + written, total_len + len);
            if written > 0 {
                continue;
            }
            if !self.write_chained(frame, stats) {
                break;
            }
            are_plain &= buffers::is_plain(frame.head(), &self.pool);
            (count, total_len) = (count + 1, total_len + frame.frame_len());
        }
        self.cursor.send();
        if are_plain {
            // SAFETY: `MbufSlot` has the layout of a buffer pointer, and `count` is at most `raw.len()`.
            let sent = unsafe { std::slice::from_raw_parts(raw.as_ptr().cast(), count.into()) };
            // SAFETY: the buffers are plain, their frames were copied to the ring, and nothing refers to them any more.
            unsafe { buffers::free(&self.pool, sent) };
        } else {
            // SAFETY: the caller gave up the first `count` buffers, their frames were copied to the ring, and nothing
            // refers to them any more.
            unsafe { dpdk_sys::rte_pktmbuf_free_bulk(raw.as_mut_ptr(), count.into()) };
        }
        stats.count(count.into(), total_len);
        count.into()
    }

    /// Copies the leading plain frames into a slot each, while they fit and the slots share a region, up to the ring's
    /// wrap-around. Returns their number and total length.
    #[inline]
    fn write_plain(&mut self, frames: &[Mbuf]) -> (u16, u32) {
        let run = self.cursor.next_slots(self.lead(), frames.len());
        let (start, frames) = (run.start, &frames[..run.len()]);
        let (slots, first, pool) = (&self.cursor.ring.all()[run], self.first, self.pool.clone());
        let number = self.empty(self.cursor.next.get()).region;
        let Some(region) = self.regions.get(usize::from(number)) else { return (0, 0) };
        let region: &SharedMemory = region;
        let empty = |index: usize| match first {
            Some(first) => own_buffer(first, start + index),
            None => slots[index].get(),
        };
        let prefetch_buffer = |index: usize| {
            if let Some(frame) = frames.get(index) {
                let data = hint(region, empty(index).offset);
                prefetch_to_write(data);
                prefetch_to_write(second_line(data, frame.frame_len()));
            }
        };
        (0..AHEAD).for_each(prefetch_buffer);
        let mut copier = Copier::new();
        let (mut count, mut total_len) = (0, 0);
        for (index, (slot, frame)) in slots.iter().zip(frames).enumerate() {
            prefetch_buffer(index + AHEAD);
            let (buffer, len) = (empty(index), u32::from(frame.head().data_len));
            if !buffers::is_plain(frame.head(), &pool)
                || buffer.region != number
                || len > buffer.len
            {
                break;
            }
            let Some(to) = region.at(buffer.offset, buffer.len) else { break };
            // SAFETY: the slot's buffer is inside its region and holds at least `len` bytes, which the frame has.
            unsafe { copier.copy(frame.bytes().as_ptr(), to.as_ptr(), len as usize) };
            slot.set(Descriptor { flags: 0, len, ..buffer });
            count += 1;
            total_len += len;
        }
        copier.finish(Direction::ToPeer);
        self.cursor.next.advance(count);
        (count, total_len)
    }

    /// Copies a frame across as many slots as it needs. Returns `false` if there are too few.
    #[cold]
    fn write_chained(&mut self, frame: &Mbuf, stats: &QueueStats) -> bool {
        self.cursor.load_peer_position(stats);
        let mut start = 0;
        for ahead in 0..self.cursor.known(self.lead()) {
            let position = self.cursor.next.get().wrapping_add(ahead);
            let slot = self.empty(position);
            let Some(to) = self.bytes(slot).filter(|_| slot.len > 0) else {
                stats.is_broken.store(true, Relaxed);
                return false;
            };
            let len = slot.len.min(frame.frame_len() - start);
            let (mut skip, mut done) = (start as usize, 0);
            for part in frame.parts() {
                let rest = part.get(skip..).unwrap_or_default();
                let share = rest.len().min(len as usize - done);
                // SAFETY: the slot's buffer is inside its region, and the copied pieces add up to at most `len` bytes.
                unsafe { copy_nonoverlapping(rest.as_ptr(), to.wrapping_add(done), share) };
                (skip, done) = (skip.saturating_sub(part.len()), done + share);
            }
            start += len;
            // Every slot but the last is filled completely, so an aborted write leaves the slot lengths unchanged.
            let flags = if start < frame.frame_len() { Descriptor::NEXT } else { 0 };
            self.cursor.ring.set(position, Descriptor { flags, len, ..slot });
            if flags == 0 {
                self.cursor.next.set(position.wrapping_add(1));
                return true;
            }
        }
        false
    }
}

/// Returns a client's empty buffer for the slot at `index`, given that of slot 0.
#[inline]
#[expect(clippy::cast_possible_truncation, reason = "a ring has at most 2^14 slots")]
const fn own_buffer(first: Descriptor, index: usize) -> Descriptor {
    Descriptor { offset: first.offset.wrapping_add(first.len.wrapping_mul(index as u32)), ..first }
}

/// Returns the address to prefetch for an unchecked offset. The peer cannot steer it past the end of its region.
#[inline]
fn hint(region: &SharedMemory, offset: u32) -> *const u8 {
    region.base().as_ptr().wrapping_add((offset as usize).min(region.size()))
}
