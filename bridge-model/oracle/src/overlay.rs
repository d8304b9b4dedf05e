//! Topology queries about tunnels: the peers, the paths to them, and their bridges. Nothing is precomputed.

use std::cmp::Reverse;
use std::net::IpAddr;

use bridge_model::compile::BridgePortKey;
use bridge_model::topology::{
    Bridge, Host, IpFamily, LinkKey, Route, Tunnel, TunnelKind, TunnelZone, UdpChecksum,
    UnderlayLink,
};
use bridge_model::types::{InterfaceId, MacAddr, Name};
use wire::ethernet::HEADER_LEN;
use wire::ip::{IPV4_HEADER_LEN, IPV6_HEADER_LEN, UDP_HEADER_LEN};
use wire::tunnel::{GRE_HEADER_LEN, VXLAN_HEADER_LEN};

use super::site::Site;

/// The far end of a tunnel: another host of a zone, or an external VTEP.
#[derive(Clone, Copy, Debug)]
pub(super) struct Peer<'a> {
    /// The name of the host or tunnel.
    pub(super) name: &'a Name,
    /// The zone, which defines the encapsulation.
    pub(super) zone: &'a TunnelZone,
    /// The local tunnel address.
    pub(super) local: IpAddr,
    /// The remote tunnel address.
    pub(super) remote: IpAddr,
    /// The tunnel object, for an external VTEP.
    tunnel: Option<&'a Tunnel>,
    /// The link of a flood group, if this peer represents one.
    pub(super) group_link: Option<Underlay<'a>>,
}

impl Peer<'_> {
    /// Returns the peer's bridge port.
    pub(super) fn bridge_port(&self) -> BridgePortKey {
        BridgePortKey::Peer(Name::of_peer(self.name))
    }

    /// Whether the peer is a host of this site.
    pub(super) fn is_host(&self) -> bool {
        self.tunnel.is_none()
    }

    /// Whether the peer has a BFD session.
    pub(super) fn has_bfd(&self) -> bool {
        self.tunnel.map_or(self.zone.bfd, |tunnel| tunnel.bfd).is_some()
    }

    /// Whether the outer UDP checksum is computed.
    pub(super) fn computes_checksum(&self) -> bool {
        match self.zone.udp_checksum {
            UdpChecksum::Auto => self.remote.is_ipv6(),
            UdpChecksum::Zero => false,
            UdpChecksum::Computed => true,
        }
    }

    /// Bytes of all headers from the outer IP header to the inner frame.
    pub(super) fn overhead(&self) -> usize {
        let ip = if self.remote.is_ipv4() { IPV4_HEADER_LEN } else { IPV6_HEADER_LEN };
        ip + match self.zone.kind {
            TunnelKind::Vxlan => UDP_HEADER_LEN + VXLAN_HEADER_LEN,
            TunnelKind::Gre => GRE_HEADER_LEN,
        }
    }
}

/// An underlay link whose interface exists.
#[derive(Clone, Copy, Debug)]
pub(super) struct Underlay<'a> {
    pub(super) link: &'a UnderlayLink,
    /// The egress interface. For a LAG, its first member.
    pub(super) interface: InterfaceId,
    pub(super) mac: MacAddr,
    /// The smallest MTU of the link's interfaces.
    pub(super) mtu: u16,
    /// The kernel interface that gets all other traffic, if it exists.
    pub(super) kernel: Option<InterfaceId>,
}

/// One path to a peer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Path<'a> {
    pub(super) link: Underlay<'a>,
    pub(super) next_hop: IpAddr,
}

impl Site {
    fn host(&self) -> Option<&Host> {
        self.topology.hosts.get(&self.view.host)
    }

