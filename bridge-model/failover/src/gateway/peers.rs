//! What other gateways say of their trunks and shared LAGs.

use std::collections::BTreeMap;

use bridge_model::lacp::{Elsewhere, SharedLag};
use bridge_model::types::Name;

use super::Gateway;

/// Whether a host could forward on a segment in place of a trunk of this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cover {
    /// It could not.
    None,
    /// It could, after a new assignment.
    Possible,
    /// It is DF or backup there, needs no assignment, or is this host itself.
    Assigned,
}

impl Gateway {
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
        let gates = self.assignments.iter().flat_map(|known| known.gates_of(segment));
        let mut holders = gates.flat_map(|(_, gate, _)| gate.line.holders());
        if holders.any(|holder| Some(holder) == member) { Cover::Assigned } else { Cover::Possible }
    }

    /// Whether `host` is another gateway that is heard now and could forward on `segment`.
    pub fn hears(&self, host: &Name, segment: &Name) -> bool {
        let mut segments =
            self.assignments.iter().flat_map(|known| known.current().segments.keys());
        let place = segments.position(|name| name == segment).and_then(|at| u16::try_from(at).ok());
        let member = self.member(host).filter(|_| *host != self.host);
        member.and_then(|id| self.overview.view.get(&id)).is_some_and(|view| {
            let is_unusable = place.is_some_and(|place| view.unusable.contains(&place));
            view.is_alive && view.flags.ready && !view.flags.draining && !is_unusable
        })
    }

    /// What live hosts say of the LAGs that this host has its `own` parts of. A drained host has no say, because its
    /// links may be recabled meanwhile.
    pub fn elsewhere(&self, own: &BTreeMap<Name, SharedLag>) -> BTreeMap<Name, Elsewhere> {
        let Some(me) = self.me().filter(|_| self.is_attached) else { return BTreeMap::new() };
        let elsewhere = own.iter().map(|(name, own)| {
            let others = self.overview.view.iter();
            let others =
                others.filter(|(id, peer)| **id != me && peer.is_alive && !peer.flags.draining);
            let others = others.filter_map(|(id, peer)| {
                Some((*id, *peer.lags.iter().find(|lag| lag.lag == own.lag)?))
            });
            (name.clone(), Elsewhere::of(me, own, &others.collect()))
        });
        elsewhere.collect()
    }
}
