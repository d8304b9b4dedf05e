//! Finds reused VNIs and VIDs in the site's history, reading only the new records.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use super::Marker;
use crate::replicated::{ClusterId, MemberRole, Record, Replicated};
use crate::topology::{Kind, LinkKey, Object, ObjectRef, Topology};
use crate::types::{Name, Revision, SharedMap, VlanId, Vni};

/// Number of revisions between two sweeps for old ledger entries. A sweep visits every entry.
const SWEEP_INTERVAL: u64 = 10_000;

/// An identifier that selects a bridge on the wire.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WireId {
    /// A VNI, which is also the GRE key.
    Vni(Vni),
    /// A VID or QinQ pair of a gateway bridge.
    Vlan(LinkKey),
}

impl fmt::Display for WireId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Vni(vni) => write!(f, "VNI {vni}"),
            Self::Vlan(key) => write!(f, "VLAN {key}"),
        }
    }
}

/// The lowest revision that a peer must run to take part in a bridge, keyed by bridge and by reused VNI or VLAN.
///
/// A VNI is listed under the bridge that *took* it: an outdated peer would put another tenant behind it. A VLAN is
/// listed under the bridge that *lost* it: an outdated gateway would still join the two.
pub(super) type Requirements = SharedMap<Name, BTreeMap<WireId, Revision>>;

/// The most recent release of a VNI or VLAN by a bridge.
#[derive(Clone, Debug)]
struct Release {
    bridge: Name,
    at: Revision,
    /// The minimum peer revision that the bridge required for this identifier. It applies again if the bridge takes the
    /// identifier back.
    required: Revision,
}

/// The reuse of VNIs and VIDs up to one revision, as one host sees it. A clone is cheap.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    pub(super) marker: Marker,
    /// The last revision that was read. `None` while only the marker is known.
    pub(super) revision: Option<Revision>,
    pub(super) requirements: Requirements,
    /// Hosts that have or had a trunk.
    pub(super) gateways: BTreeSet<Name>,
    releases: SharedMap<WireId, Release>,
    /// The revision at which each bridge was last deleted. A later bridge of the same name may be another tenant's.
    deletions: SharedMap<Name, Revision>,
    /// The revision up to which the history is truncated. Any VNI may have been released before then.
    horizon: Revision,
    swept: Revision,
}

impl From<Marker> for Ledger {
    fn from(marker: Marker) -> Self {
        Self { marker, ..Self::default() }
    }
}

impl Ledger {
    /// The ledger's summary, which must be stored before this revision of the site is written to the site file.
    pub const fn marker(&self) -> &Marker {
        &self.marker
    }

    /// The cluster that the revisions belong to, or `None` if this host has no peer in it.
    pub fn cluster(&self) -> Option<ClusterId> {
        (!self.marker.hosts.is_empty()).then_some(self.marker.cluster)
    }

    /// The hosts to which this host announces its revision. Others get no announcement: the hosts of a lost cluster
    /// would exclude its survivor if they heard it name a new one.
    pub const fn audience(&self) -> &Arc<BTreeSet<Name>> {
        &self.marker.hosts
    }

    /// Returns the ledger of host `me`, updated to the revision of `state`.
    #[must_use]
    pub fn after(&self, me: &Name, state: &Replicated) -> Self {
        let hosts = self.peers(me, state);
        if hosts.is_empty() && !self.marker.lineage.has_other_than(state.cluster) {
            return Self::default();
        }
        let read = self
            .revision
            .filter(|read| self.marker.cluster == state.cluster && *read <= state.revision);
        let mut next = if read.is_some() { self.clone() } else { Self::default() };
        if read.is_none() {
            next.marker.lineage.clone_from(&self.marker.lineage);
            next.marker.lineage.enter(state.cluster);
        }
        (next.marker.cluster, next.marker.hosts) = (state.cluster, hosts);
        next.catch_up(read.unwrap_or_default(), state);
        next
    }

    /// The other cluster members that forward frames. A removed member may still be running, so it counts until it also
    /// leaves the site.
    fn peers(&self, me: &Name, state: &Replicated) -> Arc<BTreeSet<Name>> {
        let known = &self.marker.hosts;
        let members = || {
            let all = state.members.iter().filter(|member| member.role != MemberRole::Witness);
            all.map(|member| &member.name).filter(|name| *name != me)
        };
        if members().count() == known.len() && members().all(|name| known.contains(name)) {
            return Arc::clone(known);
        }
        let former = known.iter().filter(|host| {
            self.marker.cluster == state.cluster && state.topology.hosts.contains_key(*host)
        });
        Arc::new(members().chain(former).cloned().collect())
    }

    fn catch_up(&mut self, read: Revision, state: &Replicated) {
        let site = &state.topology;
        (self.revision, self.horizon) = (Some(state.revision), state.history.oldest());
        self.marker.lineage.record_revision(state.revision);
        if read < self.horizon {
            self.assume_reuse(read, state);
            self.marker.lineage.record_release(self.horizon);
        }
        let first = Revision(read.max(self.horizon).0 + 1);
        for record in state.history.since(first).unwrap_or_default() {
            self.read(&record);
            self.note_former_gateways(&record, site);
        }
        let links = site.trunks.values().flat_map(|trunk| site.links_of_trunk(trunk));
        self.gateways.extend(links.map(|link| link.host.clone()));
        if self.horizon.0 >= self.swept.0 + SWEEP_INTERVAL {
            self.sweep(site);
        }
    }

