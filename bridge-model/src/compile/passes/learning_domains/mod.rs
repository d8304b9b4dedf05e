//! Compiles the learning domains: their bridge ports and flood lists.

mod mac_policies;
mod mlag_ports;
mod planned_port;
mod port_object;
mod standby;
mod vnis;

use std::collections::{BTreeMap, BTreeSet};

use self::mac_policies::Policies;
use self::planned_port::{Egress, PlannedPort, push_tags};
use self::port_object::PortObject;
use super::flood_groups;
use crate::compile::input::HostView;
use crate::compile::numbering::{BridgePortKey, Domain, Numbering, trunk_port_key};
use crate::compile::output::{
    BridgePort, BridgePortRoute, CompileError, FidTable, ISOLATED_GROUP, PushTags, Redirect,
    TUNNEL_GROUP, Tables,
};
use crate::compile::resolve::{Lease, Local, LocalPeer, bridge_domain};
use crate::topology::{Ageing, Bridge, LinkKey, MacPolicy, RedundancyMode, VlanSet};
use crate::types::{Name, PeerId, SegmentId, Vni};

/// The learning domains being compiled, with their bridge ports, keyed by name.
#[derive(Debug)]
pub(crate) struct Plan {
    domains: BTreeMap<Domain, BTreeMap<BridgePortKey, PlannedPort>>,
}

impl Plan {
    pub(crate) fn new(local: &Local<'_>) -> Result<Self, CompileError> {
        let mut plan = Self::without_peers(local)?;
        plan.add_peers(local);
        let policies = Policies::new(local.topology);
        plan.set_policies(&policies);
        for (domain, bridge_ports) in &mut plan.domains {
            standby::plan(local, &policies, domain, bridge_ports);
        }
        Ok(plan)
    }

    /// Plans all but the tunnel peers. Those are only counted, because a short site can have millions of pairs of
    /// peer and bridge, which would exhaust the memory before the image refuses them.
    pub(crate) fn without_peers(local: &Local<'_>) -> Result<Self, CompileError> {
        let mut plan = Self { domains: BTreeMap::new() };
        plan.add_access_ports(local);
        plan.add_links(local);
        plan.add_transit(local);
        plan.add_remote_segments(local);
        let limit = HostView::BRIDGE_PORTS_MAX;
        let planned = plan.domains.values().map(|bridge_ports| bridge_ports.len() + 1).sum();
        let bridges = plan.domains.keys().filter_map(|domain| tunnelled_bridge(local, domain));
        let mut peers = bridges.flat_map(|(bridge, _)| peers_of(local, bridge));
        let at_most = plan.domains.len() * local.underlay.peers.list.len();
        let fits = |room| at_most <= room || peers.nth(room).is_none();
        let is_within = limit.checked_sub(planned).is_some_and(fits);
        drop(peers);
        if is_within { Ok(plan) } else { Err(CompileError::TooManyBridgePortsInAll { limit }) }
    }

    fn set_policies(&mut self, policies: &Policies<'_>) {
        for (domain, bridge_ports) in &mut self.domains {
            for (port_key, planned) in bridge_ports {
                planned.policy = policies.policy_for(domain, port_key);
            }
        }
    }

    fn domain(&mut self, domain: Domain) -> &mut BTreeMap<BridgePortKey, PlannedPort> {
        self.domains.entry(domain).or_default()
    }

    fn add_access_ports(&mut self, local: &Local<'_>) {
        for access in
            local.accesses.iter().filter(|one| local.extent.bridges.contains(&one.bridge.name))
        {
            let bridge_ports = self.domain(bridge_domain(local, &access.bridge.name));
            if access.is_usable {
                let (interface, push) = (access.interface, PushTags::None);
                let egress = Egress::Port { interface, vid: None, push };
                let port = &access.port.name;
                let mut planned = PlannedPort::new(egress, port);
                if access.port.isolated {
                    planned.split_horizon = ISOLATED_GROUP;
                }
                bridge_ports.insert(BridgePortKey::Access(port.clone()), planned);
            }
        }
    }

    fn add_links(&mut self, local: &Local<'_>) {
        // The links of one bridge are numbered from 1: each is a split-horizon group.
        let mut groups: BTreeMap<&Name, u16> = BTreeMap::new();
        for (key, link) in &local.links {
            let group = groups.entry(&link.bridge).or_default();
            *group = group.saturating_add(1).min(TUNNEL_GROUP - 1);
            let trunks = local
                .trunks
                .iter()
                .filter(|l| l.gateway.name == key.gateway_bridge && l.carried.contains(key.vid));
            for trunk in trunks {
                let bridge_ports = self.domain(bridge_domain(local, &link.bridge));
                let bridge = local.topology.bridges.get(&link.bridge);
                let bridge_up = bridge.is_some_and(|bridge| bridge.admin.is_up());
                if bridge_up && trunk.forwards.contains(key.vid) {
                    let (port, planned) =
                        (&trunk.trunk.name, PlannedPort::by_trunk(local, trunk, key, *group));
                    bridge_ports.insert(trunk_port_key(trunk.gateway, port, key), planned);
                }
            }
        }
    }

