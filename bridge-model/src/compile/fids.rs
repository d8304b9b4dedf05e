//! Learning domains: who is a member, who is flooded to.

mod failover;

use std::collections::{BTreeMap, BTreeSet};

use self::failover::PlannedStandby;
use super::local::{Lease, Local, LocalTrunk};
use super::policies::Policies;
use super::underlay::{self, LocalPeer};
use super::{
    CompileError, Domain, FidTable, Member, MemberRoute, Note, Numbering, Place, PushTags,
    Redirect, StaticMacs, TUNNEL_GROUP, Tables, groups,
};
use crate::topology::{
    Ageing, Bridge, GatewayBridge, Kind, LinkKey, MacPolicy, ObjectRef, StaticMac, TrunkPort,
    VlanSet,
};
use crate::types::{InterfaceId, Name, PeerId, SegmentId, VlanId, Vni};

/// A place that a domain can send to at present.
#[derive(Debug)]
struct Planned {
    way: Way,
    split_horizon: u16,
    segment: SegmentId,
    /// The port by which it is reached.
    port: Name,
    is_flooded_to: bool,
    redirect: Redirect,
    policy: MacPolicy,
    standby: Option<Box<PlannedStandby>>,
}

impl Planned {
    fn new(way: Way, port: &Name) -> Self {
        let split_horizon = if matches!(way, Way::Tunnel { .. }) { TUNNEL_GROUP } else { 0 };
        let (segment, port) = (SegmentId::NONE, port.clone());
        Self {
            way,
            split_horizon,
            segment,
            port,
            is_flooded_to: true,
            redirect: Redirect::Never,
            policy: MacPolicy::OPEN,
            standby: None,
        }
    }

    /// A VLAN link by a trunk of this host. `group` is the link's split-horizon group.
    fn by_trunk(local: &Local<'_>, trunk: &LocalTrunk<'_>, key: &LinkKey, group: u16) -> Self {
        let (interface, push) = (trunk.interface, push_tags(trunk.trunk, key));
        let mut planned =
            Self::new(Way::Port { interface, vid: Some(key.vid), push }, &trunk.trunk.name);
        planned.is_flooded_to = trunk.floods.contains(key.vid);
        if trunk.gateway.has_segments() || local.rights.is_granted(&key.gateway_bridge) {
            planned.segment = local.segment_id(key);
        }
        if !trunk.gateway.has_segments() && !trunk.gateway.transits() {
            planned.split_horizon = group;
        }
        planned
    }

    fn member(&self, numbering: &Numbering) -> Option<Member> {
        let port = numbering.port_id(&self.port)?;
        let route = match self.way {
            Way::Port { interface, vid, push } => MemberRoute::Port { interface, port, vid, push },
            Way::Tunnel { peer, vni } => MemberRoute::Tunnel { peer, vni },
            Way::None => MemberRoute::Retired,
        };
        let Self { split_horizon, segment, redirect, policy, .. } = *self;
        Some(Member { route, split_horizon, segment, redirect, policy })
    }
}

/// How to get to a place.
#[derive(Clone, Copy, Debug)]
enum Way {
    Port { interface: InterfaceId, vid: Option<VlanId>, push: PushTags },
    Tunnel { peer: PeerId, vni: Vni },
    None,
}

/// The learning domains that are compiled, with their members, by name.
#[derive(Debug)]
pub(super) struct Plan {
    domains: BTreeMap<Domain, BTreeMap<Place, Planned>>,
}

/// The domain in which a bridge learns.
pub(super) fn bridge_domain(local: &Local<'_>, bridge: &Name) -> Domain {
    match local.topology.bridges.get(bridge) {
        Some(found) if found.transparent => Domain::Transparent(bridge.clone()),
        _ => Domain::Bridge(bridge.clone()),
    }
}

impl Plan {
    pub(super) fn new(local: &Local<'_>) -> Self {
        let mut plan = Self { domains: BTreeMap::new() };
        plan.add_access_ports(local);
        plan.add_links(local);
        plan.add_transit(local);
        plan.add_peers(local);
        plan.add_distant_segments(local);
        let policies = Policies::new(local.topology);
        plan.set_policies(&policies);
        for (domain, members) in &mut plan.domains {
            failover::plan(local, &policies, domain, members);
        }
        plan
    }

