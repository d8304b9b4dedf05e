//! Numbers that mean the same from one compile to the next, so that what was learned survives a
//! change of something else.
//!
//! A number that is no longer wanted is *retired*: the tables do not use it, yet the MAC table may
//! still hold entries with it. It is handed out again only after [`Numbering::release`], which the
//! writer of the MAC table calls when it has swept those entries away. So a flush costs no scan: it
//! retires the numbers, and the next compile hands out others.

mod ports;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use self::ports::Ports;
use super::{CompileError, Scope};
use crate::topology::{LinkKey, Topology};
use crate::types::{Fid, MemberId, Name, SharedMap, VlanId};

/// A learning domain by name. That of a transparent bridge has one [`Fid`] for each VID, 0 (untagged)
/// included.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Domain {
    /// A bridge.
    Bridge(Name),
    /// A transparent bridge.
    Transparent(Name),
    /// A VID of a gateway bridge that passes from trunk to trunk without a link.
    Transit(Name, VlanId),
}

impl Domain {
    /// The bridge, or the gateway bridge of a transit VID.
    pub fn owner(&self) -> &Name {
        match self {
            Self::Bridge(name) | Self::Transparent(name) | Self::Transit(name, _) => name,
        }
    }

    /// The indices of its tables, if its first fid is `first`.
    pub(super) fn indices(&self, first: Fid) -> Range<usize> {
        first.index()..first.index() + usize::from(self.width())
    }

    /// How many fids it takes.
    const fn width(&self) -> u16 {
        match self {
            Self::Transparent(_) => TRANSPARENT_WIDTH,
            Self::Bridge(_) | Self::Transit(..) => 1,
        }
    }
}

/// A place that a learning domain can send to, by name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Place {
    /// An access port.
    Access(Name),
    /// One VID of a trunk, or one pair.
    Trunk {
        /// The trunk.
        trunk: Name,
        /// The VID of the outer tag.
        vid: VlanId,
        /// The VID of the inner tag, of a pair.
        inner_vid: Option<VlanId>,
    },
    /// One VID of the physical side of a gateway bridge, or one pair, by whatever trunk it is reached, here
    /// or on another host: what is known of its stations outlasts the trunk.
    Segment {
        /// The gateway bridge.
        gateway_bridge: Name,
        /// The VID of the outer tag.
        vid: VlanId,
        /// The VID of the inner tag, of a pair.
        inner_vid: Option<VlanId>,
    },
    /// Another host or a foreign endpoint: the name of its port, [`Name::of_peer`].
    Peer(Name),
    /// A number that is set aside for a VLAN of this trunk, from a takeover until the next compile. Nothing is learned
    /// behind it.
    Standby(Name, VlanId, Option<VlanId>),
}

impl Place {
    /// The segment that a VLAN link leads to.
    pub fn segment(key: &LinkKey) -> Self {
        let LinkKey { gateway_bridge, vid, inner_vid } = key.clone();
        Self::Segment { gateway_bridge, vid, inner_vid }
    }

    /// The trunks behind which a host that forwards the VLAN of a link may have it, each a place.
    pub fn trunks_of(topology: &Topology, key: &LinkKey) -> impl Iterator<Item = Self> {
        let trunks = topology.trunks.values();
        let of_gateway = trunks.filter(|trunk| trunk.gateway_bridge == key.gateway_bridge);
        of_gateway.map(|trunk| Self::Trunk {
            trunk: trunk.name.clone(),
            vid: key.vid,
            inner_vid: key.inner_vid,
        })
    }

    /// The bridge port; `None` of a segment, which may be reached by another one tomorrow.
    pub fn port(&self) -> Option<&Name> {
        match self {
            Self::Access(port)
            | Self::Trunk { trunk: port, .. }
            | Self::Peer(port)
            | Self::Standby(port, ..) => Some(port),
            Self::Segment { .. } => None,
        }
    }
}

