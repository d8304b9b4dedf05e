//! Traces a frame through the pipeline, step by step, without side effects.
//!
//! The steps run the pipeline's own code (admission, reassembly, lookup, rewrite or encapsulation), and property tests
//! compare each trace with what a worker then does. Nothing is learned, counted or sent. A trace ignores storm control
//! and the rate limits of control frames and fragments, because their token buckets belong to the workers. It names the
//! rate limits of ports and VLAN links, and assumes that the frame is within them.

mod egress;
mod outcome;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::ReservedAction;
use bridge_model::types::{Fid, InterfaceId, MacAddr, PeerId};
use wire::tunnel::Mark;

use crate::counters::PortSlot;
use crate::frame::Frame as _;
use crate::heap::HeapFrame;
use crate::image::{BridgePortImage, Image, InterfaceImage, LinkImage, RelayImage};
use crate::live::Lease;
use crate::mac::Scalar;
use crate::pipeline::{
    Admission, Carried, Control, Destination, Parsed, Received, RxMeta, Source, Tunnelled, admit,
    admit_inner, begins_packet, check_gate, check_source, destination, gated_action,
    is_returned_announcement, lookup_request, reassembled, receive, redirect_target, siblings,
    strip_outer_headers, tunnel_fragment, tunnel_to_df,
};

pub use crate::image::Violation;
use egress::EgressTrace;
pub use outcome::{Copy, Entry, Learning, Route, Step, Trace, Verdict};

/// Traces a frame that arrives on `interface` at `now`, in ticks of the workers' clock. `frames` is that frame, or the
/// fragments of one tunnel packet.
pub fn trace_frame(image: &Image, interface: InterfaceId, frames: &[&[u8]], now: u64) -> Trace {
    let lease = if now < image.live.lease(interface) { Lease::Valid } else { Lease::Expired };
    let ingress = image.ingress(interface, lease);
    let frame = frames.first().copied().unwrap_or_default();
    let admission = admit(image, ingress, frame, true);
    let tagged = match admission {
        Admission::Forward(parsed) => parsed.rx_meta.tagged(),
        Admission::Control(Control { tagged, .. }) | Admission::Drop { tagged, .. } => tagged,
        Admission::Underlay { rx_meta, .. } | Admission::FromKernel { rx_meta, .. } => {
            rx_meta.tagged()
        }
    };
    let port = ingress.port(tagged).0;
    let mut tracer = Tracer { image, interface: ingress, lease, now, port, steps: Vec::new() };
    let verdict = match admission {
        Admission::Drop { reason, .. } => Err(reason),
        Admission::Control(control) => {
            let action = gated_action(image, interface, control.action, now);
            tracer.reserved(Control { action, ..control }, frame)
        }
        Admission::Forward(parsed) => tracer.forward(&parsed, frame),
        Admission::Underlay { link, rx_meta } => {
            let link = image.underlay.link(link).ok_or(DropReason::VlanUnknown);
            link.and_then(|link| tracer.underlay(link, frames, rx_meta))
        }
        Admission::FromKernel { link, rx_meta } => {
            tracer.steps.push(Step::FromKernel { link });
            let egress = image.underlay.link(link).ok_or(DropReason::VlanUnknown);
            egress.map(|link| tracer.bypass(link.egress, frame, rx_meta.without_priority()))
        }
    };
    Trace { steps: tracer.steps, port: tracer.port, verdict: verdict.unwrap_or_else(Verdict::Drop) }
}

/// Whether data is accepted from `interface`. A LAG member accepts data only while LACP has it collecting.
pub fn is_collecting(image: &Image, interface: InterfaceId) -> bool {
    let lag_member = usize::from(image.interface(interface).lag_member).checked_sub(1);
    lag_member
        .and_then(|at| image.lag_members.get(at))
        .is_none_or(|lag_member| lag_member.state.is_collecting())
}

/// One trace in progress.
struct Tracer<'i> {
    image: &'i Image,
    interface: &'i InterfaceImage,
    lease: Lease,
    now: u64,
    /// The port that the frame is currently counted for.
    port: PortSlot,
    steps: Vec<Step>,
}

