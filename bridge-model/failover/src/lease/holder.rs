//! The lease holder role: which VLAN groups this host may forward, and for how long.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::{
    Assignment, Assignments, DfPair, DfTable, Generation, Incarnation, VlanGroup,
};
use bridge_model::replicated::NodeId;
use bridge_model::types::Name;

use super::arbiter::Arbiter;
use super::peers::Peers;
use crate::heartbeat::{Ack, Fence};
use crate::timing::Timing;

/// The end of a lease that has no arbiters: 34 years, longer than any process runs.
const FOREVER: Duration = Duration::from_secs(1 << 30);

/// The sources of knowledge about other members: this member's own arbiter, and the heartbeats received.
#[derive(Clone, Copy, Debug)]
pub(super) struct Evidence<'a> {
    pub(super) arbiter: &'a Arbiter,
    pub(super) peers: &'a Peers,
}

/// One host's state as a lease holder.
#[derive(Debug)]
pub(super) struct Holder {
    /// The timers in use. The lease duration is not taken from here, but from the lease's assignment.
    pub(super) timing: Timing,
    pub(super) me: NodeId,
    pub(super) incarnation: Incarnation,
    /// The newest assignments; the data plane may not run them yet.
    pub(super) committed: Option<Arc<Assignments>>,
    /// The assignments that all workers of the data plane run.
    pub(super) applied: Option<Arc<Assignments>>,
    applied_at: Duration,
    /// When this host learned of each assignment generation, from the applied one onwards.
    learned_at: BTreeMap<Generation, Duration>,
    /// The newest acknowledged time stamp of this host, by generation and arbiter.
    stamps: BTreeMap<(Generation, NodeId), Duration>,
    /// For each VLAN group of the applied assignment, whether this host already forwarded its VIDs under the previous
    /// one.
    pub(super) retained: Vec<bool>,
    /// When forwarding may start for each VLAN group of the applied assignment; `None` if more than the skew delay is
    /// outstanding.
    pub(super) opens_at: Vec<Option<Duration>>,
    /// This host has held a lease of the applied generation.
    has_held: bool,
    /// After a stall of this host, the time until which an expired lease is not released.
    stall_grace_end: Duration,
    /// The lease of the applied generation is permanently released.
    pub(super) released: bool,
    /// Indices of the segments that are permanently given up in the applied generation.
    pub(super) given_up: BTreeSet<u16>,
    /// VLAN groups of the applied assignment whose DF has stopped permanently.
    vacated: BTreeSet<usize>,
    /// Segments on which this host has no working trunk.
    unusable: BTreeSet<Name>,
    /// Hosts that can no longer forward under the generation before the applied one.
    cleared: BTreeSet<NodeId>,
    /// When the last lease of the previous generation ends, for each host that a majority of that generation's arbiters
    /// no longer acknowledges.
    unacknowledged: BTreeMap<NodeId, Duration>,
}

impl Holder {
    pub(super) fn new(me: NodeId, incarnation: Incarnation) -> Self {
        Self {
            timing: Timing::default(),
            me,
            incarnation,
            committed: None,
            applied: None,
            applied_at: Duration::ZERO,
            learned_at: BTreeMap::new(),
            stamps: BTreeMap::new(),
            retained: Vec::new(),
            opens_at: Vec::new(),
            has_held: false,
            stall_grace_end: Duration::ZERO,
            released: false,
            given_up: BTreeSet::new(),
            vacated: BTreeSet::new(),
            unusable: BTreeSet::new(),
            cleared: BTreeSet::new(),
            unacknowledged: BTreeMap::new(),
        }
    }

    pub(super) fn claimed(&self) -> Generation {
        self.applied.as_deref().map_or(Generation(0), Assignments::generation)
    }

    /// Records a newly committed assignment, which the data plane does not run yet.
    pub(super) fn commit(&mut self, now: Duration, assignments: Arc<Assignments>) {
        self.learned_at.insert(assignments.generation(), now);
        self.committed = Some(assignments);
        let first = self.claimed();
        self.stamps.retain(|(generation, _), _| generation.next() >= first);
        self.learned_at.retain(|generation, _| *generation >= first);
    }

