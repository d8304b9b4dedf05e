//! The one way from a tunnel into another (redundancy rule 6): a trunk of this host has failed, and peers that do not know
//! yet, or never will, send frames for its segment here. They go on to the host that has the segment, once.
//!
//! It begins where split horizon would drop the frame, so that frames which have a way are not asked.

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::Redirect;
use wire::tunnel::Mark;

use super::admit::Parsed;
use super::egress::{Aim, Egress, Ingress, Outgoing};
use crate::frame::{Frame, Io};
use crate::image::{ClassEntry, Image, MemberImage};
use crate::mac::Scalar;

/// Where a frame goes after all that would be dropped for this reason.
pub(crate) fn redirected<'i>(
    image: &'i Image,
    reason: DropReason,
    parsed: &Parsed,
) -> Option<&'i MemberImage> {
    let class = &parsed.class;
    if reason != DropReason::SplitHorizon || class.mark != Mark::NONE {
        return None;
    }
    let from = image.member(class.members, class.word.member())?;
    let hit = image.mac.find(Scalar, image.mac.hash(class.word.fid(), parsed.dst))?;
    let to = image.member(class.members, hit.member())?;
    let (sender, _) = image.peer(from)?;
    let counts = match to.redirect() {
        Redirect::Never => false,
        Redirect::FromHosts => sender.is_host(),
        Redirect::FromAll => true,
    };
    (counts && to.as_tunnel() != from.as_tunnel()).then_some(to)
}

impl Parsed {
    /// Its source is not where it came from: nothing is learned of it.
    pub(crate) fn is_redirected(&self) -> bool {
        self.class.mark == Mark::REDIRECTED
    }
}

impl<F: Frame> Egress<F> {
    /// The end of a frame that has no way by the tables.
    #[inline(never)]
    pub(super) fn redirect_or_drop<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        (image, ingress): (&Image, &Ingress),
        frame: F,
        (reason, parsed): (DropReason, &Parsed),
    ) {
        let shape = parsed.shape;
        if let Some(to) = redirected(image, reason, parsed) {
            let class = &ClassEntry { mark: Mark::REDIRECTED, ..parsed.class };
            let out = Outgoing { image, shape, class, to, ingress, flow: None, aim: Aim::Station };
            return self.tunnel(io, frame, &out);
        }
        if image.has_passing {
            self.tell_dropped(image, &frame, (reason, parsed), ingress.interface);
        }
        let origin = ingress.origin(shape);
        if reason == DropReason::VlanUnknown {
            self.count_unknown_vlan(image, &frame, origin.port);
        }
        self.drop(io, frame, reason, origin);
    }
}
