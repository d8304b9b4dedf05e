//! Finds the linked VLANs that have no working forwarder, or several.
//!
//! Each host reads the VLANs that it forwards from its [`DataPlane`] and reports them to the other members. Each member
//! combines the reports into [`Evidence`], which its [`Monitor`] compares with the site. Assignments and elections are
//! not consulted, so a mistake in them cannot hide an outage.

mod data_plane;
mod evidence;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::topology::{Topology, VlanSet};
use bridge_model::types::Name;

pub use self::data_plane::DataPlane;
pub use self::evidence::{Evidence, Sightings, trunk_hosts};
use crate::{Timing, Vids, vids};

/// Maximum age of a member's forwarding report; older reports are ignored. Members report every second.
pub const FRESH: Duration = Duration::from_millis(2500);

/// Time that a fault must last before it is reported, on the default timers. It exceeds [`FRESH`], so that a dead
/// forwarder's last report cannot make its successor look like a duplicate.
pub const HOLD: Duration = Duration::from_secs(3);

/// One member's finding of which linked VLANs have no forwarder, or several.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The VLANs that no host forwards.
    pub unforwarded: Vids,
    /// The VLANs that several hosts forward.
    pub duplicated: Vids,
    /// The forwarding state of each host, from which these findings were computed.
    pub evidence: Evidence,
}

impl Coverage {
    /// Computes the VLAN coverage at one instant. The members' reports differ in age, so the result can be wrong while
    /// VLANs move.
    pub fn of(site: &Topology, evidence: Evidence) -> Self {
        let (mut forwarded, mut duplicated) = (Vids::new(), Vids::new());
        for of_host in evidence.forwarding.values() {
            let mut again = of_host.clone();
            vids::keep(&mut again, &forwarded);
            vids::add(&mut duplicated, &again);
            vids::add(&mut forwarded, of_host);
        }
        let missing = vids::without(&carried(site, |_| true), &forwarded);
        let uncertain = carried(site, |host| evidence.unknown.contains(host));
        let unforwarded = in_service(site, &vids::without(&missing, &uncertain));
        Self { unforwarded, duplicated: in_service(site, &duplicated), evidence }
    }

    /// Whether a VLAN is known to have no forwarder, or several.
    pub fn has_failed(&self) -> bool {
        !self.unforwarded.is_empty() || !self.duplicated.is_empty()
    }

    /// The hosts that forward any of these VLANs.
    pub fn forwarders(&self, gateway: &Name, vids: &VlanSet) -> BTreeSet<&Name> {
        let overlaps = |of_host: &Vids| {
            of_host.get(gateway).is_some_and(|those| !those.intersection(vids).is_empty())
        };
        let hosts = self.evidence.forwarding.iter().filter(|(_, of_host)| overlaps(of_host));
        hosts.map(|(host, _)| host).collect()
    }

    /// Counts the VLANs in `vids` that are in service, and that `host` is not known to forward.
    pub fn not_forwarded_by(
        &self,
        site: &Topology,
        host: &Name,
        (gateway, vids): (&Name, &VlanSet),
    ) -> usize {
        let mut missing: Vids = [(gateway.clone(), vids.clone())].into();
        if let Some(forwarded) = self.evidence.forwarding.get(host) {
            missing = vids::without(&missing, forwarded);
        }
        in_service(site, &missing).values().map(VlanSet::len).sum()
    }

    /// The VLANs in `vids` that no host is known to forward.
    pub fn without_forwarded(&self, gateway: &Name, vids: &VlanSet) -> VlanSet {
        let forwarded =
            self.evidence.forwarding.values().filter_map(|of_host| of_host.get(gateway));
        forwarded.fold(vids.clone(), |rest, those| rest.difference(those))
    }
}

/// The linked VLANs of the trunks that are administratively up on the hosts that satisfy `test`.
fn carried(site: &Topology, test: impl Fn(&Name) -> bool) -> Vids {
    let mut carried = Vids::new();
    for trunk in site.trunks.values().filter(|trunk| trunk.admin.is_up()) {
        let gateway = &trunk.gateway_bridge;
        if site.gateway_bridges.get(gateway).is_some_and(|gateway| gateway.admin.is_up())
            && site.links_of_trunk(trunk).iter().any(|link| test(&link.host))
        {
            let vids = site.carried_vids(trunk).intersection(&site.linked_vids(gateway));
            carried.entry(gateway.clone()).or_default().add(&vids);
        }
    }
    carried
}

/// The VLANs in `all` that are linked to a bridge which is administratively up.
fn in_service(site: &Topology, all: &Vids) -> Vids {
    let is_up = |bridge: &Name| site.bridges.get(bridge).is_some_and(|bridge| bridge.admin.is_up());
    let mut found = Vids::new();
    for (gateway, vids) in all {
        let links = site.links_of(gateway).filter(|link| vids.contains(link.key.vid));
        for link in links.filter(|link| is_up(&link.bridge)) {
            found.entry(gateway.clone()).or_default().insert(link.key.vid);
        }
    }
    found
}

/// Reports the faults that last longer than a switchover, and clears them as soon as they end.
#[derive(Debug, Default)]
pub struct Monitor {
    unforwarded: Onsets,
    duplicated: Onsets,
}

impl Monitor {
    /// Returns the VLANs that have had no forwarder, or several, in every call for at least [`HOLD`] plus the slack of
    /// the site's timers.
    pub fn evaluate(&mut self, now: Duration, site: &Topology, evidence: Evidence) -> Coverage {
        let hold = HOLD + Timing::of(site.failover_timers()).slack;
        let Coverage { unforwarded, duplicated, evidence } = Coverage::of(site, evidence);
        Coverage {
            unforwarded: self.unforwarded.persistent_faults(now, hold, unforwarded),
            duplicated: self.duplicated.persistent_faults(now, hold, duplicated),
            evidence,
        }
    }
}

/// Faulty VLANs, keyed by the time at which their fault began. Each VLAN is timed separately, so a stream of new VLAN
/// links neither raises an alarm nor delays one.
#[derive(Debug, Default)]
struct Onsets(BTreeMap<Duration, Vids>);

impl Onsets {
    /// Returns the `faulty` VLANs whose fault has lasted for at least `hold`.
    fn persistent_faults(&mut self, now: Duration, hold: Duration, mut faulty: Vids) -> Vids {
        let mut lasting = Vids::new();
        self.0.retain(|since, known| {
            vids::keep(known, &faulty);
            faulty = vids::without(&faulty, known);
            if now >= *since + hold {
                vids::add(&mut lasting, known);
            }
            !known.is_empty()
        });
        vids::add(self.0.entry(now).or_default(), &faulty);
        lasting
    }
}
