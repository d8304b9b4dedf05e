//! Where each VLAN leads beyond its gateway, judged by the site and its history.

use std::collections::{BTreeMap, BTreeSet};

use bridge_model::replicated::{Object, Replicated};
use bridge_model::topology::{
    Bridge, GatewayBridge, Index, Kind, ObjectRef, Topology, TunnelZone, VlanLink, VlanSet,
};
use bridge_model::types::{Name, Revision, VlanId, Vni};

/// What a VLAN's bridge leads to. Of the links that share an outer VID, the greatest counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum FarSide {
    /// Nothing, and it never had a tunnel.
    Nowhere,
    /// Nothing, since a change took its last external VTEP away.
    Lost,
    /// Only access ports, other VLANs or other trunks.
    #[default]
    Inside,
    /// External VTEPs, whose set-up Sluice cannot see.
    External,
}

/// The VLANs of one gateway bridge, by their far side.
pub(super) type FarSides = BTreeMap<FarSide, VlanSet>;

/// Sorts the `vids` of a gateway bridge by their far side.
pub(super) fn of_gateway(state: &Replicated, gateway: &GatewayBridge, vids: &VlanSet) -> FarSides {
    let (site, index) = (&*state.topology, &*state.topology.index());
    let trunks = index.trunks_of_gateway(&gateway.name).map(|name| &site.trunks[name]);
    let hosts =
        trunks.flat_map(|trunk| site.links_of_trunk(trunk)).map(|link| &link.host).collect();
    let survey = Survey { site, index, hosts };
    let zones = site.tunnel_zones.values().filter(|zone| survey.has_gateway(zone));
    let zones: Vec<_> = zones.collect();
    let mut losses = None;
    let mut far_side = |link: &VlanLink, bridge: &Bridge| {
        if zones.iter().any(|zone| survey.has_vteps(zone, bridge)) {
            return FarSide::External;
        }
        let name = &bridge.name;
        let has_port = index.ports_of_bridge(name).next().is_some();
        if gateway.transits() || has_port || index.links_of_bridge(name).nth(1).is_some() {
            return FarSide::Inside;
        }
        let lost = losses.get_or_insert_with(|| survey.losses(state)).get(name);
        let linked = || state.stamps.get(&ObjectRef::new(Kind::VlanLink, &link.key));
        let is_lost = lost.is_some_and(|lost| linked().is_some_and(|it| it.created < *lost));
        if is_lost { FarSide::Lost } else { FarSide::Nowhere }
    };
    let mut best = BTreeMap::<VlanId, FarSide>::new();
    for link in site.links_of(&gateway.name).filter(|link| vids.contains(link.key.vid)) {
        if let Some(bridge) = site.bridges.get(&link.bridge) {
            let known = best.entry(link.key.vid).or_insert(FarSide::Nowhere);
            *known = far_side(link, bridge).max(*known);
        }
    }
    let mut all = FarSides::new();
    for (vid, far_side) in best {
        all.entry(far_side).or_default().insert(vid);
    }
    all
}

/// The overlay as the hosts of one gateway bridge have it.
struct Survey<'a> {
    site: &'a Topology,
    index: &'a Index,
    hosts: BTreeSet<&'a Name>,
}

impl<'a> Survey<'a> {
    fn has_gateway(&self, zone: &TunnelZone) -> bool {
        zone.hosts.iter().any(|host| self.hosts.contains(host))
    }

    fn has_vteps(&self, zone: &TunnelZone, bridge: &Bridge) -> bool {
        let mut tunnels = self.index.tunnels_of_bridge(&bridge.name);
        zone.control_plane.can_carry(bridge.vni.is_some())
            || tunnels.any(|name| self.site.tunnels[name].zone == zone.name)
    }

    /// For each bridge that had an external VTEP, the newest revision in the history that may have taken it away.
    fn losses(&self, state: &'a Replicated) -> BTreeMap<&'a Name, Revision> {
        let (site, mut losses) = (self.site, BTreeMap::new());
        for record in state.history.records() {
            for (vni, bridge) in record.objects.released_vnis() {
                if self.index.tunnels_of_vni(*vni).next().is_some() {
                    losses.insert(bridge, record.revision);
                }
            }
            let mut add = |bridge: &Bridge| {
                let name = site.bridges.get(&bridge.name).map(|bridge| &bridge.name);
                losses.extend(name.map(|name| (name, record.revision)));
            };
            let changes = record.objects.of_kinds(&[Kind::Tunnel, Kind::TunnelZone]);
            for before in changes.filter_map(|change| change.before) {
                match before.bare() {
                    Object::Tunnel(tunnel) => site.bridges_of_tunnel(tunnel).for_each(&mut add),
                    Object::TunnelZone(zone) if self.has_gateway(zone) => {
                        let bridges = site.bridges.values();
                        bridges.filter(|bridge| self.has_vteps(zone, bridge)).for_each(&mut add);
                    }
                    _ => {}
                }
            }
        }
        losses
    }
}

/// The VNIs that no bridge has any more, each with the last bridge that had it. Empty if the site has no tunnel.
pub(super) fn former_vnis(state: &Replicated) -> BTreeMap<Vni, Name> {
    let (index, mut former) = (state.topology.index(), BTreeMap::new());
    if state.topology.tunnels.is_empty() {
        return former;
    }
    for (vni, name) in state.history.records().flat_map(|record| record.objects.released_vnis()) {
        if index.bridges_with_vni(*vni).next().is_none() {
            former.insert(*vni, name.clone());
        }
    }
    former
}