    /// Records that all workers run the committed assignment, and none runs an older one.
    pub(super) fn apply(&mut self, now: Duration, retained: Vec<bool>) {
        self.applied.clone_from(&self.committed);
        self.applied_at = now;
        self.opens_at = vec![None; retained.len()];
        self.has_held = retained.contains(&true);
        self.retained = retained;
        self.released = false;
        self.given_up.clear();
        self.vacated.clear();
        self.cleared.clear();
        self.unacknowledged.clear();
    }

    /// Sets the segments on which this host has no working trunk.
    pub(super) fn set_unusable(&mut self, segments: BTreeSet<Name>) {
        self.unusable = segments;
    }

    /// Returns the segments without a working trunk, by their index in the committed assignment.
    pub(super) fn unusable(&self) -> Vec<u16> {
        self.committed
            .as_deref()
            .map_or(Vec::new(), |assignments| self.unusable_indices(assignments.current()))
    }

    fn unusable_indices(&self, assignment: &Assignment) -> Vec<u16> {
        if self.unusable.is_empty() {
            return Vec::new();
        }
        let unusable_index = |(index, name): (usize, &Name)| {
            self.unusable.contains(name).then(|| u16::try_from(index).unwrap_or(u16::MAX))
        };
        assignment.segments.keys().enumerate().filter_map(unusable_index).collect()
    }

    /// Records an arbiter's acknowledgement of this host.
    pub(super) fn record_ack(
        &mut self,
        now: Duration,
        arbiter: NodeId,
        run: Incarnation,
        ack: Ack,
    ) {
        if ack.stamp > now {
            return;
        }
        for generation in [ack.low, ack.high] {
            let known = [&self.committed, &self.applied].into_iter().flatten();
            let mut assignments =
                known.filter_map(|assignments| assignments.of_generation(generation));
            let counts = |assignment: &Assignment| {
                assignment.arbiters.contains(arbiter)
                    && assignment.admits(arbiter, run)
                    && assignment.admits(self.me, self.incarnation)
            };
            if assignments.any(counts) {
                let newest = self.stamps.entry((generation, arbiter)).or_default();
                *newest = ack.stamp.max(*newest);
            }
        }
    }

    /// Returns until when a majority of an assignment's arbiters acknowledges this host in one of `generations`. An
    /// acknowledged stamp is valid for `lasts(stamp)`.
    fn acknowledged_until(
        &self,
        assignment: &Assignment,
        generations: &[Generation],
        lasts: impl Fn(Duration) -> Duration,
    ) -> Option<Duration> {
        if !assignment.has_arbiters() {
            return Some(FOREVER);
        }
        assignment.arbiters.majority(|arbiter| {
            let stamps = generations
                .iter()
                .filter_map(|generation| self.stamps.get(&(*generation, arbiter)));
            stamps.map(|stamp| *stamp + lasts(*stamp)).max()
        })
    }

    /// Returns when the lease of an assignment ends (rule L1).
    pub(super) fn lease(&self, assignment: &Assignment) -> Option<Duration> {
        self.acknowledged_until(assignment, &[assignment.generation], |_| {
            assignment.failover.lease()
        })
    }

    /// Returns the deadline for VIDs that this host forwards in both generations. It lasts while the old arbiters
    /// acknowledge the host, and no majority of the new arbiters can fence it.
    pub(super) fn transition_lease(&self, old: &Assignment, new: &Assignment) -> Option<Duration> {
        let learned_at = self.learned_at.get(&new.generation).copied().unwrap_or_default();
        let (before, after) = (old.failover.lease(), new.failover.lease());
        // Arbiters apply the longer dead interval to a heartbeat that was sent before its host knew of the new
        // assignment.
        let lasts = |stamp| if stamp < learned_at { before.max(after) } else { after };
        Some(self.lease(old)?.min(self.acknowledged_until(
            new,
            &[old.generation, new.generation],
            lasts,
        )?))
    }

