//! The forwarding pipeline of one worker.
//!
//! A burst from one interface passes through these stages, which [`burst`] calls in order. Each is a loop over the
//! burst, so that cache misses of different frames overlap and a stage's instructions stay hot.
//!
//! | stage | module | job |
//! |---|---|---|
//! | 1 | [`parse`] | parse, admit and classify |
//! | 1 | [`decap`] | on an underlay interface: reassemble and decapsulate, so later stages see the inner frames |
//! | 2 | [`control`] | punt or relay control frames ahead of data, and punt packets of underlay protocols |
//! | 3 | [`lookup`] | hash both MACs of every frame and prefetch their buckets |
//! | 4 | [`lookup`] | storm control, source check, destination, ARP/ND suppression |
//! | 5 | [`rewrite`](mod@rewrite) | pop and push VLAN tags, and check the MTU |
//! | 5 | [`encap`] | towards a tunnel: clamp the MSS, add VXLAN or GRE headers, fragment |
//! | 5, 6 | [`egress`] | flood, pick the LAG member, redirect and queue; then check the lease again and transmit |
//!
//! Within a folder, `bulk` handles the common case for a whole burst, and `slow_path` handles the other frames one by
//! one, in arrival order. A MAC move applies to the very next frame.
//!
//! Beside the stages:
//!
//! * [`capture`]: captures and mirrors, which see a burst before stage 1 and after stage 5;
//! * [`port_security`]: source guards, before the rate limits;
//! * [`police`]: rate limits, before stage 3 and after stage 4;
//! * [`mlag`]: unicast from external VTEPs into an MLAG, after stage 4;
//! * [`backlog`]: floods that wait for spare time, before stage 5;
//! * [`failover`]: copies and samples of frames during a switchover or after a takeover;
//! * [`pseudowire`]: the virtual interface of another host's trunk, before stage 1 and after stage 5;
//! * [`tso`]: a separate entry point for frames with a pending offload;
//! * [`scratch`] and [`lanes`]: the per-burst columns that the stages share, and vector loops over them.
//!
//! **Architecture invariant:** nothing here allocates, locks, makes a system call, logs, panics or
//! calls through `dyn`, and time is an argument.

mod backlog;
mod burst;
mod capture;
mod control;
mod decap;
mod egress;
mod encap;
mod failover;
mod lanes;
mod lookup;
mod mlag;
mod parse;
mod payloads;
mod police;
mod port_security;
mod pseudowire;
mod rewrite;
mod scratch;
mod tso;

use std::sync::Arc;

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::{BridgePortId, BridgePortRef, Epoch, Fid, InterfaceId};
use rtrb::Producer;
use wire::tunnel::Mark;

use crate::counters::{CounterWriter, PortSlot, TxMeta};
use crate::events::{DropSample, ProtocolFrame, PuntFrame};
use crate::frame::{Frame, FrameBurst, Io, Stage};
use crate::image::{BridgePortImage, ClassEntry, ClassWord, Push};
use crate::live::Lease;
use crate::mac::{Isa, LearnEvent};
use crate::pause::Pause;
use crate::publication::ImageReceiver;

pub(crate) use decap::{
    Received, Tunnelled, admit_inner, begins_packet, reassembled, receive, strip_outer_headers,
    tunnel_fragment,
};
pub(crate) use egress::{redirect_target, siblings};
pub(crate) use encap::{Fragmenter, encap_for_peer, flow_of};
pub(crate) use lookup::{
    Destination, Source, check_source, destination, is_returned_announcement, lookup_request,
};
pub(crate) use mlag::tunnel_to_df;
pub(crate) use parse::{Admission, Control, Parsed, RxMeta, admit};
pub(crate) use pseudowire::{Carried, check_gate, gated_action, tunnel_behind};
pub(crate) use rewrite::{fits, rewrite};

use burst::BurstJob;
use control::{ProtocolSender, Punt};
use egress::{Delivery, Egress, ForwardingDeadline, Ingress, Origin, Outgoing};
pub use failover::ReplayTarget;
use lookup::LearnSender;
use scratch::Scratch;

/// The ingress interface shown in samples of frames from the control plane.
const NO_INTERFACE: InterfaceId = InterfaceId(u16::MAX);

/// The rings, counters and settings that a worker is built from.
#[derive(Debug)]
pub struct WorkerParts {
    /// Receives new images.
    pub receiver: ImageReceiver,
    /// Learn events for the learner: [`LEARN_RING`](crate::LEARN_RING) slots.
    pub learn: Producer<LearnEvent>,
    /// Control frames for the control plane. A slot takes about 1.7 KiB; 256 are plenty.
    pub punt: Producer<PuntFrame>,
    /// Underlay protocol packets and copies of frames for the protocol thread. A slot takes about 9.6 KiB; 256 are
    /// plenty.
    pub protocol: Producer<ProtocolFrame>,
    /// Samples of dropped frames for the control plane. 256 slots are plenty.
    pub samples: Producer<DropSample>,
    /// This worker's counters.
    pub counters: CounterWriter,
    /// The instruction set that bursts run with.
    pub isa: Isa,
    /// Number of interface slots across all workers. Any lower interface number may be sent to.
    pub interfaces: usize,
    /// The frequency of the clock that is passed to the worker.
    pub ticks_per_second: u64,
}

