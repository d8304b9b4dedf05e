//! Assigns IDs that are stable across compiles, so that learned MACs survive unrelated changes.
//!
//! An ID that is no longer needed is *retired*: the tables do not use it, but MAC table entries may still hold it. It
//! is reused only after [`Numbering::release`], which the MAC table's writer calls once it has swept those entries. A
//! flush therefore needs no scan: it retires the IDs, and the next compile assigns new ones.

mod flush_scope;
mod keys;
mod ports;
mod vteps;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::keys::TRANSPARENT_WIDTH;
use self::ports::Ports;
use super::output::CompileError;
use crate::topology::Topology;
use crate::types::{BridgePortId, Fid, Name, SharedMap, VlanId};

pub use flush_scope::Scope;
pub(super) use keys::trunk_port_key;
pub use keys::{BridgePortKey, Domain};
pub(super) use vteps::{VtepIds, VtepKeys, WantedVteps, interleave};

/// The user-visible names behind a (fid, bridge port ID) pair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    /// The bridge; the gateway bridge, for a transit VID.
    pub owner: Name,
    /// The port through which the bridge port is reached.
    pub port: Name,
    /// The VID on a local or remote trunk. For a transparent bridge, the outer VID of the payload.
    pub vid: Option<VlanId>,
    /// The inner VID of a QinQ pair.
    pub inner_vid: Option<VlanId>,
}

/// A segment that has moved to another port and keeps its MACs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReroutedSegment<'a> {
    pub gateway_bridge: &'a Name,
    /// The segment's outer VID.
    pub vid: VlanId,
    /// The previous port.
    pub from: &'a Name,
    /// The current port.
    pub to: &'a Name,
}

/// Maximum number of transparent bridges on one host. They use the highest fids, 4096 each.
pub(super) const TRANSPARENT_MAX: u16 = 7;
const FIRST_TRANSPARENT_SLOT: u16 = 16 - TRANSPARENT_MAX;
const LAST_PLAIN_FID: u16 = FIRST_TRANSPARENT_SLOT * TRANSPARENT_WIDTH - 1;

/// Allocates IDs from 1 up to a limit, reusing the lowest released one first.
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

    fn release(&mut self, number: u16) {
        self.released.insert(number, ());
    }
}

/// The bridge port IDs allocated in one learning domain. A transparent bridge keeps them under its first fid.
#[derive(Clone, Debug, PartialEq, Eq)]
struct DomainIds {
    domain: Domain,
    retired: bool,
    pool: Pool,
    /// The bridge ports other than `vteps`.
    by_key: BTreeMap<BridgePortKey, BridgePortId>,
    by_id: BTreeMap<BridgePortId, BridgePortKey>,
    vteps: Arc<VtepIds>,
    /// The port through which each segment is currently reached.
    segments: BTreeMap<BridgePortId, Name>,
    retired_ports: BTreeSet<BridgePortId>,
    /// The bridge ports that had learning disabled at the last compile.
    unlearned: BTreeSet<BridgePortKey>,
}

impl DomainIds {
    fn fids(&self, first: Fid) -> impl Iterator<Item = Fid> + use<> {
        (first.0..=first.0 + (self.domain.width() - 1)).map(Fid)
    }

    fn key(&self, id: BridgePortId) -> Option<&BridgePortKey> {
        self.by_id.get(&id).or_else(|| self.vteps.key(id))
    }

    /// The number of bridge ports that have an ID.
    fn count(&self) -> usize {
        self.by_key.len() + self.vteps.assigned()
    }

