//! Zero copy: a client's ring whose descriptors point into the pool.
//!
//! Which buffer a slot has is kept in private memory. Of a descriptor only the length and the flag
//! for more parts are read back.

use super::buffers::{self, Place, PoolFile, frame_of, prefetch_to_write, second_line};
use super::cursor::{Cursor, Position, Tally, at_most};
use crate::devargs::Role;
use crate::mbuf::Mbuf;
use crate::memif::{Descriptor, Ring};
use crate::mempool::Mempool;
use dpdk_sys::rte_mbuf;
use std::ops::Range;
use std::ptr::NonNull;

/// The region that the pool is in.
const POOL: u16 = 1;
/// Buffers are posted so many at a time.
const REFILL: u16 = 32;
/// Sent buffers that wait before the server's position is read.
const RECLAIM: u16 = 128;

#[derive(Debug)]
pub(super) struct Lending {
    cursor: Cursor,
    /// By slot. Those from `oldest` up to our position are filled, and can be given back as they are.
    lent: Box<[Place]>,
    oldest: Position,
    pool: Mempool,
    file: PoolFile,
}

// SAFETY: it owns the buffers that it points to, and those belong to no thread.
unsafe impl Send for Lending {}

impl Lending {
    pub(super) fn new(ring: Ring, pool: Mempool, file: PoolFile) -> Self {
        let lent = Box::new_uninit_slice(ring.slots().into());
        Self { cursor: Cursor::new(ring, Role::Client), lent, oldest: Position::START, pool, file }
    }

    /// The slots of `count` positions, as far as the end of the ring.
    #[inline]
    fn run(&self, position: u16, count: u16) -> Range<usize> {
        let start = usize::from(position & (self.cursor.ring.slots() - 1));
        start..(start + usize::from(count)).min(self.lent.len())
    }

    /// Posts empty buffers, as far as the pool has any.
    #[inline]
    pub(super) fn refill(&mut self) {
        let (slots, len) = (self.cursor.ring.slots(), self.pool.data_room().into());
        let (step, file, mut head) = (REFILL.min(slots), self.file, self.cursor.ours.get());
        while slots - head.wrapping_sub(self.oldest.get()) >= step {
            let run = self.run(head, step);
            let places = &mut self.lent[run.clone()];
            if buffers::take(&self.pool, places).is_none() {
                break;
            }
            for (slot, place) in self.cursor.ring.all()[run].iter().zip(places) {
                // SAFETY: `take` has filled every place.
                let offset = file.offset(frame_of(unsafe { place.assume_init() }));
                slot.set(Descriptor { flags: 0, region: POOL, len, offset });
            }
            head = head.wrapping_add(step);
        }
        if head != self.cursor.ours.get() {
            self.cursor.publish(head);
        }
    }

    #[inline(never)]
    pub(super) fn receive(&mut self, places: &mut [Place], tally: &Tally) -> usize {
        let wanted = at_most(self.cursor.usable(0, 2 * places.len(), tally), places.len());
        let count = if wanted == 0 { 0 } else { self.take_frames(wanted, places, tally) };
        self.refill();
        self.prefetch_burst(places.len());
        count
    }

    /// Asks for the frames of the next burst, which then cross from the server's core during this one.
    #[inline]
    fn prefetch_burst(&self, frames: usize) {
        let count = at_most(self.cursor.known(0), frames);
        self.cursor.prefetch(count);
        for lent in &self.lent[self.run(self.cursor.next.get(), count)] {
            // SAFETY: the server's position is not past ours, so the slot has a buffer.
            let frame = frame_of(unsafe { lent.assume_init() });
            prefetch_to_write(frame);
            prefetch_to_write(frame.wrapping_sub(1));
        }
    }

    #[inline]
    fn take_frames(&mut self, wanted: u16, places: &mut [Place], tally: &Tally) -> usize {
        let (run, room) = (self.run(self.cursor.next.get(), wanted), self.pool.data_room().into());
        let (mut count, mut octets) = (0, 0);
        let slots = self.cursor.ring.all()[run.clone()].iter().zip(&self.lent[run]);
        for ((slot, lent), place) in slots.zip(places) {
            // SAFETY: the server's position is not past ours, so the slot has a buffer.
            let buffer = unsafe { lent.assume_init() };
            let (frame, (flags, len)) = (frame_of(buffer), slot.flags_and_len());
            prefetch_to_write(frame);
            // A tag or a tunnel's headers go into the line before, and an inner frame reaches into the line behind.
            prefetch_to_write(frame.wrapping_sub(1));
            prefetch_to_write(second_line(frame, len));
            if flags & Descriptor::NEXT != 0 || len > room {
                break;
            }
            // SAFETY: the server is done with it, and the length was just checked.
            unsafe { buffers::set_frame(buffer, len) };
            place.write(buffer);
            count += 1;
            octets += len;
        }
        self.cursor.next.advance(count);
        self.oldest.set(self.cursor.next.get());
        if count == 0 {
            self.skip_frame(tally);
        }
        tally.count(count.into(), octets);
        count.into()
    }

