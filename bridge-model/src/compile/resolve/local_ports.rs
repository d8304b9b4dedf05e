//! The local part of a topology: the ports bound to this host, their state, and the VLANs that each forwards.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::recompile_extent::Extent;
use super::underlay_paths::Underlay;
use crate::catalog::reason::DropReason;
use crate::compile::failover::DfRoles;
use crate::compile::input::{Blocked, HostView, InterfaceView, Link};
use crate::compile::numbering::Domain;
use crate::compile::output::{Note, PseudowireTable};
use crate::topology::{
    AccessPort, Binding, Bridge, GatewayBridge, Index, Kind, Lag, LinkKey, ObjectRef,
    RedundancyMode, Topology, TrunkPort, VlanLink, VlanSet,
};
use crate::types::{InterfaceId, Name, PeerId, SegmentId, SharedMap, VlanId};

/// A trunk bound to an interface or a LAG of this host, or reached through a pseudowire.
#[derive(Clone, Debug)]
pub(crate) struct LocalTrunk<'a> {
    pub(crate) trunk: &'a TrunkPort,
    pub(crate) gateway: &'a GatewayBridge,
    /// The egress interface. For a LAG, the first member represents all of them.
    pub(crate) interface: InterfaceId,
    /// The ingress interfaces.
    pub(crate) interfaces: Vec<InterfaceId>,
    pub(crate) lag: Option<&'a Lag>,
    /// The VIDs in the trunk's allowed list; by default, all VIDs with a VLAN link.
    pub(crate) carried: VlanSet,
    /// Whether the trunk and its gateway bridge are administratively up.
    pub(crate) is_up: bool,
    /// Whether the trunk is up, has carrier and is not withdrawn.
    pub(crate) is_usable: bool,
    /// The VIDs that the trunk may forward between the physical network and their bridges.
    pub(crate) forwards: VlanSet,
    /// The VIDs that the trunk accepts into their bridges: those that it forwards, or all of them on a LAG that this
    /// host is about to leave.
    pub(crate) accepts: VlanSet,
    /// The forwarded VIDs that the trunk also floods to. Of the hosts that share a LAG, only one floods.
    pub(crate) floods: VlanSet,
    /// The trunk's blocked state. A blocked VID is in none of the sets above.
    pub(crate) blocked: Option<&'a Blocked>,
}

/// Whether the lease that the tables were compiled for is still valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lease {
    Valid,
    /// Another host may be the DF by now.
    Expired,
}

impl LocalTrunk<'_> {
    /// Whether the trunk accepts frames of a VLAN link.
    pub(crate) fn accepts_link(&self, key: &LinkKey) -> bool {
        self.gateway.name == key.gateway_bridge && self.accepts.contains(key.vid)
    }

    /// The VIDs that pass from trunk to trunk without entering a bridge here: those without a link, and those that
    /// another host forwards. Spanning tree may have blocked every other path for them.
    pub(crate) fn transits(&self, linked: &VlanSet, lease: Lease) -> VlanSet {
        match lease {
            _ if !self.gateway.transits() => VlanSet::default(),
            Lease::Valid => self.carried.difference(&linked.intersection(&self.forwards)),
            Lease::Expired => self.carried.clone(),
        }
    }
}

/// An access port that is bound to an interface of this host.
#[derive(Debug)]
pub(crate) struct LocalAccess<'a> {
    pub(crate) port: &'a AccessPort,
    pub(crate) bridge: &'a Bridge,
    pub(crate) interface: InterfaceId,
    /// Whether the port and its bridge are administratively up.
    pub(crate) is_up: bool,
    /// Whether the port is up, is not blocked, and has carrier.
    pub(crate) is_usable: bool,
    /// The drop reason, if the port is blocked.
    pub(crate) blocked: Option<DropReason>,
}

/// The ports, underlay and DF roles of this host.
#[derive(Debug)]
pub(crate) struct Local<'a> {
    pub(crate) topology: &'a Topology,
    pub(crate) view: &'a HostView,
    /// This host's trunks, sorted by name.
    pub(crate) trunks: Vec<LocalTrunk<'a>>,
    /// The pseudowires, each with its virtual interface.
    pub(crate) pseudowires: Vec<(PseudowireTable, InterfaceView)>,
    /// This host's access ports, sorted by name.
    pub(crate) accesses: Vec<LocalAccess<'a>>,
    /// Underlay links, peers and the paths to them.
    pub(crate) underlay: Underlay<'a>,
    pub(crate) df_roles: DfRoles<'a>,
    pub(crate) index: Arc<Index>,
    /// The bridges and VIDs being compiled.
    pub(crate) extent: &'a Extent,
    /// The VLAN links of the bridges being compiled.
    pub(crate) links: BTreeMap<&'a LinkKey, &'a VlanLink>,
    segments: BTreeMap<&'a LinkKey, SegmentId>,
    waiting: Vec<Note>,
}

