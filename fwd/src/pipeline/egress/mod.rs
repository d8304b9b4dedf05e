//! Stages 5 and 6: forwards or floods each frame into per-device TX buffers, and transmits them.

mod bulk;
mod capture;
mod deadline;
mod flood;
mod lag;
mod redirect;
mod tx;

use arrayvec::ArrayVec;
use bridge_model::catalog::reason::DropReason;
use bridge_model::types::InterfaceId;
use rtrb::Producer;
use wire::tunnel::Mark;

use super::backlog::{Backlog, Budget};
use super::capture::Taps;
use super::control::{ProtocolSender, TokenBucket};
use super::decap::Reassembly;
use super::encap::{Flow, PACKETS_PER_SECOND};
use super::lookup::Destination;
use super::parse::{Parsed, RxMeta};
use super::pseudowire::Pseudowires;
use super::rewrite::{fits, rewrite};
use crate::counters::{CounterWriter, PortSlot, TxMeta, WITHOUT_LEASE};
use crate::events::DropSample;
use crate::frame::{BURST, Frame, FrameBurst, Io};
use crate::image::{BridgePortImage, ClassEntry, Image, InterfaceImage};
use crate::mac::Isa;
use crate::policer::Advances;

pub(super) use bulk::retag_burst;
pub(super) use deadline::ForwardingDeadline;
pub(super) use flood::Flooding;
pub(crate) use redirect::{redirect_target, siblings};

/// Frames queued for one device, with their metadata at the same index.
#[derive(Debug)]
struct Queue<F> {
    frames: FrameBurst<F>,
    tx_metas: [TxMeta; BURST],
}

impl<F> Queue<F> {
    fn new() -> Self {
        Self { frames: ArrayVec::new(), tx_metas: [TxMeta::default(); BURST] }
    }
}

/// The TX buffer of one device. Control frames are sent before data.
#[derive(Debug)]
struct TxBuffer<F> {
    priority: Queue<F>,
    data: Queue<F>,
    /// The buffer is in the list of non-empty buffers.
    is_listed: bool,
}

/// The interface, port and time that a frame's counters and drop sample are attributed to.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    pub(super) interface: InterfaceId,
    pub(super) port: PortSlot,
    pub(super) now: u64,
}

/// The ingress interface of a burst.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ingress {
    pub(super) interface: InterfaceId,
    /// The ports that count untagged and tagged frames, unless a frame's metadata [names another port](RxMeta::port).
    pub(super) ports: [PortSlot; 2],
    pub(super) now: u64,
}

impl Ingress {
    #[inline]
    pub(super) const fn new(interface: InterfaceId, tables: &InterfaceImage, now: u64) -> Self {
        Self { interface, ports: [tables.untagged_port, tables.tagged_port], now }
    }

    /// Returns the origin of one frame of the burst. Built only for frames that need it.
    #[inline]
    pub(super) fn origin(&self, rx_meta: RxMeta) -> Origin {
        let port = rx_meta.port().unwrap_or(self.ports[usize::from(rx_meta.tagged())]);
        Origin { interface: self.interface, port, now: self.now }
    }
}

impl Origin {
    /// Attributes an egress drop to the egress port. A sample still names the ingress interface, where the sender is.
    pub(super) fn for_egress(self, to: &BridgePortImage) -> Self {
        Self { port: to.port(), ..self }
    }
}

/// The egress context of one frame.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outgoing<'i> {
    pub(super) image: &'i Image,
    pub(super) rx_meta: RxMeta,
    /// The ingress class.
    pub(super) class: &'i ClassEntry,
    pub(super) to: &'i BridgePortImage,
    pub(super) ingress: &'i Ingress,
    /// The flow hash, if already computed.
    pub(super) flow: Option<Flow>,
    /// The sum of the frame inside a tunnel, if already computed for a UDP checksum.
    pub(super) payload_sum: Option<u64>,
    pub(super) delivery: Delivery,
}

/// The reason why a frame is sent to its egress port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Delivery {
    /// Known unicast. If the frame exceeds the MTU, its sender may be notified. Flooded frames trigger no notification,
    /// because its source MAC could belong to a host that did get the frame, and switches would learn that MAC on the
    /// wrong port.
    Unicast,
    /// The frame is flooded.
    Flood,
    /// The control plane injected the frame.
    Injected,
}

impl Outgoing<'_> {
    /// Returns the mark to send to another host.
    pub(super) const fn mark(&self) -> Mark {
        match self.delivery {
            Delivery::Flood => self.class.mark.flooded(),
            Delivery::Unicast | Delivery::Injected => self.class.mark,
        }
    }
}

