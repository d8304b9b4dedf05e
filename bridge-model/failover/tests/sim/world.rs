//! The event loop, and hosts with drifting clocks.

use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

use bridge_model::assignment::Generation;
use bridge_model::compile::Link;
use bridge_model::reach::Reach;
use bridge_model::replicated::{Action, MemberRole, NodeId, Replicated};
use failover::gateway::Takeover;
use failover::member::Failed;

use crate::cluster::Cluster;
use crate::data_plane::DataPlane;
use crate::disk::Disk;
use crate::faults::{Class, Fault, Kind, POWER_OFF, Plan};
use crate::forwarders::Forwarders;
use crate::gaps::{Bound, Gaps};
use crate::process::{Io, Output, Process, Task};
use crate::silence::NextHops;
use crate::silent_hosts::{self, SilentHosts};
use crate::site::{self, Arbitration, HOSTS, VOTERS, WITNESS};
use crate::status::Untruth;
use crate::support::{Clock, MS, Random};
use crate::traffic::{self, BROADCAST, FABRIC, Frame, Ledger, SERVER, Switch};
use crate::tree::{self, Payload, Switches};
use crate::vteps::Vtep;
use crate::workers::{Ingress, WORKER_LAG};

/// The environment as a process observes it at a tick.
#[derive(Debug)]
pub(crate) struct Surroundings {
    /// The Raft leader and its replicated state; `None` if the host cannot reach a leader.
    pub(crate) log: Option<(NodeId, Arc<Replicated>)>,
    /// The other reachable members. `gossip` has the failures that they report.
    pub(crate) members: Vec<usize>,
    pub(crate) gossip: Vec<(Generation, Failed)>,
    pub(crate) trunks: [Link; 2],
    pub(crate) underlay: Link,
    pub(crate) controller: Link,
    /// The BFD state of each peer; `None` without a session.
    pub(crate) peers: Vec<(usize, Option<bool>)>,
    pub(crate) reach: Reach,
}

#[derive(Debug)]
pub(crate) enum SimEvent {
    /// A task for a host. If a run is given, the task applies only to that run of its process.
    Task(usize, Option<u64>, Task),
    Start(usize),
    Begin(Fault),
    End(Fault),
    /// The operator repeats a command.
    Command(Kind, usize),
    /// A proposal from this host and run reaches the leader.
    Propose(usize, u64, Box<Action>),
    /// A frame reaches the switch by a port.
    Switch(usize, Frame),
    Tree(tree::Event),
    Silent(silent_hosts::Event),
    Traffic,
    Storm,
    Forge,
    Status,
}

#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) clock: Clock,
    pub(crate) process: Option<Process>,
    run: u64,
    /// When its process started.
    pub(crate) started: u64,
    pub(crate) disk: Disk,
    /// Every earlier content of the disk.
    pub(crate) backups: Vec<Disk>,
    pub(crate) faults: Vec<Kind>,
    /// For each peer, whether its BFD session is up, and when a pending change of that state takes effect.
    pub(crate) bfd: [(bool, Option<u64>); HOSTS],
    /// For each peer, when its BFD session last went up or down.
    pub(crate) bfd_changed_at: [u64; HOSTS],
    pub(crate) next_hops: NextHops,
    /// Until when the host forwards each VLAN, unless that changes.
    pub(crate) forwards_until: [u64; 2],
}

#[derive(Debug)]
pub(crate) struct World {
    pub(crate) plan: Plan,
    pub(crate) now: u64,
    pub(crate) random: Random,
    /// The events by time, and then in the order of scheduling. Most are due soon, so an insertion moves few.
    queue: VecDeque<(u64, SimEvent)>,
    /// An empty list for the outputs of the next task, which saves an allocation for each.
    spare_outputs: Vec<Output>,
    pub(crate) hosts: Vec<Host>,
    pub(crate) clusters: Vec<Cluster>,
    /// The claims that an end host has seen, each with its VLAN.
    pub(crate) trunk_claims: Vec<(usize, Rc<[u8]>)>,
    pub(crate) switch: Switch,
    /// They replace `switch` if the plan has a tree.
    pub(crate) switches: Switches,
    pub(crate) vteps: [Vtep; 2],
    pub(crate) silent: SilentHosts,
    pub(crate) ledger: Ledger,
    /// The MAC of each VM, and the time at which the VM stops sending.
    vms: Vec<(u8, u64)>,
    pub(crate) forwarders: Forwarders,
    pub(crate) gaps: Gaps,
    pub(crate) untruth: Untruth,
    pub(crate) takeovers: Vec<(usize, Takeover)>,
    /// Each host whose trunk was withdrawn by trunk probes.
    pub(crate) withdrawals: Vec<usize>,
    /// When the withdrawal of a single VLAN last ended.
    pub(crate) restored_at: Option<u64>,