impl<'a> Local<'a> {
    /// Resolves this host's ports and DF roles. `elected` holds the VIDs that each trunk was elected for in the
    /// previous compile, and is updated.
    pub(crate) fn new(
        topology: &'a Topology,
        view: &'a HostView,
        extent: &'a Extent,
        underlay: Underlay<'a>,
        elected: &mut BTreeMap<Name, VlanSet>,
    ) -> Self {
        let mut local = Self {
            topology,
            view,
            trunks: Vec::new(),
            accesses: Vec::new(),
            pseudowires: Vec::new(),
            underlay,
            df_roles: DfRoles::new(topology, view),
            index: topology.index(),
            extent,
            links: BTreeMap::new(),
            segments: BTreeMap::new(),
            waiting: Vec::new(),
        };
        let ids: BTreeMap<&Name, InterfaceId> = view
            .interfaces
            .iter()
            .zip(0_u16..)
            .map(|(interface, index)| (&interface.name, InterfaceId(index)))
            .collect();
        for trunk in topology.trunks.values().filter(|one| !view.left_out.has_trunk(one)) {
            let links = topology.links_of_trunk(trunk).iter();
            let interfaces: Vec<InterfaceId> =
                links.filter_map(|b| local.resolve(&ids, b, Kind::Trunk, &trunk.name)).collect();
            let lag = topology.lag_of_trunk(trunk);
            let gateway = topology.gateway_bridges.get(&trunk.gateway_bridge);
            if let (Some(&interface), Some(gateway)) = (interfaces.first(), gateway) {
                let is_up = trunk.admin.is_up() && gateway.admin.is_up();
                let has_carrier = lag.map_or_else(
                    || local.has_carrier(interface),
                    |lag| view.lags_up.contains(&lag.name),
                );
                let is_withdrawn = gateway.mode == RedundancyMode::Lease
                    && view.withdrawn_trunks.contains(&trunk.name);
                local.trunks.push(LocalTrunk {
                    trunk,
                    gateway,
                    interface,
                    interfaces,
                    lag,
                    carried: topology.carried_vids(trunk),
                    is_up,
                    is_usable: is_up && has_carrier && !is_withdrawn,
                    forwards: VlanSet::default(),
                    accepts: VlanSet::default(),
                    floods: VlanSet::default(),
                    blocked: view.blocked.get(&trunk.name),
                });
            }
        }
        let mut ports: Vec<&AccessPort> = local
            .index
            .ports_of_host(&view.host)
            .map(|port| &topology.access_ports[port])
            .filter(|port| !view.left_out.bridges.contains(&port.bridge))
            .collect();
        ports.sort_by_key(|port| &port.name);
        for port in ports {
            let bound = port
                .binding
                .as_ref()
                .and_then(|b| local.resolve(&ids, b, Kind::AccessPort, &port.name));
            if let (Some(interface), Some(bridge)) = (bound, topology.bridges.get(&port.bridge)) {
                let is_up = port.admin.is_up() && bridge.admin.is_up();
                let blocked = view.blocked.get(&port.name).and_then(|blocked| blocked.port);
                let is_usable = is_up && blocked.is_none() && local.has_carrier(interface);
                local.accesses.push(LocalAccess {
                    port,
                    bridge,
                    interface,
                    is_up,
                    is_usable,
                    blocked,
                });
            }
        }
        local.add_pseudowires();
        local.add_links();
        local.elect(elected);
        local
    }

    fn add_links(&mut self) {
        for bridge in self.extent.bridges.difference(&self.view.left_out.bridges) {
            let links: Vec<&VlanLink> = self.links_of_bridge(bridge).collect();
            let ids = (1..=SegmentId::MAX.0).map(SegmentId);
            self.segments.extend(links.iter().map(|link| &link.key).zip(ids));
            self.links.extend(links.into_iter().map(|link| (&link.key, link)));
        }
    }

