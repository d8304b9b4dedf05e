//! Decides which outdated hosts are excluded from which bridges.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::ledger::Requirements;
use super::{Ledger, PeerRevisions, WireId};
use crate::topology::Topology;
use crate::types::{Name, Revision};

/// A host that is not known to have applied every change that reused a VNI or VLAN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Outdated {
    runs: Revision,
    /// Whether the host may have a trunk.
    is_gateway: bool,
    origin: Origin,
}

/// The cluster whose site an outdated host runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    /// This cluster, as far as is known.
    Ours,
    /// A cluster that this one replaced, up to date in its VNIs and VLANs at that time.
    Predecessor,
    /// Another cluster, in which any number may mean another bridge.
    Foreign,
}

impl Outdated {
    fn misreads(self, number: &WireId, required: Revision) -> bool {
        self.runs < required && (self.is_gateway || matches!(number, WireId::Vni(_)))
    }
}

/// The hosts that must exchange no frames with this one in certain bridges.
///
/// Equals the default while all hosts are up to date, so it adds no work to an ordinary change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quarantine {
    hosts: BTreeMap<Name, Outdated>,
    /// The revision that each bridge requires of peers. `None` at start-up, when any bridge may be affected.
    requirements: Option<Requirements>,
}

/// The reason that this host excludes an outdated host from some bridges.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    /// The site revision that the outdated host must run to be admitted again.
    required: Revision,
    /// Each reused identifier with the bridge that it affects. Empty at start-up.
    numbers: Vec<(WireId, Name)>,
    origin: Origin,
}

impl Quarantine {
    /// Computes the quarantine for the site that `ledger` describes.
    pub fn new(ledger: &Ledger, peers: &PeerRevisions) -> Self {
        let marker = &ledger.marker;
        let outdated = |host: &Name, origin: Origin| {
            let runs = peers.of(marker.cluster, host);
            let is_gateway = origin != Origin::Ours
                || ledger.revision.is_none()
                || ledger.gateways.contains(host);
            (origin == Origin::Foreign || runs < marker.required)
                .then(|| (host.clone(), Outdated { runs, is_gateway, origin }))
        };
        let mut hosts: BTreeMap<_, _> =
            marker.hosts.iter().filter_map(|host| outdated(host, Origin::Ours)).collect();
        hosts.extend(peers.of_other_clusters(marker.cluster).filter_map(
            |(host, (cluster, runs))| {
                // A member that names another cluster has booted from an old disk, or this host has.
                let is_foreign =
                    marker.hosts.contains(host) || marker.lineage.has_diverged(cluster, runs)?;
                outdated(host, if is_foreign { Origin::Foreign } else { Origin::Predecessor })
            },
        ));
        let is_needed = ledger.revision.is_some() && !hosts.is_empty();
        Self { hosts, requirements: is_needed.then(|| ledger.requirements.clone()) }
    }

    /// The hosts that may be excluded from a bridge, each with the revision that it is known to run.
    pub fn hosts(&self) -> impl Iterator<Item = (&Name, Revision)> {
        self.hosts.iter().map(|(name, host)| (name, host.runs))
    }

    /// Whether `host` is left out of `bridge`.
    pub fn excludes(&self, host: &Name, bridge: &Name) -> bool {
        let Some(host) = self.hosts.get(host) else { return false };
        let Some(requirements) = &self.requirements else { return true };
        let mut numbers = requirements.get(bridge).into_iter().flatten();
        host.origin == Origin::Foreign
            || numbers.any(|(number, required)| host.misreads(number, *required))
    }

    /// Whether a host that may have a trunk is left out of `bridge`.
    pub(crate) fn excludes_a_gateway(&self, bridge: &Name) -> bool {
        self.hosts.iter().any(|(name, host)| host.is_gateway && self.excludes(name, bridge))
    }

