//! The lease state machine of one member: combines its arbiter and holder roles, and builds its heartbeats.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::{Assignments, Generation, Incarnation, VlanGroupId};
use bridge_model::lacp::SharedLag;
use bridge_model::replicated::NodeId;
use bridge_model::topology::Failover;
use bridge_model::types::Name;

use super::arbiter::Arbiter;
use super::holder::{Evidence, Holder};
use super::peers::{Freshness, PeerView, Peers};
use crate::heartbeat::Coverage;
use crate::heartbeat::{Ack, Fence, Flags, Heartbeat};
use crate::timing::Timing;

/// An input to the [`LeaseMachine`].
#[derive(Clone, Debug)]
pub enum Event {
    /// The members to exchange heartbeats with. The set may include this member.
    Contacts(BTreeSet<NodeId>),
    /// The timers configured in the site. They apply only while no assignment has arbiters.
    Configured(Failover),
    /// The cluster committed an assignment.
    Committed(Arc<Assignments>),
    /// Every worker runs the tables of this generation, and no older ones. A member without a data plane reports this
    /// at once.
    Applied(Generation),
    /// All queued authentic heartbeats, in order of arrival.
    Received(Vec<Heartbeat>),
    /// The segments on which this host has no working trunk.
    Unusable(BTreeSet<Name>),
    /// The state of this host's links in shared LAGs.
    Lags(Vec<SharedLag>),
    /// This member's readiness to forward.
    Readiness(Readiness),
    /// Whether this member is unable to follow the log.
    Detached(bool),
    /// See [`Flags::announcing`].
    Announcing(bool),
    /// The deadline has passed without any other event.
    Tick,
}

/// Whether a member may be assigned VIDs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Readiness {
    /// Not ready to be DF or backup yet.
    #[default]
    Starting,
    /// Ready to be DF or backup.
    Ready,
    /// About to leave: its VIDs move by a planned switchover.
    Draining,
}

/// An action that the caller must perform. Actions are performed in the order returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// The forwarding deadline of a VLAN group has changed.
    Deadline {
        /// The generation that the group ID belongs to.
        generation: Generation,
        /// The VLAN group.
        group: VlanGroupId,
        /// The new deadline on this member's clock; zero if forwarding must stop.
        open_until: Duration,
    },
    /// A heartbeat to [page](Heartbeat::paged), seal and send to its receiver.
    Send(Box<Heartbeat>),
}

/// Records since when an assignment generation has been settled with the same number of other members running it.
#[derive(Clone, Copy, Debug)]
struct Settled {
    generation: Generation,
    running: usize,
    since: Duration,
}

/// The lease state machine of one member. Times are on the member's monotonic clock.
#[derive(Debug)]
pub struct LeaseMachine {
    configured: Failover,
    /// The timers in use.
    timing: Timing,
    me: NodeId,
    incarnation: Incarnation,
    arbiter: Arbiter,
    pub(super) holder: Holder,
    peers: Peers,
    contacts: BTreeSet<NodeId>,
    readiness: Readiness,
    is_detached: bool,
    is_announcing: bool,
    /// Since when this member has been detached while others know a newer assignment.
    behind_since: Option<Duration>,
    lags: Vec<SharedLag>,
    sequences: BTreeMap<NodeId, u64>,
    next_heartbeat: Duration,
    last_run: Option<Duration>,
    /// Since when this member has heard a majority of the arbiters.
    hears_since: Option<Duration>,
    /// The last reported deadline of each VLAN group.
    deadlines: BTreeMap<(Generation, VlanGroupId), Duration>,
    /// The version of the arbiter's fences that all contacts have been sent.
    sent_fences: u32,
    settled: Option<Settled>,
    /// The assignment generation that the data plane runs. The first assignment is installed with the site, so it may
    /// run before this state machine learns of it.
    running: Generation,
}