/// The forwarder of one thread.
///
/// One iteration is [`poll_image`](Self::poll_image), a [`burst`](Self::burst) for every interface that has frames,
/// then [`flush`](Self::flush) and [`serve_backlog`](Self::serve_backlog). Counters become visible at its end.
#[derive(Debug)]
pub struct Worker<F: Frame> {
    receiver: ImageReceiver,
    learn: LearnSender,
    punt: Punt,
    egress: Egress<F>,
    scratch: Box<Scratch>,
    isa: Isa,
    now: u64,
}

impl<F: Frame> Worker<F> {
    /// Creates a worker, and allocates everything that it will ever need.
    pub fn new(parts: WorkerParts) -> Self {
        let deadline = ForwardingDeadline::new(Arc::clone(&parts.receiver.current.image.live));
        let mut worker = Self {
            receiver: parts.receiver,
            learn: LearnSender::new(parts.learn),
            punt: Punt::new(parts.punt, parts.interfaces, parts.ticks_per_second),
            egress: Egress::new(
                parts.interfaces,
                parts.counters,
                ProtocolSender::new(parts.protocol, parts.interfaces, parts.ticks_per_second),
                parts.samples,
                deadline,
                parts.isa,
                parts.ticks_per_second,
            ),
            scratch: Box::new(Scratch::new()),
            isa: parts.isa,
            now: 0,
        };
        worker.share_image();
        worker
    }

    /// Installs a newly published image, and returns true if there was one. Call it at the start of an iteration, when
    /// the TX buffers are empty.
    #[inline]
    pub fn poll_image(&mut self) -> bool {
        self.receiver.has_new_image() && self.install_image()
    }

    #[inline(never)]
    fn install_image(&mut self) -> bool {
        self.egress.taps.release_image();
        self.egress.pseudowires.image = None;
        let has_changed =
            self.receiver.install(|old, new| self.egress.backlog.change_image(old, new));
        self.share_image();
        has_changed
    }

    fn share_image(&mut self) {
        let image = &self.receiver.current.image;
        self.egress.taps.update(image);
        self.egress.pseudowires.image =
            (!image.pseudowires().is_empty()).then(|| Arc::clone(image));
    }

    /// The generation of the image that this worker runs.
    pub fn epoch(&self) -> Epoch {
        self.receiver.current.image.epoch()
    }

    /// Whether the frames that arrive on `interface` are to wait in its receive queue for a later image (rule 2.3).
    #[inline]
    pub fn holds_frames(&self, interface: InterfaceId) -> bool {
        self.receiver.current.image.interface(interface).holds_frames
    }

