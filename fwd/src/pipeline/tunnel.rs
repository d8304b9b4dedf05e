//! Frames that leave in a tunnel, and those that are too long for where they should go.

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::{Fid, InterfaceId};
use wire::ethernet::MIN_FRAME_LEN;
use wire::tunnel::Mark;

use super::egress::{Aim, Egress, Origin, Outgoing};
use super::encap::{Flow, Way, encapsulate, layer3_mtu, padded};
use super::fragment::Cut;
use crate::counters::PortSlot;
use crate::frame::{Frame, Io};
use crate::image::{Image, MemberImage};

/// The flow of a single frame: of the control plane, or one that is flooded.
#[inline(never)]
pub(crate) fn flow_of<F: Frame>(frame: &F, pop: usize) -> Flow {
    Flow::of(frame.bytes(), pop)
}

/// As for other frames: one that there is no room to pad goes out short.
#[inline(never)]
fn pad<F: Frame>(frame: &mut F, octets: usize) {
    frame.pad_to(octets);
}

/// Wraps a frame of a learning domain for a peer, and says which device it leaves by. A frame that is
/// refused may have been padded. `offloads` is as [`Egress::offloads`].
#[inline(always)]
#[expect(clippy::inline_always, reason = "two calls on the packet path")]
pub(crate) fn enter<F: Frame>(
    image: &Image,
    frame: &mut F,
    (pop, flow): (usize, Flow),
    (fid, mark): (Fid, Mark),
    to: &MemberImage,
    offloads: impl Fn(PortSlot, InterfaceId) -> bool,
) -> Result<InterfaceId, DropReason> {
    let (peer, vni) = image.peer(to).ok_or(DropReason::NoDestination)?;
    if pop > 0 && frame.octets() < pop + MIN_FRAME_LEN {
        pad(frame, pop + MIN_FRAME_LEN);
    }
    let way = Way::find(peer, flow, frame.octets() - pop)?;
    let clamp = to.push.clamps().then(|| image.fid(fid).clamp_mtu);
    let key = peer.key(vni, mark);
    let is_offloaded = || offloads(to.port(), way.path.interface);
    if !encapsulate(frame, pop, (peer, key), &way, clamp, is_offloaded) {
        return Err(DropReason::NoBuffer);
    }
    Ok(way.path.interface)
}

/// How a frame that was refused for this reason leaves after all.
#[cold]
fn in_fragments<'i, F: Frame>(
    frame: &F,
    reason: DropReason,
    out: &Outgoing<'i>,
) -> Option<Cut<'i>> {
    if reason != DropReason::MtuExceeded {
        return None;
    }
    Cut::of(out.image, frame.bytes(), out.shape.pop(), out.to)
}

impl<F: Frame> Egress<F> {
    /// Whether the UDP checksum of a packet for `port` is left to `interface`. Not while a capture may see the
    /// packet, which it has to show as on the wire.
    #[inline]
    pub(super) fn offloads(&self, io: &impl Io, port: PortSlot, interface: InterfaceId) -> bool {
        io.computes_checksums(interface)
            && !(self.taps.are_on() && self.taps.watch(port, interface))
    }

    /// Sends a frame to a peer.
    #[inline(never)]
    pub(super) fn tunnel<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        mut frame: F,
        out: &Outgoing<'_>,
    ) {
        let Outgoing { image, shape, class, to, ingress, flow, .. } = *out;
        let about = (class.word.fid(), out.mark());
        let flow = flow.unwrap_or_else(|| flow_of(&frame, shape.pop()));
        let offloads = |port, exit| self.offloads(io, port, exit);
        match enter(image, &mut frame, (shape.pop(), flow), about, to, offloads) {
            Ok(interface) => self.queue_for(io, frame, to, interface, ingress.now),
            Err(reason) => {
                if let Some(cut) = in_fragments(&frame, reason, out) {
                    return self.fragment(io, frame, &cut, out);
                }
                let origin = self.refused(&frame, reason, out);
                self.drop(io, frame, reason, origin);
            }
        }
    }

    /// The same for a copy of a frame, which is made only if it can be sent.
    #[inline(never)]
    pub(super) fn tunnel_copy<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: &F,
        out: &Outgoing<'_>,
    ) {
        self.counters.copied(1);
        let pop = out.shape.pop();
        let octets = padded(frame.octets(), pop);
        if let Some((peer, _)) = out.image.peer(out.to)
            && !Way::surely_exists(peer, octets)
            && let Err(reason) = Way::find(peer, flow_of(frame, pop), octets)
            && in_fragments(frame, reason, out).is_none()
        {
            let origin = self.refused(frame, reason, out);
            return self.count_drop(frame, reason, origin);
        }
        let copy = io.copy(frame).or_else(|| self.copy_after_sending(io, frame, out.ingress.now));
        if let Some(copy) = copy {
            self.tunnel(io, copy, out);
        } else {
            self.count_drop(frame, DropReason::NoBuffer, out.ingress.origin(out.shape));
        }
    }

    /// What a frame counts for that does not leave, and whose sender may be told.
    #[cold]
    fn refused(&mut self, frame: &F, reason: DropReason, out: &Outgoing<'_>) -> Origin {
        let origin = out.ingress.origin(out.shape);
        match reason {
            DropReason::NoBuffer | DropReason::NoDestination => return origin,
            DropReason::MtuExceeded => {
                let peer = out.image.peer(out.to);
                let max_frame = peer.map_or(0, |(peer, _)| peer.max_frame);
                self.tell_too_big(
                    frame,
                    layer3_mtu(frame.bytes(), out.shape.pop(), max_frame),
                    out,
                );
            }
            _ => {}
        }
        origin.at(out.to)
    }

    /// The sender of a frame that does not fit may be told that packets of `mtu` octets do.
    #[cold]
    pub(super) fn tell_too_big(&mut self, frame: &F, mtu: u16, out: &Outgoing<'_>) {
        if out.aim != Aim::Station {
            return;
        }
        let word = out.class.word;
        let part = (frame.bytes(), out.shape.pop());
        self.protocol.too_big(mtu, (word.fid(), word.member()), part, out.ingress.now);
    }
}
