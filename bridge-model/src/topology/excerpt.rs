//! Extracts the part of a site that must be revalidated after a change.
//!
//! The excerpt has all hosts, gateway bridges, LAGs, trunks, zones and tunnels. It has only those bridges, VLAN links,
//! access ports and static MACs that share a constraint with a changed object, and the objects that they refer to. If
//! the site was valid before, [`Topology::check`] finds the same errors in the excerpt as in the whole.

use std::collections::BTreeSet;

use super::{Binding, Index, IndexCache, LinkKey, Object, ObjectChange, StaticKey, Topology};
use crate::types::{Name, SharedMap, VlanId, Vni};

/// Returns the part of `site` that must be revalidated. `changes` have already been applied to `site`.
pub(super) fn around(site: &Topology, changes: &[ObjectChange]) -> Topology {
    let index = site.index();
    let mut touched = Touched::default();
    for object in changes.iter().flat_map(|change| change.before.iter().chain(&change.after)) {
        touched.add(site, object);
    }
    touched.excerpt(site, &index)
}

/// The objects touched by a change, before or after it.
#[derive(Default)]
struct Touched<'a> {
    /// Hosts whose access ports are all included.
    hosts: BTreeSet<&'a Name>,
    /// Gateway bridges whose VLAN links are all included.
    gateways: BTreeSet<&'a Name>,
    vlans: BTreeSet<(&'a Name, VlanId)>,
    /// Bridges whose ports, VLAN links and static MACs are all included.
    bridges: BTreeSet<&'a Name>,
    vnis: BTreeSet<Vni>,
    /// The names of touched access ports, trunks and tunnels, which share one namespace.
    ports: BTreeSet<&'a Name>,
    statics: BTreeSet<&'a StaticKey>,
}

impl<'a> Touched<'a> {
    fn add(&mut self, site: &'a Topology, object: &'a Object) {
        let hosts = |bindings: &'a [Binding]| bindings.iter().map(|binding| &binding.host);
        match object {
            Object::Annotated(annotated) => self.add(site, annotated.object()),
            Object::Host(host) => {
                self.hosts.insert(&host.name);
                for vid in host.underlay.iter().filter_map(|link| link.vlan) {
                    self.vlans.extend(site.gateway_bridges.keys().map(|gateway| (gateway, vid)));
                }
            }
            Object::Bridge(bridge) => {
                self.bridges.insert(&bridge.name);
                self.vnis.extend(bridge.vni);
            }
            Object::GatewayBridge(gateway) => _ = self.gateways.insert(&gateway.name),
            Object::Lag(lag) => self.hosts.extend(hosts(&lag.members)),
            Object::Trunk(trunk) => {
                self.ports.insert(&trunk.name);
                self.gateways.insert(&trunk.gateway_bridge);
                self.hosts.extend(hosts(site.links_of_trunk(trunk)));
            }
            Object::VlanLink(link) => {
                self.vlans.insert((&link.key.gateway_bridge, link.key.vid));
                self.bridges.insert(&link.bridge);
            }
            Object::AccessPort(port) => {
                self.ports.insert(&port.name);
                self.hosts.extend(hosts(port.binding.as_slice()));
            }
            Object::StaticMac(entry) => _ = self.statics.insert(&entry.key),
            Object::Tunnel(tunnel) => _ = self.ports.insert(&tunnel.name),
            Object::TunnelZone(_) | Object::Failover(_) => {}
        }
    }

    fn excerpt(self, site: &'a Topology, index: &'a Index) -> Topology {
        let Self { hosts, gateways, vlans, vnis, .. } = self;
        let (mut bridges, mut ports, mut statics) = (self.bridges, self.ports, self.statics);
        statics.extend(ports.iter().flat_map(|port| index.statics_of_port(port)));
        statics.extend(bridges.iter().flat_map(|name| site.statics_of(name)).map(|mac| &mac.key));
        let static_macs = pick(&site.static_macs, statics);

        ports.extend(hosts.iter().flat_map(|host| index.ports_of_host(host)));
        ports.extend(bridges.iter().flat_map(|bridge| index.ports_of_bridge(bridge)));
        ports.extend(static_macs.values().map(|entry| &entry.port));
        let access_ports = pick(&site.access_ports, ports);

        bridges.extend(static_macs.keys().map(|key| &key.bridge));
        let mut links: BTreeSet<&LinkKey> =
            bridges.iter().flat_map(|bridge| index.links_of_bridge(bridge)).collect();
        links.extend(gateways.iter().flat_map(|name| site.links_of(name)).map(|link| &link.key));
        for (gateway, vid) in vlans {
            let first = LinkKey { gateway_bridge: gateway.clone(), vid, inner_vid: None };
            let keys = site.vlan_links.range(first..).map(|(key, _)| key);
            links.extend(keys.take_while(|key| key.vid == vid && key.gateway_bridge == *gateway));
        }
        let vlan_links = pick(&site.vlan_links, links);

        bridges.extend(vnis.into_iter().flat_map(|vni| index.bridges_with_vni(vni)));
        bridges.extend(access_ports.values().map(|port| &port.bridge));
        bridges.extend(vlan_links.values().map(|link| &link.bridge));
        bridges.extend(site.tunnels.values().flat_map(|tunnel| &tunnel.bridges));
        if index.has_vni_ranges() {
            // Of the bridges that a tunnel selects, only those with a flood group constrain it.
            let grouped = site.bridges.values().filter(|bridge| bridge.flood_group.is_some());
            bridges.extend(grouped.map(|bridge| &bridge.name));
        }
        let bridges = pick(&site.bridges, bridges);
        let index_cache = IndexCache::default();
        Topology { bridges, vlan_links, access_ports, static_macs, index_cache, ..site.clone() }
    }
}

fn pick<K: Ord + Clone, V: Clone>(all: &SharedMap<K, V>, keys: BTreeSet<&K>) -> SharedMap<K, V> {
    keys.into_iter().filter_map(|key| Some((key.clone(), all.get(key)?.clone()))).collect()
}