impl LeaseMachine {
    /// Creates the state machine of a member that has just started.
    pub fn new(now: Duration, me: NodeId, incarnation: Incarnation) -> Self {
        Self {
            configured: Failover::DEFAULT,
            timing: Timing::default(),
            me,
            incarnation,
            arbiter: Arbiter::new(me, incarnation),
            holder: Holder::new(me, incarnation),
            peers: Peers::default(),
            contacts: BTreeSet::new(),
            readiness: Readiness::Starting,
            is_detached: false,
            is_announcing: false,
            behind_since: None,
            lags: Vec::new(),
            sequences: BTreeMap::new(),
            next_heartbeat: now,
            last_run: None,
            hears_since: None,
            deadlines: BTreeMap::new(),
            sent_fences: 0,
            settled: None,
            running: Generation(0),
        }
    }

    /// Handles an event and returns the actions to perform. Pass in any queued heartbeats before a tick.
    pub fn handle(&mut self, now: Duration, event: Event) -> Vec<Action> {
        // While this member was stalled it received nothing, so the silence of others proves nothing.
        if self.last_run.is_some_and(|last| now > last + self.timing.stall) {
            self.arbiter.recover_from_stall(now);
            self.holder.recover_from_stall(now);
        }
        self.last_run = Some(now);
        // Release an expired lease first, so that this event cannot extend it.
        self.holder.give_up(now, Evidence { arbiter: &self.arbiter, peers: &self.peers });
        let urgent_state = self.urgent_state();
        let answers = self.apply_event(now, event);
        self.follow_timers(now);
        self.arbiter.tick(now);
        self.note_hearing(now);
        self.release_if_left_behind(now);
        if self.urgent_state() != urgent_state
            && self.timing.interval > Failover::DEFAULT.heartbeat_interval()
        {
            // Send a heartbeat at once: other members are waiting for this change, and the next regular one may be
            // seconds away.
            self.next_heartbeat = now;
        }
        let is_due = now >= self.next_heartbeat;
        if is_due {
            self.next_heartbeat = (self.next_heartbeat + self.timing.interval).max(now);
            self.acknowledge_itself(now);
        }
        let evidence = Evidence { arbiter: &self.arbiter, peers: &self.peers };
        self.holder.note_vacated(evidence);
        self.holder.note_cleared(now, evidence);
        self.holder.give_up(now, evidence);
        self.note_settled(now);
        let mut actions = self.update_deadlines(now);
        let due = self.due_heartbeats(is_due);
        actions.extend(due.into_iter().chain(answers).map(|(to, flags, ack)| {
            let heartbeat = self.heartbeat(now, to, flags, ack);
            Action::Send(Box::new(heartbeat))
        }));
        actions
    }

    /// Selects the timers of the committed assignment. They are blended with the previous assignment's until no host
    /// forwards under that one and every member that is heard knows the new one.
    fn follow_timers(&mut self, now: Duration) {
        let assignments = self.committed();
        let assignment = assignments
            .map(|assignments| assignments.current())
            .filter(|assignment| assignment.has_arbiters());
        let present =
            Timing::of(assignment.map_or(self.configured, |assignment| assignment.failover));
        let previous = assignments
            .and_then(|assignments| assignments.previous())
            .filter(|old| old.has_arbiters());
        let timing = previous.map_or(present, |old| {
            let blended = present.blended(Timing::of(old.failover));
            let heard_since = now.saturating_sub(blended.gone);
            let is_any_behind = || self.peers.is_any_behind(old.generation.next(), heard_since);
            let is_changing = blended != present && (!self.is_settled() || is_any_behind());
            if is_changing { blended } else { present }
        });
        if timing.interval < self.timing.interval {
            self.next_heartbeat = now;
        }
        self.timing = timing;
        self.holder.timing = timing;
    }

    /// Returns the timers in use.
    pub const fn timing(&self) -> Timing {
        self.timing
    }

    /// Returns the latest time at which [`Event::Tick`] is due.
    pub fn deadline(&self) -> Duration {
        let now = self.last_run.unwrap_or_default();
        let due = [self.arbiter.due(), self.holder.due(now)];
        due.into_iter().flatten().fold(self.next_heartbeat, Duration::min)
    }

    /// Returns the newest known assignments.
    pub fn committed(&self) -> Option<&Arc<Assignments>> {
        self.holder.committed.as_ref()
    }

    /// Returns the generation that this member's data plane runs.
    pub fn claimed(&self) -> Generation {
        self.holder.claimed()
    }

