//! When the assignment has to change, and to what.

use std::collections::{BTreeMap, BTreeSet};

use bridge_model::assignment::{
    Arbiters, Assignment, Assignments, Incarnation, Line, Segments, Table, TooManyLines,
};
use bridge_model::election;
use bridge_model::replicated::NodeId;
use bridge_model::topology::{Failover, VlanSet};
use bridge_model::types::{Name, VlanId};

use crate::lease::PeerView;

/// A trunk that could forward.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The trunk; of one that hosts share, the host.
    pub trunk: Name,
    /// Its host.
    pub host: NodeId,
    /// The VIDs that it carries.
    pub vids: VlanSet,
}

/// What the configuration asks for, and how things look.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    /// The arbiters.
    pub arbiters: Arbiters,
    /// The timers that the site asks for.
    pub failover: Failover,
    /// The trunks of each segment.
    pub segments: BTreeMap<Name, Vec<Candidate>>,
    /// How the members look ([`crate::lease::LeaseMachine::view`]).
    pub view: BTreeMap<NodeId, PeerView>,
    /// Whom a majority has fenced ([`crate::lease::LeaseMachine::fenced`]).
    pub fenced: BTreeSet<NodeId>,
    /// Whom at least one arbiter has, and hears again ([`crate::lease::LeaseMachine::doubted`]).
    pub doubted: BTreeSet<NodeId>,
}

/// The assignment that should replace the present one; `None` if that serves. Only for a member that
/// [may propose](crate::lease::LeaseMachine::may_propose).
///
/// Whoever forwards goes on (it is not revertive), and so does the backup that took over from one that
/// was fenced. A part that somebody lost, or nobody has, goes to a member that has been steady for a while.
///
/// Any new generation ends the lease of a detached host. While one is DF or backup, the assignment therefore changes
/// only if some VID needs that and none would be left without a forwarder.
pub fn propose(
    present: Option<&Assignments>,
    wanted: &Wanted,
) -> Result<Option<Assignment>, TooManyLines> {
    let old = present.map(Assignments::current).cloned().unwrap_or_default();
    let members = wanted.members(&old);
    let mut segments = Segments::new();
    let mut stake = Stake::Nothing;
    let is_any_detached = wanted.view.values().any(PeerView::is_detached);
    for (name, candidates) in &wanted.segments {
        // Places count in the present assignment.
        let place = old.segments.keys().position(|other| other == name);
        let place = place.and_then(|place| u16::try_from(place).ok());
        let segment = Segment::new(wanted, (&old, &members), place, candidates);
        segments.insert(name.clone(), Table::new(segment.lines(old.segments.get(name)))?);
        if is_any_detached {
            let line = |vid| old.segments.get(name)?.line(vid);
            stake = VlanId::all().map(|vid| segment.stake(vid, line(vid))).fold(stake, Ord::max);
        }
    }
    if matches!(stake, Stake::LosesHolder | Stake::LosesLastForwarder) {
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
    Ok(wanted.is_worth(&old, &next).then_some(next))
}

/// The assignment that follows when too few members are left for arbiters: each VID is for good the host's that
/// `holder` names, else that of the host that is designated. Nobody stops for it: whoever forwards a VID goes on
/// as long as the old arbiters acknowledge that, and for ever once no other host is left in the old generation.
pub fn conclude(
    present: &Assignments,
    wanted: &Wanted,
    holder: impl Fn(&Name, VlanId) -> Option<NodeId>,
) -> Result<Assignment, TooManyLines> {
    let old = present.current();
    let mut segments = Segments::new();
    for (name, candidates) in &wanted.segments {
        let carries =
            |vid, host| candidates.iter().any(|one| one.host == host && one.vids.contains(vid));
        let was = |vid| old.segments.get(name)?.line(vid).map(|line| line.designated);
        let host = |vid| holder(name, vid).or_else(|| was(vid)).filter(|host| carries(vid, *host));
        let lines = VlanId::all().filter_map(|vid| Some((vid, Line::alone(host(vid)?))));
        segments.insert(name.clone(), Table::new(lines)?);
    }
    let members = wanted.members(old);
    // The timers only say how long the last leases may still last.
    let failover = old.failover;
    Ok(Assignment {
        generation: old.generation.next(),
        members,
        segments,
        failover,
        ..Assignment::default()
    })
}

impl Wanted {
    /// Whether `next` is a reason for another generation after `old`. The same tables are one for a member that can take part
    /// again, and may not within a generation: it has restarted, was fenced, or has given up a segment whose trunk is back.
    pub fn is_worth(&self, old: &Assignment, next: &Assignment) -> bool {
        let differs = next.arbiters != old.arbiters
            || next.failover != old.failover
            || next.members != old.members
            || next.segments != old.segments;
        let is_back = |(member, view): (&NodeId, &PeerView)| {
            let is_repaired =
                view.claimed == old.generation && !view.given_up.is_subset(&view.unusable);
            view.is_steady && (is_repaired || self.doubted.contains(member))
        };
        differs || self.view.iter().any(is_back)
    }

    /// Arbiters and hosts with trunks, each with its run as far as it is known.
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

/// The effect of a new generation on a VID. The greatest over all VIDs decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stake {
    Nothing,
    /// A working DF or backup is detached.
    LosesHolder,
    /// Its DF has failed or is draining, and a host that follows the log can replace it.
    NeedsForwarder,
    /// A detached host forwards it, and no other could.
    LosesLastForwarder,
}

/// The trunks of a segment, each with what its host may do there.
struct Segment<'a>(Vec<Contender<'a>>);

