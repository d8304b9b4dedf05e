//! Compiles the learning domains: their bridge ports and flood lists.

mod mac_policies;
mod mlag_ports;
mod planned_port;
mod port_object;
mod standby;
mod vnis;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::mac_policies::Policies;
use self::planned_port::{Egress, PlannedPort, PlannedVteps, push_tags};
use self::port_object::PortObject;
use super::flood_groups;
use crate::compile::input::HostView;
use crate::compile::numbering::{
    BridgePortKey, Domain, Numbering, VtepIds, VtepKeys, WantedVteps, interleave, trunk_port_key,
};
use crate::compile::output::{
    BridgePort, BridgePortRoute, CompileError, FidTable, ISOLATED_GROUP, PushTags, Redirect,
    TUNNEL_GROUP, Tables,
};
use crate::compile::resolve::{Lease, Local, LocalPeer, VtepFinder, VtepLists, bridge_domain};
use crate::topology::{Ageing, Bridge, LinkKey, MacPolicy, RedundancyMode, VlanSet};
use crate::types::{Name, PeerId, SegmentId, Vni};

/// The learning domains being compiled, with their bridge ports, keyed by name.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// The bridge ports other than `vteps`.
    domains: BTreeMap<Domain, BTreeMap<BridgePortKey, PlannedPort>>,
    vteps: BTreeMap<Domain, PlannedVteps>,
}

