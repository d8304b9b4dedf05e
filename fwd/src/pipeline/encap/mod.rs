//! Stage 5 towards a tunnel: per-frame encapsulation, and the handling of frames that exceed the MTU.

mod bulk;
mod fragment;
mod headers;
mod mss_clamp;

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::{Fid, InterfaceId};
use wire::ethernet::MIN_FRAME_LEN;
use wire::tunnel::Mark;

use super::egress::{Delivery, Egress, Origin, Outgoing};
use crate::counters::PortSlot;
use crate::frame::{Frame, Io};
use crate::image::{BridgePortImage, Image};

pub(super) use bulk::encap_burst;
pub(crate) use fragment::Fragmenter;
pub(super) use fragment::PACKETS_PER_SECOND;
pub(super) use headers::Flow;
use headers::{ResolvedPath, encapsulate, layer3_mtu, padded_len};
pub(super) use mss_clamp::clamp_mss;

/// Computes the flow of a single flooded or control plane frame.
#[inline(never)]
pub(crate) fn flow_of<F: Frame>(frame: &F, pop: usize) -> Flow {
    Flow::of(frame.bytes(), pop)
}

/// Pads a frame. As elsewhere, a frame without tailroom is sent short.
#[inline(never)]
fn pad<F: Frame>(frame: &mut F, len: usize) {
    frame.pad_to(len);
}

/// Encapsulates a frame for a peer, and returns the egress interface. On error the frame may have been padded.
/// `offloads` is [`Egress::offloads`].
#[inline(always)]
#[expect(clippy::inline_always, reason = "two calls on the packet path")]
pub(crate) fn encap_for_peer<F: Frame>(
    image: &Image,
    frame: &mut F,
    (pop, flow): (usize, Flow),
    (fid, mark): (Fid, Mark),
    to: &BridgePortImage,
    offloads: impl Fn(PortSlot, InterfaceId) -> bool,
) -> Result<InterfaceId, DropReason> {
    let (peer, vni) = image.peer(to).ok_or(DropReason::NoDestination)?;
    if pop > 0 && frame.pkt_len() < pop + MIN_FRAME_LEN {
        pad(frame, pop + MIN_FRAME_LEN);
    }
    let route = ResolvedPath::find(peer, flow, frame.pkt_len() - pop)?;
    let interface = route.path.egress(flow.hash).ok_or(DropReason::TxLinkDown)?;
    let clamp = to.push.clamps().then(|| image.fid(fid).clamp_mtu);
    let key = peer.key(vni, mark);
    let is_offloaded = || offloads(to.port(), interface);
    if !encapsulate(frame, pop, (peer, key), &route, clamp, is_offloaded) {
        return Err(DropReason::NoBuffer);
    }
    Ok(interface)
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
        io.has_checksum_offload(interface)
            && !(self.taps.is_active() && self.taps.is_watching(port, interface))
    }

    /// Sends a frame to a peer.
    #[inline(never)]
    pub(super) fn forward_to_tunnel<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        mut frame: F,
        out: &Outgoing<'_>,
    ) {
        let Outgoing { image, rx_meta, class, to, ingress, flow, .. } = *out;
        let fid_mark = (class.word.fid(), out.mark());
        let flow = flow.unwrap_or_else(|| flow_of(&frame, rx_meta.pop()));
        let offloads = |port, egress_if| self.offloads(io, port, egress_if);
        match encap_for_peer(image, &mut frame, (rx_meta.pop(), flow), fid_mark, to, offloads) {
            Ok(interface) => self.queue_for(io, frame, to, interface, ingress.now),
            Err(reason) => {
                if let Some(fragmenter) = plan_fragments(&frame, reason, out) {
                    return self.fragment(io, frame, &fragmenter, out);
                }
                let origin = self.handle_encap_error(&frame, reason, out);
                self.drop(io, frame, reason, origin);
            }
        }
    }

    /// Sends a copy of a frame to a peer. The copy is made only if it can be sent.
    #[inline(never)]
    pub(super) fn forward_copy_to_tunnel<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: &F,
        out: &Outgoing<'_>,
    ) {
        self.counters.count_copies(1);
        let pop = out.rx_meta.pop();
        let len = padded_len(frame.pkt_len(), pop);
        if let Some((peer, _)) = out.image.peer(out.to)
            && !ResolvedPath::is_surely_resolved(peer, len)
            && let Err(reason) = ResolvedPath::find(peer, flow_of(frame, pop), len)
            && plan_fragments(frame, reason, out).is_none()
        {
            let origin = self.handle_encap_error(frame, reason, out);
            return self.count_drop(frame, reason, origin);
        }
        let copy = io.copy(frame).or_else(|| self.flush_and_copy(io, frame, out.ingress.now));
        if let Some(copy) = copy {
            self.forward_to_tunnel(io, copy, out);
        } else {
            self.count_drop(frame, DropReason::NoBuffer, out.ingress.origin(out.rx_meta));
        }
    }

    /// Returns the origin to count the drop against when a frame cannot be encapsulated. If the frame exceeds the MTU,
    /// also asks for its sender to be notified.
    #[cold]
    fn handle_encap_error(&mut self, frame: &F, reason: DropReason, out: &Outgoing<'_>) -> Origin {
        let origin = out.ingress.origin(out.rx_meta);
        match reason {
            DropReason::NoBuffer | DropReason::NoDestination => return origin,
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
        let part = (frame.bytes(), out.rx_meta.pop());
        self.protocol.send_too_big(mtu, (word.fid(), word.bridge_port()), part, out.ingress.now);
    }
}