    /// Returns when this member's lease ends; `None` if it has none or has released it.
    pub fn lease(&self) -> Option<Duration> {
        self.holder.held_until().filter(|_| !self.holder.released)
    }

    /// Whether this host has applied the committed generation, and no host can forward under an older one.
    pub fn is_settled(&self) -> bool {
        self.holder.is_settled(Evidence { arbiter: &self.arbiter, peers: &self.peers })
    }

    /// Whether the next assignment may be proposed: the committed one is settled, and its VLAN groups have had time to
    /// start forwarding. A group that is still in its skew delay would have to wait again under the next assignment.
    pub fn may_propose(&self, now: Duration) -> bool {
        self.settled.is_some_and(|settled| now >= settled.since + self.timing.skew * 2)
    }

    fn note_settled(&mut self, now: Duration) {
        let generation = self.claimed();
        let running = self.peers.count_running(generation);
        let same =
            self.settled.filter(|known| known.generation == generation && known.running == running);
        self.settled =
            self.is_settled().then(|| same.unwrap_or(Settled { generation, running, since: now }));
    }

    /// Returns the members that a majority of arbiters has fenced in the committed generation, or that have released
    /// their lease of it.
    pub fn fenced(&self) -> BTreeSet<NodeId> {
        let evidence = Evidence { arbiter: &self.arbiter, peers: &self.peers };
        self.select(|assignments, member| {
            let released = if member == self.me {
                self.holder.released && self.claimed() == assignments.generation()
            } else {
                self.peers.get(member).is_some_and(|peer| {
                    peer.flags.released && peer.claimed == assignments.generation()
                })
            };
            released || self.holder.is_fenced(evidence, assignments.current(), member)
        })
    }

    /// Returns the members, this one included, that cannot forward on a segment, each with the segment's index in the
    /// assignment. A repaired trunk stays given up until the next assignment, which needs a leader.
    pub fn trunks_down(&self) -> BTreeSet<(NodeId, u16)> {
        let generation = self.generation();
        let given_up = self.holder.given_up.iter().filter(|_| self.claimed() == generation);
        let own = self.holder.unusable().into_iter().chain(given_up.copied());
        self.peers.trunks_down(generation).chain(own.map(|index| (self.me, index))).collect()
    }

    /// Returns the value of the last [`Event::Detached`].
    pub const fn is_detached(&self) -> bool {
        self.is_detached
    }

    /// Whether an unfenced DF or backup is heard only by other members. Such a host may be detached.
    pub fn has_hidden_holder(&self, now: Duration) -> bool {
        let since = now.saturating_sub(self.timing.path_silent());
        let hidden = self.select(|assignments, member| {
            member != self.me
                && self.peers.is_hidden(member, assignments.generation(), since)
                && assignments.leased_pairs().any(|line| line.holders().any(|host| host == member))
        });
        !hidden.is_empty() && !hidden.is_subset(&self.fenced())
    }

    fn generation(&self) -> Generation {
        self.committed().map_or(Generation(0), |assignments| assignments.generation())
    }

    /// Releases the lease of a detached host once other members know a newer assignment generation. The hosts that
    /// replace it would otherwise have to wait out the grace period.
    fn release_if_left_behind(&mut self, now: Duration) {
        let is_behind = self.is_detached && self.peers.newest() > self.generation();
        self.behind_since = is_behind.then(|| self.behind_since.unwrap_or(now));
        self.holder.released |= self.behind_since.is_some_and(|at| now >= at + self.timing.lease);
    }

    /// Returns the members that at least one arbiter has fenced in the committed generation and now hears again.
    pub fn doubted(&self, now: Duration) -> BTreeSet<NodeId> {
        let missing = self.missing(now, self.timing.dead_interval);
        self.select(|assignments, member| {
            let fence = Fence { member, generation: assignments.generation() };
            let by_others = |arbiter| {
                let fenced = self.peers.has_fenced(arbiter, assignments.current(), member);
                fenced && !self.peers.misses(arbiter, member)
            };
            let by_itself = self.arbiter.fenced().contains(&fence);
            by_itself && !missing.contains(&member)
                || assignments.current().arbiters.iter().any(by_others)
        })
    }

