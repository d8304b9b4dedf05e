//! Tracks the hosts that share a bridge with this one. Updates cost time in proportion to the change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bridge_model::topology::Topology;
use bridge_model::types::Name;

type Groups = BTreeMap<Name, BTreeSet<Name>>;

/// The bridges shared with other hosts. A host has a bridge if it has an access port on it, or a trunk of a gateway
/// bridge that is linked to it. Ports that are down and backup forwarders count, because they need the MACs as soon as
/// they forward.
#[derive(Debug, Default)]
pub(super) struct Sharing {
    /// This host's name and the last site that was processed.
    followed: Option<(Name, Arc<Topology>)>,
    trunk_hosts_by_gateway: Groups,
    /// The other hosts on each of this host's bridges, keyed by bridge name.
    hosts_by_bridge: Groups,
    bridges_by_host: Groups,
}

impl Sharing {
    /// Updates the shared bridges from `site`. Returns the (host, bridge) pairs for which [`Self::shares`] has changed.
    pub(super) fn follow(&mut self, me: &Name, site: &Arc<Topology>) -> Vec<(Name, Name)> {
        let index = site.index();
        let mut changed = Vec::new();
        for bridge in self.affected_bridges(me, site) {
            let trunk_hosts = || {
                let gateways = index.links_of_bridge(&bridge).map(|link| &link.gateway_bridge);
                gateways.filter_map(|gateway| self.trunk_hosts_by_gateway.get(gateway)).flatten()
            };
            let mut hosts = BTreeSet::new();
            if index.ports_at(&bridge, me).next().is_some() || trunk_hosts().any(|host| host == me)
            {
                hosts.extend(index.port_hosts(&bridge).chain(trunk_hosts()).cloned());
                hosts.remove(me);
            }
            let before = self.hosts_by_bridge.remove(&bridge).unwrap_or_default();
            for host in before.symmetric_difference(&hosts) {
                let bridges = self.bridges_by_host.entry(host.clone()).or_default();
                if !bridges.remove(&bridge) {
                    bridges.insert(bridge.clone());
                } else if bridges.is_empty() {
                    self.bridges_by_host.remove(host);
                }
                changed.push((host.clone(), bridge.clone()));
            }
            if !hosts.is_empty() {
                self.hosts_by_bridge.insert(bridge, hosts);
            }
        }
        changed
    }

    /// Switches to `site`, and returns the bridges whose set of hosts may have changed.
    fn affected_bridges(&mut self, me: &Name, site: &Arc<Topology>) -> BTreeSet<Name> {
        let before = self.followed.replace((me.clone(), Arc::clone(site)));
        if let Some((name, before)) = before
            && (&name, &before.trunks, &before.lags) == (me, &site.trunks, &site.lags)
        {
            let ports = before.access_ports.diff(&site.access_ports).into_iter();
            let ports = ports.flat_map(|(_, old, new)| [old, new]).flatten();
            let links = before.vlan_links.diff(&site.vlan_links).into_iter();
            let links = links.flat_map(|(_, old, new)| [old, new]).flatten();
            let bridges = ports.map(|port| &port.bridge).chain(links.map(|link| &link.bridge));
            return bridges.cloned().collect();
        }
        self.trunk_hosts_by_gateway.clear();
        for trunk in site.trunks.values() {
            let hosts =
                self.trunk_hosts_by_gateway.entry(trunk.gateway_bridge.clone()).or_default();
            hosts.extend(site.links_of_trunk(trunk).iter().map(|link| link.host.clone()));
        }
        let index = site.index();
        let ports = index.ports_of_host(me).filter_map(|port| site.access_ports.get(port));
        let gateways = self.trunk_hosts_by_gateway.iter().filter(|(_, hosts)| hosts.contains(me));
        let links = gateways.flat_map(|(gateway, _)| site.links_of(gateway));
        let own = ports.map(|port| &port.bridge).chain(links.map(|link| &link.bridge));
        own.chain(self.hosts_by_bridge.keys()).cloned().collect()
    }

    pub(super) fn shares(&self, host: &Name, bridge: &Name) -> bool {
        self.bridges_by_host.get(host).is_some_and(|bridges| bridges.contains(bridge))
    }

    pub(super) fn shares_any(&self, host: &Name) -> bool {
        self.bridges_by_host.contains_key(host)
    }

    pub(super) fn bridges_of(&self, host: &Name) -> impl Iterator<Item = &Name> {
        self.bridges_by_host.get(host).into_iter().flatten()
    }

    pub(super) fn has_trunk(&self, host: &Name) -> bool {
        self.trunk_hosts_by_gateway.values().any(|hosts| hosts.contains(host))
    }

    pub(super) fn trunk_hosts(&self) -> BTreeSet<&Name> {
        self.trunk_hosts_by_gateway.values().flatten().collect()
    }
}