    /// Gives an ID to each of `port_keys` and of the VTEPs that has none, in the order of their keys.
    fn assign_missing<P>(
        &mut self,
        port_keys: &BTreeMap<BridgePortKey, P>,
    ) -> Result<(), CompileError> {
        let Self { domain, pool, by_key, by_id, vteps, retired_ports, .. } = self;
        let mut take = || {
            pool.take(BridgePortId::MAX.0).map(BridgePortId).ok_or_else(|| {
                let (owner, retired) = (domain.owner().clone(), retired_ports.len());
                CompileError::BridgePortIdsExhausted { owner, retired }
            })
        };
        let lacks_ids = vteps.assigned() < vteps.keys().len();
        let steps: Vec<_> = interleave(vteps.keys(), port_keys).collect();
        for (before, other) in steps {
            if lacks_ids {
                Arc::make_mut(vteps).assign(before, &mut take)?;
            }
            if let Some((port_key, _)) = other.filter(|(key, _)| !by_key.contains_key(*key)) {
                let id = take()?;
                by_key.insert(port_key.clone(), id);
                by_id.insert(id, port_key.clone());
            }
        }
        Ok(())
    }

    /// Whether the domain has exactly these bridge ports, and reaches its segments through the same ports.
    fn matches<P>(
        &self,
        port_keys: &BTreeMap<BridgePortKey, P>,
        port: impl Fn(&P) -> &Name,
    ) -> bool {
        let mut both = self.by_key.iter().zip(port_keys);
        let is_same = |((port_key, bridge_port), (wanted, by)): (
            (&BridgePortKey, &BridgePortId),
            (&BridgePortKey, &P),
        )| {
            port_key == wanted
                && (port_key.port().is_some() || self.segments.get(bridge_port) == Some(port(by)))
        };
        self.by_key.len() == port_keys.len() && both.all(is_same)
    }
}

/// The IDs in use on one host. The same history always gives the same IDs. Each compile makes a copy, which shares the
/// unchanged parts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Numbering {
    domains: SharedMap<Domain, Fid>,
    fids: SharedMap<Fid, DomainIds>,
    /// The entries of `fids` that are retired or have a retired bridge port.
    unswept: SharedMap<Fid, ()>,
    plain_pool: Pool,
    ports: Ports,
    /// Peer names, indexed by [`PeerId`](crate::types::PeerId).
    peers: Arc<[Name]>,
}

impl Numbering {
    /// Maximum number of transparent bridges on one host.
    pub const TRANSPARENT_BRIDGES_MAX: u16 = TRANSPARENT_MAX;
    /// Maximum number of non-transparent bridges and transit VLANs on one host.
    pub const BRIDGES_MAX: u16 = LAST_PLAIN_FID;

    /// The fid of a domain. For a transparent bridge, the fid of untagged frames.
    pub fn fid_of(&self, domain: &Domain) -> Option<Fid> {
        self.domains.get(domain).copied()
    }

    /// The fid in which a bridge learns. For a transparent bridge, the fid of frames whose outer tag has `payload_vid`.
    pub fn fid_of_bridge(&self, bridge: &Name, payload_vid: Option<VlanId>) -> Option<Fid> {
        if let Some(fid) = self.fid_of(&Domain::Bridge(bridge.clone())) {
            return Some(fid);
        }
        let base = self.fid_of(&Domain::Transparent(bridge.clone()))?;
        Some(Fid(base.0 + payload_vid.map_or(0, VlanId::get)))
    }

    /// The ID of a bridge port in a domain.
    pub fn bridge_port_id(
        &self,
        domain: &Domain,
        port_key: &BridgePortKey,
    ) -> Option<BridgePortId> {
        let ids = self.fids.get(&self.fid_of(domain)?)?;
        ids.by_key.get(port_key).copied().or_else(|| ids.vteps.id(port_key))
    }

    /// The key of a bridge port ID that is in use.
    pub fn key_of(&self, fid: Fid, bridge_port: BridgePortId) -> Option<&BridgePortKey> {
        self.domain_ids(fid)?.1.key(bridge_port)
    }

    /// The IDs of the external VTEPs of a domain.
    pub(super) fn vtep_ids(&self, fid: Fid) -> Option<&VtepIds> {
        Some(&self.fids.get(&fid)?.vteps)
    }

