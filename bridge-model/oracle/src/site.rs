//! Topology queries about this host's ports and bridge ports. Nothing is precomputed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{BridgePortKey, Domain, HostView, Link};
use bridge_model::election;
use bridge_model::topology::{
    AccessPort, Binding, Bridge, GatewayBridge, LinkKey, RedundancyMode, StaticMac, StormControl,
    Topology, TrunkPort, VlanLink, VlanSet,
};
use bridge_model::types::{InterfaceId, MacAddr, Name, VlanId};

use super::overlay::Peer;

/// A topology as seen from one host.
#[derive(Clone, Debug)]
pub(super) struct Site {
    pub(super) topology: Topology,
    pub(super) view: HostView,
    /// The next hops on the underlay that are resolved.
    pub(super) neighbors: BTreeMap<IpAddr, MacAddr>,
}

/// The ports on one interface. At least one is present.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ports<'a> {
    pub(super) trunk: Option<&'a TrunkPort>,
    pub(super) access: Option<&'a AccessPort>,
    /// The interface has an underlay link.
    pub(super) underlay: bool,
    /// The interface is a member of a LAG that has an underlay link.
    pub(super) underlay_lag: bool,
}

/// The interface or peer address that a bridge port is bound to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum BoundTo {
    Interface(Binding),
    Peer(IpAddr),
}

impl Ports<'_> {
    pub(super) fn is_underlay_only(&self) -> bool {
        self.trunk.is_none() && self.access.is_none() && self.underlay
    }
}

