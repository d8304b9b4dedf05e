//! External VTEPs that learn from frames, as Linux does: they send known unicast to one peer, and flood by copies.

use std::collections::BTreeMap;

use crate::data_plane::DataPlane;
use crate::site::VTEPS;
use crate::traffic::{BROADCAST, Frame};
use crate::workers::Mark;
use crate::world::World;

/// A VTEP whose entries never age.
#[derive(Debug, Default)]
pub(crate) struct Vtep {
    /// The location of each VLAN and MAC. The VTEP's own index stands for its guests.
    pub(crate) macs: BTreeMap<(usize, u8), usize>,
    /// Until when the VTEP loses all that it is sent.
    pub(crate) deaf_until: u64,
}

impl World {
    pub(crate) fn vtep(&mut self, location: usize) -> &mut Vtep {
        &mut self.vteps[location - VTEPS.start]
    }

    /// Bridges a frame that the VTEP `at` gets from the peer `from`, or from a guest if the two are equal.
    pub(crate) fn reach_vtep(&mut self, from: usize, at: usize, frame: Frame) {
        let (now, vtep) = (self.now, self.vtep(at));
        if from != at && now < vtep.deaf_until {
            return;
        }
        vtep.macs.insert((frame.vlan, frame.source), from);
        let known = vtep.macs.get(&(frame.vlan, frame.destination)).copied();
        if known.is_none_or(|to| to == at) && (from != at || frame.destination != BROADCAST) {
            self.ledger.arrive(at, frame);
        }
        if from == at && known.is_none() {
            let is_alone = |host| self.data_plane(host).is_some_and(DataPlane::lacks_mlag_sibling);
            let is_unmerged = self.plan.layout.gateways().any(is_alone) || self.is_down(frame.vlan);
            self.ledger.flood(frame);
            self.ledger.update(frame, |sent| sent.is_unmerged = is_unmerged);
        }
        let peers = self.plan.layout.forwarding_hosts().chain(VTEPS);
        for to in peers.filter(|to| from == at && *to != at && known.is_none_or(|one| one == *to)) {
            self.tunnel(at, to, Mark::default(), frame);
        }
    }
}