    fn set_policies(&mut self, policies: &Policies<'_>) {
        for (domain, members) in &mut self.domains {
            for (place, planned) in members {
                planned.policy = policies.at(domain, place);
            }
        }
    }

    fn domain(&mut self, domain: Domain) -> &mut BTreeMap<Place, Planned> {
        self.domains.entry(domain).or_default()
    }

    fn add_access_ports(&mut self, local: &Local<'_>) {
        for access in
            local.accesses.iter().filter(|one| local.extent.bridges.contains(&one.bridge.name))
        {
            let members = self.domain(bridge_domain(local, &access.bridge.name));
            if access.is_usable {
                let (interface, push) = (access.interface, PushTags::None);
                let way = Way::Port { interface, vid: None, push };
                let port = &access.port.name;
                members.insert(Place::Access(port.clone()), Planned::new(way, port));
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
                let members = self.domain(bridge_domain(local, &link.bridge));
                let bridge = local.topology.bridges.get(&link.bridge);
                let bridge_up = bridge.is_some_and(|bridge| bridge.admin.is_up());
                if bridge_up && trunk.forwards.contains(key.vid) {
                    let (port, planned) =
                        (&trunk.trunk.name, Planned::by_trunk(local, trunk, key, *group));
                    members.insert(trunk_place(trunk.gateway, port, key), planned);
                }
            }
        }
    }

    /// VIDs that pass from trunk to trunk, whether they lead to a bridge elsewhere or not. What needs a lease to
    /// get into a bridge passes on without one.
    fn add_transit(&mut self, local: &Local<'_>) {
        let mut linked = BTreeMap::new();
        for trunk in local.trunks.iter().filter(|local| local.gateway.transits()) {
            let gateway = &trunk.gateway.name;
            let linked: &VlanSet =
                linked.entry(gateway).or_insert_with(|| local.topology.linked_vids(gateway));
            let is_leased = local.rights.is_granted(gateway);
            let lease = if is_leased { Lease::Over } else { Lease::Valid };
            for vid in local.extent.among(gateway, &trunk.transits(linked, lease)).iter() {
                let members = self.domain(Domain::Transit(gateway.clone(), vid));
                if trunk.is_usable {
                    let key = LinkKey { gateway_bridge: gateway.clone(), vid, inner_vid: None };
                    let way = Way::Port {
                        interface: trunk.interface,
                        vid: Some(vid),
                        push: push_tags(trunk.trunk, &key),
                    };
                    let port = &trunk.trunk.name;
                    members.insert(trunk_place(trunk.gateway, port, &key), Planned::new(way, port));
                }
            }
        }
    }

    /// Other hosts and foreign endpoints, in every bridge that is here and there.
    fn add_peers(&mut self, local: &Local<'_>) {
        for (domain, members) in &mut self.domains {
            let Some((bridge, vni)) = tunnelled(local, domain) else { continue };
            for (id, peer) in peers_of(local, bridge) {
                let planned = Planned::new(Way::Tunnel { peer: id, vni }, &peer.port);
                members.insert(Place::Peer(peer.port.clone()), planned);
            }
        }
    }

    /// Segments that this host does not forward, behind the host that does or may soon.
    fn add_distant_segments(&mut self, local: &Local<'_>) {
        for (key, link) in &local.links {
            let domain = bridge_domain(local, &link.bridge);
            let Some((bridge, vni)) = tunnelled(local, &domain) else { continue };
            if local.view.fabric.has_chosen(bridge) {
                continue;
            }
            let Some(members) = self.domains.get_mut(&domain) else { continue };
            let place = Place::segment(key);
            if members.contains_key(&place) || !local.is_one_place(key) {
                continue;
            }
            if let Some(peer) = local.hosts_of_segment(key).next() {
                let port = &local.underlay.peers.list[peer.index()].port;
                let mut planned = Planned::new(Way::Tunnel { peer, vni }, port);
                planned.is_flooded_to = false;
                planned.redirect = Redirect::of(local, key);
                if local.trunks.iter().any(|trunk| trunk.takes_for(key)) {
                    // What comes in by it is still from there.
                    planned.segment = local.segment_id(key);
                }
                members.insert(place, planned);
            }
        }
    }