    pub(crate) trace: Vec<(u64, String)>,
}

impl World {
    pub(crate) fn new(plan: Plan, mut random: Random) -> Self {
        let topology = site::topology(&plan, 0, &plan.layout.gateways().collect::<Vec<_>>());
        let host = |name| Host {
            clock: Clock::new(&mut random),
            process: None,
            run: 0,
            started: 0,
            disk: Disk::new(name, Arc::clone(&topology)),
            backups: Vec::new(),
            faults: Vec::new(),
            bfd: [(true, None); HOSTS],
            bfd_changed_at: [0; HOSTS],
            next_hops: NextHops::default(),
            forwards_until: [0; 2],
        };
        let hosts = (0..HOSTS).map(host).collect();
        let vms = plan.vm_locations().flat_map(traffic::vms);
        let busy = plan.ready() - plan.scaled(100)..plan.last_change() + plan.scaled(200);
        let vms = vms.map(|vm| (vm, random.between(busy.start, busy.end))).collect();
        let mut world = Self {
            switches: plan.tree.map_or_default(Switches::new),
            plan,
            now: 0,
            random,
            queue: VecDeque::new(),
            spare_outputs: Vec::new(),
            hosts,
            clusters: Vec::new(),
            trunk_claims: Vec::new(),
            switch: Switch::default(),
            vteps: Default::default(),
            silent: SilentHosts::default(),
            ledger: Ledger::default(),
            vms,
            forwarders: Forwarders::default(),
            gaps: Gaps::default(),
            untruth: Untruth::default(),
            takeovers: Vec::new(),
            withdrawals: Vec::new(),
            restored_at: None,

            trace: Vec::new(),
        };
        let founders = if world.plan.class == Class::Forming { 1 } else { HOSTS };
        world.found(&(0..founders).filter(|host| world.exists(*host)).collect::<Vec<_>>());
        for host in 0..HOSTS {
            world.soon(0, 10 * MS, SimEvent::Start(host));
            for (at, lasts) in world.plan.changes(&mut world.random) {
                world.at(at, SimEvent::Task(host, None, Task::Change(lasts / 1000)));
            }
        }
        world.at(world.plan.ready(), SimEvent::Status);
        for fault in world.plan.faults.clone() {
            world.schedule(fault);
        }
        world.plan_silent_hosts();
        if let Some(setup) = world.plan.tree {
            world.note(format!("{setup:?}"));
            world.at(0, SimEvent::Tree(tree::Event::Tick));
        } else if world.plan.class != Class::SilentAndQuiet {
            world.at(world.plan.ready() - world.plan.scaled(300), SimEvent::Traffic);
        }
        world
    }

    pub(crate) fn at(&mut self, at: u64, what: SimEvent) {
        let place = self.queue.partition_point(|(other, _)| *other <= at);
        self.queue.insert(place, (at, what));
    }

    pub(crate) fn soon(&mut self, least: u64, most: u64, what: SimEvent) {
        let at = self.now + self.random.between(least, most);
        self.at(at, what);
    }

    /// Schedules an event after a random wire delay.
    pub(crate) fn transmit(&mut self, what: SimEvent) {
        self.soon(MS / 50, MS * 3 / 10, what);
    }

    pub(crate) fn note(&mut self, line: String) {
        self.trace.push((self.now, line));
    }

