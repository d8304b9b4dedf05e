//! Decides when the assignment must change, and picks the DF and backup of each VID.

use std::collections::{BTreeMap, BTreeSet};

use bridge_model::assignment::{
    Arbiters, Assignment, Assignments, DfPair, DfTable, Incarnation, Segments, TooManyPairs,
};
use bridge_model::election;
use bridge_model::replicated::NodeId;
use bridge_model::topology::{Failover, VlanSet};
use bridge_model::types::{Name, VlanId};

use crate::lease::PeerView;

/// A trunk whose host could become DF or backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The trunk's name, or the host's name if several hosts share the trunk.
    pub trunk: Name,
    /// The host that has the trunk.
    pub host: NodeId,
    /// The VIDs that the trunk carries.
    pub vids: VlanSet,
    /// The VIDs that the trunk is preferred for.
    pub preferred: VlanSet,
}

/// Picks the candidate for a VID: a preferred one if there is any, and otherwise by rendezvous hashing.
pub(super) fn elect<'a>(
    vid: VlanId,
    candidates: impl Iterator<Item = &'a Candidate>,
) -> Option<&'a Candidate> {
    candidates.max_by_key(|&one| election::rank(vid, &one.trunk, one.preferred.contains(vid)))
}

/// Whether a host may be given a new DF or backup role. `index` is the segment's position in the current assignment, if
/// it has one.
pub(super) fn is_eligible(view: &PeerView, index: Option<u16>) -> bool {
    let is_ready = view.flags.ready && !view.flags.draining;
    view.is_steady && is_ready && !index.is_some_and(|index| view.unusable.contains(&index))
}

/// Inputs for the next assignment: the configuration and the observed state of the members.
#[derive(Clone, Debug, Default)]
pub struct Inputs {
    /// The arbiters for the next assignment.
    pub arbiters: Arbiters,
    /// The fail-over timers configured in the site.
    pub failover: Failover,
    /// The trunks of each segment.
    pub segments: BTreeMap<Name, Vec<Candidate>>,
    /// The observed state of each member ([`crate::lease::LeaseMachine::view`]).
    pub view: BTreeMap<NodeId, PeerView>,
    /// Members fenced by a majority of arbiters ([`crate::lease::LeaseMachine::fenced`]).
    pub fenced: BTreeSet<NodeId>,
    /// Members that at least one arbiter has fenced but receives heartbeats from again
    /// ([`crate::lease::LeaseMachine::doubted`]).
    pub doubted: BTreeSet<NodeId>,
}

/// Returns the assignment that should replace the current one, or `None` if no change is needed. Call it only on a
/// member that [may propose](crate::lease::LeaseMachine::may_propose).
///
/// The choice is non-revertive: the current DF keeps its VID, as does a backup that took over from a fenced DF. A
/// vacant DF or backup role goes to a member that has been steady for a while.
///
/// Any new generation ends the lease of a detached host, which no longer follows the Raft log. While such a host is DF
/// or backup, the assignment therefore changes only if some VID needs a new DF and no VID would be left without a
/// forwarder.
pub fn propose(
    present: Option<&Assignments>,
    wanted: &Inputs,
) -> Result<Option<Assignment>, TooManyPairs> {
    let old = present.map(Assignments::current).cloned().unwrap_or_default();
    let members = wanted.members(&old);
    let mut segments = Segments::new();
    let mut impact = Impact::Nothing;
    let is_any_detached = wanted.view.values().any(PeerView::is_detached);
    for (name, candidates) in &wanted.segments {
        // Segment indices refer to the current assignment.
        let index = old.segment_index(name);
        let segment = Segment::new(wanted, (&old, &members), index, candidates);
        segments.insert(name.clone(), DfTable::new(segment.lines(old.segments.get(name)))?);
        if is_any_detached {
            let line = |vid| old.segments.get(name)?.pair(vid);
            impact = VlanId::all().map(|vid| segment.impact(vid, line(vid))).fold(impact, Ord::max);
        }
    }
    if matches!(impact, Impact::LosesHolder | Impact::LosesLastForwarder) {
        return Ok(None);
    }
    let next = Assignment {
        generation: old.generation.next(),
        arbiters: wanted.arbiters.clone(),
        members,
        segments,
        passed_over: BTreeSet::new(),
        failover: wanted.failover,
    };
    Ok(wanted.needs_new_generation(&old, &next).then_some(next))
}

