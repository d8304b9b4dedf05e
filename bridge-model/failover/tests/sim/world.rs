//! Hosts with drifting clocks, the networks between them, and a model of Raft around the real replicated state.

use std::collections::BTreeMap;
use std::sync::Arc;

use bridge_model::assignment::Generation;
use bridge_model::compile::Link;
use bridge_model::replicated::{Action, Author, Command, MemberRole, NodeId, Replicated, WallTime};
use failover::gateway::{NEVER, Takeover};
use failover::member::Failed;
use failover::probing::Probe;

use crate::data_plane::DataPlane;
use crate::faults::{Class, Fault, Kind, Plan};
use crate::process::{Io, Output, Process, Task};
use crate::site::{self, HOSTS, Layout, VOTERS};
use crate::support::{Clock, MS, Random};
use crate::traffic::{self, BROADCAST, FABRIC, Frame, Ledger, SERVER, Switch};
use crate::workers::Ingress;

/// How long BFD takes to declare a peer down.
const BFD_DETECTION: u64 = 300 * MS;

/// What a process can find out at a tick.
#[derive(Debug)]
pub(crate) struct Surroundings {
    /// The leader and its state, if it is reached.
    pub(crate) log: Option<(NodeId, Arc<Replicated>)>,
    /// The other members that are reached, and what they say has failed.
    pub(crate) members: Vec<usize>,
    pub(crate) gossip: Vec<(Generation, Failed)>,
    pub(crate) trunk: Link,
    pub(crate) underlay: Link,
    pub(crate) controller: Link,
    /// What BFD says of each peer.
    pub(crate) peers: Vec<(usize, bool)>,
}

#[derive(Debug)]
enum Happening {
    /// For a host; only in this run of its process, if one is given.
    Task(usize, Option<u64>, Task),
    Start(usize),
    Begin(Fault),
    End(Fault),
    /// A proposal of a host and run reaches the leader; without one, an operator's command.
    Commit(Option<(usize, u64)>, Action),
    /// A frame reaches the switch by a port.
    Switch(usize, Frame),
    Talk,
}

#[derive(Debug)]
pub(crate) struct Host {
    clock: Clock,
    pub(crate) process: Option<Process>,
    run: u64,
    pub(crate) needs_lease: bool,
    faults: Vec<Kind>,
    /// For each peer: what BFD says, and when it will follow a change.
    bfd: [(bool, Option<u64>); HOSTS],
    /// Until when it forwards each VLAN, unless that changes.
    pub(crate) forwards_until: [u64; 2],
}

/// A VLAN has got another forwarder.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Move {
    pub(crate) at: u64,
    pub(crate) vlan: usize,
    pub(crate) to: usize,
}

#[derive(Debug)]
pub(crate) struct World {
    pub(crate) plan: Plan,
    pub(crate) now: u64,
    random: Random,
    queue: BTreeMap<(u64, u64), Happening>,
    queued: u64,
    pub(crate) hosts: Vec<Host>,
    pub(crate) state: Arc<Replicated>,
    index: u64,
    leader: Option<usize>,
    election_ends: u64,
    switch: Switch,
    pub(crate) ledger: Ledger,
    /// Each VM, and when it falls silent.
    vms: Vec<(u8, u64)>,
    pub(crate) moves: Vec<Move>,
    pub(crate) takeovers: Vec<(usize, Takeover)>,
    /// Each host whose trunk was withdrawn by trunk probes.
    pub(crate) withdrawals: Vec<usize>,
    pub(crate) overlap: Option<String>,
    pub(crate) trace: Vec<(u64, String)>,
}

