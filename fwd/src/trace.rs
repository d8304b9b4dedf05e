//! What the pipeline would do with a frame, step by step, without doing it.
//!
//! The steps are taken by the pipeline's own code (admission, reassembly, lookup, rewrite or encapsulation), and
//! property tests compare each trace with what a worker then does. Nothing is learned, counted or sent. Token buckets
//! belong to the workers and are not asked: storm control, and the rate limits of control frames and fragments.

mod exit;
mod outcome;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::ReservedAction;
use bridge_model::types::{Fid, InterfaceId, MacAddr, PeerId};
use wire::tunnel::Mark;

use crate::counters::PortSlot;
use crate::frame::Frame as _;
use crate::heap::HeapFrame;
use crate::image::{Image, InterfaceImage, LinkImage, MemberImage, RelayImage};
use crate::live::Lease;
use crate::mac::Scalar;
use crate::pipeline::{
    Admission, Control, Destination, Parsed, Received, Shape, Source, Tunnelled, admit,
    admit_inner, answerable, begins_packet, destination, judge, open, reassembled, receive,
    redirected, siblings, tunnel_fragment,
};

use exit::Exit;
pub use outcome::{Copy, Entry, Learning, Step, Trace, Verdict, Way};

/// What would become of a frame that arrived on `interface` at `now`, in ticks of the workers' clock. `frames` is that
/// frame, or the fragments of one tunnel packet.
pub fn what_if(image: &Image, interface: InterfaceId, frames: &[&[u8]], now: u64) -> Trace {
    let lease = if now < image.live.lease(interface) { Lease::Valid } else { Lease::Over };
    let here = image.ingress(interface, lease);
    let frame = frames.first().copied().unwrap_or_default();
    let admission = admit(image, here, frame, true);
    let tagged = match admission {
        Admission::Forward(parsed) => parsed.shape.tagged(),
        Admission::Control(Control { tagged, .. }) | Admission::Drop { tagged, .. } => tagged,
        Admission::Underlay { shape, .. } | Admission::FromKernel { shape, .. } => shape.tagged(),
    };
    let port = here.port(tagged).0;
    let mut tracer = Tracer { image, here, lease, now, port, steps: Vec::new() };
    let verdict = match admission {
        Admission::Drop { reason, .. } => Err(reason),
        Admission::Control(control) => tracer.reserved(control, frame),
        Admission::Forward(parsed) => tracer.forward(&parsed, frame),
        Admission::Underlay { link, shape } => {
            let link = image.underlay.link(link).ok_or(DropReason::VlanUnknown);
            link.and_then(|link| tracer.underlay(link, frames, shape))
        }
        Admission::FromKernel { link, shape } => {
            tracer.steps.push(Step::FromKernel { link });
            let way_out = image.underlay.link(link).ok_or(DropReason::VlanUnknown);
            way_out.map(|link| tracer.pass(link.way_out, frame, shape.without_priority()))
        }
    };
    Trace { steps: tracer.steps, port: tracer.port, verdict: verdict.unwrap_or_else(Verdict::Drop) }
}

/// Whether data is taken from `interface`. That of a LAG member is taken only while LACP says so.
pub fn collects(image: &Image, interface: InterfaceId) -> bool {
    let member = usize::from(image.interface(interface).lag_member).checked_sub(1);
    member.and_then(|at| image.lag_members.get(at)).is_none_or(|member| member.cell.collects())
}

/// One trace in progress.
struct Tracer<'i> {
    image: &'i Image,
    here: &'i InterfaceImage,
    lease: Lease,
    now: u64,
    /// What the frame counts for so far.
    port: PortSlot,
    steps: Vec<Step>,
}

