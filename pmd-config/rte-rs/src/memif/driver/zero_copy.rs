//! Zero copy: a client's ring whose descriptors point into the pool.
//!
//! Each slot's buffer is recorded in private memory. Only a descriptor's length and `NEXT` flag are read back from
//! shared memory.

use super::buffers::{self, MbufSlot, PoolFile, frame_of, prefetch_to_write};
use super::cursor::{Cursor, Position, QueueStats, at_most};
use super::lookahead::Lookahead;
use crate::devargs::Role;
use crate::mbuf::Mbuf;
use crate::memif::{Descriptor, Ring};
use crate::mempool::Mempool;
use crate::queue::BURST;
use dpdk_sys::rte_mbuf;
use std::ptr::NonNull;

/// Index of the region that holds the pool.
const POOL_REGION: u16 = 1;
/// Number of empty buffers posted at a time.
const REFILL: u16 = 32;
/// Number of sent buffers that may be outstanding before the server's position is read.
const RECLAIM: u16 = 128;
/// Number of buffers that a call may free beyond those that it sends.
const CATCH_UP: usize = 8;

#[derive(Debug)]
pub(super) struct ZeroCopy {
    cursor: Cursor,
    /// The buffer of each slot. The entries from `oldest` up to our position are initialized and can be freed as they
    /// are.
    lent: Box<[MbufSlot]>,
    oldest: Position,
    pool: Mempool,
    file: PoolFile,
}

// SAFETY: `ZeroCopy` owns the buffers that it points to, and buffers are not tied to a thread.
unsafe impl Send for ZeroCopy {}

impl ZeroCopy {
    pub(super) fn new(ring: Ring, pool: Mempool, file: PoolFile) -> Self {
        let lent = Box::new_uninit_slice(ring.slots().into());
        Self { cursor: Cursor::new(ring, Role::Client), lent, oldest: Position::START, pool, file }
    }

    /// Posts empty buffers until the ring is full or the pool is empty.
    #[inline]
    pub(super) fn refill(&mut self) {
        let (slots, len) = (self.cursor.ring.slots(), self.pool.data_room().into());
        let (step, file, mut head) = (REFILL.min(slots), self.file, self.cursor.ours.get());
        while slots - head.wrapping_sub(self.oldest.get()) >= step {
            let run = self.cursor.slot_range(head, step);
            let bufs = &mut self.lent[run.clone()];
            if buffers::alloc(&self.pool, bufs).is_none() {
                break;
            }
            for (slot, buf) in self.cursor.ring.all()[run].iter().zip(bufs) {
                // SAFETY: `alloc` initialized every element of `bufs`.
                let offset = file.offset(frame_of(unsafe { buf.assume_init() }));
                slot.set(Descriptor { flags: 0, region: POOL_REGION, len, offset });
            }
            head = head.wrapping_add(step);
        }
        if head != self.cursor.ours.get() {
            self.cursor.publish(head);
        }
    }

    #[inline(never)]
    pub(super) fn receive(&mut self, bufs: &mut [MbufSlot], stats: &QueueStats) -> usize {
        let wanted = at_most(self.cursor.usable(0, 2 * bufs.len(), stats), bufs.len());
        let count = if wanted == 0 { 0 } else { self.take_frames(wanted, bufs, stats) };
        self.refill();
        self.cursor.prefetch(at_most(self.cursor.known(0), bufs.len()));
        count
    }

    #[inline]
    pub(super) fn look_ahead(&self, lookahead: &mut Lookahead) {
        let frames = self.lent[self.cursor.next_slots(0, BURST)].iter().map(|lent| {
            // SAFETY: the server's position is not past ours, so the slot has a buffer.
            frame_of(unsafe { lent.assume_init() }).cast_const()
        });
        lookahead.set(frames);
    }

    #[inline]
    fn take_frames(&mut self, wanted: u16, bufs: &mut [MbufSlot], stats: &QueueStats) -> usize {
        let (run, room) =
            (self.cursor.slot_range(self.cursor.next.get(), wanted), self.pool.data_room().into());
        let (mut count, mut total_len) = (0, 0);
        let slots = self.cursor.ring.all()[run.clone()].iter().zip(&self.lent[run]);
        for ((slot, lent), buf) in slots.zip(bufs) {
            // SAFETY: the server's position is not past ours, so the slot has a buffer.
            let buffer = unsafe { lent.assume_init() };
            let (frame, (flags, len)) = (frame_of(buffer), slot.flags_and_len());
            prefetch_to_write(frame);
            // Stores retire in order, so those of `set_frame` would wait for one miss after the other.
            prefetch_to_write(buffer.cast());
            if flags & Descriptor::NEXT != 0 || len > room {
                break;
            }
            // SAFETY: the server has released the buffer, and `len` was just checked against the data room.
            unsafe { buffers::set_frame(buffer, len) };
            buf.write(buffer);
            count += 1;
            total_len += len;
        }
        self.cursor.next.advance(count);
        self.oldest.set(self.cursor.next.get());
        if count == 0 {
            self.skip_frame(stats);
        }
        stats.count(count.into(), total_len);
        count.into()
    }