impl World {
    pub(crate) fn new(plan: Plan, mut random: Random) -> Self {
        let host = |_| Host {
            clock: Clock::new(&mut random),
            process: None,
            run: 0,
            needs_lease: false,
            faults: Vec::new(),
            bfd: [(true, None); HOSTS],
            forwards_until: [0; 2],
        };
        let hosts = (0..HOSTS).map(host).collect();
        let vms = plan.layout.forwarding_hosts().flat_map(traffic::vms);
        let busy = plan.ready() - plan.scaled(100)..plan.last_change() + plan.scaled(200);
        let vms = vms.map(|vm| (vm, random.between(busy.start, busy.end))).collect();
        let mut world = Self {
            state: Arc::new(site::state(&plan)),
            plan,
            now: 0,
            random,
            queue: BTreeMap::new(),
            queued: 0,
            hosts,
            index: 0,
            leader: None,
            election_ends: 0,
            switch: Switch::default(),
            ledger: Ledger::default(),
            vms,
            moves: Vec::new(),
            takeovers: Vec::new(),
            withdrawals: Vec::new(),
            overlap: None,
            trace: Vec::new(),
        };
        for host in 0..HOSTS {
            world.soon(0, 10 * MS, Happening::Start(host));
            for (at, lasts) in world.plan.changes(&mut world.random) {
                world.at(at, Happening::Task(host, None, Task::Change(lasts / 1000)));
            }
        }
        for fault in world.plan.faults.clone() {
            world.at(fault.begin, Happening::Begin(fault));
            if let Some(end) = fault.end {
                world.at(end, Happening::End(fault));
            }
        }
        if world.plan.class != Class::SilentAndQuiet {
            world.at(world.plan.ready() - world.plan.scaled(300), Happening::Talk);
        }
        world
    }

    fn at(&mut self, at: u64, what: Happening) {
        self.queued += 1;
        self.queue.insert((at, self.queued), what);
    }

    fn soon(&mut self, least: u64, most: u64, what: Happening) {
        let at = self.now + self.random.between(least, most);
        self.at(at, what);
    }

    /// Over a wire.
    fn transmit(&mut self, what: Happening) {
        self.soon(MS / 50, MS * 3 / 10, what);
    }

    fn note(&mut self, line: String) {
        self.trace.push((self.now, line));
    }

    pub(crate) fn run_until(&mut self, end: u64) {
        while let Some(entry) = self.queue.first_entry().filter(|entry| entry.key().0 <= end) {
            self.now = entry.key().0;
            match entry.remove() {
                Happening::Task(host, run, task) => self.run_task(host, run, task),
                Happening::Start(host) => self.start(host),
                Happening::Begin(fault) => self.begin(fault),
                Happening::End(fault) => self.end(fault),
                Happening::Commit(proposer, action) => self.commit(proposer, action),
                Happening::Switch(port, frame) => self.switch(port, frame),
                Happening::Talk => self.talk(),
            }
        }
        self.now = end;
    }

    pub(crate) fn has(&self, host: usize, kinds: &[Kind]) -> bool {
        self.hosts[host].faults.iter().any(|kind| kinds.contains(kind))
    }

    pub(crate) fn is_running(&self, host: usize) -> bool {
        self.hosts[host].process.is_some()
    }

    fn passes(&self, from: usize, to: usize) -> bool {
        !self.has(from, &[Kind::Partition, Kind::Mute])
            && !self.has(to, &[Kind::Partition, Kind::Deaf])
    }

    /// Whether a connection between two members works.
    fn connects(&self, one: usize, other: usize) -> bool {
        let answers = |host| self.is_running(host) && !self.has(host, &[Kind::Pause]);
        let passes = one == other || self.passes(one, other) && self.passes(other, one);
        answers(one) && answers(other) && passes
    }

    pub(crate) fn has_quorum(&self, host: usize) -> bool {
        (0..VOTERS).filter(|voter| self.connects(host, *voter)).count() > VOTERS / 2
    }

    pub(crate) fn has_underlay(&self, host: usize) -> bool {
        self.is_running(host) && !self.has(host, &[Kind::Dark, Kind::Blackhole])
    }

    /// The link watchdog takes the trunk of a dead process down.
    pub(crate) fn has_trunk(&self, host: usize) -> bool {
        let is_gateway = self.plan.layout.gateways().contains(&host);
        is_gateway && self.is_running(host) && !self.has(host, &[Kind::Trunk])
    }

    fn begin(&mut self, Fault { kind, host, .. }: Fault) {
        self.note(format!("h{host}: {kind:?} begins"));
        self.hosts[host].faults.push(kind);
        let (member, forced) = (site::id(host), kind == Kind::ForcedDrain);
        match kind {
            Kind::Crash => self.kill(host),
            Kind::Stop => self.run_task(host, None, Task::Stop),
            Kind::Trunk => self.lose_carrier(host),
            Kind::Drain | Kind::ForcedDrain => self.commit(None, Action::Drain { member, forced }),
            Kind::Drill | Kind::TrunkDrill => {
                let gateway = (kind == Kind::TrunkDrill).then(|| "gw".parse().unwrap());
                self.commit(None, Action::Drill { member, gateway });
            }
            _ => {}
        }
    }

