//! Bounces a trunk's link before transit starts or resumes, so that spanning tree sees the path first, and when the
//! other trunk is lost (redundancy rule 4).
//!
//! A switch port that has had carrier for a while is forwarding. If a gateway starts passing data between two such
//! ports, there is a loop for the seconds until the switches exchange BPDUs, in which one broadcast becomes a hundred
//! thousand. So a trunk that joins transit loses its carrier until the workers relay BPDUs: a switch port with a new
//! link waits for those before it forwards.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::compile::HostView;
use bridge_model::topology::{Topology, TrunkPort};
use bridge_model::types::{InterfaceId, Name};
use failover::Timing;
use failover::transit::{Cable, Duty, End};
use fwd_worker::Links;

use super::bounce::Bounces;
use super::failover::LeaseKeeper;
use crate::state::interfaces::Interfaces;
use crate::state::{Shared, SiteView};

/// The interfaces of each local trunk in transit, by gateway bridge.
type Trunks = BTreeMap<Name, Vec<Vec<InterfaceId>>>;

/// Tracks the trunk interfaces that forward trunk to trunk (transit), and bounces their links.
#[derive(Debug)]
pub struct Transit {
    links: Links,
    members: BTreeSet<InterfaceId>,
    trunks: Trunks,
    cables: BTreeMap<Name, Cable>,
    bounces: Bounces,
    /// The links are being bounced after a stall.
    is_resuming: bool,
}

impl Transit {
    pub fn new(links: Links) -> Self {
        Self {
            links,
            members: BTreeSet::new(),
            trunks: Trunks::new(),
            cables: BTreeMap::new(),
            bounces: Bounces::default(),
            is_resuming: false,
        }
    }

    /// Takes down the links that join transit in a site that is about to run.
    pub fn follow(
        &mut self,
        topology: &Topology,
        view: &HostView,
        interfaces: &Interfaces,
        now: Duration,
    ) {
        let members = members(topology, view);
        for id in members.symmetric_difference(&self.members) {
            self.links.set_transit(*id, members.contains(id));
        }
        for id in members.difference(&self.members) {
            self.bounces.begin(interfaces, *id, now, "transit starts");
        }
        (self.members, self.trunks) = (members, trunks(topology, view));
        self.cables.retain(|gateway, _| self.trunks.contains_key(gateway));
    }

    /// Drops the transit state of an interface whose device has changed, so that its link is bounced again when it
    /// rejoins.
    pub fn forget(&mut self, id: InterfaceId) {
        self.members.remove(&id);
        self.links.set_transit(id, false);
        self.bounces.forget(id);
    }

    pub fn record_bpdu(&mut self, now: Duration, interface: InterfaceId) {
        self.cables.values_mut().for_each(|cable| cable.record_bpdu(now, interface));
    }

    /// Takes down all links after a stall, and the link whose other end is lost.
    pub fn tick(&mut self, shared: &Shared, leases: &LeaseKeeper) {
        let has_stalled = self.links.has_transit_stalled();
        let (now, site, interfaces) = (shared.now(), shared.site(), shared.interfaces.all());
        if has_stalled && !std::mem::replace(&mut self.is_resuming, true) {
            for id in &self.members {
                self.bounces.begin(&interfaces, *id, now, "no BPDU has passed during a stall");
            }
        }
        for (gateway, trunks) in &self.trunks {
            let [one, other] = &trunks[..] else { continue };
            let ends = [one, other].map(|ids| End {
                interfaces: ids,
                is_up: ids.iter().any(|id| self.links.is_up(*id)),
            });
            let timing = Timing::of(site.topology.failover_timers());
            let cable = self.cables.entry(gateway.clone()).or_default();
            for id in cable.follow(now, timing, ends, |end| duty(&site, leases, gateway, end)) {
                self.bounces.begin(&interfaces, *id, now, "the other transit trunk is down");
            }
        }
    }

    /// Brings up the links that have been down long enough. Call only when every worker runs the new site.
    pub fn open(&mut self, interfaces: &Interfaces, now: Duration) {
        self.bounces.end_due(interfaces, now);
        if self.bounces.is_empty() && std::mem::take(&mut self.is_resuming) {
            self.links.resume_transit();
        }
    }
}

fn duty(site: &SiteView, leases: &LeaseKeeper, gateway: &Name, end: End<'_>) -> Duty {
    if site.tables.underlay.links.iter().any(|link| end.interfaces.contains(&link.interface)) {
        return Duty::Needed;
    }
    let linked = site.topology.linked_vids(gateway);
    if linked.is_empty() {
        return Duty::None;
    }
    let claims = leases.peer_claims();
    let elsewhere = claims.values().filter_map(|vids| vids.get(gateway));
    let rest = elsewhere.fold(linked, |rest, vids| rest.difference(vids));
    if rest.is_empty() { Duty::Standby } else { Duty::Needed }
}

/// Returns the local interfaces that take part in transit, according to the site alone.
pub fn members(topology: &Topology, view: &HostView) -> BTreeSet<InterfaceId> {
    trunks(topology, view).into_values().flatten().flatten().collect()
}

fn trunks(topology: &Topology, view: &HostView) -> Trunks {
    let mut all = Trunks::new();
    let gateways = topology.gateway_bridges.values();
    for gateway in gateways.filter(|gateway| gateway.transits() && gateway.admin.is_up()) {
        let is_up =
            |trunk: &&TrunkPort| trunk.gateway_bridge == gateway.name && trunk.admin.is_up();
        let here = |trunk: &TrunkPort| -> Vec<InterfaceId> {
            let links = topology.links_of_trunk(trunk).iter();
            let here = links.filter(|link| link.host == view.host);
            here.filter_map(|link| view.interface_id(&link.interface)).collect()
        };
        let trunks = topology.trunks.values().filter(is_up).map(here);
        let trunks: Vec<_> = trunks.filter(|links| !links.is_empty()).collect();
        if trunks.len() > 1 {
            all.insert(gateway.name.clone(), trunks);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::testing;

    fn members_of(trunks: &str) -> Vec<u16> {
        let site = format!(
            "hosts: [{{name: gw-a}}, {{name: gw-b}}]\n\
             gatewayBridges: [{{name: gw, mode: stp-transparent, transit: true}}]\ntrunks:\n{trunks}"
        );
        let shared = testing::shared(&site, &["p0", "p1", "p2"]);
        let site = shared.site();
        members(&site.topology, &site.view).into_iter().map(|id| id.0).collect()
    }

    #[test]
    fn transit_needs_two_enabled_trunks_on_this_host() {
        let first = "- {name: t0, gatewayBridge: gw, host: gw-a, interface: p0}\n";
        let second = "- {name: t1, gatewayBridge: gw, host: gw-a, interface: p1}\n";
        let there = "- {name: t2, gatewayBridge: gw, host: gw-b, interface: p2}\n";
        assert_eq!(members_of(first), [0; 0]);
        assert_eq!(members_of(&format!("{first}{there}")), [0; 0]);
        assert_eq!(members_of(&format!("{first}{second}{there}")), [0, 1]);
        let down = second.replace("p1}", "p1, admin: down}");
        assert_eq!(members_of(&format!("{first}{down}")), [0; 0]);
    }
}