impl Site {
    /// The ports on an interface that has carrier.
    pub(super) fn ports(&self, interface: InterfaceId) -> Result<Ports<'_>, DropReason> {
        let view = self.view.interface(interface).ok_or(DropReason::PortUnbound)?;
        let here = Binding { host: self.view.host.clone(), interface: view.name.clone() };
        let topology = &self.topology;
        let trunk = topology.trunk_on(&here);
        let links = self.underlay_on(interface);
        let underlay = !links.is_empty();
        let underlay_lag = links.iter().any(|link| link.link.attachment.lag().is_some());
        // LACP, not the carrier, decides whether a LAG member is used.
        let is_lag_member = underlay_lag || trunk.is_some_and(|trunk| trunk.binding().is_none());
        if view.link == Link::Down && !is_lag_member {
            return Err(DropReason::RxLinkDown);
        }
        let mut accesses = topology.access_ports.values();
        let access = accesses.find(|access| access.binding.as_ref() == Some(&here));
        let kernel = self.underlay().iter().any(|link| link.kernel == Some(interface));
        if trunk.is_none() && access.is_none() && !underlay && !kernel {
            return Err(DropReason::PortUnbound);
        }
        Ok(Ports { trunk, access, underlay, underlay_lag })
    }

    pub(super) fn bridge(&self, name: &Name) -> Option<&Bridge> {
        self.topology.bridges.get(name)
    }

    pub(super) fn gateway_of(&self, trunk: &TrunkPort) -> Option<&GatewayBridge> {
        self.topology.gateway_bridges.get(&trunk.gateway_bridge)
    }

    pub(super) fn trunk_is_up(&self, trunk: &TrunkPort) -> bool {
        trunk.admin.is_up() && self.gateway_of(trunk).is_some_and(|gateway| gateway.admin.is_up())
    }

    pub(super) fn access_is_up(&self, access: &AccessPort) -> bool {
        access.admin.is_up() && self.bridge(&access.bridge).is_some_and(|b| b.admin.is_up())
    }

    /// Returns the local interface of a binding, if it exists and has carrier.
    pub(super) fn interface_if_up(&self, binding: Option<&Binding>) -> Option<InterfaceId> {
        let id = self.local(binding)?;
        (self.view.interface(id)?.link == Link::Up).then_some(id)
    }

    /// Returns the local interface of a binding, if it exists.
    pub(super) fn local(&self, binding: Option<&Binding>) -> Option<InterfaceId> {
        let binding = binding.filter(|binding| binding.host == self.view.host)?;
        self.view.interface_id(&binding.interface)
    }

    pub(super) fn trunk_is_usable(&self, trunk: &TrunkPort) -> bool {
        self.trunk_is_up(trunk) && self.egress_interface(trunk).is_some()
    }

    /// Returns the local interface of a trunk, or its first local LAG member.
    pub(super) fn link_here(&self, trunk: &TrunkPort) -> Option<InterfaceId> {
        let mut links = self.topology.links_of_trunk(trunk).iter();
        links.find_map(|link| self.local(Some(link)))
    }

    /// Returns a trunk's egress interface, or `None` if the trunk cannot send. For a LAG, returns its first local
    /// member.
    pub(super) fn egress_interface(&self, trunk: &TrunkPort) -> Option<InterfaceId> {
        let is_leased = self.gateway_of(trunk).is_some_and(|one| one.mode == RedundancyMode::Lease);
        match self.topology.lag_of_trunk(trunk) {
            _ if is_leased && self.view.withdrawn_trunks.contains(&trunk.name) => None,
            None => self.interface_if_up(trunk.binding()),
            Some(lag) if self.view.lags_up.contains(&lag.name) => self.link_here(trunk),
            Some(_) => None,
        }
    }

    /// The hosts with a link of a trunk, each once.
    fn hosts_of<'a>(&'a self, trunk: &'a TrunkPort) -> impl Iterator<Item = &'a Name> {
        let links = self.topology.links_of_trunk(trunk).iter();
        links.map(|link| &link.host).collect::<BTreeSet<_>>().into_iter()
    }

    /// Whether a host has a member in an MLAG that carries the VLAN.
    pub(super) fn shares(&self, host: &Name, key: &LinkKey) -> bool {
        let gateway = self.topology.gateway_bridges.get(&key.gateway_bridge);
        let is_mlag = gateway.is_some_and(|gateway| gateway.mode == RedundancyMode::Mlag);
        is_mlag
            && self.topology.trunks.values().any(|trunk| {
                trunk.gateway_bridge == key.gateway_bridge
                    && self.trunk_is_up(trunk)
                    && self.carries(trunk, key.vid)
                    && self.hosts_of(trunk).any(|other| other == host)
            })
    }

    /// Whether `vid` is in the trunk's allowed list, which by default is every VID with a link and, where
    /// data transits, a native VLAN that leaves untagged.
    pub(super) fn carries(&self, trunk: &TrunkPort, vid: VlanId) -> bool {
        if let Some(allowed) = &trunk.allowed {
            return allowed.contains(vid);
        }
        let transits = self.gateway_of(trunk).is_some_and(GatewayBridge::transits);
        self.is_linked(&trunk.gateway_bridge, vid) || transits && trunk.untagged_vid() == Some(vid)
    }

    pub(super) fn is_linked(&self, gateway: &Name, vid: VlanId) -> bool {
        self.topology.links_of(gateway).any(|link| link.key.vid == vid)
    }

    /// The usable trunks of a gateway bridge that carry `vid`.
    pub(super) fn carriers(&self, gateway: &Name, vid: VlanId) -> Vec<&TrunkPort> {
        let trunks = self.topology.trunks.values();
        trunks
            .filter(|trunk| trunk.gateway_bridge == *gateway)
            .filter(|trunk| self.trunk_is_usable(trunk) && self.carries(trunk, vid))
            .collect()
    }

    /// Returns the designated forwarder (DF) of a link's VID (section 6). Without leases, hosts do not know each
    /// other's carrier state, so it is ignored. In mode `lease`, the DF is the host of the trunk elected among all that
    /// carry the VID. In mode `mlag`, it is elected among the hosts with links of such a trunk, and only flooding needs
    /// the DF role. In mode `stp-transparent`, one host is elected for all VIDs of the gateway bridge, since BPDUs do
    /// not pass between hosts; VIDs that its trunks do not carry are not forwarded.
    pub(super) fn df_host(&self, key: &LinkKey) -> Option<&Name> {
        if let Some(hosts) = self.assigned(key) {
            return hosts.first().copied();
        }
        let gateway = self.topology.gateway_bridges.get(&key.gateway_bridge)?;
        let of_gateway = self
            .topology
            .trunks
            .values()
            .filter(|trunk| trunk.gateway_bridge == gateway.name && self.trunk_is_up(trunk));
        let bound: Vec<(&Name, &TrunkPort)> = of_gateway
            .flat_map(|trunk| self.hosts_of(trunk).map(move |host| (host, trunk)))
            .collect();
        let mut carriers = bound.iter().filter(|(_, trunk)| self.carries(trunk, key.vid));
        match gateway.mode {
            RedundancyMode::Mlag => {
                let elected = carriers.max_by_key(|&&(host, trunk)| {
                    election::rank(key.vid, host, trunk.preferred.contains(key.vid))
                });
                elected.map(|(host, _)| *host)
            }
            RedundancyMode::StpTransparent => {
                let vlans_of = |host: &Name| {
                    let trunks = bound.iter().filter(|(on, _)| *on == host);
                    let mut vids = VlanSet::default();
                    trunks.for_each(|(_, trunk)| vids.add(&self.topology.carried_vids(trunk)));
                    vids.len()
                };
                let hosts = bound.iter().map(|(host, _)| (*host, vlans_of(host)));
                let elected = election::stp_forwarder(&gateway.name, hosts)?;
                carriers.map(|(host, _)| *host).find(|host| *host == elected)
            }
            RedundancyMode::Lease => {
                let elected = election::trunk(key.vid, carriers.clone().map(|(_, trunk)| *trunk))?;
                carriers.find(|(_, trunk)| trunk.name == *elected).map(|(host, _)| *host)
            }
        }
    }

    /// Returns the [`Self::carriers`] that forward the VID. Within the DF host, a second election picks among the
    /// usable trunks.
    pub(super) fn forwarders(&self, gateway: &GatewayBridge, key: &LinkKey) -> Vec<&TrunkPort> {
        let vid = key.vid;
        let carriers = self.carriers(&gateway.name, vid);
        if gateway.mode != RedundancyMode::Mlag && self.df_host(key) != Some(&self.view.host) {
            return Vec::new();
        }
        match gateway.mode {
            RedundancyMode::StpTransparent | RedundancyMode::Mlag => carriers,
            RedundancyMode::Lease => {
                let one = self.view.elect_trunk(vid, carriers.iter().copied()).cloned();
                carriers.into_iter().filter(|trunk| Some(&trunk.name) == one.as_ref()).collect()
            }
        }
    }

    pub(super) fn links_to<'a>(
        &'a self,
        bridge: &'a Name,
    ) -> impl Iterator<Item = &'a VlanLink> + 'a {
        self.topology.vlan_links.values().filter(move |link| link.bridge == *bridge)
    }

    /// The learning domain of a bridge.
    pub(super) fn domain_of(&self, bridge: &Name) -> Domain {
        match self.bridge(bridge) {
            Some(found) if found.transparent => Domain::Transparent(bridge.clone()),
            _ => Domain::Bridge(bridge.clone()),
        }
    }

    /// Every bridge port that a domain can send to at present.
    pub(super) fn bridge_ports(&self, domain: &Domain) -> Vec<BridgePortKey> {
        let mut bridge_ports = Vec::new();
        match domain {
            Domain::Bridge(name) | Domain::Transparent(name) => {
                if self.domain_of(name) != *domain {
                    return bridge_ports;
                }
                for access in self.topology.access_ports.values().filter(|p| p.bridge == *name) {
                    if self.access_is_up(access)
                        && self.interface_if_up(access.binding.as_ref()).is_some()
                    {
                        bridge_ports.push(BridgePortKey::Access(access.name.clone()));
                    }
                }
                if self.bridge(name).is_some_and(|bridge| bridge.admin.is_up()) {
                    for link in self.links_to(name) {
                        bridge_ports.extend(self.trunk_bridge_ports(&link.key));
                        let segment = BridgePortKey::segment(&link.key);
                        if self.is_remote_segment(name, &segment) {
                            bridge_ports.push(segment);
                        }
                    }
                }
                if let Some(bridge) = self.bridge(name) {
                    bridge_ports.extend(self.peers_in(bridge).iter().map(Peer::bridge_port));
                }
            }
            Domain::Transit(gateway, vid) => {
                if self.passes_through(gateway, *vid) {
                    let gateway_bridge = gateway.clone();
                    let key = LinkKey { gateway_bridge, vid: *vid, inner_vid: None };
                    let trunks = self.carriers(gateway, *vid).into_iter();
                    bridge_ports.extend(trunks.map(|trunk| self.trunk_bridge_port(trunk, &key)));
                }
            }
        }
        bridge_ports
    }

    /// Whether a link's VID is attached to its bridge on this host. With transit, while another host is the DF, it
    /// passes from trunk to trunk like an unlinked VID.
    pub(super) fn is_attached(&self, key: &LinkKey) -> bool {
        let gateway = self.topology.gateway_bridges.get(&key.gateway_bridge);
        !gateway.is_some_and(GatewayBridge::transits) || self.df_host(key) == Some(&self.view.host)
    }

    /// Whether a VID passes from trunk to trunk on this host and meets no bridge.
    pub(super) fn passes_through(&self, gateway: &Name, vid: VlanId) -> bool {
        let transits = self.topology.gateway_bridges.get(gateway);
        let mut links = self.topology.links_of(gateway).filter(|link| link.key.vid == vid);
        transits.is_some_and(GatewayBridge::transits)
            && !links.any(|link| self.is_attached(&link.key))
    }

    /// Returns the learning domain of a gateway bridge's VID or QinQ pair.
    pub(super) fn domain_behind(&self, key: &LinkKey) -> Domain {
        match self.topology.vlan_links.get(key).filter(|link| self.is_attached(&link.key)) {
            Some(link) => self.domain_of(&link.bridge),
            None => Domain::Transit(key.gateway_bridge.clone(), key.vid),
        }
    }

    /// The trunks that forward the frames of a link, as bridge ports.
    pub(super) fn trunk_bridge_ports(&self, key: &LinkKey) -> Vec<BridgePortKey> {
        let Some(gateway) = self.topology.gateway_bridges.get(&key.gateway_bridge) else {
            return Vec::new();
        };
        let forwarders = self.forwarders(gateway, key);
        forwarders.into_iter().map(|trunk| self.trunk_bridge_port(trunk, key)).collect()
    }

    /// Returns the bridge port for a VID of a trunk that forwards it.
    pub(super) fn trunk_bridge_port(&self, trunk: &TrunkPort, key: &LinkKey) -> BridgePortKey {
        if self.gateway_of(trunk).is_some_and(GatewayBridge::has_segments) {
            return BridgePortKey::segment(key);
        }
        BridgePortKey::Trunk { trunk: trunk.name.clone(), vid: key.vid, inner_vid: key.inner_vid }
    }

    /// Whether this host floods to a bridge port. It does not flood to a segment that another host forwards, since that
    /// host is a bridge port of its own. On an MLAG only the DF floods.
    pub(super) fn takes_floods(&self, bridge_port: &BridgePortKey) -> bool {
        let BridgePortKey::Segment { .. } = bridge_port else { return true };
        let Some(key) = self.link_key(bridge_port) else { return false };
        !self.trunk_bridge_ports(&key).is_empty() && self.df_host(&key) == Some(&self.view.host)
    }

    /// Whether a bridge port is a segment of a local bridge that is reached through another host.
    pub(super) fn is_remote_segment(&self, bridge: &Name, bridge_port: &BridgePortKey) -> bool {
        let BridgePortKey::Segment { .. } = bridge_port else { return false };
        self.link_key(bridge_port).is_some_and(|key| self.is_one_port(&key))
            && self.bridge(bridge).is_some_and(|bridge| bridge.vni.is_some())
            && self.is_here(bridge)
            && self.peer_at(bridge_port).is_some()
    }

    /// The port by which a bridge port is reached.
    pub(super) fn port_of(&self, bridge_port: &BridgePortKey) -> Option<Name> {
        if let Some(port) = bridge_port.port() {
            return Some(port.clone());
        }
        if let Some(peer) = self.peer_at(bridge_port) {
            return peer.bridge_port().port().cloned();
        }
        self.trunk_to(bridge_port).map(|trunk| trunk.name.clone())
    }

    /// The trunk of this host by which a bridge port is reached.
    pub(super) fn trunk_to(&self, bridge_port: &BridgePortKey) -> Option<&TrunkPort> {
        if let BridgePortKey::Trunk { trunk, .. } = bridge_port {
            return self.topology.trunks.get(trunk);
        }
        let key = self.link_key(bridge_port)?;
        let gateway = self.topology.gateway_bridges.get(&key.gateway_bridge)?;
        self.forwarders(gateway, &key).first().copied()
    }

    /// Returns the interface or peer address that a bridge port is bound to. Returns `None` for a segment, which keeps
    /// its identity whichever trunk or host leads to it.
    pub(super) fn binding(&self, bridge_port: &BridgePortKey) -> Option<BoundTo> {
        let binding = match bridge_port {
            BridgePortKey::Access(port) => self.topology.access_ports.get(port)?.binding.as_ref(),
            BridgePortKey::Trunk { trunk, .. } => self.topology.trunks.get(trunk)?.binding(),
            BridgePortKey::Standby(..) => None,
            BridgePortKey::Peer(_) => {
                return Some(BoundTo::Peer(self.peer_at(bridge_port)?.remote));
            }
            BridgePortKey::Segment { .. } => return None,
        };
        Some(BoundTo::Interface(binding?.clone()))
    }

    /// Returns the bridge port of a static MAC. For a MAC on a tunnel, that is the tunnel. On an access port, it is
    /// that port, or its host if remote. On a trunk, it is the bridge port through which the VLAN is forwarded (rule
    /// F8), if any. If several local trunks forward the VLAN, only the named one qualifies.
    pub(super) fn static_port(&self, entry: &StaticMac) -> Option<BridgePortKey> {
        let topology = &self.topology;
        let port = &entry.port;
        if topology.tunnels.contains_key(port) {
            return Some(BridgePortKey::Peer(Name::of_peer(port)));
        }
        let here = &self.view.host;
        if let Some((trunk, (vid, inner_vid))) = topology.trunks.get(port).zip(entry.vid) {
            let gateway_bridge = trunk.gateway_bridge.clone();
            let key = LinkKey { gateway_bridge, vid, inner_vid };
            if self.is_one_port(&key) {
                return Some(BridgePortKey::segment(&key));
            }
            let df_host = self.df_host(&key)?;
            if df_host != here {
                return Some(BridgePortKey::Peer(Name::of_peer(df_host)));
            }
            let bridge_ports = self.trunk_bridge_ports(&key);
            let named = bridge_ports.iter().find(|bridge_port| bridge_port.port() == Some(port));
            return named.or(bridge_ports.first().filter(|_| bridge_ports.len() == 1)).cloned();
        }
        let access = topology.access_ports.get(port).and_then(|port| port.binding.as_ref());
        match access.filter(|binding| binding.host != *here) {
            Some(binding) => Some(BridgePortKey::Peer(Name::of_peer(&binding.host))),
            None => Some(BridgePortKey::Access(port.clone())),
        }
    }

    /// The limits on flooded traffic of a port, if it is bound to an interface of this host.
    pub(super) fn storm_control(&self, port: &Name) -> Option<StormControl> {
        let trunk = self.topology.trunks.get(port);
        let access = self.topology.access_ports.get(port);
        let (binding, control) = trunk
            .map(|trunk| (self.link_here(trunk), trunk.storm_control))
            .or(access.map(|access| (self.local(access.binding.as_ref()), access.storm_control)))?;
        binding.map(|_| control)
    }
}