    fn end(&mut self, Fault { kind, host, .. }: Fault) {
        self.note(format!("h{host}: {kind:?} ends"));
        let faults = &mut self.hosts[host].faults;
        faults.swap_remove(faults.iter().position(|one| *one == kind).unwrap());
        match kind {
            Kind::Crash | Kind::Stop => self.start(host),
            Kind::Drain | Kind::ForcedDrain => self.commit(None, Action::Undrain(site::id(host))),
            _ => {}
        }
    }

    fn lose_carrier(&mut self, host: usize) {
        if self.plan.layout != Layout::Mlag {
            self.switch.lose_carrier(host);
        }
    }

    fn kill(&mut self, host: usize) {
        self.hosts[host].process = None;
        self.lose_carrier(host);
        self.judge(host);
    }

    fn start(&mut self, host: usize) {
        if self.is_running(host) || self.has(host, &[Kind::Crash, Kind::Stop]) {
            return;
        }
        self.note(format!("h{host}: starts"));
        let (role, topology) = (self.plan.layout.role(host), Arc::clone(&self.state.topology));
        let Host { clock, needs_lease, run, process, .. } = &mut self.hosts[host];
        let (now, random) = (self.now, &mut self.random);
        let io = Io { now, own: clock.read(now), clock: *clock, random, outputs: Vec::new() };
        let has_workers = role != MemberRole::Witness;
        let data_plane = has_workers.then(|| DataPlane::new(&io, host, topology, *needs_lease));
        (*process, *run) = (Some(Process::new(host, role, data_plane)), *run + 1);
        let tick = Happening::Task(host, Some(*run), Task::Tick);
        self.soon(MS, 10 * MS, tick);
        self.judge(host);
        // VMs say hello when their ports come up.
        for vm in traffic::vms(host).filter(|_| has_workers) {
            for vlan in 0..2 {
                let frame = Frame { vlan, source: vm, destination: BROADCAST, number: 0 };
                self.soon(
                    20 * MS,
                    30 * MS,
                    Happening::Task(host, None, Task::Frame(Ingress::Vm, frame)),
                );
            }
        }
    }

    fn elect(&mut self) {
        if self.leader.is_some_and(|one| !self.has_quorum(one)) {
            (self.leader, self.election_ends) =
                (None, self.now + self.random.between(100 * MS, 400 * MS));
        }
        if self.leader.is_none() && self.now >= self.election_ends {
            let able: Vec<usize> = (0..VOTERS).filter(|host| self.has_quorum(*host)).collect();
            self.leader = (!able.is_empty()).then(|| self.random.pick(&able));
        }
    }

    fn commit(&mut self, proposer: Option<(usize, u64)>, action: Action) {
        self.elect();
        let reaches = |leader| proposer.is_none_or(|(host, _)| self.connects(host, leader));
        let mut registered = None;
        if self.leader.is_some_and(reaches) {
            self.index += 1;
            let line = if let Action::Grant(new) = &action {
                let lines =
                    new.segments.values().flat_map(|table| table.iter().map(|(_, line)| line));
                let lines =
                    lines.map(|line| (site::index(line.designated), line.backup.map(site::index)));
                format!("generation {}: {:?}", new.generation, lines.collect::<Vec<_>>())
            } else {
                format!("{action:?}")
            };
            self.note(format!("log: {line}, from {proposer:?}"));
            registered = matches!(action, Action::Begin(_)).then_some(self.index);
            let command =
                Command { at: WallTime(0), author: Author::default(), request: None, action };
            let mut state = Replicated::clone(&self.state);
            state.apply(self.index, &command);
            self.state = Arc::new(state);
        }
        if let Some((host, run)) = proposer {
            self.transmit(Happening::Task(host, Some(run), Task::Answer(registered)));
        }
    }