/// Returns the final assignment, used when too few members are left for arbiters. Each VID goes permanently to the host
/// that `holder` names, or else to its current DF. Forwarding does not stop: a DF continues while the old arbiters
/// acknowledge it, and indefinitely once no other host is left in the old generation.
pub fn final_assignment(
    present: &Assignments,
    wanted: &Inputs,
    holder: impl Fn(&Name, VlanId) -> Option<NodeId>,
) -> Result<Assignment, TooManyPairs> {
    let old = present.current();
    let mut segments = Segments::new();
    for (name, candidates) in &wanted.segments {
        let carries =
            |vid, host| candidates.iter().any(|one| one.host == host && one.vids.contains(vid));
        let was = |vid| old.segments.get(name)?.pair(vid).map(|line| line.designated);
        let host = |vid| holder(name, vid).or_else(|| was(vid)).filter(|host| carries(vid, *host));
        let lines = VlanId::all().filter_map(|vid| Some((vid, DfPair::alone(host(vid)?))));
        segments.insert(name.clone(), DfTable::new(lines)?);
    }
    let members = wanted.members(old);
    // Keep the old fail-over timers, because they bound how long the last leases can run.
    let failover = old.failover;
    Ok(Assignment {
        generation: old.generation.next(),
        members,
        segments,
        failover,
        ..Assignment::default()
    })
}

impl Inputs {
    /// Whether `next` justifies a new assignment generation after `old`. Even with identical DF tables, a new
    /// generation is needed to readmit a member that has restarted, was fenced, or gave up a segment whose trunk has
    /// since recovered.
    pub fn needs_new_generation(&self, old: &Assignment, next: &Assignment) -> bool {
        let differs = next.arbiters != old.arbiters
            || next.failover != old.failover
            || next.members != old.members
            || next.segments != old.segments;
        let is_back = |(member, view): (&NodeId, &PeerView)| {
            // A member that has not applied this generation would only be late for the next one too.
            let is_current = view.is_steady && view.claimed == old.generation;
            let is_repaired = !view.given_up.is_subset(&view.unusable);
            is_current && (is_repaired || self.doubted.contains(member))
        };
        differs || self.view.iter().any(is_back)
    }

    /// Returns the arbiters and the hosts with trunks, each with its latest known incarnation.
    fn members(&self, old: &Assignment) -> BTreeMap<NodeId, Incarnation> {
        let hosts = self.segments.values().flatten().map(|candidate| candidate.host);
        let run = |member: NodeId| {
            let seen = self.view.get(&member).map(|view| view.incarnation);
            seen.max(old.members.get(&member).copied())
        };
        self.arbiters
            .iter()
            .chain(hosts)
            .filter_map(|member| Some((member, run(member)?)))
            .collect()
    }
}

/// The effect of a new assignment generation on a VID. The greatest effect over all VIDs decides whether the assignment
/// is proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Impact {
    Nothing,
    /// A working DF or backup is detached from the Raft log, and would lose its role.
    LosesHolder,
    /// The VID's DF has failed or is draining, and a host that follows the log can replace it.
    NeedsForwarder,
    /// A detached host forwards the VID, and no other host could.
    LosesLastForwarder,
}

/// The trunks of a segment, each with its host's eligibility.
struct Segment<'a>(Vec<Contender<'a>>);

#[expect(clippy::struct_excessive_bools, reason = "independent facts about one host")]
struct Contender<'a> {
    candidate: &'a Candidate,
    /// The host has not restarted, been fenced or lost the segment. It need not be reachable from here.
    works: bool,
    /// The host may keep its DF or backup role: it works and is not draining.
    keeps: bool,
    /// The host may be given a new DF or backup role.
    is_eligible: bool,
    /// The host would not learn of the next assignment.
    is_detached: bool,
}

impl Contender<'_> {
    /// Whether the host keeps its role in the next assignment.
    const fn stays(&self) -> bool {
        self.keeps && !self.is_detached
    }
}

