//! Flood groups: one copy to an underlay multicast group instead of one to each external VTEP (forwarding rules G1 to
//! G5).

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::compile::output::{
    BridgePortRoute, FidTable, FloodGroup, FloodGroups, PathTable, PeerTable, UnderlayTable,
};
use crate::compile::resolve::Local;
use crate::topology::Bridge;
use crate::types::{BridgePortId, Name, PeerId, UnderlayId, Vni};

/// Adds the group of a bridge, and takes the VTEPs that listen to it out of the flood list.
pub(super) fn add(
    local: &Local<'_>,
    bridge: &Bridge,
    fid: &mut FidTable,
    underlay: &mut UnderlayTable,
) {
    if bridge.flood_group.is_none() {
        return;
    }
    let joins = |name: &&Name| local.topology.joins_group(&local.topology.tunnels[*name], bridge);
    let tunnels = local.index.tunnels_of_bridge(&bridge.name).filter(joins);
    let mut listeners: Vec<PeerId> =
        tunnels.filter_map(|name| local.underlay.peer_id(name)).collect();
    let Some((vni, group)) = group_of(local, underlay, bridge, &listeners) else { return };
    underlay.groups.by_vni.insert(vni, group);
    let takes_unknown_unicast = bridge.mac_policy.flood_unknown_unicast;
    fid.flood_group = Some(FloodGroup { vni, takes_unknown_unicast });
    listeners.sort_unstable();
    let listens = |bridge_port: &BridgePortId| match fid
        .bridge_ports
        .get(bridge_port.index())
        .map(|m| m.route)
    {
        Some(BridgePortRoute::Tunnel { peer, .. }) => listeners.binary_search(&peer).is_ok(),
        _ => false,
    };
    fid.flood.retain(|bridge_port| !listens(bridge_port));
}

/// Derives the joined groups and the host addresses from the groups of all bridges.
pub(crate) fn join(local: &Local<'_>, groups: &mut FloodGroups) {
    let all = groups.by_vni.values();
    groups.joined =
        all.flat_map(|group| group.paths.iter().map(|path| (path.link, group.remote))).collect();
    if groups.by_vni.is_empty() {
        groups.hosts.clear();
    } else if groups.hosts.is_empty() {
        groups.hosts =
            local.topology.hosts.values().flat_map(|host| host.vtep.addresses()).collect();
    }
}

/// The group of a bridge that is up on this host, if a path leads to one of its VTEPs. It uses one link
/// only: a host that joined on two would get every flood twice.
fn group_of(
    local: &Local<'_>,
    underlay: &UnderlayTable,
    bridge: &Bridge,
    listeners: &[PeerId],
) -> Option<(Vni, PeerTable)> {
    let (vni, address) = bridge.vni.zip(bridge.flood_group)?;
    underlay.vnis.get(&vni).filter(|bridge| bridge.is_up)?;
    let peers = listeners.iter().filter_map(|peer| underlay.peers.get(peer.index()));
    let paths = peers.flat_map(|peer| peer.paths.iter().map(move |path| (path.link, peer)));
    let (link, peer) = choose_link(local, paths)?;
    let table = underlay.links.get(link.index())?;
    let group = PeerTable {
        name: Name::of_group(address),
        is_admin_down: false,
        port: table.port,
        remote: address,
        paths: vec![PathTable { link, next_hop: address }],
        mtu: table.mtu,
        bfd: None,
        ..peer.clone()
    };
    Some((vni, group))
}

/// Rule G2: returns the first link with a path to a listener, and that listener. If the flows to a listener avoid the
/// link, the one that reaches the most listeners takes its place.
fn choose_link<'p>(
    local: &Local<'_>,
    paths: impl Iterator<Item = (UnderlayId, &'p PeerTable)>,
) -> Option<(UnderlayId, &'p PeerTable)> {
    let mut by_link: BTreeMap<UnderlayId, Vec<&PeerTable>> = BTreeMap::new();
    for (link, peer) in paths {
        by_link.entry(link).or_default().push(peer);
    }
    for peers in by_link.values_mut() {
        peers.dedup_by(|a, b| a.name == b.name);
    }
    let reached = |link: UnderlayId, peers: &[&PeerTable]| {
        let port = &local.underlay.links[link.index()].port;
        peers.iter().filter(|peer| !local.view.avoids(&peer.name, port)).count()
    };
    let first = by_link.first_key_value().filter(|(link, all)| reached(**link, all) == all.len());
    let best = || by_link.iter().min_by_key(|(link, all)| Reverse(reached(**link, all)));
    let (link, peers) = first.or_else(best)?;
    Some((*link, *peers.first()?))
}