/// What a pair of numbers stands for, as users want to read it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    /// The bridge; the gateway bridge, for a transit VID.
    pub owner: Name,
    /// The bridge port by which it is reached.
    pub port: Name,
    /// The VID on a trunk, be it that of another host; of a transparent bridge, the outer VID of the payload.
    pub vid: Option<VlanId>,
    /// The inner VID of a pair.
    pub inner_vid: Option<VlanId>,
}

/// A segment that is reached by another port than before, and keeps its MACs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReroutedSegment<'a> {
    /// Its gateway bridge.
    pub gateway_bridge: &'a Name,
    /// The VID of its outer tag.
    pub vid: VlanId,
    /// The port before.
    pub from: &'a Name,
    /// The port now.
    pub to: &'a Name,
}

/// Fids of one transparent bridge.
const TRANSPARENT_WIDTH: u16 = 4096;
/// Transparent bridges on one host: their fids are the upper ones, 4096 each.
pub(super) const TRANSPARENT_MAX: u16 = 7;
const FIRST_TRANSPARENT_SLOT: u16 = 16 - TRANSPARENT_MAX;
const LAST_PLAIN_FID: u16 = FIRST_TRANSPARENT_SLOT * TRANSPARENT_WIDTH - 1;

/// Numbers from 1 up to a limit: released ones first, the least of them first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Pool {
    used: u16,
    released: SharedMap<u16, ()>,
}

impl Pool {
    fn take(&mut self, limit: u16) -> Option<u16> {
        let least = self.released.keys().next().copied();
        if let Some(number) = least {
            self.released.remove(&number);
            return Some(number);
        }
        (self.used < limit).then(|| {
            self.used += 1;
            self.used
        })
    }

    fn give_back(&mut self, number: u16) {
        self.released.insert(number, ());
    }
}

/// What is known of one fid, or of the first fid of a transparent bridge.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Numbered {
    domain: Domain,
    retired: bool,
    pool: Pool,
    members: BTreeMap<Place, MemberId>,
    places: BTreeMap<MemberId, Place>,
    /// By which port each segment is reached at present.
    segments: BTreeMap<MemberId, Name>,
    retired_members: BTreeSet<MemberId>,
    /// Where nothing was learned at the last compile.
    unlearned: BTreeSet<Place>,
}

impl Numbered {
    fn fids(&self, first: Fid) -> impl Iterator<Item = Fid> + use<> {
        (first.0..=first.0 + (self.domain.width() - 1)).map(Fid)
    }

    /// Whether it has exactly these places, and reaches segments by these ports.
    fn has<P>(&self, places: &BTreeMap<Place, P>, port: impl Fn(&P) -> &Name) -> bool {
        let mut both = self.members.iter().zip(places);
        let is_same = |((place, member), (wanted, by)): ((&Place, &MemberId), (&Place, &P))| {
            place == wanted
                && (place.port().is_some() || self.segments.get(member) == Some(port(by)))
        };
        self.members.len() == places.len() && both.all(is_same)
    }
}

/// The numbers in use on one host. Deterministic: the same history gives the same numbers. Each compile makes a copy,
/// which shares what it does not change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Numbering {
    domains: SharedMap<Domain, Fid>,
    fids: SharedMap<Fid, Numbered>,
    /// Those of `fids` that are retired, or have a retired member.
    unswept: SharedMap<Fid, ()>,
    plain_pool: Pool,
    ports: Ports,
    /// By [`PeerId`](crate::types::PeerId).
    peers: Arc<[Name]>,
}

impl Numbering {
    /// The most transparent bridges on one host.
    pub const TRANSPARENT_BRIDGES_MAX: u16 = TRANSPARENT_MAX;
    /// The most other bridges and transit VLANs on one host.
    pub const BRIDGES_MAX: u16 = LAST_PLAIN_FID;

