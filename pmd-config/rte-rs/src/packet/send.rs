//! The transmit queue of a packet socket.
//!
//! The kernel spends about as much time on a super-frame as on one frame, so consecutive frames of a flow are
//! [merged](crate::offload::Leader). The socket bypasses the queueing discipline, and there the kernel refuses a
//! super-frame that the device cannot segment. Its frames then leave one by one.
//!
//! Frames that wait at a slow port behind a veth stay charged to the socket. That port's queue counts packets, so
//! super-frames would fill the socket and stop all its traffic. Nothing is merged while the socket has a backlog, and
//! control frames leave by a socket of their own.

use super::socket::{Outgoing, Socket};
use super::{Open, add};
use crate::mbuf::Mbuf;
use crate::offload::{Leader, Merged, VIRTIO_HEADER_LEN};
use crate::queue::{BURST, TxQueue};
use arrayvec::ArrayVec;
use dpdk_sys::rte_mbuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// The oldest kernel that is given super-frames. Some before it pass a tagged one to the driver with wrong offsets.
const MERGING_KERNEL: [u32; 2] = [6, 1];
/// The most frames for which a refusal stops merging. The kernel counts each refusal as a drop of the interface.
const LONGEST_PAUSE: usize = 1 << 20;
/// The socket has a backlog from this many bytes on, or from an eighth of a small buffer. The rest holds single frames.
const BACKLOG: libc::c_int = 512 << 10;

/// One message to the kernel: a super-frame, or `None` for a single frame.
#[derive(Debug)]
struct Message(Option<Merged>);

impl Message {
    fn frame_count(&self) -> usize {
        self.0.as_ref().map_or(1, Merged::count)
    }
}

/// The messages for a burst.
type Plan = ArrayVec<Message, BURST>;

/// Sends on one socket without blocking.
#[derive(Debug)]
pub(crate) struct Sender {
    open: Arc<Open>,
    socket: Arc<Socket>,
    /// The queue for control frames.
    pub(crate) express: Option<TxQueue>,
    /// The interface's MAC, which is the source of the host's tunnel packets. `None` if nothing is merged.
    own: Option<[u8; 6]>,
    pauses: [Pause; Leader::SHAPES],
    max_backlog: libc::c_int,
}

/// Stops the merging of one shape of frames after a refusal. The cause may be a full ring, or a setting that changes,
/// so merging is tried again, at doubling intervals.
#[derive(Clone, Copy, Debug, Default)]
struct Pause {
    /// Number of frames that still leave one by one.
    left: usize,
    /// Length of the last pause, or 0 if a super-frame has been accepted since.
    len: usize,
}

impl Pause {
    fn begin(&mut self) {
        self.len = (2 * self.len).clamp(BURST, LONGEST_PAUSE);
        self.left = self.len;
    }

    /// Whether the next frame has to leave alone.
    const fn skips_frame(&mut self) -> bool {
        let is_paused = self.left > 0;
        self.left = self.left.saturating_sub(1);
        is_paused
    }
}

impl Sender {
    pub(super) fn new(open: Arc<Open>, socket: Arc<Socket>, mac: [u8; 6]) -> Self {
        let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
        let numbers = release.split(['.', '-']).map_while(|part| part.trim().parse::<u32>().ok());
        let own = numbers.ge(MERGING_KERNEL).then_some(mac);
        let max_backlog = BACKLOG.min(socket.send_buffer() / 8);
        Self {
            open,
            socket,
            express: None,
            own,
            pauses: [Pause::default(); Leader::SHAPES],
            max_backlog,
        }
    }

    /// See [`TxQueue::max_frame_len`](crate::TxQueue::max_frame_len).
    pub(crate) fn max_frame_len(&self) -> u32 {
        self.open.max_frame_len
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

    /// Returns the number of frames sent or dropped. A frame that the kernel rejects is counted and skipped: a veth
    /// rejects any frame that is too long for its peer.
    fn send(&mut self, frames: &[Mbuf]) -> usize {
        let (mut rest, mut plan, mut may_be_stale) = (frames, Plan::new(), true);
        self.plan(rest, &mut plan);
        if plan.len() < rest.len() && self.socket.send_backlog() > self.max_backlog {
            plan = rest.iter().map(|_| Message(None)).collect();
        }
        let mut messages = plan.as_slice();
        while let Some(Message(first)) = messages.first() {
            let outcome = self.socket.send(outgoing(messages, rest));
            let (done, is_sent) = match (outcome.map_err(crate::Errno::get), first) {
                (Ok(0) | Err(libc::EAGAIN), _) => break,
                (Ok(sent), _) => (sent, true),
                // The error may be left over from an earlier call, so retry this message once.
                (Err(libc::ENETDOWN | libc::EINVAL), _) if may_be_stale => {
                    may_be_stale = false;
                    continue;
                }
                (Err(_), Some(refused)) => {
                    self.pauses[refused.shape()].begin();
                    self.plan(rest, &mut plan);
                    messages = &plan;
                    continue;
                }
                (Err(_), None) => (1, false),
            };
            let (done, later) = messages.split_at(done.min(messages.len()));
            let (taken, left) = rest.split_at(done.iter().map(Message::frame_count).sum());
            let counters = &self.open.counters;
            if is_sent {
                for merged in done.iter().filter_map(|message| message.0.as_ref()) {
                    self.pauses[merged.shape()].len = 0;
                }
                add(&counters.sent_frames, taken.len());
                add(&counters.sent_bytes, taken.iter().map(|frame| frame.bytes().len()).sum());
            } else {
                add(&counters.transmit_errors, 1);
            }
            (messages, rest) = (later, left);
        }
        frames.len() - rest.len()
    }

    /// Divides at most [`BURST`] frames into messages.
    fn plan(&mut self, mut frames: &[Mbuf], plan: &mut Plan) {
        plan.clear();
        while let Some((first, following)) = frames.split_first() {
            let message = Message(self.merge(whole(first), following));
            frames = frames.get(message.frame_count()..).unwrap_or_default();
            plan.push(message);
        }
    }

    #[inline]
    fn merge(&mut self, first: &[u8], following: &[Mbuf]) -> Option<Merged> {
        let leader = Leader::of(first, self.own?)?;
        // The kernel checks only single frames against the MTU.
        if self.open.is_exact.load(Relaxed)
            || self.pauses[leader.shape()].skips_frame()
            || first.len() > self.max_frame_len() as usize
        {
            return None;
        }
        leader.merge(following.iter().map(whole))
    }
}

/// The bytes of a frame. One in several buffers is passed on as an empty one, which the kernel rejects.
fn whole(frame: &Mbuf) -> &[u8] {
    if frame.segments() == 1 { frame.bytes() } else { &[] }
}

/// Pairs each message with its bytes in `frames`.
fn outgoing<'m>(
    messages: &'m [Message],
    mut frames: &'m [Mbuf],
) -> impl Iterator<Item = Outgoing<'m, impl Iterator<Item = &'m [u8]>>> {
    static NO_OFFLOADS: [u8; VIRTIO_HEADER_LEN] = [0; VIRTIO_HEADER_LEN];
    messages.iter().map(move |message| {
        let (header, skipped) =
            message.0.as_ref().map_or((&NO_OFFLOADS[..], 0), |one| (one.header(), one.head_len()));
        let own = frames.split_off(..message.frame_count()).unwrap_or_default();
        let parts = own.iter().map(move |frame| whole(frame).get(skipped..).unwrap_or_default());
        Outgoing { header, parts }
    })
}
