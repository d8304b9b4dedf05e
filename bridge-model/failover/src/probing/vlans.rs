//! The evidence for single VLANs on the path to one peer. Time is counted in the peer's laps through its VLANs.

use std::collections::BTreeMap;

use bridge_model::topology::VlanSet;
use bridge_model::types::VlanId;

use super::{Origin, Sighting, VlanReport};

/// Number of whole laps without a signal after which a VLAN counts as unheard.
const LAPS: usize = 3;
/// Number of laps that must begin after an event until a whole lap has followed it. Before that, a frame in an unheard
/// VLAN may only mean that the VLAN has been repaired.
const SETTLED: u64 = 2;
/// Number of laps for which a received frame is evidence. A flood counts half as long: if it reached both ends, the
/// peer's proof that it receives must last longer.
pub(super) const MEMORY: u64 = 10;
/// A lap in which more than one signal in so many was lost by chance counts against no VLAN. Five other laps then all
/// miss a working VLAN once in a million.
const LOSSY: usize = 16;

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
    /// Entry n holds the VLANs without a signal in this lap and the n laps that have counted before it.
    overdue: [VlanSet; LAPS + 1],
    /// The proven VLANs without a signal in the last lap.
    missed: VlanSet,
    /// The VLANs whose last signal is too old to show that they pass.
    stale: VlanSet,
    /// The peer's number for its current lap.
    peer_lap: u64,
    /// The rounds of this lap, and those of them in which signals may have been lost in all VLANs.
    rounds: (usize, usize),
    /// The number of laps that have counted.
    laps: u64,
    /// Frames in VLANs in which the peer is overdue.
    received: Seen,
    /// Floods in VLANs in which the peer does not hear this end.
    flooded: Seen,
    /// Signals in VLANs that were unheard. The peer may not have noticed the repair yet.
    repaired: Seen,
    /// The VLANs in which signals pass between this end and all its other peers.
    pub(super) vouched: VlanSet,
}

impl Vlans {
    /// Sets the shared VLANs. Those that remain keep their evidence.
    pub(super) fn share(&mut self, shared: &VlanSet) {
        self.shared.clone_from(shared);
        for vids in self.overdue.iter_mut().chain([&mut self.proven, &mut self.missed]) {
            *vids = vids.intersection(shared);
        }
    }

    /// Ends all observations, because the peer has not reported for a while.
    pub(super) fn expire(&mut self) {
        self.stale.clone_from(&self.shared);
    }

    pub(super) fn count_round(&mut self, is_lossy: bool) {
        self.rounds = (self.rounds.0 + 1, self.rounds.1 + usize::from(is_lossy));
    }

    /// Clears VLANs in which other frames of the peer arrive, although its signals may not.
    pub(super) fn excuse(&mut self, forwarded: &VlanSet) {
        for vid in forwarded.iter() {
            self.clear(vid);
        }
    }

    fn clear(&mut self, vid: VlanId) {
        self.overdue.iter_mut().for_each(|vids| vids.remove(vid));
        self.received.0.remove(&vid);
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

    /// The heard VLANs with a signal in the last two laps, whether those have counted or not.
    pub(super) fn observed(&self) -> VlanSet {
        self.heard().difference(&self.stale)
    }

    /// The unheard VLANs in which this end receives frames of end hosts.
    fn receiving(&self) -> VlanSet {
        self.received.settled(self.laps).intersection(self.unheard())
    }

    /// The VLANs that the peer's switch port lacks: its signals do not arrive while other frames do, or it misses
    /// floods that arrive here. Without such frames a third party decides, until the peer has evidence or has given in.
    pub(super) fn lacking_there(&self, there: &VlanReport) -> VlanSet {
        let deaf = self.flooded.settled(self.laps).intersection(&there.unheard);
        let undecided = self.unheard().difference(&there.lacking).difference(&there.withdrawn);
        let vouched = undecided.union(&there.unheard).intersection(&self.vouched);
        // A withdrawal is confirmed at once, or the peer could take the same flood for a turn of the evidence.
        let mut confirmed = there.withdrawn.intersection(self.unheard());
        confirmed.retain(|vid| self.received.0.contains_key(&vid));
        self.receiving().union(&deaf).union(&vouched).union(&confirmed)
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
            self.end_lap();
        }
        if self.unheard().contains(vid) {
            self.repaired.record(vid, self.laps);
        }
        self.proven.extend(self.shared.contains(vid).then_some(vid));
        self.stale.remove(vid);
        self.clear(vid);
    }

    /// A port that lacks VLANs misses the same ones in each lap. VLANs that come and go show loss by chance.
    fn end_lap(&mut self) {
        let missed = self.overdue[0].intersection(&self.proven);
        let (heard, returned) = (self.proven.len() - missed.len(), self.missed.difference(&missed));
        let (rounds, lossy) = std::mem::take(&mut self.rounds);
        self.stale.add(&self.missed.intersection(&missed));
        self.missed = missed;
        if lossy * LOSSY <= rounds && returned.len() * LOSSY <= heard {
            self.laps += 1;
            self.overdue.rotate_right(1);
            self.received.expire(self.laps, MEMORY);
            self.flooded.expire(self.laps, MEMORY / 2);
            self.repaired.expire(self.laps, SETTLED);
        }
        self.overdue[0].clone_from(&self.shared);
    }

    /// Records a frame of an end host.
    pub(super) fn record_frame(&mut self, Sighting { vid, origin }: Sighting, there: &VlanReport) {
        if self.suspect().contains(vid) {
            self.received.record(vid, self.laps);
        } else if origin == Origin::PhysicalFlood && there.unheard.contains(vid) {
            self.flooded.record(vid, self.laps);
        }
    }
}
