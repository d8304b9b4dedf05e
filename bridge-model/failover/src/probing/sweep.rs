//! Selects the VLANs in which an endpoint sends probes.

use std::time::Duration;

use bridge_model::topology::VlanSet;
use bridge_model::types::VlanId;

use crate::lap::Lap;

/// Number of VLANs probed in one round. At this rate, 4094 VLANs take 17 s on the default timers.
pub(super) const PER_ROUND: usize = 12;
/// Minimum duration of a lap through all VLANs, which gives every host time to learn of a new VLAN.
pub(super) const LAP: Duration = Duration::from_secs(1);
/// The step between the VLANs picked in consecutive rounds. It is a large prime, so that the picks are far apart and
/// eventually cover every VLAN.
const STRIDE: u64 = 2_654_435_761;

/// A trunk's position in the cycle that probes each of its VLANs in turn.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    rest: Lap,
    pub(super) lap: u32,
    lap_began: Option<Duration>,
}

impl Sweep {
    /// Returns the VLANs to probe in this round. Between laps there are none, unless some peer has not been heard in
    /// any VLAN yet.
    pub(super) fn advance(&mut self, now: Duration, vids: &VlanSet, is_searching: bool) -> VlanSet {
        let next = self.rest.advance(vids, PER_ROUND);
        if !next.is_empty() {
            return next;
        }
        if self.lap_began.is_none_or(|began| now >= began + LAP) {
            (self.lap, self.lap_began) = (self.lap.wrapping_add(1), Some(now));
        } else if !is_searching {
            return next;
        }
        self.rest.begin(vids, PER_ROUND)
    }
}

/// Picks two of `vids` for a round, so that one missing VLAN does not look like a dead trunk.
pub(super) fn pick(vids: &VlanSet, round: u64) -> impl Iterator<Item = VlanId> {
    let count = vids.len().max(1);
    let first = usize::try_from(round.wrapping_mul(STRIDE) % count as u64).unwrap_or_default();
    [first, (first + count / 2) % count].into_iter().filter_map(move |at| vids.iter().nth(at))
}

/// Returns a position below `count` that follows neither the picks nor the laps.
pub(super) fn position(round: u64, count: usize) -> usize {
    usize::try_from((round.wrapping_mul(STRIDE) >> 16) % count.max(1) as u64).unwrap_or_default()
}
