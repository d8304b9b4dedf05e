//! The receive queue of an interface's packet sockets: converts socket messages into wire frames.

use super::control_filter::Class;
use super::doorbell::Arrival;
use super::intake::Intake;
use super::socket::Message;
use super::{Open, add};
use crate::mbuf::Mbuf;
use crate::mempool::Mempool;
use crate::offload::{Malformed, Segments, VIRTIO_HEADER_LEN};
use crate::queue::BURST;
use arrayvec::ArrayVec;
use dpdk_sys::rte_mbuf;
use std::mem::MaybeUninit;
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::sync::Arc;

/// Room for one super-frame of 64 KiB, or for a burst of ordinary frames.
const STAGING_LEN: usize = 72 << 10;
/// Length of the two MAC addresses, after which a VLAN tag is inserted.
const ADDRESSES_LEN: usize = 12;

/// Receives from one interface. Holds no pool buffer between calls.
#[derive(Debug)]
pub(crate) struct Receiver {
    intake: Arc<Intake>,
    /// The class of the announced frames.
    class: Class,
    /// Number of frames that a notification ring has reported and that are not yet read from its socket.
    announced: usize,
    /// Length in bytes of the longest frame that the notification ring reported in its last poll.
    longest: usize,
    /// Messages from the last system call, newest first. Their bytes are in `staging`.
    staged: ArrayVec<Message, BURST>,
    staging: Box<[u8]>,
    /// The frame that is being delivered, which may take several bursts.
    current: Option<Delivery>,
    open: Arc<Open>,
    pool: Mempool,
}

#[derive(Debug)]
struct Delivery {
    frame: Range<usize>,
    tag: Option<[u8; 4]>,
    segments: Segments,
    next: usize,
}

impl Receiver {
    pub(super) fn new(intake: Arc<Intake>, open: Arc<Open>, pool: Mempool) -> Self {
        Self {
            intake,
            class: Class::Data,
            announced: 0,
            longest: 0,
            staged: ArrayVec::new(),
            staging: vec![0; STAGING_LEN].into(),
            current: None,
            open,
            pool,
        }
    }

    /// Fills `slots` from the front with buffers that the caller then owns, and returns their number.
    #[inline]
    pub(crate) fn receive(&mut self, slots: &mut [MaybeUninit<*mut rte_mbuf>]) -> usize {
        if self.is_idle() { 0 } else { self.fill(slots) }
    }

