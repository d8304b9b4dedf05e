//! One worker: takes bursts, forwards them.
//!
//! A burst of frames from one interface goes through in stages, each a loop over the burst, so that
//! cache misses of different frames overlap and the instructions of a stage stay hot:
//!
//! 1. parse and classify ([`parse`], [`admit`](mod@admit)).
//!    On an interface of the underlay, frames in tunnels are taken out here ([`decap`], [`vxlan`], [`quick`],
//!    [`underlay`], [`reassembly`]) and are frames like any others from then on;
//! 2. control frames leave the burst, ahead of data ([`control`]), and so do packets of the underlay's
//!    protocols ([`protocol`]);
//! 3. both keys of every frame are hashed and their buckets prefetched ([`known`]);
//! 4. frames between known stations are looked up together ([`known`]), and the others in the order of arrival:
//!    storm control, source check, destination ([`unusual`], [`lookup`]). A station that moved is found at its new
//!    place by the very next frame. Questions for known stations are answered ([`suppress`](mod@suppress));
//! 5. rewrite ([`rewrite`](mod@rewrite)) or encapsulation ([`tunnel`], [`encap`], [`fragment`]), of most frames in one go
//!    ([`ready`], [`wrap`]), and transmit bins ([`egress`]); flooded frames are copied here, and those for a trunk that has failed
//!    passed on ([`redirect`]).
//!
//! Captures and mirrors see a burst before stage 1 and after stage 5 ([`taps`]).
//!
//! **Architecture invariant:** nothing here allocates, locks, makes a system call, logs, panics or
//! calls through `dyn`, and time is an argument.

mod admit;
mod aftermath;
mod aggregate;
mod burst;
mod clamp;
mod control;
mod decap;
mod egress;
mod encap;
mod fragment;
mod known;
mod lanes;
mod locate;
mod lookup;
mod offloaded;
mod parse;
mod passing;
mod protocol;
mod quick;
mod ready;
mod reassembly;
mod recent;
mod redirect;
mod rewrite;
mod scratch;
mod suppress;
mod taps;
mod tunnel;
mod underlay;
mod unusual;
mod vxlan;
mod wrap;

use std::sync::Arc;

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::{Epoch, Fid, InterfaceId, MemberId};
use rtrb::Producer;

use crate::counters::{CounterWriter, Note, PortSlot};
use crate::events::{DropSample, ProtocolFrame, PuntFrame};
use crate::frame::{Frame, FrameBurst, Io, Stage};
use crate::image::{ClassEntry, ClassWord, MemberImage, Push};
use crate::mac::{Isa, LearnEvent};
use crate::pause::Pause;
use crate::publication::ImageReceiver;

pub(crate) use admit::{Admission, Control, Parsed, Shape, admit};
pub(crate) use decap::open;
pub(crate) use fragment::Cut;
pub(crate) use lookup::{Destination, Source, destination, judge};
pub(crate) use parse::is_reserved;
pub(crate) use reassembly::{begins_packet, reassembled, tunnel_fragment};
pub(crate) use redirect::{redirected, siblings};
pub(crate) use rewrite::{fits, rewrite};
pub(crate) use suppress::answerable;
pub(crate) use tunnel::{enter, flow_of};
pub(crate) use underlay::{Received, Tunnelled, admit_inner, receive};

use burst::Job;
use control::Punt;
use egress::{Aim, Egress, Gate, Ingress, Origin, Outgoing};
use lookup::Reporter;
use protocol::Protocol;
use scratch::Scratch;

/// Where frames of the control plane come in, for samples.
const NO_INTERFACE: InterfaceId = InterfaceId(u16::MAX);

/// What a worker is made of.
#[derive(Debug)]
pub struct WorkerParts {
    /// Where images come from.
    pub receiver: ImageReceiver,
    /// Stations that are new or have moved, to the learner: [`LEARN_RING`](crate::LEARN_RING) places.
    pub learn: Producer<LearnEvent>,
    /// Control frames, to the control plane. A place takes about 1.7 KiB; 256 are plenty.
    pub punt: Producer<PuntFrame>,
    /// Packets of underlay protocols and frames that a protocol is about, to the protocol thread. A
    /// place takes about 9.6 KiB; 256 are plenty.
    pub protocol: Producer<ProtocolFrame>,
    /// Samples of dropped frames, to the control side. 256 places are plenty.
    pub samples: Producer<DropSample>,
    /// This worker's counters.
    pub counters: CounterWriter,
    /// The instruction set that bursts run with.
    pub isa: Isa,
    /// How many slots for interfaces there are, on all workers: every number below may be sent to.
    pub interfaces: usize,
    /// How many of the ticks that are passed in make a second.
    pub ticks_per_second: u64,
}

/// The forwarder of one thread.
///
/// A turn is: [`poll_image`](Self::poll_image), a [`burst`](Self::burst) for every interface that has
/// frames, then [`flush`](Self::flush). Counters become visible at the end of the turn.
#[derive(Debug)]
pub struct Worker<F: Frame> {
    receiver: ImageReceiver,
    reporter: Reporter,
    punt: Punt,
    egress: Egress<F>,
    scratch: Box<Scratch>,
    isa: Isa,
    now: u64,
}

impl<F: Frame> Worker<F> {
    /// A worker that has not seen a frame yet. Allocates everything that it will ever need.
    pub fn new(parts: WorkerParts) -> Self {
        let gate = Gate::new(Arc::clone(&parts.receiver.current.image.live));
        let mut worker = Self {
            receiver: parts.receiver,
            reporter: Reporter::new(parts.learn),
            punt: Punt::new(parts.punt, parts.interfaces, parts.ticks_per_second),
            egress: Egress::new(
                parts.interfaces,
                parts.counters,
                Protocol::new(parts.protocol, parts.interfaces, parts.ticks_per_second),
                parts.samples,
                gate,
                parts.ticks_per_second,
            ),
            scratch: Box::new(Scratch::new()),
            isa: parts.isa,
            now: 0,
        };
        worker.egress.taps.follow(&worker.receiver.current.image);
        worker
    }

