//! XDP receive and transmit queues, which copy frames between the pool and the sockets' memory.

use super::channel::{CHUNK_LEN, Channel, RING};
use crate::mbuf::Mbuf;
use crate::mempool::Mempool;
use crate::packet::{Open, add};
use crate::queue::BURST;
use arrayvec::ArrayVec;
use dpdk_sys::rte_mbuf;
use libc::xdp_desc;
use std::mem::MaybeUninit;
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Receives from a subset of the kernel's queues.
#[derive(Debug)]
pub(crate) struct Receiver {
    pub(crate) index: u16,
    /// The channels that only this receiver reads.
    pub(super) channels: Vec<Arc<Channel>>,
    /// Keeps the device started.
    pub(super) _open: Arc<Open>,
    pub(super) pool: Mempool,
}

impl Receiver {
    /// Fills `slots` from the front with buffers that the caller then owns, and returns their number.
    #[inline(never)]
    pub(crate) fn receive(&mut self, slots: &mut [MaybeUninit<*mut rte_mbuf>]) -> usize {
        let mut count = 0;
        for channel in &self.channels {
            count += self.receive_from(channel, &mut slots[count..]);
            if channel.is_zero_copy && channel.fill.needs_wakeup() {
                channel.wake_receiver();
            }
            if channel.has_backlog.load(Ordering::Acquire) {
                flush(channel);
            }
        }
        if count == slots.len() {
            // Rotate the polling order, so that a busy queue does not starve the others.
            self.channels.rotate_left(1);
        }
        count
    }

    /// The sockets, one of which is readable when a frame has arrived.
    pub(crate) fn descriptors(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.channels.iter().map(|channel| channel.socket.descriptor())
    }

    /// Whether frames wait for [`receive`](Self::receive) to have the kernel send them.
    pub(crate) fn has_backlog(&self) -> bool {
        self.channels.iter().any(|channel| channel.has_backlog.load(Ordering::Acquire))
    }

    fn receive_from(&self, channel: &Channel, slots: &mut [MaybeUninit<*mut rte_mbuf>]) -> usize {
        let waiting = channel.received.waiting().min(slots.len()).min(BURST);
        let mut buffers = ArrayVec::<Mbuf, BURST>::new();
        if waiting == 0 || !self.pool.allocate_bulk(&mut buffers, waiting) {
            return 0;
        }
        let (counters, mut chunks) = (&channel.counters, ArrayVec::<u64, BURST>::new());
        let (mut count, mut total_len) = (0, 0);
        let copy = |xdp_desc { addr, len, .. }| {
            // SAFETY: the kernel wrote a frame of `len` bytes there, and we own the chunk until it returns to the fill
            // ring.
            let frame = unsafe { std::slice::from_raw_parts(channel.bytes(addr), len as usize) };
            chunks.push(addr & !u64::from(CHUNK_LEN - 1));
            if let Some(mut buffer) = buffers.pop()
                && buffer.append(frame)
            {
                slots[count].write(buffer.into_raw());
                count += 1;
                total_len += frame.len();
            } else {
                add(&counters.receive_errors, 1);
            }
        };
        // SAFETY: no other receiver has this channel, so this is the receive ring's only consumer.
        unsafe { channel.received.consume(waiting, copy) };
        // SAFETY: no other receiver has this channel, so this is the fill ring's only producer.
        unsafe { channel.fill.produce(chunks) };
        add(&counters.received_frames, count);
        add(&counters.received_bytes, total_len);
        count
    }
}

/// Sends on one of the kernel's queues without blocking.
#[derive(Debug)]
pub(crate) struct Sender {
    pub(crate) index: u16,
    channel: Arc<Channel>,
    open: Arc<Open>,
    /// Transmit chunks that the kernel does not hold. The capacity suffices for all chunks.
    free: Vec<u64>,
}

impl Sender {
    /// Creates the only sender of `channel`.
    pub(super) fn new(index: u16, channel: Arc<Channel>, open: Arc<Open>) -> Self {
        let free = (RING..2 * RING).map(|chunk| u64::from(chunk * CHUNK_LEN)).collect();
        Self { index, channel, open, free }
    }

