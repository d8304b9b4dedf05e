//! Combines the members' reports into the known forwarding state of each host with a trunk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bridge_model::replicated::{Cause, Replicated};
use bridge_model::topology::TrunkPort;
use bridge_model::types::Name;

use super::TrunkReports;
use crate::comparison::PeerReport;
use crate::host::trunk_hosts;
use crate::member::Overview;
use crate::spof;
use crate::vids::Vids;

/// The hosts that one member knows to be running, each with the VLANs that it forwards, if those are known.
///
/// A member lists itself and the gateways that it hears on any path, so a witness learns of a gateway that has lost
/// only its management link.
pub type Sightings = BTreeMap<Name, Option<Vids>>;

/// The part of a member's report that verdicts depend on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberReport {
    pub sightings: Sightings,
    /// `None` before release 0.4.0.
    pub trunks: Option<TrunkReports>,
    /// The gateway bridges on which the host would take no VLAN over.
    pub resigned: BTreeSet<Name>,
    /// Whether the host's tables may lack VLANs that the site gives its trunks.
    pub lacks_vlans: bool,
    /// `None` from a host without a trunk, and before release 0.6.0.
    pub peers: Option<Arc<PeerReport>>,
}

/// The member that gathers the evidence.
#[derive(Clone, Copy, Debug)]
pub struct Observer<'a> {
    pub name: &'a Name,
    pub heartbeats: &'a Overview,
    /// Whether the member takes no part in its cluster, and so gets no reports.
    pub is_out: bool,
}

/// One member's view of the hosts with a trunk. A host that is neither forwarding nor unknown counts as down.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Evidence {
    /// The VLANs that each host forwards.
    pub forwarding: BTreeMap<Name, Vids>,
    /// The hosts that may be forwarding any VLAN of their trunks.
    pub unknown: BTreeSet<Name>,
    /// The other members that are fenced. Their last reports stay fresh for a while.
    pub fenced: BTreeSet<Name>,
    /// The fresh reports, by member.
    pub reports: BTreeMap<Name, MemberReport>,
    /// By host, the gateway bridges on which it would take no VLAN over.
    pub resigned: BTreeMap<Name, BTreeSet<Name>>,
    /// A single failure that would end all leases.
    pub lease_risk: Option<String>,
    /// The gateways and witnesses without a fresh report.
    pub silent_voters: BTreeSet<Name>,
}

impl Evidence {
    /// Combines the [fresh](super::FRESH) `reports` of members, including the observer's own. A host's report on itself
    /// overrides those of others.
    ///
    /// A host that no report mentions counts as down, unless the observer may be cut off from it.
    pub fn gather(
        state: &Replicated,
        observer: Observer<'_>,
        reports: BTreeMap<Name, MemberReport>,
    ) -> Self {
        let hubs = || state.members.iter().filter(|member| member.role.may_vote());
        let heard = hubs().filter(|member| reports.contains_key(&member.name)).count();
        let is_cut_off = observer.is_out || heard * 2 < hubs().count();
        let (mut forwarding, mut unknown) = (BTreeMap::new(), BTreeSet::new());
        for host in trunk_hosts(&state.topology) {
            let sources = reports.get(host).into_iter().chain(reports.values());
            let mut sightings = sources.filter_map(|report| report.sightings.get(host)).peekable();
            let is_running = sightings.peek().is_some() || reports.contains_key(host);
            if let Some(vids) = sightings.flatten().next() {
                forwarding.insert(host.clone(), vids.clone());
            } else if is_running || is_cut_off || may_run_unheard(state, observer.name, host) {
                unknown.insert(host.clone());
            }
        }
        let mut resigned: BTreeMap<_, _> =
            reports.iter().map(|(host, report)| (host.clone(), report.resigned.clone())).collect();
        // Heartbeats tell of a lost trunk sooner than reports do, in every release, and without the management network.
        for (id, seen) in observer.heartbeats.view.iter().filter(|(_, seen)| seen.is_alive) {
            if let Some((member, assignments)) =
                state.members.get(*id).zip(state.assignments.as_deref())
            {
                let segments = assignments.current().segments.keys().zip(0..);
                let lost = segments.filter(|(_, index)| seen.unusable.contains(index));
                resigned
                    .entry(member.name.clone())
                    .or_default()
                    .extend(lost.map(|(name, _)| name.clone()));
            }
        }
        let lease_risk =
            spof::lease_risk(state, observer.heartbeats, |name| reports.contains_key(name));
        let fenced = observer.heartbeats.failed.members.iter();
        let fenced = fenced.filter_map(|id| Some(state.members.get(*id)?.name.clone()));
        let fenced = fenced.filter(|name| name != observer.name).collect();
        let silent_voters = hubs().map(|member| member.name.clone());
        let silent_voters = silent_voters.filter(|name| !reports.contains_key(name)).collect();
        Self { forwarding, unknown, fenced, reports, resigned, lease_risk, silent_voters }
    }

    /// The fresh reports on their peers of the gateways other than `host`.
    pub fn peer_reports(&self, host: &Name) -> BTreeMap<Name, Arc<PeerReport>> {
        let others = self.reports.iter().filter(|(name, _)| *name != host);
        others.filter_map(|(name, report)| Some((name.clone(), report.peers.clone()?))).collect()
    }
}

/// Whether `host` could run the site unnoticed by `observer`. Standalone hosts exchange no reports, but those that
/// share a VLAN and a tunnel zone hear each other's claims. The hosts of a snapshot were members, and must join again.
fn may_run_unheard(state: &Replicated, observer: &Name, host: &Name) -> bool {
    let site = &*state.topology;
    let is_on = |trunk: &TrunkPort, host: &Name| {
        trunk.admin.is_up() && site.links_of_trunk(trunk).iter().any(|link| link.host == *host)
    };
    let shares_vlan = |own: &TrunkPort| {
        let vids = site.carried_vids(own).intersection(&site.linked_vids(&own.gateway_bridge));
        let mut others = site.trunks.values().filter(|it| it.gateway_bridge == own.gateway_bridge);
        others.any(|it| is_on(it, host) && !site.carried_vids(it).intersection(&vids).is_empty())
    };
    let hears_claims = || {
        site.tunnel_zones.values().any(|it| it.hosts.contains(observer) && it.hosts.contains(host))
            && site.trunks.values().any(|own| is_on(own, observer) && shares_vlan(own))
    };
    state.is_standalone()
        && !hears_claims()
        && state.history.records().all(|record| record.cause != Cause::Restored)
}
