//! Carries out a plan as a series of assignments, each shaped like that of a drain.
//!
//! A switchover loses no frame only if the new DF was the backup, and if no host both gains and loses VLANs. So the
//! first assignment changes backups where needed, and each further one moves VLANs off a single host.

use std::time::Duration;

use bridge_model::assignment::{Assignment, Assignments, DfPair, DfTable, Generation};
use bridge_model::replicated::{NodeId, Replicated};
use bridge_model::topology::VlanSet;
use bridge_model::types::Name;

use super::{Move, obstacles};
use crate::assignment::{next_assignment, segments};
use crate::lease::PeerView;
use crate::member::Overview;
use crate::timing::Timing;
use crate::vids;

/// The caller's next action.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Poll again.
    Wait,
    /// Propose this assignment, and poll again. The log ignores it if another one came first.
    Propose(Box<Assignment>),
    /// Stop: all moves are made, or the rest have not become possible in time.
    Finish,
}

/// State machine that proposes the assignments of one rebalance. It runs on a member that has heartbeats.
#[derive(Debug)]
pub struct Rebalancer {
    /// The moves whose VLANs are still at their old DF.
    pending: Vec<Move>,
    /// The newest generation seen; `None` before the first poll.
    generation: Option<Generation>,
    /// The end of the pause that lets all hosts follow that generation.
    not_before: Duration,
    /// The time at which the pending moves are given up.
    deadline: Duration,
}

/// A move that is possible now.
struct Ready<'a> {
    gateway: &'a Name,
    vids: VlanSet,
    from: NodeId,
    to: NodeId,
}

impl Rebalancer {
    pub const fn new(moves: Vec<Move>) -> Self {
        Self {
            pending: moves,
            generation: None,
            not_before: Duration::ZERO,
            deadline: Duration::ZERO,
        }
    }

    /// Returns the next step, given the replicated state and this member's view of the heartbeats.
    pub fn handle(&mut self, now: Duration, state: &Replicated, overview: &Overview) -> Step {
        let Some(current) = state.assignments.as_deref().map(Assignments::current) else {
            return Step::Finish;
        };
        if self.generation != Some(current.generation) {
            self.follow(now, state, current);
        }
        // The old forwarder relays for as long as the new one announces.
        let is_relaying = !self.pending.is_empty()
            && overview.view.values().any(|one| one.is_alive && one.flags.announcing);
        if is_relaying {
            self.deadline =
                self.deadline.max(now + Timing::of(current.failover).rebalance_timeout());
        }
        if now < self.not_before || is_relaying {
            Step::Wait
        } else if self.pending.is_empty() || now >= self.deadline {
            Step::Finish
        } else {
            self.proposal(state, overview, current)
                .map_or(Step::Wait, |next| Step::Propose(Box::new(next)))
        }
    }

    /// Whether every VLAN of the plan has left its old DF.
    pub const fn is_complete(&self) -> bool {
        self.pending.is_empty()
    }

    /// Takes note of a new generation. A VLAN that has left its old DF for any reason is never moved again.
    fn follow(&mut self, now: Duration, state: &Replicated, current: &Assignment) {
        let is_first = self.generation.replace(current.generation).is_none();
        let mut has_moved = false;
        self.pending.retain_mut(|one| {
            let from = state.members.by_name(&one.from).map(|member| member.id);
            let (table, count) = (current.segments.get(&one.gateway), one.vids.len());
            one.vids.retain(|vid| {
                table
                    .and_then(|table| table.pair(vid))
                    .is_some_and(|pair| Some(pair.designated) == from)
            });
            has_moved |= one.vids.len() < count;
            !one.vids.is_empty()
        });
        let timing = Timing::of(current.failover);
        let pause = if !self.pending.is_empty() && has_switchover(state) {
            // The next generation would end the old forwarder's relay, also that of a drain just before the rebalance.
            timing.switchover_relay() + timing.copy_lifetime()
        } else if is_first {
            timing.switchover_follow()
        } else {
            timing.switchover_complete()
        };
        self.not_before = now + pause;
        if is_first || has_moved {
            self.deadline = self.not_before + timing.rebalance_timeout();
        }
    }

    /// Returns the next assignment, if the rules that bind the coordinator allow one, and the coordinator needs none.
    fn proposal(
        &self,
        state: &Replicated,
        overview: &Overview,
        current: &Assignment,
    ) -> Option<Assignment> {
        let is_calm = overview.committed == current.generation
            && overview.may_propose
            && !overview.view.values().any(PeerView::is_detached)
            && matches!(next_assignment(state, overview), Ok(None));
        if !is_calm {
            return None;
        }
        let ready = self.ready(state, overview, current);
        let source = ready.first()?.from;
        let lacks_backup = ready.iter().any(|one| {
            let backup = |vid| current.segments.get(one.gateway)?.pair(vid)?.backup;
            one.vids.iter().any(|vid| backup(vid) != Some(one.to))
        });
        let mut next = Assignment { generation: current.generation.next(), ..current.clone() };
        for one in ready.iter().filter(|one| lacks_backup || one.from == source) {
            let (designated, backup) =
                if lacks_backup { (one.from, one.to) } else { (one.to, one.from) };
            let new = DfPair { designated, backup: Some(backup) };
            let table = next.segments.get_mut(one.gateway)?;
            let lines = table
                .iter()
                .map(|(vid, old)| (vid, if one.vids.contains(vid) { new } else { old }));
            *table = DfTable::new(lines).ok()?;
        }
        Some(next)
    }

    /// Returns the pending moves between hosts without an obstacle. A VID without a backup is left out, because its DF
    /// may forward without a lease.
    fn ready(
        &self,
        state: &Replicated,
        overview: &Overview,
        current: &Assignment,
    ) -> Vec<Ready<'_>> {
        let (obstacles, segments) = (obstacles(state, overview), segments(state));
        let ready = self.pending.iter().filter_map(|one| {
            let gateway = &one.gateway;
            let able = |host: &Name| {
                let id = state.members.by_name(host)?.id;
                (!obstacles.contains_key(&(gateway.clone(), id))).then_some(id)
            };
            let (from, to) = (able(&one.from)?, able(&one.to)?);
            let (table, candidates) = (current.segments.get(gateway)?, segments.get(gateway)?);
            let mut vids = one.vids.clone();
            vids.retain(|vid| {
                table.pair(vid).is_some_and(|pair| pair.backup.is_some() && !pair.is_alone())
                    && candidates.iter().any(|trunk| trunk.host == to && trunk.vids.contains(vid))
            });
            (!vids.is_empty()).then_some(Ready { gateway, vids, from, to })
        });
        ready.collect()
    }
}

/// Whether the current assignment has changed the DF of a linked VLAN, so that its old forwarder may still relay.
fn has_switchover(state: &Replicated) -> bool {
    let Some(assignments) = state.assignments.as_deref() else { return false };
    let moved = vids::of_groups(assignments, |_, group| {
        group.previous.is_some_and(|was| was.designated != group.pair.designated)
    });
    let index = state.topology.index();
    moved.iter().any(|(gateway, vids)| index.link_count(gateway, vids) > 0)
}
