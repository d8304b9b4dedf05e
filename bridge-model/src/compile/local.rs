//! The part of a topology that this host carries: which ports are bound here, which of them can be
//! used, and who forwards which VLAN.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::extent::Extent;
use super::rights::Rights;
use super::transit::LinkGaps;
use super::underlay::Underlay;
use super::{HostView, Link, Note, Shut};
use crate::catalog::reason::DropReason;
use crate::election;
use crate::topology::{
    AccessPort, Binding, Bridge, GatewayBridge, Index, Kind, Lag, LinkKey, ObjectRef,
    RedundancyMode, Topology, TrunkPort, VlanLink, VlanSet,
};
use crate::types::{InterfaceId, Name, PeerId, SegmentId, SharedMap, VlanId};

/// A trunk that is bound to an interface of this host, or to an aggregation of some.
#[derive(Debug)]
pub(super) struct LocalTrunk<'a> {
    pub(super) trunk: &'a TrunkPort,
    pub(super) gateway: &'a GatewayBridge,
    /// What frames are sent by: of an aggregation, the first member stands for all.
    pub(super) interface: InterfaceId,
    /// What they come in by.
    pub(super) interfaces: Vec<InterfaceId>,
    pub(super) lag: Option<&'a Lag>,
    /// The VIDs in its allowed list, by default those with a link.
    pub(super) carried: VlanSet,
    /// Whether it is administratively up, with its gateway bridge.
    pub(super) is_up: bool,
    /// Whether it is up, has carrier and is not withdrawn.
    pub(super) is_usable: bool,
    /// The VIDs that it has the right to forward between the fabric and their bridges.
    pub(super) forwards: VlanSet,
    /// The VIDs that it takes frames of for their bridges: those that it forwards, and all of an aggregation that
    /// this host is about to leave.
    pub(super) takes: VlanSet,
    /// Those among them that it also floods to: of hosts that share an aggregation only one does.
    pub(super) floods: VlanSet,
    /// What is shut. It has no VID of that in any other set.
    pub(super) shut: Option<&'a Shut>,
}

/// Whether a trunk still has the right to forward that the tables were made for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lease {
    /// It has.
    Valid,
    /// Another host may have it by now.
    Over,
}

impl LocalTrunk<'_> {
    /// Whether frames of a VLAN link are taken from it.
    pub(super) fn takes_for(&self, key: &LinkKey) -> bool {
        self.gateway.name == key.gateway_bridge && self.takes.contains(key.vid)
    }

    /// The VIDs that pass from trunk to trunk and meet no bridge here: those without a link, and those that
    /// another host forwards. The fabric may have cut every other way for them.
    pub(super) fn transits(&self, linked: &VlanSet, lease: Lease) -> VlanSet {
        match lease {
            _ if !self.gateway.transits() => VlanSet::default(),
            Lease::Valid => self.carried.difference(&linked.intersection(&self.forwards)),
            Lease::Over => self.carried.clone(),
        }
    }
}

/// An access port that is bound to an interface of this host.
#[derive(Debug)]
pub(super) struct LocalAccess<'a> {
    pub(super) port: &'a AccessPort,
    pub(super) bridge: &'a Bridge,
    pub(super) interface: InterfaceId,
    /// Whether it is administratively up, with its bridge.
    pub(super) is_up: bool,
    /// Whether it is up, not shut, and has carrier.
    pub(super) is_usable: bool,
    /// Why it is shut, if it is.
    pub(super) shut: Option<DropReason>,
}

/// What this host carries.
#[derive(Debug)]
pub(super) struct Local<'a> {
    pub(super) topology: &'a Topology,
    pub(super) view: &'a HostView,
    /// By name.
    pub(super) trunks: Vec<LocalTrunk<'a>>,
    /// By name.
    pub(super) accesses: Vec<LocalAccess<'a>>,
    /// Links, peers and the ways to them.
    pub(super) underlay: Underlay<'a>,
    pub(super) rights: Rights<'a>,
    pub(super) index: Arc<Index>,
    /// What is compiled.
    pub(super) extent: &'a Extent,
    /// The VLAN links of its bridges.
    pub(super) links: BTreeMap<&'a LinkKey, &'a VlanLink>,
    segments: BTreeMap<&'a LinkKey, SegmentId>,
    waiting: Vec<Note>,
}

