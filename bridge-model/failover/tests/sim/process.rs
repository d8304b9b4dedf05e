//! One run of a member's process: its heartbeat thread, and the task that follows the log.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::{Generation, Incarnation};
use bridge_model::replicated::{self, MemberRole, NodeId, Replicated};
use bridge_model::types::{InterfaceId, Name};
use failover::announce::{Rarp, Stray};
use failover::claims::{Destination, Source};
use failover::comparison::Moves;
use failover::coordinator::{self, Coordinator};
use failover::gateway::{self, Takeover};
use failover::heartbeat::Heartbeat;
use failover::member::{self, Failed, Member, Order, Overview};
use failover::paths::Path;
use failover::probing::{Probe, Report};
use failover::rebalance::{Rebalancer, Step};
use failover::transit::Hello;

use crate::data_plane::DataPlane;
use crate::disk::{Disk, Identity, Write};

use crate::paths::{Datagram, Message, Paths};
use crate::status::Status;
use crate::support::{Clock, MS, Random};
use crate::traffic::Frame;
use crate::workers::{Image, Ingress, Mark};
use crate::world::Surroundings;

/// A unit of work scheduled on a process.
#[derive(Debug)]
pub(crate) enum Task {
    /// The periodic work of the process's threads, every 10 ms.
    Tick,
    /// An iteration of the heartbeat thread.
    Heartbeat,
    Datagram(Box<Datagram>),
    Notice(Vec<u8>),
    /// The Raft log has answered a proposal. Carries the log index if the proposal was the registration of this run of
    /// the process.
    Answer(Option<u64>),
    /// An iteration of the control thread.
    Control,
    /// An iteration of the takeover thread.
    Takeover,
    /// The site changes, and its compile takes this many microseconds.
    Change(u64),
    /// A compile has ended.
    Publish,
    /// A worker switches to new tables. Carries the worker index, the publication number and the tables.
    Switch(usize, u64, Rc<Image>),
    /// A worker takes an announcement from its ring.
    Inject(Rarp),
    /// The switchover relay is due to replay its queued frames.
    Replay,
    Frame(Ingress, Frame),
    Probe(InterfaceId, Probe),
    Bpdu {
        interface: InterfaceId,
        frame: Vec<u8>,
        is_relayed: bool,
    },
    Hello(Box<Hello>),
    TrunkReport(Box<Report>),
    /// A sibling reports stray frames.
    Strays(Vec<Stray>),
    /// These peers are reached again.
    Returned(BTreeSet<Name>),
    /// An iteration of the claims thread.
    Claims,
    Claim(Source, Rc<[u8]>),
    /// The comparison of peers asks for other moves.
    Compared(Box<Moves>),
    /// The operator runs `forward-alone`, or undoes it.
    ForwardAlone(bool),
    /// The API polls a rebalance.
    Rebalance(Box<Rebalancer>),
    /// The host has joined another cluster.
    Joined(Identity),
    /// The process receives SIGTERM.
    Stop,
    /// The leases have been handed over; the host now announces its departure in its claims.
    Leave,
    Exit,
}

/// An effect of a process on the simulated world.
#[derive(Debug)]
pub(crate) enum Output {
    /// Schedule a task after this many nanoseconds.
    Later(u64, Task),
    /// A datagram to another member, over the management network.
    Send(usize, Task),
    SendByUnderlay(usize, Task),
    /// A message for the process's own heartbeat thread to send.
    ToSibling(NodeId, Message),
    Claim(Destination, Rc<[u8]>),
    Propose(Box<replicated::Action>),
    /// An event for the process's own heartbeat thread.
    ToMember(member::Event),
    Trunk(InterfaceId, Frame),
    Probe(InterfaceId, Probe),
    Bpdu(InterfaceId, Vec<u8>),
    /// Trunk probes have withdrawn the host's trunk.
    Withdrawn,
    /// The withdrawal of a single VLAN has ended, so the host asks it back.
    Restored,
    /// A topology change has flushed the MACs on the host's trunks, so MAC sync withdraws them.
    Flushed,
    /// The relay of a switchover passes a frame on.
    Relayed(Frame),
    /// The host announces this MAC, by a frame that leaves after this delay.
    Announced(u8, u64),
    /// The host moves this VLAN's MAC to the segment, for a frame that its standby trunk heard at this time.
    MovedInGap((usize, u8), Duration),
    Vm(Frame),
    Tunnel(usize, Mark, Frame),
    Write(Write),
    /// The gateway has decided to compile.
    Step,
    TookOver(Box<Takeover>),
    /// A line for the trace.
    Note(String),
}

/// A task's access to the simulated world: time, randomness and outputs.
#[derive(Debug)]
pub(crate) struct Io<'a> {
    pub(crate) now: u64,
    /// The current time on the host's own clock.
    pub(crate) own: Duration,
    pub(crate) clock: Clock,
    pub(crate) has_slow_workers: bool,
    pub(crate) random: &'a mut Random,
    pub(crate) outputs: Vec<Output>,
}

