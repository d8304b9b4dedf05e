//! Tells for how long nobody forwarded a VID before this host did, for [`crate::standby_trunk`].

use std::time::Duration;

use bridge_model::topology::VlanSet;
use bridge_model::types::Name;

use super::Gateway;

/// VIDs that this host forwards, and a time before that in which nobody did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The gateway bridge of the VIDs.
    pub gateway: Name,
    pub vids: VlanSet,
    pub began: Duration,
}

impl Gateway {
    /// Takes the gaps of the takeovers since the last call. A move by claims is not measured, so estimates for all VIDs
    /// that this host forwards follow them. The first gap of a VID counts.
    pub fn take_gaps(&mut self, now: Duration) -> Vec<Gap> {
        let mut gaps = std::mem::take(&mut self.gaps);
        for (gateway, vids) in self.open_vids(|deadline| deadline > now) {
            let began = now.saturating_sub(self.claims.gap(now, &gateway, &vids));
            gaps.push(Gap { gateway, vids, began });
        }
        gaps
    }
}