    /// The VLAN links of a bridge, ascending.
    pub(crate) fn links_of_bridge(&self, bridge: &Name) -> impl Iterator<Item = &'a VlanLink> {
        self.index.links_of_bridge(bridge).map(|key| &self.topology.vlan_links[key])
    }

    /// The VLAN links of a gateway bridge that are compiled, ascending.
    pub(crate) fn links_of_gateway(&self, gateway: &Name) -> impl Iterator<Item = &'a VlanLink> {
        self.links.values().copied().filter(move |link| link.key.gateway_bridge == *gateway)
    }

    /// The hosts that a bridge sends to: those with an access port that is administratively up, and those that `reach`
    /// returns for its VLAN links.
    pub(crate) fn hosts_of<I: Iterator<Item = &'a Name>>(
        &self,
        bridge: &Bridge,
        reach: impl Fn(&'a LinkKey) -> I,
    ) -> BTreeSet<&Name> {
        let mut hosts: BTreeSet<&Name> =
            self.links_of_bridge(&bridge.name).flat_map(|link| reach(&link.key)).collect();
        for (host, port) in self.index.bound_ports(&bridge.name) {
            if !hosts.contains(host) && self.topology.access_ports[port].admin.is_up() {
                hosts.insert(host);
            }
        }
        hosts
    }

    fn resolve(
        &mut self,
        ids: &BTreeMap<&Name, InterfaceId>,
        binding: &Binding,
        kind: Kind,
        port: &Name,
    ) -> Option<InterfaceId> {
        if binding.host != self.view.host {
            return None;
        }
        let id = ids.get(&binding.interface).copied();
        if id.is_none() {
            let (port, interface) = (ObjectRef::new(kind, port), binding.interface.clone());
            self.waiting.push(Note::Waiting { port, interface });
        }
        id
    }

    /// The peers through which a segment that this host does not forward is reachable, preferred one first.
    pub(crate) fn hosts_of_segment(&self, key: &'a LinkKey) -> impl Iterator<Item = PeerId> {
        let hosts = self.df_roles.hosts_of_segment(key);
        let bridge = &self.topology.vlan_links[key].bridge;
        hosts.filter_map(|host| self.usable_peer(host, bridge))
    }

    /// The host of this name as a peer, unless it is down or quarantined from `bridge`.
    pub(crate) fn usable_peer(&self, name: &Name, bridge: &Name) -> Option<PeerId> {
        let HostView { peers_down, quarantine, .. } = self.view;
        let is_usable = !peers_down.contains(name)
            && !quarantine.excludes(name, bridge)
            && !self.topology.tunnels.contains_key(name);
        self.underlay.peer_id(name).filter(|_| is_usable)
    }

    /// Whether a trunk here forwards the VLAN of a link.
    pub(crate) fn forwards(&self, key: &LinkKey) -> bool {
        let forwards = |trunk: &LocalTrunk<'_>| {
            trunk.gateway.name == key.gateway_bridge && trunk.forwards.contains(key.vid)
        };
        self.trunks.iter().any(forwards)
    }

    /// Whether a VLAN link's segment is a single bridge port on this host. If spanning tree may have split the segment
    /// between local trunks, each trunk is a separate bridge port while this host forwards the VLAN.
    pub(crate) fn is_single_bridge_port(&self, key: &LinkKey) -> bool {
        let gateway = self.topology.gateway_bridges.get(&key.gateway_bridge);
        gateway.is_some_and(GatewayBridge::has_segments)
            || !self.forwards(key)
                && (self.df_roles.is_granted(&key.gateway_bridge) || !self.has_static_macs(key))
    }

    /// Whether a link's bridge has static MACs on the trunks of its gateway bridge. Without leases these stay behind the
    /// DF's tunnel: a DF of release 0.3 does not mark their frames, which would count as static MAC violations.
    fn has_static_macs(&self, key: &LinkKey) -> bool {
        let bridge = self.topology.vlan_links.get(key).map(|link| &link.bridge);
        let mut trunks = self.index.trunks_of_gateway(&key.gateway_bridge);
        trunks.any(|trunk| self.index.statics_of_port(trunk).any(|one| Some(&one.bridge) == bridge))
    }

    /// The ID that marks a VLAN link's segment in tunnels.
    pub(crate) fn segment_id(&self, key: &LinkKey) -> SegmentId {
        self.segments.get(key).copied().unwrap_or_default()
    }

    pub(crate) fn has_carrier(&self, interface: InterfaceId) -> bool {
        self.view.interface(interface).is_some_and(|view| view.link == Link::Up)
    }

    /// Assigns the VIDs for which this host is DF to its usable trunks: to one trunk per VID in mode `lease`, otherwise
    /// to all. In mode `mlag` the result only decides which VIDs a trunk floods to.
    fn elect(&mut self, elected: &mut BTreeMap<Name, VlanSet>) {
        let mut df_vids: Vec<VlanSet> = Vec::with_capacity(self.trunks.len());
        for local in &self.trunks {
            let competitors: Vec<&LocalTrunk<'_>> = self
                .trunks
                .iter()
                .filter(|other| other.is_usable && other.gateway.name == local.gateway.name)
                .collect();
            let wins = |vid: &VlanId| match local.gateway.mode {
                RedundancyMode::Lease => {
                    let candidates = competitors
                        .iter()
                        .filter(|other| other.carried.contains(*vid))
                        .map(|other| other.trunk);
                    self.view.elect_trunk(*vid, candidates) == Some(&local.trunk.name)
                }
                RedundancyMode::StpTransparent | RedundancyMode::Mlag => true,
            };
            let won = elected.entry(local.trunk.name.clone()).or_default();
            if local.is_usable
                && let Some(vids) = self.extent.vids.get(&local.gateway.name)
            {
                *won = won.difference(vids);
                let rows =
                    self.df_roles.rows(&local.gateway.name, &vids.intersection(&local.carried));
                let own = rows.iter().filter(|row| *row.forwarder == self.view.host);
                won.extend(own.flat_map(|row| row.vids.iter()).filter(wins));
            }
            df_vids.push(won.clone());
        }
        for (local, df_vids) in self.trunks.iter_mut().zip(df_vids) {
            let is_shared = local.gateway.mode == RedundancyMode::Mlag;
            let is_left = local.lag.is_some_and(|lag| self.view.lags_left.contains(&lag.name));
            (local.forwards, local.floods) = match is_shared && local.is_usable {
                true if is_left => Default::default(),
                true => (local.carried.clone(), df_vids),
                false => (df_vids.clone(), df_vids),
            };
            // Keep accepting frames on an MLAG that this host is leaving: the LACP partner may keep sending for some
            // milliseconds.
            let lingers = is_shared && is_left && local.is_up;
            local.accepts = if lingers { local.carried.clone() } else { local.forwards.clone() };
            // A blocked trunk stays elected, because another trunk would close the same loop.
            if let Some(blocked) = local.blocked {
                let sets = [
                    &mut local.carried,
                    &mut local.forwards,
                    &mut local.accepts,
                    &mut local.floods,
                ];
                for vids in sets {
                    if blocked.port.is_some() {
                        *vids = VlanSet::default();
                    }
                    blocked.vids.keys().for_each(|vid| vids.remove(*vid));
                }
            }
        }
    }

    /// The local trunk that forwards a VID of a gateway bridge: the only one, or `preferred` if there are several.
    pub(crate) fn forwarder(&self, gateway: &Name, vid: VlanId, preferred: &Name) -> Option<&Name> {
        let forwards = |local: &&LocalTrunk<'_>| {
            local.gateway.name == *gateway && local.forwards.contains(vid)
        };
        let names: Vec<&Name> =
            self.trunks.iter().filter(forwards).map(|local| &local.trunk.name).collect();
        match names[..] {
            [only] => Some(only),
            _ => names.into_iter().find(|name| *name == preferred),
        }
    }

    /// Maps each local port to its binding: the name of its interface or LAG, or the address of a peer.
    pub(crate) fn bindings(&self) -> SharedMap<Name, String> {
        let named = |id| self.interface(id).map(|interface| interface.name.to_string());
        let trunks = self.trunks.iter().map(|local| {
            let lag = local.lag.map(|lag| ObjectRef::new(Kind::Lag, &lag.name).to_string());
            (&local.trunk.name, lag.or_else(|| named(local.interface)))
        });
        let accesses = self.accesses.iter().map(|local| (&local.port.name, named(local.interface)));
        let mut bindings = self.underlay.bindings();
        bindings.extend(
            trunks.chain(accesses).filter_map(|(port, bound)| Some((port.clone(), bound?))),
        );
        bindings
    }

    pub(crate) fn note_host(&self, notes: &mut Vec<Note>) {
        if !self.topology.hosts.contains_key(&self.view.host) {
            notes.push(Note::HostUnknown { host: self.view.host.clone() });
        }
        notes.extend(self.waiting.iter().cloned());
        self.underlay.notes(notes);
    }
}

/// The domain in which a bridge learns.
pub(crate) fn bridge_domain(local: &Local<'_>, bridge: &Name) -> Domain {
    match local.topology.bridges.get(bridge) {
        Some(found) if found.transparent => Domain::Transparent(bridge.clone()),
        _ => Domain::Bridge(bridge.clone()),
    }
}