    /// Adds the VIDs that pass from trunk to trunk, whether or not they are linked to a bridge elsewhere. Transit needs
    /// no lease, even for a VID that needs one to enter its bridge.
    fn add_transit(&mut self, local: &Local<'_>) {
        let mut linked = BTreeMap::new();
        for trunk in local.trunks.iter().filter(|local| local.gateway.transits()) {
            let gateway = &trunk.gateway.name;
            let linked: &VlanSet =
                linked.entry(gateway).or_insert_with(|| local.topology.linked_vids(gateway));
            let is_leased = local.df_roles.is_granted(gateway);
            let lease = if is_leased { Lease::Expired } else { Lease::Valid };
            for vid in local.extent.intersect_vids(gateway, &trunk.transits(linked, lease)).iter() {
                let bridge_ports = self.domain(Domain::Transit(gateway.clone(), vid));
                if trunk.is_usable {
                    let key = LinkKey { gateway_bridge: gateway.clone(), vid, inner_vid: None };
                    let egress = Egress::Port {
                        interface: trunk.interface,
                        vid: Some(vid),
                        push: push_tags(trunk.trunk, &key),
                    };
                    let port = &trunk.trunk.name;
                    bridge_ports.insert(
                        trunk_port_key(trunk.gateway, port, &key),
                        PlannedPort::new(egress, port),
                    );
                }
            }
        }
    }

    /// Adds the other hosts and external VTEPs to each bridge that they share with this host.
    fn add_peers(&mut self, local: &Local<'_>) {
        for (domain, bridge_ports) in &mut self.domains {
            let Some((bridge, vni)) = tunnelled_bridge(local, domain) else { continue };
            for (id, peer) in peers_of(local, bridge) {
                let planned = PlannedPort::new(Egress::Tunnel { peer: id, vni }, &peer.port);
                bridge_ports.insert(BridgePortKey::Peer(peer.port.clone()), planned);
            }
        }
    }

    /// Adds the segments that this host does not forward. Each is reached through the host that forwards it, or that
    /// may soon take over.
    fn add_remote_segments(&mut self, local: &Local<'_>) {
        for (key, link) in &local.links {
            let domain = bridge_domain(local, &link.bridge);
            let Some((bridge, vni)) = tunnelled_bridge(local, &domain) else { continue };
            if local.view.fabric.assigns_vni(bridge) {
                continue;
            }
            let Some(bridge_ports) = self.domains.get_mut(&domain) else { continue };
            let port_key = BridgePortKey::segment(key);
            if bridge_ports.contains_key(&port_key) || !local.is_single_bridge_port(key) {
                continue;
            }
            if let Some(peer) = local.hosts_of_segment(key).next() {
                let port = &local.underlay.peers.list[peer.index()].port;
                let mut planned = PlannedPort::new(Egress::Tunnel { peer, vni }, port);
                planned.is_flooded_to = false;
                planned.redirect = Redirect::of(local, key);
                if local.trunks.iter().any(|trunk| trunk.accepts_link(key)) {
                    // Frames that the trunk still accepts must carry this segment's mark.
                    planned.segment = local.segment_id(key);
                }
                bridge_ports.insert(port_key, planned);
            }
        }
    }

    /// Assigns an ID to every port, learning domain and bridge port.
    pub(crate) fn assign_ids(
        &self,
        local: &Local<'_>,
        numbering: &mut Numbering,
    ) -> Result<(), CompileError> {
        let moved = numbering.assign_ports(local.bindings())?;
        for domain in local.extent.domains(numbering) {
            if !self.domains.contains_key(&domain) {
                numbering.retire_domain(&domain);
            }
        }
        for (domain, bridge_ports) in &self.domains {
            let unlearned = bridge_ports.iter().filter(|(_, planned)| !planned.policy.learns());
            let unlearned: BTreeSet<BridgePortKey> =
                unlearned.map(|(port_key, _)| port_key.clone()).collect();
            numbering.assign(domain, bridge_ports, |planned| &planned.port, unlearned, &moved)?;
        }
        Ok(())
    }

    /// Writes the domains, with their VNIs and flood groups.
    pub(crate) fn write(&self, local: &Local<'_>, numbering: &Numbering, tables: &mut Tables) {
        let Tables { fids, underlay, .. } = tables;
        for (domain, bridge_ports) in &self.domains {
            let Some(fid) = numbering.fid_of(domain) else { continue };
            let mut table = fid_table(local, numbering, domain, bridge_ports);
            if !table.is_transit
                && let Some(bridge) = local.topology.bridges.get(domain.owner())
            {
                underlay.vnis.extend(vnis::build(local, numbering, bridge, &table));
                flood_groups::add(local, bridge, &mut table, underlay);
            }
            fids.fill(fids.len()..fid.index(), FidTable::default());
            fids.fill(domain.indices(fid), table);
        }
        while fids.last().is_some_and(|last| last.owner.is_none()) {
            fids.remove_last();
        }
    }
}

