//! Combines the gateways' answers into the cluster's answer.

use std::collections::{BTreeMap, BTreeSet};

use bridge_model::replicated::Replicated;
use bridge_model::topology::{Index, Kind, LinkKey, ObjectRef, RedundancyMode, Topology, VlanLink};
use bridge_model::types::{Name, Revision};

use super::{Fault, HostLinks, Readiness, Reason};
use crate::coverage::{Coverage, FarSide, VlanState};

/// The hosts with a trunk that is administratively up and carries a link.
pub(super) fn trunk_hosts<'a>(
    site: &'a Topology,
    index: &Index,
    key: &LinkKey,
) -> BTreeSet<&'a Name> {
    let trunks = index.trunks_of_gateway(&key.gateway_bridge).filter_map(|it| site.trunks.get(it));
    let carrying = trunks.filter(|trunk| trunk.admin.is_up() && trunk.allows(key.vid));
    carrying.flat_map(|trunk| site.links_of_trunk(trunk)).map(|link| &link.host).collect()
}

/// Returns the gateways to ask about `keys`, each with the links that its trunks carry.
pub fn links_by_host(site: &Topology, keys: &[LinkKey]) -> BTreeMap<Name, Vec<LinkKey>> {
    let (index, mut by_host) = (site.index(), BTreeMap::<Name, Vec<LinkKey>>::new());
    for key in keys {
        for host in trunk_hosts(site, &index, key) {
            by_host.entry(host.clone()).or_default().push(key.clone());
        }
    }
    by_host
}

/// How much of the site a running host has programmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostProgress {
    pub revision: Revision,
    /// Whether the host has left out parts of that revision. Reports do not say which.
    pub is_partial: bool,
}

/// The gateways' answers and the hosts' progress, as collected by one member.
#[derive(Debug)]
pub struct Survey<'a> {
    pub state: &'a Replicated,
    pub coverage: &'a Coverage,
    /// The answer of each gateway that was asked, or why it gave none.
    pub answers: BTreeMap<Name, Result<HostLinks, String>>,
    /// The hosts that are running, according to their reports.
    pub running: BTreeMap<Name, HostProgress>,
}

impl Survey<'_> {
    /// Returns the state of a link of the site.
    pub fn readiness(&self, link: &VlanLink) -> Readiness {
        let (site, key) = (&*self.state.topology, &link.key);
        let index = site.index();
        let hosts = trunk_hosts(site, &index, key);
        if let Some(fault) = self.site_fault(link, &hosts) {
            return fault.into();
        }
        let changed = |object| self.state.stamps.get(&object).map(|stamp| stamp.changed);
        let needed = changed(ObjectRef::new(Kind::VlanLink, key))
            .max(changed(ObjectRef::new(Kind::Bridge, &link.bridge)))
            .unwrap_or(self.state.revision);
        let answers = hosts.iter().filter_map(|host| self.answer(host, key, needed));
        let (forwarders, others): (Vec<_>, Vec<_>) = answers.partition(|it| it.forwarder.is_some());
        let mut faults = others.into_iter().filter_map(|answer| answer.fault);
        // During a switchover both gateways can have answered as the forwarder.
        let Some(mut found) = forwarders.into_iter().min_by_key(|it| it.fault.is_some()) else {
            let fault = faults.min_by_key(|fault| fault.reason).unwrap_or_else(|| {
                let message = "no gateway with a trunk for the VLAN is running".to_owned();
                Fault::new(Reason::NoForwarder, message)
            });
            return fault.into();
        };
        // A switch sends to every host of an MLAG, so each of them must be able to deliver.
        let gateway = site.gateway_bridges.get(&key.gateway_bridge);
        let is_mlag = gateway.is_some_and(|gateway| gateway.mode == RedundancyMode::Mlag);
        found.fault = (found.fault.take())
            .or_else(|| faults.find(|fault| is_mlag && !fault.reason.is_passive()))
            .or_else(|| self.lagging_host(&index, &link.bridge, needed));
        found
    }

    /// Returns a fault that no gateway's answer can outweigh.
    fn site_fault(&self, link: &VlanLink, hosts: &BTreeSet<&Name>) -> Option<Fault> {
        let (site, bridge) = (&self.state.topology, &link.bridge);
        let LinkKey { gateway_bridge: gateway, vid, .. } = &link.key;
        let verdict = self.coverage.verdict(gateway, *vid);
        let (reason, message) = if site.bridges.get(bridge).is_some_and(|it| !it.admin.is_up()) {
            (Reason::AdminDown, format!("bridges/{bridge} has `admin: down`"))
        } else if site.gateway_bridges.get(gateway).is_some_and(|it| !it.admin.is_up()) {
            (Reason::AdminDown, format!("gatewayBridges/{gateway} has `admin: down`"))
        } else if hosts.is_empty() {
            let what = format!("no trunk of gatewayBridges/{gateway} carries VLAN {vid}");
            (Reason::NoTrunk, format!("{what}; add one, or check `allowed`, `admin` and `host`"))
        } else if verdict.is_some_and(|verdict| verdict.state == VlanState::Duplicated) {
            let message = "several gateways forward the VLAN; see `sluice status`";
            (Reason::Duplicated, message.to_owned())
        } else if verdict.is_some_and(|verdict| verdict.far_side == FarSide::Lost) {
            let what = format!("no tunnel carries bridges/{bridge} any more");
            (Reason::NoTunnel, format!("{what}; add it to a tunnel's `bridges` or `vnis`"))
        } else {
            return None;
        };
        Some(Fault::new(reason, message))
    }

    /// Returns a gateway's state of a link that last changed in revision `needed`, or `None` if the gateway is down.
    fn answer(&self, host: &Name, key: &LinkKey, needed: Revision) -> Option<Readiness> {
        let evidence = &self.coverage.evidence;
        let message = match self.answers.get(host) {
            Some(Ok(answer)) => {
                let state = answer.links.get(key).filter(|_| answer.revision >= needed);
                return Some(state.cloned().unwrap_or_else(|| Fault::not_programmed(host).into()));
            }
            Some(Err(why)) => why.clone(),
            None if evidence.forwarding.contains_key(host) || evidence.unknown.contains(host) => {
                format!("{host} may be running, but does not report; see `sluice cluster status`")
            }
            None => return None,
        };
        Some(Fault::new(Reason::Unknown, message).into())
    }

    /// Finds a running host with an access port of the bridge that would not exchange frames with the forwarder yet.
    fn lagging_host(&self, index: &Index, bridge: &Name, needed: Revision) -> Option<Fault> {
        let lags = |progress: &HostProgress| progress.revision < needed || progress.is_partial;
        let host =
            index.port_hosts(bridge).find(|host| self.running.get(*host).is_some_and(lags))?;
        let message = format!(
            "{host} has a port of bridges/{bridge}, and does not run all of revision {needed} yet; \
             see `sluice cluster status`"
        );
        Some(Fault::new(Reason::NotProgrammed, message))
    }
}
