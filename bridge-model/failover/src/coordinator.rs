//! Between the log and the heartbeat thread: passes on what was committed, and decides when this member proposes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::{Assignment, Assignments, Generation, Incarnation, TooManyLines};
use bridge_model::replicated::{Drain, Members, NodeId, Replicated};
use bridge_model::topology::{Failover, Topology};

use crate::Timing;
use crate::assignment::next_assignment;
use crate::lease::PeerView;
use crate::member::{Order, Overview};

/// What happens to a coordinator.
#[derive(Clone, Copy, Debug)]
pub enum Event<'a> {
    /// The replicated state, once it names this run of the member. Earlier states are history that a restart replays.
    State(&'a Replicated, Incarnation),
    /// The heartbeat thread has begun, and it is time to review the assignment.
    Review {
        /// The replicated state.
        state: &'a Replicated,
        /// How the members look.
        overview: &'a Overview,
        /// The Raft leader, if one is known.
        leader: Option<NodeId>,
    },
    /// This member follows the log without its store, and so without knowing a leader.
    Fetching,
    /// The last proposal was committed or refused.
    Answered,
}

/// What the driver must do.
#[derive(Debug)]
pub enum Action {
    /// Give the heartbeat thread an order.
    Tell(Order),
    /// Propose an assignment, and stop waiting for the answer to any earlier one.
    Propose(Box<Assignment>),
    /// Log that no assignment fits the site.
    Impossible(TooManyLines),
}

/// See the module.
#[derive(Debug)]
pub struct Coordinator {
    me: NodeId,
    is_told: bool,
    generation: Option<Generation>,
    timers: Failover,
    /// The log index of the newest drill.
    drill: u64,
    /// What the last review saw, and what came of it.
    reviewed: Option<(Inputs, Option<Assignment>)>,
    wanted_since: Option<Duration>,
    /// The leader and the generation of the proposal that waits for an answer.
    asked: Option<(NodeId, Generation)>,
    leaderless_since: Option<Duration>,
    /// What the heartbeat thread was told.
    is_leaderless: Option<bool>,
    /// After a time without a leader, detached members have until then to find the new one.
    regrouped: Duration,
}

/// What the next assignment depends on.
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

/// A site, as far as it says who could forward and by which timers. VLAN links do not count.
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
    /// For a member that has just started.
    pub const fn new(me: NodeId) -> Self {
        Self {
            me,
            is_told: false,
            generation: None,
            timers: Failover::DEFAULT,
            drill: 0,
            reviewed: None,
            wanted_since: None,
            asked: None,
            leaderless_since: None,
            is_leaderless: None,
            regrouped: Duration::ZERO,
        }
    }

    /// The newest generation that the heartbeat thread was told of.
    pub const fn generation(&self) -> Option<Generation> {
        self.generation
    }

    /// Takes an event in.
    pub fn handle(&mut self, now: Duration, event: Event<'_>) -> Vec<Action> {
        match event {
            Event::State(state, incarnation) => {
                self.follow(state, incarnation).into_iter().map(Action::Tell).collect()
            }
            Event::Review { state, overview, leader } => {
                let order = self.follow_leader(now, leader).map(Action::Tell);
                order.into_iter().chain(self.review(now, state, overview, leader)).collect()
            }
            Event::Fetching => {
                self.leaderless_since = None;
                Vec::new()
            }
            Event::Answered => {
                self.asked = None;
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
        let is_news = self.is_leaderless.replace(is_leaderless) != Some(is_leaderless);
        is_news.then_some(Order::Leaderless(is_leaderless))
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
        match self.wanted(state, overview) {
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
        if generation > self.generation || !self.is_told {
            (self.generation, self.is_told) = (generation, true);
            orders.push(Order::Committed(state.assignments.clone()));
        }
        // An incarnation is a log index, so a drill before it was meant for an earlier run.
        if let Some(drill) = &state.drill
            && drill.index > self.drill.max(incarnation.0)
        {
            self.drill = drill.index;
            orders.extend((drill.member == self.me).then(|| Order::Drill(drill.gateway.clone())));
        }
        orders
    }

    /// The assignment that should come next. It is computed anew only when its inputs change.
    fn wanted(
        &mut self,
        state: &Replicated,
        overview: &Overview,
    ) -> Result<Option<Assignment>, TooManyLines> {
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
            // This frees an old site, and makes the next comparison one of pointers.
            before.trunks = inputs.trunks;
            return Ok(next.clone());
        }
        let next = next_assignment(state, overview);
        self.reviewed = Some((inputs, next.clone().unwrap_or_default()));
        next
    }

    /// Whether to propose `generation` now. Members with lower numbers go first.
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
        // A dead leader may not answer for seconds. Asking the next one is safe: the log takes each generation once.
        let question = leader.map(|leader| (leader, generation));
        let is_due = has_waited && question.is_some() && question != self.asked;
        if is_due {
            (self.wanted_since, self.asked) = (None, question);
        }
        is_due
    }
}

fn generation(state: &Replicated) -> Generation {
    state.assignments.as_deref().map_or(Generation(0), Assignments::generation)
}

/// Whether everybody who may forward runs the current assignment, as far as this member can see.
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