    /// Returns when the last lease of the applied generation ends.
    pub(super) fn held_until(&self) -> Option<Duration> {
        let assignments = self.applied.as_deref()?;
        let bridge = assignments.previous().filter(|_| self.retained.contains(&true));
        let bridge = bridge.and_then(|old| self.transition_lease(old, assignments.current()));
        self.lease(assignments.current()).max(bridge)
    }

    /// Delays the release of an expired lease after this host has stalled. If the arbiters stalled too, they
    /// acknowledge the host again at once. Until then it forwards nothing.
    pub(super) fn recover_from_stall(&mut self, now: Duration) {
        self.stall_grace_end = now + self.timing.lease;
    }

    /// Permanently releases an expired lease, and gives up unusable segments (rule L3).
    ///
    /// The release lets a backup replace a host that the arbiters hear but that cannot hear them. Without a backup, it
    /// would only turn a late ack into an outage until the next assignment, so the lease gets time to return. A
    /// returning lease is as safe as the first, because an arbiter never acknowledges a host that it has fenced.
    pub(super) fn give_up(&mut self, now: Duration, evidence: Evidence<'_>) {
        let Some(assignments) = self.applied.as_deref() else { return };
        let held_until = self.held_until();
        let is_held = held_until.is_some_and(|end| now < end);
        self.has_held |= is_held;
        if !is_held && !self.released && now >= self.stall_grace_end {
            self.released = now >= self.lease_wait_end(held_until)
                || self.has_held && self.has_backup(evidence, assignments);
        }
        self.given_up.extend(self.unusable_indices(assignments.current()));
    }

    /// Returns until when this host waits for a first or renewed lease of the applied generation.
    fn lease_wait_end(&self, held_until: Option<Duration>) -> Duration {
        held_until.unwrap_or_default().max(self.applied_at) + self.timing.lease_timeout
    }

    /// Whether another host could take over from this one without a new assignment.
    fn has_backup(&self, evidence: Evidence<'_>, assignments: &Assignments) -> bool {
        let own = assignments.vlan_groups().iter().filter(|group| group.pair.designated == self.me);
        own.filter_map(|group| group.pair.backup)
            .any(|host| host != self.me && !self.is_fenced(evidence, assignments.current(), host))
    }

    /// Returns the next timer expiry after `now`.
    pub(super) fn due(&self, now: Duration) -> Option<Duration> {
        let held_until = self.held_until();
        let lapse = held_until.filter(|_| !self.released);
        let skew = self.opens_at.iter().flatten().copied();
        let cleared = self.unacknowledged.values().copied();
        let waits = [self.lease_wait_end(held_until), self.stall_grace_end];
        skew.chain(cleared).chain(lapse).chain(waits).filter(|at| *at > now).min()
    }

    /// Whether a majority of arbiters fenced a member in an assignment.
    pub(super) fn is_fenced(
        &self,
        evidence: Evidence<'_>,
        assignment: &Assignment,
        member: NodeId,
    ) -> bool {
        assignment
            .arbiters
            .has_majority(|arbiter| self.has_fenced(evidence, arbiter, assignment, member))
    }

    fn has_fenced(
        &self,
        evidence: Evidence<'_>,
        arbiter: NodeId,
        assignment: &Assignment,
        member: NodeId,
    ) -> bool {
        if arbiter == self.me {
            let fence = Fence { member, generation: assignment.generation };
            assignment.admits(self.me, self.incarnation)
                && evidence.arbiter.fenced().contains(&fence)
        } else {
            evidence.peers.has_fenced(arbiter, assignment, member)
        }
    }

