//! Selects the VLANs in which a trunk probes, and tracks those in which a peer's probes are missing.

use std::time::Duration;

use bridge_model::topology::VlanSet;
use bridge_model::types::VlanId;

use super::Probe;

/// Number of VLANs probed in one round. At this rate, 4094 VLANs take 17 s on the default timers.
pub(super) const PER_ROUND: usize = 12;
/// Minimum duration of a lap through all VLANs, which gives every host time to learn of a new VLAN.
const LAP: Duration = Duration::from_secs(1);
/// Number of laps without a probe after which a VLAN counts as missing.
const LAPS: u8 = 3;
/// The step between the VLANs picked in consecutive rounds. It is a large prime, so that the picks are far apart and
/// eventually cover every VLAN.
const STRIDE: u64 = 2_654_435_761;

/// A trunk's position in the cycle that probes each of its VLANs in turn.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    next: usize,
    pub(super) lap: u32,
    lap_began: Duration,
}

impl Sweep {
    /// Returns the VLANs to probe in this round. Between laps there are none, unless some peer has not been heard in
    /// any VLAN yet.
    pub(super) fn advance(&mut self, now: Duration, vids: &VlanSet, is_searching: bool) -> VlanSet {
        if self.next >= vids.len() {
            if now >= self.lap_began + LAP {
                (self.lap, self.lap_began) = (self.lap.wrapping_add(1), now);
            } else if !is_searching {
                return VlanSet::default();
            }
            self.next = 0;
        }
        let first = self.next;
        self.next += PER_ROUND;
        vids.iter().skip(first).take(PER_ROUND).collect()
    }
}

/// The state of the VLANs between a trunk and one peer.
#[derive(Debug, Default)]
pub(super) struct Vlans {
    /// The VLANs that the site configures on both trunks.
    pub(super) shared: VlanSet,
    /// The VLANs in which the peer was heard and is not missing.
    working: VlanSet,
    pub(super) missing: VlanSet,
    /// The missing VLANs in which this trunk receives other frames, which shows that the peer's switch port lacks them.
    pub(super) lacking_there: VlanSet,
    /// The VLANs in which the peer was heard during the last `laps`.
    heard: VlanSet,
    laps: u8,
    lap: u32,
}

impl Vlans {
    pub(super) fn share(&mut self, shared: &VlanSet) {
        if self.shared != *shared {
            self.shared.clone_from(shared);
            for vids in [&mut self.working, &mut self.missing, &mut self.lacking_there] {
                *vids = vids.intersection(shared);
            }
            self.restart();
        }
    }

    /// Restarts the lap count, because probes may have been lost for a reason that affects all VLANs.
    pub(super) fn restart(&mut self) {
        self.laps = 0;
    }

    pub(super) fn is_any_working(&self) -> bool {
        !self.working.is_empty()
    }

    /// Picks two VLANs that should reach the peer, so that one missing VLAN does not look like a dead trunk.
    pub(super) fn pick(&self, round: u64) -> impl Iterator<Item = VlanId> {
        let vids = if self.is_any_working() { &self.working } else { &self.shared };
        let count = vids.len().max(1);
        let first = usize::try_from(round.wrapping_mul(STRIDE) % count as u64).unwrap_or_default();
        [first, (first + count / 2) % count].into_iter().filter_map(move |at| vids.iter().nth(at))
    }

    pub(super) fn record_probe(&mut self, probe: &Probe) {
        if !self.shared.contains(probe.vid) {
            return;
        }
        self.heard.insert(probe.vid);
        self.working.insert(probe.vid);
        if self.missing.contains(probe.vid) {
            self.missing.retain(|vid| vid != probe.vid);
            self.lacking_there.retain(|vid| vid != probe.vid);
        }
        self.laps += u8::from(std::mem::replace(&mut self.lap, probe.lap) != probe.lap);
        if self.laps >= LAPS {
            self.missing = self.shared.difference(&self.heard);
            self.working = self.shared.intersection(&std::mem::take(&mut self.heard));
            self.laps = 0;
        }
    }

    /// Records a frame in this VLAN other than a probe of the peer.
    pub(super) fn record_frame(&mut self, vid: VlanId) {
        if self.missing.contains(vid) {
            self.lacking_there.insert(vid);
        }
    }
}