impl<'i> Tracer<'i> {
    /// Returns the egress context for a frame without a learning domain.
    const fn exit<'f>(&self, frame: &'f [u8], rx_meta: RxMeta) -> EgressTrace<'i, 'f> {
        EgressTrace {
            image: self.image,
            now: self.now,
            frame,
            rx_meta,
            fid: Fid(0),
            mark: Mark::NONE,
        }
    }

    fn bridge_port(&self, index: usize) -> &'i BridgePortImage {
        self.image.bridge_ports.get(index).unwrap_or(&BridgePortImage::UNUSED)
    }

    /// Passes a frame between an underlay link and its kernel interface.
    fn bypass(&self, bridge_port: usize, frame: &[u8], rx_meta: RxMeta) -> Verdict {
        Verdict::Send(vec![self.exit(frame, rx_meta).copy(self.bridge_port(bridge_port))])
    }

    fn reserved(&mut self, control: Control, frame: &[u8]) -> Result<Verdict, DropReason> {
        self.steps.push(Step::Reserved(control.action));
        match control.action {
            ReservedAction::Drop(reason) => Err(reason),
            ReservedAction::Consume(reason) => Ok(Verdict::Punt(reason)),
            ReservedAction::Relay(_) => {
                let exit = self.exit(frame, RxMeta::default());
                let targets =
                    self.interface.reserved.relay.iter().filter(|to| to.carries(control.vid));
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
        rx_meta: RxMeta,
    ) -> Result<Verdict, DropReason> {
        self.steps.push(Step::Underlay { link: link.id });
        self.port = link.slot;
        let (frame, pop) = (frames.first().copied().unwrap_or_default(), rx_meta.pop());
        let received = receive(self.image, link, frame, pop);
        let is_kept = received == Received::Fragment
            && tunnel_fragment(self.image, frame, pop).is_some_and(|it| begins_packet(link, &it));
        if !is_kept {
            return self.received(link, received, frame, rx_meta);
        }
        let Some(packet) = reassembled(self.image, frames, pop)? else {
            self.steps.push(Step::Fragment);
            return Ok(Verdict::Punt(PuntReason::Fragment));
        };
        self.steps.push(Step::Reassembled { fragments: frames.len() });
        let packet = packet.bytes();
        self.received(link, receive(self.image, link, packet, pop), packet, rx_meta)
    }

    fn received(
        &mut self,
        link: &LinkImage,
        received: Received,
        frame: &[u8],
        rx_meta: RxMeta,
    ) -> Result<Verdict, DropReason> {
        let (kernel, copied) = match received {
            Received::Dropped(reason) => return Err(reason),
            Received::Consumed(reason) => return Ok(Verdict::Punt(reason)),
            Received::Tunnelled(tunnelled) => return self.decapsulate(&tunnelled, frame),
            Received::Pseudowire(carried) => return self.carried(carried, frame),
            Received::Fragment => {
                self.steps.push(Step::Fragment);
                (link.kernel.ok_or(DropReason::TunnelFragment)?, None)
            }
            Received::Kernel(kernel, copied) => (kernel, copied),
        };
        self.steps.push(Step::ToKernel { copied });
        Ok(self.bypass(kernel, frame, rx_meta))
    }

    /// Traces the frame in a packet of a pseudowire.
    fn carried(&mut self, carried: Carried, packet: &[u8]) -> Result<Verdict, DropReason> {
        let mut frame = HeapFrame::new(packet);
        carried.strip(&mut frame);
        let (interface, inner) = (carried.interface, frame.bytes());
        check_gate(self.image, interface, inner, self.now)?;
        self.steps.push(Step::Pseudowire { inner: inner.to_vec() });
        let trace = trace_frame(self.image, interface, &[inner], self.now);
        self.steps.extend(trace.steps);
        self.port = trace.port;
        Ok(trace.verdict)
    }

    /// Traces the inner frame of a tunnel packet.
    fn decapsulate(&mut self, tunnelled: &Tunnelled, frame: &[u8]) -> Result<Verdict, DropReason> {
        let inner = frame.get(tunnelled.start..tunnelled.end).unwrap_or_default();
        self.port = tunnelled.slot;
        self.steps.push(Step::Tunnelled { peer: PeerId(tunnelled.peer), inner: inner.to_vec() });
        let mut parsed = admit_inner(self.image, tunnelled, inner, frame.len())?;
        let mut opened = HeapFrame::new(frame);
        strip_outer_headers(&mut opened, tunnelled, parsed.rx_meta.pop());
        parsed.rx_meta = parsed.rx_meta.popped();
        parsed.class = self.image.decode_isolation(parsed.class);
        self.forward(&parsed, opened.bytes())
    }

    fn forward(&mut self, parsed: &Parsed, frame: &[u8]) -> Result<Verdict, DropReason> {
        let (image, class) = (self.image, parsed.class);
        let (fid, bridge_port) = (class.word.fid(), class.word.bridge_port());
        self.steps.push(Step::Classified { fid, bridge_port, popped: parsed.rx_meta.pop() / 4 });
        if self.lease == Lease::Expired && !self.interface.is_in_transit && class.vid() != 0 {
            self.steps.push(Step::LeaseExpired);
            return Err(DropReason::TrunkStandby);
        }
        if let Some(guard) = image.source_guard(&class) {
            let checked = guard.check(frame);
            self.steps.push(Step::SourceGuard(checked));
            checked.map_err(Violation::reason)?;
        }
        if class.mark.segment() == Mark::ISOLATED.segment() && image.fid(fid).has_isolation {
            self.steps.push(Step::Isolated);
        }
        self.steps.extend(parsed.ingress_bucket(image).map(|bucket| Step::RateLimit(bucket.rate)));
        self.source(parsed, frame)?;
        let exit = EgressTrace { fid, mark: class.mark, ..self.exit(frame, parsed.rx_meta) };
        match self.destination(parsed) {
            Destination::BridgePort(index) => {
                if let Some(tunnel) = tunnel_to_df(image, parsed, index, frame.len()) {
                    self.steps.push(Step::Redirected);
                    let exit = EgressTrace { mark: Mark::REDIRECTED, ..exit };
                    return Ok(Verdict::Send(vec![exit.copy(self.bridge_port(tunnel))]));
                }
                Ok(Verdict::Send(vec![exit.bridged(self.bridge_port(index))]))
            }
            Destination::Drop(reason) => {
                let (to, mark) = redirect_target(image, reason, parsed).ok_or(reason)?;
                self.steps.push(Step::Redirected);
                Ok(Verdict::Send(vec![EgressTrace { mark, ..exit }.copy(to)]))
            }
            Destination::Unknown => {
                if let Some(answer) = self.answer(parsed, frame) {
                    return Ok(Verdict::Answered(answer));
                }
                self.steps.push(Step::Floods { destination: MacAddr::from_u64(parsed.dst) });
                let exit = EgressTrace { mark: class.mark.flooded(), ..exit };
                let onward = EgressTrace { mark: Mark::REDIRECTED.flooded(), ..exit };
                let mut copies: Vec<Copy> =
                    siblings(image, parsed).map(|to| onward.copy(to)).collect();
                copies.extend(
                    image.flood_targets(class, parsed.flood_list()).map(|to| exit.bridged(to)),
                );
                if copies.is_empty() {
                    return Err(image.no_flood_reason(class));
                }
                Ok(Verdict::Send(copies))
            }
        }
    }

    fn source(&mut self, parsed: &Parsed, frame: &[u8]) -> Result<(), DropReason> {
        let mac = &self.image.mac;
        let hit = mac.find(Scalar, mac.hash(parsed.class.word.fid(), parsed.src));
        let has_returned = |hit| is_returned_announcement(self.image, parsed, hit, frame);
        let learning = match check_source::<false>(self.image, self.interface, parsed, hit.as_ref())
        {
            _ if parsed.is_redirected() => Learning::Redirected,
            _ if hit.as_ref().is_some_and(has_returned) => {
                Learning::Refused(DropReason::AnnouncementStale)
            }
            Source::Same => Learning::Known,
            Source::New | Source::Moved { .. } => Learning::Learned,
            Source::Limited => Learning::Limited,
            Source::LearningOff => Learning::Off,
            Source::Pinned => Learning::Pinned,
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
        let (src_key, dst_key) = (key(parsed.src), key(parsed.dst));
        let found = destination(Scalar, self.image, &parsed.class, src_key, dst_key);
        if found != Destination::Unknown {
            let (mac, entry) = (MacAddr::from_u64(parsed.dst), self.entry(parsed, parsed.dst));
            self.steps.push(Step::Destination { mac, entry });
        }
        found
    }

    /// Returns the entry of `mac` in the frame's learning domain, unless it is stale.
    fn entry(&self, parsed: &Parsed, mac: u64) -> Option<Entry> {
        let image = self.image;
        let hit = image.mac.find(Scalar, image.mac.hash(parsed.class.word.fid(), mac))?;
        let port = image.bridge_port(parsed.class.bridge_ports, hit.bridge_port())?;
        let entry = Entry { bridge_port: hit.bridge_port(), is_static: hit.is_static() };
        image.is_usable(port).then_some(entry)
    }

    /// Returns the reply to an ARP/ND request for a known address.
    fn answer(&mut self, parsed: &Parsed, frame: &[u8]) -> Option<Copy> {
        let (image, class) = (self.image, parsed.class);
        // A decapsulated request has already passed suppression on its ingress host.
        let is_local_request = parsed.is_group() && !parsed.rx_meta.has_own_port();
        if !is_local_request || !image.fid(class.word.fid()).suppresses {
            return None;
        }
        let (request, found) = lookup_request(Scalar, image, parsed, frame)?;
        if found.ticket.is_none() {
            self.steps.push(Step::RepeatedRequest);
            return None;
        }
        let mut answer = HeapFrame::new(frame);
        if !request.write_reply(&mut answer, parsed.rx_meta.pop(), parsed.src, found.neighbor) {
            return None;
        }
        let back = image.bridge_port(class.bridge_ports, class.word.bridge_port())?;
        self.steps.push(Step::Answered { owner: found.neighbor.mac });
        Some(self.exit(answer.bytes(), parsed.rx_meta).copy(back))
    }
}
