//! Transmits or drops frames, and counts both.

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::InterfaceId;
use rtrb::Producer;
use wire::ethernet::Header;

use super::{Egress, Origin, Queue, TxBuffer};
use crate::capture::{Event, Record};
use crate::counters::{CounterWriter, PortSlot, TxMeta};
use crate::events::{self, DropSample};
use crate::frame::{BURST, Frame, FrameBurst, Io};
use crate::image::Image;

/// Maximum TX retries after a device accepts only part of a burst.
const RETRIES: usize = 3;
/// The golden ratio of 2^16, whose multiples spread evenly.
const ROTATION_STEP: u16 = 0x9e37;

impl<F: Frame> Egress<F> {
    /// Counts a drop, samples the frame if requested, and queues its buffer for bulk free.
    #[inline(never)]
    pub(in crate::pipeline) fn drop<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: F,
        reason: DropReason,
        origin: Origin,
    ) {
        self.count_drop(&frame, reason, origin);
        self.discard(io, frame);
    }

    pub(in crate::pipeline) fn count_drop(
        &mut self,
        frame: &F,
        reason: DropReason,
        origin: Origin,
    ) {
        self.taps.capture(Event::Dropped(reason), frame, origin);
        if self.counters.count_drop(origin.port, reason)
            || reason == DropReason::TrunkStandby
                && self.counters.disarm_vid(outer_vid(frame.bytes()))
        {
            sample(&mut self.counters, &mut self.samples, frame, reason, origin);
        }
    }

    /// Samples, if requested, a frame that would be dropped for `reason` if the kernel did not take it. `origin` names the
    /// tap's port, which has no such drops, so that no real drop loses its sample.
    pub(in crate::pipeline) fn sample_undropped(
        &mut self,
        frame: &F,
        reason: DropReason,
        origin: Origin,
    ) {
        if self.counters.disarm(origin.port, reason) {
            sample(&mut self.counters, &mut self.samples, frame, reason, origin);
        }
    }

    /// Counts a frame that is dropped as `vlan_unknown` for its outer VID. The tag is read again here, so that
    /// classification need not keep it.
    #[inline(never)]
    pub(in crate::pipeline) fn count_unknown_vlan(&self, image: &Image, frame: &F, port: PortSlot) {
        if let Some((_, base)) = image.vid_bases.iter().find(|(trunk, _)| *trunk == port)
            && let Ok(Header { outer: Some(tag), .. }) = Header::parse(frame.bytes())
        {
            self.counters.count_unknown_vid(base | u32::from(tag.vid_raw()));
        }
    }

    /// Counts a packet whose reassembly failed. Its fragments were counted as consumed, so the packet counts as a
    /// dropped copy.
    pub(in crate::pipeline) fn count_reassembly_failure(&mut self, sample: DropSample) {
        self.counters.count_copies(1);
        self.count_sampled_drop(sample);
    }

    /// Counts the drop of a frame that has no buffer.
    pub(in crate::pipeline) fn count_sampled_drop(&mut self, sample: DropSample) {
        let DropSample { reason, port, ticks, len, .. } = sample;
        let record = Record { event: Event::Dropped(reason), port, ticks, len };
        self.taps.offer(record, sample.interface, &sample.head);
        if self.counters.count_drop(sample.port, sample.reason)
            && self.samples.push(sample).is_err()
        {
            self.counters.lost().samples += 1;
        }
    }

    /// Counts frames handed over by another worker that a device accepted.
    pub(in crate::pipeline) fn count_handover_sent(&mut self, tx_metas: &[TxMeta]) {
        self.counters.count_taken_over(tx_metas.len() as u64);
        count_sent(&mut self.counters, tx_metas);
    }

    /// Counts a frame handed over by another worker that could not be sent.
    pub(in crate::pipeline) fn count_handover_drop(
        &mut self,
        frame: &F,
        tx_meta: TxMeta,
        reason: DropReason,
        interface: InterfaceId,
        now: u64,
    ) {
        self.counters.count_taken_over(1);
        self.count_drop(frame, reason, Origin { interface, port: tx_meta.port(), now });
    }

    /// Queues a buffer for bulk free.
    pub(in crate::pipeline) fn discard<I: Io<Frame = F>>(&mut self, io: &mut I, frame: F) {
        if self.discard.is_full() {
            io.release(&mut self.discard);
        }
        let _ = self.discard.try_push(frame);
    }

    /// Sends all queued frames and frees all discarded buffers.
    #[inline]
    pub(in crate::pipeline) fn flush<I: Io<Frame = F>>(&mut self, io: &mut I, now: u64) {
        self.send_all(io, now);
        self.deadline.reset();
    }

    /// Retries a failed copy after sending the TX buffers. Flooding a burst to a thousand VMs needs more copies than
    /// the pool has buffers, and sending frees them.
    #[cold]
    #[inline(never)]
    pub(in crate::pipeline) fn flush_and_copy<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: &F,
        now: u64,
    ) -> Option<F> {
        self.send_all(io, now);
        io.copy(frame)
    }

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "the end of every turn")]
    pub(in crate::pipeline) fn send_all<I: Io<Frame = F>>(&mut self, io: &mut I, now: u64) {
        while let Some(interface) = self.pending.pop() {
            self.send(io, interface, now);
            if let Some(tx_buffer) = self.tx_buffers.get_mut(interface.index()) {
                tx_buffer.is_listed = false;
            }
        }
        if !self.discard.is_empty() {
            io.release(&mut self.discard);
        }
    }

    /// Sends the TX buffer of one device. Both of its queues are empty afterwards.
    #[inline(never)]
    pub(super) fn send<I: Io<Frame = F>>(&mut self, io: &mut I, interface: InterfaceId, now: u64) {
        if self.taps.is_active() {
            std::hint::cold_path();
            self.tap_sent(io, interface, now);
        }
        self.send_queue(
            io,
            interface,
            |tx_buffer| &mut tx_buffer.priority,
            |io: &mut I, interface, frames, _| io.transmit_priority(interface, frames),
            now,
        );
        if self.deadline.is_expired(interface, || io.now(now)) {
            self.drop_expired(io, interface, now);
        }
        self.send_queue(io, interface, |tx_buffer| &mut tx_buffer.data, I::transmit_data, now);
    }

    #[inline]
    fn send_queue<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        interface: InterfaceId,
        select: impl FnOnce(&mut TxBuffer<F>) -> &mut Queue<F>,
        tx_burst: impl Fn(&mut I, InterfaceId, &mut FrameBurst<F>, &mut [TxMeta]),
        now: u64,
    ) {
        let queue = self.tx_buffers.get_mut(interface.index()).map(select);
        let Some(queue) = queue.filter(|queue| !queue.frames.is_empty()) else { return };
        let waiting = queue.frames.len().min(BURST);
        let tx_metas = &mut queue.tx_metas[..waiting];
        let handed = io.hand_over(interface, &mut queue.frames, tx_metas).min(waiting);
        if handed > 0 {
            self.counters.count_handed_over(handed as u64);
        }
        let tx_metas = &mut tx_metas[handed..];
        let unsent = transmit(&mut queue.frames, |frames| {
            let sent = tx_metas.len().saturating_sub(frames.len());
            tx_burst(io, interface, frames, &mut tx_metas[sent..]);
        });
        let (sent, left) = tx_metas.split_at(tx_metas.len().saturating_sub(unsent));
        count_sent(&mut self.counters, sent);
        if unsent > 0 {
            self.rotation = self.rotation.wrapping_add(ROTATION_STEP);
            let up = io.link_up(interface);
            let reason = if up { DropReason::TxFull } else { DropReason::TxLinkDown };
            for (frame, tx_meta) in queue.frames.iter().zip(left) {
                let origin = Origin { interface, port: tx_meta.port(), now };
                self.taps.capture(Event::Dropped(reason), frame, origin);
                if self.counters.count_drop(origin.port, reason) {
                    sample(&mut self.counters, &mut self.samples, frame, reason, origin);
                }
            }
            io.release(&mut queue.frames);
            queue.frames.clear();
        }
    }

    /// Whether no frame is queued for sending or freeing.
    pub(in crate::pipeline) fn is_empty(&self) -> bool {
        self.pending.is_empty() && self.discard.is_empty() && self.backlog.is_empty()
    }
}