    /// The fid of a domain; of a transparent bridge, that of untagged frames.
    pub fn fid_of(&self, domain: &Domain) -> Option<Fid> {
        self.domains.get(domain).copied()
    }

    /// The fid in which a bridge learns: of a transparent one, for frames whose outer tag has
    /// `payload_vid`.
    pub fn fid_of_bridge(&self, bridge: &Name, payload_vid: Option<VlanId>) -> Option<Fid> {
        if let Some(fid) = self.fid_of(&Domain::Bridge(bridge.clone())) {
            return Some(fid);
        }
        let base = self.fid_of(&Domain::Transparent(bridge.clone()))?;
        Some(Fid(base.0 + payload_vid.map_or(0, VlanId::get)))
    }

    /// The number of a place in a domain.
    pub fn member_of(&self, domain: &Domain, place: &Place) -> Option<MemberId> {
        self.fids.get(&self.fid_of(domain)?)?.members.get(place).copied()
    }

    /// What a pair of numbers stands for; `None` if it is not in use (any more).
    pub fn locate(&self, fid: Fid, member: MemberId) -> Option<Location> {
        let (first, numbered) = self.numbered(fid)?;
        let place = numbered.places.get(&member).filter(|_| !numbered.retired)?;
        let payload_vid = VlanId::new(fid.0 - first.0).ok();
        let (vid, inner_vid) = match place {
            Place::Access(_) | Place::Peer(_) => (payload_vid, None),
            Place::Trunk { vid, inner_vid, .. }
            | Place::Segment { vid, inner_vid, .. }
            | Place::Standby(_, vid, inner_vid) => (Some(*vid), *inner_vid),
        };
        let port = place.port().or_else(|| numbered.segments.get(&member))?.clone();
        Some(Location { owner: numbered.domain.owner().clone(), port, vid, inner_vid })
    }

    /// The gateway bridge, if a pair of numbers stands for one of its segments.
    pub fn segment_of(&self, fid: Fid, member: MemberId) -> Option<&Name> {
        match self.numbered(fid)?.1.places.get(&member)? {
            Place::Segment { gateway_bridge, .. } => Some(gateway_bridge),
            Place::Access(_) | Place::Trunk { .. } | Place::Peer(_) | Place::Standby(..) => None,
        }
    }

    /// The segments that have kept their numbers since `before`, and have another port.
    pub fn rerouted<'a>(&'a self, before: &'a Self) -> Vec<ReroutedSegment<'a>> {
        let mut rerouted = Vec::new();
        for (_, was, now) in before.fids.diff(&self.fids) {
            let Some((was, now)) = was.zip(now) else { continue };
            for (member, to) in &now.segments {
                if let Some(from) = was.segments.get(member)
                    && from != to
                    && let Some(Place::Segment { gateway_bridge, vid, .. }) = now.places.get(member)
                    && was.places.get(member) == now.places.get(member)
                {
                    rerouted.push(ReroutedSegment { gateway_bridge, vid: *vid, from, to });
                }
            }
        }
        rerouted
    }

    /// Whether a pair of numbers stands for a place in `scope`.
    pub fn covers(
        &self,
        scope: &Scope,
        topology: &Topology,
        (fid, member): (Fid, MemberId),
    ) -> bool {
        let numbered = self.numbered(fid).map(|(_, numbered)| numbered).filter(|n| !n.retired);
        let place =
            numbered.and_then(|numbered| Some((&numbered.domain, numbered.places.get(&member)?)));
        place.is_some_and(|(domain, place)| scope.covers(topology, domain, place))
    }

    /// The domain that a fid belongs to, and the outer VID of the payload if it is that of a
    /// transparent bridge.
    pub fn domain_of(&self, fid: Fid) -> Option<(&Domain, Option<VlanId>)> {
        let (first, numbered) = self.numbered(fid).filter(|(_, numbered)| !numbered.retired)?;
        Some((&numbered.domain, VlanId::new(fid.0 - first.0).ok()))
    }

