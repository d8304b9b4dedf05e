//! Copying mode of a memif ring, for client or server: frames are copied between the ring's buffers and pool buffers.

use super::buffers::{self, MbufSlot, frame_of, prefetch, prefetch_to_write, second_line};
use super::cursor::{Cursor, QueueStats, at_most};
use crate::SharedMemory;
use crate::devargs::Role;
use crate::mbuf::Mbuf;
use crate::memif::{Descriptor, Ring};
use crate::mempool::Mempool;
use dpdk_sys::rte_mbuf;
use std::ptr::NonNull;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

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
        let distance = first.len.wrapping_mul((position & (ring.slots() - 1)).into());
        Descriptor { offset: first.offset.wrapping_add(distance), ..first }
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
        let mut position = self.cursor.ours.get();
        while self.first.is_some() && position != end {
            self.cursor.ring.set(position, self.empty(position));
            position = position.wrapping_add(1);
        }
        self.cursor.publish(end);
    }

    #[inline(never)]
    pub(super) fn receive(&mut self, bufs: &mut [MbufSlot], stats: &QueueStats) -> usize {
        let wanted = at_most(self.cursor.usable(0, bufs.len(), stats), bufs.len());
        let bufs = &mut bufs[..wanted.into()];
        if wanted == 0 || buffers::alloc(&self.pool, bufs).is_none() {
            return 0;
        }
        for ahead in 0..wanted {
            let slot = self.cursor.ring.get(self.cursor.next.get().wrapping_add(ahead));
            if let Some(data) = self.bytes(slot) {
                prefetch(data);
                prefetch(second_line(data, slot.len));
            }
        }
        let (mut count, mut total_len) = (0, 0);
        while self.cursor.known(0) > 0
            && let Some(buf) = bufs.get(count)
        {
            // SAFETY: `alloc` initialized every element of `bufs`.
            let buffer = unsafe { buf.assume_init() };
            // SAFETY: the buffer was just allocated, so its whole data room is writable.
            let Some(len) = (unsafe { self.read(frame_of(buffer)) }) else {
                stats.count_error();
                continue;
            };
            // SAFETY: the buffer was allocated above, and `read` returns at most the data room.
            unsafe { buffers::set_frame(buffer, len) };
            count += 1;
            total_len += len;
        }
        // SAFETY: the remaining buffers were allocated above, and their metadata is unchanged.
        unsafe { buffers::free(&self.pool, &bufs[count..]) };
        self.refill();
        self.cursor.prefetch(self.cursor.known(0).min(wanted));
        stats.count(count, total_len);
        count
    }

    /// Copies the next frame to `to` and returns its length. Skips the frame and returns `None` if it is too long,
    /// outside its region or lacks a last descriptor.
    ///
    /// # Safety
    /// `to` must be valid for writes of the pool's data room.
    #[inline]
    unsafe fn read(&mut self, to: *mut u8) -> Option<u32> {
        let (room, mut len, mut is_whole) = (u32::from(self.pool.data_room()), 0, true);
        loop {
            let part = self.cursor.ring.get(self.cursor.next.get());
            self.cursor.next.advance(1);
            if part.len <= room - len
                && let Some(from) = self.bytes(part)
            {
                // SAFETY: the source was just checked to be inside its region, and the destination to be within the
                // data room.
                unsafe { copy(from, to.wrapping_add(len as usize), part.len as usize) };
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
        for (ahead, frame) in (0..wanted).zip(frames) {
            if let Some(data) = self.bytes(self.empty(self.cursor.next.get().wrapping_add(ahead))) {
                prefetch_to_write(data);
                prefetch_to_write(second_line(data, frame.frame_len()));
            }
        }
        let (mut count, mut total_len, mut are_plain) = (0_u16, 0, true);
        for frame in &frames[..wanted.into()] {
            let is_plain = buffers::is_plain(frame.head(), &self.pool);
            let has_slot = self.cursor.known(lead) > 0;
            if !(is_plain && has_slot && self.write(frame) || self.write_chained(frame, stats)) {
                break;
            }
            are_plain &= is_plain;
            count += 1;
            total_len += frame.frame_len();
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

    /// Copies a single-segment frame into the next slot, if it fits.
    #[inline]
    fn write(&mut self, frame: &Mbuf) -> bool {
        let (slot, len) = (self.empty(self.cursor.next.get()), u32::from(frame.head().data_len));
        let Some(to) = self.bytes(slot).filter(|_| len <= slot.len) else { return false };
        // SAFETY: the slot's buffer is inside its region and holds at least `len` bytes.
        unsafe { copy(frame.bytes().as_ptr(), to, len as usize) };
        self.cursor.ring.set(self.cursor.next.get(), Descriptor { flags: 0, len, ..slot });
        self.cursor.next.advance(1);
        true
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
                unsafe { copy(rest.as_ptr(), to.wrapping_add(done), share) };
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

/// Copies `len` bytes, without a call to `memcpy` for frames of 32 to 64 bytes.
///
/// # Safety
/// As for [`std::ptr::copy_nonoverlapping`].
#[inline]
unsafe fn copy(from: *const u8, to: *mut u8, len: usize) {
    const HALF: usize = 32;
    // SAFETY: every piece lies within the first `len` bytes.
    let piece =
        |at, len| unsafe { from.wrapping_add(at).copy_to_nonoverlapping(to.wrapping_add(at), len) };
    if (HALF..=2 * HALF).contains(&len) {
        piece(0, HALF);
        piece(len - HALF, HALF);
    } else {
        piece(0, len);
    }
}