    pub(crate) fn run_until(&mut self, end: u64) {
        while let Some((at, event)) = self.queue.pop_front_if(|(at, _)| *at <= end) {
            self.now = at;
            match event {
                SimEvent::Task(host, run, task) => self.run_task(host, run, task),
                SimEvent::Start(host) => self.start(host),
                SimEvent::Begin(fault) => self.begin(fault),
                SimEvent::End(fault) => self.end(fault),
                SimEvent::Command(kind, host) => self.command(kind, host),
                SimEvent::Propose(host, run, action) => {
                    let is_registration = matches!(*action, Action::Begin(_));
                    let index = self.propose(host, *action).filter(|_| is_registration);
                    self.transmit(SimEvent::Task(host, Some(run), Task::Answer(index)));
                }
                SimEvent::Status => self.review_status(),
                SimEvent::Storm => self.send_storm(),
                SimEvent::Forge => self.forge(),
                SimEvent::Switch(port, frame) if self.is_flood_blocked(port, frame) => {}
                SimEvent::Switch(port, frame) => self.switch(port, frame),
                SimEvent::Tree(event) => self.run_tree(event),
                SimEvent::Silent(event) => self.run_silent_hosts(event),
                SimEvent::Traffic => self.send_traffic(),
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

    fn exists(&self, host: usize) -> bool {
        host != WITNESS || self.plan.arbitration == Arbitration::Majority
    }

    pub(crate) fn data_plane(&self, host: usize) -> Option<&DataPlane> {
        self.hosts[host].process.as_ref()?.data_plane.as_ref()
    }

    pub(crate) fn data_plane_mut(&mut self, host: usize) -> Option<&mut DataPlane> {
        self.hosts[host].process.as_mut()?.data_plane.as_mut()
    }

    pub(crate) fn kill(&mut self, host: usize) {
        self.hosts[host].process = None;
        self.lose_carrier(host);
        self.record_forwarding(host);
    }

    pub(crate) fn start(&mut self, host: usize) {
        let is_held = self.has(host, &POWER_OFF) || self.has(host, &[Kind::Stop]);
        if self.is_running(host) || is_held || !self.exists(host) {
            return;
        }
        self.note(format!("h{host}: starts"));
        self.hosts[host].started = self.now;
        if self.hosts[host].disk.identity.is_none() {
            self.found(&[host]);
        }
        let role = self.plan.layout.role(host);
        let Host { clock, disk, run, process, .. } = &mut self.hosts[host];
        let (now, random) = (self.now, &mut self.random);
        let mut io = Io {
            now,
            own: clock.read(now),
            clock: *clock,
            has_slow_workers: false,
            random,
            outputs: Vec::new(),
        };
        let has_workers = role != MemberRole::Witness;
        let data_plane = has_workers.then(|| DataPlane::new(&mut io, disk));
        (*process, *run) = (Some(Process::new(disk, role, data_plane)), *run + 1);
        let tick = SimEvent::Task(host, Some(*run), Task::Tick);
        self.soon(MS, 10 * MS, tick);
        self.record_forwarding(host);
        // VMs announce themselves when their ports come up.
        for vm in traffic::vms(host).filter(|_| has_workers) {
            for vlan in 0..2 {
                let task = Task::Frame(Ingress::Vm, Frame::announcement(vlan, vm));
                self.soon(20 * MS, 30 * MS, SimEvent::Task(host, None, task));
            }
        }
        if has_workers {
            self.soon(20 * MS, 30 * MS, SimEvent::Silent(silent_hosts::Event::PortsUp(host)));
        }
    }

    fn surroundings(&mut self, host: usize) -> Surroundings {
        self.note_contacts(host);
        self.note_overlay(host);
        self.watch_gaps();
        let log = self.replicate(host);
        let members: Vec<usize> =
            (0..HOSTS).filter(|one| *one != host && self.connects(host, *one)).collect();
        let is_told = !self.plan.layout.may_vote(host);
        let voters = members.iter().filter(|member| **member < VOTERS && is_told);
        let overviews =
            voters.filter_map(|voter| Some(&self.hosts[*voter].process.as_ref()?.overview));
        let gossip =
            overviews.map(|overview| (overview.committed, overview.failed.clone())).collect();
        let name = self.hosts[host].disk.name;
        let peers = self.plan.layout.forwarding_hosts().filter(|peer| *peer != name);
        let link = |is_down| if is_down { Link::Down } else { Link::Up };
        Surroundings {
            log,
            members,
            gossip,
            trunks: self.trunk_links(host),
            underlay: link(self.has(host, &[Kind::Dark])),
            controller: link(self.has(host, &[Kind::Controller])),
            peers: peers.map(|peer| (peer, self.bfd(host, peer))).collect(),
            reach: self.reach(host),
        }
    }

    pub(crate) fn run_task(&mut self, host: usize, run: Option<u64>, task: Task) {
        if !self.is_running(host) || run.is_some_and(|run| run != self.hosts[host].run) {
            return;
        }
        let run = self.hosts[host].run;
        let is_for_worker = matches!(task, Task::Frame(..) | Task::Switch(..) | Task::Inject(_));
        if self.has(host, &[Kind::Pause]) && !is_for_worker {
            let pauses =
                self.plan.faults.iter().filter(|one| one.kind == Kind::Pause && one.host == host);
            let end = pauses.filter(|one| one.begin <= self.now).filter_map(|one| one.end).max();
            return self.at(end.unwrap(), SimEvent::Task(host, Some(run), task));
        }
        if matches!(task, Task::Exit) {
            self.forwarders.told_of_stop[host] =
                std::array::from_fn(|to| self.are_in_contact(host, to));
            self.kill(host);
            return self.start(host);
        }
        // Tasks that only hand a packet to a thread are passive: they need no claims poll and no forwarding check.
        let is_passive = matches!(task, Task::Datagram(_) | Task::Frame(..));
        let around = matches!(task, Task::Tick).then(|| self.surroundings(host));
        let has_slow_workers = self.has(host, &[Kind::SlowWorkers]);
        let Host { clock, process: Some(process), .. } = &mut self.hosts[host] else { return };
        let (now, random) = (self.now, &mut self.random);
        let outputs = std::mem::take(&mut self.spare_outputs);
        let mut io =
            Io { now, own: clock.read(now), clock: *clock, has_slow_workers, random, outputs };
        if let Some(around) = around {
            process.tick(&mut io, &around);
            io.soon(9900, 10_100, Task::Tick);
        } else {
            process.run(&mut io, task);
        }
        let is_internal = |it: &Output| matches!(it, Output::ToMember(_) | Output::ToSibling(..));
        while let Some(place) = io.outputs.iter().position(is_internal) {
            match io.outputs.remove(place) {
                Output::ToMember(event) => process.send_to_member(&mut io, event),
                Output::ToSibling(to, message) => process.paths.send(&mut io, to, message),
                _ => unreachable!(),
            }
        }
        if let Some(data_plane) = process.data_plane.as_mut().filter(|_| !is_passive) {
            data_plane.wake_claims(&mut io);
        }
        let mut outputs = io.outputs;
        for output in outputs.drain(..) {
            self.carry_out(host, output);
        }
        self.spare_outputs = outputs;
        if !is_passive {
            self.record_forwarding(host);
        }
    }

    fn carry_out(&mut self, host: usize, output: Output) {
        let run = self.hosts[host].run;
        match output {
            Output::Later(mut delay, task) => {
                if matches!(task, Task::Switch(..)) && self.has(host, &[Kind::SlowWorkers]) {
                    delay += self.random.below(WORKER_LAG);
                }
                if matches!(task, Task::Publish) && self.has(host, &[Kind::SlowCompiles]) {
                    delay += crate::slow_compiles::draw(&self.plan, &mut self.random);
                }
                self.at(self.now + delay, SimEvent::Task(host, Some(run), task));
            }
            Output::Send(to, task) => self.send_by_management(host, to, task),
            Output::SendByUnderlay(to, task) => self.send_by_underlay(host, to, task),
            Output::Claim(to, payload) => self.send_claim(host, &to, payload),
            Output::Propose(action) => {
                self.soon(MS, 5 * MS, SimEvent::Propose(host, run, action));
            }
            Output::Trunk(_, frame) if self.switch_misses(frame) => {}
            Output::Trunk(id, frame) if self.plan.tree.is_some() => {
                self.leave_host(host, id, Payload::Data(frame));
            }
            Output::Probe(id, probe) if self.plan.tree.is_some() => {
                self.leave_host(host, id, Payload::Probe(probe));
            }
            Output::Bpdu(id, frame) => self.send_bpdu(host, id, &frame),
            Output::Trunk(_, frame) if self.has_trunk(host) => {
                self.transmit(SimEvent::Switch(host, frame));
            }
            Output::Probe(_, probe) => self.flood_probe(host, probe),
            Output::Withdrawn => self.withdrawals.push(host),
            Output::Restored => self.restored_at = Some(self.now),
            Output::Flushed => {
                self.silent.flushed_at[host] = Some(self.now);
                self.withdraw_looped_macs(host);
            }
            Output::Tunnel(to, mark, frame) => self.tunnel(host, to, mark, frame),
            Output::Relayed(frame) => self.ledger.update(frame, |sent| sent.is_relayed = true),
            Output::Announced(mac, delay) => self.note_announcement(host, mac, delay),
            Output::MovedInGap(mac, heard) => {
                self.note_move_in_gap(host, mac, heard);
                self.share_soon(mac.1);
            }
            Output::Vm(frame) => self.ledger.arrive(host, frame),
            Output::Write(write) => self.write(host, write),
            Output::Step if host < VOTERS => self.count_step(),
            Output::TookOver(takeover) => {
                self.note(format!("h{host}: records {takeover:?}"));
                self.takeovers.push((host, *takeover));
            }
            Output::Note(line) => self.note(format!("h{host}: {line}")),
            Output::Trunk(..) | Output::Step | Output::ToMember(_) | Output::ToSibling(..) => {}
        }
    }

    /// Sends a frame between end hosts that never move, and returns its index in the ledger.
    pub(crate) fn send(&mut self, vlan: usize, source: u8, destination: u8) -> usize {
        let [from, to] = [source, destination].map(|mac| (mac, traffic::location(mac)));
        self.send_between(vlan, from, to)
    }

    /// Sends a frame that is [apart](traffic::Sent::is_apart), between two MACs at their locations.
    pub(crate) fn send_apart(&mut self, vlan: usize, from: (u8, usize), to: (u8, usize)) -> usize {
        let index = self.send_between(vlan, from, to);
        self.ledger.0[index].is_apart = true;
        index
    }

    fn send_between(&mut self, vlan: usize, from: (u8, usize), to: (u8, usize)) -> usize {
        let frame = self.ledger.number(self.now, vlan, from, to);
        match from.1 {
            at if self.plan.tree.is_some() && tree::SERVERS.contains(&at) => {
                self.send_from_server(at, frame);
            }
            FABRIC => self.switch(FABRIC, frame),
            at if self.plan.learning_vteps().contains(&at) => self.reach_vtep(at, at, frame),
            at if self.is_external(at) => self.send_to_anycast(frame),
            host => self.run_task(host, None, Task::Frame(Ingress::Vm, frame)),
        }
        self.ledger.0.len() - 1
    }

    /// Sends one frame between the server and a VM. VMs fall silent one by one, so the switch cannot rely on learning
    /// from them.
    fn send_traffic(&mut self) {
        let ((vm, silent_from), vlan) = (self.random.pick(&self.vms), self.random.pick(&[0, 1]));
        let directions = [(SERVER, vm), (SERVER, BROADCAST), (vm, SERVER), (vm, BROADCAST)];
        let (source, destination) =
            self.random.pick(&directions[..if self.now < silent_from { 4 } else { 2 }]);
        self.send(vlan, source, destination);
        // With trunk probes, keep sending for longer: locating a faulty switch port needs other traffic for as long as
        // the fault lasts.
        let lasts = match self.plan.class {
            class if class.is_about_a_port() => 4400 + Bound::MissingVlan.ms(),
            Class::PortsAndOther => 20_000,
            class if class.has_probes() => 4400,
            _ => 2600,
        };
        if self.now < self.plan.last_change() + self.plan.scaled(lasts) {
            let pause = if self.plan.class.is_about_leases() && !self.is_calm() { 2 } else { 6 };
            self.soon(0, self.plan.scaled(pause), SimEvent::Traffic);
        }
    }
}
