//! Flood groups: one copy to a multicast group of the underlay in place of one to each external VTEP
//! (forwarding rules G1 to G5).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::local::Local;
use super::{MemberRoute, PathTable, PeerTable, Tables, UnderlayTable};
use crate::topology::Bridge;
use crate::types::{MemberId, Name, PeerId, SharedMap, UnderlayId, Vni};

/// The flood groups of one host; empty on a host without.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FloodGroups {
    /// The group of each bridge, in the form of a peer: `remote` is the group, the one path is the link
    /// that it is joined on, and `port` is that of the link.
    pub by_vni: SharedMap<Vni, PeerTable>,
    /// Those groups, each with its link.
    pub joined: BTreeSet<(UnderlayId, IpAddr)>,
    /// The VTEP addresses of all hosts of the site. What they send to a group is not for hosts.
    pub hosts: BTreeSet<IpAddr>,
}

/// The group that a learning domain floods to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FloodGroup {
    /// Its key in [`FloodGroups::by_vni`].
    pub vni: Vni,
    /// The bridge floods unknown unicast to its tunnels.
    pub takes_unknown_unicast: bool,
}

/// A bridge, and the external VTEPs that get its floods by its group.
struct Listeners<'a> {
    bridge: &'a Bridge,
    peers: BTreeSet<PeerId>,
}

/// Adds the groups to finished tables, and takes the VTEPs that listen to them out of the flood lists.
pub(super) fn add(local: &Local<'_>, tables: &mut Tables) {
    let mut bridges: BTreeMap<&Name, Listeners<'_>> = BTreeMap::new();
    for (peer, id) in local.underlay.peers.iter().zip((0..).map(PeerId)) {
        let Some(tunnel) = peer.tunnel else { continue };
        for bridge in local.topology.flooded_by_group(tunnel) {
            let new = || Listeners { bridge, peers: BTreeSet::new() };
            bridges.entry(&bridge.name).or_insert_with(new).peers.insert(id);
        }
    }
    let mut groups = FloodGroups::default();
    for (vni, group) in bridges.values().filter_map(|one| group_of(&tables.underlay, one)) {
        groups.joined.extend(group.paths.iter().map(|path| (path.link, group.remote)));
        groups.by_vni.insert(vni, group);
    }
    if groups.by_vni.is_empty() {
        return;
    }
    groups.hosts = local.topology.hosts.values().flat_map(|host| host.vtep.addresses()).collect();
    for index in 0..tables.fids.len() {
        let fid = &mut tables.fids[index];
        if fid.is_transit {
            continue;
        }
        let Some(listeners) = fid.owner.as_ref().and_then(|owner| bridges.get(owner)) else {
            continue;
        };
        let takes_unknown_unicast = listeners.bridge.mac_policy.flood_unknown_unicast;
        let vni = listeners.bridge.vni.filter(|vni| groups.by_vni.contains_key(vni));
        fid.flood_group = vni.map(|vni| FloodGroup { vni, takes_unknown_unicast });
        let listens = |member: &MemberId| match fid.members.get(member.index()).map(|m| m.route) {
            Some(MemberRoute::Tunnel { peer, .. }) => listeners.peers.contains(&peer),
            _ => false,
        };
        if fid.flood_group.is_some() {
            fid.flood.retain(|member| !listens(member));
        }
    }
    tables.underlay.groups = groups;
}

/// The group of a bridge that is up on this host, if a path leads to one of its VTEPs. It uses one link
/// only: a host that joined on two would get every flood twice.
fn group_of(underlay: &UnderlayTable, listeners: &Listeners<'_>) -> Option<(Vni, PeerTable)> {
    let (vni, address) = listeners.bridge.vni.zip(listeners.bridge.flood_group)?;
    underlay.vnis.get(&vni).filter(|bridge| bridge.is_up)?;
    let peers = listeners.peers.iter().filter_map(|peer| underlay.peers.get(peer.index()));
    let paths = peers.flat_map(|peer| peer.paths.iter().map(move |path| (path.link, peer)));
    let (link, peer) = paths.min_by_key(|(link, _)| *link)?;
    let table = underlay.links.get(link.index())?;
    let group = PeerTable {
        name: Name::of_group(address),
        port: table.port,
        remote: address,
        paths: vec![PathTable { link, next_hop: address }],
        mtu: table.mtu,
        bfd: None,
        ..peer.clone()
    };
    Some((vni, group))
}