    /// Returns the members that have been silent for longer than `silence`.
    fn missing(&self, now: Duration, silence: Duration) -> Vec<NodeId> {
        let is_heard = |member: NodeId| {
            let heard = self.peers.get(member).map(|peer| peer.last_heard);
            member == self.me || heard.is_some_and(|heard| now <= heard + silence)
        };
        let members = self
            .committed()
            .into_iter()
            .flat_map(|assignments| assignments.current().members.keys());
        members.copied().filter(|member| !is_heard(*member)).collect()
    }

    fn select(&self, test: impl Fn(&Assignments, NodeId) -> bool) -> BTreeSet<NodeId> {
        let Some(assignments) = self.committed() else { return BTreeSet::new() };
        let members = assignments.current().members.keys().copied();
        members.filter(|member| test(assignments, *member)).collect()
    }

    /// Returns the observed state of all members, including this one.
    pub fn view(&self, now: Duration) -> BTreeMap<NodeId, PeerView> {
        let mut view = self.peers.view(now, &self.timing);
        let steady = |since: Duration| now >= since + self.timing.steady;
        let itself = PeerView {
            incarnation: self.incarnation,
            silence: Duration::ZERO,
            is_steady: !self.is_detached && self.hears_since.is_some_and(steady),
            is_alive: true,
            claimed: self.claimed(),
            flags: self.flags(),
            given_up: self.holder.given_up.clone(),
            unusable: self.holder.unusable().into_iter().collect(),
            lags: self.lags.clone(),
        };
        view.insert(self.me, itself);
        view
    }

    /// Returns the state that other members act on at once: the claimed generation, and the segments without a working
    /// trunk.
    fn urgent_state(&self) -> (Generation, Vec<u16>) {
        (self.claimed(), self.holder.unusable())
    }

    /// Applies an event, and returns the replies to send at once.
    fn apply_event(&mut self, now: Duration, event: Event) -> Vec<(NodeId, Flags, Option<Ack>)> {
        match event {
            Event::Contacts(mut contacts) => {
                contacts.remove(&self.me);
                self.contacts = contacts;
            }
            Event::Configured(timers) => self.configured = timers,
            Event::Committed(assignments) => {
                self.commit(now, assignments);
                self.apply(now, self.running);
            }
            Event::Applied(generation) => {
                self.running = generation;
                self.apply(now, generation);
            }
            Event::Received(heartbeats) => {
                return heartbeats
                    .iter()
                    .filter_map(|heartbeat| self.receive(now, heartbeat))
                    .collect();
            }
            Event::Unusable(segments) => self.holder.set_unusable(segments),
            Event::Lags(lags) => self.lags = lags,
            Event::Readiness(readiness) => self.readiness = readiness,
            Event::Detached(is_detached) => self.is_detached = is_detached,
            Event::Announcing(is_announcing) => self.is_announcing = is_announcing,
            Event::Tick => {}
        }
        Vec::new()
    }

    fn commit(&mut self, now: Duration, assignments: Arc<Assignments>) {
        if self.committed().is_some_and(|known| known.generation() >= assignments.generation()) {
            return;
        }
        let first = self
            .claimed()
            .min(assignments.previous().map_or(assignments.generation(), |old| old.generation));
        self.peers.forget_before(first);
        self.arbiter.commit(now, Arc::clone(&assignments));
        self.holder.commit(now, assignments);
    }

    fn apply(&mut self, now: Duration, generation: Generation) {
        let Some(assignments) =
            self.committed().filter(|assignments| assignments.generation() == generation)
        else {
            return;
        };
        if self.claimed() >= generation {
            return;
        }
        let groups = 0..u16::try_from(assignments.vlan_groups().len()).unwrap_or(u16::MAX);
        let is_open = |group| {
            self.deadlines.get(&(generation, VlanGroupId(group))).is_some_and(|end| *end > now)
        };
        let retained = groups.map(is_open).collect();
        self.holder.apply(now, retained);
    }