    /// Has every place numbered.
    pub(super) fn number(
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
        for (domain, members) in &self.domains {
            let unlearned = members.iter().filter(|(_, planned)| !planned.policy.learns());
            let unlearned: BTreeSet<Place> = unlearned.map(|(place, _)| place.clone()).collect();
            numbering.assign(domain, members, |planned| &planned.port, unlearned, &moved)?;
        }
        Ok(())
    }

    /// Writes the domains, with their VNIs and flood groups.
    pub(super) fn write(&self, local: &Local<'_>, numbering: &Numbering, tables: &mut Tables) {
        let Tables { fids, underlay, .. } = tables;
        for (domain, members) in &self.domains {
            let Some(fid) = numbering.fid_of(domain) else { continue };
            let mut table = fid_table(local, numbering, domain, members);
            if !table.is_transit
                && let Some(bridge) = local.topology.bridges.get(domain.owner())
            {
                underlay.vnis.extend(underlay::vni(local, numbering, bridge, &table));
                groups::add(local, bridge, &mut table, underlay);
            }
            fids.fill(fids.len()..fid.index(), FidTable::default());
            fids.fill(domain.indices(fid), table);
        }
        while fids.last().is_some_and(|last| last.owner.is_none()) {
            fids.remove_last();
        }
    }
}

/// The bridge of a domain whose frames may use tunnels, and its VNI.
fn tunnelled<'a>(local: &Local<'a>, domain: &Domain) -> Option<(&'a Bridge, Vni)> {
    let (Domain::Bridge(name) | Domain::Transparent(name)) = domain else { return None };
    let bridge = local.topology.bridges.get(name).filter(|bridge| bridge.admin.is_up())?;
    Some((bridge, bridge.vni?))
}

/// The peers that frames of a bridge go to: hosts that have something of the bridge, and foreign
/// endpoints that carry it. One that is down is nowhere.
fn peers_of<'l>(
    local: &'l Local<'_>,
    bridge: &Bridge,
) -> impl Iterator<Item = (PeerId, &'l LocalPeer)> {
    let mut hosts =
        local.hosts_of(bridge, |key| local.rights.receivers(&key.gateway_bridge, key.vid));
    hosts.extend(&local.underlay.peers.siblings);
    if local.view.fabric.has_chosen(bridge) {
        hosts.clear();
    }
    let names = hosts.into_iter().chain(local.index.tunnels_of_bridge(&bridge.name));
    let ids = names.filter_map(|name| local.usable_peer(name, &bridge.name));
    ids.map(|id| (id, &local.underlay.peers.list[id.index()]))
}

/// The place of a VID, or a pair, of a trunk that forwards it.
pub(super) fn trunk_place(gateway: &GatewayBridge, trunk: &Name, key: &LinkKey) -> Place {
    if gateway.has_segments() {
        Place::segment(key)
    } else {
        Place::Trunk { trunk: trunk.clone(), vid: key.vid, inner_vid: key.inner_vid }
    }
}

fn push_tags(trunk: &TrunkPort, key: &LinkKey) -> PushTags {
    let tpid = trunk.tpid;
    match key.inner_vid {
        None if trunk.untagged_vid() == Some(key.vid) => PushTags::Native(tpid, key.vid),
        None => PushTags::One(tpid, key.vid),
        Some(inner) => PushTags::Two(tpid, key.vid, inner),
    }
}

