//! Traces the egress of a frame: LAG member selection, MTU check, tags or encapsulation, and the lease.

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::{Fid, InterfaceId, PeerId};
use wire::tunnel::Mark;

use super::{Copy, Route};
use crate::counters::TxMeta;
use crate::frame::Frame as _;
use crate::heap::HeapFrame;
use crate::image::{BridgePortImage, Image, LagImage};
use crate::pipeline::{
    Fragmenter, RxMeta, check_gate, encap_for_peer, fits, flow_of, rewrite, tunnel_behind,
};

/// A traced frame at the egress stage.
#[derive(Clone, Copy)]
pub(super) struct EgressTrace<'i, 'f> {
    pub(super) image: &'i Image,
    pub(super) now: u64,
    pub(super) frame: &'f [u8],
    pub(super) rx_meta: RxMeta,
    pub(super) fid: Fid,
    pub(super) mark: Mark,
}

/// The tunnel packet or its fragments, and the egress interface.
struct Encapsulated {
    interface: InterfaceId,
    frames: Vec<Vec<u8>>,
}

impl EgressTrace<'_, '_> {
    /// Returns the copy sent to one bridge port.
    pub(super) fn copy(&self, to: &BridgePortImage) -> Copy {
        match self.image.lag(to) {
            Some(lag) => self.over_lag(lag, to),
            None if to.is_local() => self.local(to),
            None => self.tunnelled(to),
        }
    }

    /// Like [`copy`](Self::copy), for a bridged frame, to which the port's rate limit applies.
    pub(super) fn bridged(&self, to: &BridgePortImage) -> Copy {
        Copy { rate_limit: self.image.egress_bucket(to).map(|bucket| bucket.rate), ..self.copy(to) }
    }

    fn over_lag(&self, lag: &LagImage, to: &BridgePortImage) -> Copy {
        let dropped = |reason| {
            let route = self.local_route(to);
            Copy { port: to.port(), route, interface: None, frames: Err(reason), rate_limit: None }
        };
        if self.mark.is_flooded() && self.now >= lag.floods_until(to) {
            return dropped(DropReason::TrunkStandby);
        }
        let hash = || flow_of(&HeapFrame::new(self.frame), self.rx_meta.pop()).hash();
        let lag_member = lag.select_member(to, hash);
        lag_member.map_or_else(|| dropped(DropReason::TxLinkDown), |to| self.local(&to))
    }

    fn local_route(&self, to: &BridgePortImage) -> Route {
        let pushed = to.push.resolve_native(self.frame, self.rx_meta.pop()).count();
        Route::Local { pushed, mtu: to.layer3_mtu() }
    }

    fn local(&self, to: &BridgePortImage) -> Copy {
        let (mut frame, pop) = (HeapFrame::new(self.frame), self.rx_meta.pop());
        let tx_meta = TxMeta::new(to.counters(), 0);
        let frames = if !fits(&frame, pop, to) {
            Err(DropReason::MtuExceeded)
        } else if !rewrite(&mut frame, pop, self.rx_meta.tci(), to) {
            Err(DropReason::NoBuffer)
        } else if tx_meta.needs_lease() && self.now >= self.image.live.lease(to.interface()) {
            Err(DropReason::TrunkStandby)
        } else if let Some((tunnel, mark)) = tunnel_behind(self.image, to.interface(), tx_meta) {
            let (frame, rx_meta) = (frame.bytes(), RxMeta::default());
            let copy = EgressTrace { frame, rx_meta, mark, ..*self }.tunnelled(&tunnel);
            let gate = check_gate(self.image, to.interface(), frame, self.now);
            return Copy { frames: gate.and(copy.frames), ..copy };
        } else {
            Ok(vec![frame.bytes().to_vec()])
        };
        Copy {
            port: to.port(),
            route: self.local_route(to),
            interface: Some(to.interface()),
            frames,
            rate_limit: None,
        }
    }

    fn tunnelled(&self, to: &BridgePortImage) -> Copy {
        let (peer, vni) = to.as_tunnel();
        let route = Route::Tunnel { peer: PeerId(u16::try_from(peer).unwrap_or(u16::MAX)), vni };
        let wrapped = self.encapsulate(to);
        let interface = wrapped.as_ref().ok().map(|wrapped| wrapped.interface);
        Copy {
            port: to.port(),
            route,
            interface,
            frames: wrapped.map(|wrapped| wrapped.frames),
            rate_limit: None,
        }
    }

    fn encapsulate(&self, to: &BridgePortImage) -> Result<Encapsulated, DropReason> {
        let (mut frame, pop) = (HeapFrame::new(self.frame), self.rx_meta.pop());
        let fragmenter =
            match encap_for_peer(self.image, &mut frame, pop, self.fid, self.mark, to) {
                Ok(interface) => {
                    return Ok(Encapsulated { interface, frames: vec![frame.bytes().to_vec()] });
                }
                Err(DropReason::MtuExceeded) => Fragmenter::of(self.image, frame.bytes(), pop, to)
                    .ok_or(DropReason::MtuExceeded)?,
                Err(reason) => return Err(reason),
            };
        let interface = fragmenter.encapsulate(self.image, &mut frame, self.fid, self.mark, to)?;
        let identification = fragmenter.peer.state.next_identification();
        let fragment = |part| {
            let mut fragment = frame.clone();
            let kept = fragmenter.make_fragment(&mut fragment, identification, part);
            kept.map(|()| fragment.bytes().to_vec()).ok_or(DropReason::NoBuffer)
        };
        Ok(Encapsulated {
            interface,
            frames: fragmenter.parts().map(fragment).collect::<Result<_, _>>()?,
        })
    }
}
