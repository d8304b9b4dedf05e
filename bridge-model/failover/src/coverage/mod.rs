//! Gives each VLAN its verdict. The design is in `docs/design/verdicts.md`.
//!
//! Each host reads the state of its trunks from its [`DataPlane`] and reports it to the other members. Each member
//! combines the reports into [`Evidence`], which its [`Monitor`] compares with the site. Assignments and elections are
//! not asked who forwards, so a mistake in them cannot hide an outage.

mod data_plane;
mod evidence;
mod far_side;
mod impact;
mod leg;
mod remedy;
#[cfg(test)]
mod tests;
mod verdict;
mod walk;
mod wording;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::Replicated;
use bridge_model::topology::Topology;
use bridge_model::types::{Name, VlanId, Vni};

pub use self::data_plane::DataPlane;
pub use self::evidence::{Evidence, MemberReport, Observer, Sightings};
pub use self::far_side::FarSide;
pub use self::impact::{Impact, Reachability, Subject};
pub use self::leg::{Leg, LegState, TrunkReport, TrunkReports};
pub use self::verdict::{VlanState, VlanVerdict};
pub use self::wording::VlanCondition;
use crate::onsets::Onsets;
use crate::timing::Timing;
use crate::vids::{self, Vids};

/// Maximum age of a member's forwarding report; older reports are ignored. Members report every second.
pub const FRESH: Duration = Duration::from_millis(2500);

/// Time that a fault must last before it is reported, on the default timers.
pub const HOLD: Duration = Timing::REPORT_HOLD;

/// One member's verdicts on the VLANs of the site.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// Sorted by gateway bridge. Each VLAN in service is in exactly one.
    pub verdicts: Vec<VlanVerdict>,
    /// The gateway bridges whose trunks are on several hosts, none of which replaces one that crashes.
    pub without_failover: Vec<Name>,
    /// Whether the cluster has a second gateway. Without one, nobody needs to be told of single points of failure.
    pub has_several_gateways: bool,
    /// The VNIs that external VTEPs may still send after a change, each with the bridge that had it.
    pub former_vnis: Arc<BTreeMap<Vni, Name>>,
    pub evidence: Evidence,
}

impl Coverage {
    /// Computes the verdicts at one instant. The members' reports differ in age, so a VLAN that moves can seem down or
    /// duplicated. A gateway counts as lacking VTEPs as soon as it is behind a sibling.
    pub fn of(state: &Replicated, mut evidence: Evidence) -> Self {
        for MemberReport { trunks, peers, .. } in evidence.reports.values_mut() {
            if let Some((trunks, peers)) = trunks.as_mut().zip(peers.as_ref()) {
                leg::mark(&state.topology, trunks, LegState::Lacking, &peers.behind);
            }
        }
        walk::judge(state, &walk::in_service(state), evidence)
    }

    /// The verdicts on the VLANs of one gateway bridge.
    pub fn of_gateway(&self, gateway: &Name) -> &[VlanVerdict] {
        let rest = &self.verdicts[self.verdicts.partition_point(|one| one.gateway < *gateway)..];
        &rest[..rest.partition_point(|one| one.gateway == *gateway)]
    }

    /// The verdict on a VLAN, if it is in service.
    pub fn verdict(&self, gateway: &Name, vid: VlanId) -> Option<&VlanVerdict> {
        self.of_gateway(gateway).iter().find(|one| one.vids.contains(vid))
    }

    /// The worst state of any VLAN.
    pub fn worst(&self) -> Option<VlanState> {
        self.verdicts.iter().map(|one| one.state).max()
    }

    /// The VLANs whose verdict satisfies `test`.
    pub fn vlans(&self, test: impl Fn(&VlanVerdict) -> bool) -> Vids {
        let mut found = Vids::new();
        for one in self.verdicts.iter().filter(|one| test(one)) {
            found.entry(one.gateway.clone()).or_default().add(&one.vids);
        }
        found
    }

    /// Counts the VLANs whose verdict satisfies `test`.
    pub fn count(&self, test: impl Fn(&VlanVerdict) -> bool) -> usize {
        self.verdicts.iter().filter(|one| test(one)).map(|one| one.vids.len()).sum()
    }
}

/// Reports the faults that last longer than a switchover, and clears them as soon as they end.
#[derive(Debug, Default)]
pub struct Monitor {
    /// The site for which `in_service` was computed, which is slow on a large one.
    site: Arc<Topology>,
    in_service: walk::InService,
    onsets: Onsets,
}

impl Monitor {
    /// Returns the verdicts. A failure that rests on reports counts once every call has found it for [`HOLD`] plus the
    /// slack of the site's timers.
    pub fn evaluate(&mut self, now: Duration, state: &Replicated, evidence: Evidence) -> Coverage {
        if !Arc::ptr_eq(&self.site, &state.topology) {
            (self.site, self.in_service) = (Arc::clone(&state.topology), walk::in_service(state));
        }
        let hold = Timing::of(self.site.failover_timers()).report_hold();
        let mut coverage = walk::judge(state, &self.in_service, evidence);
        // An orchestrator may take a VLAN from one VTEP just before it gives it to another.
        let is_held = |one: &VlanVerdict| !one.legs.is_empty() || one.far_side == FarSide::Lost;
        let failed = coverage.vlans(|one| one.state.has_failed() && is_held(one));
        let recent = vids::without(&failed, &self.onsets.lasting(now, hold, failed.clone()));
        for mut one in std::mem::take(&mut coverage.verdicts) {
            if let Some(recent) = recent.get(&one.gateway) {
                let (vids, state) = (one.vids.intersection(recent), one.state.unconfirmed());
                coverage.verdicts.push(VlanVerdict { vids, state, ..one.clone() });
                one.vids = one.vids.difference(recent);
            }
            coverage.verdicts.push(one);
        }
        coverage.verdicts.retain(|one| !one.vids.is_empty());
        coverage
    }
}
