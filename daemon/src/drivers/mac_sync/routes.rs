//! Numbers of the MAC table and numbers of the registry, for one image. Both ways are looked up by name
//! once; a new image costs a look at the bridges that have changed.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use bridge_model::compile::{Domain, MemberRoute, Place};
use bridge_model::replicated::{Members, NodeId};
use bridge_model::topology::LinkKey;
use bridge_model::types::{Fid, MemberId, Name};
use cluster::macs::{DomainId, MacDomain, PortId, Registry};

use crate::state::SiteView;

/// No member has this number.
const NOWHERE: MemberId = MemberId(0);

/// What is behind the numbers of one learning domain.
#[derive(Debug)]
struct Outward {
    space: DomainId,
    /// By [`MemberId`]: ports of this host.
    places: Vec<Option<PortId>>,
}

/// Where a space is in this host's MAC table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Inward {
    pub(super) fid: Option<Fid>,
    /// The member that each host is, of those that have announced something here.
    members: BTreeMap<NodeId, Option<MemberId>>,
    /// The segment that each trunk of a host leads to, if it leads to one only: what is behind it is there,
    /// whichever host says so.
    segments: BTreeMap<Name, MemberId>,
}

impl Inward {
    /// The member for a station that a host announces behind a port of its own.
    pub(super) fn member(&self, owner: NodeId, port: Option<&Name>) -> Option<MemberId> {
        let segment = port.and_then(|port| self.segments.get(port));
        segment.or_else(|| self.members.get(&owner)?.as_ref()).copied()
    }
}

/// What became of a number of the MAC table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    /// A port of this host, in a bridge that is shared.
    Here(DomainId, PortId),
    /// The bridge is shared, the number is not that of a port of this host.
    Elsewhere(DomainId),
    /// The bridge is on this host only, or not at all any more.
    Private,
}

/// The routes of one image.
#[derive(Debug)]
pub(super) struct Routes {
    site: Arc<SiteView>,
    hosts: Members,
    outward: HashMap<Fid, Option<Outward>>,
    inward: BTreeMap<DomainId, Inward>,
    /// The keys of `inward`, by bridge.
    spaces: BTreeMap<Name, Vec<DomainId>>,
}

/// The bridges whose stations may belong elsewhere in `new`, given the same trunks.
fn changed_bridges<'a>(old: &'a SiteView, new: &'a SiteView) -> BTreeSet<&'a Name> {
    let fids = new.tables.fids.changed(&old.tables.fids);
    let tables = fids.flat_map(|fid| [old, new].map(|site| site.tables.fids.get(fid)));
    let links = old.topology.vlan_links.diff(&new.topology.vlan_links).into_iter();
    let linked = links.flat_map(|(_, old, new)| [old, new]).flatten().map(|link| &link.bridge);
    let edited =
        old.topology.bridges.diff(&new.topology.bridges).into_iter().map(|(name, ..)| name);
    tables.filter_map(|table| table?.owner.as_ref()).chain(linked).chain(edited).collect()
}

impl Routes {
    pub(super) fn new(site: Arc<SiteView>, hosts: Members) -> Self {
        Self {
            site,
            hosts,
            outward: HashMap::new(),
            inward: BTreeMap::new(),
            spaces: BTreeMap::new(),
        }
    }

    pub(super) fn site(&self) -> &Arc<SiteView> {
        &self.site
    }

    /// Follows another image, or other members. The spaces whose entries are elsewhere now, or can only
    /// now be anywhere.
    pub(super) fn follow(
        &mut self,
        (site, hosts): (Arc<SiteView>, Members),
        registry: &Registry,
    ) -> BTreeSet<DomainId> {
        let mut spaces: BTreeSet<DomainId> =
            if hosts == self.hosts && site.topology.trunks == self.site.topology.trunks {
                let bridges = changed_bridges(&self.site, &site).into_iter();
                bridges.filter_map(|bridge| self.spaces.get(bridge)).flatten().copied().collect()
            } else {
                self.inward.keys().copied().collect()
            };
        (self.site, self.hosts) = (site, hosts);
        self.outward.clear();
        spaces.retain(|space| {
            let Some(before) = self.inward.remove(space) else { return false };
            let mut now = self.look_up(*space, registry);
            let member =
                |host: &NodeId| (*host, member_of_host(&self.site, &self.hosts, now.fid, *host));
            now.members = before.members.keys().map(member).collect();
            *self.inward.entry(*space).or_insert(now) != before
        });
        spaces
    }

    pub(super) fn is_of(&self, site: &Arc<SiteView>, hosts: &Members) -> bool {
        Arc::ptr_eq(&self.site, site) && self.hosts == *hosts
    }