/// Returns a domain's bridge and VNI, if its frames may use tunnels.
fn tunnelled_bridge<'a>(local: &Local<'a>, domain: &Domain) -> Option<(&'a Bridge, Vni)> {
    let (Domain::Bridge(name) | Domain::Transparent(name)) = domain else { return None };
    let bridge = local.topology.bridges.get(name).filter(|bridge| bridge.admin.is_up())?;
    Some((bridge, bridge.vni?))
}

/// The peers that a bridge sends to: hosts with a port or VLAN link in it, and external VTEPs that carry it. Peers that
/// are down are skipped.
fn peers_of<'l>(
    local: &'l Local<'_>,
    bridge: &Bridge,
) -> impl Iterator<Item = (PeerId, &'l LocalPeer)> {
    let mut hosts =
        local.hosts_of(bridge, |key| local.df_roles.receivers(&key.gateway_bridge, key.vid));
    hosts.extend(&local.underlay.peers.siblings);
    if local.view.fabric.assigns_vni(bridge) {
        hosts.clear();
    }
    let names = hosts.into_iter().chain(local.index.tunnels_of_bridge(&bridge.name));
    let ids = names.filter_map(|name| local.usable_peer(name, &bridge.name));
    ids.map(|id| (id, &local.underlay.peers.list[id.index()]))
}

impl Redirect {
    /// The redirect mode for the segment of a VLAN link that this host does not forward.
    fn of(local: &Local<'_>, key: &LinkKey) -> Self {
        let trunks = local.trunks.iter().filter(|trunk| trunk.gateway.name == key.gateway_bridge);
        let mut failed = trunks.filter(|trunk| trunk.is_up && !trunk.is_usable);
        match failed.find(|trunk| trunk.carried.contains(key.vid)) {
            None => Self::Never,
            Some(trunk) if trunk.gateway.mode == RedundancyMode::Mlag => Self::FromAll,
            Some(_) => Self::FromHosts,
        }
    }
}

fn fid_table(
    local: &Local<'_>,
    numbering: &Numbering,
    domain: &Domain,
    planned: &BTreeMap<BridgePortKey, PlannedPort>,
) -> FidTable {
    let bridge = match domain {
        Domain::Bridge(name) | Domain::Transparent(name) => local.topology.bridges.get(name),
        Domain::Transit(..) => None,
    };
    let unused = BridgePort {
        route: BridgePortRoute::Retired,
        split_horizon: 0,
        segment: SegmentId::NONE,
        redirect: Redirect::Never,
        policy: MacPolicy::OPEN,
    };
    let mut bridge_ports = vec![unused];
    let (mut flood, mut standby, mut rate_limits) = (Vec::new(), Vec::new(), Vec::new());
    let mut source_guards = Vec::new();
    let mut tunnel_mtu: Option<u16> = None;
    for (port_key, planned) in planned {
        let number = numbering.bridge_port_id(domain, port_key);
        let (Some(bridge_port), Some(found)) = (number, planned.bridge_port(numbering)) else {
            continue;
        };
        if bridge_ports.len() <= bridge_port.index() {
            bridge_ports.resize(bridge_port.index() + 1, unused);
        }
        bridge_ports[bridge_port.index()] = found;
        if let Egress::Tunnel { peer, .. } = planned.egress {
            let mtu = local.underlay.peers.list.get(peer.index()).and_then(LocalPeer::inner_mtu);
            tunnel_mtu = tunnel_mtu.into_iter().chain(mtu).min();
        }
        standby.extend(planned.standby(bridge_port, numbering));
        if let Some(object) = bridge.and_then(|_| PortObject::of(local.topology, port_key)) {
            rate_limits.extend(object.rate_limit(bridge_port));
            source_guards.extend(object.source_guard().map(|guard| (bridge_port, guard)));
        }
        if planned.is_flooded_to {
            flood.push(bridge_port);
        }
    }
    FidTable {
        owner: Some(domain.owner().clone()),
        ageing: bridge.map_or(Ageing::default(), |bridge| bridge.ageing).get(),
        mac_limit: bridge.and_then(|bridge| bridge.mac_limit),
        bridge_ports,
        flood,
        flood_group: None,
        suppress: bridge.is_some_and(|bridge| bridge.neighbor_suppression),
        snoops: bridge.is_some_and(|bridge| {
            !bridge.neighbor_suppression
                && bridge.vni.is_some()
                && local.topology.runs_evpn(&local.view.host)
        }),
        tunnel_mtu,
        clamp_mss: bridge.is_some_and(|bridge| bridge.mss_clamp),
        is_transit: matches!(domain, Domain::Transit(..)),
        standby,
        rate_limits,
        mlag_ports: bridge
            .map(|bridge| mlag_ports::of(local, numbering, domain, bridge))
            .unwrap_or_default(),
        source_guards,
        has_isolation: bridge.is_some_and(|bridge| local.index.has_isolated_ports(&bridge.name)),
    }
}
