//! The only tunnel-to-tunnel forwarding (redundancy rule 6). When a local trunk has failed or stands by, peers
//! with an outdated entry still send frames for its Ethernet segment here. Those frames are redirected, once, to the host
//! that now serves the segment. Frames that an external VTEP sends to an anycast address are also redirected, since only
//! one sibling receives them.
//!
//! This runs only where split horizon would drop the frame, so normally forwarded frames pay nothing.

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::Redirect;
use wire::tunnel::Mark;

use super::{Delivery, Egress, Ingress, Outgoing};
use crate::frame::{Frame, Io};
use crate::image::{BridgePortImage, ClassEntry, Image, TunnelFlags};
use crate::mac::Scalar;
use crate::pipeline::failover::record_stray;
use crate::pipeline::parse::Parsed;

/// Returns the tunnel that a frame is redirected to instead of being dropped for `reason`, and its mark there.
pub(crate) fn redirect_target<'i>(
    image: &'i Image,
    reason: DropReason,
    parsed: &Parsed,
) -> Option<(&'i BridgePortImage, Mark)> {
    let class = &parsed.class;
    if reason != DropReason::SplitHorizon {
        return None;
    }
    let mark = match class.mark {
        Mark::NONE => Mark::REDIRECTED,
        Mark::ISOLATED
            if !class.flags.contains(TunnelFlags::REDIRECTED)
                && image.fid(class.word.fid()).has_isolation =>
        {
            Mark::ISOLATED_REDIRECTED
        }
        _ => return None,
    };
    let from = image.bridge_port(class.bridge_ports, class.word.bridge_port())?;
    let hit = image.mac.find(Scalar, image.mac.hash(class.word.fid(), parsed.dst))?;
    let to = image.bridge_port(class.bridge_ports, hit.bridge_port())?;
    let (sender, _) = image.peer(from)?;
    let is_allowed = match to.redirect() {
        _ if sender.anycast.is_some() && is_sibling(image, to) => true,
        Redirect::Never => false,
        Redirect::FromHosts => sender.is_host(),
        Redirect::FromAll => true,
    };
    (is_allowed && to.as_tunnel() != from.as_tunnel()).then_some((to, mark))
}

fn is_sibling(image: &Image, bridge_port: &BridgePortImage) -> bool {
    image.peer(bridge_port).is_some_and(|(peer, _)| peer.is_sibling)
}

/// Returns the siblings that need a copy of a flooded frame that was sent to their anycast address.
pub(crate) fn siblings<'i>(
    image: &'i Image,
    parsed: &Parsed,
) -> impl Iterator<Item = &'i BridgePortImage> {
    let class = parsed.class;
    let sender = image
        .bridge_port(class.bridge_ports, class.word.bridge_port())
        .and_then(|from| image.peer(from));
    let is_only_copy =
        class.mark == Mark::NONE && sender.is_some_and(|(peer, _)| peer.anycast.is_some());
    let list = is_only_copy.then(|| image.flood_candidates(class, parsed.flood_list()));
    list.into_iter().flatten().filter(|to| is_sibling(image, to))
}

impl Parsed {
    /// Whether another host redirected the frame, so that its source must not be learned.
    pub(crate) fn is_redirected(&self) -> bool {
        self.class.mark.is_redirected() && !self.is_tentative()
            || self.class.flags.contains(TunnelFlags::REDIRECTED)
    }

    /// Whether the frame is a [tentative](Mark::TENTATIVE) announcement.
    pub(crate) fn is_tentative(&self) -> bool {
        self.class.mark == Mark::TENTATIVE && self.is_group()
    }
}

impl<F: Frame> Egress<F> {
    /// Sends the extra copies of a flooded frame that its flood list does not cover: to the protocol thread during a
    /// switchover, and to sibling gateways.
    #[inline(never)]
    pub(super) fn flood_extras<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        image: &Image,
        ingress: &Ingress,
        frame: &F,
        parsed: &Parsed,
    ) {
        if image.fid(parsed.class.word.fid()).in_switchover {
            self.report_switchover_flood(image, frame, parsed);
        }
        let (rx_meta, class) =
            (parsed.rx_meta, &ClassEntry { mark: Mark::REDIRECTED, ..parsed.class });
        for to in siblings(image, parsed) {
            let mut out = Outgoing {
                image,
                rx_meta,
                class,
                to,
                ingress,
                flow: None,
                payload_sum: None,
                delivery: Delivery::Flood,
            };
            self.forward_copy_to_tunnel(io, frame, &mut out);
        }
    }

    /// Redirects a frame whose lookup ended in a drop, or else drops it.
    #[inline(never)]
    pub(in crate::pipeline) fn redirect_or_drop<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        image: &Image,
        ingress: &Ingress,
        frame: F,
        reason: DropReason,
        parsed: &Parsed,
    ) {
        let rx_meta = parsed.rx_meta;
        if let Some((to, mark)) = redirect_target(image, reason, parsed) {
            let class = &ClassEntry { mark, ..parsed.class };
            let out = Outgoing {
                image,
                rx_meta,
                class,
                to,
                ingress,
                flow: None,
                payload_sum: None,
                delivery: Delivery::Unicast,
            };
            return self.forward_to_tunnel(io, frame, &out);
        }
        if matches!(reason, DropReason::TrunkStandby | DropReason::SplitHorizon) {
            record_stray(image, frame.bytes(), reason, parsed, ingress.interface);
        }
        if image.has_switchover {
            self.report_switchover_drop(image, &frame, reason, parsed, ingress.interface);
        }
        let origin = ingress.origin(rx_meta);
        if reason == DropReason::VlanUnknown {
            self.count_unknown_vlan(image, &frame, origin.port);
        }
        self.drop(io, frame, reason, origin);
    }
}
