//! Bursts, which are copied between the pool and the memory of the sockets.

use super::channel::{Channel, RING};
use crate::mbuf::Mbuf;
use crate::mempool::Mempool;
use crate::packet::{Open, add};
use crate::queue::BURST;
use arrayvec::ArrayVec;
use dpdk_sys::rte_mbuf;
use libc::xdp_desc;
use std::mem::MaybeUninit;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Receives from some of the kernel's queues.
#[derive(Debug)]
pub(crate) struct Receiver {
    pub(crate) index: u16,
    /// No other receiver has any of them.
    pub(super) channels: Vec<Arc<Channel>>,
    pub(super) open: Arc<Open>,
    pub(super) pool: Mempool,
}

impl Receiver {
    /// Fills `places` from the front with buffers that are the caller's then, and says how many.
    #[inline(never)]
    pub(crate) fn receive(&mut self, places: &mut [MaybeUninit<*mut rte_mbuf>]) -> usize {
        let mut count = 0;
        for channel in &self.channels {
            count += self.receive_from(channel, &mut places[count..]);
            if channel.is_zero_copy && channel.fill.needs_wakeup() {
                channel.wake_receiver();
            }
            if channel.has_backlog.load(Ordering::Acquire) {
                flush(channel, &self.open);
            }
        }
        if count == places.len() {
            // A full queue must not starve the others.
            self.channels.rotate_left(1);
        }
        count
    }

    fn receive_from(&self, channel: &Channel, places: &mut [MaybeUninit<*mut rte_mbuf>]) -> usize {
        let waiting = channel.received.waiting().min(places.len()).min(BURST);
        let mut buffers = ArrayVec::<Mbuf, BURST>::new();
        if waiting == 0 || !self.pool.allocate_bulk(&mut buffers, waiting) {
            return 0;
        }
        let (counters, mut chunks) = (&self.open.counters, ArrayVec::<u64, BURST>::new());
        let (mut count, mut octets) = (0, 0);
        let copy = |xdp_desc { addr, len, .. }| {
            // SAFETY: the kernel has put a frame there, and the chunk is ours until it is filled in again.
            let frame = unsafe { std::slice::from_raw_parts(channel.bytes(addr), len as usize) };
            chunks.push(addr & !u64::from(channel.chunk_len - 1));
            if let Some(mut buffer) = buffers.pop()
                && buffer.append(frame)
            {
                places[count].write(buffer.into_raw());
                count += 1;
                octets += frame.len();
            } else {
                add(&counters.receive_errors, 1);
            }
        };
        // SAFETY: no other receiver has the channel.
        unsafe { channel.received.consume(waiting, copy) };
        // SAFETY: as above.
        unsafe { channel.fill.produce(chunks) };
        add(&counters.received_frames, count);
        add(&counters.received_octets, octets);
        count
    }
}

/// Sends by one of the kernel's queues, and never waits.
#[derive(Debug)]
pub(crate) struct Sender {
    pub(crate) index: u16,
    channel: Arc<Channel>,
    open: Arc<Open>,
    /// The chunks that the kernel does not have. It has room for all.
    free: Vec<u64>,
}

impl Sender {
    /// The only sender of `channel`.
    pub(super) fn new(index: u16, channel: Arc<Channel>, open: Arc<Open>) -> Self {
        let free = (RING..2 * RING).map(|chunk| u64::from(chunk * channel.chunk_len)).collect();
        Self { index, channel, open, free }
    }

    pub(crate) fn frame_octets_max(&self) -> u32 {
        self.open.frame_octets_max.min(self.channel.chunk_len)
    }

    /// Takes at most [`BURST`] buffers from the front, and says how many.
    ///
    /// # Safety
    /// The buffers are the caller's to give away.
    #[inline(never)]
    pub(crate) unsafe fn transmit(&mut self, raw: &mut [*mut rte_mbuf]) -> usize {
        // SAFETY: an `Mbuf` is a pointer to a buffer of ours, and these are only borrowed.
        let frames =
            unsafe { std::slice::from_raw_parts(raw.as_ptr().cast(), raw.len().min(BURST)) };
        let taken = self.send(frames);
        let count = u32::try_from(taken).unwrap_or(0);
        // SAFETY: so many buffers at the front are given to us, and nothing refers to them any more.
        unsafe { dpdk_sys::rte_pktmbuf_free_bulk(raw.as_mut_ptr(), count) };
        taken
    }

    fn send(&mut self, frames: &[Mbuf]) -> usize {
        let (channel, lengths) = (&*self.channel, 1..=self.frame_octets_max());
        if channel.has_backlog.load(Ordering::Acquire) {
            return 0;
        }
        // SAFETY: no other sender has the channel.
        unsafe { channel.completed.consume(usize::MAX, |chunk| self.free.push(chunk)) };
        let frames = &frames[..frames.len().min(self.free.len())];
        let fits = |frame: &&Mbuf| frame.segments() == 1 && lengths.contains(&frame.frame_len());
        let (mut count, mut octets) = (0, 0);
        let copies =
            frames.iter().filter(fits).zip(self.free.iter().rev()).map(|(frame, &addr)| {
                let bytes = frame.bytes();
                // SAFETY: the chunk is ours, and the frame fits into it.
                unsafe {
                    channel.bytes(addr).copy_from_nonoverlapping(bytes.as_ptr(), bytes.len());
                };
                count += 1;
                octets += bytes.len();
                xdp_desc { addr, len: frame.frame_len(), options: 0 }
            });
        // SAFETY: as above.
        unsafe { channel.to_send.produce(copies) };
        if channel.is_zero_copy {
            if channel.to_send.needs_wakeup() {
                kick(channel, &self.open);
            }
        } else if kick(channel, &self.open) {
            flush(channel, &self.open);
        } else {
            // They would leave when the link is back, long after the lease was checked.
            channel.to_send.retract();
            return 0;
        }
        self.free.truncate(self.free.len() - count);
        let counters = &self.open.counters;
        add(&counters.sent_frames, count);
        add(&counters.sent_octets, octets);
        add(&counters.transmit_errors, frames.len() - count);
        frames.len()
    }
}

/// False if the interface is down or gone, in which case the kernel has not looked at the ring.
fn kick(channel: &Channel, open: &Open) -> bool {
    let done = channel.kick().map_err(crate::Errno::get);
    if done == Err(libc::EBUSY) {
        // The driver has dropped a frame.
        add(&open.counters.transmit_errors, 1);
    }
    !matches!(done, Err(libc::ENETDOWN | libc::ENXIO))
}

/// Kicks for as long as that sends anything: the kernel stops after 32 frames, and after one that is dropped.
fn flush(channel: &Channel, open: &Open) {
    let (mut before, mut waiting) = (usize::MAX, channel.to_send.waiting());
    while (1..before).contains(&waiting) {
        kick(channel, open);
        (before, waiting) = (waiting, channel.to_send.waiting());
    }
    channel.has_backlog.store(waiting > 0, Ordering::Release);
}