/// The egress state of one worker.
#[derive(Debug)]
pub(super) struct Egress<F> {
    pub(super) counters: CounterWriter,
    /// The ring to the protocol thread.
    pub(super) protocol: ProtocolSender,
    pub(super) deadline: ForwardingDeadline,
    /// Rate limit for fragmented packets.
    pub(super) fragment_limit: TokenBucket,
    pub(super) reassembly: Box<Reassembly>,
    pub(super) advances: Advances,
    pub(super) taps: Taps,
    pub(super) pseudowires: Pseudowires<F>,
    pub(super) budget: Budget,
    pub(super) backlog: Backlog,
    /// The instruction set for checksums of single frames.
    pub(super) isa: Isa,
    samples: Producer<DropSample>,
    tx_buffers: Box<[TxBuffer<F>]>,
    /// The interfaces with a non-empty TX buffer, each listed once.
    pending: Vec<InterfaceId>,
    discard: FrameBurst<F>,
    /// The place among its peers where a flood ends, as a fraction of 2^16. A full TX ring refuses the last copies, so
    /// it moves this place, and all peers lose alike.
    rotation: u16,
}

impl<F: Frame> Egress<F> {
    /// Allocates TX buffers for interface numbers below `interfaces`.
    pub(super) fn new(
        interfaces: usize,
        counters: CounterWriter,
        protocol: ProtocolSender,
        samples: Producer<DropSample>,
        deadline: ForwardingDeadline,
        isa: Isa,
        ticks_per_second: u64,
    ) -> Self {
        let tx_buffer =
            |_| TxBuffer { priority: Queue::new(), data: Queue::new(), is_listed: false };
        Self {
            counters,
            protocol,
            deadline,
            fragment_limit: TokenBucket::new(PACKETS_PER_SECOND, ticks_per_second),
            reassembly: Box::new(Reassembly::new(ticks_per_second)),
            advances: Advances::new(ticks_per_second),
            taps: Taps::default(),
            pseudowires: Pseudowires::new(),
            budget: Budget::new(ticks_per_second),
            backlog: Backlog::new(),
            isa,
            samples,
            tx_buffers: (0..interfaces).map(tx_buffer).collect(),
            pending: Vec::with_capacity(interfaces),
            discard: ArrayVec::new(),
            rotation: 0,
        }
    }

