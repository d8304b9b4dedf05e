//! The extent of a compile: everything on this host, or only what a change can affect (ADR 46).

use std::collections::{BTreeMap, BTreeSet};

use super::underlay_paths::Peers;
use crate::compile::failover::DfRoles;
use crate::compile::input::{Blocked, HostView, Leases, gateways_of, links_at};
use crate::compile::numbering::{Domain, Numbering};
use crate::topology::{LinkKey, Topology, Tunnel, VlanSet, VniSet};
use crate::types::Name;

/// The inputs of a compile.
#[derive(Clone, Copy)]
pub(crate) struct Inputs<'a> {
    pub(crate) site: &'a Topology,
    pub(crate) view: &'a HostView,
    pub(crate) numbering: &'a Numbering,
    pub(crate) peers: &'a Peers,
}

/// The parts of the tables that are compiled. All others stay as they were.
#[derive(Debug, Default)]
pub(crate) struct Extent {
    /// Whether this is a full compile.
    pub(crate) is_whole: bool,
    /// Bridges that this host participates in, or did before the change.
    pub(crate) bridges: BTreeSet<Name>,
    /// The VIDs whose handling on trunks may have changed, keyed by gateway bridge. The bridges of their VLAN links are
    /// in `bridges`.
    pub(crate) vids: BTreeMap<Name, VlanSet>,
    /// VLAN links that no longer exist.
    pub(crate) removed_links: Vec<LinkKey>,
}

impl Extent {
    /// The extent of a full compile for `host`.
    pub(crate) fn whole(site: &Topology, host: &Name) -> Self {
        let mut extent = Self { is_whole: true, ..Self::default() };
        extent.add_access_ports_of(site, host);
        for gateway in gateways_of(site, host) {
            extent.vids.insert(gateway.clone(), VlanSet::all());
            extent.bridges.extend(site.links_of(gateway).map(|link| link.bridge.clone()));
        }
        extent
    }

    /// Returns the parts of the tables that can differ between two inputs that [have the same
    /// structure](has_same_structure), or `None` if a full compile is needed.
    pub(crate) fn between(old: Inputs<'_>, new: Inputs<'_>) -> Option<Self> {
        let df_roles = DfRoles::new(new.site, new.view);
        let vids = df_roles.changes_since(&DfRoles::new(old.site, old.view))?;
        let mut extent = Self { vids, ..Self::default() };
        extent.add_objects(old.site, new.site);
        extent.add_blocks(new.site, &old.view.blocked, &new.view.blocked);
        let (was, is) = (&old.view.fabric.vnis, &new.view.fabric.vnis);
        if was != is {
            let chosen = was.keys().chain(is.keys());
            extent.bridges.extend(chosen.filter(|name| was.get(*name) != is.get(*name)).cloned());
        }
        let is_gateway = |peer: &Name| df_roles.involves(peer) || new.peers.siblings.contains(peer);
        let (was, is) = (&old.view.quarantine, &new.view.quarantine);
        extent.bridges.extend(is.changes_since(was, new.site, is_gateway));
        let up_or_down = old.view.peers_down.symmetric_difference(&new.view.peers_down);
        let (was, is) = (&old.view.avoided_links, &new.view.avoided_links);
        let rerouted = was.keys().chain(is.keys()).filter(|peer| was.get(*peer) != is.get(*peer));
        let mut tunnels = Vec::new();
        for peer in up_or_down.chain(rerouted).chain(new.peers.changed(old.peers)) {
            if is_gateway(peer) {
                return None;
            }
            extent.add_access_ports_of(new.site, peer);
            tunnels.extend(new.site.tunnels.get(peer));
        }
        extent.bridges.extend(new.site.bridges_of_tunnels(tunnels).into_iter().cloned());
        for domain in new.numbering.flushed_since(old.numbering) {
            match domain {
                Domain::Transit(gateway, vid) => extent.vids_mut(gateway).insert(*vid),
                Domain::Bridge(name) | Domain::Transparent(name) => {
                    extent.bridges.insert(name.clone());
                }
            }
        }
        for (gateway, vids) in &extent.vids {
            let links = vids.iter().flat_map(|vid| links_at(new.site, gateway, vid));
            extent.bridges.extend(links.map(|link| link.bridge.clone()));
        }
        extent.restrict_to_host(&new.view.host, old.site, new.site);
        Some(extent)
    }