    /// Whether a member's lease of an assignment can no longer be extended, because each of a majority of its arbiters
    /// has either fenced the member or left the assignment. A restarted arbiter can only leave; the others leave only
    /// after [`Timing::grace`].
    fn is_unacknowledged(
        &self,
        evidence: Evidence<'_>,
        assignment: &Assignment,
        member: NodeId,
    ) -> bool {
        assignment.arbiters.has_majority(|arbiter| {
            let floor = if arbiter == self.me {
                Some(evidence.arbiter.floor())
            } else {
                evidence.peers.get(arbiter).map(|peer| peer.floor)
            };
            floor > Some(assignment.generation)
                || self.has_fenced(evidence, arbiter, assignment, member)
        })
    }

    /// Records the VLAN groups whose DF has stopped permanently, because it was fenced or has reported so itself (rule
    /// T1).
    pub(super) fn note_vacated(&mut self, evidence: Evidence<'_>) {
        let Some(assignments) = self.applied.as_deref() else { return };
        let assignment = assignments.current();
        for (index, group) in assignments.vlan_groups().iter().enumerate() {
            let host = group.pair.designated;
            let said_so = evidence.peers.get(host).is_some_and(|peer| {
                let is_it = assignment.admits(host, peer.incarnation)
                    && peer.claimed == assignment.generation;
                is_it && (peer.flags.released || peer.given_up.contains(&group.segment))
            });
            if said_so || self.is_fenced(evidence, assignment, host) {
                self.vacated.insert(index);
            }
        }
    }

    /// Whether the DF of a VLAN group of the applied assignment has stopped permanently.
    pub(super) fn is_vacated(&self, group: usize) -> bool {
        self.vacated.contains(&group)
    }

    /// Records the hosts that can no longer forward under the previous generation.
    pub(super) fn note_cleared(&mut self, now: Duration, evidence: Evidence<'_>) {
        let Some(assignments) = self.applied.as_deref() else { return };
        let Some(old) = assignments.previous() else { return };
        let generation = assignments.generation();
        let holders = old.segments.values().flat_map(DfTable::pairs);
        for host in holders.flat_map(|line| line.holders()) {
            if self.cleared.contains(&host) {
                continue;
            }
            if self.is_unacknowledged(evidence, old, host) {
                self.unacknowledged
                    .entry(host)
                    .or_insert(now + Timing::of(old.failover).dead_interval);
            }
            let is_over = self.unacknowledged.get(&host).is_some_and(|end| now >= *end);
            let said_so = evidence.peers.get(host).is_some_and(|peer| {
                let run = old.members.get(&host);
                let is_restarted = run.is_none_or(|run| peer.incarnation > *run);
                let released = peer.claimed == old.generation && peer.flags.released;
                peer.claimed >= generation || is_restarted || released
            });
            if is_over || host == self.me || said_so || self.is_fenced(evidence, old, host) {
                self.cleared.insert(host);
            }
        }
    }

    /// Whether any member knows of an assignment newer than the applied one. Such an assignment is proposed only once
    /// all generations before the applied one have ended.
    pub(super) fn is_outdated(&self, evidence: Evidence<'_>) -> bool {
        let claimed = self.claimed();
        let committed =
            self.committed.as_deref().is_some_and(|assignments| assignments.generation() > claimed);
        committed || evidence.peers.newest() > claimed
    }

    /// Whether no other host can still forward a VLAN group as its previous DF or backup.
    pub(super) fn is_clear(&self, evidence: Evidence<'_>, group: &VlanGroup) -> bool {
        let old = group.previous.into_iter().flat_map(DfPair::holders);
        self.is_outdated(evidence) || old.into_iter().all(|host| self.cleared.contains(&host))
    }

    /// Whether the applied generation is the newest, and no host can forward under an older one. This includes VIDs
    /// that are no longer assigned.
    pub(super) fn is_settled(&self, evidence: Evidence<'_>) -> bool {
        let Some(assignments) = self.applied.as_deref() else { return self.committed.is_none() };
        let old =
            assignments.previous().into_iter().flat_map(|assignment| assignment.segments.values());
        let mut holders = old.flat_map(DfTable::pairs).flat_map(|line| line.holders());
        !self.is_outdated(evidence) && holders.all(|host| self.cleared.contains(&host))
    }
}