impl Io<'_> {
    /// Schedules a task after `least` to `most` microseconds.
    pub(crate) fn soon(&mut self, least: u64, most: u64, task: Task) {
        let delay = self.random.between(least * 1000, most * 1000);
        self.outputs.push(Output::Later(delay, task));
    }
}

#[derive(Debug)]
pub(crate) struct Process {
    me: NodeId,
    role: MemberRole,
    member: Member,
    next_iteration: u64,
    /// The time stamps of the last two regular heartbeats sent.
    stamps: [Duration; 2],
    heartbeats: Vec<Heartbeat>,
    orders: Vec<member::Event>,
    pub(crate) overview: Arc<Overview>,
    coordinator: Coordinator,
    state: Option<Arc<Replicated>>,
    /// The replicated state that the process saw at its last tick.
    followed: Option<Arc<Replicated>>,
    is_registering: bool,
    incarnation: Option<Incarnation>,
    has_begun: bool,
    contacts: BTreeSet<NodeId>,
    pub(crate) paths: Paths,
    pub(crate) status: Status,
    /// The failures that other members have reported to a host without heartbeats.
    reported: Failed,
    reported_generation: Generation,
    pub(crate) data_plane: Option<DataPlane>,
}

impl Process {
    pub(crate) fn new(disk: &Disk, role: MemberRole, data_plane: Option<DataPlane>) -> Self {
        let me = disk.identity.unwrap().member;
        Self {
            me,
            role,
            member: if data_plane.is_some() { Member::default() } else { Member::witness() },
            next_iteration: u64::MAX,
            stamps: [Duration::ZERO; 2],
            heartbeats: Vec::new(),
            orders: Vec::new(),
            overview: Arc::default(),
            coordinator: Coordinator::new(me),
            state: disk.store.clone(),
            followed: None,
            is_registering: false,
            incarnation: None,
            has_begun: false,
            contacts: BTreeSet::new(),
            paths: Paths::new(me),
            status: Status::default(),
            reported: Failed::default(),
            reported_generation: Generation(0),
            data_plane,
        }
    }

    /// Returns the observed heartbeat interval, rounded to milliseconds.
    pub(crate) fn interval(&self) -> Duration {
        let nanos = u64::try_from(self.stamps[1].abs_diff(self.stamps[0]).as_nanos()).unwrap();
        Duration::from_millis((nanos + MS / 2) / MS)
    }

    pub(crate) fn run(&mut self, io: &mut Io<'_>, task: Task) {
        match task {
            Task::Heartbeat if io.now >= self.next_iteration => self.run_heartbeat_thread(io),
            Task::Heartbeat => {}
            Task::Datagram(datagram) => self.receive(io, *datagram),
            Task::Notice(notice) => self.paths.receive_notice(self.state.as_deref(), &notice),
            Task::Answer(_) if self.incarnation.is_some() => {
                self.coordinate(io, coordinator::Event::Answered);
            }
            Task::Answer(index) => {
                (self.incarnation, self.is_registering) = (index.map(Incarnation), false);
            }
            Task::Rebalance(rebalancer) => self.poll_rebalance(io, rebalancer),
            Task::Joined(identity) => {
                (self.me, self.coordinator) = (identity.member, Coordinator::new(identity.member));
                (self.state, self.incarnation, self.paths) = (None, None, Paths::new(self.me));
                (self.is_registering, self.has_begun) = (false, false);
                if let Some(data_plane) = &mut self.data_plane {
                    data_plane.claims.join(identity);
                }
            }
            task => match (&mut self.data_plane, task) {
                (Some(data_plane), task) => data_plane.run(io, task),
                (None, Task::Stop) => io.soon(0, 1000, Task::Exit),
                (None, _) => {}
            },
        }
    }

    fn poll_rebalance(&self, io: &mut Io<'_>, mut rebalancer: Box<Rebalancer>) {
        let Some(state) = &self.state else { return };
        match rebalancer.handle(io.own, state, &self.overview) {
            Step::Wait => {}
            Step::Propose(next) => {
                io.outputs.push(Output::Propose(Box::new(replicated::Action::Grant(next))));
            }
            Step::Finish => return,
        }
        io.soon(10_000, 50_000, Task::Rebalance(rebalancer));
    }

    fn receive(&mut self, io: &mut Io<'_>, datagram: Datagram) {
        if self.paths.is_copy(&datagram) {
            return;
        }
        match datagram.message {
            Message::Heartbeat(heartbeat) => {
                self.queue_heartbeat(datagram.path, *heartbeat);
                self.wake(io, io.now);
            }
            Message::Digests(frames) => self.send_to_member(io, member::Event::Digests(frames)),
            Message::TrunkReport(report) => self.run(io, Task::TrunkReport(report)),
            Message::Strays(strays) => self.run(io, Task::Strays(strays)),
        }
    }

    pub(crate) const fn sends_heartbeats(&self) -> bool {
        self.next_iteration != u64::MAX
    }

