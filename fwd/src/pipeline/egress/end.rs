//! Where frames end: a device takes them, or they are dropped. Either is counted.

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::InterfaceId;
use rtrb::Producer;
use wire::ethernet::Header;

use super::{Bin, Egress, Origin, Queue};
use crate::capture::{Event, Record};
use crate::counters::{CounterWriter, Note, PortSlot};
use crate::events::{self, DropSample};
use crate::frame::{BURST, Frame, FrameBurst, Io};
use crate::image::Image;

/// How often a device is asked again that took some of the frames but not all.
const RETRIES: usize = 3;

impl<F: Frame> Egress<F> {
    /// Counts a drop, samples the frame if wanted, and gives the buffer back with the next ones.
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
        self.taps.ended(Event::Dropped(reason), frame, origin);
        if self.counters.dropped(origin.port, reason) {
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
            self.counters.unknown_vid(base | u32::from(tag.vid_raw()));
        }
    }

    /// Counts a packet whose fragments did not all arrive. Those that did were consumed, so it is a copy.
    pub(in crate::pipeline) fn count_given_up(&mut self, sample: DropSample) {
        self.counters.copied(1);
        let DropSample { reason, port, ticks, octets: len, .. } = sample;
        let record = Record { event: Event::Dropped(reason), port, ticks, len };
        self.taps.offer(record, sample.interface, &sample.head);
        if self.counters.dropped(sample.port, sample.reason) && self.samples.push(sample).is_err() {
            self.counters.lost().samples += 1;
        }
    }

    /// Counts frames that another worker left to this one: a device took them.
    pub(in crate::pipeline) fn sent_for_others(&mut self, notes: &[Note]) {
        self.counters.taken_over(notes.len() as u64);
        count_sent(&mut self.counters, notes);
    }

    /// Counts a frame that another worker left to this one and that could not be sent.
    pub(in crate::pipeline) fn dropped_for_others(
        &mut self,
        (frame, note): (&F, Note),
        reason: DropReason,
        (interface, now): (InterfaceId, u64),
    ) {
        self.counters.taken_over(1);
        self.count_drop(frame, reason, Origin { interface, port: note.port(), now });
    }

    /// Gives a buffer back, later and together with others.
    pub(in crate::pipeline) fn discard<I: Io<Frame = F>>(&mut self, io: &mut I, frame: F) {
        if self.discard.is_full() {
            io.release(&mut self.discard);
        }
        let _ = self.discard.try_push(frame);
    }

    /// Sends everything that waits and gives back what is to be given back.
    #[inline]
    pub(in crate::pipeline) fn flush<I: Io<Frame = F>>(&mut self, io: &mut I, now: u64) {
        self.empty_bins(io, now);
        self.gate.end_turn();
    }

    /// A second try at a copy. A burst that is flooded to a thousand VMs makes more copies than the pool has buffers;
    /// sending those that wait in bins gives theirs back.
    #[cold]
    #[inline(never)]
    pub(in crate::pipeline) fn copy_after_sending<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: &F,
        now: u64,
    ) -> Option<F> {
        self.empty_bins(io, now);
        io.copy(frame)
    }

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "the end of every turn")]
    fn empty_bins<I: Io<Frame = F>>(&mut self, io: &mut I, now: u64) {
        while let Some(interface) = self.filled.pop() {
            self.send(io, interface, now);
            if let Some(bin) = self.bins.get_mut(interface.index()) {
                bin.listed = false;
            }
        }
        if !self.discard.is_empty() {
            io.release(&mut self.discard);
        }
    }

    /// Sends what waits for one device. Both queues are empty afterwards.
    #[inline(never)]
    pub(super) fn send<I: Io<Frame = F>>(&mut self, io: &mut I, interface: InterfaceId, now: u64) {
        if self.taps.are_on() {
            std::hint::cold_path();
            self.tap_sent(io, interface, now);
        }
        self.send_queue(io, interface, |bin| &mut bin.ahead, I::transmit_ahead, now);
        if self.gate.is_closed(interface, || io.now(now)) {
            self.withhold(io, interface, now);
        }
        self.send_queue(io, interface, |bin| &mut bin.data, I::transmit, now);
    }

    #[inline]
    fn send_queue<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        interface: InterfaceId,
        which: impl FnOnce(&mut Bin<F>) -> &mut Queue<F>,
        by: impl Fn(&mut I, InterfaceId, &mut FrameBurst<F>),
        now: u64,
    ) {
        let queue = self.bins.get_mut(interface.index()).map(which);
        let Some(queue) = queue.filter(|queue| !queue.frames.is_empty()) else { return };
        let waiting = queue.frames.len().min(BURST);
        let notes = &queue.notes[..waiting];
        let handed = io.hand_over(interface, &mut queue.frames, notes).min(waiting);
        if handed > 0 {
            self.counters.handed_over(handed as u64);
        }
        let notes = &notes[handed..];
        let unsent = transmit(&mut queue.frames, |frames| by(io, interface, frames));
        let (sent, left) = notes.split_at(notes.len().saturating_sub(unsent));
        count_sent(&mut self.counters, sent);
        if unsent > 0 {
            let up = io.link_up(interface);
            let reason = if up { DropReason::TxFull } else { DropReason::TxLinkDown };
            for (frame, note) in queue.frames.iter().zip(left) {
                let origin = Origin { interface, port: note.port(), now };
                self.taps.ended(Event::Dropped(reason), frame, origin);
                if self.counters.dropped(origin.port, reason) {
                    sample(&mut self.counters, &mut self.samples, frame, reason, origin);
                }
            }
            io.release(&mut queue.frames);
            queue.frames.clear();
        }
    }

    /// Whether nothing waits.
    pub(in crate::pipeline) fn is_empty(&self) -> bool {
        self.filled.is_empty() && self.discard.is_empty()
    }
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
        octets: u32::try_from(frame.octets()).unwrap_or(u32::MAX),
        ticks: origin.now,
        head: events::head(frame.bytes()),
    };
    if samples.push(sample).is_err() {
        counters.lost().samples += 1;
    }
}

/// How many frames the device did not take.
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

/// Counts frames for the same counters at once, and those for one port even if their VIDs differ.
#[inline]
fn count_sent(counters: &mut CounterWriter, notes: &[Note]) {
    let Some(first) = notes.first() else { return };
    // Mostly it is one port, and often one VID, which vector code sees sooner.
    let (differ, octets) = first.compare(notes);
    let frames = notes.len() as u64;
    if differ == 0 {
        counters.sent(first.port(), frames, octets);
        counters.vids().sent(first.vid_counter(), frames, octets);
    } else if differ >> 32 == 0 {
        counters.sent(first.port(), frames, octets);
        let vids = counters.vids();
        for note in notes {
            vids.sent(note.vid_counter(), 1, note.octets());
        }
    } else {
        for note in notes {
            counters.sent(note.port(), 1, note.octets());
            counters.vids().sent(note.vid_counter(), 1, note.octets());
        }
    }
}
