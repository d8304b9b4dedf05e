//! The limits of a host's tables, counted for every host from the site alone.
//!
//! Compiling the site once per host would be too slow. These counts assume that the interfaces named in the site exist,
//! and that a gateway forwards all VLANs of its trunks, as it does after a fail-over. Limits that depend on a host's
//! history or node file are left to its compiler.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use super::span::{Span, carriers};
use super::{Problem, Warning};
use crate::compile::{HostView, Numbering};
use crate::topology::{Index, Kind, Lag, Topology, VlanSet};
use crate::types::{BridgePortId, Name, SharedMap};

/// Maximum number of access ports counted per host. Further ports cannot have an interface, so they use no table space.
pub(super) const ACCESS_PORTS_MAX: usize = HostView::INTERFACES_MAX;

/// A limit of one host.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Limit {
    /// Transparent bridges.
    TransparentBridges,
    /// Transparent bridges during a change. A removed one keeps its fids until its MACs are swept.
    TransparentBridgesDuringChange,
    /// Non-transparent bridges and transit VLANs.
    Bridges,
    /// Access ports, VLAN links and tunnel peers of this bridge.
    BridgePorts(Name),
    /// The same in all bridges and transit VLANs together, and one more for each of those.
    AllBridgePorts,
    /// Hosts and external VTEPs that the host has tunnels to.
    Peers,
    /// LAGs whose trunk is administratively up.
    Lags,
}

impl Limit {
    /// The maximum for one host.
    pub fn max(&self) -> usize {
        match self {
            Self::TransparentBridges | Self::TransparentBridgesDuringChange => {
                Numbering::TRANSPARENT_BRIDGES_MAX.into()
            }
            Self::Bridges => Numbering::BRIDGES_MAX.into(),
            Self::BridgePorts(_) => BridgePortId::MAX.0.into(),
            Self::AllBridgePorts => HostView::BRIDGE_PORTS_MAX,
            Self::Peers => HostView::PEERS_MAX,
            Self::Lags => HostView::LAGS_MAX,
        }
    }

    pub(super) const fn remedy(&self) -> &'static str {
        match self {
            Self::TransparentBridges => {
                "move ports to another host, or remove `transparent` from a bridge that does not need it"
            }
            Self::TransparentBridgesDuringChange => {
                "remove the old ones in a change of their own first"
            }
            Self::Bridges => {
                "move ports or trunks to another host, or shorten `allowed` of its trunks"
            }
            Self::BridgePorts(_) => "split the bridge",
            Self::AllBridgePorts => {
                "have each tunnel carry only the bridges that its VTEP needs (`vnis`), or divide the VLANs \
                 among more gateways (`allowed`)"
            }
            Self::Peers => "split its tunnel zones",
            Self::Lags => "move LAGs to another host",
        }
    }
}

/// A site exceeds a limit of one host.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Excess {
    /// The exceeded limit.
    pub limit: Limit,
    /// The count that the site needs.
    pub count: usize,
}

impl fmt::Display for Excess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "it cannot run {} ", self.count)?;
        match &self.limit {
            Limit::TransparentBridges => f.write_str("transparent bridges")?,
            Limit::TransparentBridgesDuringChange => {
                f.write_str("transparent bridges, counting those that this change removes")?;
            }
            Limit::Bridges => f.write_str("bridges and transit VLANs")?,
            Limit::BridgePorts(bridge) => {
                write!(f, "ports, VLAN links and tunnel peers in bridges/{bridge}")?;
            }
            Limit::AllBridgePorts => {
                f.write_str("ports, VLAN links and tunnel peers in all its bridges together")?;
            }
            Limit::Peers => f.write_str("tunnel peers")?,
            Limit::Lags => f.write_str("LAGs")?,
        }
        write!(f, ": a host carries at most {}", self.limit.max())
    }
}

fn exceeded(limit: Limit, count: usize) -> Option<Problem> {
    (count > limit.max()).then_some(Problem::OverLimit(Excess { limit, count }))
}

/// A warning for each host on which a bridge has too many bridge ports.
pub(super) fn check_bridge_ports(bridge: &Name, span: &Span<'_>) -> Vec<Warning> {
    let overfull = span.hosts.iter().filter_map(|(host, on_host)| {
        let problem = exceeded(Limit::BridgePorts(bridge.clone()), on_host.bridge_ports)?;
        Some(Warning::new(Kind::Host, host, problem))
    });
    overfull.collect()
}

/// Returns a problem if a host's tunnel zones contain too many other hosts and external VTEPs.
pub(super) fn check_peers(site: &Topology, index: &Index, host: &Name) -> Option<Problem> {
    let others = |zone: &Name| site.tunnel_zones[zone].hosts.len() - 1 + index.tunnel_count(zone);
    exceeded(Limit::Peers, index.zones_of_host(host).map(others).sum())
}

/// The number of learning domains, bridge ports and LAGs that each host uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Loads {
    /// The bridges in use on each host. Hosts without a bridge have no entry.
    by_host: SharedMap<Name, Load>,
    /// Each bridge's contribution to `by_host`.
    by_bridge: SharedMap<Name, Arc<BTreeSet<Share>>>,
    /// The LAG and transit VLAN counts of each host that has any.
    trunk_loads: Arc<BTreeMap<Name, TrunkLoad>>,
}

/// A bridge on one host: the host, the bridge's class there, and its number of bridge ports.
type Share = (Name, Class, usize);

/// The resources that the trunks of one host use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct TrunkLoad {
    transit_vlans: usize,
    /// The entries of transit VLANs in the table of bridge ports. Linked VLANs count with their bridges.
    bridge_ports: usize,
    lags: usize,
}

