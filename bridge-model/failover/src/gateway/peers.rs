//! The state that other gateways report for their trunks and shared LAGs.

use std::collections::BTreeMap;

use bridge_model::lacp::{RemoteLagState, SharedLag};
use bridge_model::types::Name;

use super::Gateway;
use crate::probing::{Counters, Cover, PeerState, Prober, Readings};
use crate::vids::Vids;

impl Gateway {
    /// Completes the inputs of a round of continuity checks with what the gateway knows.
    pub fn readings(&self, prober: &Prober, counters: BTreeMap<Name, Counters>) -> Readings {
        let (claims, mut peers) = (self.peer_claims(), BTreeMap::new());
        for (trunk, host, segment) in prober.peers() {
            let claimed = |vids: &Vids| vids.get(segment).cloned().unwrap_or_default();
            let forwarded = if *host == self.host {
                claimed(&self.open_vids(|_| true))
            } else {
                claims.get(host).map_or_default(claimed)
            };
            peers.insert(trunk.clone(), PeerState { cover: self.cover(host, segment), forwarded });
        }
        Readings { timing: self.claims.timing(), counters, peers }
    }

    /// Whether `host` could take VLANs of `segment` that a trunk of this host gives up.
    pub fn cover(&self, host: &Name, segment: &Name) -> Cover {
        if *host == self.host {
            return Cover::Assigned;
        }
        if !self.has_arbiters() {
            return if self.claims.is_ready(host, segment) { Cover::Assigned } else { Cover::None };
        }
        if !self.hears(host, segment) {
            return Cover::None;
        }
        let member = self.member(host);
        let groups = self.assignments.iter().flat_map(|known| known.vlan_groups_of(segment));
        let mut holders = groups.flat_map(|(_, group, _)| group.pair.holders());
        if holders.any(|holder| Some(holder) == member) { Cover::Assigned } else { Cover::Possible }
    }

    /// Whether `host` is another gateway that is heard now and could forward on `segment`.
    pub fn hears(&self, host: &Name, segment: &Name) -> bool {
        let mut segments =
            self.assignments.iter().flat_map(|known| known.current().segments.keys());
        let index = segments.position(|name| name == segment).and_then(|at| u16::try_from(at).ok());
        let member = self.member(host).filter(|_| *host != self.host);
        member.and_then(|id| self.overview.view.get(&id)).is_some_and(|view| {
            let is_unusable = index.is_some_and(|index| view.unusable.contains(&index));
            view.is_alive && view.flags.ready && !view.flags.draining && !is_unusable
        })
    }

    /// Returns the state that other live hosts report for the shared LAGs in `own`. Drained hosts are ignored, because
    /// their links may be recabled.
    pub fn remote_lag_states(
        &self,
        own: &BTreeMap<Name, SharedLag>,
    ) -> BTreeMap<Name, RemoteLagState> {
        let Some(me) = self.me().filter(|_| self.is_attached) else { return BTreeMap::new() };
        let elsewhere = own.iter().map(|(name, own)| {
            let others = self.overview.view.iter();
            let others =
                others.filter(|(id, peer)| **id != me && peer.is_alive && !peer.flags.draining);
            let others = others.filter_map(|(id, peer)| {
                Some((*id, *peer.lags.iter().find(|lag| lag.lag == own.lag)?))
            });
            (name.clone(), RemoteLagState::of(me, own, &others.collect()))
        });
        elsewhere.collect()
    }
}
