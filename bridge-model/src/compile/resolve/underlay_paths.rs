//! Finds this host's underlay links, its tunnel peers and the paths to them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use crate::compile::input::{HostView, covering};
use crate::compile::numbering::Numbering;
use crate::compile::output::{Encapsulation, Note, PathTable, PeerTable};
use crate::topology::{
    Host, IpFamily, Kind, Lag, ObjectRef, Route, SendsTo, Topology, Tunnel, TunnelKind, TunnelZone,
    UdpChecksum, UnderlayLink,
};
use crate::types::{InterfaceId, MacAddr, Name, PeerId, PortId, SharedMap, UnderlayId};

/// An underlay link whose interface exists, or at least one member of whose LAG does.
#[derive(Debug)]
pub(crate) struct LocalLink<'a> {
    pub(crate) link: &'a UnderlayLink,
    /// The port that counts the link's packets.
    pub(crate) port: Name,
    /// The egress interface. For a LAG, the first member represents all of them.
    pub(crate) interface: InterfaceId,
    /// The ingress interfaces.
    pub(crate) interfaces: Vec<InterfaceId>,
    pub(crate) lag: Option<&'a Lag>,
    pub(crate) mac: MacAddr,
    /// The smallest MTU of the interfaces, in bytes.
    pub(crate) mtu: u16,
    has_carrier: bool,
    pub(crate) kernel: Option<InterfaceId>,
}

/// The far end of a tunnel of this host.
#[derive(Debug, PartialEq)]
pub(crate) struct LocalPeer {
    /// The port that counts the peer's frames.
    pub(crate) port: Name,
    /// The peer's table, with the port ID not yet filled in.
    pub(crate) table: PeerTable,
}

/// All tunnel peers of this host. Successive compiles share this value until a peer changes.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    /// The peers, indexed by [`PeerId`].
    pub(crate) list: Vec<LocalPeer>,
    ids: BTreeMap<Name, PeerId>,
    /// The hosts that share this host's anycast address, and so may relay frames of any bridge.
    pub(crate) siblings: Vec<Name>,
    /// The remote address of each peer's port.
    bindings: SharedMap<Name, String>,
    /// The peers without a path, sorted by name.
    unrouted: Vec<PeerId>,
}

impl Peers {
    fn new(mut found: BTreeMap<&Name, LocalPeer>, numbering: &mut Numbering) -> Self {
        let order = numbering.assign_peers(found.keys().copied().collect());
        let list: Vec<LocalPeer> = order.iter().filter_map(|name| found.remove(name)).collect();
        let ids: BTreeMap<Name, PeerId> =
            order.iter().cloned().zip((0..=u16::MAX).map(PeerId)).collect();
        let bindings =
            list.iter().map(|peer| (peer.port.clone(), peer.table.remote.to_string())).collect();
        let unrouted =
            ids.values().copied().filter(|id| list[id.index()].table.paths.is_empty()).collect();
        let siblings = list.iter().filter(|peer| peer.table.is_sibling);
        let siblings = siblings.map(|peer| peer.table.name.clone()).collect();
        Self { list, ids, siblings, bindings, unrouted }
    }

    /// The peers whose ID or table differs in `other`, or that exist in only one of the two.
    pub(crate) fn changed<'p>(&'p self, other: &'p Self) -> impl Iterator<Item = &'p Name> {
        let count =
            if std::ptr::eq(self, other) { 0 } else { self.list.len().max(other.list.len()) };
        let pairs = (0..count).map(|at| [self.list.get(at), other.list.get(at)]);
        pairs
            .filter(|[ours, theirs]| ours != theirs)
            .flatten()
            .flatten()
            .map(|peer| &peer.table.name)
    }
}

/// This host's underlay links, tunnel zones and tunnel peers.
#[derive(Debug, Default)]
pub(crate) struct Underlay<'a> {
    host: Option<&'a Host>,
    /// The underlay links in site order, indexed by [`UnderlayId`].
    pub(crate) links: Vec<LocalLink<'a>>,
    pub(crate) peers: Arc<Peers>,
    /// The zones that this host is in.
    pub(crate) zones: Vec<&'a TunnelZone>,
    /// Interfaces that underlay links name but the node file lacks.
    missing: BTreeSet<&'a Name>,
    /// The same for members of a LAG whose other members carry the link, each with its LAG.
    missing_members: BTreeSet<(&'a Name, &'a Name)>,
    /// Links whose tap to the kernel is missing from the node file.
    without_kernel: Vec<(&'a UnderlayLink, &'a Name)>,
}

