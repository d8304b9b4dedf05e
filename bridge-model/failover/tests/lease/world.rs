//! The simulated world: members, their clocks, the network between them, and a minimal replicated log.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::{
    Arbiters, Assignment, Assignments, DfPair, DfTable, Generation, Incarnation, VlanGroupId,
};
use bridge_model::compile::Link;
use bridge_model::replicated::NodeId;
use bridge_model::types::{Name, VlanId};
use failover::DeriveTiming;
use failover::assignment::{Candidate, Inputs, final_assignment, propose};
use failover::heartbeat::Heartbeat;
use failover::lease::{Action, Event, LeaseMachine, Readiness};

use crate::faults::Plan;
use crate::support::{Clock, MS, Random};

/// The VIDs in use: member 1 is DF of 10, and member 2 of 20.
pub(crate) const VIDS: [u16; 2] = [10, 20];
const MEMBERS: [u64; 3] = [1, 2, 3];

#[derive(Clone, Debug)]
enum SimEvent {
    Arrives(Box<Heartbeat>),
    Wakes,
    /// A committed log entry reaches the member.
    Commits(Arc<Assignments>),
    /// A worker runs the tables of a generation.
    Switches(usize, Generation),
    Crashes,
    Starts,
    /// The member's trunk loses or regains carrier.
    Trunk(Link),
    /// The member catches up with the log, and checks whether to propose an assignment.
    Reviews,
}

/// A scheduled event at a member. `number` orders simultaneous events.
#[derive(Clone, Debug)]
struct Entry {
    at: u64,
    number: u64,
    member: u64,
    /// The run of the member's process that the event belongs to; `None` if the event survives a restart.
    run: Option<u64>,
    what: SimEvent,
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        (self.at, self.number) == (other.at, other.number)
    }
}

impl Eq for Entry {}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Entry {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.number).cmp(&(other.at, other.number))
    }
}

/// A simulated host.
#[derive(Debug)]
struct Host {
    clock: Clock,
    node: Option<LeaseMachine>,
    run: u64,
    wakes_at: u64,
    /// Packets that the heartbeat thread has not read yet.
    waiting: Vec<Heartbeat>,
    /// The generation that each of two workers runs.
    workers: [Generation; 2],
    deadlines: BTreeMap<(Generation, VlanGroupId), Duration>,
    /// The assignments that the host has seen in this run.
    known: BTreeMap<Generation, Arc<Assignments>>,
    /// By VID, when the host began to forward it, and when that ends if nothing changes.
    forwards: BTreeMap<u16, (u64, u64)>,
}

/// A period in which a host forwarded a VID: host, begin, end.
pub(crate) type Span = (u64, u64, u64);

#[derive(Debug)]
pub(crate) struct World {
    random: Random,
    plan: Plan,
    timing: DeriveTiming,
    has_log: bool,
    log: Vec<Arc<Assignments>>,
    proposed: Option<u64>,
    hosts: BTreeMap<u64, Host>,
    queue: BinaryHeap<Reverse<Entry>>,
    entries: u64,
    pub(crate) spans: BTreeMap<u16, Vec<Span>>,
    /// The time and description of each proposal.
    pub(crate) commits: Vec<(u64, String)>,
}

pub(crate) fn segment() -> Name {
    "gw".parse().unwrap()
}

pub(crate) fn vid(raw: u16) -> VlanId {
    VlanId::new(raw).unwrap()
}

pub(crate) fn line(designated: u64, backup: u64) -> DfPair {
    DfPair { designated: NodeId(designated), backup: Some(NodeId(backup)) }
}

/// Returns an assignment in which member 1 is DF of VID 10 and member 2 of VID 20, each the other's backup. All three
/// members are arbiters.
pub(crate) fn first_assignment(generation: u64) -> Assignment {
    let table = DfTable::new([(vid(10), line(1, 2)), (vid(20), line(2, 1))]).unwrap();
    Assignment {
        generation: Generation(generation),
        arbiters: Arbiters::new(MEMBERS.map(NodeId)).unwrap(),
        members: MEMBERS.map(|member| (NodeId(member), Incarnation(1))).into(),
        segments: [(segment(), table)].into(),
        ..Assignment::default()
    }
}