    /// Retires every member in `scope`, so that the next compile gives their places other numbers
    /// and everything learned there is void. Returns those retired now.
    pub fn retire(&mut self, topology: &Topology, scope: &Scope) -> Vec<(Fid, MemberId)> {
        let mut retired = Vec::new();
        for (&first, numbered) in &self.fids.clone() {
            for member in
                &self.retire_members(first, |place| scope.covers(topology, &numbered.domain, place))
            {
                retired.extend(numbered.fids(first).map(|fid| (fid, *member)));
            }
        }
        retired
    }

    /// Every retired member that is not released yet.
    pub fn retired(&self) -> Vec<(Fid, MemberId)> {
        let mut retired = Vec::new();
        for (first, numbered) in self.unswept() {
            for member in &numbered.retired_members {
                retired.extend(numbered.fids(first).map(|fid| (fid, *member)));
            }
        }
        retired
    }

    /// Every retired fid that is not released yet: all entries under it are void.
    pub fn retired_fids(&self) -> Vec<Fid> {
        self.unswept()
            .filter(|(_, numbered)| numbered.retired)
            .flat_map(|(first, numbered)| numbered.fids(first))
            .collect()
    }

    /// Makes retired numbers available again. The caller has removed every entry that uses them. Of a
    /// transparent bridge the first fid stands for all: release them together, as they were retired.
    /// Numbers that are not retired are left alone.
    pub fn release(&mut self, members: &[(Fid, MemberId)], fids: &[Fid]) {
        for (fid, member) in members {
            if let Some(numbered) = self.fids.get_mut(fid)
                && numbered.retired_members.remove(member)
            {
                numbered.pool.give_back(member.0);
                if numbered.retired_members.is_empty() {
                    self.unswept.remove(fid);
                }
            }
        }
        for fid in fids {
            let Some(numbered) = self.fids.get(fid).filter(|numbered| numbered.retired) else {
                continue;
            };
            if numbered.domain.width() == 1 {
                self.plain_pool.give_back(fid.0);
            }
            self.fids.remove(fid);
            self.unswept.remove(fid);
        }
    }

    fn numbered(&self, fid: Fid) -> Option<(Fid, &Numbered)> {
        let first =
            if fid.0 > LAST_PLAIN_FID { Fid(fid.0 - fid.0 % TRANSPARENT_WIDTH) } else { fid };
        Some((first, self.fids.get(&first)?))
    }

    fn unswept(&self) -> impl Iterator<Item = (Fid, &Numbered)> {
        self.unswept.keys().filter_map(|fid| self.numbered(*fid))
    }

    /// The domains that have a number.
    pub(super) fn domains(&self) -> impl Iterator<Item = &Domain> {
        self.domains.keys()
    }

