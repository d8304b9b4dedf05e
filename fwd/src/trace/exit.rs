//! The way out of a traced frame: the choice of a LAG member, the MTU, tags or a tunnel, and the lease.

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::{Fid, InterfaceId, PeerId};
use wire::tunnel::Mark;

use super::{Copy, Way};
use crate::counters::Note;
use crate::frame::Frame as _;
use crate::heap::HeapFrame;
use crate::image::{Image, LagImage, MemberImage};
use crate::pipeline::{Cut, Shape, enter, fits, flow_of, rewrite};

/// A frame that is about to leave.
#[derive(Clone, Copy)]
pub(super) struct Exit<'i, 'f> {
    pub(super) image: &'i Image,
    pub(super) now: u64,
    pub(super) frame: &'f [u8],
    pub(super) shape: Shape,
    pub(super) fid: Fid,
    pub(super) mark: Mark,
}

/// What leaves for a tunnel.
struct Wrapped {
    interface: InterfaceId,
    frames: Vec<Vec<u8>>,
}

impl Exit<'_, '_> {
    /// The copy for one member.
    pub(super) fn copy(&self, to: &MemberImage) -> Copy {
        match self.image.lag(to) {
            Some(lag) => self.aggregated(lag, to),
            None if to.is_local() => self.local(to),
            None => self.tunnelled(to),
        }
    }

    fn aggregated(&self, lag: &LagImage, to: &MemberImage) -> Copy {
        let dropped = |reason| {
            let way = self.local_way(to);
            Copy { port: to.port(), way, interface: None, frames: Err(reason) }
        };
        if self.mark.is_flooded() && self.now >= lag.floods_until(to) {
            return dropped(DropReason::TrunkStandby);
        }
        let hash = || flow_of(&HeapFrame::new(self.frame), self.shape.pop()).hash;
        let member = lag.on_member(to, hash);
        member.map_or_else(|| dropped(DropReason::TxLinkDown), |to| self.local(&to))
    }

    fn local_way(&self, to: &MemberImage) -> Way {
        let pushed = to.push.settled(self.frame, self.shape.pop()).count();
        Way::Local { pushed, mtu: to.layer3_mtu() }
    }

    fn local(&self, to: &MemberImage) -> Copy {
        let (mut frame, pop) = (HeapFrame::new(self.frame), self.shape.pop());
        let needs_lease = Note::new(to.counters(), 0).needs_lease();
        let frames = if !fits(&frame, pop, to) {
            Err(DropReason::MtuExceeded)
        } else if !rewrite(&mut frame, pop, self.shape.tci(), to) {
            Err(DropReason::NoBuffer)
        } else if needs_lease && self.now >= self.image.live.lease(to.interface()) {
            Err(DropReason::TrunkStandby)
        } else {
            Ok(vec![frame.bytes().to_vec()])
        };
        Copy { port: to.port(), way: self.local_way(to), interface: Some(to.interface()), frames }
    }

    fn tunnelled(&self, to: &MemberImage) -> Copy {
        let (peer, vni) = to.as_tunnel();
        let way = Way::Tunnel { peer: PeerId(u16::try_from(peer).unwrap_or(u16::MAX)), vni };
        let wrapped = self.wrap(to);
        let interface = wrapped.as_ref().ok().map(|wrapped| wrapped.interface);
        Copy { port: to.port(), way, interface, frames: wrapped.map(|wrapped| wrapped.frames) }
    }

    fn wrap(&self, to: &MemberImage) -> Result<Wrapped, DropReason> {
        let (mut frame, pop) = (HeapFrame::new(self.frame), self.shape.pop());
        let (flow, about) = (flow_of(&frame, pop), (self.fid, self.mark));
        let cut = match enter(self.image, &mut frame, (pop, flow), about, to, |_, _| false) {
            Ok(interface) => {
                return Ok(Wrapped { interface, frames: vec![frame.bytes().to_vec()] });
            }
            Err(DropReason::MtuExceeded) => {
                Cut::of(self.image, frame.bytes(), pop, to).ok_or(DropReason::MtuExceeded)?
            }
            Err(reason) => return Err(reason),
        };
        let interface = cut.wrap(self.image, &mut frame, about, to)?;
        let identification = cut.peer.cell.next_identification();
        let fragment = |part| {
            let mut fragment = frame.clone();
            let kept = cut.keep(&mut fragment, identification, part);
            kept.map(|()| fragment.bytes().to_vec()).ok_or(DropReason::NoBuffer)
        };
        Ok(Wrapped { interface, frames: cut.parts().map(fragment).collect::<Result<_, _>>()? })
    }
}