impl World {
    pub(crate) fn new(mut random: Random, plan: Plan, timing: DeriveTiming, has_log: bool) -> Self {
        let host = |random: &mut Random| Host {
            clock: Clock::new(random),
            node: None,
            run: 0,
            wakes_at: u64::MAX,
            waiting: Vec::new(),
            workers: [Generation(0); 2],
            deadlines: BTreeMap::new(),
            known: BTreeMap::new(),
            forwards: BTreeMap::new(),
        };
        let hosts = MEMBERS.map(|member| (member, host(&mut random))).into();
        let first = Assignment { failover: plan.timers, ..first_assignment(1) };
        let log = vec![Arc::new(Assignments::new(first, None))];
        let mut world = Self {
            random,
            plan,
            timing,
            has_log,
            log,
            proposed: None,
            hosts,
            queue: BinaryHeap::new(),
            entries: 0,
            spans: VIDS.map(|vid| (vid, Vec::new())).into(),
            commits: Vec::new(),
        };
        for member in MEMBERS {
            let at = world.random.below(MS);
            world.push(at, member, None, SimEvent::Starts);
            world.push(10 * MS + at, member, None, SimEvent::Reviews);
        }
        if let Some((member, back)) = world.plan.crash {
            world.push(world.plan.begin, member, None, SimEvent::Crashes);
            if let Some(back) = back {
                world.push(back, member, None, SimEvent::Starts);
            }
        }
        for (member, down) in world.plan.trunks.clone() {
            world.push(down.start, member, None, SimEvent::Trunk(Link::Down));
            world.push(down.end, member, None, SimEvent::Trunk(Link::Up));
        }
        world
    }

    fn push(&mut self, at: u64, member: u64, run: Option<u64>, what: SimEvent) {
        self.entries += 1;
        self.queue.push(Reverse(Entry { at, number: self.entries, member, run, what }));
    }

    /// Runs until `end`, and then closes the open forwarding spans.
    pub(crate) fn run(&mut self, end: u64) {
        while let Some(Reverse(entry)) = self.queue.pop() {
            if entry.at > end {
                break;
            }
            let paused = self.plan.pause.clone();
            let paused =
                paused.filter(|(who, when)| *who == entry.member && when.contains(&entry.at));
            // Workers keep running during a pause, with the deadlines as last set.
            let is_worker = matches!(entry.what, SimEvent::Switches(..));
            match paused.filter(|_| !is_worker) {
                Some((_, when)) => self.push(when.end, entry.member, entry.run, entry.what),
                None => self.dispatch(entry),
            }
        }
        for (member, host) in &mut self.hosts {
            for (vid, (from, until)) in std::mem::take(&mut host.forwards) {
                self.spans.get_mut(&vid).unwrap().push((*member, from, until.min(end)));
            }
        }
    }

    fn dispatch(&mut self, entry: Entry) {
        let (now, member) = (entry.at, entry.member);
        let host = self.hosts.get_mut(&member).unwrap();
        if entry.run.is_some_and(|run| run != host.run) {
            return;
        }
        match entry.what {
            SimEvent::Arrives(_) if host.node.is_none() => {}
            SimEvent::Arrives(heartbeat) => {
                host.waiting.push(*heartbeat);
                if now < host.wakes_at {
                    self.wake(member, now);
                }
            }
            SimEvent::Wakes if now >= host.wakes_at => {
                let heartbeats = std::mem::take(&mut host.waiting);
                let event =
                    if heartbeats.is_empty() { Event::Tick } else { Event::Received(heartbeats) };
                self.handle(now, member, event);
            }
            SimEvent::Wakes => {}
            SimEvent::Commits(assignments) => self.commit(now, member, assignments),
            SimEvent::Switches(worker, generation) => {
                let worker = &mut host.workers[worker];
                *worker = generation.max(*worker);
                let [a, b] = host.workers;
                self.record_forwarding(now, member);
                if a == generation && b == generation {
                    self.handle(now, member, Event::Applied(generation));
                }
            }
            SimEvent::Crashes => {
                host.node = None;
                host.waiting.clear();
                host.run += 1;
                host.workers = [Generation(0); 2];
                host.deadlines.clear();
                self.record_forwarding(now, member);
            }
            SimEvent::Starts => self.start(now, member),
            SimEvent::Trunk(link) => {
                let unusable = (link == Link::Down).then(segment).into_iter().collect();
                self.handle(now, member, Event::Unusable(unusable));
            }
            SimEvent::Reviews => self.review(now, member),
        }
    }

