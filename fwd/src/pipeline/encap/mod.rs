//! Stage 5 towards a tunnel: per-frame encapsulation, and the handling of frames that exceed the MTU.

mod bulk;
mod flood;
mod flow;
mod fragment;
mod headers;
mod mss_clamp;
mod udp_checksum;

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::{BridgePortRef, Fid, InterfaceId};
use wire::tunnel::Mark;

use super::egress::{Delivery, Egress, Origin, Outgoing};
use crate::checksum::sum;
use crate::counters::PortSlot;
use crate::frame::{Frame, Io, TaggedBytes};
use crate::image::{BridgePortImage, Format, Image};
use crate::mac::{Burst, Kernel};

pub(super) use bulk::encap_burst;
pub(super) use flow::{Flow, hash_flows};
pub(crate) use fragment::Fragmenter;
pub(super) use fragment::PACKETS_PER_SECOND;
use headers::{Route, layer3_mtu, pad, padded_len};
pub(super) use mss_clamp::clamp_mss;

/// Computes the flow of a single flooded or control plane frame.
#[inline(never)]
pub(crate) fn flow_of<F: Frame>(frame: &F, pop: usize) -> Flow {
    Flow::of(frame.bytes(), pop)
}

/// Encapsulates a traced frame for a peer, and returns the egress interface. On error the frame may have been padded.
pub(crate) fn encap_for_peer<F: Frame>(
    image: &Image,
    frame: &mut F,
    pop: usize,
    fid: Fid,
    mark: Mark,
    to: &BridgePortImage,
) -> Result<InterfaceId, DropReason> {
    let (peer, vni) = image.peer(to).ok_or(DropReason::NoDestination)?;
    pad(frame, pop);
    let route = Route::find(peer, flow_of(frame, pop), frame.pkt_len() - pop)?;
    let clamp = clamp_mtu(image, fid, to);
    let is_done = route.encapsulate(frame, pop, vni, mark, clamp, udp_checksum::compute_scalar);
    is_done.then_some(route.interface).ok_or(DropReason::NoBuffer)
}

/// Returns the MTU that the tunnel `to` clamps the TCP MSS to.
#[inline]
fn clamp_mtu(image: &Image, fid: Fid, to: &BridgePortImage) -> Option<u16> {
    to.push.clamps().then(|| image.fid(fid).clamp_mtu)
}

/// Returns the route of a frame to the tunnel `out.to`.
#[inline(always)]
#[expect(clippy::inline_always, reason = "runs for every flooded copy")]
fn find_route<'i, F: Frame>(frame: &F, out: &mut Outgoing<'i>) -> Result<Route<'i>, DropReason> {
    let (peer, _) = out.image.peer(out.to).ok_or(DropReason::NoDestination)?;
    let pop = out.rx_meta.pop();
    let flow = *out.flow.get_or_insert_with(|| flow_of(frame, pop));
    Route::find(peer, flow, padded_len(frame.pkt_len(), pop))
}

/// Sums a payload with the worker's instruction set, outside the burst's own code.
struct SumJob<'p>(&'p [u8]);

impl Burst for SumJob<'_> {
    type Output = u64;

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "compiled for each instruction set")]
    fn run<K: Kernel>(self, kernel: K) -> u64 {
        sum(kernel, self.0)
    }
}

/// Returns a fragmentation plan if the frame failed only the MTU check and may be fragmented.
#[cold]
fn plan_fragments<'i, F: Frame>(
    frame: &F,
    reason: DropReason,
    out: &Outgoing<'i>,
) -> Option<Fragmenter<'i>> {
    if reason != DropReason::MtuExceeded {
        return None;
    }
    Fragmenter::of(out.image, frame.bytes(), out.rx_meta.pop(), out.to)
}

impl<F: Frame> Egress<F> {
    /// Whether `interface` computes the UDP checksum of a packet for `port`. Offload is off while a capture may see the
    /// packet, which must appear as on the wire.
    #[inline]
    pub(super) fn offloads(&self, io: &impl Io, port: PortSlot, interface: InterfaceId) -> bool {
        let is_offered = io.has_checksum_offload(interface);
        if is_offered && self.taps.is_active() {
            std::hint::cold_path();
            return !self.taps.is_watching(port, interface);
        }
        is_offered
    }