impl<'a> Local<'a> {
    /// `elected` has the VIDs of each trunk from the previous compile, and is brought up to date.
    pub(super) fn new(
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
            underlay,
            rights: Rights::new(topology, view),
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
                local.trunks.push(LocalTrunk {
                    trunk,
                    gateway,
                    interface,
                    interfaces,
                    lag,
                    carried: topology.carried_vids(trunk),
                    is_up,
                    is_usable: is_up && has_carrier && !view.withdrawn_trunks.contains(&trunk.name),
                    forwards: VlanSet::default(),
                    takes: VlanSet::default(),
                    floods: VlanSet::default(),
                    shut: view.shut.get(&trunk.name),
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
                let shut = view.shut.get(&port.name).and_then(|shut| shut.port);
                let is_usable = is_up && shut.is_none() && local.has_carrier(interface);
                local.accesses.push(LocalAccess {
                    port,
                    bridge,
                    interface,
                    is_up,
                    is_usable,
                    shut,
                });
            }
        }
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
    pub(super) fn links_of_bridge(&self, bridge: &Name) -> impl Iterator<Item = &'a VlanLink> {
        self.index.links_of_bridge(bridge).map(|key| &self.topology.vlan_links[key])
    }

    /// The VLAN links of a gateway bridge that are compiled, ascending.
    pub(super) fn links_of_gateway(&self, gateway: &Name) -> impl Iterator<Item = &'a VlanLink> {
        self.links.values().copied().filter(move |link| link.key.gateway_bridge == *gateway)
    }

    /// The hosts where a bridge has something to send to: an access port that is administratively up, or one of its VLAN
    /// links, whose hosts `reach` names.
    pub(super) fn hosts_of<I: Iterator<Item = &'a Name>>(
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

    /// The hosts by which a segment that this one does not forward can be reached, the first of which is
    /// asked to.
    pub(super) fn hosts_of_segment(&self, key: &'a LinkKey) -> impl Iterator<Item = PeerId> {
        let hosts = self.rights.hosts_of_segment(key);
        let bridge = &self.topology.vlan_links[key].bridge;
        hosts.filter_map(|host| self.usable_peer(host, bridge))
    }

    /// The peer of this name, unless it is down or quarantined from `bridge`.
    pub(super) fn usable_peer(&self, name: &Name, bridge: &Name) -> Option<PeerId> {
        let HostView { peers_down, quarantine, .. } = self.view;
        let is_usable = !peers_down.contains(name) && !quarantine.excludes(name, bridge);
        self.underlay.peer_id(name).filter(|_| is_usable)
    }

    /// Whether a trunk here forwards the VLAN of a link.
    pub(super) fn forwards(&self, key: &LinkKey) -> bool {
        let forwards = |trunk: &LocalTrunk<'_>| {
            trunk.gateway.name == key.gateway_bridge && trunk.forwards.contains(key.vid)
        };
        self.trunks.iter().any(forwards)
    }

    /// Whether the segment of a VLAN link is one place on this host. Where a spanning tree may have cut it
    /// between our trunks, each of them is a place of its own as long as they forward.
    pub(super) fn is_one_place(&self, key: &LinkKey) -> bool {
        let gateway = self.topology.gateway_bridges.get(&key.gateway_bridge);
        gateway.is_some_and(GatewayBridge::has_segments)
            || self.rights.is_granted(&key.gateway_bridge) && !self.forwards(key)
    }

    /// What the segment of a VLAN link is called in tunnels.
    pub(super) fn segment_id(&self, key: &LinkKey) -> SegmentId {
        self.segments.get(key).copied().unwrap_or_default()
    }

    pub(super) fn has_carrier(&self, interface: InterfaceId) -> bool {
        self.view.interface(interface).is_some_and(|view| view.link == Link::Up)
    }

    /// Gives each usable trunk its right to forward, of the VIDs for which this host has it: in mode
    /// `lease` to one trunk per VID, otherwise to all that are here. In mode `mlag` that is needed for
    /// floods alone.
    fn elect(&mut self, elected: &mut BTreeMap<Name, VlanSet>) {
        let mut rights: Vec<VlanSet> = Vec::with_capacity(self.trunks.len());
        for local in &self.trunks {
            let rivals: Vec<&LocalTrunk<'_>> = self
                .trunks
                .iter()
                .filter(|rival| rival.is_usable && rival.gateway.name == local.gateway.name)
                .collect();
            let wins = |vid: &VlanId| match local.gateway.mode {
                RedundancyMode::Lease => {
                    let candidates = rivals
                        .iter()
                        .filter(|rival| rival.carried.contains(*vid))
                        .map(|rival| &rival.trunk.name);
                    election::forwarder(*vid, candidates) == Some(&local.trunk.name)
                }
                RedundancyMode::StpTransparent | RedundancyMode::Mlag => true,
            };
            let may = |vid: &VlanId| self.rights.is_here(&local.gateway.name, *vid);
            let won = elected.entry(local.trunk.name.clone()).or_default();
            if local.is_usable
                && let Some(vids) = self.extent.vids.get(&local.gateway.name)
            {
                *won = won.difference(vids);
                won.extend(
                    vids.intersection(&local.carried).iter().filter(|vid| may(vid) && wins(vid)),
                );
            }
            rights.push(won.clone());
        }
        for (local, rights) in self.trunks.iter_mut().zip(rights) {
            let is_shared = local.gateway.mode == RedundancyMode::Mlag;
            let is_left = local.lag.is_some_and(|lag| self.view.lags_left.contains(&lag.name));
            (local.forwards, local.floods) = match is_shared && local.is_usable {
                true if is_left => Default::default(),
                true => (local.carried.clone(), rights),
                false => (rights.clone(), rights),
            };
            // The partner may send for some milliseconds after no frame is sent to it any more.
            let lingers = is_shared && is_left && local.is_up;
            local.takes = if lingers { local.carried.clone() } else { local.forwards.clone() };
            // Whoever was elected stays so: another trunk would close the same loop.
            if let Some(shut) = local.shut {
                let sets =
                    [&mut local.carried, &mut local.forwards, &mut local.takes, &mut local.floods];
                for vids in sets {
                    if shut.port.is_some() {
                        *vids = VlanSet::default();
                    }
                    shut.vids.keys().for_each(|vid| vids.remove(*vid));
                }
            }
        }
    }

    /// The trunk here by which a VID of a gateway bridge is forwarded: `preferred` if it is one, else the
    /// only one.
    pub(super) fn forwarder(&self, gateway: &Name, vid: VlanId, preferred: &Name) -> Option<&Name> {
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

    /// The ports that are here, each with what it is bound to: the name of its interface or of its
    /// aggregation, or the address of a peer.
    pub(super) fn bindings(&self) -> SharedMap<Name, String> {
        let named = |id| self.view.interface(id).map(|interface| interface.name.to_string());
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

    /// That one host alone forwards for a gateway bridge of which several have trunks, this one too.
    fn note_tree(&self, gateway: &GatewayBridge) -> Option<Note> {
        let tree = self.rights.tree(&gateway.name).filter(|tree| !tree.others.0.is_empty())?;
        let is_of_it = |local: &LocalTrunk<'_>| local.is_up && local.gateway.name == gateway.name;
        self.trunks.iter().any(is_of_it).then(|| Note::TreeOnOneHost {
            gateway_bridge: gateway.name.clone(),
            host: tree.host.clone(),
            others: tree.others.clone(),
            left_out: tree.left_out.clone(),
        })
    }

    pub(super) fn note_host(&self, notes: &mut Vec<Note>) {
        if !self.topology.hosts.contains_key(&self.view.host) {
            notes.push(Note::HostUnknown { host: self.view.host.clone() });
        }
        notes.extend(self.waiting.iter().cloned());
        self.underlay.notes(notes);
    }

    pub(super) fn note_gateways(&self, gaps: &LinkGaps, notes: &mut Vec<Note>) {
        for gateway in self.topology.gateway_bridges.values() {
            let trunks = self.trunks.iter().filter(|local| local.gateway.name == gateway.name);
            let (trunks, gateway_bridge) = (trunks.count(), gateway.name.clone());
            if gateway.transits() && trunks > 2 {
                let host = self.view.host.clone();
                notes.push(Note::SharedMedium { gateway_bridge, host, trunks });
            } else if gateway.mode == RedundancyMode::StpTransparent
                && !gateway.transit
                && trunks > 1
            {
                notes.push(Note::TreeWithoutTransit { gateway_bridge });
            }
            notes.extend(super::transit::note(self, gateway, gaps));
            notes.extend(self.note_tree(gateway));
        }
        for local in &self.trunks {
            if let Some(vid) = local.trunk.native
                && !self.topology.linked_vids(&local.gateway.name).contains(vid)
                && !local.gateway.transits()
            {
                let trunk = ObjectRef::new(Kind::Trunk, &local.trunk.name);
                notes.push(Note::NativeUnlinked { trunk, vid });
            }
        }
    }
}