    /// The peers of this host: the other hosts of its zones, and the tunnels of these zones.
    pub(super) fn peers(&self) -> Vec<Peer<'_>> {
        let Some(here) = self.host() else { return Vec::new() };
        let mut peers = Vec::new();
        for zone in self.topology.tunnel_zones.values().filter(|z| z.hosts.contains(&here.name)) {
            let others = zone.hosts.iter().filter(|name| **name != here.name);
            for there in others.filter_map(|name| self.topology.hosts.get(name)) {
                let both = |family| Some((here.vtep.get(family)?, there.vtep.get(family)?));
                let addresses = match zone.family {
                    Some(family) => both(family),
                    None => both(IpFamily::V4).or_else(|| both(IpFamily::V6)),
                };
                if let Some((local, remote)) = addresses {
                    peers.push(Peer {
                        name: &there.name,
                        zone,
                        local,
                        remote,
                        tunnel: None,
                        group_link: None,
                    });
                }
            }
            for tunnel in self.topology.tunnels.values().filter(|t| t.zone == zone.name) {
                let remote = tunnel.remote;
                if let Some(local) = here.vtep.get(IpFamily::of(&remote)) {
                    let (name, tunnel) = (&tunnel.name, Some(tunnel));
                    peers.push(Peer { name, zone, local, remote, tunnel, group_link: None });
                }
            }
        }
        peers
    }

    /// Returns the peer through which a bridge port is reached: the peer itself, or a host that forwards the segment.
    pub(super) fn peer_at(&self, bridge_port: &BridgePortKey) -> Option<Peer<'_>> {
        match bridge_port {
            BridgePortKey::Peer(_) => {
                self.peers().into_iter().find(|peer| peer.bridge_port() == *bridge_port)
            }
            BridgePortKey::Segment { gateway_bridge, vid, inner_vid } => {
                let (gateway_bridge, vid, inner_vid) = (gateway_bridge.clone(), *vid, *inner_vid);
                let key = LinkKey { gateway_bridge, vid, inner_vid };
                if !self.trunk_bridge_ports(&key).is_empty() {
                    return None;
                }
                let sharing = self.topology.hosts.keys().filter(|host| self.shares(host, &key));
                let mut hosts = self.receivers(&key).into_iter().chain(sharing);
                let peers = self.peers();
                let is_match = |peer: &&Peer<'_>, host| peer.is_host() && peer.name == host;
                let find =
                    |host| peers.iter().find(|peer| is_match(peer, host) && !self.is_down(peer));
                hosts.find_map(find).copied()
            }
            BridgePortKey::Access(_) | BridgePortKey::Trunk { .. } | BridgePortKey::Standby(..) => {
                None
            }
        }
    }

    /// Whether the peer is out of reach.
    pub(super) fn is_down(&self, peer: &Peer<'_>) -> bool {
        self.view.peers_down.contains(peer.name) || peer.tunnel.is_some_and(|it| !it.admin.is_up())
    }

    /// The underlay links of this host.
    pub(super) fn underlay(&self) -> Vec<Underlay<'_>> {
        let links = self.host().map_or(&[][..], |host| &host.underlay);
        links
            .iter()
            .filter_map(|link| {
                let interfaces = self.interfaces_of(link);
                let interface = *interfaces.first()?;
                let mac = match link.attachment.lag() {
                    Some(lag) => self.view.lag_mac(lag),
                    None => self.view.interface(interface)?.mac,
                };
                let mtu = interfaces.into_iter().map(|id| self.mtu(id)).min()?;
                let kernel = link.kernel.as_ref().and_then(|name| self.view.interface_id(name));
                Some(Underlay { link, interface, mac, mtu, kernel })
            })
            .collect()
    }

    /// The underlay links whose frames arrive on an interface.
    pub(super) fn underlay_on(&self, interface: InterfaceId) -> Vec<Underlay<'_>> {
        let mut links = self.underlay();
        links.retain(|link| self.interfaces_of(link.link).contains(&interface));
        links
    }

    /// The interfaces of an underlay link that exist.
    fn interfaces_of(&self, link: &UnderlayLink) -> Vec<InterfaceId> {
        let names = self.topology.interfaces_of_link(link);
        names.filter_map(|name| self.view.interface_id(name)).collect()
    }

    /// The MTU of an interface, or 0 if it does not exist.
    pub(super) fn mtu(&self, interface: InterfaceId) -> u16 {
        self.view.interface(interface).map_or(0, |view| view.mtu)
    }

    /// Whether an underlay address belongs to this host, as a link address or a VTEP address.
    pub(super) fn is_local_address(&self, address: IpAddr) -> bool {
        let is_vtep = self.host().is_some_and(|host| host.vtep.addresses().any(|a| a == address));
        is_vtep
            || self.underlay().iter().any(|u| u.link.addresses.iter().any(|a| a.addr() == address))
    }

    /// Whether VXLAN is expected on this UDP port.
    pub(super) fn expects_vxlan(&self, port: u16) -> bool {
        self.topology.tunnel_zones.values().any(|zone| {
            zone.kind == TunnelKind::Vxlan
                && zone.udp_port == port
                && zone.hosts.contains(&self.view.host)
        })
    }

    /// Returns the ECMP paths to an address. An on-link address needs no router; otherwise the most specific route with
    /// an on-link next hop wins. Links without carrier are ignored.
    pub(super) fn paths(&self, to: IpAddr) -> Vec<Path<'_>> {
        if let Some(link) = self.link_towards(to) {
            return vec![Path { link, next_hop: to }];
        }
        let routes = self.host().map_or(&[][..], |host| &host.routes);
        let mut routes: Vec<&Route> = routes.iter().filter(|r| r.to.contains(&to)).collect();
        routes.sort_by_key(|route| Reverse(route.to.prefix_len()));
        for route in routes {
            let path = |&next_hop: &IpAddr| {
                let link = self.link_towards(next_hop)?;
                Some(Path { link, next_hop })
            };
            let paths: Vec<Path<'_>> = route.via.iter().filter_map(path).collect();
            if !paths.is_empty() {
                return paths;
            }
        }
        Vec::new()
    }

    /// Returns the link with carrier that an address is on: the one with the longest prefix, and the first on a tie.
    fn link_towards(&self, address: IpAddr) -> Option<Underlay<'_>> {
        let mut best: Option<(u8, Underlay<'_>)> = None;
        for link in
            self.underlay().into_iter().filter(|link| self.view.is_up(&link.link.attachment))
        {
            for prefix in link.link.addresses.iter().filter(|prefix| prefix.contains(&address)) {
                if best.is_none_or(|(longest, _)| prefix.prefix_len() > longest) {
                    best = Some((prefix.prefix_len(), link));
                }
            }
        }
        best.map(|(_, link)| link)
    }

    /// The longest inner frame that every path to a peer takes, in bytes; `None` without a path.
    pub(super) fn max_frame(&self, peer: &Peer<'_>) -> Option<usize> {
        Some(self.path_mtu(peer)?.saturating_sub(peer.overhead()))
    }

    /// Returns the path MTU to a peer for outer IP packets, in bytes; `None` without a path.
    pub(super) fn path_mtu(&self, peer: &Peer<'_>) -> Option<usize> {
        if let Some(link) = peer.group_link {
            return Some(link.mtu.into());
        }
        let paths = self.paths(peer.remote);
        let mtu = paths.iter().map(|path| path.link.mtu).min()?;
        let probed = self.view.path_mtus.get(peer.name).copied().unwrap_or(u16::MAX);
        Some(usize::from(mtu.min(probed)))
    }

    /// Returns the peers that take part in a bridge. There are none if the bridge is down, has no VNI, or is not
    /// present on this host.
    pub(super) fn peers_in(&self, bridge: &Bridge) -> Vec<Peer<'_>> {
        if !bridge.admin.is_up() || bridge.vni.is_none() || !self.is_here(&bridge.name) {
            return Vec::new();
        }
        let takes_part = |peer: &Peer<'_>| match peer.tunnel {
            Some(tunnel) => tunnel.carries(bridge),
            None => self.has_exit(peer.name, &bridge.name),
        };
        let peers = self.peers().into_iter();
        peers.filter(|peer| !self.is_down(peer) && takes_part(peer)).collect()
    }

    /// Whether a host can deliver at least the unicast frames of a bridge, through an access port or a trunk for which
    /// it is the DF (rules F5 and F8).
    fn has_exit(&self, host: &Name, bridge: &Name) -> bool {
        let by_access = self.topology.access_ports.values().any(|port| {
            let is_there = port.binding.as_ref().is_some_and(|binding| binding.host == *host);
            port.bridge == *bridge && port.admin.is_up() && is_there
        });
        by_access
            || self.links_to(bridge).any(|link| {
                self.receivers(&link.key).contains(&host) || self.shares(host, &link.key)
            })
    }

    /// Whether a bridge is present on this host: it has an access port here, or a local trunk carries one of its VIDs.
    /// The port or trunk need not be up.
    pub(super) fn is_here(&self, bridge: &Name) -> bool {
        let topology = &self.topology;
        let by_access = topology
            .access_ports
            .values()
            .any(|port| port.bridge == *bridge && self.local(port.binding.as_ref()).is_some());
        by_access
            || self.links_to(bridge).any(|link| {
                topology.trunks.values().any(|trunk| {
                    trunk.gateway_bridge == link.key.gateway_bridge
                        && self.carries(trunk, link.key.vid)
                        && self.link_here(trunk).is_some()
                })
            })
    }

    /// The largest layer 3 packet that every tunnel of a bridge takes, in bytes.
    pub(super) fn tunnel_mtu(&self, bridge: &Bridge) -> Option<usize> {
        let peers = self.peers_in(bridge);
        let longest = peers.iter().filter_map(|peer| self.max_frame(peer)).min();
        longest.map(|len| len.saturating_sub(HEADER_LEN))
    }
}
