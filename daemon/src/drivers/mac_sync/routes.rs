//! Maps between MAC table IDs and registry IDs for one image. Each mapping is resolved by name once and cached; a new
//! image rechecks only the bridges that changed.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use bridge_model::compile::{BridgePortKey, BridgePortRoute, Domain};
use bridge_model::replicated::{Members, NodeId};
use bridge_model::topology::{ControlPlane, LinkKey};
use bridge_model::types::{BridgePortId, Fid, Name};
use cluster::macs::{DomainId, MacDomain, PortId, Registry};
use failover::{Host, trunk_hosts};

use crate::state::SiteView;

/// Sentinel ID that matches no bridge port.
const NOWHERE: BridgePortId = BridgePortId(0);

/// The registry IDs of one learning domain.
#[derive(Debug)]
struct Outward {
    domain_id: DomainId,
    /// The registry's port ID for each local bridge port and shared tunnel, indexed by [`BridgePortId`].
    ports: Vec<Option<PortId>>,
}

/// The MAC table IDs of one registry domain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Inward {
    pub(super) fid: Option<Fid>,
    /// The bridge port of each host that has announced a MAC in this domain.
    host_ports: BTreeMap<NodeId, Option<BridgePortId>>,
    /// The bridge port of each tunnel behind which a gateway has announced a MAC in this domain.
    tunnels: BTreeMap<Name, Option<BridgePortId>>,
    /// For each trunk that leads to exactly one Ethernet segment, that segment's bridge port. MACs behind such a trunk
    /// are installed there, whichever host announces them.
    segments: BTreeMap<Name, BridgePortId>,
}

impl Inward {
    /// Returns the bridge port for a MAC that `owner` announces behind its `port`.
    pub(super) fn bridge_port(&self, owner: NodeId, port: Option<&Name>) -> Option<BridgePortId> {
        let segment = port.and_then(|port| self.segments.get(port));
        segment.or_else(|| self.host_ports.get(&owner)?.as_ref()).copied()
    }
}

/// The registry's view of a bridge port in the MAC table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    /// A port of this host, in a bridge that spans hosts.
    Here(DomainId, PortId),
    /// An external VTEP whose MACs the gateways share.
    Vtep(DomainId, PortId),
    /// Any other tunnel.
    External(DomainId),
    /// The bridge spans hosts, and the MAC is gone or behind another host.
    Elsewhere(DomainId),
    /// The bridge exists only on this host, or no longer exists.
    Private,
}

/// The ID mappings of one image.
#[derive(Debug)]
pub(super) struct Routes {
    site: Arc<SiteView>,
    hosts: Members,
    /// The incarnation of each host with a trunk. Empty unless this host is one of several.
    gateways: BTreeMap<Name, u64>,
    outward: HashMap<Fid, Option<Outward>>,
    inward: BTreeMap<DomainId, Inward>,
    /// The keys of `inward`, by bridge.
    domain_ids: BTreeMap<Name, Vec<DomainId>>,
}

/// Returns the bridges whose MACs may map differently in `new`, assuming unchanged trunks.
fn changed_bridges<'a>(old: &'a SiteView, new: &'a SiteView) -> BTreeSet<&'a Name> {
    let fids = new.tables.fids.changed(&old.tables.fids);
    let tables = fids.flat_map(|fid| [old, new].map(|site| site.tables.fids.get(fid)));
    let links = old.topology.vlan_links.diff(&new.topology.vlan_links).into_iter();
    let linked = links.flat_map(|(_, old, new)| [old, new]).flatten().map(|link| &link.bridge);
    let edited =
        old.topology.bridges.diff(&new.topology.bridges).into_iter().map(|(name, ..)| name);
    tables.filter_map(|table| table?.owner.as_ref()).chain(linked).chain(edited).collect()
}

/// Returns the name under which other hosts know a learning domain, or `None` if it is not shared with them.
fn shared_domain(site: &SiteView, fid: Fid) -> Option<MacDomain> {
    let (bridge, payload_vid) = match site.numbering.domain_of(fid)? {
        (Domain::Bridge(bridge), _) => (bridge, None),
        (Domain::Transparent(bridge), payload_vid) => (bridge, payload_vid),
        (Domain::Transit(..), _) => return None,
    };
    site.topology.bridges.get(bridge)?.vni?;
    Some(MacDomain { bridge: bridge.clone(), payload_vid })
}