    /// Whether no frame is waiting.
    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        !self.is_staged() && self.announced == 0 && !self.intake.has_pending()
    }

    /// The sockets, one of which is readable when a frame has arrived.
    pub(crate) fn descriptors(&self) -> [BorrowedFd<'_>; 2] {
        self.intake.descriptors()
    }

    #[inline]
    fn is_staged(&self) -> bool {
        self.current.is_some() || !self.staged.is_empty()
    }

    fn fill(&mut self, slots: &mut [MaybeUninit<*mut rte_mbuf>]) -> usize {
        let (mut frames, room) = (ArrayVec::new(), slots.len().min(BURST));
        // A round may yield no deliverable frame; limit the retries so that other queues are not starved.
        for _ in 0..4 {
            if !self.is_staged() {
                self.stage();
            }
            self.deliver(&mut frames, room);
            if !frames.is_empty() {
                break;
            }
        }
        let counters = &self.open.counters;
        add(&counters.received_frames, frames.len());
        add(&counters.received_bytes, frames.iter().map(|frame| frame.bytes().len()).sum());
        let count = frames.len();
        for (slot, frame) in slots.iter_mut().zip(frames) {
            slot.write(frame.into_raw());
        }
        count
    }

    /// Takes the next arrivals of one class, at most a burst and about as many as fit into the staging buffer.
    fn poll_doorbells(&mut self) {
        let turn = if self.class == Class::Data { Class::Control } else { Class::Data };
        let Some(class) = self.intake.next(turn) else { return };
        (self.class, self.longest) = (class, 0);
        for _ in 0..BURST {
            let Some(Arrival { len, is_queued }) = self.intake.inlet(class).doorbell.take() else {
                break;
            };
            if is_queued {
                self.announced += 1;
                self.longest = self.longest.max(len);
            } else {
                add(&self.open.counters.missed_frames, self.intake.frames_in(len));
            }
            let is_full = self.announced * self.longest >= STAGING_LEN;
            if is_full || self.intake.next(class) != Some(class) {
                break;
            }
        }
    }

    /// Reads as many announced frames as fit into the staging buffer.
    fn stage(&mut self) {
        if self.announced == 0 {
            self.poll_doorbells();
        }
        let stride = (VIRTIO_HEADER_LEN + self.longest).next_multiple_of(64).min(STAGING_LEN);
        let asked = self.announced.min(STAGING_LEN / stride);
        if asked == 0 {
            return;
        }
        let socket = &self.intake.inlet(self.class).socket;
        let error = match socket.receive(self.staging.chunks_exact_mut(stride).take(asked)) {
            Ok(messages) => {
                self.announced -= messages.len();
                self.staged = messages;
                self.staged.reverse();
                // The kernel saves the error that ended a batch for the next call, which may be a send, so fetch it
                // here.
                if self.staged.len() < asked { socket.take_error() } else { 0 }
            }
            Err(errno) => errno.get(),
        };
        match error {
            // The kernel has dropped a super-frame of a kind that no virtio header describes.
            libc::EINVAL => {
                self.announced = self.announced.saturating_sub(1);
                add(&self.open.counters.receive_errors, 1);
            }
            libc::EAGAIN => self.announced = 0,
            // `ENETDOWN` is reported once after the interface was down, and loses no frame.
            _ => {}
        }
    }

    /// Copies staged frames into pool buffers. If the pool is exhausted, the rest stays staged.
    fn deliver(&mut self, frames: &mut ArrayVec<Mbuf, BURST>, room: usize) {
        while frames.len() < room {
            let Some(delivery) = &mut self.current else {
                let Some(message) = self.staged.pop() else { return };
                self.current = Delivery::of(message, &mut self.staging).ok();
                match &self.current {
                    Some(Delivery { segments, .. }) if segments.count() > 1 => {
                        self.intake.note_segment(segments.head_len(), segments.payload_len());
                    }
                    Some(_) => {}
                    None => add(&self.open.counters.receive_errors, 1),
                }
                continue;
            };
            let Some(mut mbuf) = self.pool.allocate() else { return };
            if delivery.write_next(&self.staging, &mut mbuf).is_ok() {
                frames.push(mbuf);
            } else {
                add(&self.open.counters.receive_errors, 1);
                delivery.next = delivery.segments.count();
            }
            if delivery.next == delivery.segments.count() {
                self.current = None;
            }
        }
    }
}

impl Delivery {
    fn of(Message { bytes, tag }: Message, staging: &mut [u8]) -> Result<Self, Malformed> {
        let message = staging.get_mut(bytes.clone()).and_then(<[u8]>::split_first_chunk_mut);
        let (header, frame) = message.ok_or(Malformed)?;
        let segments = Segments::of(*header, frame)?;
        Ok(Self { frame: bytes.start + VIRTIO_HEADER_LEN..bytes.end, tag, segments, next: 0 })
    }

    /// Writes the next segment into `mbuf`. Fails if it is longer than the buffer.
    fn write_next(&mut self, staging: &[u8], mbuf: &mut Mbuf) -> Result<(), Malformed> {
        let frame = staging.get(self.frame.clone()).ok_or(Malformed)?;
        let [head, payload] = self.segments.parts(frame, self.next);
        if head.len() < ADDRESSES_LEN || !mbuf.append(head) || !mbuf.append(payload) {
            return Err(Malformed);
        }
        self.segments.finish(mbuf.bytes_mut(), self.next)?;
        if let Some(tag) = self.tag {
            if !mbuf.prepend(4) {
                return Err(Malformed);
            }
            let bytes = mbuf.bytes_mut();
            bytes.copy_within(4..4 + ADDRESSES_LEN, 0);
            bytes[ADDRESSES_LEN..ADDRESSES_LEN + 4].copy_from_slice(&tag);
        }
        self.next += 1;
        Ok(())
    }
}
