//! A reverse index of a site's references: the ports of a bridge, the zones of a host, and so on.

mod relation;
mod vni_ranges;

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rpds::RedBlackTreeMapSync;

use self::relation::Relation;
use self::vni_ranges::VniRanges;
use super::{Binding, LinkKey, StaticKey, Topology, Tunnel, VlanSet, VniSet};
use crate::types::{Name, VlanId, Vni};

/// The reverse references of one site. Every list is sorted. An object is listed even if the object that it refers to
/// does not exist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Index {
    /// The indexed site.
    site: Topology,
    /// The (host, name) of each access port, keyed by bridge.
    ports_by_bridge: Relation<Name, (Option<Name>, Name)>,
    /// The (interface, name) of each bound access port, keyed by host.
    ports_by_host: Relation<Name, (Name, Name)>,
    ports_by_mirror: Relation<Name, Name>,
    isolated_by_bridge: Relation<Name, Name>,
    links_by_bridge: Relation<Name, LinkKey>,
    linked_by_gateway: RedBlackTreeMapSync<Name, Linked>,
    trunks_by_gateway: Relation<Name, Name>,
    trunks_by_binding: Relation<Binding, Name>,
    trunks_by_mirror: Relation<Name, Name>,
    lags_by_member: Relation<Binding, Name>,
    /// The tunnels that name a bridge in `bridges`.
    tunnels_by_bridge: Relation<Name, Name>,
    vni_ranges: Arc<VniRanges>,
    tunnels_by_zone: Relation<Name, Name>,
    zones_by_host: Relation<Name, Name>,
    bridges_by_vni: Relation<Vni, Name>,
    hosts_by_underlay_vlan: Relation<VlanId, Name>,
    statics_by_port: Relation<Name, StaticKey>,
}

/// The outer VIDs of the VLAN links of one gateway bridge.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Linked {
    vids: VlanSet,
    /// The number of additional VLAN links (QinQ pairs) of each outer VID that has more than one link.
    further: RedBlackTreeMapSync<VlanId, usize>,
}

impl Linked {
    fn add(&mut self, vid: VlanId) {
        if self.vids.contains(vid) {
            self.further.insert_mut(vid, self.further.get(&vid).map_or(1, |count| count + 1));
        }
        self.vids.insert(vid);
    }

    fn remove(&mut self, vid: VlanId) {
        match self.further.get(&vid).copied() {
            None => self.vids.remove(vid),
            Some(1) => _ = self.further.remove_mut(&vid),
            Some(count) => self.further.insert_mut(vid, count - 1),
        }
    }
}