impl<'a> Segment<'a> {
    /// `index` is the segment's position in the current assignment, if it has one.
    fn new(
        wanted: &Inputs,
        (old, members): (&Assignment, &BTreeMap<NodeId, Incarnation>),
        index: Option<u16>,
        candidates: &'a [Candidate],
    ) -> Self {
        let lost = |indices: &BTreeSet<u16>| index.is_some_and(|index| indices.contains(&index));
        let contender = |candidate: &'a Candidate| {
            let host = candidate.host;
            let view = wanted.view.get(&host);
            let is_hindered = view.is_some_and(|view| {
                let gave_up = view.claimed == old.generation && lost(&view.given_up);
                lost(&view.unusable) || gave_up
            });
            let is_same_run = members.get(&host) == old.members.get(&host);
            let works = is_same_run && !is_hindered && !wanted.fenced.contains(&host);
            Contender {
                candidate,
                works,
                keeps: works && !view.is_some_and(|view| view.flags.draining),
                is_eligible: view.is_some_and(|view| is_eligible(view, index)),
                is_detached: view.is_some_and(PeerView::is_detached),
            }
        };
        Self(candidates.iter().map(contender).collect())
    }

    fn lines(&self, old: Option<&DfTable>) -> impl Iterator<Item = (VlanId, DfPair)> {
        let mut vids = VlanSet::default();
        self.0.iter().for_each(|one| vids.add(&one.candidate.vids));
        let line = move |vid| Some((vid, self.line(vid, old.and_then(|table| table.pair(vid)))?));
        VlanId::all().filter(move |vid| vids.contains(*vid)).filter_map(line)
    }

    fn line(&self, vid: VlanId, old: Option<DfPair>) -> Option<DfPair> {
        let old_holders = || old.into_iter().flat_map(DfPair::holders);
        let carries = |host: NodeId, test: fn(&Contender<'a>) -> bool| {
            self.carriers(vid).any(|one| one.candidate.host == host && test(one))
        };
        // A draining DF stays until its successor is the backup: only a backup has the copies to replay.
        let awaits_backup = |host: &NodeId| {
            carries(*host, |one| one.works && !one.is_detached)
                && !old_holders().any(|holder| carries(holder, |one| one.is_eligible))
        };
        let designated = old_holders()
            .find(|host| carries(*host, Contender::stays))
            .or_else(|| old_holders().next().filter(awaits_backup))
            .or_else(|| self.elect(vid, None))
            .or_else(|| old_holders().find(|host| carries(*host, |one| one.works)))
            .or_else(|| old_holders().find(|host| carries(*host, |_| true)))?;
        // The previous backup stays even if it was fenced, provided that it is eligible again.
        let stays = |host: &NodeId| {
            *host != designated && carries(*host, |one| one.stays() || one.is_eligible)
        };
        let backup = old_holders().find(stays).or_else(|| self.elect(vid, Some(designated)));
        Some(DfPair { designated, backup })
    }

    fn impact(&self, vid: VlanId, old: Option<DfPair>) -> Impact {
        let carrier = |host| self.carriers(vid).find(|one| one.candidate.host == host);
        let working = || {
            old.into_iter().flat_map(DfPair::holders).filter_map(carrier).filter(|one| one.works)
        };
        let is_leased = old.is_some_and(|line| !line.is_alone());
        let has_successor =
            working().any(Contender::stays) || self.carriers(vid).any(|one| one.is_eligible);
        let has_df = old.and_then(|line| carrier(line.designated)).is_some_and(|one| one.keeps);
        if is_leased && !has_successor && working().next().is_some_and(|one| one.is_detached) {
            Impact::LosesLastForwarder
        } else if !has_df && has_successor {
            Impact::NeedsForwarder
        } else if is_leased && working().any(|one| one.is_detached) {
            Impact::LosesHolder
        } else {
            Impact::Nothing
        }
    }

    fn carriers(&self, vid: VlanId) -> impl Iterator<Item = &Contender<'a>> {
        self.0.iter().filter(move |one| one.candidate.vids.contains(vid))
    }

    /// Picks an eligible host other than `but`.
    fn elect(&self, vid: VlanId, but: Option<NodeId>) -> Option<NodeId> {
        let others = self.carriers(vid).filter(|one| Some(one.candidate.host) != but);
        let able = others.filter(|one| one.is_eligible).map(|one| one.candidate);
        elect(vid, able).map(|one| one.host)
    }
}
