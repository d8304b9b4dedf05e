//! A ring whose frames are copied from and to the pool, in either role.

use super::buffers::{self, Place, frame_of, prefetch, prefetch_to_write, second_line};
use super::cursor::{Cursor, Tally, at_most};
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
    /// A client's buffer of slot 0. Those of the other slots follow it.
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

    /// A client starts with all slots.
    #[inline]
    const fn lead(&self) -> u16 {
        if self.first.is_some() { self.cursor.ring.slots() } else { 0 }
    }

    /// The empty buffer of a slot.
    #[inline]
    fn empty(&self, position: u16) -> Descriptor {
        let ring = &self.cursor.ring;
        let Some(first) = self.first else { return ring.get(position) };
        let distance = first.len.wrapping_mul((position & (ring.slots() - 1)).into());
        Descriptor { offset: first.offset.wrapping_add(distance), ..first }
    }

    /// The address of a descriptor's bytes, if all are in its region.
    #[inline]
    fn bytes(&self, Descriptor { region, offset, len, .. }: Descriptor) -> Option<*mut u8> {
        self.regions.get(usize::from(region))?.at(offset, len).map(NonNull::as_ptr)
    }

    /// Gives the peer the slots that have been read.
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
    pub(super) fn receive(&mut self, places: &mut [Place], tally: &Tally) -> usize {
        let wanted = at_most(self.cursor.usable(0, places.len(), tally), places.len());
        let places = &mut places[..wanted.into()];
        if wanted == 0 || buffers::take(&self.pool, places).is_none() {
            return 0;
        }
        for ahead in 0..wanted {
            let slot = self.cursor.ring.get(self.cursor.next.get().wrapping_add(ahead));
            if let Some(bytes) = self.bytes(slot) {
                prefetch(bytes);
                prefetch(second_line(bytes, slot.len));
            }
        }
        let (mut count, mut octets) = (0, 0);
        while self.cursor.known(0) > 0
            && let Some(place) = places.get(count)
        {
            // SAFETY: `take` has filled every place.
            let buffer = unsafe { place.assume_init() };
            // SAFETY: the buffer is ours.
            let Some(len) = (unsafe { self.read(frame_of(buffer)) }) else {
                tally.count_error();
                continue;
            };
            // SAFETY: it was taken above, and `read` keeps to its room.
            unsafe { buffers::set_frame(buffer, len) };
            count += 1;
            octets += len;
        }
        // SAFETY: these are as they were taken.
        unsafe { buffers::give_back(&self.pool, &places[count..]) };
        self.refill();
        self.cursor.prefetch(self.cursor.known(0).min(wanted));
        tally.count(count, octets);
        count
    }

    /// Moves past one frame and returns its length. `None` if it is too long, outside its region or without an end.
    ///
    /// # Safety
    /// The pool's data room can be written at `to`.
    #[inline]
    unsafe fn read(&mut self, to: *mut u8) -> Option<u32> {
        let (room, mut len, mut is_whole) = (u32::from(self.pool.data_room()), 0, true);
        loop {
            let part = self.cursor.ring.get(self.cursor.next.get());
            self.cursor.next.advance(1);
            if part.len <= room - len
                && let Some(from) = self.bytes(part)
            {
                // SAFETY: both ranges were just checked.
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
    /// The buffers are the caller's to give away.
    #[inline(never)]
    pub(super) unsafe fn transmit(&mut self, raw: &mut [*mut rte_mbuf], tally: &Tally) -> usize {
        // SAFETY: each is a pointer to a buffer that is ours, which an `Mbuf` is.
        let frames: &[Mbuf] = unsafe { std::slice::from_raw_parts(raw.as_ptr().cast(), raw.len()) };
        let lead = self.lead();
        let wanted = at_most(self.cursor.usable(lead, frames.len(), tally), frames.len());
        self.cursor.prefetch(wanted);
        for (ahead, frame) in (0..wanted).zip(frames) {
            if let Some(bytes) = self.bytes(self.empty(self.cursor.next.get().wrapping_add(ahead)))
            {
                prefetch_to_write(bytes);
                prefetch_to_write(second_line(bytes, frame.frame_len()));
            }
        }
        let (mut count, mut octets, mut are_plain) = (0_u16, 0, true);
        for frame in &frames[..wanted.into()] {
            let is_plain = buffers::is_plain(frame.head(), &self.pool);
            let has_slot = self.cursor.known(lead) > 0;
            if !(is_plain && has_slot && self.write(frame) || self.write_in_parts(frame, tally)) {
                break;
            }
            are_plain &= is_plain;
            count += 1;
            octets += frame.frame_len();
        }
        self.cursor.send();
        if are_plain {
            // SAFETY: a pointer is a place that is filled.
            let sent = unsafe { std::slice::from_raw_parts(raw.as_ptr().cast(), count.into()) };
            // SAFETY: the peer has copies of these, and nothing refers to them any more.
            unsafe { buffers::give_back(&self.pool, sent) };
        } else {
            // SAFETY: as above.
            unsafe { dpdk_sys::rte_pktmbuf_free_bulk(raw.as_mut_ptr(), count.into()) };
        }
        tally.count(count.into(), octets);
        count.into()
    }

    /// Puts a frame of one part into the next slot, if it fits.
    #[inline]
    fn write(&mut self, frame: &Mbuf) -> bool {
        let (slot, len) = (self.empty(self.cursor.next.get()), u32::from(frame.head().data_len));
        let Some(to) = self.bytes(slot).filter(|_| len <= slot.len) else { return false };
        // SAFETY: the slot's buffer is in its region, and has room.
        unsafe { copy(frame.bytes().as_ptr(), to, len as usize) };
        self.cursor.ring.set(self.cursor.next.get(), Descriptor { flags: 0, len, ..slot });
        self.cursor.next.advance(1);
        true
    }

    /// Spreads a frame over as many slots as it takes, if there are as many.
    #[cold]
    fn write_in_parts(&mut self, frame: &Mbuf, tally: &Tally) -> bool {
        self.cursor.look(tally);
        let mut start = 0;
        for ahead in 0..self.cursor.known(self.lead()) {
            let position = self.cursor.next.get().wrapping_add(ahead);
            let slot = self.empty(position);
            let Some(to) = self.bytes(slot).filter(|_| slot.len > 0) else {
                tally.is_broken.store(true, Relaxed);
                return false;
            };
            let len = slot.len.min(frame.frame_len() - start);
            let (mut skip, mut done) = (start as usize, 0);
            for part in frame.parts() {
                let rest = part.get(skip..).unwrap_or_default();
                let share = rest.len().min(len as usize - done);
                // SAFETY: the slot's buffer is in its region, and all shares together are at most `len`.
                unsafe { copy(rest.as_ptr(), to.wrapping_add(done), share) };
                (skip, done) = (skip.saturating_sub(part.len()), done + share);
            }
            start += len;
            // Every slot but the last is full, so giving up leaves each with the length it had.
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

/// Copies the shortest frames without a call.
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
