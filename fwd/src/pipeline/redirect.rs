//! The one way from a tunnel into another (redundancy rule 6): a trunk of this host has failed, and peers that do not know
//! yet, or never will, send frames for its segment here. They go on to the host that has the segment, once.
//! So does what an external VTEP sends to an anycast address, of which only one sibling gets a copy.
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
        _ if sender.anycast.is_some() && is_sibling(image, to) => true,
        Redirect::Never => false,
        Redirect::FromHosts => sender.is_host(),
        Redirect::FromAll => true,
    };
    (counts && to.as_tunnel() != from.as_tunnel()).then_some(to)
}

fn is_sibling(image: &Image, member: &MemberImage) -> bool {
    image.peer(member).is_some_and(|(peer, _)| peer.is_sibling)
}

/// The siblings that get a flooded frame from this host, because it came to their anycast address.
pub(crate) fn siblings<'i>(
    image: &'i Image,
    parsed: &Parsed,
) -> impl Iterator<Item = &'i MemberImage> {
    let class = parsed.class;
    let sender = image.member(class.members, class.word.member()).and_then(|from| image.peer(from));
    let is_only_copy =
        class.mark == Mark::NONE && sender.is_some_and(|(peer, _)| peer.anycast.is_some());
    let list = is_only_copy.then(|| image.others(class, parsed.flood()));
    list.into_iter().flatten().filter(|to| is_sibling(image, to))
}

impl Parsed {
    /// Its source is not where it came from: nothing is learned of it.
    pub(crate) fn is_redirected(&self) -> bool {
        self.class.mark.is_redirected()
    }
}

impl<F: Frame> Egress<F> {
    /// The copies of a flooded frame beyond its flood list: for a switchover, and for siblings.
    #[cold]
    pub(super) fn flood_extras<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        (image, ingress): (&Image, &Ingress),
        frame: &F,
        parsed: &Parsed,
    ) {
        if image.fid(parsed.class.word.fid()).is_passing {
            self.tell_flooded(image, frame, parsed);
        }
        let (shape, class) = (parsed.shape, &ClassEntry { mark: Mark::REDIRECTED, ..parsed.class });
        for to in siblings(image, parsed) {
            let out = Outgoing { image, shape, class, to, ingress, flow: None, aim: Aim::Flood };
            self.tunnel_copy(io, frame, &out);
        }
    }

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