    /// Treats the VNI of every bridge that changed after revision `read` as reused. Called when the history no longer
    /// has all records after `read`.
    fn assume_reuse(&mut self, read: Revision, state: &Replicated) {
        for bridge in state.topology.bridges.values() {
            let stamp = state.stamps.get(&ObjectRef::new(Kind::Bridge, &bridge.name));
            if let Some((vni, stamp)) = bridge.vni.zip(stamp)
                && stamp.changed > read
            {
                self.require(&bridge.name, WireId::Vni(vni), stamp.changed.min(self.horizon));
            }
        }
    }

    fn read(&mut self, record: &Record) {
        let mut taken = Vec::new();
        for change in record.objects.of_kinds(&[Kind::Bridge, Kind::VlanLink]) {
            let [before, after] =
                [&change.before, &change.after].map(|side| side.as_ref().map(Object::bare));
            if let (Some(Object::Bridge(bridge)), None) = (before, after) {
                self.deletions.insert(bridge.name.clone(), record.revision);
            }
            let (before, after) = (before.and_then(wire_id_of), after.and_then(wire_id_of));
            if before == after {
                continue;
            }
            if let Some((number, bridge)) = before {
                let (at, required) = (record.revision, self.remove_requirement(bridge, &number));
                self.releases.insert(number, Release { bridge: bridge.clone(), at, required });
                self.marker.lineage.record_release(at);
            }
            taken.extend(after.map(|(number, bridge)| (number, bridge.clone())));
        }
        // Process newly taken identifiers after all releases, because one change can swap identifiers.
        for (number, bridge) in taken {
            match number {
                WireId::Vni(_) => self.take_vni(&bridge, number),
                WireId::Vlan(key) => self.take_vlan(&bridge, &key),
            }
        }
    }

    fn take_vni(&mut self, bridge: &Name, vni: WireId) {
        let required = match self.releases.remove(&vni) {
            Some(release) if self.is_released_by(&release, bridge) => release.required,
            Some(release) => release.at,
            None => Revision::default(),
        };
        self.require(bridge, vni, required.max(self.horizon));
    }

    fn take_vlan(&mut self, bridge: &Name, key: &LinkKey) {
        let number = |inner_vid| WireId::Vlan(LinkKey { inner_vid, ..key.clone() });
        self.remove_requirement(bridge, &number(key.inner_vid));
        // A whole VID overlaps each of its QinQ pairs.
        let overlapping: Vec<WireId> = if key.inner_vid.is_some() {
            vec![number(None), number(key.inner_vid)]
        } else {
            let all = self.releases.range(number(None)..=number(VlanId::new(VlanId::MAX).ok()));
            all.map(|(number, _)| number.clone()).collect()
        };
        for number in overlapping {
            let release =
                self.releases.get(&number).filter(|one| !self.is_released_by(one, bridge));
            if let Some(Release { bridge, at, .. }) = release.cloned() {
                self.require(&bridge, number, at);
            }
        }
    }

    /// Whether `bridge` itself made the release, rather than a deleted bridge of the same name.
    fn is_released_by(&self, release: &Release, bridge: &Name) -> bool {
        release.bridge == *bridge && self.deletions.get(bridge).is_none_or(|at| *at < release.at)
    }

    fn require(&mut self, bridge: &Name, number: WireId, revision: Revision) {
        if revision > Revision::default() {
            let mut numbers = self.requirements.get(bridge).cloned().unwrap_or_default();
            numbers.insert(number, revision);
            self.requirements.insert(bridge.clone(), numbers);
            self.marker.required = self.marker.required.max(revision);
        }
    }

    /// Removes a requirement and returns it.
    fn remove_requirement(&mut self, bridge: &Name, number: &WireId) -> Revision {
        let Some(numbers) = self.requirements.get_mut(bridge) else { return Revision::default() };
        let required = numbers.remove(number).unwrap_or_default();
        if numbers.is_empty() {
            self.requirements.remove(bridge);
        }
        required
    }

    /// Records the hosts of changed or removed trunks, which an outdated host may still use.
    fn note_former_gateways(&mut self, record: &Record, site: &Topology) {
        let changes = record.objects.of_kinds(&[Kind::Trunk, Kind::Lag]);
        for before in changes.filter_map(|change| change.before) {
            let links = match before.bare() {
                Object::Trunk(trunk) => site.links_of_trunk(trunk),
                Object::Lag(lag) => &lag.members,
                _ => continue,
            };
            self.gateways.extend(links.iter().map(|link| link.host.clone()));
        }
    }

    /// Drops old entries, so the ledger stays bounded by the size of the history and the site.
    fn sweep(&mut self, site: &Topology) {
        let horizon = self.horizon;
        self.swept = horizon;
        self.releases.retain(|_, release| release.at > horizon);
        self.deletions.retain(|_, at| *at > horizon);
        self.requirements.retain(|bridge, numbers| {
            site.bridges.contains_key(bridge) || numbers.values().any(|at| *at > horizon)
        });
    }
}

/// The VNI or VLAN that an object assigns, and the bridge that it is assigned to.
fn wire_id_of(object: &Object) -> Option<(WireId, &Name)> {
    match object {
        Object::Bridge(bridge) => Some((WireId::Vni(bridge.vni?), &bridge.name)),
        Object::VlanLink(link) => Some((WireId::Vlan(link.key.clone()), &link.bridge)),
        _ => None,
    }
}
