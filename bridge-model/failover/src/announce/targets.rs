//! Selects the MACs that this host can vouch for in a VLAN link, and the bridge ports to announce them on.

use std::collections::{BTreeMap, BTreeSet};

use bridge_model::compile::{BridgePortKey, BridgePortRoute, Domain};
use bridge_model::topology::{LinkKey, VlanLink};
use bridge_model::types::{BridgePortId, Fid, IndividualMac, Name};

use super::queue::{Receiver, Target};
use super::{MacSide, Site, hosts};

/// The source of this host's knowledge of a MAC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// The MAC table has the MAC on this bridge port.
    Port(BridgePortId),
    /// Only the [recent MACs](super::RecentMacs) have it.
    Recent(MacSide),
    /// The store had it on this bridge port before a restart. It may have moved since, so it is never announced.
    Restored(BridgePortId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KnownMac {
    pub mac: IndividualMac,
    pub place: Place,
}

impl KnownMac {
    pub(super) const fn port(&self) -> Option<BridgePortId> {
        match self.place {
            Place::Port(port) => Some(port),
            Place::Recent(_) | Place::Restored(_) => None,
        }
    }

    /// Returns the bridge port behind which the end host probably is.
    pub(super) const fn likely_port(&self) -> Option<BridgePortId> {
        match self.place {
            Place::Port(port) | Place::Restored(port) => Some(port),
            Place::Recent(_) => None,
        }
    }
}

/// The MACs of each learning domain, the most recently active first.
pub type KnownMacs = BTreeMap<Fid, Vec<KnownMac>>;

/// The bridge ports of one VLAN link's bridge, by their part in announcements.
pub(super) struct LinkPorts<'a> {
    site: Site<'a>,
    pub(super) link: &'a VlanLink,
    pub(super) fid: Fid,
    domain: Domain,
    /// This host's trunks into the VLAN. While they are down, the segment is reached through another host, which would
    /// mistake the announced MACs for VMs of this one.
    pub(super) trunks: Vec<Target>,
    segment: Option<BridgePortId>,
    /// The bridge ports into the bridge's other VLANs.
    other_vlans: BTreeSet<BridgePortId>,
    /// The tunnels to the segment's gateways without an access port in the bridge. A MAC behind one is in the VLAN.
    bare_gateways: Vec<Target>,
}

impl<'a> LinkPorts<'a> {
    pub(super) fn new(site: Site<'a>, link: &'a VlanLink, fid: Fid) -> Self {
        let (domain, index) = (Domain::Bridge(link.bridge.clone()), site.topology.index());
        let segment = site.numbering.bridge_port_id(&domain, &BridgePortKey::segment(&link.key));
        let mut ports = Self {
            site,
            link,
            fid,
            domain,
            trunks: Vec::new(),
            segment,
            other_vlans: BTreeSet::new(),
            bare_gateways: Vec::new(),
        };
        let trunks = ports.ways_into(&link.key).into_iter().filter_map(|(id, route)| match route {
            BridgePortRoute::Port { port, .. } => Some((id, Receiver::Trunk(port))),
            BridgePortRoute::Tunnel { .. } | BridgePortRoute::Retired => None,
        });
        ports.trunks = trunks.collect::<BTreeMap<_, _>>().into_iter().collect();
        let others = index.links_of_bridge(&link.bridge).filter(|key| **key != link.key);
        ports.other_vlans = others.flat_map(|key| ports.ways_into(key)).map(|(id, _)| id).collect();
        ports.bare_gateways =
            ports.gateways(|host| index.ports_at(&link.bridge, host).next().is_none());
        ports
    }

    /// Returns the bridge ports into a link's VLAN. One that has just been taken over uses its standby entries.
    fn ways_into(&self, key: &LinkKey) -> Vec<(BridgePortId, BridgePortRoute)> {
        let Site { topology, tables, .. } = self.site;
        let compiled = BridgePortKey::trunks_of(topology, key).chain([BridgePortKey::segment(key)]);
        let standby =
            tables.fids.get(self.fid.index()).into_iter().flat_map(|table| &table.standby);
        let standby =
            standby.filter(|one| one.link == *key).map(|one| (one.id, one.replacement.route));
        compiled.filter_map(|port_key| self.route_of(&port_key)).chain(standby).collect()
    }

    fn route_of(&self, port_key: &BridgePortKey) -> Option<(BridgePortId, BridgePortRoute)> {
        let id = self.site.numbering.bridge_port_id(&self.domain, port_key)?;
        let table = self.site.tables.fids.get(self.fid.index())?;
        Some((id, table.bridge_ports.get(id.index())?.route))
    }

    /// Returns the bridge's tunnels to these peers.
    pub(super) fn tunnels<'n>(&self, peers: impl IntoIterator<Item = &'n Name>) -> Vec<Target> {
        let tunnel = |name| match self.route_of(&BridgePortKey::Peer(Name::of_peer(name)))? {
            (id, BridgePortRoute::Tunnel { peer, .. }) => Some((id, Receiver::Peer(peer))),
            _ => None,
        };
        peers.into_iter().filter_map(tunnel).collect::<BTreeMap<_, _>>().into_iter().collect()
    }

    /// Returns the tunnels to the bridge's external VTEPs that satisfy `test`. They learn the DF only from frames.
    pub(super) fn vteps(&self, test: impl Fn(&Name) -> bool) -> Vec<Target> {
        let index = self.site.topology.index();
        self.tunnels(index.tunnels_of_bridge(&self.link.bridge).filter(|name| test(name)))
    }

    /// Returns the tunnels to the segment's other gateways that satisfy `test`.
    pub(super) fn gateways(&self, test: impl Fn(&Name) -> bool) -> Vec<Target> {
        let hosts = hosts(self.site.topology, &self.link.key.gateway_bridge);
        self.tunnels(hosts.filter(|name| test(name)))
    }

    /// Whether the switch reaches a MAC through the forwarder: it is in the overlay, or in another linked VLAN.
    pub(super) fn is_outside(&self, known: &KnownMac) -> bool {
        match known.place {
            Place::Port(port) => {
                let is_overlay =
                    self.site.numbering.locate(self.fid, port).is_some_and(|at| at.vid.is_none());
                is_overlay && self.bare_gateways.iter().all(|(id, _)| *id != port)
                    || self.other_vlans.contains(&port)
            }
            Place::Recent(side) => side.is_overlay(),
            Place::Restored(_) => false,
        }
    }

    /// Whether a MAC is behind this host's trunk into the VLAN.
    pub(super) fn is_behind_trunk(&self, known: &KnownMac) -> bool {
        match known.place {
            // Under spanning tree a takeover leaves the servers on the segment, until the tables are compiled.
            Place::Port(port) => {
                !self.trunks.is_empty() && self.segment == Some(port)
                    || self.trunks.iter().any(|(id, _)| *id == port)
            }
            Place::Recent(side) => {
                let (index, vid) = (self.site.topology.index(), self.link.key.vid);
                // A recent MAC does not name its gateway bridge.
                let alike = index.links_of_bridge(&self.link.bridge).filter(|key| key.vid == vid);
                side == MacSide::Vlan(vid) && !self.trunks.is_empty() && alike.count() == 1
            }
            Place::Restored(_) => false,
        }
    }

    /// Whether a MAC is behind an access port of this host.
    pub(super) fn is_own_vm(&self, known: &KnownMac) -> bool {
        let location = known.port().and_then(|port| self.site.numbering.locate(self.fid, port));
        location.is_some_and(|at| self.site.topology.access_ports.contains_key(&at.port))
    }
}
