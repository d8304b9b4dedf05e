//! The peers to which each VLAN of a host leads, by the site and the host's controller.

use std::collections::{BTreeMap, BTreeSet};

use bridge_model::compile::Learned;
use bridge_model::topology::{GatewayBridge, LinkKey, RedundancyMode, Topology, VlanSet, VniSet};
use bridge_model::types::{Name, VlanId, Vni};

/// VLANs by the name of a peer or gateway.
pub(super) type ByName = BTreeMap<Name, VlanSet>;

/// One gateway bridge on which the host has a trunk.
#[derive(Debug, Default)]
pub(super) struct Segment {
    pub(super) is_mlag: bool,
    /// The linked VLANs that the host's trunks allow.
    pub(super) carried: VlanSet,
    /// The other hosts with a trunk on the segment.
    pub(super) siblings: BTreeSet<Name>,
    /// The VLANs that lead to each far peer: an external VTEP, or a host that is no sibling. Siblings may be on the
    /// same side of a cut, so they prove nothing.
    pub(super) far: ByName,
    /// The VLANs that lead to each sibling's own ports, and to nothing else.
    pub(super) near: ByName,
    /// The VLANs whose bridge has nothing but its link.
    pub(super) bare: VlanSet,
    /// The VLANs by the number of VTEPs that the controller names for them.
    pub(super) by_learned: BTreeMap<u32, VlanSet>,
}

impl Segment {
    /// The segments of `host`, by gateway bridge.
    pub(super) fn all(site: &Topology, learned: &Learned, host: &Name) -> BTreeMap<Name, Self> {
        let gateways = site.gateway_bridges.values();
        let segment = |gateway: &GatewayBridge| {
            Some((gateway.name.clone(), Self::new(site, learned, host, gateway)?))
        };
        gateways.filter_map(segment).collect()
    }

    fn new(
        site: &Topology,
        learned: &Learned,
        host: &Name,
        gateway: &GatewayBridge,
    ) -> Option<Self> {
        let mut carriers = carriers(site, &gateway.name);
        let carried = carriers.remove(host)?.intersection(&site.linked_vids(&gateway.name));
        let mut segment = Self {
            is_mlag: gateway.mode == RedundancyMode::Mlag,
            siblings: carriers.into_keys().collect(),
            carried,
            ..Self::default()
        };
        let mut links = BTreeMap::<&Name, Vec<VlanId>>::new();
        for link in site.links_of(&gateway.name).filter(|it| segment.carried.contains(it.key.vid)) {
            links.entry(&link.bridge).or_default().push(link.key.vid);
        }
        segment.add_vteps(site, learned, &links);
        let (attached, local) = segment.add_hosts(site, host, &links);
        let leading_far = union(segment.far.values());
        for vids in segment.near.values_mut() {
            *vids = vids.difference(&leading_far).difference(&local);
        }
        if !gateway.transits() {
            segment.bare = segment.carried.difference(&leading_far).difference(&attached);
        }
        Some(segment)
    }

    fn add_vteps(&mut self, site: &Topology, learned: &Learned, links: &Links<'_>) {
        let named = |bridges: &[Name]| -> VlanSet {
            bridges.iter().filter_map(|bridge| links.get(bridge)).flatten().copied().collect()
        };
        let vni = |bridge: &Name| site.bridges.get(bridge)?.vni;
        let by_vni: Vec<(Vni, &Vec<VlanId>)> =
            links.iter().filter_map(|(bridge, vids)| Some((vni(bridge)?, vids))).collect();
        // Most tunnels have the same `vnis`, so each different set costs one pass over the VLANs.
        let mut selected: Vec<(&VniSet, VlanSet)> = Vec::new();
        for tunnel in site.tunnels.values().filter(|tunnel| tunnel.admin.is_up()) {
            let mut vids = named(&tunnel.bridges);
            if let Some((_, known)) = selected.iter().find(|(vnis, _)| **vnis == tunnel.vnis) {
                vids.add(known);
            } else {
                let chosen = by_vni.iter().filter(|(vni, _)| tunnel.vnis.contains(*vni));
                let chosen: VlanSet = chosen.flat_map(|(_, vids)| *vids).copied().collect();
                vids.add(&chosen);
                selected.push((&tunnel.vnis, chosen));
            }
            self.far.insert(tunnel.name.clone(), vids);
        }
        let mut counts = vec![0_u32; usize::from(VlanId::MAX) + 1];
        for tunnel in learned.tunnels.values() {
            let vids = named(&tunnel.bridges);
            vids.iter().for_each(|vid| counts[usize::from(vid.get())] += 1);
            self.far.insert(tunnel.name.clone(), vids);
        }
        self.far.retain(|_, vids| !vids.is_empty());
        for vid in self.carried.iter() {
            self.by_learned.entry(counts[usize::from(vid.get())]).or_default().insert(vid);
        }
    }

    /// Adds the hosts with an access port or another VLAN in the same bridge. Returns the VLANs whose bridge has such a
    /// port or VLAN anywhere, and those for which `host` has one.
    fn add_hosts(&mut self, site: &Topology, host: &Name, links: &Links<'_>) -> (VlanSet, VlanSet) {
        let (index, mut segments) = (site.index(), BTreeMap::new());
        let (mut attached, mut local) = (VlanSet::default(), VlanSet::default());
        for (bridge, vids) in links {
            let mut hosts: BTreeSet<Name> = index.port_hosts(bridge).cloned().collect();
            let has_other_link = index.links_of_bridge(bridge).nth(1).is_some();
            for LinkKey { gateway_bridge, vid, .. } in
                index.links_of_bridge(bridge).filter(|_| has_other_link)
            {
                let all = segments
                    .entry(gateway_bridge)
                    .or_insert_with(|| carriers(site, gateway_bridge));
                let carrying = all.iter().filter(|(_, vids)| vids.contains(*vid));
                hosts.extend(carrying.map(|(name, _)| name.clone()));
            }
            if has_other_link || index.ports_of_bridge(bridge).next().is_some() {
                attached.extend(vids.iter().copied());
            }
            if hosts.remove(host) {
                local.extend(vids.iter().copied());
            }
            let has_vni = site.bridges.get(*bridge).is_some_and(|one| one.vni.is_some());
            for peer in hosts.into_iter().filter(|_| has_vni) {
                let side =
                    if self.siblings.contains(&peer) { &mut self.near } else { &mut self.far };
                side.entry(peer).or_default().extend(vids.iter().copied());
            }
        }
        (attached, local)
    }

    /// The VLANs for which the controller names fewer than `count` VTEPs.
    pub(super) fn with_fewer_learned(&self, count: u32) -> VlanSet {
        union(self.by_learned.range(..count).map(|(_, vids)| vids))
    }
}

/// The VIDs that lead into each bridge.
type Links<'a> = BTreeMap<&'a Name, Vec<VlanId>>;

/// The VIDs that each host's trunks allow on a gateway bridge.
fn carriers(site: &Topology, gateway: &Name) -> ByName {
    let (index, mut carriers) = (site.index(), ByName::new());
    let trunks = index.trunks_of_gateway(gateway).filter_map(|name| site.trunks.get(name));
    for trunk in trunks.filter(|trunk| trunk.admin.is_up()) {
        for link in site.links_of_trunk(trunk) {
            carriers.entry(link.host.clone()).or_default().add(&site.carried_vids(trunk));
        }
    }
    carriers
}

pub(super) fn union<'a>(sets: impl IntoIterator<Item = &'a VlanSet>) -> VlanSet {
    let mut all = VlanSet::default();
    sets.into_iter().for_each(|vids| all.add(vids));
    all
}