    /// Drops a frame that is longer than a buffer, and therefore exceeds every MTU of this host.
    #[cold]
    fn skip_frame(&mut self, stats: &QueueStats) {
        let mut has_next = true;
        while has_next && self.cursor.known(0) > 0 {
            has_next = self.cursor.ring.get(self.cursor.next.get()).flags & Descriptor::NEXT != 0;
            self.cursor.next.advance(1);
        }
        self.reclaim(self.cursor.next.get());
        stats.count_error();
    }

    /// Frees the buffers before position `end`, which must not be past our position.
    #[inline]
    fn reclaim(&mut self, end: u16) {
        while self.oldest.get() != end {
            let count = end.wrapping_sub(self.oldest.get()).min(RECLAIM);
            let bufs = &self.lent[self.cursor.slot_range(self.oldest.get(), count)];
            // SAFETY: the entries from `oldest` to `end` hold owned buffers, and `oldest` moves past them, so each is
            // freed once.
            unsafe { buffers::free(&self.pool, bufs) };
            self.oldest.advance(at_most(count, bufs.len()));
        }
    }

    /// # Safety
    /// The caller owns the buffers, and does not use those that this call takes.
    #[inline(never)]
    pub(super) unsafe fn transmit(
        &mut self,
        frames: &mut [*mut rte_mbuf],
        stats: &QueueStats,
    ) -> usize {
        let slots = self.cursor.ring.slots();
        prefetch_to_write(self.cursor.ring.head().as_ptr().cast());
        // Prefetching the descriptors a burst earlier gains nothing.
        self.cursor.prefetch(at_most(self.cursor.known(slots), frames.len()));
        if self.cursor.next.get().wrapping_sub(self.cursor.theirs.get()) >= RECLAIM.min(slots / 2) {
            self.cursor.load_peer_position(stats);
        }
        // Free at least the slots that this call can reuse. A whole ring at once would overflow the pool's cache, and
        // the next frames would get cold buffers.
        let done = self.cursor.theirs.get().wrapping_sub(self.oldest.get());
        self.reclaim(self.oldest.get().wrapping_add(at_most(done, frames.len() + CATCH_UP)));
        let mut taken = 0;
        while taken < frames.len() && self.cursor.known(slots) > 0 {
            // SAFETY: the caller gives up these buffers, and none from `taken` on has been used yet.
            let count = unsafe { self.lend(&frames[taken..], stats) };
            taken += count;
            // SAFETY: the caller gives up `frames[taken]`, and `lend` did not take it.
            if count == 0 && !unsafe { self.move_into_pool(&mut frames[taken]) } {
                break;
            }
        }
        self.cursor.send();
        taken
    }

    /// Puts the leading plain buffers of `frames` into the ring, up to its wrap-around, and returns their number.
    ///
    /// # Safety
    /// As for [`transmit`](Self::transmit).
    #[inline]
    unsafe fn lend(&mut self, frames: &[*mut rte_mbuf], stats: &QueueStats) -> usize {
        let run = self.cursor.next_slots(self.cursor.ring.slots(), frames.len());
        let (pool, file, mut count, mut total_len) = (self.pool.clone(), self.file, 0, 0);
        let slots = self.cursor.ring.all()[run.clone()].iter().zip(&mut self.lent[run]);
        for ((slot, lent), &buffer) in slots.zip(frames) {
            // SAFETY: the caller passes valid buffers that it owns.
            let head = unsafe { &*buffer };
            if !buffers::is_plain(head, &pool) {
                break;
            }
            let offset = file.offset(head.buf_addr.cast::<u8>().wrapping_add(head.data_off.into()));
            slot.set(Descriptor { flags: 0, region: POOL_REGION, len: head.pkt_len, offset });
            lent.write(buffer);
            count += 1;
            total_len += head.pkt_len;
        }
        self.cursor.next.advance(count);
        stats.count(count.into(), total_len);
        count.into()
    }

    /// Replaces a frame from another pool, or one with several segments, by a plain copy. Returns `false` if no buffer
    /// is available or large enough.
    ///
    /// # Safety
    /// As for [`transmit`](Self::transmit).
    #[cold]
    unsafe fn move_into_pool(&self, raw: &mut *mut rte_mbuf) -> bool {
        // SAFETY: `Mbuf` is a transparent wrapper of a buffer pointer, and the caller owns this buffer.
        let frame: &mut Mbuf = unsafe { NonNull::from(raw).cast().as_mut() };
        self.pool.copy(frame).map(|copy| *frame = copy).is_some()
    }
}

/// Must run only after the server has disconnected: until then it may write to these buffers.
impl Drop for ZeroCopy {
    fn drop(&mut self) {
        self.reclaim(self.cursor.ours.get());
    }
}