    /// Sends a frame to a peer.
    #[inline(never)]
    pub(super) fn forward_to_tunnel<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        mut frame: F,
        out: &Outgoing<'_>,
    ) {
        let mut out = *out;
        pad(&mut frame, out.rx_meta.pop());
        match find_route(&frame, &mut out) {
            Ok(route) => self.send_by_route(io, frame, &route, &mut out),
            Err(reason) => {
                if let Some(fragmenter) = plan_fragments(&frame, reason, &out) {
                    return self.fragment(io, frame, &fragmenter, &out);
                }
                let origin = self.handle_encap_error(&frame, reason, &out);
                self.drop(io, frame, reason, origin);
            }
        }
    }

    /// Sends a copy of a frame to a peer. The copy is made only if it can be sent. `out` keeps the frame's flow hash
    /// and sum for the next copy.
    #[inline(never)]
    pub(super) fn forward_copy_to_tunnel<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: &F,
        out: &mut Outgoing<'_>,
    ) {
        self.counters.count_copies(1);
        match find_route(frame, out) {
            Ok(route) => {
                if let Some(copy) = self.copy_for_tunnel(io, frame, out) {
                    self.send_by_route(io, copy, &route, out);
                }
            }
            Err(reason) => self.fragment_or_drop_copy(io, frame, reason, out),
        }
    }

    /// Handles a copy that has no route for `reason`.
    #[cold]
    #[inline(never)]
    fn fragment_or_drop_copy<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: &F,
        reason: DropReason,
        out: &Outgoing<'_>,
    ) {
        if plan_fragments(frame, reason, out).is_none() {
            let origin = self.handle_encap_error(frame, reason, out);
            self.count_drop(frame, reason, origin);
        } else if let Some(copy) = self.copy_for_tunnel(io, frame, out) {
            self.forward_to_tunnel(io, copy, out);
        }
    }

    /// Copies a frame, or counts a drop if no buffer is free.
    #[inline]
    fn copy_for_tunnel<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: &F,
        out: &Outgoing<'_>,
    ) -> Option<F> {
        let copy = io.copy(frame).or_else(|| self.flush_and_copy(io, frame, out.ingress.now));
        if copy.is_none() {
            self.count_drop(frame, DropReason::NoBuffer, out.ingress.origin(out.rx_meta));
        }
        copy
    }

    /// Encapsulates and queues a frame.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "runs for every flooded copy")]
    fn send_by_route<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        mut frame: F,
        route: &Route<'_>,
        out: &mut Outgoing<'_>,
    ) {
        let Outgoing { image, rx_meta, class, to, ingress, .. } = *out;
        let (vni, mark) = (to.as_tunnel().1, out.mark());
        let clamp = clamp_mtu(image, class.word.fid(), to);
        let put_checksum = |frame: &mut F, format| {
            self.put_checksum(
                io,
                frame,
                format,
                (to.port(), route.interface),
                &mut out.payload_sum,
            );
        };
        if route.encapsulate(&mut frame, rx_meta.pop(), vni, mark, clamp, put_checksum) {
            self.queue_for(io, frame, to, route.interface, ingress.now);
        } else {
            self.drop(io, frame, DropReason::NoBuffer, ingress.origin(rx_meta));
        }
    }

    /// Computes or offloads the UDP checksum of one packet. `payload_sum` keeps the inner frame's sum for its next copy.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "runs for every flooded copy")]
    fn put_checksum(
        &self,
        io: &impl Io,
        packet: &mut F,
        format: Format,
        (port, interface): (PortSlot, InterfaceId),
        payload_sum: &mut Option<u64>,
    ) {
        if self.offloads(io, port, interface) {
            return udp_checksum::offload(packet, format);
        }
        udp_checksum::compute_copy(packet, format, |inner| {
            *payload_sum.get_or_insert_with(|| self.isa.run(SumJob(inner)))
        });
    }

    /// Returns the origin to count the drop against when a frame cannot be encapsulated. If the frame exceeds the MTU,
    /// also asks for its sender to be notified.
    #[cold]
    fn handle_encap_error(&mut self, frame: &F, reason: DropReason, out: &Outgoing<'_>) -> Origin {
        let origin = out.ingress.origin(out.rx_meta);
        match reason {
            DropReason::NoDestination => return origin,
            DropReason::MtuExceeded => {
                let peer = out.image.peer(out.to);
                let max_frame = peer.map_or(0, |(peer, _)| peer.max_frame);
                self.report_too_big(
                    frame,
                    layer3_mtu(frame.bytes(), out.rx_meta.pop(), max_frame),
                    out,
                );
            }
            _ => {}
        }
        origin.for_egress(out.to)
    }

    /// Asks the protocol thread to notify the sender of a known unicast frame that the MTU is `mtu` bytes.
    #[cold]
    pub(super) fn report_too_big(&mut self, frame: &F, mtu: u16, out: &Outgoing<'_>) {
        if out.delivery != Delivery::Unicast {
            return;
        }
        let word = out.class.word;
        let from = BridgePortRef::new(word.fid(), word.bridge_port());
        let frame = TaggedBytes::of(frame, out.rx_meta.pop());
        self.protocol.send_too_big(mtu, from, frame, out.ingress.now);
    }
}
