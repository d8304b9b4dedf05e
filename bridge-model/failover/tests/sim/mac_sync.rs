//! A model of MAC sync for the end hosts that move. True time stands in for the versions of the real protocol.

use bridge_model::compile::BridgePortRoute;
use bridge_model::types::{BridgePortId, Fid};
use failover::Host;

use crate::data_plane::DataPlane;
use crate::site::{self, HOSTS, TRUNK};
use crate::workers::{Image, Workers};
use crate::world::World;

/// Where a host says that a MAC is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    AccessPort,
    Trunk,
    Vtep(usize),
}

/// What a host knows about an entry of its MAC table.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Version {
    /// When some host learned the MAC at one of its [places](Place).
    at: u64,
    /// The host that has shared the entry, unless a frame has moved it since.
    sharer: Option<usize>,
    /// Whether a frame from another host has moved the entry since.
    has_moved: bool,
}

impl Image {
    /// The place that a bridge port stands for; `None` if it leads to another host.
    fn place(&self, fid: Fid, port: BridgePortId) -> Option<Place> {
        match self.route(fid, port) {
            BridgePortRoute::Port { interface, .. } if interface >= TRUNK => Some(Place::Trunk),
            BridgePortRoute::Port { .. } => Some(Place::AccessPort),
            BridgePortRoute::Tunnel { peer, .. } => {
                let peer = &self.tables.underlay.peers[peer.index()];
                (!peer.is_host).then(|| Place::Vtep(site::index_of(&peer.name)))
            }
            BridgePortRoute::Retired => None,
        }
    }
}

impl Workers {
    /// Learns a MAC from a frame.
    pub(crate) fn learn(&mut self, now: u64, image: &Image, key: (Fid, u8), port: BridgePortId) {
        if image.place(key.0, port).is_some() {
            self.learn_here(now, key, port);
        } else if self.macs.insert(key, port) != Some(port) {
            let moved = |old: &mut Version| (old.sharer, old.has_moved) = (None, true);
            self.versions.entry(key).and_modify(moved);
        }
    }

    /// Learns a MAC that this host is to share.
    pub(crate) fn learn_here(&mut self, now: u64, key: (Fid, u8), port: BridgePortId) {
        self.macs.insert(key, port);
        self.versions.insert(key, Version { at: now, ..Version::default() });
    }
}

impl DataPlane {
    /// What this host shares about a MAC, with its version.
    fn shared(&self, vlan: usize, mac: u8) -> Option<(u64, Place)> {
        let key = (self.published.fids[vlan]?, mac);
        let place = self.published.place(key.0, *self.workers.macs.get(&key)?)?;
        // A new forwarder also shares the MACs of its segment that it has only learned from the old one's frames.
        // As in the real protocol, they then outrank the version that it knew.
        let version = self.workers.versions.get(&key).copied().unwrap_or_default();
        Some((version.at + u64::from(version.has_moved), place))
    }

    /// The version of what this host shares about a MAC.
    pub(crate) fn shared_at(&self, vlan: usize, mac: u8) -> Option<u64> {
        Some(self.shared(vlan, mac)?.0)
    }

    /// Whether the entry of a MAC is from another host.
    pub(crate) fn is_shared_here(&self, vlan: usize, mac: u8) -> bool {
        let version =
            self.published.fids[vlan].and_then(|fid| self.workers.versions.get(&(fid, mac)));
        version.is_some_and(|version| version.sharer.is_some())
    }

    pub(crate) fn has_fenced(&self, host: usize) -> bool {
        let mut fenced = self.view.leases.iter().flat_map(|leases| &leases.fenced);
        fenced.any(|one| site::index_of(one) == host)
    }

    /// Applies what each host that this one reaches shares about a MAC.
    fn apply_shared(&mut self, vlan: usize, mac: u8, shared: &[(usize, Option<(u64, Place)>)]) {
        let Some(fid) = self.published.fids[vlan] else { return };
        let (image, key) = (&self.published, (fid, mac));
        let needs_segment = Host { topology: &self.topology, view: &self.view }
            .needs_segment(&"gw".parse().unwrap());
        let Workers { macs, versions, .. } = &mut self.workers;
        // An entry on a segment or behind a VTEP outlives its withdrawal.
        let sharer = versions.get(&key).and_then(|version| version.sharer);
        let is_withdrawn = shared.iter().any(|&(host, it)| {
            Some(host) == sharer
                && it.is_none()
                && macs.get(&key).copied() == image.port_to(fid, host)
        });
        let is_gone = |port: &BridgePortId| image.numbering.locate(fid, *port).is_none();
        if is_withdrawn || macs.get(&key).is_none_or(is_gone) {
            macs.remove(&key);
            versions.remove(&key);
        }
        let all = shared.iter().filter_map(|(host, it)| Some((*host, (*it)?)));
        let Some((host, (at, place))) = all.max_by_key(|(_, (at, _))| *at) else { return };
        // A server that was put behind its gateway for lack of a segment moves there once the tables have one.
        let is_provisional = place == Place::Trunk
            && sharer == Some(host)
            && macs.get(&key).copied() == image.port_to(fid, host);
        if !is_provisional && versions.get(&key).is_some_and(|known| known.at >= at) {
            return;
        }
        let own_trunk = || site::trunk_on(site::index_of(&self.view.host), TRUNK);
        let port = match place {
            Place::AccessPort => image.port_to(fid, host),
            Place::Trunk if image.trunk_port(vlan, &own_trunk()).is_some() => None,
            Place::Trunk if needs_segment => image.segment_port(vlan),
            Place::Trunk => image.segment_port(vlan).or_else(|| image.port_to(fid, host)),
            Place::Vtep(vtep) => image.port_to(fid, vtep),
        };
        macs.remove(&key);
        macs.extend(port.map(|port| (key, port)));
        versions.insert(key, Version { at, sharer: Some(host), has_moved: false });
    }
}

impl World {
    pub(crate) fn takes_macs_from(&self, host: usize, other: usize) -> bool {
        self.data_plane(host)
            .is_some_and(|plane| self.connects(host, other) && !plane.has_fenced(other))
    }

    /// Has each host learn where the hosts that it reaches know a MAC.
    pub(crate) fn sync_mac(&mut self, vlan: usize, mac: u8) {
        let all: [_; HOSTS] = std::array::from_fn(|host| {
            let is_gateway = self.plan.layout.gateways().contains(&host);
            let shared = self.data_plane(host)?.shared(vlan, mac);
            shared.filter(|(_, place)| is_gateway || *place == Place::AccessPort)
        });
        for host in 0..HOSTS {
            let is_heard = |other: &usize| *other != host && self.takes_macs_from(host, *other);
            let shared: Vec<_> = (0..HOSTS).filter(is_heard).map(|one| (one, all[one])).collect();
            let Some(plane) = self.data_plane_mut(host) else { continue };
            plane.apply_shared(vlan, mac, &shared);
            plane.remember(vlan, mac);
        }
    }

    /// Has a host forget a MAC whose access port has gone.
    pub(crate) fn remove_port(&mut self, host: usize, vlan: usize, mac: u8) {
        let Some(plane) = self.data_plane_mut(host) else { return };
        if plane.shared(vlan, mac).is_some_and(|(_, place)| place == Place::AccessPort) {
            plane.workers.macs.retain(|(_, known), _| *known != mac);
        }
    }
}