fn fid_table(
    local: &Local<'_>,
    numbering: &Numbering,
    domain: &Domain,
    planned: &BTreeMap<Place, Planned>,
) -> FidTable {
    let bridge = match domain {
        Domain::Bridge(name) | Domain::Transparent(name) => local.topology.bridges.get(name),
        Domain::Transit(..) => None,
    };
    let unused = Member {
        route: MemberRoute::Retired,
        split_horizon: 0,
        segment: SegmentId::NONE,
        redirect: Redirect::Never,
        policy: MacPolicy::OPEN,
    };
    let mut members = vec![unused];
    let (mut flood, mut standby) = (Vec::new(), Vec::new());
    let mut tunnel_mtu: Option<u16> = None;
    for (place, planned) in planned {
        let number = numbering.member_of(domain, place);
        let (Some(member), Some(found)) = (number, planned.member(numbering)) else {
            continue;
        };
        if members.len() <= member.index() {
            members.resize(member.index() + 1, unused);
        }
        members[member.index()] = found;
        if let Way::Tunnel { peer, .. } = planned.way {
            let mtu = local.underlay.peers.list.get(peer.index()).and_then(LocalPeer::inner_mtu);
            tunnel_mtu = tunnel_mtu.into_iter().chain(mtu).min();
        }
        standby.extend(planned.standby(member, numbering));
        if planned.is_flooded_to {
            flood.push(member);
        }
    }
    FidTable {
        owner: Some(domain.owner().clone()),
        ageing: bridge.map_or(Ageing::default(), |bridge| bridge.ageing).get(),
        mac_limit: bridge.and_then(|bridge| bridge.mac_limit),
        members,
        flood,
        flood_group: None,
        suppress: bridge.is_some_and(|bridge| bridge.neighbor_suppression),
        tunnel_mtu,
        clamp_mss: bridge.is_some_and(|bridge| bridge.mss_clamp),
        is_transit: matches!(domain, Domain::Transit(..)),
        standby,
    }
}

/// Adds the static MACs of a bridge that are in force here. Returns notes on the others that concern this host: their
/// port is bound here, or their bridge is here.
pub(super) fn add_static_macs(
    local: &Local<'_>,
    numbering: &Numbering,
    bridge: &Name,
    in_force: &mut StaticMacs,
) -> Vec<Note> {
    let mut notes = Vec::new();
    for entry in local.topology.statics_of(bridge) {
        let key = &entry.key;
        let place = static_place(local, entry);
        let fid = numbering.fid_of_bridge(&key.bridge, key.payload_vid);
        let domain = bridge_domain(local, &key.bridge);
        let member = place.as_ref().and_then(|place| numbering.member_of(&domain, place));
        if let (Some(fid), Some(member)) = (fid, member) {
            in_force.insert((fid, key.mac), member);
        } else if numbering.port_id(&entry.port).is_some()
            || fid.is_some() && !matches!(place, Some(Place::Access(_)))
        {
            let (entry, port) = (ObjectRef::new(Kind::StaticMac, key), entry.port.clone());
            notes.push(Note::StaticNotInForce { entry, port });
        }
    }
    notes
}

/// The place that a static MAC names. An access port of another host is behind that host. What is in a
/// VLAN of a trunk is in that segment, or where no trunk stands for the others, reached by whoever forwards
/// that VLAN, which may be another trunk of the gateway bridge or another host; `None` if nobody does.
fn static_place(local: &Local<'_>, entry: &StaticMac) -> Option<Place> {
    let topology = local.topology;
    let here = &local.view.host;
    if topology.tunnels.contains_key(&entry.port) {
        return Some(Place::Peer(Name::of_peer(&entry.port)));
    }
    if let (Some(trunk), Some((vid, inner_vid))) = (topology.trunks.get(&entry.port), entry.vid) {
        let gateway = &trunk.gateway_bridge;
        let key = LinkKey { gateway_bridge: gateway.clone(), vid, inner_vid };
        if local.is_one_place(&key) {
            return Some(Place::segment(&key));
        }
        let holder = local.rights.holder(gateway, vid)?;
        if holder != here {
            return Some(Place::Peer(Name::of_peer(holder)));
        }
        let trunk = local.forwarder(gateway, vid, &trunk.name)?.clone();
        return Some(Place::Trunk { trunk, vid, inner_vid });
    }
    let port = topology.access_ports.get(&entry.port);
    Some(match port.and_then(|port| port.binding.as_ref()) {
        Some(binding) if binding.host != *here => Place::Peer(Name::of_peer(&binding.host)),
        _ => Place::Access(entry.port.clone()),
    })
}
