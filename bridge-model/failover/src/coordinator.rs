//! Connects the Raft log to the heartbeat thread: forwards committed assignments, and decides when this member proposes
//! the next one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::{Assignment, Assignments, Generation, Incarnation, TooManyPairs};
use bridge_model::replicated::{Drain, Members, NodeId, Replicated};
use bridge_model::topology::{Failover, Topology};

use crate::assignment::next_assignment;
use crate::lease::PeerView;
use crate::member::{Order, Overview};
use crate::timing::Timing;

/// An input to the [`Coordinator`].
#[derive(Clone, Copy, Debug)]
pub enum Event<'a> {
    /// The replicated state, sent only once it lists this incarnation of the member. Earlier states come from replaying
    /// the log.
    State(&'a Replicated, Incarnation),
    /// Time to check whether a new assignment is needed. Sent only once the heartbeat thread runs.
    Review {
        state: &'a Replicated,
        /// The members' state as seen by the heartbeat thread.
        overview: &'a Overview,
        /// The Raft leader, if one is known.
        leader: Option<NodeId>,
    },
    /// This member follows the log without its store, so it does not know the leader.
    Fetching,
    /// The last proposal was committed or refused.
    Answered,
}

/// An action that the caller must perform.
#[derive(Debug)]
pub enum Action {
    /// Send an order to the heartbeat thread.
    SendOrder(Order),
    /// Propose an assignment, and stop waiting for the answer to any earlier one.
    Propose(Box<Assignment>),
    /// Log that no assignment fits the site.
    Impossible(TooManyPairs),
}

/// State machine that forwards committed assignments to the heartbeat thread and proposes new ones.
#[derive(Debug)]
pub struct Coordinator {
    me: NodeId,
    has_sent_assignments: bool,
    generation: Option<Generation>,
    timers: Failover,
    /// The log index of the newest fail-over drill.
    drill: u64,
    /// The inputs and the result of the last review.
    reviewed: Option<(Inputs, Option<Assignment>)>,
    wanted_since: Option<Duration>,
    /// The leader and the generation of the pending proposal.
    pending: Option<(NodeId, Generation)>,
    leaderless_since: Option<Duration>,
    /// The last value sent in `Order::Leaderless`.
    is_leaderless: Option<bool>,
    /// After a leaderless period, the deadline for detached members to find the new leader.
    regrouped: Duration,
}

/// The inputs from which the next assignment is computed.
#[derive(Debug, PartialEq)]
struct Inputs {
    trunks: Trunks,
    members: Members,
    drained: BTreeMap<NodeId, Drain>,
    generation: Generation,
    view: BTreeMap<NodeId, PeerView>,
    fenced: BTreeSet<NodeId>,
    doubted: BTreeSet<NodeId>,
}

/// A site, compared only by its trunks, LAGs, gateway bridges and timers. VLAN links are ignored.
#[derive(Debug)]
struct Trunks(Arc<Topology>);

impl PartialEq for Trunks {
    fn eq(&self, other: &Self) -> bool {
        let (one, other) = (&self.0, &other.0);
        Arc::ptr_eq(one, other)
            || one.gateway_bridges == other.gateway_bridges
                && one.trunks == other.trunks
                && one.lags == other.lags
                && one.failover == other.failover
    }
}

impl Coordinator {
    /// Creates the coordinator of a member that has just started.
    pub const fn new(me: NodeId) -> Self {
        Self {
            me,
            has_sent_assignments: false,
            generation: None,
            timers: Failover::DEFAULT,
            drill: 0,
            reviewed: None,
            wanted_since: None,
            pending: None,
            leaderless_since: None,
            is_leaderless: None,
            regrouped: Duration::ZERO,
        }
    }

    /// The newest generation sent to the heartbeat thread.
    pub const fn generation(&self) -> Option<Generation> {
        self.generation
    }

    /// Handles an event and returns the actions to perform.
    pub fn handle(&mut self, now: Duration, event: Event<'_>) -> Vec<Action> {
        match event {
            Event::State(state, incarnation) => {
                self.follow(state, incarnation).into_iter().map(Action::SendOrder).collect()
            }
            Event::Review { state, overview, leader } => {
                let order = self.follow_leader(now, leader).map(Action::SendOrder);
                order.into_iter().chain(self.review(now, state, overview, leader)).collect()
            }
            Event::Fetching => {
                self.leaderless_since = None;
                Vec::new()
            }
            Event::Answered => {
                self.pending = None;
                Vec::new()
            }
        }
    }

    fn follow_leader(&mut self, now: Duration, leader: Option<NodeId>) -> Option<Order> {
        self.leaderless_since = leader.is_none().then(|| self.leaderless_since.unwrap_or(now));
        let is_leaderless = self.leaderless_since.is_some_and(|at| now >= at + Timing::LEADERLESS);
        if is_leaderless {
            self.regrouped = now + Timing::of(self.timers).grace;
        }
        let has_changed = self.is_leaderless.replace(is_leaderless) != Some(is_leaderless);
        has_changed.then_some(Order::Leaderless(is_leaderless))
    }