impl<'a> Underlay<'a> {
    /// Resolves this host's underlay links. Reuses the `known` peers if given, and otherwise finds the peers and
    /// assigns their IDs.
    pub(crate) fn new(
        topology: &'a Topology,
        view: &'a HostView,
        known: Option<Arc<Peers>>,
        numbering: &mut Numbering,
    ) -> Self {
        let Some(host) = topology.hosts.get(&view.host) else { return Self::default() };
        let mut underlay = Self { host: Some(host), ..Self::default() };
        for link in &host.underlay {
            underlay.add_link(topology, view, link);
        }
        let index = topology.index();
        underlay.zones =
            index.zones_of_host(&host.name).map(|zone| &topology.tunnel_zones[zone]).collect();
        if let Some(peers) = known {
            return Self { peers, ..underlay };
        }
        let mut peers = BTreeMap::new();
        for zone in &underlay.zones {
            for peer in zone.hosts.iter().filter_map(|name| topology.hosts.get(name)) {
                if peer.name == host.name {
                    continue;
                }
                if let Some((local, remote)) = vtep_pair(host, peer, zone.family) {
                    let mut found = underlay.peer(view, zone, &peer.name, None, (local, remote));
                    found.table.is_sibling =
                        host.anycast_vtep.is_some() && host.anycast_vtep == peer.anycast_vtep;
                    peers.entry(&peer.name).or_insert(found);
                }
            }
            for tunnel in index.tunnels_of_zone(&zone.name).map(|name| &topology.tunnels[name]) {
                if let Some(local) = host.vtep.get(IpFamily::of(&tunnel.remote)) {
                    let ends = (local, tunnel.remote);
                    let found = underlay.peer(view, zone, &tunnel.name, Some(tunnel), ends);
                    peers.entry(&tunnel.name).or_insert(found);
                }
            }
        }
        underlay.peers = Arc::new(Peers::new(peers, numbering));
        underlay
    }

    fn add_link(&mut self, topology: &'a Topology, view: &'a HostView, link: &'a UnderlayLink) {
        let (mut interfaces, mut missing) = (Vec::new(), Vec::new());
        for name in topology.interfaces_of_link(link) {
            match view.interface_id(name) {
                Some(id) => interfaces.push(id),
                None => missing.push(name),
            }
        }
        let kernel = link.kernel.as_ref().and_then(|name| view.interface_id(name));
        let missing_kernel = link.kernel.as_ref().filter(|_| kernel.is_none());
        let found = interfaces.first().and_then(|id| Some((*id, view.interface(*id)?)));
        let Some((interface, first)) = found else {
            self.missing.extend(missing.into_iter().chain(missing_kernel));
            return;
        };
        self.missing_members.extend(missing.into_iter().map(|name| (link.attachment.name(), name)));
        self.without_kernel.extend(missing_kernel.map(|name| (link, name)));
        let lag = topology.lag_of_link(link);
        let views = interfaces.iter().filter_map(|id| view.interface(*id));
        let mtu = views.map(|one| one.mtu).min().unwrap_or_default();
        self.links.push(LocalLink {
            link,
            port: link.port_name(),
            interface,
            interfaces,
            lag,
            mac: lag.map_or(first.mac, |lag| view.lag_mac(&lag.name)),
            mtu,
            has_carrier: view.is_up(&link.attachment),
            kernel,
        });
    }

