//! Rules G1 to G5: floods by a multicast group of the underlay.

use std::cmp::Reverse;
use std::net::IpAddr;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{BridgePortKey, Domain};
use bridge_model::topology::{Bridge, TunnelKind};
use wire::ip::{Datagram, PROTOCOL_UDP, Packet};
use wire::tunnel::{self, Mark};

use super::classify::Arrival;
use super::outcome::{Copy, Exit, Refused};
use super::overlay::{Peer, Underlay};
use super::rewrite::Transit;
use super::site::Site;
use super::storm::Kind;
use super::tunnel::Outer;

/// The flood group of a bridge, as this host uses it.
#[derive(Clone, Debug)]
pub(super) struct Group<'a> {
    bridge: &'a Bridge,
    /// The group as a tunnel peer: a copy of one of its VTEPs, with the group's address as the remote address.
    pub(super) peer: Peer<'a>,
    /// The VTEPs that listen to the group.
    pub(super) listeners: Vec<BridgePortKey>,
    link: Underlay<'a>,
}

impl Underlay<'_> {
    fn is(&self, other: &Underlay<'_>) -> bool {
        self.link == other.link
    }
}

impl Site {
    /// G1 and G2: returns the flood group of a bridge, if this host uses it.
    fn group<'a>(&'a self, bridge: &'a Bridge) -> Option<Group<'a>> {
        let address = bridge.flood_group?;
        if !bridge.admin.is_up() || !self.is_here(&bridge.name) {
            return None;
        }
        let mut peers = self.peers();
        peers.retain(|peer| {
            let tunnel = self.topology.tunnels.get(peer.name).filter(|_| !peer.is_host());
            tunnel.is_some_and(|one| one.carries(bridge) && !one.ingress_replication)
                && peer.zone.kind == TunnelKind::Vxlan
                && peer.remote.is_ipv4() == address.is_ipv4()
        });
        let link = self.group_link(&peers)?;
        let mut peer = *peers.first()?;
        (peer.remote, peer.group_link) = (address, Some(link));
        Some(Group { bridge, peer, listeners: peers.iter().map(Peer::bridge_port).collect(), link })
    }

    /// G2: the first link with a path to a listener, or, if a listener's flows avoid it, the link that reaches the most.
    fn group_link(&self, listeners: &[Peer<'_>]) -> Option<Underlay<'_>> {
        let leads = |link: &Underlay<'_>, peer: &Peer<'_>| {
            self.paths(peer.remote).iter().any(|path| path.link.is(link))
        };
        let avoids = |link: &Underlay<'_>, peer: &Peer<'_>| {
            self.view.avoids(peer.name, &link.link.port_name())
        };
        let mut links = self.underlay();
        links.retain(|link| listeners.iter().any(|peer| leads(link, peer)));
        let first = *links.first()?;
        if !listeners.iter().any(|peer| leads(&first, peer) && avoids(&first, peer)) {
            return Some(first);
        }
        links.into_iter().min_by_key(|link| {
            Reverse(
                listeners.iter().filter(|peer| leads(link, peer) && !avoids(link, peer)).count(),
            )
        })
    }

    /// The group that the floods of a learning domain go to.
    pub(super) fn group_of(&self, domain: &Domain) -> Option<Group<'_>> {
        let (Domain::Bridge(name) | Domain::Transparent(name)) = domain else { return None };
        self.group(self.bridge(name)?)
    }

    /// Returns the flood group that gets a copy of this flooded frame. Split horizon (F6) and unknown unicast blocking
    /// (M3) apply to a group as they do to its VTEPs.
    pub(super) fn group_for(&self, arrival: &Arrival, kind: Kind) -> Option<Group<'_>> {
        let group = self.group_of(&arrival.domain).filter(|_| !arrival.is_tunnelled())?;
        let is_refused =
            matches!(kind, Kind::UnknownUnicast) && !group.bridge.mac_policy.flood_unknown_unicast;
        (!is_refused).then_some(group)
    }

    /// G3: builds the single multicast copy for all listening VTEPs. If it is dropped, the drop is counted for the
    /// underlay link.
    pub(super) fn to_group(
        &self,
        group: &Group<'_>,
        transit: &Transit<'_>,
    ) -> Result<Copy, Refused> {
        let copy = self.encapsulate(group.bridge, &group.peer, Mark::NONE, transit);
        copy.map_err(|refused| Refused { exit: Exit::Interface(group.link.interface), ..refused })
    }

    /// G4 for a fragment, whose VNI is not visible: whether an external VTEP sent it to a joined group.
    pub(super) fn is_vtep_to_group(&self, link: &Underlay<'_>, from: IpAddr, to: IpAddr) -> bool {
        let mut groups = self.topology.bridges.values().filter_map(|bridge| self.group(bridge));
        groups.any(|group| group.peer.remote == to && group.link.is(link))
            && self.peers().iter().any(|peer| peer.remote == from && !peer.is_host())
    }

    /// G4 and G5: parses a packet to a group MAC as a tunnel packet, or returns why it is not for this host.
    pub(super) fn sent_to_group<'f>(
        &self,
        link: &Underlay<'_>,
        packet: Packet<'f>,
    ) -> Result<Outer<'f>, DropReason> {
        let is_udp = packet.destination.is_multicast() && packet.protocol == PROTOCOL_UDP;
        let datagram = Datagram::parse(packet.payload)
            .filter(|datagram| is_udp && self.expects_vxlan(datagram.destination))
            .ok_or(DropReason::NotForUs)?;
        let vni = tunnel::vxlan(datagram.payload).ok().and_then(|inner| inner.vni());
        let mut bridges = self.topology.bridges.values();
        let bridge = bridges.find(|bridge| vni.is_some() && bridge.vni == vni);
        let bridge = bridge.ok_or(DropReason::NotForUs)?;
        let Some(group) = self.group(bridge).filter(|one| one.peer.remote == packet.destination)
        else {
            let is_sender = |peer: &Peer<'_>| {
                !peer.is_host()
                    && peer.remote == packet.source
                    && peer.zone.kind == TunnelKind::Vxlan
                    && peer.zone.udp_port == datagram.destination
            };
            let is_missed = self.peers_in(bridge).iter().any(is_sender);
            return Err(if is_missed { DropReason::GroupUnknown } else { DropReason::NotForUs });
        };
        let mut hosts = self.topology.hosts.values().flat_map(|host| host.vtep.addresses());
        if !group.link.is(link) || hosts.any(|host| host == packet.source) {
            return Err(DropReason::NotForUs);
        }
        Ok(Outer { packet, datagram: Some(datagram) })
    }
}
