//! The evidence for single VLANs on the path to one peer. Time is counted in the peer's laps through its VLANs.

use std::collections::BTreeMap;

use bridge_model::topology::VlanSet;
use bridge_model::types::VlanId;

use super::{Sighting, VlanReport};

/// Number of whole laps without a signal after which a VLAN counts as unheard.
const LAPS: usize = 3;
/// Number of laps that must begin after an event until a whole lap has followed it. Before that, a frame in an unheard
/// VLAN may only mean that the VLAN has been repaired.
const SETTLED: u64 = 2;
/// Number of laps for which a received frame is evidence. A flood counts half as long: if it reached both ends, the
/// peer's proof that it receives must last longer.
const MEMORY: u64 = 10;

/// For each VLAN, the first and the last lap in which something was seen.
#[derive(Debug, Default)]
struct Seen(BTreeMap<VlanId, (u64, u64)>);

impl Seen {
    fn record(&mut self, vid: VlanId, lap: u64) {
        self.0.entry(vid).or_insert((lap, lap)).1 = lap;
    }

    fn expire(&mut self, lap: u64, lifetime: u64) {
        self.0.retain(|_, (_, last)| lap < *last + lifetime);
    }

    fn settled(&self, lap: u64) -> VlanSet {
        self.0
            .iter()
            .filter(|(_, (first, _))| lap >= first + SETTLED)
            .map(|(vid, _)| *vid)
            .collect()
    }
}

#[derive(Debug, Default)]
pub(super) struct Vlans {
    /// The VLANs that the site configures on both ends.
    shared: VlanSet,
    /// The VLANs in which the peer has ever been heard.
    pub(super) proven: VlanSet,
    /// Entry n holds the VLANs without a signal in this lap and the n laps before it.
    overdue: [VlanSet; LAPS + 1],
    /// The peer's number for its current lap.
    peer_lap: u64,
    laps: u64,
    /// Frames in VLANs in which the peer is overdue.
    received: Seen,
    /// Floods in VLANs in which the peer does not hear this end.
    flooded: Seen,
    /// Signals in VLANs that were unheard. The peer may not have noticed the repair yet.
    repaired: Seen,
}

impl Vlans {
    pub(super) fn share(&mut self, shared: &VlanSet) {
        self.shared.clone_from(shared);
        for vids in [&mut self.proven, &mut self.overdue[LAPS]] {
            *vids = vids.intersection(shared);
        }
        self.restart();
    }

    /// Restarts the count of laps, because signals may have been lost for a reason that affects all VLANs.
    pub(super) fn restart(&mut self) {
        let [recent @ .., unheard] = &mut self.overdue;
        recent.fill(unheard.clone());
    }

    pub(super) const fn unheard(&self) -> &VlanSet {
        &self.overdue[LAPS]
    }

    /// The VLANs without a signal for a whole lap, in which other frames are evidence.
    pub(super) const fn suspect(&self) -> &VlanSet {
        &self.overdue[1]
    }

    pub(super) fn heard(&self) -> VlanSet {
        self.proven.difference(self.unheard())
    }

    /// The unheard VLANs in which this end receives other frames.
    pub(super) fn receiving(&self) -> VlanSet {
        self.received.settled(self.laps).intersection(self.unheard())
    }

    /// The VLANs that the peer's switch port lacks: its signals do not arrive while other frames do, or it misses
    /// floods that arrive here.
    pub(super) fn lacking_there(&self, there: &VlanReport) -> VlanSet {
        let deaf = self.flooded.settled(self.laps).intersection(&there.unheard);
        self.receiving().union(&deaf)
    }

    /// The VLANs that this end's switch port lacks: the peer says so, and nothing here speaks against it.
    pub(super) fn lacking_here(&self, there: &VlanReport) -> VlanSet {
        let mut vids = there.lacking.intersection(&self.shared);
        vids.retain(|vid| {
            !self.received.0.contains_key(&vid) && !self.repaired.0.contains_key(&vid)
        });
        vids
    }

    pub(super) fn record_signal(&mut self, vid: VlanId, peer_lap: u64) {
        if std::mem::replace(&mut self.peer_lap, peer_lap) != peer_lap {
            self.laps += 1;
            self.overdue.rotate_right(1);
            self.overdue[0].clone_from(&self.shared);
            self.received.expire(self.laps, MEMORY);
            self.flooded.expire(self.laps, MEMORY / 2);
            self.repaired.expire(self.laps, SETTLED);
        }
        if self.unheard().contains(vid) {
            self.repaired.record(vid, self.laps);
        }
        self.proven.extend(self.shared.contains(vid).then_some(vid));
        self.overdue.iter_mut().for_each(|vids| vids.remove(vid));
        self.received.0.remove(&vid);
    }

    /// Records a frame other than a signal of the peer.
    pub(super) fn record_frame(
        &mut self,
        Sighting { vid, is_physical_flood }: Sighting,
        there: &VlanReport,
    ) {
        if self.suspect().contains(vid) {
            self.received.record(vid, self.laps);
        } else if is_physical_flood && there.unheard.contains(vid) {
            self.flooded.record(vid, self.laps);
        }
    }
}