    /// Drops a frame that is longer than a buffer, and so than any MTU of this host.
    #[cold]
    fn skip_frame(&mut self, tally: &Tally) {
        let mut goes_on = true;
        while goes_on && self.cursor.known(0) > 0 {
            goes_on = self.cursor.ring.get(self.cursor.next.get()).flags & Descriptor::NEXT != 0;
            self.cursor.next.advance(1);
        }
        self.reclaim(self.cursor.next.get());
        tally.count_error();
    }

    /// Gives the pool the buffers before a position, which is not past ours.
    #[inline]
    fn reclaim(&mut self, end: u16) {
        while self.oldest.get() != end {
            let count = end.wrapping_sub(self.oldest.get()).min(RECLAIM);
            let places = &self.lent[self.run(self.oldest.get(), count)];
            // SAFETY: they are filled, and `oldest` moves past them.
            unsafe { buffers::give_back(&self.pool, places) };
            self.oldest.advance(at_most(count, places.len()));
        }
    }

    /// # Safety
    /// The buffers are the caller's to give away.
    #[inline(never)]
    pub(super) unsafe fn transmit(&mut self, frames: &mut [*mut rte_mbuf], tally: &Tally) -> usize {
        let slots = self.cursor.ring.slots();
        prefetch_to_write(self.cursor.ring.head().as_ptr().cast());
        // Asking for them a burst earlier gains nothing.
        self.cursor.prefetch(at_most(self.cursor.known(slots), frames.len()));
        if self.cursor.next.get().wrapping_sub(self.oldest.get()) >= RECLAIM.min(slots / 2) {
            self.cursor.look(tally);
            self.reclaim(self.cursor.theirs.get());
        }
        let mut taken = 0;
        while taken < frames.len() && self.cursor.known(slots) > 0 {
            // SAFETY: as the caller says.
            let count = unsafe { self.lend(&frames[taken..], tally) };
            taken += count;
            // SAFETY: as above.
            if count == 0 && !unsafe { self.move_into_pool(&mut frames[taken]) } {
                break;
            }
        }
        self.cursor.send();
        taken
    }

    /// Takes plain buffers from the front, as far as the end of the ring.
    ///
    /// # Safety
    /// As for [`transmit`](Self::transmit).
    #[inline]
    unsafe fn lend(&mut self, frames: &[*mut rte_mbuf], tally: &Tally) -> usize {
        let run = self.run(self.cursor.next.get(), self.cursor.known(self.cursor.ring.slots()));
        let (pool, file, mut count, mut octets) = (self.pool.clone(), self.file, 0, 0);
        let slots = self.cursor.ring.all()[run.clone()].iter().zip(&mut self.lent[run]);
        for ((slot, lent), &buffer) in slots.zip(frames) {
            // SAFETY: the buffer is ours.
            let head = unsafe { &*buffer };
            if !buffers::is_plain(head, &pool) {
                break;
            }
            let offset = file.offset(head.buf_addr.cast::<u8>().wrapping_add(head.data_off.into()));
            slot.set(Descriptor { flags: 0, region: POOL, len: head.pkt_len, offset });
            lent.write(buffer);
            count += 1;
            octets += head.pkt_len;
        }
        self.cursor.next.advance(count);
        tally.count(count.into(), octets);
        count.into()
    }

    /// Replaces a frame of another pool, or of several parts, with a plain copy. False without a buffer that holds it.
    ///
    /// # Safety
    /// As for [`transmit`](Self::transmit).
    #[cold]
    unsafe fn move_into_pool(&self, raw: &mut *mut rte_mbuf) -> bool {
        // SAFETY: it is a pointer to a buffer that is ours, which an `Mbuf` is.
        let frame: &mut Mbuf = unsafe { NonNull::from(raw).cast().as_mut() };
        self.pool.copy(frame).map(|copy| *frame = copy).is_some()
    }
}

/// Only once the server has hung up: it may write to these buffers until then.
impl Drop for Lending {
    fn drop(&mut self) {
        self.reclaim(self.cursor.ours.get());
    }
}