/// Returns the shared domains that have left the tables. The journal names their MACs by fids that no longer resolve.
pub(super) fn removed_domains(old: &SiteView, new: &SiteView) -> Vec<MacDomain> {
    let fids = new.tables.fids.changed(&old.tables.fids);
    let removed =
        |fid| shared_domain(old, fid).filter(|it| shared_domain(new, fid).as_ref() != Some(it));
    fids.filter_map(|index| removed(Fid(index.try_into().ok()?))).collect()
}

/// Whether a bridge has got or lost a VNI, which decides whether the MACs that it already has are announced.
pub(super) fn has_toggled_vni(old: &SiteView, new: &SiteView) -> bool {
    let mut edits = old.topology.bridges.diff(&new.topology.bridges).into_iter();
    edits.any(|(_, old, new)| old.zip(new).is_some_and(|(a, b)| a.vni.is_some() != b.vni.is_some()))
}

impl Routes {
    pub(super) fn new(site: Arc<SiteView>, hosts: Members) -> Self {
        Self {
            gateways: gateways(&site, &hosts),
            site,
            hosts,
            outward: HashMap::new(),
            inward: BTreeMap::new(),
            domain_ids: BTreeMap::new(),
        }
    }

    pub(super) fn site(&self) -> &Arc<SiteView> {
        &self.site
    }

    /// Whether a gateway has been added or has restarted in this image or member list.
    pub(super) fn lacks_gateway(&self, site: &SiteView, hosts: &Members) -> bool {
        gateways(site, hosts).iter().any(|(name, run)| self.gateways.get(name) != Some(run))
    }

    /// Switches to a new image or member list. Returns the registry domains whose mapping changed, so that their
    /// entries are replayed.
    pub(super) fn follow(
        &mut self,
        site: Arc<SiteView>,
        hosts: Members,
        registry: &Registry,
    ) -> BTreeSet<DomainId> {
        let mut domain_ids: BTreeSet<DomainId> = if hosts == self.hosts
            && site.topology.trunks == self.site.topology.trunks
        {
            let bridges = changed_bridges(&self.site, &site).into_iter();
            bridges.filter_map(|bridge| self.domain_ids.get(bridge)).flatten().copied().collect()
        } else {
            self.inward.keys().copied().collect()
        };
        self.gateways = gateways(&site, &hosts);
        (self.site, self.hosts) = (site, hosts);
        self.outward.clear();
        domain_ids.retain(|domain_id| {
            let Some(before) = self.inward.remove(domain_id) else { return false };
            let mut now = self.look_up(*domain_id, registry);
            let bridge_port =
                |host: &NodeId| (*host, host_port(&self.site, &self.hosts, now.fid, *host));
            now.host_ports = before.host_ports.keys().map(bridge_port).collect();
            let tunnel = |port: &Name| (port.clone(), peer_port(&self.site, now.fid, port.clone()));
            now.tunnels = before.tunnels.keys().map(tunnel).collect();
            *self.inward.entry(*domain_id).or_insert(now) != before
        });
        domain_ids
    }

    /// Drops the mappings of the IDs that the registry may have released.
    pub(super) fn forget_released(&mut self, registry: &Registry) {
        let exists = |domain_id: &DomainId| registry.domain_of(*domain_id).is_some();
        self.outward.clear();
        self.inward.retain(|domain_id, _| exists(domain_id));
        self.domain_ids.retain(|_, domain_ids| {
            domain_ids.retain(exists);
            !domain_ids.is_empty()
        });
    }

    pub(super) fn is_of(&self, site: &Arc<SiteView>, hosts: &Members) -> bool {
        Arc::ptr_eq(&self.site, site) && self.hosts == *hosts
    }