    /// Resolves a fid and bridge port ID to names. Returns `None` if they are not in use.
    pub fn locate(&self, fid: Fid, bridge_port: BridgePortId) -> Option<Location> {
        let (first, ids) = self.domain_ids(fid)?;
        let port_key = ids.key(bridge_port).filter(|_| !ids.retired)?;
        let payload_vid = VlanId::new(fid.0 - first.0).ok();
        let (vid, inner_vid) = match port_key {
            BridgePortKey::Access(_) | BridgePortKey::Peer(_) => (payload_vid, None),
            BridgePortKey::Trunk { vid, inner_vid, .. }
            | BridgePortKey::Segment { vid, inner_vid, .. }
            | BridgePortKey::Standby(_, vid, inner_vid) => (Some(*vid), *inner_vid),
        };
        let port = port_key.port().or_else(|| ids.segments.get(&bridge_port))?.clone();
        Some(Location { owner: ids.domain.owner().clone(), port, vid, inner_vid })
    }

    /// Returns the gateway bridge if the bridge port is one of its segments.
    pub fn segment_of(&self, fid: Fid, bridge_port: BridgePortId) -> Option<&Name> {
        match self.domain_ids(fid)?.1.by_id.get(&bridge_port)? {
            BridgePortKey::Segment { gateway_bridge, .. } => Some(gateway_bridge),
            BridgePortKey::Access(_)
            | BridgePortKey::Trunk { .. }
            | BridgePortKey::Peer(_)
            | BridgePortKey::Standby(..) => None,
        }
    }

    /// The segments that have kept their IDs since `before` but moved to another port.
    pub fn rerouted<'a>(&'a self, before: &'a Self) -> Vec<ReroutedSegment<'a>> {
        let mut rerouted = Vec::new();
        for (_, was, now) in before.fids.diff(&self.fids) {
            let Some((was, now)) = was.zip(now) else { continue };
            for (bridge_port, to) in &now.segments {
                if let Some(from) = was.segments.get(bridge_port)
                    && from != to
                    && let Some(BridgePortKey::Segment { gateway_bridge, vid, .. }) =
                        now.by_id.get(bridge_port)
                    && was.by_id.get(bridge_port) == now.by_id.get(bridge_port)
                {
                    rerouted.push(ReroutedSegment { gateway_bridge, vid: *vid, from, to });
                }
            }
        }
        rerouted
    }

    /// Whether a bridge port is in `scope`.
    pub fn covers(
        &self,
        scope: &Scope,
        topology: &Topology,
        fid: Fid,
        bridge_port: BridgePortId,
    ) -> bool {
        let ids = self.domain_ids(fid).map(|(_, ids)| ids).filter(|n| !n.retired);
        let port_key = ids.and_then(|ids| Some((&ids.domain, ids.key(bridge_port)?)));
        port_key.is_some_and(|(domain, port_key)| scope.covers(topology, domain, port_key))
    }

    /// The domain that a fid belongs to and, for a transparent bridge, the outer VID of the payload.
    pub fn domain_of(&self, fid: Fid) -> Option<(&Domain, Option<VlanId>)> {
        let (first, ids) = self.domain_ids(fid).filter(|(_, ids)| !ids.retired)?;
        Some((&ids.domain, VlanId::new(fid.0 - first.0).ok()))
    }

    /// Retires every bridge port ID in `scope`, which invalidates the MACs learned there. The next compile assigns new
    /// IDs. Returns the newly retired ones.
    pub fn retire(&mut self, topology: &Topology, scope: &Scope) -> Vec<(Fid, BridgePortId)> {
        let mut retired = Vec::new();
        for (&first, ids) in &self.fids.clone() {
            let covers = |port_key: &BridgePortKey| scope.covers(topology, &ids.domain, port_key);
            let mut gone = self.retire_bridge_ports(first, covers);
            // Only the scope of a port tells one VTEP from another.
            let vteps = match (scope, ids.vteps.keys()) {
                (Scope::Port(port), _) => ids.vteps.position_of(port),
                (_, keys) if keys.first().is_some_and(covers) => 0..keys.len(),
                _ => 0..0,
            };
            if !vteps.is_empty() {
                gone.extend(self.retire_vteps(first, |ids| ids.retire(vteps)));
                gone.sort_unstable();
            }
            for bridge_port in &gone {
                retired.extend(ids.fids(first).map(|fid| (fid, *bridge_port)));
            }
        }
        retired
    }