    fn peer(
        &self,
        view: &HostView,
        zone: &'a TunnelZone,
        name: &'a Name,
        tunnel: Option<&'a Tunnel>,
        (local, remote): (IpAddr, IpAddr),
    ) -> LocalPeer {
        let anycast = self.host.and_then(|host| host.anycast_vtep);
        let (sends_to, local) = match (tunnel.map(|tunnel| tunnel.sends_to), anycast) {
            (Some(SendsTo::Anycast), Some(shared)) if shared.is_ipv4() == remote.is_ipv4() => {
                (SendsTo::Anycast, shared)
            }
            (Some(SendsTo::All), _) => (SendsTo::All, local),
            _ => (SendsTo::One, local),
        };
        let paths = self.paths(view, remote);
        let links = paths.iter().filter_map(|path| self.links.get(path.link.index()));
        let smallest = links.map(|link| link.mtu).min();
        let probed = view.path_mtus.get(name).copied().unwrap_or(u16::MAX);
        let table = PeerTable {
            name: name.clone(),
            is_host: tunnel.is_none(),
            is_sibling: false,
            is_admin_down: tunnel.is_some_and(|tunnel| !tunnel.admin.is_up()),
            sends_to,
            port: PortId::default(),
            local,
            remote,
            encapsulation: encapsulation(zone, remote),
            dscp: zone.dscp,
            ecn: zone.ecn,
            ttl: zone.ttl,
            fragmentation: zone.fragmentation,
            mtu: smallest.map_or(0, |mtu| mtu.min(probed)),
            paths,
            bfd: tunnel.map_or(zone.bfd, |tunnel| tunnel.bfd),
        };
        LocalPeer { port: Name::of_peer(name), table }
    }

    /// The paths to an address. An on-link address needs no router. Otherwise the most specific route with an on-link
    /// next hop wins, static before learned. Links without carrier are ignored.
    fn paths(&self, view: &HostView, to: IpAddr) -> Vec<PathTable> {
        if let Some(link) = self.link_to(to) {
            return vec![PathTable { link, next_hop: to }];
        }
        let routes = self.host.map_or(&[][..], |host| &host.routes);
        let mut routes: Vec<&Route> =
            routes.iter().filter(|route| route.to.contains(&to)).collect();
        routes.sort_by_key(|route| std::cmp::Reverse(route.to.prefix_len()));
        let paths = |route: &&Route| {
            let mut paths: Vec<PathTable> = Vec::new();
            for &next_hop in &route.via {
                let path = self.link_to(next_hop).map(|link| PathTable { link, next_hop });
                paths.extend(path.filter(|path| !paths.contains(path)));
            }
            paths.truncate(Route::MAX_NEXT_HOPS);
            paths
        };
        let configured = routes.iter().map(|route| (route.to, paths(route)));
        let learned = covering(&view.fabric.routes, to).map(|(prefix, hops)| {
            let paths = hops.iter().filter_map(|hop| {
                let (link, _) =
                    self.links_where(|on| on.has_carrier && on.link.label() == hop.link).next()?;
                Some(PathTable { link, next_hop: hop.address })
            });
            (*prefix, paths.take(Route::MAX_NEXT_HOPS).collect())
        });
        let usable = configured.chain(learned).filter(|(_, paths)| !paths.is_empty());
        let best = usable.min_by_key(|(prefix, _)| std::cmp::Reverse(prefix.prefix_len()));
        best.map_or_default(|(_, paths)| paths)
    }

    /// The link with carrier whose subnet contains `address`. If several do, the longest prefix wins, then the first
    /// link in site order.
    fn link_to(&self, address: IpAddr) -> Option<UnderlayId> {
        let numbered = self.links.iter().zip((0..).map(UnderlayId));
        let prefixes = numbered.filter(|(link, _)| link.has_carrier).flat_map(|(link, id)| {
            let holding = link.link.addresses.iter().filter(|prefix| prefix.contains(&address));
            holding.map(move |prefix| (std::cmp::Reverse(prefix.prefix_len()), id))
        });
        prefixes.min().map(|(_, id)| id)
    }

    /// Maps the port of each link and peer to its binding, so that a peer whose address changes loses its learned MACs.
    pub(crate) fn bindings(&self) -> SharedMap<Name, String> {
        let links = self
            .links
            .iter()
            .map(|link| (link.port.clone(), link.link.attachment.name().to_string()));
        let mut bindings = self.peers.bindings.clone();
        bindings.extend(links);
        bindings
    }