#[expect(clippy::struct_excessive_bools, reason = "independent facts about one host")]
struct Contender<'a> {
    candidate: &'a Candidate,
    /// Nothing has stopped it, whether it is heard here or not.
    works: bool,
    /// It may keep a part that it has: it works, and is not draining.
    keeps: bool,
    /// It may be given a part that it has not.
    is_eligible: bool,
    /// It would not learn of the next assignment.
    is_detached: bool,
}

impl Contender<'_> {
    /// It keeps its part in the next assignment.
    const fn stays(&self) -> bool {
        self.keeps && !self.is_detached
    }
}

impl<'a> Segment<'a> {
    /// With the segment's place in the present assignment, if it has one there.
    fn new(
        wanted: &Wanted,
        (old, members): (&Assignment, &BTreeMap<NodeId, Incarnation>),
        place: Option<u16>,
        candidates: &'a [Candidate],
    ) -> Self {
        let lost = |places: &BTreeSet<u16>| place.is_some_and(|place| places.contains(&place));
        let contender = |candidate: &'a Candidate| {
            let host = candidate.host;
            let view = wanted.view.get(&host);
            let is_hindered = view.is_some_and(|view| {
                let gave_up = view.claimed == old.generation && lost(&view.given_up);
                lost(&view.unusable) || gave_up
            });
            let is_able = |view: &PeerView| {
                let is_ready = view.flags.ready && !view.flags.draining;
                view.is_steady && is_ready && !lost(&view.unusable)
            };
            let is_same_run = members.get(&host) == old.members.get(&host);
            let works = is_same_run && !is_hindered && !wanted.fenced.contains(&host);
            Contender {
                candidate,
                works,
                keeps: works && !view.is_some_and(|view| view.flags.draining),
                is_eligible: view.is_some_and(is_able),
                is_detached: view.is_some_and(PeerView::is_detached),
            }
        };
        Self(candidates.iter().map(contender).collect())
    }

    fn lines(&self, old: Option<&Table>) -> impl Iterator<Item = (VlanId, Line)> {
        let mut vids = VlanSet::default();
        self.0.iter().for_each(|one| vids.add(&one.candidate.vids));
        let line = move |vid| Some((vid, self.line(vid, old.and_then(|table| table.line(vid)))?));
        VlanId::all().filter(move |vid| vids.contains(*vid)).filter_map(line)
    }

    fn line(&self, vid: VlanId, old: Option<Line>) -> Option<Line> {
        let old_holders = || old.into_iter().flat_map(Line::holders);
        let carries = |host: NodeId, test: fn(&Contender<'a>) -> bool| {
            self.carriers(vid).any(|one| one.candidate.host == host && test(one))
        };
        let designated = old_holders()
            .find(|host| carries(*host, Contender::stays))
            .or_else(|| self.elect(vid, None))
            .or_else(|| old_holders().find(|host| carries(*host, |one| one.works)))
            .or_else(|| old_holders().find(|host| carries(*host, |_| true)))?;
        // The backup that there was may have been fenced, if it is back.
        let stays = |host: &NodeId| {
            *host != designated && carries(*host, |one| one.stays() || one.is_eligible)
        };
        let backup = old_holders().find(stays).or_else(|| self.elect(vid, Some(designated)));
        Some(Line { designated, backup })
    }

    fn stake(&self, vid: VlanId, old: Option<Line>) -> Stake {
        let carrier = |host| self.carriers(vid).find(|one| one.candidate.host == host);
        let working =
            || old.into_iter().flat_map(Line::holders).filter_map(carrier).filter(|one| one.works);
        let is_leased = old.is_some_and(|line| !line.is_alone());
        let has_successor =
            working().any(Contender::stays) || self.carriers(vid).any(|one| one.is_eligible);
        let has_df = old.and_then(|line| carrier(line.designated)).is_some_and(|one| one.keeps);
        if is_leased && !has_successor && working().next().is_some_and(|one| one.is_detached) {
            Stake::LosesLastForwarder
        } else if !has_df && has_successor {
            Stake::NeedsForwarder
        } else if is_leased && working().any(|one| one.is_detached) {
            Stake::LosesHolder
        } else {
            Stake::Nothing
        }
    }

    fn carriers(&self, vid: VlanId) -> impl Iterator<Item = &Contender<'a>> {
        self.0.iter().filter(move |one| one.candidate.vids.contains(vid))
    }

    /// Rendezvous hashing over the trunks of hosts that may be given a part.
    fn elect(&self, vid: VlanId, but: Option<NodeId>) -> Option<NodeId> {
        let able = || {
            let others = self.carriers(vid).filter(|one| Some(one.candidate.host) != but);
            others.filter(|one| one.is_eligible).map(|one| one.candidate)
        };
        let winner = election::forwarder(vid, able().map(|one| &one.trunk))?;
        able().find(|one| one.trunk == *winner).map(|one| one.host)
    }
}