    /// The domains in which members were [retired](Self::retire) since the compile that left `before`.
    pub(super) fn flushed_since<'a>(
        &'a self,
        before: &'a Self,
    ) -> impl Iterator<Item = &'a Domain> {
        let both =
            before.fids.diff(&self.fids).into_iter().filter_map(|(_, was, now)| was.zip(now));
        both.filter(|(was, now)| was.members.len() != now.members.len()).map(|(_, now)| &now.domain)
    }

    /// Returns the members that it has retired, ascending.
    fn retire_members(&mut self, fid: Fid, goes: impl Fn(&Place) -> bool) -> Vec<MemberId> {
        let places = self.fids.get(&fid).into_iter().flat_map(|numbered| &numbered.places);
        let gone: Vec<MemberId> =
            places.filter(|(_, place)| goes(place)).map(|(member, _)| *member).collect();
        if !gone.is_empty()
            && let Some(numbered) = self.fids.get_mut(&fid)
        {
            for place in gone.iter().filter_map(|member| numbered.places.remove(member)) {
                numbered.members.remove(&place);
            }
            numbered.retired_members.extend(&gone);
            self.unswept.insert(fid, ());
        }
        gone
    }

    /// Retires a fid as a whole, so that its members need no sweep of their own.
    pub(super) fn retire_domain(&mut self, domain: &Domain) {
        if let Some(fid) = self.domains.remove(domain)
            && let Some(numbered) = self.fids.get_mut(&fid)
        {
            numbered.retired = true;
            numbered.members.clear();
            numbered.places.clear();
            numbered.retired_members.clear();
            self.unswept.insert(fid, ());
        }
    }

    /// Numbers exactly these `places` of a domain, each with what says by which `port` it is reached: known ones keep
    /// their numbers, the rest are retired.
    ///
    /// A place loses its number, and with that its entries, when its port has `moved` or it becomes `unlearned`. So does
    /// one that learns again, which makes MAC sync repeat what other hosts have announced.
    pub(super) fn assign<P>(
        &mut self,
        domain: &Domain,
        places: &BTreeMap<Place, P>,
        port: impl Fn(&P) -> &Name,
        unlearned: BTreeSet<Place>,
        moved: &BTreeSet<Name>,
    ) -> Result<(), CompileError> {
        let fid = self.fid_of(domain).map_or_else(|| self.allot(domain), Ok)?;
        if places.len() > usize::from(MemberId::MAX.0) {
            let (owner, count) = (domain.owner().clone(), places.len());
            return Err(CompileError::TooManyMembers { owner, count });
        }
        let toggled = &self.fids[&fid].unlearned ^ &unlearned;
        let retired = self.retire_members(fid, |place| {
            !places.contains_key(place)
                || toggled.contains(place)
                || place.port().is_some_and(|port| moved.contains(port))
        });
        let is_same =
            retired.is_empty() && toggled.is_empty() && self.fids[&fid].has(places, &port);
        if !is_same && let Some(numbered) = self.fids.get_mut(&fid) {
            numbered.unlearned = unlearned;
            for place in places.keys() {
                if numbered.members.contains_key(place) {
                    continue;
                }
                let number = numbered.pool.take(MemberId::MAX.0).ok_or_else(|| {
                    CompileError::MembersExhausted {
                        owner: domain.owner().clone(),
                        retired: numbered.retired_members.len(),
                    }
                })?;
                numbered.members.insert(place.clone(), MemberId(number));
                numbered.places.insert(MemberId(number), place.clone());
            }
            let segments = places.iter().filter(|(place, _)| place.port().is_none());
            let by_number = segments
                .filter_map(|(place, by)| Some((*numbered.members.get(place)?, port(by).clone())));
            numbered.segments = by_number.collect();
        }
        Ok(())
    }

    fn allot(&mut self, domain: &Domain) -> Result<Fid, CompileError> {
        let fid = match domain {
            Domain::Transparent(bridge) => (FIRST_TRANSPARENT_SLOT..16)
                .map(|slot| Fid(slot * TRANSPARENT_WIDTH))
                .find(|fid| !self.fids.contains_key(fid))
                .ok_or_else(|| CompileError::TooManyTransparentBridges {
                    bridge: bridge.clone(),
                    limit: TRANSPARENT_MAX,
                })?,
            Domain::Bridge(owner) | Domain::Transit(owner, _) => {
                Fid(self.plain_pool.take(LAST_PLAIN_FID).ok_or_else(|| {
                    CompileError::FidsExhausted { owner: owner.clone(), limit: LAST_PLAIN_FID }
                })?)
            }
        };
        self.domains.insert(domain.clone(), fid);
        self.fids.insert(
            fid,
            Numbered {
                domain: domain.clone(),
                retired: false,
                pool: Pool::default(),
                members: BTreeMap::new(),
                places: BTreeMap::new(),
                segments: BTreeMap::new(),
                retired_members: BTreeSet::new(),
                unlearned: BTreeSet::new(),
            },
        );
        Ok(fid)
    }
}