impl Index {
    /// The access ports of a bridge: the unbound ones, then host by host.
    pub fn ports_of_bridge(&self, bridge: &Name) -> impl Iterator<Item = &Name> + use<'_> {
        self.ports_by_bridge.of(bridge).map(|(_, port)| port)
    }

    /// The host and the name of each bound access port of a bridge.
    pub fn bound_ports(&self, bridge: &Name) -> impl Iterator<Item = (&Name, &Name)> + use<'_> {
        self.ports_by_bridge.of(bridge).filter_map(|(host, port)| Some((host.as_ref()?, port)))
    }

    /// The hosts that have an access port of a bridge, each once.
    pub fn port_hosts(&self, bridge: &Name) -> impl Iterator<Item = &Name> + use<'_> {
        let mut last = None;
        let hosts = self.bound_ports(bridge).map(|(host, _)| host);
        hosts.filter(move |host| last.replace(*host) != Some(*host))
    }

    /// The access ports of a bridge on one host.
    pub fn ports_at(&self, bridge: &Name, host: &Name) -> impl Iterator<Item = &Name> + use<'_> {
        let host = Some(host.clone());
        let ports = self.ports_by_bridge.starting_at(bridge, (host.clone(), Name::VACANT));
        ports.take_while(move |(on, _)| *on == host).map(|(_, port)| port)
    }

    /// The access ports of a host, interface by interface.
    pub fn ports_of_host(&self, host: &Name) -> impl Iterator<Item = &Name> + use<'_> {
        self.ports_by_host.of(host).map(|(_, port)| port)
    }

    /// The access ports on an interface.
    pub fn ports_on(&self, binding: &Binding) -> impl Iterator<Item = &Name> + use<'_> {
        let interface = binding.interface.clone();
        let ports =
            self.ports_by_host.starting_at(&binding.host, (interface.clone(), Name::VACANT));
        ports.take_while(move |(on, _)| *on == interface).map(|(_, port)| port)
    }

    /// Whether a bridge has an isolated access port, on any host.
    pub fn has_isolated_ports(&self, bridge: &Name) -> bool {
        self.isolated_by_bridge.count(bridge) > 0
    }

    /// The VLAN links that lead into a bridge.
    pub fn links_of_bridge(&self, bridge: &Name) -> impl Iterator<Item = &LinkKey> + use<'_> {
        self.links_by_bridge.of(bridge)
    }

    /// The VIDs of a gateway bridge that have a VLAN link, or `None` if there are none.
    pub fn linked_vids(&self, gateway: &Name) -> Option<&VlanSet> {
        self.linked_by_gateway.get(gateway).map(|linked| &linked.vids)
    }

    /// How many VLAN links of a gateway bridge have their outer VID in `vids`.
    pub fn link_count(&self, gateway: &Name, vids: &VlanSet) -> usize {
        let Some(linked) = self.linked_by_gateway.get(gateway) else { return 0 };
        let further = linked.further.iter().filter(|(vid, _)| vids.contains(**vid));
        linked.vids.intersection(vids).len() + further.map(|(_, count)| count).sum::<usize>()
    }

    /// How many access ports, VLAN links and tunnels lead into a bridge.
    pub fn attachment_count(&self, bridge: &Name) -> usize {
        self.ports_by_bridge.count(bridge)
            + self.links_by_bridge.count(bridge)
            + self.tunnels_only_naming(bridge).count()
            + self.selectable_vni(bridge).map_or(0, |vni| self.vni_ranges.count(vni))
    }

    /// The trunks of a gateway bridge.
    pub fn trunks_of_gateway(&self, gateway: &Name) -> impl Iterator<Item = &Name> + use<'_> {
        self.trunks_by_gateway.of(gateway)
    }

    /// The trunks that are bound to an interface without a LAG.
    pub fn trunks_on(&self, binding: &Binding) -> impl Iterator<Item = &Name> + use<'_> {
        self.trunks_by_binding.of(binding)
    }

    /// Whether an interface is a member of a LAG.
    pub fn is_lag_member(&self, binding: &Binding) -> bool {
        self.lags_by_member.count(binding) > 0
    }

    /// Whether a port of any host is mirrored to an interface of this name.
    pub fn is_mirror_target(&self, interface: &Name) -> bool {
        self.ports_by_mirror.count(interface) + self.trunks_by_mirror.count(interface) > 0
    }

    /// Whether an underlay link of any host has this VLAN.
    pub fn is_underlay_vlan(&self, vid: VlanId) -> bool {
        self.hosts_by_underlay_vlan.count(&vid) > 0
    }

    /// The tunnels that carry a bridge.
    pub fn tunnels_of_bridge(&self, bridge: &Name) -> impl Iterator<Item = &Name> + use<'_> {
        let vni = self.selectable_vni(bridge);
        let mut named = self.tunnels_by_bridge.of(bridge).peekable();
        let mut selecting = vni.into_iter().flat_map(|vni| self.tunnels_of_vni(vni)).peekable();
        std::iter::from_fn(move || {
            let first = [named.peek(), selecting.peek()].into_iter().flatten().copied().min()?;
            named.next_if_eq(&first);
            selecting.next_if_eq(&first);
            Some(first)
        })
    }

    /// The tunnels that have a VNI in `vnis`.
    pub fn tunnels_of_vni(&self, vni: Vni) -> impl Iterator<Item = &Name> + use<'_> {
        self.vni_ranges.tunnels(vni)
    }

    /// How many tunnels of a zone have a VNI in `vnis`.
    pub(crate) fn tunnel_count_of_vni(&self, zone: &Name, vni: Vni) -> usize {
        self.vni_ranges.count_in(zone, vni)
    }

    /// The tunnels that carry a bridge by its name, and not by its VNI too.
    pub(crate) fn tunnels_only_naming(
        &self,
        bridge: &Name,
    ) -> impl Iterator<Item = &Tunnel> + use<'_> {
        let vni = self.selectable_vni(bridge);
        let named = self.tunnels_by_bridge.of(bridge).map(|name| &self.site.tunnels[name]);
        named.filter(move |tunnel| !vni.is_some_and(|vni| tunnel.vnis.contains(vni)))
    }

    /// The VNI of a bridge, unless no tunnel has `vnis`.
    fn selectable_vni(&self, bridge: &Name) -> Option<Vni> {
        self.has_vni_ranges().then(|| self.site.bridges.get(bridge)?.vni).flatten()
    }

    /// The bridges whose VNI is in `vnis`, by VNI.
    pub(super) fn bridges_in<'a>(&'a self, vnis: &'a VniSet) -> impl Iterator<Item = &'a Name> {
        vnis.ranges().iter().flat_map(move |&(first, last)| {
            let from =
                Vni::new(first).into_iter().flat_map(|it| self.bridges_by_vni.pairs_from(it));
            from.take_while(move |(vni, _)| vni.get() <= last).map(|(_, bridge)| bridge)
        })
    }

    /// Whether any tunnel has `vnis`.
    pub fn has_vni_ranges(&self) -> bool {
        !self.vni_ranges.is_empty()
    }

    /// The tunnels of a zone.
    pub fn tunnels_of_zone(&self, zone: &Name) -> impl Iterator<Item = &Name> + use<'_> {
        self.tunnels_by_zone.of(zone)
    }

    /// How many tunnels a zone has.
    pub fn tunnel_count(&self, zone: &Name) -> usize {
        self.tunnels_by_zone.count(zone)
    }

    /// The tunnel zones that list a host.
    pub fn zones_of_host(&self, host: &Name) -> impl Iterator<Item = &Name> + use<'_> {
        self.zones_by_host.of(host)
    }

    /// The bridges that use `vni`. A valid site has at most one.
    pub fn bridges_with_vni(&self, vni: Vni) -> impl Iterator<Item = &Name> + use<'_> {
        self.bridges_by_vni.of(&vni)
    }

    /// The static MACs behind an access port, a trunk or a tunnel.
    pub fn statics_of_port(&self, port: &Name) -> impl Iterator<Item = &StaticKey> + use<'_> {
        self.statics_by_port.of(port)
    }

    /// Updates the index to `site` incrementally.
    fn follow(&mut self, site: &Topology) {
        let before = std::mem::replace(&mut self.site, site.indexed_maps());
        for (name, old, new) in before.access_ports.diff(&site.access_ports) {
            self.ports_by_bridge.update((old, new), |port| {
                [(&port.bridge, (port.binding.as_ref().map(|on| on.host.clone()), name.clone()))]
            });
            self.ports_by_host.update((old, new), |port| {
                port.binding.as_ref().map(|on| (&on.host, (on.interface.clone(), name.clone())))
            });
            self.ports_by_mirror.update((old, new), |port| paired(&port.mirror.to, name));
            self.isolated_by_bridge
                .update((old, new), |port| paired(port.isolated.then_some(&port.bridge), name));
        }
        for (key, old, new) in before.vlan_links.diff(&site.vlan_links) {
            self.links_by_bridge.update((old, new), |link| paired([&link.bridge], key));
            match (old, new) {
                (None, _) => self.relink(key, Linked::add),
                (_, None) => self.relink(key, Linked::remove),
                _ => {}
            }
        }
        for (name, old, new) in before.trunks.diff(&site.trunks) {
            self.trunks_by_gateway
                .update((old, new), |trunk| paired([&trunk.gateway_bridge], name));
            self.trunks_by_binding.update((old, new), |trunk| paired(trunk.binding(), name));
            self.trunks_by_mirror.update((old, new), |trunk| paired(&trunk.mirror.to, name));
        }
        for (name, old, new) in before.lags.diff(&site.lags) {
            self.lags_by_member.update((old, new), |lag| paired(&lag.members, name));
        }
        let mut has_new_ranges = false;
        for (name, old, new) in before.tunnels.diff(&site.tunnels) {
            self.tunnels_by_bridge.update((old, new), |tunnel| paired(&tunnel.bridges, name));
            has_new_ranges |= old.iter().chain(&new).any(|tunnel| !tunnel.vnis.is_empty());
            self.tunnels_by_zone.update((old, new), |tunnel| paired([&tunnel.zone], name));
        }
        if has_new_ranges {
            self.vni_ranges = Arc::new(VniRanges::new(site.tunnels.values()));
        }
        for (name, old, new) in before.tunnel_zones.diff(&site.tunnel_zones) {
            self.zones_by_host.update((old, new), |zone| paired(&zone.hosts, name));
        }
        for (name, old, new) in before.bridges.diff(&site.bridges) {
            self.bridges_by_vni.update((old, new), |bridge| paired(&bridge.vni, name));
        }
        for (name, old, new) in before.hosts.diff(&site.hosts) {
            self.hosts_by_underlay_vlan.update((old, new), |host| {
                paired(host.underlay.iter().filter_map(|link| link.vlan.as_ref()), name)
            });
        }
        for (key, old, new) in before.static_macs.diff(&site.static_macs) {
            self.statics_by_port.update((old, new), |entry| paired([&entry.port], key));
        }
    }

    fn relink(&mut self, key: &LinkKey, change: fn(&mut Linked, VlanId)) {
        let gateway = &key.gateway_bridge;
        let mut linked = self.linked_by_gateway.get(gateway).cloned().unwrap_or_default();
        change(&mut linked, key.vid);
        if linked.vids.is_empty() {
            self.linked_by_gateway.remove_mut(gateway);
        } else {
            self.linked_by_gateway.insert_mut(gateway.clone(), linked);
        }
    }
}

