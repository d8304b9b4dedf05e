//! VLANs that pass from one host to another in order: for some milliseconds the control side gets copies of
//! their frames, so that it can send on what neither host has.
//!
//! All of it is on ways that frames take rarely: drops and floods, and only while some VLAN passes.

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::{Fid, InterfaceId, MemberId};
use wire::tunnel::Mark;

use super::admit::{Parsed, Shape};
use super::egress::{Aim, Egress, Ingress, Origin, Outgoing};
use super::lookup::{Destination, destination};
use super::{NO_INTERFACE, Worker};
use crate::events::{Copies, Seen};
use crate::frame::{Frame, Io};
use crate::image::{ClassEntry, ClassWord, Image, MemberImage, PeerImage};
use crate::mac::Scalar;
use crate::publication::Installed;

const NOWHERE: (Fid, MemberId) = (Fid(0), MemberId(0));

impl<F: Frame> Egress<F> {
    /// Tells of a frame that is about to be dropped.
    #[cold]
    pub(super) fn tell_dropped(
        &mut self,
        image: &Image,
        frame: &F,
        (reason, parsed): (DropReason, &Parsed),
        interface: InterfaceId,
    ) {
        let bytes = frame.bytes();
        match reason {
            DropReason::TrunkStandby => {
                let seen = (Seen::Standby(interface), image.epoch());
                self.protocol.passing(seen, NOWHERE, (bytes, 0));
            }
            DropReason::SplitHorizon if !parsed.is_group() => {
                let fid = parsed.class.word.fid();
                let hit = image.mac.find(Scalar, image.mac.hash(fid, parsed.dst));
                if let Some(hit) = hit.filter(|_| image.fid(fid).is_passing) {
                    let is_flooded = parsed.class.mark.is_flooded();
                    let copies = if is_flooded { Copies::Elsewhere } else { Copies::HereAlone };
                    let (seen, place) =
                        ((Seen::Distant(copies), image.epoch()), (fid, hit.member()));
                    self.protocol.passing(seen, place, (bytes, parsed.shape.pop()));
                }
            }
            _ => {}
        }
    }

    /// Tells of a frame that is about to be flooded, or dropped since nobody is there.
    #[cold]
    pub(super) fn tell_flooded(&mut self, image: &Image, frame: &F, parsed: &Parsed) {
        let word = parsed.class.word;
        let place = (word.fid(), word.member());
        let tunnel = image.member(parsed.class.members, word.member()).filter(|by| !by.is_local());
        let sender = tunnel.and_then(|tunnel| image.peers.get(tunnel.as_tunnel().0));
        let is_alone = sender.is_some_and(PeerImage::is_host)
            && !parsed.class.mark.is_flooded()
            && !parsed.is_group();
        let copies = if is_alone { Copies::HereAlone } else { Copies::Elsewhere };
        let seen = (Seen::Flooded(copies), image.epoch());
        self.protocol.passing(seen, place, (frame.bytes(), parsed.shape.pop()));
    }
}

impl<F: Frame> Worker<F> {
    /// Forwards a frame of the control plane as if it had come from a member of a learning domain, without
    /// learning anything. `frame` is as its bridge sees it, and other hosts are told of `mark`. One for a
    /// station that nobody knows is dropped as [`DropReason::NoDestination`].
    pub fn relay<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        (fid, from): (Fid, MemberId),
        mark: Mark,
        frame: F,
    ) {
        self.egress.counters.originated();
        let Installed { image, storm } = &mut *self.receiver.current;
        let image: &Image = image;
        let address = |at: usize| {
            let octets = frame.bytes().get(at..at + 6).unwrap_or_default();
            octets.iter().fold(0, |address, octet| address << 8 | u64::from(*octet))
        };
        let (word, members) = (ClassWord::forward(fid, from), image.fid(fid).members);
        let class = ClassEntry { members, mark, ..ClassEntry::without(word) };
        let shape = Shape::new(frame.octets(), 0, 0, false);
        let parsed = Parsed { dst: address(0), src: address(6), class, shape };
        let port = image.member(members, from).map_or_else(Default::default, MemberImage::port);
        let ingress = Ingress { interface: NO_INTERFACE, ports: [port; 2], now: self.now };
        let origin = Origin { interface: NO_INTERFACE, port, now: self.now };
        let keys = (image.mac.hash(fid, parsed.src), image.mac.hash(fid, parsed.dst));
        // The frame was copied on a standby trunk, before any look at its source. Such a member has only static entries.
        if image.policy(members, from).static_macs_only
            && image.mac.find(Scalar, keys.0).is_none_or(|hit| hit.member() != from)
        {
            return self.egress.drop(io, frame, DropReason::SourceNotStatic, origin);
        }
        if parsed.is_group() {
            return self.egress.flood(io, (image, storm), frame, &parsed, &ingress);
        }
        let to = destination(Scalar, image, &class, keys);
        let reason = match to {
            Destination::Member(index) => {
                let to = image.members.get(index).unwrap_or(&MemberImage::UNUSED);
                let (class, ingress) = (&class, &ingress);
                let out =
                    Outgoing { image, shape, class, to, ingress, flow: None, aim: Aim::Station };
                return self.egress.forward_closely(io, frame, &out);
            }
            Destination::Drop(reason) => reason,
            Destination::Unknown => DropReason::NoDestination,
        };
        self.egress.drop(io, frame, reason, origin);
    }
}