    pub(crate) fn queue_heartbeat(&mut self, path: Path, heartbeat: Heartbeat) {
        self.orders.push(member::Event::Heard(heartbeat.from, path));
        self.heartbeats.push(heartbeat);
    }

    pub(crate) fn send_to_member(&mut self, io: &mut Io<'_>, event: member::Event) {
        self.orders.push(event);
        self.wake(io, io.now);
    }

    /// Schedules the heartbeat thread for `at`, plus a small random delay.
    fn wake(&mut self, io: &mut Io<'_>, at: u64) {
        if at < self.next_iteration {
            self.next_iteration = at;
            let late = io.random.below(MS / 10);
            io.outputs.push(Output::Later(at - io.now + late, Task::Heartbeat));
        }
    }

    fn run_heartbeat_thread(&mut self, io: &mut Io<'_>) {
        let first = member::Event::BeginIteration(std::mem::take(&mut self.heartbeats));
        let orders = std::mem::take(&mut self.orders);
        for event in [first].into_iter().chain(orders).chain([member::Event::EndIteration]) {
            for action in self.member.handle(io.own, event) {
                match (action, &mut self.data_plane) {
                    (member::Action::Send(heartbeat), _) => {
                        if heartbeat.flags.asks && heartbeat.stamp != self.stamps[1] {
                            self.stamps = [self.stamps[1], heartbeat.stamp];
                        }
                        self.paths.send(io, heartbeat.to, Message::Heartbeat(heartbeat));
                    }
                    (member::Action::SendDigests(to, frames), _) => {
                        for member in to {
                            self.paths.send(io, member, Message::Digests(frames.clone()));
                        }
                    }
                    (member::Action::Show(overview), _) => self.overview = overview,
                    (member::Action::Deliver(frames), Some(plane)) => {
                        plane.relay.receive_digests(io.own, &frames);
                    }
                    (member::Action::Report(report), Some(plane)) => {
                        plane.handle(io, gateway::Event::Report(report));
                    }
                    (_, None) => {}
                }
            }
        }
        self.next_iteration = u64::MAX;
        if let Some(deadline) = self.member.deadline() {
            self.wake(io, io.clock.when(deadline).max(io.now + 1));
        }
    }

    pub(crate) fn tick(&mut self, io: &mut Io<'_>, around: &Surroundings) {
        if let Some((_, state)) = &around.log {
            self.state = Some(Arc::clone(state));
            if self.incarnation.is_none() && !std::mem::replace(&mut self.is_registering, true) {
                io.outputs.push(Output::Propose(Box::new(replicated::Action::Begin(self.me))));
            }
        }
        if let Some(state) = self.state.clone() {
            self.follow(io, &state, around);
        }
        if let Some(data_plane) = &mut self.data_plane {
            data_plane.tick(io, self.state.as_ref(), around);
        }
    }

    fn follow(&mut self, io: &mut Io<'_>, state: &Arc<Replicated>, around: &Surroundings) {
        let contacts = coordinator::contacts(state, &self.overview);
        let is_new =
            self.followed.replace(Arc::clone(state)).is_none_or(|old| !Arc::ptr_eq(&old, state));
        if is_new || contacts != self.contacts {
            let paths = self.paths.configure(state, &contacts);
            self.send_to_member(io, member::Event::Paths(paths));
            self.contacts.clone_from(&contacts);
            self.send_to_member(io, member::Event::Contacts(contacts));
        }
        let logged = state.members.get(self.me).map(|member| Incarnation(member.incarnation));
        let Some(incarnation) = self.incarnation.filter(|own| logged >= Some(*own)) else { return };
        self.coordinate(io, coordinator::Event::State(state, incarnation));
        if !self.role.may_vote() {
            let generation = self.coordinator.generation().unwrap_or(Generation(0));
            if std::mem::replace(&mut self.reported_generation, generation) != generation {
                self.reported.members.clear();
            }
            let failed = self.reported.merge_reports(
                generation,
                around.gossip.iter().chain(self.paths.notices.reports()),
            );
            if std::mem::replace(&mut self.reported, failed.clone()) != failed {
                self.send_to_member(io, member::Event::Order(Order::Failed(failed)));
            }
            return;
        }
        if !std::mem::replace(&mut self.has_begun, true) {
            self.send_to_member(io, member::Event::Begin(self.me, incarnation));
        }
        self.paths.notify(io, state, &self.overview);
        let (overview, leader) = (Arc::clone(&self.overview), around.log.as_ref().map(|log| log.0));
        self.coordinate(io, coordinator::Event::Review { state, overview: &overview, leader });
    }

    fn coordinate(&mut self, io: &mut Io<'_>, event: coordinator::Event<'_>) {
        for action in self.coordinator.handle(io.own, event) {
            match action {
                coordinator::Action::SendOrder(order) => {
                    self.send_to_member(io, member::Event::Order(order));
                }
                coordinator::Action::Propose(assignment) => {
                    io.outputs
                        .push(Output::Propose(Box::new(replicated::Action::Grant(assignment))));
                }
                coordinator::Action::Impossible(error) => panic!("{error}"),
            }
        }
    }
}