    /// Every retired bridge port ID that has not been released.
    pub fn retired(&self) -> Vec<(Fid, BridgePortId)> {
        let mut retired = Vec::new();
        for (first, ids) in self.unswept() {
            for bridge_port in &ids.retired_ports {
                retired.extend(ids.fids(first).map(|fid| (fid, *bridge_port)));
            }
        }
        retired
    }

    /// Every retired fid that has not been released. All MAC entries under it are invalid.
    pub fn retired_fids(&self) -> Vec<Fid> {
        self.unswept()
            .filter(|(_, ids)| ids.retired)
            .flat_map(|(first, ids)| ids.fids(first))
            .collect()
    }

    /// Makes retired IDs available again. The caller must have removed every MAC entry that uses them. The first fid of
    /// a transparent bridge represents all of its fids, so release them together. IDs that are not retired are ignored.
    pub fn release(&mut self, bridge_ports: &[(Fid, BridgePortId)], fids: &[Fid]) {
        for (fid, bridge_port) in bridge_ports {
            if let Some(ids) = self.fids.get_mut(fid)
                && ids.retired_ports.remove(bridge_port)
            {
                ids.pool.release(bridge_port.0);
                if ids.retired_ports.is_empty() {
                    self.unswept.remove(fid);
                }
            }
        }
        for fid in fids {
            let Some(ids) = self.fids.get(fid).filter(|ids| ids.retired) else {
                continue;
            };
            if ids.domain.width() == 1 {
                self.plain_pool.release(fid.0);
            }
            self.fids.remove(fid);
            self.unswept.remove(fid);
        }
    }

    fn domain_ids(&self, fid: Fid) -> Option<(Fid, &DomainIds)> {
        let first =
            if fid.0 > LAST_PLAIN_FID { Fid(fid.0 - fid.0 % TRANSPARENT_WIDTH) } else { fid };
        Some((first, self.fids.get(&first)?))
    }

    fn unswept(&self) -> impl Iterator<Item = (Fid, &DomainIds)> {
        self.unswept.keys().filter_map(|fid| self.domain_ids(*fid))
    }

    /// The domains that have a fid.
    pub(super) fn domains(&self) -> impl Iterator<Item = &Domain> {
        self.domains.keys()
    }