    fn receive(
        &mut self,
        now: Duration,
        heartbeat: &Heartbeat,
    ) -> Option<(NodeId, Flags, Option<Ack>)> {
        if heartbeat.to != self.me || heartbeat.from == self.me {
            return None;
        }
        if self.peers.receive(now, heartbeat, &self.timing) == Freshness::Stale {
            return None;
        }
        if let Some(ack) = heartbeat.ack {
            self.holder.record_ack(now, heartbeat.from, heartbeat.incarnation, ack);
        }
        let ack = self.arbiter.handle_heartbeat(now, heartbeat).filter(|_| heartbeat.flags.asks)?;
        Some((heartbeat.from, self.flags(), Some(ack)))
    }

    /// Passes this member's heartbeat directly to its own arbiter.
    fn acknowledge_itself(&mut self, now: Duration) {
        let heartbeat = self.heartbeat(now, self.me, Flags { asks: true, ..self.flags() }, None);
        if let Some(ack) = self.arbiter.handle_heartbeat(now, &heartbeat) {
            self.holder.record_ack(now, self.me, self.incarnation, ack);
        }
    }

    fn note_hearing(&mut self, now: Duration) {
        let missing = self.missing(now, self.timing.gone);
        // Without arbiters, every member counts as hearing a majority, so that members can become steady and be chosen
        // as the next arbiters.
        let hears = self.committed().is_none_or(|assignments| {
            let assignment = assignments.current();
            !assignment.has_arbiters()
                || assignment.arbiters.has_majority(|arbiter| !missing.contains(&arbiter))
        });
        self.hears_since = if hears { self.hears_since.or(Some(now)) } else { None };
    }

    pub(super) const fn evidence(&self) -> Evidence<'_> {
        Evidence { arbiter: &self.arbiter, peers: &self.peers }
    }

    /// Returns an action for each VLAN group whose deadline has changed.
    fn update_deadlines(&mut self, now: Duration) -> Vec<Action> {
        let evidence = Evidence { arbiter: &self.arbiter, peers: &self.peers };
        let deadlines: BTreeMap<_, _> = self.holder.deadlines(now, evidence).into_iter().collect();
        let mut actions = Vec::new();
        let gone = self.deadlines.keys().filter(|key| !deadlines.contains_key(key));
        let gone = gone.map(|key| (*key, Duration::ZERO));
        for ((generation, group), open_until) in
            deadlines.iter().map(|(key, end)| (*key, *end)).chain(gone)
        {
            let before = self.deadlines.get(&(generation, group)).copied().unwrap_or_default();
            if before != open_until {
                actions.push(Action::Deadline { generation, group, open_until });
            }
        }
        self.deadlines = deadlines;
        actions
    }

    /// Returns the members to send a heartbeat to now, as a regular heartbeat or to tell of a new fence.
    fn due_heartbeats(&mut self, is_due: bool) -> Vec<(NodeId, Flags, Option<Ack>)> {
        let version = self.arbiter.version();
        let has_news = std::mem::replace(&mut self.sent_fences, version) != version;
        if !is_due && !has_news {
            return Vec::new();
        }
        let flags = Flags { asks: is_due, ..self.flags() };
        self.contacts.iter().map(|to| (*to, flags, None)).collect()
    }

    fn flags(&self) -> Flags {
        Flags {
            asks: false,
            released: self.holder.released,
            ready: self.readiness != Readiness::Starting,
            draining: self.readiness == Readiness::Draining,
            hears: self.hears_since.is_some(),
            detached: self.is_detached,
            announcing: self.is_announcing,
        }
    }

    fn heartbeat(
        &mut self,
        now: Duration,
        to: NodeId,
        flags: Flags,
        ack: Option<Ack>,
    ) -> Heartbeat {
        let sequence = self.sequences.entry(to).or_default();
        *sequence += 1;
        Heartbeat {
            from: self.me,
            to,
            incarnation: self.incarnation,
            sequence: *sequence,
            stamp: now,
            committed: self.generation(),
            claimed: self.claimed(),
            floor: self.arbiter.floor(),
            flags,
            version: self.arbiter.version(),
            seen: self.peers.get(to).map_or(0, |peer| peer.version),
            ack,
            missing: self.missing(now, self.timing.dead_interval),
            fences: self.arbiter.fenced().to_vec(),
            given_up: self.holder.given_up.iter().copied().collect(),
            unusable: self.holder.unusable(),
            lags: self.lags.clone(),
            coverage: Coverage::ALL,
        }
    }
}