    /// Returns the subset of a gateway bridge's `vids` that is in the extent.
    pub(crate) fn intersect_vids(&self, gateway: &Name, vids: &VlanSet) -> VlanSet {
        self.vids.get(gateway).map_or_default(|ours| ours.intersection(vids))
    }

    /// The removed VLAN links of a gateway bridge.
    pub(crate) fn removed_from(&self, gateway: &Name) -> impl Iterator<Item = &LinkKey> {
        self.removed_links.iter().filter(move |key| key.gateway_bridge == *gateway)
    }

    /// The learning domains in the extent that have a fid.
    pub(crate) fn domains(&self, numbering: &Numbering) -> Vec<Domain> {
        if self.is_whole {
            return numbering.domains().cloned().collect();
        }
        let bridges = self
            .bridges
            .iter()
            .flat_map(|name| [Domain::Bridge(name.clone()), Domain::Transparent(name.clone())]);
        let transit = self.vids.iter().flat_map(|(gateway, vids)| {
            vids.iter().map(|vid| Domain::Transit(gateway.clone(), vid))
        });
        bridges.chain(transit).filter(|domain| numbering.fid_of(domain).is_some()).collect()
    }

    fn vids_mut(&mut self, gateway: &Name) -> &mut VlanSet {
        self.vids.entry(gateway.clone()).or_default()
    }

    fn add_access_ports_of(&mut self, site: &Topology, host: &Name) {
        let index = site.index();
        self.bridges
            .extend(index.ports_of_host(host).map(|port| site.access_ports[port].bridge.clone()));
    }

    fn add_objects(&mut self, old: &Topology, new: &Topology) {
        for (name, ..) in old.bridges.diff(&new.bridges) {
            self.bridges.insert(name.clone());
        }
        for (key, ..) in old.static_macs.diff(&new.static_macs) {
            self.bridges.insert(key.bridge.clone());
        }
        for (_, was, is) in old.access_ports.diff(&new.access_ports) {
            self.bridges.extend(was.into_iter().chain(is).map(|port| port.bridge.clone()));
        }
        self.add_tunnels(old, new);
        for (key, was, is) in old.vlan_links.diff(&new.vlan_links) {
            self.bridges.extend(was.into_iter().chain(is).map(|link| link.bridge.clone()));
            if is.is_none() {
                self.removed_links.push(key.clone());
            }
            // Adding or removing one QinQ pair does not affect other pairs with the same outer VID.
            let is_linked = |site| links_at(site, &key.gateway_bridge, key.vid).next().is_some();
            if key.inner_vid.is_none() || is_linked(old) != is_linked(new) {
                self.vids_mut(&key.gateway_bridge).insert(key.vid);
            }
        }
    }

    /// Adds the bridges that a changed tunnel enters or leaves, or all its bridges if its endpoint has changed.
    fn add_tunnels(&mut self, old: &Topology, new: &Topology) {
        let mut vnis = Vec::new();
        for (_, was, is) in old.tunnels.diff(&new.tunnels) {
            let [before, now]: [BTreeSet<&Name>; 2] =
                [was, is].map(|one| one.into_iter().flat_map(|one| &one.bridges).collect());
            let [from, to] = [was, is].map(|one| one.map_or_default(|it| it.vnis.clone()));
            let (names, ranges) = if is_same_endpoint(was, is) {
                (&before ^ &now, [from.difference(&to), to.difference(&from)])
            } else {
                (&before | &now, [from, to])
            };
            self.bridges.extend(names.into_iter().cloned());
            vnis.extend(ranges);
        }
        // A bridge whose VNI differs in `old` has changed itself.
        let selected = new.bridges_with_vnis(&vnis.into_iter().collect());
        self.bridges.extend(selected.into_iter().map(|bridge| bridge.name.clone()));
    }