    fn surroundings(&mut self, host: usize) -> Surroundings {
        self.elect();
        let leader = self.leader.filter(|leader| self.connects(host, *leader));
        let members: Vec<usize> =
            (0..HOSTS).filter(|one| *one != host && self.connects(host, *one)).collect();
        let voters = members.iter().filter(|member| **member < VOTERS && host >= VOTERS);
        let overviews =
            voters.filter_map(|voter| Some(&self.hosts[*voter].process.as_ref()?.overview));
        let gossip =
            overviews.map(|overview| (overview.committed, overview.failed.clone())).collect();
        let peers = self.plan.layout.forwarding_hosts().filter(|peer| *peer != host);
        let link = |is_down| if is_down { Link::Down } else { Link::Up };
        Surroundings {
            log: leader.map(|leader| (site::id(leader), Arc::clone(&self.state))),
            members,
            gossip,
            trunk: link(self.has(host, &[Kind::Trunk])),
            underlay: link(self.has(host, &[Kind::Dark])),
            controller: link(self.has(host, &[Kind::Controller])),
            peers: peers.map(|peer| (peer, self.bfd(host, peer))).collect(),
        }
    }

    /// The two ends of a session come up at different times, further apart where threads may be late.
    fn bfd(&mut self, host: usize, peer: usize) -> bool {
        let works = self.has_underlay(host) && self.has_underlay(peer);
        let (is_up, follows_at) = &mut self.hosts[host].bfd[peer];
        if *is_up == works {
            *follows_at = None;
            return works;
        }
        let delay = if works {
            self.plan.scaled(self.random.pick(&[0, 250])) + self.random.below(50 * MS)
        } else {
            BFD_DETECTION
        };
        if self.now >= *follows_at.get_or_insert(self.now + delay) {
            *is_up = works;
        }
        *is_up
    }

    fn run_task(&mut self, host: usize, run: Option<u64>, task: Task) {
        if !self.is_running(host) || run.is_some_and(|run| run != self.hosts[host].run) {
            return;
        }
        let run = self.hosts[host].run;
        if self.has(host, &[Kind::Pause]) && !matches!(task, Task::Frame(..) | Task::Switch(..)) {
            let pauses =
                self.plan.faults.iter().filter(|one| one.kind == Kind::Pause && one.host == host);
            let end = pauses.filter(|one| one.begin <= self.now).filter_map(|one| one.end).max();
            return self.at(end.unwrap(), Happening::Task(host, Some(run), task));
        }
        if matches!(task, Task::Exit) {
            self.kill(host);
            return self.start(host);
        }
        let around = matches!(task, Task::Tick).then(|| self.surroundings(host));
        let Host { clock, process: Some(process), .. } = &mut self.hosts[host] else { return };
        let (now, random) = (self.now, &mut self.random);
        let mut io = Io { now, own: clock.read(now), clock: *clock, random, outputs: Vec::new() };
        if let Some(around) = around {
            process.tick(&mut io, &around);
            io.soon(9900, 10_100, Task::Tick);
        } else {
            process.run(&mut io, task);
        }
        let mut outputs = Vec::new();
        for output in std::mem::take(&mut io.outputs) {
            match output {
                Output::Tell(event) => process.tell(&mut io, event),
                output => outputs.push(output),
            }
        }
        for output in outputs.into_iter().chain(io.outputs) {
            self.carry_out(host, output);
        }
        self.judge(host);
    }

    fn carry_out(&mut self, host: usize, output: Output) {
        let run = self.hosts[host].run;
        match output {
            Output::Later(delay, task) => {
                self.at(self.now + delay, Happening::Task(host, Some(run), task));
            }
            Output::Send(to, task) => {
                let is_lost = self.has(host, &[Kind::Loss]) && self.random.below(5) == 0;
                if self.passes(host, site::index(to)) && !is_lost {
                    self.transmit(Happening::Task(site::index(to), None, task));
                }
            }
            Output::Propose(action) => {
                self.soon(MS, 5 * MS, Happening::Commit(Some((host, run)), action));
            }
            Output::Trunk(frame) if self.has_trunk(host) => {
                self.transmit(Happening::Switch(host, frame));
            }
            Output::Probe(probe) => self.flood_probe(host, probe),
            Output::Withdrawn => self.withdrawals.push(host),
            Output::Tunnel(to, mark, frame) if self.has_underlay(host) && self.has_underlay(to) => {
                self.transmit(Happening::Task(
                    to,
                    None,
                    Task::Frame(Ingress::Tunnel(host, mark), frame),
                ));
            }
            Output::Vm(frame) => self.ledger.arrive(host, frame),
            Output::NeedsLease(needs_lease) => self.hosts[host].needs_lease = needs_lease,
            Output::TookOver(takeover) => self.takeovers.push((host, *takeover)),
            Output::Note(line) => self.note(format!("h{host}: {line}")),
            Output::Trunk(_) | Output::Tunnel(..) | Output::Tell(_) => {}
        }
    }

