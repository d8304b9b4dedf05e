//! Tells for how long nobody forwarded a VID before this host did, for [`crate::standby_trunk`].

use std::time::Duration;

use bridge_model::topology::VlanSet;
use bridge_model::types::Name;

use super::Gateway;
use crate::vids::{self, Vids};

/// VIDs that this host forwards, and a time before that in which nobody did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The gateway bridge of the VIDs.
    pub gateway: Name,
    pub vids: VlanSet,
    pub began: Duration,
    /// Whether only the old forwarder's trunk had failed, so that a copy of all that it flooded came by the overlay.
    pub is_of_trunk: bool,
}

impl Gap {
    /// How long before the gap a move may have gone unreported, because the forwarder had yet to notice its fault.
    pub(crate) const UNREPORTED: Duration = Duration::from_millis(250);

    fn each(vids: Vids, began: Duration) -> impl Iterator<Item = Self> {
        vids.into_iter().map(move |(gateway, vids)| Self {
            gateway,
            vids,
            began,
            is_of_trunk: false,
        })
    }
}

impl Gateway {
    /// Dates the vacancies that the next poll may show. They begin with the forwarder's last claim, which that poll may
    /// replace or drop.
    pub(super) fn note_last_claims(&mut self, now: Duration) {
        let earlier = now.saturating_sub(self.claims.timing().claim_hold());
        for (heard_at, vids) in self.claims.last_forwarded(earlier).into_iter().rev() {
            self.vacancies.enter(heard_at, vids);
        }
    }

    /// Times the VIDs that no gateway is known to forward. They count from the last look, which a stall makes long ago.
    pub(super) fn follow_vacancies(&mut self, now: Duration) {
        let claimed = self.peer_claims().into_values();
        let vacant = claimed.fold(self.announcements.closed(self.forwarded()), |rest, it| {
            vids::without(&rest, &it)
        });
        self.vacancies.follow(std::mem::replace(&mut self.vacancies_at, now), vacant);
    }

    /// Records the gaps of those `opened` VIDs that were vacant.
    pub(super) fn end_vacancies(&mut self, opened: &Vids) {
        for (began, vids) in self.vacancies.among(opened) {
            self.gaps.extend(Gap::each(vids, began));
        }
    }

    /// Takes the gaps of the takeovers since the last call, and of the VLANs that a sibling's switch port lacks, the
    /// longest first. A hold time of claims follows as an estimate for all VIDs that this host forwards.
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
        gaps.sort_by_key(|gap| gap.began);
        let hold = self.claims.timing().claim_hold();
        gaps.extend(Gap::each(open, now.saturating_sub(hold)));
        // Without an underlay no overlay copy arrives, so frames count only once the old forwarder has surely stopped.
        let returned = self.announcements.underlay_returned_at;
        for gap in gaps.iter_mut().filter(|gap| gap.began < returned + Gap::UNREPORTED) {
            gap.began = returned.min(gap.began + hold / 2) + Gap::UNREPORTED;
        }
        gaps
    }
}