    /// The bridges of `site` whose excluded hosts may differ from `old`. `is_gateway` identifies further hosts that can
    /// be peers of a bridge without an access port in it.
    pub(crate) fn changes_since(
        &self,
        old: &Self,
        site: &Topology,
        is_gateway: impl Fn(&Name) -> bool,
    ) -> BTreeSet<Name> {
        let mut bridges = BTreeSet::new();
        if let (Some(was), Some(is)) = (&old.requirements, &self.requirements) {
            bridges.extend(was.diff(is).into_iter().map(|(bridge, ..)| bridge.clone()));
        }
        let is_same_kind = old.requirements.is_some() == self.requirements.is_some();
        let hosts = old.hosts.iter().chain(&self.hosts);
        let (gateways, others): (Vec<_>, Vec<_>) = hosts
            .filter(|(name, _)| !is_same_kind || old.hosts.get(*name) != self.hosts.get(*name))
            .partition(|(name, host)| host.is_gateway || is_gateway(name));
        let touches =
            |host: &Name, bridge: &Name| old.excludes(host, bridge) || self.excludes(host, bridge);
        if !gateways.is_empty() {
            let all = site.bridges.keys();
            bridges.extend(
                all.filter(|one| gateways.iter().any(|(host, _)| touches(host, one))).cloned(),
            );
        }
        for (host, _) in others {
            bridges.extend(
                bridges_of(site, host).into_iter().filter(|one| touches(host, one)).cloned(),
            );
        }
        bridges
    }

    /// The reason that `me` excludes the outdated `host` from some bridges, or `None` if no bridge is affected.
    pub fn wait(&self, ledger: &Ledger, site: &Topology, me: &Name, host: &Name) -> Option<Wait> {
        let outdated = self.hosts.get(host)?;
        let origin = outdated.origin;
        let shared = &bridges_of(site, me) & &bridges_of(site, host);
        let mut wait = Wait { required: ledger.marker.required, numbers: Vec::new(), origin };
        let Some(requirements) = self.requirements.as_ref().filter(|_| origin != Origin::Foreign)
        else {
            return (!shared.is_empty()).then_some(wait);
        };
        wait.required = Revision::default();
        for (bridge, numbers) in requirements {
            for (number, required) in numbers {
                // Always report a moved VLAN, even if its old bridge is gone: the VLAN does not reach its new bridge
                // either.
                let matters = shared.contains(bridge) || matches!(number, WireId::Vlan(_));
                if matters && outdated.misreads(number, *required) {
                    wait.required = wait.required.max(*required);
                    wait.numbers.push((number.clone(), bridge.clone()));
                }
            }
        }
        (!wait.numbers.is_empty()).then_some(wait)
    }
}

/// The bridges that an access port or a trunk of `host` leads to.
fn bridges_of<'a>(site: &'a Topology, host: &Name) -> BTreeSet<&'a Name> {
    let index = site.index();
    let ports = index.ports_of_host(host).map(|port| &site.access_ports[port].bridge);
    let trunks = site.trunks.values();
    let here = trunks.filter(|trunk| site.links_of_trunk(trunk).iter().any(|on| on.host == *host));
    let links = here.flat_map(|trunk| {
        site.links_of(&trunk.gateway_bridge).filter(|link| trunk.allows(link.key.vid))
    });
    ports.chain(links.map(|link| &link.bridge)).collect()
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let until = match self.origin {
            Origin::Ours => format!("until it runs revision {}", self.required),
            Origin::Predecessor => "until it joins this cluster".to_owned(),
            Origin::Foreign => {
                return f.write_str(
                    "it is left out of all bridges, because it runs the site of another cluster: \
                     join the host that has the old cluster's disk to the new cluster",
                );
            }
        };
        let Some(((number, bridge), more)) = self.numbers.split_first() else {
            return write!(
                f,
                "it is left out of all bridges {until} or this host's store is current"
            );
        };
        write!(f, "it is left out of bridge {bridge} {until}, because it may still ")?;
        match number {
            WireId::Vni(_) => write!(f, "use {number} for another bridge")?,
            WireId::Vlan(_) => write!(f, "link {number} to that bridge")?,
        }
        if more.is_empty() { Ok(()) } else { write!(f, " (and {} more)", more.len()) }
    }
}
