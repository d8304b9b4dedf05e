//! State of this host's tunnel peers, combined from the tables and the protocols.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use bridge_model::compile::{BridgePortRoute, PathTable, PeerTable, Tables};
use bridge_model::reach::{NextHop, Reach, Sign, Signs};
use bridge_model::topology::{Kind, ObjectRef, Topology};
use bridge_model::types::{Name, PeerId, UnderlayId};
use fwd::counters::{Owner, PortSlot};
use wire::bfd::State;

use crate::state::protocols::ProtocolView;
use crate::state::{Observed, Shared, SiteView};

/// The API's coarse form of a peer's [`Sign`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerState {
    /// Nothing speaks against the peer.
    Up,
    /// BFD or a router reports the peer as unreachable, or its tunnel is set down.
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

/// Whether `peer` is a tunnel with `admin: down`.
pub fn is_admin_down(topology: &Topology, peer: &Name) -> bool {
    topology.tunnels.get(peer).is_some_and(|tunnel| !tunnel.admin.is_up())
}

/// Gathers what the tables and the underlay's protocols show of `peer`.
fn signs(site: &SiteView, seen: &ProtocolView, peer: &PeerTable) -> Signs {
    let next_hop = |path: &PathTable| {
        let neighbor = seen.neighbor(path.link, path.next_hop);
        let is_silent = neighbor.is_some_and(|one| one.is_silent);
        match (is_silent, path.next_hop == peer.remote) {
            (true, true) => NextHop::SilentPeer,
            (true, false) => NextHop::SilentRouter,
            _ if neighbor.is_none_or(|one| one.mac.is_none()) => NextHop::Unresolved,
            (false, true) => NextHop::Peer,
            (false, false) => NextHop::Router,
        }
    };
    let view = seen.peer(&peer.name);
    let bfd = if site.view.peers_down.contains(&peer.name) {
        Reach::NotReached
    } else if view.and_then(|view| view.bfd).is_some_and(|session| session.state == State::Up) {
        Reach::Reached
    } else {
        Reach::Unknown
    };
    Signs {
        is_admin_down: is_admin_down(&site.topology, &peer.name),
        next_hop: peer.paths.iter().map(next_hop).max(),
        bfd,
        echo: view.map_or_default(|view| view.echo),
        ..Signs::default()
    }
}

/// Returns the sign of `peer` on the underlay alone, without the controller and the counters.
pub fn underlay_sign(site: &SiteView, seen: &ProtocolView, peer: &PeerTable) -> Sign {
    signs(site, seen, peer).strongest()
}

/// Returns the sign of each peer. `senders` are the peers whose tunnel packets have just arrived.
pub fn all_signs(
    shared: &Shared,
    site: &SiteView,
    seen: &ProtocolView,
    senders: &BTreeSet<Name>,
) -> BTreeMap<Name, Sign> {
    let is_down = shared.fabric.is_down.load(Ordering::Relaxed);
    let sign = |peer: &PeerTable| {
        let is_controller_down = is_down && site.view.fabric.tunnels.contains_key(&peer.name);
        let has_traffic = senders.contains(&peer.name);
        Signs { is_controller_down, has_traffic, ..signs(site, seen, peer) }.strongest()
    };
    site.tables.underlay.peers.iter().map(|peer| (peer.name.clone(), sign(peer))).collect()
}

/// Returns the peers from which the workers have just taken tunnel packets.
pub fn senders(site: &SiteView, observed: &Observed) -> BTreeSet<Name> {
    let sender = |(index, owner): (usize, &Owner)| {
        let (Owner::Port(port), Some(slot)) = (owner, PortSlot::from_index(index)) else {
            return None;
        };
        let peer = port.peer()?;
        let rate = observed.window.per_second(|reading| reading.total.port(slot).rx.frames);
        (rate > 0.0).then(|| peer.parse().ok())?
    };
    site.slots.owners().iter().enumerate().filter_map(sender).collect()
}

/// Returns the state of `peer`.
pub fn state(site: &SiteView, seen: &ProtocolView, peer: &PeerTable) -> PeerState {
    match underlay_sign(site, seen, peer) {
        Sign::NoRoute => PeerState::NoRoute,
        Sign::AdminDown | Sign::ControllerDown | Sign::BfdDown | Sign::Unreachable => {
            PeerState::Down
        }
        Sign::RouterSilent | Sign::Silent | Sign::Untested => PeerState::Unresolved,
        Sign::NoPing | Sign::Traffic | Sign::Ping | Sign::Neighbor | Sign::Bfd => PeerState::Up,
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