impl Plan {
    pub(crate) fn new<'a>(
        local: &'a Local<'_>,
        finder: VtepFinder<'a>,
    ) -> Result<Self, CompileError> {
        let mut plan = Self::of_routes(local, finder)?;
        let policies = Policies::new(local.topology);
        plan.set_policies(&policies);
        for (domain, bridge_ports) in &mut plan.domains {
            standby::plan(local, &policies, domain, bridge_ports);
        }
        Ok(plan)
    }

    /// Plans all but the MAC policies and the standby entries.
    pub(crate) fn of_routes<'a>(
        local: &'a Local<'_>,
        finder: VtepFinder<'a>,
    ) -> Result<Self, CompileError> {
        let mut plan = Self::default();
        plan.add_access_ports(local);
        plan.add_links(local);
        plan.add_transit(local);
        plan.add_remote_segments(local);
        plan.add_peers(local, finder)?;
        Ok(plan)
    }

    fn set_policies(&mut self, policies: &Policies<'_>) {
        for (domain, bridge_ports) in &mut self.domains {
            for (port_key, planned) in bridge_ports {
                planned.policy = policies.policy_for(domain, port_key);
            }
        }
        for (domain, vteps) in &mut self.vteps {
            vteps.policy = policies.policy_for(domain, &vteps.list.keys[0]);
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

    /// Adds the other hosts and external VTEPs to each bridge that they share with this host. It stops at the limit,
    /// because a short site can have millions of pairs of peer and bridge, which would exhaust the memory before the
    /// image refuses them.
    fn add_peers<'a>(
        &mut self,
        local: &'a Local<'_>,
        mut finder: VtepFinder<'a>,
    ) -> Result<(), CompileError> {
        let limit = HostView::BRIDGE_PORTS_MAX;
        let mut count = 0;
        for (domain, bridge_ports) in &mut self.domains {
            if let Some((bridge, vni)) = tunnelled_bridge(local, domain) {
                for (id, peer) in hosts_of(local, bridge) {
                    let planned = PlannedPort::new(Egress::Tunnel { peer: id, vni }, &peer.port);
                    bridge_ports.insert(BridgePortKey::Peer(peer.port.clone()), planned);
                }
                let list = finder.find(local, &bridge.name, vni);
                count += list.peers.len();
                if !list.peers.is_empty() {
                    let planned = PlannedVteps { list, vni, policy: MacPolicy::OPEN };
                    self.vteps.insert(domain.clone(), planned);
                }
            }
            count += bridge_ports.len() + 1;
            if count > limit {
                return Err(CompileError::TooManyBridgePortsInAll { limit });
            }
        }
        Ok(())
    }

    /// Replaces the lists of the bridges that are compiled.
    pub(crate) fn keep_vteps(&self, local: &Local<'_>, lists: &mut VtepLists) {
        for bridge in &local.extent.bridges {
            let planned = self.vteps.get(&bridge_domain(local, bridge));
            match planned.map(|planned| (planned.vni, Arc::clone(&planned.list))) {
                Some((vni, list)) => {
                    let is_kept = |(of, kept): &(Vni, _)| *of == vni && Arc::ptr_eq(kept, &list);
                    if !lists.get(bridge).is_some_and(is_kept) {
                        lists.insert(bridge.clone(), (vni, list));
                    }
                }
                None => drop(lists.remove(bridge)),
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
        let none = WantedVteps { keys: &VtepKeys::default(), is_unlearned: false };
        for (domain, bridge_ports) in &self.domains {
            let vteps = self.vteps.get(domain).map_or(none, PlannedVteps::wanted);
            let unlearned = bridge_ports.iter().filter(|(_, planned)| !planned.policy.learns());
            let unlearned: BTreeSet<BridgePortKey> =
                unlearned.map(|(port_key, _)| port_key.clone()).collect();
            numbering.assign(
                domain,
                bridge_ports,
                |planned| &planned.port,
                unlearned,
                vteps,
                &moved,
            )?;
        }
        Ok(())
    }

    /// Writes the domains, with their VNIs and flood groups.
    pub(crate) fn write(&self, local: &Local<'_>, numbering: &Numbering, tables: &mut Tables) {
        let Tables { fids, underlay, .. } = tables;
        for (domain, bridge_ports) in &self.domains {
            let Some(fid) = numbering.fid_of(domain) else { continue };
            let vteps = self.vteps.get(domain).zip(numbering.vtep_ids(fid));
            let mut table = fid_table(local, numbering, domain, bridge_ports, vteps);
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

/// The other hosts that a bridge sends to: those with a port or VLAN link in it, unless they are down.
fn hosts_of<'l>(
    local: &'l Local<'_>,
    bridge: &Bridge,
) -> impl Iterator<Item = (PeerId, &'l LocalPeer)> {
    let mut hosts =
        local.hosts_of(bridge, |key| local.df_roles.receivers(&key.gateway_bridge, key.vid));
    hosts.extend(&local.underlay.peers.siblings);
    if local.view.fabric.assigns_vni(bridge) {
        hosts.clear();
    }
    let ids = hosts.into_iter().filter_map(|name| local.usable_peer(name, &bridge.name));
    ids.map(|id| (id, &local.underlay.peers.list[id.index()]))
}

impl Redirect {
    /// The redirect mode for the segment of a VLAN link that this host does not forward.
    fn of(local: &Local<'_>, key: &LinkKey) -> Self {
        let trunks = local.trunks.iter().filter(|trunk| trunk.gateway.name == key.gateway_bridge);
        // The relay holds frames until the new DF forwards, which a redirect cannot.
        let relays = local.df_roles.switchover_role(&key.gateway_bridge, key.vid).is_some();
        let mut idle = trunks.filter(|trunk| trunk.is_up && !(relays && trunk.is_usable));
        match idle.find(|trunk| trunk.carried.contains(key.vid)) {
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
    vteps: Option<(&PlannedVteps, &VtepIds)>,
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
    let mut bridge_ports = vec![unused; vteps.map_or(1, |(_, ids)| ids.id_limit())];
    let (mut flood, mut standby, mut rate_limits) = (Vec::new(), Vec::new(), Vec::new());
    let mut source_guards = Vec::new();
    let (mut tunnel_mtu, mut vtep_keys, mut vtep_ids) = (None, &[][..], &[][..]);
    if let Some((vteps, ids)) = vteps {
        (tunnel_mtu, vtep_keys, vtep_ids) = (vteps.list.mtu, &vteps.list.keys[..], ids.ids());
        vteps.write(vtep_ids, &mut bridge_ports);
    }
    for (before, other) in interleave(vtep_keys, planned) {
        flood.extend_from_slice(&vtep_ids[before]);
        let Some((port_key, planned)) = other else { break };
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
                && local.topology.advertises_addresses(&local.view.host)
        }),
        tunnel_mtu,
        clamp_mss: bridge.is_some_and(|bridge| bridge.mss_clamp),
        is_transit: matches!(domain, Domain::Transit(..)),
        standby,
        rate_limits,
        mlag_ports: bridge
            .map_or_default(|bridge| mlag_ports::of(local, numbering, domain, bridge)),
        source_guards,
        has_isolation: bridge.is_some_and(|bridge| local.index.has_isolated_ports(&bridge.name)),
    }
}