    fn start(&mut self, now: u64, member: u64) {
        let host = self.hosts.get_mut(&member).unwrap();
        host.run += 1;
        host.known.clear();
        let run = Incarnation(if host.run == 1 { 1 } else { host.run });
        let own = host.clock.read(now);
        host.node = Some(LeaseMachine::new(own, NodeId(member), run, self.timing));
        self.handle(now, member, Event::Contacts(MEMBERS.map(NodeId).into()));
        self.handle(now, member, Event::Readiness(Readiness::Ready));
        if now < MS {
            let assignments = Arc::clone(&self.log[0]);
            self.commit(now, member, assignments);
            for worker in 0..2 {
                self.hosts.get_mut(&member).unwrap().workers[worker] = Generation(1);
            }
            self.handle(now, member, Event::Applied(Generation(1)));
        }
    }

    fn commit(&mut self, now: u64, member: u64, assignments: Arc<Assignments>) {
        let host = self.hosts.get_mut(&member).unwrap();
        let (run, generation) = (host.run, assignments.generation());
        if host.node.is_none() || host.known.insert(generation, Arc::clone(&assignments)).is_some()
        {
            return;
        }
        self.handle(now, member, Event::Committed(assignments));
        // A witness has no tables to build.
        let longest = if member == 3 { 1 } else { 60 };
        for worker in 0..2 {
            let at = now + self.random.between(MS / 2, longest * MS);
            self.push(at, member, Some(run), SimEvent::Switches(worker, generation));
        }
    }

    fn handle(&mut self, now: u64, member: u64, event: Event) {
        let host = self.hosts.get_mut(&member).unwrap();
        let own = host.clock.read(now);
        let Some(node) = &mut host.node else { return };
        let actions = node.handle(own, event);
        let deadline = host.clock.when(node.deadline()).max(now + 1);
        if deadline < host.wakes_at || now >= host.wakes_at {
            self.wake(member, deadline);
        }
        let mut changed = false;
        for action in actions {
            match action {
                Action::Deadline { generation, group, open_until } => {
                    let host = self.hosts.get_mut(&member).unwrap();
                    host.deadlines.insert((generation, group), open_until);
                    changed = true;
                }
                Action::Send(heartbeat) => self.send(now, heartbeat),
            }
        }
        if changed {
            self.record_forwarding(now, member);
        }
    }

    /// Schedules a member's thread for `at`, plus a small random delay.
    fn wake(&mut self, member: u64, at: u64) {
        let host = self.hosts.get_mut(&member).unwrap();
        host.wakes_at = at;
        let (run, late) = (host.run, self.random.below(MS / 10));
        self.push(at + late, member, Some(run), SimEvent::Wakes);
    }

    fn send(&mut self, now: u64, heartbeat: Box<Heartbeat>) {
        let (from, to) = (heartbeat.from.0, heartbeat.to.0);
        let is_lost = self.random.below(1000) < self.plan.loss(now);
        if is_lost || !self.plan.connects(now, from, to) {
            return;
        }
        let is_slow = self.random.below(100) < 3;
        let delay = if is_slow { (300, 40_000) } else { (20, 300) };
        let delay = self.random.between(delay.0, delay.1) * 1000;
        self.push(now + delay, to, None, SimEvent::Arrives(heartbeat));
    }

    /// Updates a host's forwarding spans, by the same deadline comparison as a worker.
    fn record_forwarding(&mut self, now: u64, member: u64) {
        let host = self.hosts.get_mut(&member).unwrap();
        for raw in VIDS {
            let end = |generation: &Generation| {
                let group = host.known.get(generation)?.vlan_group(&segment(), vid(raw))?;
                let until = host.deadlines.get(&(*generation, group)).copied()?;
                (!until.is_zero()).then(|| host.clock.when(until))
            };
            let end = host.workers.iter().filter_map(end).max().filter(|end| *end > now);
            let before = host.forwards.remove(&raw);
            let spans = self.spans.get_mut(&raw).unwrap();
            match (before, end) {
                (Some((from, until)), Some(end)) if until >= now => {
                    host.forwards.insert(raw, (from, end));
                }
                (before, end) => {
                    spans.extend(before.map(|(from, until)| (member, from, until.min(now))));
                    host.forwards.extend(end.map(|end| (raw, (now, end))));
                }
            }
        }
    }

    /// Models the log: a member that reaches a majority receives committed entries and may propose.
    fn review(&mut self, now: u64, member: u64) {
        self.push(now + 10 * MS, member, None, SimEvent::Reviews);
        let is_up = |other: u64| self.hosts[&other].node.is_some();
        let reaches = |other: &u64| {
            let both =
                self.plan.connects(now, member, *other) && self.plan.connects(now, *other, member);
            *other == member || is_up(*other) && both
        };
        let with = MEMBERS.iter().filter(|other| reaches(other)).count();
        let stall = self.plan.log_stall.as_ref();
        let is_stalled = stall.is_some_and(|(who, when)| *who == member && when.contains(&now));
        if !self.has_log || !is_up(member) || with < 2 || is_stalled {
            return;
        }
        let host = &self.hosts[&member];
        let newest = Arc::clone(self.log.last().unwrap());
        let run = host.run;
        if !host.known.contains_key(&newest.generation())
            && self.proposed.is_none_or(|at| at <= now)
        {
            let at = now + self.random.between(MS / 10, 5 * MS);
            self.push(at, member, Some(run), SimEvent::Commits(newest));
        } else if self.proposed.is_none_or(|at| at <= now) {
            self.propose(now, member);
        }
    }