    /// Notes until when a host forwards, by true time, and whether another one does too.
    fn judge(&mut self, host: usize) {
        for vlan in 0..2 {
            let Host { clock, process, forwards_until, .. } = &mut self.hosts[host];
            let data_plane = process.as_ref().and_then(|process| process.data_plane.as_ref());
            let until = data_plane.map_or(0, |plane| match plane.workers.forwards_until(vlan) {
                NEVER => u64::MAX,
                until => clock.when(until),
            });
            let before = std::mem::replace(&mut forwards_until[vlan], until);
            if (before > self.now) != (until > self.now) {
                let verb = if until > self.now { "forwards" } else { "stops" };
                self.note(format!("h{host}: {verb} VLAN {vlan}"));
            }
            if until <= self.now {
                continue;
            }
            if self.moves.iter().rfind(|one| one.vlan == vlan).is_none_or(|last| last.to != host) {
                self.moves.push(Move { at: self.now, vlan, to: host });
            }
            let forwards = |other: &usize| {
                *other != host && self.hosts[*other].forwards_until[vlan] > self.now
            };
            if let Some(other) = (0..HOSTS).find(forwards).filter(|_| self.overlap.is_none()) {
                self.overlap = Some(format!(
                    "h{host} and h{other} forward VLAN {vlan} at {} ms",
                    self.now / MS
                ));
            }
        }
    }

    fn flood_probe(&mut self, from: usize, probe: Probe) {
        let vlan = usize::from(probe.vid != site::vids()[0]);
        let is_taken = self.has_trunk(from) && self.port_takes(from, vlan);
        for port in (0..HOSTS).filter(|port| is_taken && *port != from) {
            if self.has_trunk(port) && self.port_delivers(from, port, vlan) {
                self.transmit(Happening::Task(port, None, Task::Probe(probe)));
            }
        }
    }

    /// In mode `mlag` all trunks are one port of the switch, which is numbered 0.
    fn switch(&mut self, from: usize, frame: Frame) {
        let is_lag = self.plan.layout == Layout::Mlag;
        if !is_lag && from != FABRIC && !(self.has_trunk(from) && self.port_takes(from, frame.vlan))
        {
            return;
        }
        let is_in_lag = |host: &usize| {
            let plane = self.hosts[*host].process.as_ref().and_then(|one| one.data_plane.as_ref());
            !is_lag || plane.is_some_and(|plane| plane.hold.is_none())
        };
        let links: Vec<usize> =
            (0..HOSTS).filter(|host| self.has_trunk(*host)).filter(is_in_lag).collect();
        let mut ports = if is_lag && !links.is_empty() { vec![0] } else { links.clone() };
        ports.push(FABRIC);
        let from = if is_lag && from != FABRIC { 0 } else { from };
        for port in self.switch.forward(from, frame, ports) {
            if port == FABRIC {
                self.ledger.arrive(FABRIC, frame);
            } else if self.port_delivers(from, port, frame.vlan) {
                let host = if is_lag { self.random.pick(&links) } else { port };
                self.transmit(Happening::Task(host, None, Task::Frame(Ingress::Trunk, frame)));
            }
        }
    }

    pub(crate) fn send(&mut self, vlan: usize, source: u8, destination: u8) {
        let frame = self.ledger.number(self.now, vlan, source, destination);
        match traffic::place(source) {
            FABRIC => self.switch(FABRIC, frame),
            host => self.run_task(host, None, Task::Frame(Ingress::Vm, frame)),
        }
    }

    /// One frame between the server and a VM. VMs fall silent one by one, so the switch cannot rely on hearing them.
    fn talk(&mut self) {
        let ((vm, silent_from), vlan) = (self.random.pick(&self.vms), self.random.pick(&[0, 1]));
        let directions = [(SERVER, vm), (SERVER, BROADCAST), (vm, SERVER), (vm, BROADCAST)];
        let (source, destination) =
            self.random.pick(&directions[..if self.now < silent_from { 4 } else { 2 }]);
        self.send(vlan, source, destination);
        // Trunk probes need traffic as evidence for as long as a port is at fault.
        let lasts = if self.plan.class.has_probes() { 4400 } else { 2600 };
        if self.now < self.plan.last_change() + self.plan.scaled(lasts) {
            self.soon(0, self.plan.scaled(2), Happening::Talk);
        }
    }
}