impl<'i> Tracer<'i> {
    /// The way out of a frame that belongs to no learning domain.
    const fn exit<'f>(&self, frame: &'f [u8], shape: Shape) -> Exit<'i, 'f> {
        Exit { image: self.image, now: self.now, frame, shape, fid: Fid(0), mark: Mark::NONE }
    }

    fn member(&self, index: usize) -> &'i MemberImage {
        self.image.members.get(index).unwrap_or(&MemberImage::UNUSED)
    }

    /// Between an underlay link and its kernel interface.
    fn pass(&self, member: usize, frame: &[u8], shape: Shape) -> Verdict {
        Verdict::Send(vec![self.exit(frame, shape).copy(self.member(member))])
    }

    fn reserved(&mut self, control: Control, frame: &[u8]) -> Result<Verdict, DropReason> {
        self.steps.push(Step::Reserved(control.action));
        match control.action {
            ReservedAction::Drop(reason) => Err(reason),
            ReservedAction::Consume(reason) => Ok(Verdict::Punt(reason)),
            ReservedAction::Relay(_) => {
                let exit = self.exit(frame, Shape::default());
                let targets = self.here.reserved.relay.iter().filter(|to| to.carries(control.vid));
                let copies: Vec<Copy> =
                    targets.filter_map(RelayImage::to).map(|to| exit.copy(&to)).collect();
                if copies.is_empty() {
                    return Err(DropReason::BpduNoRelay);
                }
                Ok(Verdict::Send(copies))
            }
        }
    }

    fn underlay(
        &mut self,
        link: &LinkImage,
        frames: &[&[u8]],
        shape: Shape,
    ) -> Result<Verdict, DropReason> {
        self.steps.push(Step::Underlay { link: link.id });
        self.port = link.slot;
        let (frame, pop) = (frames.first().copied().unwrap_or_default(), shape.pop());
        let received = receive(self.image, link, frame, pop);
        let is_kept = received == Received::Fragment
            && tunnel_fragment(self.image, frame, pop).is_some_and(|it| begins_packet(link, &it));
        if !is_kept {
            return self.received(link, received, frame, shape);
        }
        let Some(packet) = reassembled(self.image, frames, pop)? else {
            self.steps.push(Step::Fragment);
            return Ok(Verdict::Punt(PuntReason::Fragment));
        };
        self.steps.push(Step::Reassembled { fragments: frames.len() });
        let packet = packet.bytes();
        self.received(link, receive(self.image, link, packet, pop), packet, shape)
    }

    fn received(
        &mut self,
        link: &LinkImage,
        received: Received,
        frame: &[u8],
        shape: Shape,
    ) -> Result<Verdict, DropReason> {
        let (kernel, copied) = match received {
            Received::Dropped(reason) => return Err(reason),
            Received::Consumed(reason) => return Ok(Verdict::Punt(reason)),
            Received::Tunnelled(tunnelled) => return self.inside(&tunnelled, frame),
            Received::Fragment => {
                self.steps.push(Step::Fragment);
                (link.kernel.ok_or(DropReason::TunnelFragment)?, None)
            }
            Received::Kernel(kernel, copied) => (kernel, copied),
        };
        self.steps.push(Step::ToKernel { copied });
        Ok(self.pass(kernel, frame, shape))
    }

    /// The frame in a tunnel.
    fn inside(&mut self, tunnelled: &Tunnelled, frame: &[u8]) -> Result<Verdict, DropReason> {
        let inner = frame.get(tunnelled.start..tunnelled.end).unwrap_or_default();
        let source = self.image.underlay.sources.get(usize::from(tunnelled.peer));
        self.port = source.map_or(PortSlot::UNATTRIBUTED, |source| source.slot);
        self.steps.push(Step::Tunnelled { peer: PeerId(tunnelled.peer), inner: inner.to_vec() });
        let mut parsed = admit_inner(self.image, tunnelled, inner, frame.len())?;
        let mut opened = HeapFrame::new(frame);
        open(&mut opened, tunnelled, parsed.shape.pop());
        parsed.shape = parsed.shape.popped();
        self.forward(&parsed, opened.bytes())
    }

    fn forward(&mut self, parsed: &Parsed, frame: &[u8]) -> Result<Verdict, DropReason> {
        let (image, class) = (self.image, parsed.class);
        let (fid, member) = (class.word.fid(), class.word.member());
        self.steps.push(Step::Classified { fid, member, popped: parsed.shape.pop() / 4 });
        if self.lease == Lease::Over && !self.here.is_in_transit && class.vid() != 0 {
            self.steps.push(Step::LeaseOver);
            return Err(DropReason::TrunkStandby);
        }
        self.source(parsed)?;
        let exit = Exit { fid, mark: class.mark, ..self.exit(frame, parsed.shape) };
        match self.destination(parsed) {
            Destination::Member(index) => Ok(Verdict::Send(vec![exit.copy(self.member(index))])),
            Destination::Drop(reason) => {
                let to = redirected(image, reason, parsed).ok_or(reason)?;
                self.steps.push(Step::Redirected);
                Ok(Verdict::Send(vec![Exit { mark: Mark::REDIRECTED, ..exit }.copy(to)]))
            }
            Destination::Unknown => {
                if let Some(answer) = self.answer(parsed, frame) {
                    return Ok(Verdict::Answered(answer));
                }
                self.steps.push(Step::Floods { destination: MacAddr::from_u64(parsed.dst) });
                let exit = Exit { mark: class.mark.flooded(), ..exit };
                let onward = Exit { mark: Mark::REDIRECTED.flooded(), ..exit };
                let mut copies: Vec<Copy> =
                    siblings(image, parsed).map(|to| onward.copy(to)).collect();
                copies.extend(image.flood(class, parsed.flood()).map(|to| exit.copy(to)));
                if copies.is_empty() {
                    return Err(image.why_no_flood(class));
                }
                Ok(Verdict::Send(copies))
            }
        }
    }

    fn source(&mut self, parsed: &Parsed) -> Result<(), DropReason> {
        let mac = &self.image.mac;
        let hit = mac.find(Scalar, mac.hash(parsed.class.word.fid(), parsed.src));
        let learning = match judge(self.image, self.here, parsed, hit.as_ref()) {
            _ if parsed.is_redirected() => Learning::Redirected,
            Source::Same => Learning::Known,
            Source::New | Source::Moved { .. } => Learning::Learned,
            Source::Limited => Learning::Limited,
            Source::Unlearned => Learning::Off,
            Source::Held => Learning::Held,
            Source::Drop(reason) => Learning::Refused(reason),
        };
        let (mac, entry) = (MacAddr::from_u64(parsed.src), self.entry(parsed, parsed.src));
        self.steps.push(Step::Source { mac, entry, learning });
        if let Learning::Refused(reason) = learning { Err(reason) } else { Ok(()) }
    }

    fn destination(&mut self, parsed: &Parsed) -> Destination {
        if parsed.is_group() {
            return Destination::Unknown;
        }
        let key = |mac| self.image.mac.hash(parsed.class.word.fid(), mac);
        let keys = (key(parsed.src), key(parsed.dst));
        let found = destination(Scalar, self.image, &parsed.class, keys);
        if found != Destination::Unknown {
            let (mac, entry) = (MacAddr::from_u64(parsed.dst), self.entry(parsed, parsed.dst));
            self.steps.push(Step::Destination { mac, entry });
        }
        found
    }

    /// The entry of `mac` in the frame's learning domain, unless it is void.
    fn entry(&self, parsed: &Parsed, mac: u64) -> Option<Entry> {
        let image = self.image;
        let hit = image.mac.find(Scalar, image.mac.hash(parsed.class.word.fid(), mac))?;
        let place = image.member(parsed.class.members, hit.member())?;
        let entry = Entry { member: hit.member(), is_static: hit.is_static() };
        image.member_is_usable(place).then_some(entry)
    }

    /// The answer to a question for a known address, which is sent back.
    fn answer(&mut self, parsed: &Parsed, frame: &[u8]) -> Option<Copy> {
        let (image, class) = (self.image, parsed.class);
        // What came in a tunnel has been through this on its host.
        let asks_here = parsed.is_group() && !parsed.shape.has_own_port();
        if !asks_here || !image.fid(class.word.fid()).suppresses {
            return None;
        }
        let (question, found) = answerable(Scalar, image, parsed, frame)?;
        if found.ticket.is_none() {
            self.steps.push(Step::AskedAgain);
            return None;
        }
        let mut answer = HeapFrame::new(frame);
        if !question.answer(&mut answer, parsed.shape.pop(), parsed.src, found.neighbor) {
            return None;
        }
        let back = image.member(class.members, class.word.member())?;
        self.steps.push(Step::Answered { owner: found.neighbor.mac });
        Some(self.exit(answer.bytes(), parsed.shape).copy(back))
    }
}