    fn propose(&mut self, now: u64, member: u64) {
        let host = &self.hosts[&member];
        let newest = self.log.last().unwrap();
        let node = host.node.as_ref().unwrap();
        if !node.may_propose(host.clock.read(now))
            || node.committed().map(|assignments| assignments.generation())
                != Some(newest.generation())
        {
            return;
        }
        let candidate = |host: u64| Candidate {
            trunk: format!("t{host}").parse().unwrap(),
            host: NodeId(host),
            vids: VIDS.map(vid).into_iter().collect(),
        };
        let wanted = Inputs {
            arbiters: Arbiters::new(MEMBERS.map(NodeId)).unwrap(),
            segments: [(segment(), vec![candidate(1), candidate(2)])].into(),
            failover: self.plan.timers_at(now),
            view: node.view(host.clock.read(now)),
            fenced: node.fenced(),
            doubted: node.doubted(host.clock.read(now)),
        };
        let assignment = match self.plan.retire {
            // Without arbiters nothing is proposed any more.
            _ if !newest.current().has_arbiters() => None,
            Some(at) if at <= now => {
                Some(final_assignment(newest, &wanted, |_, _| Some(NodeId(1))).unwrap())
            }
            _ => propose(Some(newest), &wanted).unwrap(),
        };
        if let Some(assignment) = assignment {
            let mut previous = newest.current().clone();
            if self.plan.forgets_old_timers {
                previous.failover = assignment.failover;
            }
            let assignments = Arc::new(Assignments::new(assignment, Some(previous)));
            let lines = VIDS.map(|raw| assignments.current().segments[&segment()].pair(vid(raw)));
            let members = &assignments.current().members;
            let description =
                format!("member {member}: {} {lines:?} {members:?}", assignments.generation());
            self.commits.push((now, description));
            self.log.push(assignments);
            self.proposed = Some(now + self.random.between(2 * MS, 20 * MS));
        }
    }

    /// Returns all pairs of spans in which two hosts forwarded the same VID at once.
    pub(crate) fn overlaps(&self) -> Vec<(u16, Span, Span)> {
        let mut found = Vec::new();
        for (vid, spans) in &self.spans {
            for (index, a) in spans.iter().enumerate() {
                let others = spans[index + 1..].iter().filter(|b| b.0 != a.0);
                let meets = others.filter(|b| a.1.max(b.1) < a.2.min(b.2));
                found.extend(meets.map(|b| (*vid, *a, *b)));
            }
        }
        found
    }

    /// Returns when a host first began to forward a VID at or after `from`.
    pub(crate) fn begins(&self, raw: u16, member: u64, from: u64) -> Option<u64> {
        let spans = self.spans[&raw].iter();
        spans.filter(|span| span.0 == member && span.1 >= from).map(|span| span.1).min()
    }

    /// Returns the longest period between `from` and `end` in which no host forwarded a VID.
    pub(crate) fn gap(&self, raw: u16, from: u64, end: u64) -> u64 {
        let ordered: BTreeSet<(u64, u64)> = self.spans[&raw].iter().map(|s| (s.1, s.2)).collect();
        let mut covered = from;
        let mut longest = 0;
        for (begin, until) in ordered.into_iter().filter(|(begin, _)| *begin < end) {
            longest = longest.max(begin.saturating_sub(covered));
            covered = covered.max(until);
        }
        longest.max(end.saturating_sub(covered))
    }

    /// The newest assignment of the log.
    pub(crate) fn assignment(&self) -> &Assignment {
        self.log.last().unwrap().current()
    }

    /// Returns the heartbeat intervals that the running members use.
    pub(crate) fn heartbeat_intervals(&self) -> BTreeSet<Duration> {
        self.hosts.values().filter_map(|host| Some(host.node.as_ref()?.timing().interval)).collect()
    }

    /// The newest generation of the log.
    pub(crate) fn generation(&self) -> Generation {
        self.log.last().map_or(Generation(0), |assignments| assignments.generation())
    }
}