    pub(crate) fn max_frame_len(&self) -> u32 {
        self.open.max_frame_len.min(CHUNK_LEN)
    }

    /// Takes at most [`BURST`] buffers from the front of `raw`, and returns their number.
    ///
    /// # Safety
    /// The caller owns the buffers, and does not use those that this call takes.
    #[inline(never)]
    pub(crate) unsafe fn transmit(&mut self, raw: &mut [*mut rte_mbuf]) -> usize {
        // SAFETY: `Mbuf` is a transparent wrapper of a buffer pointer, and the buffers are only borrowed here.
        let frames =
            unsafe { std::slice::from_raw_parts(raw.as_ptr().cast(), raw.len().min(BURST)) };
        let taken = self.send(frames);
        let count = u32::try_from(taken).unwrap_or(0);
        // SAFETY: the caller gives up the first `count` buffers, and nothing refers to them any more.
        unsafe { dpdk_sys::rte_pktmbuf_free_bulk(raw.as_mut_ptr(), count) };
        taken
    }

    fn send(&mut self, frames: &[Mbuf]) -> usize {
        let (channel, lengths) = (&*self.channel, 1..=self.max_frame_len());
        if channel.has_backlog.load(Ordering::Acquire) {
            return 0;
        }
        // SAFETY: no other sender has this channel, so this is the completion ring's only consumer.
        unsafe { channel.completed.consume(usize::MAX, |chunk| self.free.push(chunk)) };
        let frames = &frames[..frames.len().min(self.free.len())];
        let fits = |frame: &&Mbuf| frame.segments() == 1 && lengths.contains(&frame.frame_len());
        let (mut count, mut total_len) = (0, 0);
        let copies =
            frames.iter().filter(fits).zip(self.free.iter().rev()).map(|(frame, &addr)| {
                let bytes = frame.bytes();
                // SAFETY: the chunk is on the free list, so the kernel does not use it, and the frame fits into it.
                unsafe {
                    channel.bytes(addr).copy_from_nonoverlapping(bytes.as_ptr(), bytes.len());
                };
                count += 1;
                total_len += bytes.len();
                xdp_desc { addr, len: frame.frame_len(), options: 0 }
            });
        // SAFETY: no other sender has this channel, so this is the transmit ring's only producer.
        unsafe { channel.to_send.produce(copies) };
        if channel.is_zero_copy {
            if channel.to_send.needs_wakeup() {
                kick(channel);
            }
        } else if kick(channel) {
            flush(channel);
        } else {
            // The link is down, so withdraw the queued frames. Otherwise they would be sent when the link returns, long
            // after the forwarding lease was checked.
            channel.to_send.retract();
            return 0;
        }
        self.free.truncate(self.free.len() - count);
        let counters = &channel.counters;
        add(&counters.sent_frames, count);
        add(&counters.sent_bytes, total_len);
        add(&counters.transmit_errors, frames.len() - count);
        frames.len()
    }
}

/// Kicks the channel. Returns `false` if the interface is down or gone, in which case the kernel has not read the ring.
fn kick(channel: &Channel) -> bool {
    let done = channel.kick().map_err(crate::Errno::get);
    if done == Err(libc::EBUSY) {
        // The driver has dropped a frame.
        add(&channel.counters.transmit_errors, 1);
    }
    !matches!(done, Err(libc::ENETDOWN | libc::ENXIO))
}

/// Kicks the channel until its transmit ring stops draining. One kick sends at most 32 frames, and stops at a dropped
/// frame.
fn flush(channel: &Channel) {
    let (mut before, mut waiting) = (usize::MAX, channel.to_send.waiting());
    while (1..before).contains(&waiting) {
        kick(channel);
        (before, waiting) = (waiting, channel.to_send.waiting());
    }
    channel.has_backlog.store(waiting > 0, Ordering::Release);
}