    /// Maps a learning domain, and optionally one of its bridge ports, to registry IDs.
    pub(super) fn outward(
        &mut self,
        fid: Fid,
        bridge_port: Option<BridgePortId>,
        registry: &mut Registry,
    ) -> Route {
        if !self.outward.contains_key(&fid) {
            let known = self.resolve_fid(fid, registry);
            self.outward.insert(fid, known);
        }
        let Some(Some(known)) = self.outward.get(&fid) else { return Route::Private };
        let Some(bridge_port) = bridge_port else { return Route::Elsewhere(known.domain_id) };
        let is_tunnel =
            matches!(self.site.route(fid, bridge_port), Some(BridgePortRoute::Tunnel { .. }));
        match known.ports.get(usize::from(bridge_port.0)).copied().flatten() {
            Some(target) if is_tunnel => Route::Vtep(known.domain_id, target),
            Some(target) => Route::Here(known.domain_id, target),
            None if is_tunnel => Route::External(known.domain_id),
            None => Route::Elsewhere(known.domain_id),
        }
    }

    /// Resolves a learning domain to registry IDs. Returns `None` if it is not shared with other hosts.
    fn resolve_fid(&self, fid: Fid, registry: &mut Registry) -> Option<Outward> {
        let site = &self.site;
        let domain = shared_domain(site, fid)?;
        let table = site.tables.fids.get(fid.index())?;
        let ports = table.bridge_ports.iter().map(|bridge_port| match &bridge_port.route {
            BridgePortRoute::Port { port, .. } => {
                let port = site.tables.ports.get(usize::from(port.0))?;
                Some(registry.port(&port.name))
            }
            BridgePortRoute::Tunnel { peer, .. } if !self.gateways.is_empty() => {
                let peer = site.tables.underlay.peers.get(peer.index()).filter(|it| !it.is_host)?;
                let zone = &site.topology.tunnels.get(&peer.name)?.zone;
                // A controller tells every gateway of its VTEPs' MACs.
                let is_shared =
                    site.topology.tunnel_zones.get(zone)?.control_plane == ControlPlane::None;
                is_shared.then(|| registry.port(&Name::of_peer(&peer.name)))
            }
            BridgePortRoute::Retired | BridgePortRoute::Tunnel { .. } => None,
        });
        let ports = ports.collect();
        Some(Outward { domain_id: registry.domain(&domain), ports })
    }

    /// Returns the MAC table IDs for the MACs that `owner` announces in a registry domain.
    pub(super) fn inward(
        &mut self,
        domain_id: DomainId,
        owner: NodeId,
        registry: &Registry,
    ) -> Option<&Inward> {
        if !self.inward.contains_key(&domain_id) {
            self.domain_ids
                .entry(registry.domain_of(domain_id)?.bridge.clone())
                .or_default()
                .push(domain_id);
            self.inward.insert(domain_id, self.look_up(domain_id, registry));
        }
        let inward = self.inward.get_mut(&domain_id)?;
        let bridge_port = || host_port(&self.site, &self.hosts, inward.fid, owner);
        inward.host_ports.entry(owner).or_insert_with(bridge_port);
        Some(inward)
    }

    /// Returns this host's bridge port to the external VTEP of the port name `tunnel`. The domain must already be cached.
    pub(super) fn tunnel(&mut self, domain_id: DomainId, tunnel: &Name) -> Option<BridgePortId> {
        let inward = self.inward.get_mut(&domain_id)?;
        let bridge_port = || peer_port(&self.site, inward.fid, tunnel.clone());
        *inward.tunnels.entry(tunnel.clone()).or_insert_with(bridge_port)
    }

    /// Returns the number of trunks into the Ethernet segment that `bridge_port` stands for, or 0 for any other port.
    /// The domain must already be cached.
    pub(super) fn trunks_into(&self, domain_id: DomainId, bridge_port: BridgePortId) -> usize {
        let segments = self.inward.get(&domain_id).map(|inward| inward.segments.values());
        segments.into_iter().flatten().filter(|one| **one == bridge_port).count()
    }

    /// Returns the fid of a cached domain.
    pub(super) fn fid(&self, domain_id: DomainId) -> Option<Fid> {
        self.inward.get(&domain_id)?.fid
    }