    /// This host, if it has an underlay link or a VTEP.
    pub(crate) fn joined_host(&self) -> Option<&'a Host> {
        self.host.filter(|host| !(host.underlay.is_empty() && host.vtep.is_empty()))
    }

    /// The untagged link on an interface.
    pub(crate) fn untagged_on(&self, on: InterfaceId) -> Option<UnderlayId> {
        self.links_on(on).find(|(_, link)| link.link.vlan.is_none()).map(|(id, _)| id)
    }

    /// The links on an interface or its LAG, with their IDs.
    pub(crate) fn links_on(
        &self,
        on: InterfaceId,
    ) -> impl Iterator<Item = (UnderlayId, &LocalLink<'a>)> {
        self.links_where(move |link| link.interfaces.contains(&on))
    }

    /// The link for which `interface` is the tap to the kernel.
    pub(crate) fn kernel_of(&self, interface: InterfaceId) -> Option<UnderlayId> {
        self.links_where(|link| link.kernel == Some(interface)).next().map(|(id, _)| id)
    }

    fn links_where(
        &self,
        matches: impl Fn(&LocalLink<'a>) -> bool,
    ) -> impl Iterator<Item = (UnderlayId, &LocalLink<'a>)> {
        let numbered = (0..).map(UnderlayId).zip(&self.links);
        numbered.filter(move |(_, link)| matches(link))
    }

    /// Looks up a peer by the name of its host or tunnel object.
    pub(crate) fn peer_id(&self, name: &Name) -> Option<PeerId> {
        self.peers.ids.get(name).copied()
    }

    pub(crate) fn notes(&self, notes: &mut Vec<Note>) {
        let Some(host) = self.host else { return };
        for interface in &self.missing {
            let (host, interface) = (host.name.clone(), (*interface).clone());
            notes.push(Note::UnderlayWaiting { host, interface });
        }
        for &(lag, interface) in &self.missing_members {
            let (port, interface) = (ObjectRef::new(Kind::Lag, lag), interface.clone());
            notes.push(Note::Waiting { port, interface });
        }
        for (link, interface) in &self.without_kernel {
            let (host, link) = (host.name.clone(), link.label());
            notes.push(Note::KernelMissing { host, link, interface: (*interface).clone() });
        }
        if host.underlay.is_empty() {
            let zones = self.zones.iter().map(|zone| zone.name.clone());
            notes.extend(zones.map(|zone| Note::NoUnderlay { host: host.name.clone(), zone }));
            return;
        }
        for peer in self.peers.unrouted.iter().map(|id| &self.peers.list[id.index()]) {
            let (peer, remote) = (peer.object(), peer.table.remote);
            notes.push(Note::NoRoute { peer, remote, host: host.name.clone() });
        }
    }
}

impl LocalPeer {
    /// The largest inner layer 3 packet, in bytes, or `None` if the peer has no path.
    pub(crate) fn inner_mtu(&self) -> Option<u16> {
        let table = &self.table;
        (!table.paths.is_empty()).then(|| table.max_frame().saturating_sub(ETHERNET_HEADER_LEN))
    }

    fn object(&self) -> ObjectRef {
        let kind = if self.table.is_host { Kind::Host } else { Kind::Tunnel };
        ObjectRef::new(kind, &self.table.name)
    }
}

/// The encapsulation for an endpoint of a zone.
fn encapsulation(zone: &TunnelZone, remote: IpAddr) -> Encapsulation {
    match zone.kind {
        TunnelKind::Gre => Encapsulation::Gre,
        TunnelKind::Vxlan => Encapsulation::Vxlan {
            port: zone.udp_port,
            checksum: match zone.udp_checksum {
                UdpChecksum::Auto => remote.is_ipv6(),
                UdpChecksum::Zero => false,
                UdpChecksum::Computed => true,
            },
            accept_zero: zone.udp_checksum == UdpChecksum::Zero,
        },
    }
}

/// Length of an Ethernet header, in bytes.
const ETHERNET_HEADER_LEN: u16 = 14;

/// The local and remote VTEP addresses that two hosts of a zone use to reach each other.
fn vtep_pair(here: &Host, there: &Host, family: Option<IpFamily>) -> Option<(IpAddr, IpAddr)> {
    let families = family.map_or(vec![IpFamily::V4, IpFamily::V6], |family| vec![family]);
    families.into_iter().find_map(|f| Some((here.vtep.get(f)?, there.vtep.get(f)?)))
}
