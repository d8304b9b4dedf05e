//! From "where to" to the device: rewrite, transmit bins, flooding.

mod end;
mod gate;
mod tapped;
mod whole;

use arrayvec::ArrayVec;
use bridge_model::catalog::reason::DropReason;
use bridge_model::types::InterfaceId;
use rtrb::Producer;
use wire::tunnel::Mark;

use super::admit::{Parsed, Shape};
use super::encap::Flow;
use super::fragment::PACKETS_PER_SECOND;
use super::protocol::{Budget, Protocol};
use super::reassembly::Reassembly;
use super::rewrite::{fits, rewrite};
use super::taps::Taps;
use super::tunnel::flow_of;
use crate::counters::{CounterWriter, Note, PortSlot, WITHOUT_LEASE};
use crate::events::DropSample;
use crate::frame::{BURST, Frame, FrameBurst, Io};
use crate::image::{ClassEntry, Image, MemberImage};
use crate::storm::{StormBuckets, StormKind, StormWay};

pub(super) use gate::Gate;
pub(super) use whole::retag_alike;

/// Frames that wait for one device, with their notes at the same index.
#[derive(Debug)]
struct Queue<F> {
    frames: FrameBurst<F>,
    notes: [Note; BURST],
}

impl<F> Queue<F> {
    fn new() -> Self {
        Self { frames: ArrayVec::new(), notes: [Note::default(); BURST] }
    }
}

/// The frames of one device: control frames go ahead of data.
#[derive(Debug)]
struct Bin<F> {
    ahead: Queue<F>,
    data: Queue<F>,
    /// It is in the list of bins that hold something.
    listed: bool,
}

/// The place that a frame is counted and sampled for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    pub(super) interface: InterfaceId,
    pub(super) port: PortSlot,
    pub(super) now: u64,
}

/// Where a burst came in.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ingress {
    pub(super) interface: InterfaceId,
    /// What untagged and tagged frames count for that do not [say themselves](Shape::port).
    pub(super) ports: [PortSlot; 2],
    pub(super) now: u64,
}

impl Ingress {
    /// The origin of one of its frames. Made only for frames that need it.
    #[inline]
    pub(super) fn origin(&self, shape: Shape) -> Origin {
        let port = shape.port().unwrap_or(self.ports[usize::from(shape.tagged())]);
        Origin { interface: self.interface, port, now: self.now }
    }
}

impl Origin {
    /// A frame that ends on its way out counts for the port where it should have left. A sample of it
    /// still names the interface that it came by: that is where the sender is.
    pub(super) fn at(self, to: &MemberImage) -> Self {
        Self { port: to.port(), ..self }
    }
}

/// A frame on its way out, beside its octets.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outgoing<'i> {
    pub(super) image: &'i Image,
    pub(super) shape: Shape,
    /// What it came in by.
    pub(super) class: &'i ClassEntry,
    pub(super) to: &'i MemberImage,
    pub(super) ingress: &'i Ingress,
    /// If it is known already.
    pub(super) flow: Option<Flow>,
    pub(super) aim: Aim,
}

/// What sends a frame where it goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Aim {
    /// Its destination is known to be there, and nowhere else: if the frame does not fit, its sender may be
    /// told. An answer to a frame that is flooded could come in the name of a station that got the frame,
    /// and teach switches a wrong place for it.
    Station,
    /// It goes to everybody.
    Flood,
    /// The control plane does.
    Order,
}

impl Outgoing<'_> {
    /// What another host is told of it.
    pub(super) const fn mark(&self) -> Mark {
        match self.aim {
            Aim::Flood => self.class.mark.flooded(),
            Aim::Station | Aim::Order => self.class.mark,
        }
    }
}

/// Everything on the way out of one worker.
#[derive(Debug)]
pub(super) struct Egress<F> {
    pub(super) counters: CounterWriter,
    /// The way to the protocol thread.
    pub(super) protocol: Protocol,
    pub(super) gate: Gate,
    /// Limits the packets that leave in fragments.
    pub(super) fragmenting: Budget,
    pub(super) reassembly: Box<Reassembly>,
    pub(super) taps: Taps,
    samples: Producer<DropSample>,
    bins: Box<[Bin<F>]>,
    /// Bins that hold something, each once.
    filled: Vec<InterfaceId>,
    discard: FrameBurst<F>,
}