    /// Whether frames for `bridge_port` are sent to `host`. The domain must already be cached.
    pub(super) fn leads_to(
        &self,
        domain_id: DomainId,
        bridge_port: BridgePortId,
        host: NodeId,
    ) -> bool {
        let route = |bridge_port| self.site.route(self.fid(domain_id)?, bridge_port);
        let host = self.inward.get(&domain_id).and_then(|inward| inward.bridge_port(host, None));
        host.is_some_and(|host| route(host) == route(bridge_port))
    }

    fn look_up(&self, domain_id: DomainId, registry: &Registry) -> Inward {
        let site = &self.site;
        let fid = registry.domain_of(domain_id).and_then(|domain_id| {
            let is_shared = site.topology.bridges.get(&domain_id.bridge)?.vni.is_some();
            let fid = site.numbering.fid_of_bridge(&domain_id.bridge, domain_id.payload_vid)?;
            let (domain, _) = site.numbering.domain_of(fid)?;
            let is_plain = matches!(domain, Domain::Bridge(_));
            (is_shared && !(is_plain && domain_id.payload_vid.is_some())).then_some(fid)
        });
        let domain = fid.and_then(|fid| site.numbering.domain_of(fid)).map(|(domain, _)| domain);
        let segments = domain.map_or_else(BTreeMap::new, |domain| self.segments_by_trunk(domain));
        Inward { fid, host_ports: BTreeMap::new(), tunnels: BTreeMap::new(), segments }
    }

    fn segments_by_trunk(&self, domain: &Domain) -> BTreeMap<Name, BridgePortId> {
        let site = &self.site;
        let index = site.topology.index();
        let links = || index.links_of_bridge(domain.owner());
        let trunks = links().flat_map(|key| index.trunks_of_gateway(&key.gateway_bridge));
        let mut by_trunk = BTreeMap::new();
        for trunk in trunks.filter_map(|trunk| site.topology.trunks.get(trunk)) {
            let leads_to = |key: &&LinkKey| {
                key.gateway_bridge == trunk.gateway_bridge && trunk.allows(key.vid)
            };
            let mut keys = links().filter(leads_to);
            if let (Some(key), None) = (keys.next(), keys.next())
                && let Some(bridge_port) = self.segment_port(domain, key)
            {
                by_trunk.insert(trunk.name.clone(), bridge_port);
            }
        }
        by_trunk
    }

    /// Returns the bridge port of a segment, or `NOWHERE` if MACs that another host found behind its trunks are to be
    /// unknown: this host's own trunks lead there as separate bridge ports, or it may become the segment's forwarder.
    fn segment_port(&self, domain: &Domain, key: &LinkKey) -> Option<BridgePortId> {
        let SiteView { numbering, topology, view, .. } = &*self.site;
        let is_here = |target| numbering.bridge_port_id(domain, &target).is_some();
        numbering.bridge_port_id(domain, &BridgePortKey::segment(key)).or_else(|| {
            let is_unknown = Host { topology, view }.needs_segment(&key.gateway_bridge)
                || BridgePortKey::trunks_of(topology, key).any(is_here);
            is_unknown.then_some(NOWHERE)
        })
    }
}

fn gateways(site: &SiteView, hosts: &Members) -> BTreeMap<Name, u64> {
    let names = trunk_hosts(&site.topology);
    if names.len() < 2 || !names.contains(&site.view.host) {
        return BTreeMap::new();
    }
    let incarnation = |name| hosts.by_name(name).map_or(0, |member| member.incarnation);
    names.into_iter().map(|name| (name.clone(), incarnation(name))).collect()
}

/// Returns the bridge port of the host itself, as opposed to the segments that are reached through its tunnel.
fn host_port(
    site: &SiteView,
    hosts: &Members,
    fid: Option<Fid>,
    host: NodeId,
) -> Option<BridgePortId> {
    peer_port(site, fid, Name::of_peer(&hosts.get(host)?.name))
}

fn peer_port(site: &SiteView, fid: Option<Fid>, port: Name) -> Option<BridgePortId> {
    let (domain, _) = site.numbering.domain_of(fid?)?;
    site.numbering.bridge_port_id(domain, &BridgePortKey::Peer(port))
}
