//! Tells for how long nobody forwarded a VID before this host did, for [`crate::standby_trunk`].

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::topology::VlanSet;
use bridge_model::types::Name;

use super::Gateway;
use crate::vids::{self, Vids};

/// How long before the gap a move may have gone unreported, because the forwarder had yet to notice its fault.
pub(super) const UNREPORTED: Duration = Duration::from_millis(250);

/// VIDs that this host forwards, and a time before that in which no gateway reported their moves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The gateway bridge of the VIDs.
    pub gateway: Name,
    pub vids: VlanSet,
    pub began: Duration,
    /// Whether only the old forwarder's trunk had failed, so that a copy of all that it flooded came by the overlay.
    pub is_of_trunk: bool,
}

/// When a sibling last claimed to forward each VID.
#[derive(Debug, Default)]
pub(super) struct LastClaims(BTreeMap<Duration, Vids>);

impl LastClaims {
    pub(super) fn record(&mut self, heard_at: Duration, claimed: &Vids) {
        vids::add(self.0.entry(heard_at).or_default(), claimed);
        let mut newer = Vids::new();
        for vids in self.0.values_mut().rev() {
            *vids = vids::without(vids, &newer);
            vids::add(&mut newer, vids);
        }
        self.0.retain(|_, vids| !vids.is_empty());
    }
}

impl Gateway {
    /// Records the gaps of VIDs that have just opened. One that no sibling has claimed counts from this host's start.
    pub(super) fn note_gaps(&mut self, opened: &Vids) {
        let mut rest = opened.clone();
        let claims = self.last_claims.0.iter().rev().map(|(at, vids)| (*at, vids));
        for (began, claimed) in claims.chain([(self.uplink.started, opened)]) {
            let mut found = rest.clone();
            vids::keep(&mut found, claimed);
            rest = vids::without(&rest, claimed);
            let gap = |(gateway, vids)| Gap { gateway, vids, began, is_of_trunk: false };
            self.gaps.extend(found.into_iter().map(gap));
        }
    }

    /// Takes the gaps of the VIDs that have opened since the last call, and of those that a sibling's switch port lacks.
    /// The first gap of a VID counts.
    pub fn take_gaps(&mut self, now: Duration) -> Vec<Gap> {
        let mut gaps = std::mem::take(&mut self.gaps);
        let open = self.open_vids(|deadline| deadline > now);
        gaps.extend(self.trunk_faults.iter().filter_map(|((gateway, host), fault)| {
            let vids = fault.withdrawn.intersection(open.get(gateway)?);
            let began = now.saturating_sub(fault.detection);
            let is_of_trunk = self.claims.underlay_lost(gateway, host).is_none();
            Some(Gap { gateway: gateway.clone(), vids, began, is_of_trunk })
        }));
        gaps.sort_by_key(|gap| (!gap.is_of_trunk, gap.began));
        // Without an underlay no overlay copy arrives, so frames count only once the old forwarder has surely stopped.
        let (overlay_since, hold) =
            (self.uplink.overlay_since.unwrap_or(now), self.claims.timing().claim_hold());
        for gap in &mut gaps {
            let trusted = overlay_since.min(gap.began + hold / 2);
            gap.began = gap.began.saturating_sub(UNREPORTED).max(trusted);
        }
        gaps
    }
}