    fn review(
        &mut self,
        now: Duration,
        state: &Replicated,
        overview: &Overview,
        leader: Option<NodeId>,
    ) -> Option<Action> {
        let is_regrouping =
            now < self.regrouped && overview.view.values().any(PeerView::is_detached);
        match self.next_proposal(state, overview) {
            Ok(Some(next)) => {
                let is_due =
                    self.is_due(now, overview, leader.filter(|_| !is_regrouping), next.generation);
                is_due.then(|| Action::Propose(Box::new(next)))
            }
            other => {
                self.wanted_since = None;
                other.err().map(Action::Impossible)
            }
        }
    }

    fn follow(&mut self, state: &Replicated, incarnation: Incarnation) -> Vec<Order> {
        let mut orders = Vec::new();
        let timers = state.topology.failover_timers();
        if std::mem::replace(&mut self.timers, timers) != timers {
            orders.push(Order::Configured(timers));
        }
        let generation = state.assignments.as_deref().map(Assignments::generation);
        if generation > self.generation || !self.has_sent_assignments {
            (self.generation, self.has_sent_assignments) = (generation, true);
            orders.push(Order::Committed(state.assignments.clone()));
        }
        // An incarnation is a log index, so a drill with a lower index was meant for an earlier run of this process.
        if let Some(drill) = &state.drill
            && drill.index > self.drill.max(incarnation.0)
        {
            self.drill = drill.index;
            orders.extend((drill.member == self.me).then(|| Order::Drill(drill.gateway.clone())));
        }
        orders
    }

    /// Returns the next assignment, if one is needed. The result is cached until its inputs change.
    fn next_proposal(
        &mut self,
        state: &Replicated,
        overview: &Overview,
    ) -> Result<Option<Assignment>, TooManyPairs> {
        let generation = generation(state);
        let is_too_early = generation != Generation(0) && !overview.may_propose;
        if generation != overview.committed || is_too_early {
            return Ok(None);
        }
        let timeless = |(id, view): (&NodeId, &PeerView)| {
            (*id, PeerView { silence: Duration::ZERO, ..view.clone() })
        };
        let inputs = Inputs {
            trunks: Trunks(Arc::clone(&state.topology)),
            members: state.members.clone(),
            drained: state.drained.clone(),
            generation,
            view: overview.view.iter().map(timeless).collect(),
            fenced: overview.failed.members.clone(),
            doubted: overview.doubted.clone(),
        };
        if let Some((before, next)) = &mut self.reviewed
            && *before == inputs
        {
            // Store the new site pointer. That frees the old site, and lets the next comparison succeed by pointer
            // equality.
            before.trunks = inputs.trunks;
            return Ok(next.clone());
        }
        let next = next_assignment(state, overview);
        self.reviewed = Some((inputs, next.clone().unwrap_or_default()));
        next
    }

    /// Whether to propose `generation` now. Members with lower IDs propose first.
    fn is_due(
        &mut self,
        now: Duration,
        overview: &Overview,
        leader: Option<NodeId>,
        generation: Generation,
    ) -> bool {
        let before = overview.view.iter().filter(|(id, view)| **id < self.me && view.is_alive);
        let wait = Timing::PRECEDENCE * u32::try_from(before.count()).unwrap_or(u32::MAX);
        let has_waited = now >= *self.wanted_since.get_or_insert(now) + wait;
        // A dead leader may not answer for seconds. Retrying with the next leader is safe, because the log accepts each
        // generation once.
        let request = leader.map(|leader| (leader, generation));
        let is_due = has_waited && request.is_some() && request != self.pending;
        if is_due {
            (self.wanted_since, self.pending) = (None, request);
        }
        is_due
    }
}

fn generation(state: &Replicated) -> Generation {
    state.assignments.as_deref().map_or(Generation(0), Assignments::generation)
}

/// Whether every possible forwarder runs the current assignment, as far as this member can see.
pub fn is_in_effect(state: &Replicated, overview: &Overview) -> bool {
    let generation = generation(state);
    generation == Generation(0) || overview.committed == generation && overview.is_settled
}

/// The members to exchange heartbeats with: gateways and witnesses, and removed arbiters while a lease may need them.
pub fn contacts(state: &Replicated, overview: &Overview) -> BTreeSet<NodeId> {
    let assignments = state.assignments.iter().flat_map(|assignments| {
        let previous = assignments.previous().filter(|_| !is_in_effect(state, overview));
        previous.into_iter().chain([assignments.current()])
    });
    let arbiters = assignments.flat_map(|assignment| assignment.arbiters.iter());
    let removed = arbiters.filter(|arbiter| state.members.get(*arbiter).is_none());
    let voters = state.members.iter().filter(|member| member.role.may_vote());
    voters.map(|member| member.id).chain(removed).collect()
}
