//! The assignment of designated forwarders (DFs), as stored in the Raft log (redundancy rule 2).
//!
//! Plain data for the compiler and the replicated state. The `failover` crate decides its contents.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use arrayvec::ArrayVec;

use crate::topology::{Failover, VlanSet};
use crate::types::{Name, NodeId, VlanId};

/// Sequence number of an assignment, incremented for each new one. 0 means no assignment yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Generation(pub u64);

impl Generation {
    /// Returns the next generation.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Identifies one run of a cluster member's process. Increases with each start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Incarnation(pub u64);

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Maximum number of arbiters.
const MAX_ARBITERS: usize = 5;

/// The cluster members that acknowledge leases: three, five or none. Every heartbeat walks them, so they are a sorted
/// array.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Arbiters(ArrayVec<NodeId, MAX_ARBITERS>);

/// The number of arbiters is neither three nor five.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{count} arbiters: expected 3 or 5 (gateways and witnesses); add a witness with `sluice \
     cluster token --join witness`"
)]
pub struct InvalidArbiters {
    pub count: usize,
}

impl Arbiters {
    /// Creates an arbiter set, which must have three or five members.
    pub fn new(members: impl IntoIterator<Item = NodeId>) -> Result<Self, InvalidArbiters> {
        let members: BTreeSet<NodeId> = members.into_iter().collect();
        match members.len() {
            3 | MAX_ARBITERS => Ok(Self(members.into_iter().collect())),
            count => Err(InvalidArbiters { count }),
        }
    }

    /// The empty set, used before the first generation. It never reaches a majority.
    pub const fn none() -> Self {
        Self(ArrayVec::new_const())
    }

    /// Whether `member` is an arbiter.
    pub fn contains(&self, member: NodeId) -> bool {
        self.0.contains(&member)
    }

    /// The arbiters, ascending.
    pub fn iter(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.0.iter().copied()
    }

    /// Whether a majority of the arbiters satisfy `test`.
    pub fn has_majority(&self, mut test: impl FnMut(NodeId) -> bool) -> bool {
        self.iter().filter(|arbiter| test(*arbiter)).count() > self.0.len() / 2
    }

    /// Given one value per arbiter, returns the greatest value that a majority reaches or exceeds.
    pub fn majority<T: Ord>(&self, value: impl FnMut(NodeId) -> Option<T>) -> Option<T> {
        let mut values: ArrayVec<T, MAX_ARBITERS> = self.iter().filter_map(value).collect();
        values.sort_unstable_by(|a, b| b.cmp(a));
        values.into_iter().nth(self.0.len() / 2)
    }
}

/// The DF of a VID, and the backup that takes over when the DF is fenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DfPair {
    /// The designated forwarder.
    pub designated: NodeId,
    /// The host that takes over, if any. Equals `designated` if the site allows no other host.
    pub backup: Option<NodeId>,
}

impl DfPair {
    /// Returns the DF pair of a VID for which `host` is the only host with a trunk.
    pub const fn alone(host: NodeId) -> Self {
        Self { designated: host, backup: Some(host) }
    }

    /// Whether the DF is the only host with a trunk for the VID.
    pub fn is_alone(self) -> bool {
        self.backup == Some(self.designated)
    }

    /// The hosts that may forward: the DF, then the backup.
    pub fn holders(self) -> impl Iterator<Item = NodeId> {
        [Some(self.designated), self.backup].into_iter().flatten()
    }
}

/// Maps each VID of a segment to its DF pair, using one byte per VID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DfTable {
    /// The distinct pairs in use, sorted.
    pairs: Vec<DfPair>,
    /// Index of each VID's pair, or [`NO_PAIR`].
    index_by_vid: Box<[u8]>,
}

const NO_PAIR: u8 = u8::MAX;

/// A segment has more distinct DF pairs than a table can hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{count} pairs of designated and backup forwarder on one Ethernet segment: expected at most 255"
)]
pub struct TooManyPairs {
    pub count: usize,
}

impl DfTable {
    /// Builds a table from (VID, pair) entries, one per VID. A VID without an entry has no forwarder.
    pub fn new(by_vid: impl IntoIterator<Item = (VlanId, DfPair)>) -> Result<Self, TooManyPairs> {
        // Number the pairs in order of appearance, then renumber them in sorted order.
        let mut pairs: BTreeMap<DfPair, usize> = BTreeMap::new();
        let number = |(vid, pair): (VlanId, DfPair)| {
            let next = pairs.len();
            (vid, *pairs.entry(pair).or_insert(next))
        };
        let by_vid: Vec<(VlanId, usize)> = by_vid.into_iter().map(number).collect();
        if pairs.len() > usize::from(NO_PAIR) {
            return Err(TooManyPairs { count: pairs.len() });
        }
        let mut numbers = vec![NO_PAIR; pairs.len()];
        for (at, seen_index) in (0..).zip(pairs.values()) {
            numbers[*seen_index] = at;
        }
        let mut index_by_vid = vec![NO_PAIR; usize::from(VlanId::MAX) + 1].into_boxed_slice();
        for (vid, seen_index) in by_vid {
            index_by_vid[usize::from(vid.get())] = numbers[seen_index];
        }
        Ok(Self { pairs: pairs.into_keys().collect(), index_by_vid })
    }

    /// The distinct DF pairs, sorted.
    pub fn pairs(&self) -> &[DfPair] {
        &self.pairs
    }

    /// The DF pair of a VID.
    pub fn pair(&self, vid: VlanId) -> Option<DfPair> {
        self.pairs.get(usize::from(self.pair_index(vid)?)).copied()
    }

    /// The index of a VID's pair in [`Self::pairs`].
    pub fn pair_index(&self, vid: VlanId) -> Option<u8> {
        self.index_by_vid.get(usize::from(vid.get())).copied().filter(|number| *number != NO_PAIR)
    }

    /// Every VID with its DF pair, in VID order.
    pub fn iter(&self) -> impl Iterator<Item = (VlanId, DfPair)> + '_ {
        VlanId::all().filter_map(|vid| Some((vid, self.pair(vid)?)))
    }
}

/// The tables of all segments, by gateway bridge.
pub type Segments = BTreeMap<Name, DfTable>;

/// The forwarders, arbiters and timers of one generation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assignment {
    pub generation: Generation,
    /// The cluster members that acknowledge leases.
    pub arbiters: Arbiters,
    /// The incarnation of each cluster member that may hold a lease and be an arbiter.
    pub members: BTreeMap<NodeId, Incarnation>,
    /// The DF and backup of each VID, by segment.
    pub segments: Segments,
    /// Hosts that were not participating when the arbiters were removed. Until there are arbiters again, these hosts
    /// forward no VID that another host also carries. (Without arbiters, the DFs are elected from the site
    /// configuration.)
    pub passed_over: BTreeSet<Name>,
    /// The timers for leases and fencing in this generation.
    pub failover: Failover,
}

impl Assignment {
    /// Whether leases are needed. Without arbiters, the DFs are elected from the site.
    pub fn has_arbiters(&self) -> bool {
        self.arbiters.iter().next().is_some()
    }

    /// Whether any host would take over from another.
    pub fn has_backups(&self) -> bool {
        self.segments
            .values()
            .flat_map(DfTable::pairs)
            .any(|pair| pair.backup.is_some() && !pair.is_alone())
    }

    /// Whether `member` is the DF of any VID, ignoring fail-overs.
    pub fn designates(&self, member: NodeId) -> bool {
        self.segments.values().flat_map(DfTable::pairs).any(|pair| pair.designated == member)
    }

    /// The index by which heartbeats name the segment of a gateway bridge.
    pub fn segment_index(&self, gateway: &Name) -> Option<u16> {
        self.segments.keys().position(|name| name == gateway)?.try_into().ok()
    }

    /// Whether this incarnation of `member` may act in this generation.
    pub fn admits(&self, member: NodeId, incarnation: Incarnation) -> bool {
        self.members.get(&member) == Some(&incarnation)
    }
}

/// The index of a VLAN group in [`Assignments::vlan_groups`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct VlanGroupId(pub u16);

impl VlanGroupId {
    /// The value as a table index.
    #[inline]
    pub const fn index(self) -> usize {
        self.0 as usize
    }
}

/// The VIDs of one segment that share both their current DF pair and their DF pair in the previous assignment. They
/// have one forwarding deadline on this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct VlanGroup {
    /// The index of the segment in [`Assignment::segments`].
    pub segment: u16,
    /// The DF pair in the previous generation, if any.
    pub previous: Option<DfPair>,
    /// The DF pair in the current generation.
    pub pair: DfPair,
}

/// The latest committed assignment and its predecessor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignments {
    current: Assignment,
    previous: Option<Assignment>,
    vlan_groups: Vec<VlanGroup>,
    /// The VIDs of each VLAN group. A takeover works on whole sets, so its duration does not depend on the number of
    /// VIDs.
    vids: Vec<VlanSet>,
}

impl Assignments {
    /// Groups the VIDs of `assignment`. `previous` is ignored unless it is the directly preceding generation.
    pub fn new(assignment: Assignment, previous: Option<Assignment>) -> Self {
        let previous =
            previous.filter(|previous| previous.generation.next() == assignment.generation);
        let mut vlan_groups: BTreeMap<VlanGroup, VlanSet> = BTreeMap::new();
        for (segment, (name, table)) in (0..).zip(&assignment.segments) {
            let before = previous.as_ref().and_then(|assignment| assignment.segments.get(name));
            for (vid, pair) in table.iter() {
                let previous_pair = before.and_then(|table| table.pair(vid));
                vlan_groups
                    .entry(VlanGroup { segment, previous: previous_pair, pair })
                    .or_default()
                    .insert(vid);
            }
        }
        let (vlan_groups, vids) = vlan_groups.into_iter().unzip();
        Self { current: assignment, previous, vlan_groups, vids }
    }

    /// The assignment in force.
    pub const fn current(&self) -> &Assignment {
        &self.current
    }

    /// The preceding assignment, if known.
    pub const fn previous(&self) -> Option<&Assignment> {
        self.previous.as_ref()
    }

    pub const fn generation(&self) -> Generation {
        self.current.generation
    }

    /// Whether the VIDs of a DF pair need a lease, and so stop being forwarded when too few arbiters answer. False if
    /// no other host has a trunk for them. Also false in the first assignment with arbiters, which has no backups: the
    /// previous forwarder continues until it has had a lease.
    pub fn needs_lease(&self, pair: DfPair) -> bool {
        let is_first =
            pair.backup.is_none() && !self.previous().is_some_and(Assignment::has_arbiters);
        self.current.has_arbiters() && !pair.is_alone() && !is_first
    }

    /// The DF pairs, of all segments, that need a lease.
    pub fn leased_pairs(&self) -> impl Iterator<Item = DfPair> + '_ {
        self.vlan_groups.iter().map(|group| group.pair).filter(|pair| self.needs_lease(*pair))
    }

    /// The VLAN groups, in ID order.
    pub fn vlan_groups(&self) -> &[VlanGroup] {
        &self.vlan_groups
    }

    /// The VLAN group of a VID on a segment, or `None` if no host may forward it.
    pub fn vlan_group(&self, segment: &Name, vid: VlanId) -> Option<VlanGroupId> {
        self.vlan_groups_of(segment).find_map(|(id, _, vids)| vids.contains(vid).then_some(id))
    }

    /// The VLAN groups of a segment, each with its ID and VIDs.
    pub fn vlan_groups_of(
        &self,
        segment: &Name,
    ) -> impl Iterator<Item = (VlanGroupId, &VlanGroup, &VlanSet)> {
        let index = self.current.segments.keys().position(|name| name == segment);
        self.vlan_groups_at(index.unwrap_or(usize::MAX))
    }

    /// Like [`Self::vlan_groups_of`], but takes the segment's index in the assignment.
    pub fn vlan_groups_at(
        &self,
        index: usize,
    ) -> impl Iterator<Item = (VlanGroupId, &VlanGroup, &VlanSet)> {
        let first = self.vlan_groups.partition_point(|group| usize::from(group.segment) < index);
        let ids = (u16::try_from(first).unwrap_or(u16::MAX)..=u16::MAX).map(VlanGroupId);
        let all = ids.zip(&self.vlan_groups[first..]).zip(&self.vids[first..]);
        let all = all.map(|((id, group), vids)| (id, group, vids));
        all.take_while(move |(_, group, _)| usize::from(group.segment) == index)
    }

    /// Returns the current or previous assignment, if it has this generation.
    pub fn of_generation(&self, generation: Generation) -> Option<&Assignment> {
        [Some(&self.current), self.previous()]
            .into_iter()
            .flatten()
            .find(|assignment| assignment.generation == generation)
    }
}