    /// The domains in which bridge ports were [retired](Self::retire) since the compile that produced `before`.
    pub(super) fn flushed_since<'a>(
        &'a self,
        before: &'a Self,
    ) -> impl Iterator<Item = &'a Domain> {
        let both =
            before.fids.diff(&self.fids).into_iter().filter_map(|(_, was, now)| was.zip(now));
        both.filter(|(was, now)| was.count() != now.count()).map(|(_, now)| &now.domain)
    }

    /// Retires the bridge ports of `fid` that match the predicate, and returns their IDs in ascending order.
    fn retire_bridge_ports(
        &mut self,
        fid: Fid,
        should_retire: impl Fn(&BridgePortKey) -> bool,
    ) -> Vec<BridgePortId> {
        let port_keys = self.fids.get(&fid).into_iter().flat_map(|ids| &ids.by_id);
        let gone: Vec<BridgePortId> = port_keys
            .filter(|(_, port_key)| should_retire(port_key))
            .map(|(bridge_port, _)| *bridge_port)
            .collect();
        if !gone.is_empty()
            && let Some(ids) = self.fids.get_mut(&fid)
        {
            for port_key in gone.iter().filter_map(|bridge_port| ids.by_id.remove(bridge_port)) {
                ids.by_key.remove(&port_key);
            }
            ids.retired_ports.extend(&gone);
            self.unswept.insert(fid, ());
        }
        gone
    }

    /// Changes the VTEPs of `fid`, and retires the IDs that `change` returns.
    fn retire_vteps(
        &mut self,
        fid: Fid,
        change: impl FnOnce(&mut VtepIds) -> Vec<BridgePortId>,
    ) -> Vec<BridgePortId> {
        let Some(ids) = self.fids.get_mut(&fid) else { return Vec::new() };
        let gone = change(Arc::make_mut(&mut ids.vteps));
        if !gone.is_empty() {
            ids.retired_ports.extend(&gone);
            self.unswept.insert(fid, ());
        }
        gone
    }

    /// Retires a whole fid, so that its bridge ports need no separate sweep.
    pub(super) fn retire_domain(&mut self, domain: &Domain) {
        if let Some(fid) = self.domains.remove(domain)
            && let Some(ids) = self.fids.get_mut(&fid)
        {
            ids.retired = true;
            ids.by_key.clear();
            ids.by_id.clear();
            ids.vteps = Arc::default();
            ids.retired_ports.clear();
            self.unswept.insert(fid, ());
        }
    }

    /// Assigns IDs to exactly the given bridge ports and `vteps` of a domain. Known ones keep their IDs, and those not
    /// given are retired. `port` returns the port through which each is reached.
    ///
    /// A bridge port loses its ID, and so its MAC entries, when its port has `moved` or its learning is disabled
    /// (`unlearned`). It also loses its ID when learning is re-enabled, which makes MAC sync repeat the other hosts'
    /// announcements.
    pub(super) fn assign<P>(
        &mut self,
        domain: &Domain,
        port_keys: &BTreeMap<BridgePortKey, P>,
        port: impl Fn(&P) -> &Name,
        unlearned: BTreeSet<BridgePortKey>,
        vteps: WantedVteps<'_>,
        moved: &BTreeSet<Name>,
    ) -> Result<(), CompileError> {
        let fid = self.fid_of(domain).map_or_else(|| self.allocate_fid(domain), Ok)?;
        let count = port_keys.len() + vteps.keys.len();
        if count > usize::from(BridgePortId::MAX.0) {
            return Err(CompileError::TooManyBridgePorts { owner: domain.owner().clone(), count });
        }
        let has_same_vteps = self.fids[&fid].vteps.matches(vteps, moved);
        if !has_same_vteps {
            self.retire_vteps(fid, |ids| ids.follow(vteps, moved));
        }
        let toggled = &self.fids[&fid].unlearned ^ &unlearned;
        let retired = self.retire_bridge_ports(fid, |port_key| {
            !port_keys.contains_key(port_key)
                || toggled.contains(port_key)
                || port_key.port().is_some_and(|port| moved.contains(port))
        });
        let is_same = has_same_vteps
            && retired.is_empty()
            && toggled.is_empty()
            && self.fids[&fid].matches(port_keys, &port);
        if !is_same && let Some(ids) = self.fids.get_mut(&fid) {
            ids.unlearned = unlearned;
            ids.assign_missing(port_keys)?;
            if !has_same_vteps {
                Arc::make_mut(&mut ids.vteps).index();
            }
            let segments = port_keys.iter().filter(|(port_key, _)| port_key.port().is_none());
            let by_number = segments
                .filter_map(|(port_key, by)| Some((*ids.by_key.get(port_key)?, port(by).clone())));
            ids.segments = by_number.collect();
        }
        Ok(())
    }

    fn allocate_fid(&mut self, domain: &Domain) -> Result<Fid, CompileError> {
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
            DomainIds {
                domain: domain.clone(),
                retired: false,
                pool: Pool::default(),
                by_key: BTreeMap::new(),
                by_id: BTreeMap::new(),
                vteps: Arc::default(),
                segments: BTreeMap::new(),
                retired_ports: BTreeSet::new(),
                unlearned: BTreeSet::new(),
            },
        );
        Ok(fid)
    }
}