    /// Forwards the frames that `interface` received, in order. `frames` is empty afterwards: every frame is in a TX
    /// buffer or the flood backlog, punted or dropped. `now` must never decrease. Returns how long to pause the RX
    /// queue.
    #[inline]
    pub fn burst<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        interface: InterfaceId,
        frames: &mut FrameBurst<F>,
        now: u64,
    ) -> Pause {
        self.now = now;
        if frames.is_empty() {
            return Pause::NONE;
        }
        if self.egress.taps.is_active() {
            std::hint::cold_path();
            self.egress.tap_received(io, interface, frames, now);
        }
        let count = frames.len();
        let job = BurstJob {
            receiver: &mut self.receiver,
            learn: &mut self.learn,
            punt: &mut self.punt,
            egress: &mut self.egress,
            scratch: &mut self.scratch,
            io,
            interface,
            frames,
            now,
        };
        let pause = self.isa.run(job);
        self.egress.budget.record_burst(count, now);
        io.stage_done(Stage::Rewrite);
        if !self.egress.pseudowires.received.is_empty() {
            self.receive_carried(io, now);
        }
        pause
    }

    /// Ends the iteration: sends queued frames, frees buffers and publishes counters. Leases are checked against
    /// [`Io::now`], not `now`.
    #[inline]
    pub fn flush<I: Io<Frame = F>>(&mut self, io: &mut I, now: u64) {
        self.now = now;
        self.egress.flush(io, now);
        self.egress.counters.publish();
        io.stage_done(Stage::Send);
    }

    /// Publishes counters that changed after the flush, such as those of handed-over frames. Returns false if a reader
    /// is active; retry later.
    #[inline]
    pub fn publish(&mut self) -> bool {
        self.egress.counters.publish()
    }

    /// Whether frames are waiting for the protocol thread.
    pub fn has_protocol_frames(&self) -> bool {
        self.egress.protocol.has_frames()
    }

    /// Counts frames that another worker [handed over](Io::hand_over) and that a device accepted.
    pub fn count_handover_sent(&mut self, tx_metas: &[TxMeta]) {
        self.egress.count_handover_sent(tx_metas);
    }

    /// Whether the lease has expired for [handed-over](Io::hand_over) frames that [need one](TxMeta::needs_lease) on
    /// `interface`.
    #[inline]
    pub fn is_standby(&self, interface: InterfaceId, now: u64) -> bool {
        self.egress.deadline.is_expired(interface, || now)
    }

    /// Counts frames that another worker [handed over](Io::hand_over) and that cannot be sent on `interface`. The
    /// caller frees them.
    pub fn count_handover_drops<'f>(
        &mut self,
        interface: InterfaceId,
        frames: impl IntoIterator<Item = (&'f F, TxMeta)>,
        reason: DropReason,
    ) where
        F: 'f,
    {
        for (frame, tx_meta) in frames {
            self.egress.count_handover_drop(frame, tx_meta, reason, interface, self.now);
        }
    }

    /// Counts frames that were [handed over](Io::hand_over) to a worker that exited before sending them. Only their
    /// number is known.
    pub fn count_handover_lost(&mut self, frames: u64) {
        self.egress.counters.count_taken_over(frames);
        for _ in 0..frames {
            self.egress.counters.count_drop(PortSlot::UNATTRIBUTED, DropReason::Shutdown);
        }
    }

    /// Sends a control plane frame on an interface, unchanged and ahead of data. It is counted for `port`.
    pub fn originate<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        interface: InterfaceId,
        port: PortSlot,
        frame: F,
    ) {
        self.egress.counters.count_originated();
        let to = BridgePortImage::new(interface, u16::MAX, port, 0, Push::NONE, 0);
        self.egress.send_priority(io, frame, &to, 0, self.now);
    }

    /// Sends a control plane frame to one bridge port, as if the learning domain had forwarded it. `frame` must not
    /// have the tags that the port pushes. If the bridge port is retired, or is a peer that is down, the frame is
    /// dropped as [`DropReason::NoDestination`]. `mark` is sent to another host.
    pub fn inject<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        fid: Fid,
        bridge_port: BridgePortId,
        mark: Mark,
        frame: F,
    ) {
        self.egress.counters.count_originated();
        let image = &*self.receiver.current.image;
        let to = image.bridge_port(image.fid(fid).bridge_ports, bridge_port);
        let Some(to) = to.filter(|to| image.is_usable(to)) else {
            let port = to.map_or(PortSlot::UNATTRIBUTED, BridgePortImage::port);
            let origin = Origin { interface: NO_INTERFACE, port, now: self.now };
            return self.egress.drop(io, frame, DropReason::NoDestination, origin);
        };
        let ingress = Ingress { interface: NO_INTERFACE, ports: [to.port(); 2], now: self.now };
        let rx_meta = RxMeta::new(frame.pkt_len(), 0, 0, false);
        // Ingress bridge port 0 means that there is no sender to notify of an MTU error.
        let class = ClassEntry::without_domain(ClassWord::forward(fid, BridgePortId(0)));
        let (class, ingress) = (&ClassEntry { mark, ..class }, &ingress);
        let out = Outgoing {
            image,
            rx_meta,
            class,
            to,
            ingress,
            flow: None,
            payload_sum: None,
            delivery: Delivery::Injected,
        };
        self.egress.forward_slow(io, frame, &out);
    }

    /// Like [`Self::inject`], for a frame that only a forwarder may send. Rule L2 applies, with the earliest deadline of
    /// any trunk.
    pub fn inject_as_forwarder<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        to: BridgePortRef,
        mark: Mark,
        frame: F,
        now: u64,
    ) {
        match self.egress.deadline.rely_on_all(now) {
            Lease::Valid => self.inject(io, to.fid, to.id, mark, frame),
            Lease::Expired => self.drop_unleased(io, frame, now),
        }
    }

    /// Drops a control plane frame whose lease has ended.
    fn drop_unleased<I: Io<Frame = F>>(&mut self, io: &mut I, frame: F, now: u64) {
        self.egress.counters.count_originated();
        let origin = Origin { interface: NO_INTERFACE, port: PortSlot::UNATTRIBUTED, now };
        self.egress.drop(io, frame, DropReason::TrunkStandby, origin);
    }

    /// Like [`Self::inject`], with a copy for each of several bridge ports.
    pub fn inject_copies<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        fid: Fid,
        bridge_ports: &[BridgePortId],
        mark: Mark,
        frame: F,
    ) {
        for bridge_port in bridge_ports.iter().skip(1) {
            if let Some(copy) = io.copy(&frame) {
                self.inject(io, fid, *bridge_port, mark, copy);
            } else {
                let origin =
                    Origin { interface: NO_INTERFACE, port: PortSlot::UNATTRIBUTED, now: self.now };
                self.egress.counters.count_originated();
                self.egress.count_drop(&frame, DropReason::NoBuffer, origin);
            }
        }
        self.inject(io, fid, bridge_ports.first().copied().unwrap_or(BridgePortId(0)), mark, frame);
    }

    /// Whether no frame is queued in this worker.
    pub fn is_idle(&self) -> bool {
        self.egress.is_empty()
    }
}