    fn add_blocks(
        &mut self,
        site: &Topology,
        old: &BTreeMap<Name, Blocked>,
        new: &BTreeMap<Name, Blocked>,
    ) {
        let unblocked = Blocked::default();
        for port in old.keys().chain(new.keys()).filter(|port| old.get(*port) != new.get(*port)) {
            self.bridges.extend(site.access_ports.get(port).map(|port| port.bridge.clone()));
            let Some(trunk) = site.trunks.get(port) else { continue };
            let [was, is] = [old, new].map(|blocks| blocks.get(port).unwrap_or(&unblocked));
            let vids = self.vids_mut(&trunk.gateway_bridge);
            if was.port != is.port {
                vids.add(&site.carried_vids(trunk));
            }
            let named = was.vids.keys().chain(is.vids.keys()).copied();
            vids.extend(named.filter(|vid| was.reason_for(*vid) != is.reason_for(*vid)));
        }
    }

    /// Drops the bridges and VIDs that `host` participates in neither before nor after the change.
    fn restrict_to_host(&mut self, host: &Name, old: &Topology, new: &Topology) {
        let (gateways, indices) = (gateways_of(new, host), [old.index(), new.index()]);
        self.vids.retain(|gateway, vids| gateways.contains(gateway) && !vids.is_empty());
        self.bridges.retain(|bridge| {
            indices.iter().any(|index| {
                index.ports_at(bridge, host).next().is_some()
                    || index
                        .links_of_bridge(bridge)
                        .any(|key| gateways.contains(&key.gateway_bridge))
            })
        });
    }
}

/// Whether two inputs differ only in fields that [`Extent::between`] tracks. The patterns name every field, so that a
/// new one cannot be overlooked.
pub(crate) fn has_same_structure(old: Inputs<'_>, site: &Topology, view: &HostView) -> bool {
    let Topology {
        hosts,
        gateway_bridges,
        lags,
        trunks,
        tunnel_zones,
        bridges: _,
        vlan_links: _,
        access_ports: _,
        static_macs: _,
        tunnels: _,
        failover,
        metadata: _,
        index_cache: _,
    } = old.site;
    let HostView {
        host,
        interfaces,
        system_id,
        leases,
        passed_over,
        lags_up,
        lags_left,
        withdrawn_trunks,
        withdrawn_vids,
        verdicts: _,
        left_out,
        peers_down: _,
        quarantine: _,
        path_mtus: _,
        avoided_links: _,
        blocked: _,
        fabric: _,
    } = old.view;
    let had_leases = matches!(
        leases,
        Some(Leases { assignments: _, hosts: _, open: _, fenced: _, trunk_down: _, switchover: _ })
    );
    (hosts, tunnel_zones, failover) == (&site.hosts, &site.tunnel_zones, &site.failover)
        && (gateway_bridges, lags, trunks) == (&site.gateway_bridges, &site.lags, &site.trunks)
        && (host, interfaces, system_id) == (&view.host, &view.interfaces, &view.system_id)
        && (lags_up, lags_left) == (&view.lags_up, &view.lags_left)
        && *left_out == view.left_out
        && (passed_over, withdrawn_trunks) == (&view.passed_over, &view.withdrawn_trunks)
        && *withdrawn_vids == view.withdrawn_vids
        && had_leases == view.leases.is_some()
}

/// Whether two inputs of the same structure have the same peers too.
pub(crate) fn has_same_peers(old: Inputs<'_>, site: &Topology, view: &HostView) -> bool {
    let mut tunnels = old.site.tunnels.diff(&site.tunnels).into_iter();
    tunnels.all(|(_, was, is)| is_same_endpoint(was, is))
        && old.view.path_mtus == view.path_mtus
        && old.view.fabric.routes == view.fabric.routes
}

/// Whether two tunnels are equal except for their bridges.
fn is_same_endpoint(was: Option<&Tunnel>, is: Option<&Tunnel>) -> bool {
    let bare =
        |tunnel: &Tunnel| Tunnel { bridges: Vec::new(), vnis: VniSet::default(), ..tunnel.clone() };
    was.map(bare) == is.map(bare)
}