impl<F: Frame> Egress<F> {
    /// For devices with numbers below `interfaces`.
    pub(super) fn new(
        interfaces: usize,
        counters: CounterWriter,
        protocol: Protocol,
        samples: Producer<DropSample>,
        gate: Gate,
        ticks_per_second: u64,
    ) -> Self {
        let bin = |_| Bin { ahead: Queue::new(), data: Queue::new(), listed: false };
        Self {
            counters,
            protocol,
            gate,
            fragmenting: Budget::new(PACKETS_PER_SECOND, ticks_per_second),
            reassembly: Box::new(Reassembly::new(ticks_per_second)),
            taps: Taps::default(),
            samples,
            bins: (0..interfaces).map(bin).collect(),
            filled: Vec::with_capacity(interfaces),
            discard: ArrayVec::new(),
        }
    }

    /// Sends a frame that [fits plainly](super::rewrite::fits_plainly) to a member: rewrite, bin.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
    pub(super) fn forward<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        mut frame: F,
        shape: Shape,
        to: &MemberImage,
        ingress: &Ingress,
    ) {
        if !rewrite(&mut frame, shape.pop(), shape.tci(), to) {
            return self.drop(io, frame, DropReason::NoBuffer, ingress.origin(shape));
        }
        self.queue_for(io, frame, to, to.interface(), ingress.now);
    }

    /// Sends any other frame to a member: into a tunnel, or after a closer look at its length.
    #[inline]
    pub(super) fn forward_closely<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: F,
        out: &Outgoing<'_>,
    ) {
        if out.to.is_local() {
            self.forward_long(io, frame, out);
        } else {
            self.tunnel(io, frame, out);
        }
    }

    #[inline(never)]
    pub(super) fn forward_long<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: F,
        out: &Outgoing<'_>,
    ) {
        if let Some(lag) = out.image.lag(out.to) {
            return self.aggregate(io, frame, lag, out);
        }
        if fits(&frame, out.shape.pop(), out.to) {
            return self.forward(io, frame, out.shape, out.to, out.ingress);
        }
        self.tell_too_big(&frame, out.to.layer3_mtu(), out);
        let origin = out.ingress.origin(out.shape).at(out.to);
        self.drop(io, frame, DropReason::MtuExceeded, origin);
    }

    /// Queues a frame that counts for `to`.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
    pub(super) fn queue_for<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: F,
        to: &MemberImage,
        interface: InterfaceId,
        now: u64,
    ) {
        let note = Note::new(to.counters(), octets(&frame));
        self.queue(io, frame, note, interface, now);
    }

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
    pub(super) fn queue<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: F,
        note: Note,
        interface: InterfaceId,
        now: u64,
    ) {
        let Some(bin) = self.bins.get_mut(interface.index()) else {
            let origin = Origin { interface, port: note.port(), now };
            return self.drop(io, frame, DropReason::TxLinkDown, origin);
        };
        if bin.data.frames.is_empty() || bin.data.frames.is_full() {
            return self.queue_first(io, frame, note, interface, now);
        }
        Self::put(&mut bin.data, frame, note);
    }

    /// A bin that is empty is listed now, one that is full sent first.
    #[inline(never)]
    fn queue_first<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: F,
        note: Note,
        interface: InterfaceId,
        now: u64,
    ) {
        if let Some(bin) = self.bin_with_room(io, interface, 1, now) {
            Self::put(&mut bin.data, frame, note);
        } else {
            let origin = Origin { interface, port: note.port(), now };
            self.drop(io, frame, DropReason::TxLinkDown, origin);
        }
    }

    /// The bin of a device, listed, with room for so many frames of data: it is sent first if it has to be.
    #[inline]
    fn bin_with_room<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        interface: InterfaceId,
        frames: usize,
        now: u64,
    ) -> Option<&mut Bin<F>> {
        if self.bins.get(interface.index())?.data.frames.remaining_capacity() < frames {
            self.send(io, interface, now);
        }
        let bin = self.bins.get_mut(interface.index())?;
        if !bin.listed {
            bin.listed = true;
            self.filled.push(interface);
        }
        Some(bin)
    }

    /// There is room: [`send`](Self::send) leaves every queue empty.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "two stores")]
    fn put(queue: &mut Queue<F>, frame: F, note: Note) {
        if let Some(place) = queue.notes.get_mut(queue.frames.len()) {
            *place = note;
            let _ = queue.frames.try_push(frame);
        }
    }

    /// Sends a frame unchanged, before any data that waits.
    pub(super) fn ahead<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: F,
        (to, vid): (&MemberImage, u16),
        now: u64,
    ) {
        let (interface, port) = (to.interface(), to.port());
        // The counter of a relay is that of VID 0.
        let counters = to.counters() | u64::from(WITHOUT_LEASE | u32::from(vid & 0xfff));
        let note = Note::new(counters, octets(&frame));
        let Some(bin) = self.bins.get_mut(interface.index()) else {
            return self.drop(io, frame, DropReason::TxLinkDown, Origin { interface, port, now });
        };
        if !bin.listed {
            bin.listed = true;
            self.filled.push(interface);
        }
        if bin.ahead.frames.is_full() {
            self.send(io, interface, now);
        }
        if let Some(bin) = self.bins.get_mut(interface.index()) {
            Self::put(&mut bin.ahead, frame, note);
        }
    }

    /// One copy to each member of the flood list but those that the frame may not return to; the
    /// last one gets the frame itself. A port that floods too much gets none.
    #[inline(never)]
    pub(super) fn flood<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        (image, storm): (&Image, &mut StormBuckets),
        frame: F,
        parsed: &Parsed,
        ingress: &Ingress,
    ) {
        let shape = parsed.shape;
        let kind = (StormWay::Out, StormKind::of(parsed));
        let mut admits = |to: &MemberImage| {
            let (limits, vid) = (image.storm_out(to), to.vid());
            limits == 0 || storm.admit(&image.storms, limits, kind, vid, ingress.now)
        };
        if image.has_flood_extras {
            self.flood_extras(io, (image, ingress), &frame, parsed);
        }
        if let Some(period) = image.live.aftermath.period() {
            let time = (ingress.now, period);
            super::aftermath::flooded(&image.live.aftermath, (frame.bytes(), parsed), time);
        }
        let class = &parsed.class;
        let to = &MemberImage::UNUSED;
        let mut out = Outgoing { image, shape, class, to, ingress, flow: None, aim: Aim::Flood };
        let mut pending = None;
        for member in image.flood(*class, parsed.flood()) {
            let Some(to) = pending.replace(member) else { continue };
            if admits(to) {
                out.to = to;
                self.forward_copy(io, &frame, &mut out);
            } else {
                self.counters.copied(1);
                self.counters.storm_vid(StormWay::Out, to.vid_counter(), 1);
                self.count_drop(&frame, DropReason::StormEgress, ingress.origin(shape).at(to));
            }
        }
        let Some(to) = pending else {
            return self.drop(io, frame, image.why_no_flood(*class), ingress.origin(shape));
        };
        if !admits(to) {
            self.counters.storm_vid(StormWay::Out, to.vid_counter(), 1);
            return self.drop(io, frame, DropReason::StormEgress, ingress.origin(shape).at(to));
        }
        out.to = to;
        self.forward_closely(io, frame, &out);
    }

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "the body of the loop over a flood list")]
    pub(super) fn forward_copy<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: &F,
        out: &mut Outgoing<'_>,
    ) {
        let Outgoing { image, shape, to, ingress, .. } = *out;
        if let Some(lag) = image.lag(to) {
            return self.aggregate_copy(io, frame, lag, out);
        }
        if !to.is_local() {
            out.flow.get_or_insert_with(|| flow_of(frame, shape.pop()));
            return self.tunnel_copy(io, frame, out);
        }
        self.counters.copied(1);
        if !fits(frame, shape.pop(), to) {
            self.tell_too_big(frame, to.layer3_mtu(), out);
            let origin = ingress.origin(shape).at(to);
            return self.count_drop(frame, DropReason::MtuExceeded, origin);
        }
        match io.copy(frame).or_else(|| self.copy_after_sending(io, frame, ingress.now)) {
            Some(copy) => self.forward(io, copy, shape, to, ingress),
            None => self.count_drop(frame, DropReason::NoBuffer, ingress.origin(shape)),
        }
    }

    /// A copy of `frame` that leaves as it is, or the drop that takes its place.
    pub(super) fn copy<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: &F,
        to: &MemberImage,
        origin: Origin,
    ) -> Option<F> {
        self.counters.copied(1);
        if !fits(frame, 0, to) {
            self.count_drop(frame, DropReason::MtuExceeded, origin.at(to));
            return None;
        }
        let copy = io.copy(frame);
        if copy.is_none() {
            self.count_drop(frame, DropReason::NoBuffer, origin);
        }
        copy
    }
}

#[inline(always)]
#[expect(clippy::inline_always, reason = "one instruction")]
pub(super) fn octets<F: Frame>(frame: &F) -> u16 {
    u16::try_from(frame.octets()).unwrap_or(u16::MAX)
}