    /// Rewrites the tags of a frame that is [within the MTU](super::rewrite::fits_with_tags), and queues it for a
    /// bridge port.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
    pub(super) fn forward<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        mut frame: F,
        rx_meta: RxMeta,
        to: &BridgePortImage,
        ingress: &Ingress,
    ) {
        if !rewrite(&mut frame, rx_meta.pop(), rx_meta.tci(), to) {
            return self.drop(io, frame, DropReason::NoBuffer, ingress.origin(rx_meta));
        }
        self.queue_for(io, frame, to, to.interface(), ingress.now);
    }

    /// Sends or drops a single unicast frame that was looked up outside a burst.
    pub(super) fn forward_found<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        image: &Image,
        frame: F,
        parsed: &Parsed,
        (to, delivery): (Destination, Delivery),
        ingress: &Ingress,
    ) {
        let (rx_meta, class, origin) =
            (parsed.rx_meta, &parsed.class, ingress.origin(parsed.rx_meta));
        let to = match to {
            Destination::BridgePort(index) => {
                image.bridge_ports.get(index).unwrap_or(&BridgePortImage::UNUSED)
            }
            Destination::Drop(reason) => return self.drop(io, frame, reason, origin),
            Destination::Unknown => return self.drop(io, frame, DropReason::NoDestination, origin),
        };
        let len = frame.pkt_len().saturating_sub(rx_meta.pop());
        if !self.advances.admit(image.egress_bucket(to), len, ingress.now) {
            return self.drop(io, frame, DropReason::RateLimitEgress, origin.for_egress(to));
        }
        let (flow, payload_sum) = (None, None);
        let out = Outgoing { image, rx_meta, class, to, ingress, flow, payload_sum, delivery };
        self.forward_slow(io, frame, &out);
    }

    /// Sends a frame to any bridge port: encapsulates it, or checks its length exactly.
    #[inline]
    pub(super) fn forward_slow<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: F,
        out: &Outgoing<'_>,
    ) {
        if out.to.is_local() {
            self.forward_checking_mtu(io, frame, out);
        } else {
            self.forward_to_tunnel(io, frame, out);
        }
    }

    #[inline(never)]
    pub(super) fn forward_checking_mtu<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: F,
        out: &Outgoing<'_>,
    ) {
        if let Some(lag) = out.image.lag(out.to) {
            return self.forward_to_lag(io, frame, lag, out);
        }
        if fits(&frame, out.rx_meta.pop(), out.to) {
            return self.forward(io, frame, out.rx_meta, out.to, out.ingress);
        }
        self.report_too_big(&frame, out.to.layer3_mtu(), out);
        let origin = out.ingress.origin(out.rx_meta).for_egress(out.to);
        self.drop(io, frame, DropReason::MtuExceeded, origin);
    }

    /// Queues a frame that is counted for `to`.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
    pub(super) fn queue_for<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: F,
        to: &BridgePortImage,
        interface: InterfaceId,
        now: u64,
    ) {
        let tx_meta = TxMeta::new(to.counters(), len_u16(&frame));
        self.queue(io, frame, tx_meta, interface, now);
    }

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
    pub(super) fn queue<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: F,
        tx_meta: TxMeta,
        interface: InterfaceId,
        now: u64,
    ) {
        let Some(tx_buffer) = self.tx_buffers.get_mut(interface.index()) else {
            return self.send_virtual(io, frame, tx_meta, interface, now);
        };
        if tx_buffer.data.frames.is_empty() || tx_buffer.data.frames.is_full() {
            return self.queue_first(io, frame, tx_meta, interface, now);
        }
        Self::put(&mut tx_buffer.data, frame, tx_meta);
    }

    /// Queues a frame in the two uncommon cases: an empty TX buffer must be added to the pending list, and a full one
    /// must be sent first.
    #[inline(never)]
    fn queue_first<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: F,
        tx_meta: TxMeta,
        interface: InterfaceId,
        now: u64,
    ) {
        if let Some(tx_buffer) = self.reserve(io, interface, 1, now) {
            Self::put(&mut tx_buffer.data, frame, tx_meta);
        } else {
            let origin = Origin { interface, port: tx_meta.port(), now };
            self.drop(io, frame, DropReason::TxLinkDown, origin);
        }
    }

    /// Returns a device's TX buffer with room for `frames` data frames, sending its contents first if needed.
    #[inline]
    fn reserve<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        interface: InterfaceId,
        frames: usize,
        now: u64,
    ) -> Option<&mut TxBuffer<F>> {
        if self.tx_buffers.get(interface.index())?.data.frames.remaining_capacity() < frames {
            self.send(io, interface, now);
        }
        let tx_buffer = self.tx_buffers.get_mut(interface.index())?;
        if !tx_buffer.is_listed {
            tx_buffer.is_listed = true;
            self.pending.push(interface);
        }
        Some(tx_buffer)
    }

    /// Appends to a queue. There is always room, since [`send`](Self::send) empties every queue.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "two stores")]
    fn put(queue: &mut Queue<F>, frame: F, tx_meta: TxMeta) {
        if let Some(slot) = queue.tx_metas.get_mut(queue.frames.len()) {
            *slot = tx_meta;
            let _ = queue.frames.try_push(frame);
        }
    }

    /// Queues a frame unchanged, ahead of any waiting data.
    pub(super) fn send_priority<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: F,
        to: &BridgePortImage,
        vid: u16,
        now: u64,
    ) {
        let interface = to.interface();
        // A relay port stores the counter index of VID 0, so add the frame's VID.
        let counters = to.counters() | u64::from(WITHOUT_LEASE | u32::from(vid & 0xfff));
        let tx_meta = TxMeta::new(counters, len_u16(&frame));
        let Some(tx_buffer) = self.tx_buffers.get_mut(interface.index()) else {
            return self.send_virtual(io, frame, tx_meta, interface, now);
        };
        if !tx_buffer.is_listed {
            tx_buffer.is_listed = true;
            self.pending.push(interface);
        }
        if tx_buffer.priority.frames.is_full() {
            self.send(io, interface, now);
        }
        if let Some(tx_buffer) = self.tx_buffers.get_mut(interface.index()) {
            Self::put(&mut tx_buffer.priority, frame, tx_meta);
        }
    }

    /// Copies `frame` for sending unchanged. Counts a drop if it exceeds the MTU or no buffer is free.
    pub(super) fn copy<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: &F,
        to: &BridgePortImage,
        origin: Origin,
    ) -> Option<F> {
        self.counters.count_copies(1);
        if !fits(frame, 0, to) {
            self.count_drop(frame, DropReason::MtuExceeded, origin.for_egress(to));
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
pub(super) fn len_u16<F: Frame>(frame: &F) -> u16 {
    u16::try_from(frame.pkt_len()).unwrap_or(u16::MAX)
}