fn paired<K, V: Clone>(
    keys: impl IntoIterator<Item = K>,
    value: &V,
) -> impl Iterator<Item = (K, V)> {
    keys.into_iter().map(move |key| (key, value.clone()))
}

/// The most recent index of a site, or of the site that it was cloned from. Ignored in comparisons.
#[derive(Default)]
pub struct IndexCache(Mutex<Option<Arc<Index>>>);

impl IndexCache {
    fn lock(&self) -> MutexGuard<'_, Option<Arc<Index>>> {
        // Poisoning is harmless: a panic during an update leaves the cache empty.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Clone for IndexCache {
    fn clone(&self) -> Self {
        Self(Mutex::new(self.lock().clone()))
    }
}

impl PartialEq for IndexCache {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for IndexCache {}

impl fmt::Debug for IndexCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

impl Topology {
    /// The up-to-date index of the site. The cost is proportional to the writes since the last call, on this site or on
    /// the one that it was cloned from.
    pub fn index(&self) -> Arc<Index> {
        let mut cached = self.index_cache.lock();
        let mut index = cached.take().unwrap_or_default();
        if !index.site.has_maps_of(self) {
            Arc::make_mut(&mut index).follow(self);
        }
        Arc::clone(cached.insert(index))
    }

    fn has_maps_of(&self, other: &Self) -> bool {
        self.hosts.is_clone_of(&other.hosts)
            && self.bridges.is_clone_of(&other.bridges)
            && self.lags.is_clone_of(&other.lags)
            && self.trunks.is_clone_of(&other.trunks)
            && self.vlan_links.is_clone_of(&other.vlan_links)
            && self.access_ports.is_clone_of(&other.access_ports)
            && self.static_macs.is_clone_of(&other.static_macs)
            && self.tunnel_zones.is_clone_of(&other.tunnel_zones)
            && self.tunnels.is_clone_of(&other.tunnels)
    }

    fn indexed_maps(&self) -> Self {
        Self {
            hosts: self.hosts.clone(),
            bridges: self.bridges.clone(),
            lags: self.lags.clone(),
            trunks: self.trunks.clone(),
            vlan_links: self.vlan_links.clone(),
            access_ports: self.access_ports.clone(),
            static_macs: self.static_macs.clone(),
            tunnel_zones: self.tunnel_zones.clone(),
            tunnels: self.tunnels.clone(),
            ..Self::default()
        }
    }
}
