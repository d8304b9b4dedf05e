//! State of this host's tunnel peers, combined from the tables and the protocols.

use std::collections::BTreeSet;

use bridge_model::compile::{BridgePortRoute, HostView, PathTable, PeerTable, Tables};
use bridge_model::topology::{Kind, ObjectRef, Topology};
use bridge_model::types::{Name, PeerId, UnderlayId};

use crate::state::SiteView;
use crate::state::protocols::ProtocolView;

/// Whether frames are sent to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerState {
    /// Frames are sent to the peer.
    Up,
    /// BFD reports the peer as unreachable.
    Down,
    /// No next hop towards the peer answers ARP or ND.
    Unresolved,
    /// There is no route to the peer.
    NoRoute,
}

/// Returns the site object of a peer: a host or a tunnel.
pub fn object(topology: &Topology, name: &Name) -> ObjectRef {
    let kind = if topology.hosts.contains_key(name) { Kind::Host } else { Kind::Tunnel };
    ObjectRef::new(kind, name)
}

/// Returns the port name of an underlay link.
pub fn link_name(site: &SiteView, link: UnderlayId) -> Option<Name> {
    site.tables.link_name(site.tables.underlay.links.get(link.index())?).cloned()
}

/// Whether the MAC of the path's next hop is known.
pub fn is_resolved(seen: &ProtocolView, path: &PathTable) -> bool {
    seen.neighbor(path.link, path.next_hop).is_some_and(|neighbor| neighbor.mac.is_some())
}

/// Returns the state of `peer`.
pub fn state(view: &HostView, seen: &ProtocolView, peer: &PeerTable) -> PeerState {
    if peer.paths.is_empty() {
        PeerState::NoRoute
    } else if view.peers_down.contains(&peer.name) {
        PeerState::Down
    } else if peer.paths.iter().any(|path| is_resolved(seen, path)) {
        PeerState::Up
    } else {
        PeerState::Unresolved
    }
}

/// Returns the bridges that each peer shares with this host, indexed by [`PeerId`]. A peer that is down has none in the
/// tables.
pub fn bridges(tables: &Tables) -> Vec<BTreeSet<Name>> {
    let mut bridges = vec![BTreeSet::new(); tables.underlay.peers.len()];
    for fid in &tables.fids {
        let Some(owner) = &fid.owner else { continue };
        for bridge_port in &fid.bridge_ports {
            if let BridgePortRoute::Tunnel { peer: PeerId(index), .. } = bridge_port.route
                && let Some(set) = bridges.get_mut(usize::from(index))
                && !set.contains(owner)
            {
                set.insert(owner.clone());
            }
        }
    }
    bridges
}

/// Returns the effective MTU of a bridge: the largest layer 3 packet, in bytes, that all its tunnels carry. `None` if
/// it has no tunnels.
pub fn effective_mtu(site: &SiteView, bridge: &Name) -> Option<u16> {
    site.tables.fids.get(site.numbering.fid_of_bridge(bridge, None)?.index())?.tunnel_mtu
}
