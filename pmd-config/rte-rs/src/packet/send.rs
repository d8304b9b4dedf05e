//! The transmit queue of a packet socket.

use super::{Open, add};
use crate::mbuf::Mbuf;
use crate::queue::BURST;
use dpdk_sys::rte_mbuf;
use std::sync::Arc;

/// Sends on one socket without blocking.
#[derive(Debug)]
pub(crate) struct Sender(pub(super) Arc<Open>);

impl Sender {
    /// See [`TxQueue::max_frame_len`](crate::TxQueue::max_frame_len).
    pub(crate) fn max_frame_len(&self) -> u32 {
        self.0.max_frame_len
    }

    /// Takes at most [`BURST`] buffers from the front of `raw`, and returns their number.
    ///
    /// # Safety
    /// The caller owns the buffers, and does not use those that this call takes.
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

    /// Returns the number of frames sent or dropped. A frame that the kernel rejects is counted and skipped: a veth
    /// rejects any frame that is too long for its peer.
    fn send(&self, frames: &[Mbuf]) -> usize {
        let Open { socket, counters, .. } = &*self.0;
        let (mut rest, mut may_be_stale) = (frames, true);
        while !rest.is_empty() {
            let done = match socket.send(rest).map_err(crate::Errno::get) {
                Ok(0) | Err(libc::EAGAIN) => break,
                Ok(sent) => {
                    let lengths = rest.iter().take(sent).map(|frame| frame.bytes().len());
                    add(&counters.sent_frames, sent);
                    add(&counters.sent_bytes, lengths.sum());
                    sent
                }
                // The error may be left over from an earlier call, so retry this frame once.
                Err(libc::ENETDOWN | libc::EINVAL) if may_be_stale => {
                    may_be_stale = false;
                    0
                }
                Err(_) => {
                    add(&counters.transmit_errors, 1);
                    1
                }
            };
            rest = rest.get(done..).unwrap_or_default();
        }
        frames.len() - rest.len()
    }
}