/// The bridges in use on one host: the names of transparent ones, and counts of the others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Load {
    transparent: BTreeSet<Name>,
    linked: usize,
    with_ports_only: usize,
    /// Their entries in the table of bridge ports.
    bridge_ports: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Class {
    Transparent,
    Linked,
    WithPortsOnly,
}

impl Loads {
    /// Records the hosts that a bridge spans, and returns the hosts whose load changes.
    pub(super) fn set_bridge(&mut self, bridge: &Name, span: &Span<'_>) -> Vec<Name> {
        let class = |links| match links {
            _ if span.bridge.is_some_and(|bridge| bridge.transparent) => Class::Transparent,
            0 => Class::WithPortsOnly,
            _ => Class::Linked,
        };
        let new = span
            .hosts
            .iter()
            .map(|(host, on)| (Name::clone(host), class(on.links), on.bridge_ports));
        let new: BTreeSet<_> = new.collect();
        let old = self.by_bridge.remove(bridge).unwrap_or_default();
        let mut changed = Vec::new();
        let gone = old.difference(&new).map(|entry| (entry, false));
        for ((host, class, ports), is_new) in gone.chain(new.difference(&old).map(|it| (it, true)))
        {
            if !self.by_host.contains_key(host) {
                self.by_host.insert(host.clone(), Load::default());
            }
            let Some(load) = self.by_host.get_mut(host) else { continue };
            // Each learning domain also has an entry for the unused number 0.
            if is_new {
                load.bridge_ports += ports + 1;
            } else {
                load.bridge_ports -= ports + 1;
            }
            match (class, is_new) {
                (Class::Transparent, true) => _ = load.transparent.insert(bridge.clone()),
                (Class::Transparent, false) => _ = load.transparent.remove(bridge),
                (Class::Linked, true) => load.linked += 1,
                (Class::Linked, false) => load.linked -= 1,
                (Class::WithPortsOnly, true) => load.with_ports_only += 1,
                (Class::WithPortsOnly, false) => load.with_ports_only -= 1,
            }
            if *load == Load::default() {
                self.by_host.remove(host);
            }
            changed.push(host.clone());
        }
        if !new.is_empty() {
            self.by_bridge.insert(bridge.clone(), Arc::new(new));
        }
        changed
    }

    /// Recounts LAGs and transit VLANs, and returns the hosts that have or had any.
    pub(super) fn count_trunks(&mut self, site: &Topology) -> Vec<Name> {
        let mut loads: BTreeMap<Name, TrunkLoad> = BTreeMap::new();
        for gateway in site.gateway_bridges.values().filter(|gateway| gateway.transits()) {
            let linked = site.linked_vids(&gateway.name);
            for (host, trunks) in carriers(site, &gateway.name) {
                let (load, mut vids) = (loads.entry(host.clone()).or_default(), VlanSet::default());
                for carried in trunks.into_iter().map(|trunk| site.carried_vids(trunk)) {
                    load.bridge_ports += carried.difference(&linked).len();
                    vids.add(&carried);
                }
                load.transit_vlans += vids.len();
                load.bridge_ports += vids.difference(&linked).len();
            }
        }
        let up = site.trunks.values().filter(|trunk| {
            let gateway = site.gateway_bridges.get(&trunk.gateway_bridge);
            trunk.admin.is_up() && gateway.is_some_and(|gateway| gateway.admin.is_up())
        });
        let links = site.hosts.values().flat_map(|host| &host.underlay);
        let in_use: BTreeMap<&Name, &Lag> = up
            .filter_map(|trunk| site.lag_of_trunk(trunk))
            .chain(links.filter_map(|link| site.lag_of_link(link)))
            .map(|lag| (&lag.name, lag))
            .collect();
        for host in in_use.into_values().flat_map(Lag::hosts) {
            loads.entry(host.clone()).or_default().lags += 1;
        }
        let old = std::mem::replace(&mut self.trunk_loads, Arc::new(loads));
        old.keys().chain(self.trunk_loads.keys()).cloned().collect()
    }

    pub(super) fn problems(&self, host: &Name) -> impl Iterator<Item = Problem> {
        let (transparent, others) = self.by_host.get(host).map_or((0, 0), |load| {
            (load.transparent.len(), load.linked + load.with_ports_only.min(ACCESS_PORTS_MAX))
        });
        let trunks = self.trunk_loads.get(host).copied().unwrap_or_default();
        let of_bridges = self.by_host.get(host).map_or(0, |load| load.bridge_ports);
        exceeded(Limit::TransparentBridges, transparent)
            .into_iter()
            .chain(exceeded(Limit::Bridges, others + trunks.transit_vlans))
            .chain(exceeded(Limit::AllBridgePorts, of_bridges + trunks.bridge_ports))
            .chain(exceeded(Limit::Lags, trunks.lags))
    }

    /// Warns about hosts whose transparent bridges fit before and after a change, but not during it.
    pub(super) fn transient_excesses(&self, before: &Self) -> Vec<Warning> {
        let crowded =
            before.by_host.diff(&self.by_host).into_iter().filter_map(|(host, old, new)| {
                let (old, new) = (&old?.transparent, &new?.transparent);
                let limit = Limit::TransparentBridgesDuringChange;
                let each_fits = old.len().max(new.len()) <= limit.max();
                let problem = exceeded(limit, old.union(new).count()).filter(|_| each_fits)?;
                Some(Warning::new(Kind::Host, host, problem))
            });
        crowded.collect()
    }
}

#[cfg(test)]
mod tests;