    /// What a number of the MAC table stands for; without a member, its bridge.
    pub(super) fn outward(
        &mut self,
        (fid, member): (Fid, Option<MemberId>),
        registry: &mut Registry,
    ) -> Route {
        if !self.outward.contains_key(&fid) {
            let known = self.name_fid(fid, registry);
            self.outward.insert(fid, known);
        }
        let Some(Some(known)) = self.outward.get(&fid) else { return Route::Private };
        let Some(member) = member else { return Route::Elsewhere(known.space) };
        match known.places.get(usize::from(member.0)) {
            Some(Some(place)) => Route::Here(known.space, *place),
            Some(None) | None => Route::Elsewhere(known.space),
        }
    }

    /// Who a learning domain is; `None`: nobody whom other hosts know.
    fn name_fid(&self, fid: Fid, registry: &mut Registry) -> Option<Outward> {
        let site = &self.site;
        let (domain, payload_vid) = site.numbering.domain_of(fid)?;
        let (bridge, payload_vid) = match domain {
            Domain::Bridge(bridge) => (bridge, None),
            Domain::Transparent(bridge) => (bridge, payload_vid),
            Domain::Transit(..) => return None,
        };
        site.topology.bridges.get(bridge)?.vni?;
        let table = site.tables.fids.get(fid.index())?;
        let places = table.members.iter().map(|member| match &member.route {
            MemberRoute::Port { port, .. } => {
                let port = site.tables.ports.get(usize::from(port.0))?;
                Some(registry.port(&port.name))
            }
            MemberRoute::Retired | MemberRoute::Tunnel { .. } => None,
        });
        let places = places.collect();
        let space = registry.domain(&MacDomain { bridge: bridge.clone(), payload_vid });
        Some(Outward { space, places })
    }

    /// Where the stations that `owner` announces in a space are in the MAC table.
    pub(super) fn inward(
        &mut self,
        space: DomainId,
        owner: NodeId,
        registry: &Registry,
    ) -> Option<&Inward> {
        if !self.inward.contains_key(&space) {
            self.spaces.entry(registry.domain_of(space)?.bridge.clone()).or_default().push(space);
            self.inward.insert(space, self.look_up(space, registry));
        }
        let inward = self.inward.get_mut(&space)?;
        let member = || member_of_host(&self.site, &self.hosts, inward.fid, owner);
        inward.members.entry(owner).or_insert_with(member);
        Some(inward)
    }

    /// Whether a member of a space that was looked up is a segment.
    pub(super) fn is_segment(&self, space: DomainId, member: MemberId) -> bool {
        self.inward
            .get(&space)
            .is_some_and(|inward| inward.segments.values().any(|one| *one == member))
    }

    /// The domain of a space that was looked up, if frames for one of its members go to this host.
    pub(super) fn leading_to(
        &self,
        space: DomainId,
        member: MemberId,
        host: NodeId,
    ) -> Option<Fid> {
        let inward = self.inward.get(&space)?;
        let members = &self.site.tables.fids.get(inward.fid?.index())?.members;
        let route = |member: MemberId| Some(members.get(member.index())?.route);
        inward
            .fid
            .filter(|_| inward.member(host, None).is_some_and(|host| route(host) == route(member)))
    }

    fn look_up(&self, space: DomainId, registry: &Registry) -> Inward {
        let site = &self.site;
        let fid = registry.domain_of(space).and_then(|space| {
            let is_shared = site.topology.bridges.get(&space.bridge)?.vni.is_some();
            let fid = site.numbering.fid_of_bridge(&space.bridge, space.payload_vid)?;
            let (domain, _) = site.numbering.domain_of(fid)?;
            let is_plain = matches!(domain, Domain::Bridge(_));
            (is_shared && !(is_plain && space.payload_vid.is_some())).then_some(fid)
        });
        let domain = fid.and_then(|fid| site.numbering.domain_of(fid)).map(|(domain, _)| domain);
        let segments = domain.map_or_else(BTreeMap::new, |domain| self.segments_by_trunk(domain));
        Inward { fid, members: BTreeMap::new(), segments }
    }

    fn segments_by_trunk(&self, domain: &Domain) -> BTreeMap<Name, MemberId> {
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
                && let Some(member) = self.member_of_segment(domain, key)
            {
                by_trunk.insert(trunk.name.clone(), member);
            }
        }
        by_trunk
    }

    /// What a segment is here. Where trunks of this host lead there, each a place of its own, what another
    /// host had found behind its trunks is nowhere until it is heard.
    fn member_of_segment(&self, domain: &Domain, key: &LinkKey) -> Option<MemberId> {
        let SiteView { numbering, topology, .. } = &*self.site;
        let is_here = |place| numbering.member_of(domain, &place).is_some();
        let segment = numbering.member_of(domain, &Place::segment(key));
        segment.or_else(|| Place::trunks_of(topology, key).any(is_here).then_some(NOWHERE))
    }
}

/// Not whatever is reached by a tunnel to the host: so are segments that it forwards.
fn member_of_host(
    site: &SiteView,
    hosts: &Members,
    fid: Option<Fid>,
    host: NodeId,
) -> Option<MemberId> {
    let (domain, _) = site.numbering.domain_of(fid?)?;
    site.numbering.member_of(domain, &Place::Peer(Name::of_peer(&hosts.get(host)?.name)))
}