/// Returns 0 for a frame without a tag.
fn outer_vid(frame: &[u8]) -> u16 {
    let Ok(Header { outer: Some(tag), .. }) = Header::parse(frame) else { return 0 };
    tag.vid_raw()
}

#[cold]
fn sample<F: Frame>(
    counters: &mut CounterWriter,
    samples: &mut Producer<DropSample>,
    frame: &F,
    reason: DropReason,
    origin: Origin,
) {
    let sample = DropSample {
        reason,
        port: origin.port,
        interface: origin.interface,
        len: u32::try_from(frame.pkt_len()).unwrap_or(u32::MAX),
        ticks: origin.now,
        head: events::head(frame.bytes()),
    };
    if samples.push(sample).is_err() {
        counters.lost().samples += 1;
    }
}

/// Offers frames to a device with retries. Returns how many it did not accept.
fn transmit<F>(frames: &mut FrameBurst<F>, mut offer: impl FnMut(&mut FrameBurst<F>)) -> usize {
    for _ in 0..=RETRIES {
        let before = frames.len();
        offer(frames);
        if frames.is_empty() || frames.len() == before {
            break;
        }
    }
    frames.len()
}

/// Counts sent frames, in bulk for a port or a VID that they all share.
#[inline]
fn count_sent(counters: &mut CounterWriter, tx_metas: &[TxMeta]) {
    let Some(first) = tx_metas.first() else { return };
    // A burst usually has one port and often one VID, which vector code detects quickly.
    let (differ, len) = first.compare(tx_metas);
    let frames = tx_metas.len() as u64;
    if differ >> 32 == 0 {
        counters.count_tx(first.port(), frames, len);
    } else {
        counters.count_tx_each(tx_metas, |tx_meta| (tx_meta.port(), tx_meta.frame_len()));
    }
    let vids = counters.vids();
    if differ << 32 == 0 {
        vids.count_tx(first.vid_counter(), frames, len);
    } else {
        for tx_meta in tx_metas {
            vids.count_tx(tx_meta.vid_counter(), 1, tx_meta.frame_len());
        }
    }
}