    /// Takes a new image if one was published. Call it when no frame waits in a transmit bin: at the
    /// start of a turn. True if the image changed.
    #[inline]
    pub fn poll_image(&mut self) -> bool {
        self.receiver.has_news() && self.install_image()
    }

    #[inline(never)]
    fn install_image(&mut self) -> bool {
        self.egress.taps.release_image();
        let has_changed = self.receiver.install();
        self.egress.taps.follow(&self.receiver.current.image);
        has_changed
    }

    /// The generation of the image that this worker runs.
    pub fn epoch(&self) -> Epoch {
        self.receiver.current.image.epoch()
    }

    /// Forwards the frames that `interface` received, in order. `frames` is empty afterwards: every
    /// frame is in a transmit bin, with the control plane, or dropped. `now` never decreases.
    /// Returns how long their queue should pause.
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
        if self.egress.taps.are_on() {
            std::hint::cold_path();
            self.egress.tap_received(io, interface, frames, now);
        }
        let job = Job {
            installed: &mut self.receiver.current,
            reporter: &mut self.reporter,
            punt: &mut self.punt,
            egress: &mut self.egress,
            scratch: &mut self.scratch,
            io,
            interface,
            frames,
            now,
        };
        let pause = self.isa.run(job);
        io.passed(Stage::Rewrite);
        pause
    }

    /// Ends the turn: sends what waits, gives buffers back, publishes counters. Whether a lease has ended since
    /// `now` is for [`Io::now`] to say.
    #[inline]
    pub fn flush<I: Io<Frame = F>>(&mut self, io: &mut I, now: u64) {
        self.now = now;
        self.egress.flush(io, now);
        self.egress.counters.publish();
        io.passed(Stage::Send);
    }

    /// Makes counters visible after a turn, as those of frames of other workers. False if a reader
    /// is at work: again later.
    #[inline]
    pub fn publish(&mut self) -> bool {
        self.egress.counters.publish()
    }

    /// Counts frames that another worker [handed over](Io::hand_over) and that a device took.
    pub fn sent_for_others(&mut self, notes: &[Note]) {
        self.egress.sent_for_others(notes);
    }

    /// Whether frames that another worker [handed over](Io::hand_over) and that
    /// [need a lease](Note::needs_lease) may not leave by `interface` any more.
    #[inline]
    pub fn is_standby(&self, interface: InterfaceId, now: u64) -> bool {
        self.egress.gate.is_closed(interface, || now)
    }

    /// Counts frames that another worker [handed over](Io::hand_over) and that cannot be sent by
    /// `interface`. The caller gives them back.
    pub fn dropped_for_others<'f>(
        &mut self,
        interface: InterfaceId,
        frames: impl IntoIterator<Item = (&'f F, Note)>,
        reason: DropReason,
    ) where
        F: 'f,
    {
        for frame in frames {
            self.egress.dropped_for_others(frame, reason, (interface, self.now));
        }
    }

    /// Counts frames that were [handed over](Io::hand_over) to a worker that ended without them: of
    /// these nothing is known but how many.
    pub fn dropped_by_others(&mut self, frames: u64) {
        self.egress.counters.taken_over(frames);
        for _ in 0..frames {
            self.egress.counters.dropped(PortSlot::UNATTRIBUTED, DropReason::Shutdown);
        }
    }

    /// Sends a frame of the control plane by an interface, unchanged and ahead of data. It is
    /// counted for `port`.
    pub fn originate<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        interface: InterfaceId,
        port: PortSlot,
        frame: F,
    ) {
        self.egress.counters.originated();
        let to = MemberImage::new((interface, u16::MAX), (port, 0), Push::NONE, 0);
        self.egress.ahead(io, frame, (&to, 0), self.now);
    }

    /// Sends a frame of the control plane to one member of a learning domain, as if the domain had
    /// forwarded it: `frame` is as its bridge sees it, without tags that a port adds. It counts for the
    /// member's port. If the member is not in use any more, or is a peer that is down, the frame is
    /// dropped as [`DropReason::NoDestination`].
    pub fn inject<I: Io<Frame = F>>(&mut self, io: &mut I, fid: Fid, member: MemberId, frame: F) {
        self.egress.counters.originated();
        let image = &*self.receiver.current.image;
        let to = image.member(image.fid(fid).members, member);
        let Some(to) = to.filter(|to| image.member_is_usable(to)) else {
            let port = to.map_or(PortSlot::UNATTRIBUTED, MemberImage::port);
            let origin = Origin { interface: NO_INTERFACE, port, now: self.now };
            return self.egress.drop(io, frame, DropReason::NoDestination, origin);
        };
        let ingress = Ingress { interface: NO_INTERFACE, ports: [to.port(); 2], now: self.now };
        let shape = Shape::new(frame.octets(), 0, 0, false);
        // Member 0: there is nobody to be told about it.
        let class = ClassEntry::without(ClassWord::forward(fid, MemberId(0)));
        let (class, ingress) = (&class, &ingress);
        let out = Outgoing { image, shape, class, to, ingress, flow: None, aim: Aim::Order };
        self.egress.forward_closely(io, frame, &out);
    }

    /// Whether no frame waits in this worker.
    pub fn is_idle(&self) -> bool {
        self.egress.is_empty()
    }
}
