//! The control, takeover and protocol threads of a host with workers.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::{
    FailedOver, HostView, InterfaceView, Leases, Link, Numbering, Scope, Verdicts, compile,
};
use bridge_model::replicated::Replicated;
use bridge_model::topology::{GatewayBridge, SendsTo, Topology};
use bridge_model::types::{BridgePortRef, Epoch, InterfaceId, MacAddr, Name};
use failover::Host;
use failover::announce::{Announcer, MacSide, MlagSiblings, Service, Stray};
use failover::claims::{Run, Setting};
use failover::gateway::{
    self, Action, Change, Effect, Event, Gateway, LagHold, Peer, Progress, Underlay, Work,
};
use failover::switchover::{Relay, Step};
use failover::transit::{Drain, ReceivedBpdu};
use failover::{member, trunks};

use crate::claims::ClaimsThread;
use crate::disk::{Disk, Write};
use crate::process::{Io, Output, Task};
use crate::site::{self, EXTERNAL, INTERFACES, TRUNK, TRUNKS, UNDERLAY, VOTERS};
use crate::support::MS;
use crate::traffic::{self, Frame};
use crate::trunks::TrunkWatch;
use crate::workers::{Image, Ingress, Workers};
use crate::world::Surroundings;

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct DataPlane {
    pub(crate) gateway: Gateway,
    pub(crate) topology: Arc<Topology>,
    pub(crate) view: HostView,
    pub(crate) claims: ClaimsThread,
    pub(crate) relay: Relay,
    pub(crate) announcer: Announcer,
    pub(crate) strays_due: Duration,
    pub(crate) reported_strays: Vec<Stray>,
    mlag_siblings: MlagSiblings,
    /// The recent MACs among the silent hosts, by VLAN and MAC.
    pub(crate) recent: BTreeMap<(usize, u8), MacSide>,
    /// The corrected MACs that wait for their segment's bridge port.
    pub(crate) unplaced: Vec<(usize, u8)>,
    pub(crate) workers: Workers,
    pub(crate) watch: TrunkWatch,
    /// The newest image as compiled, without standby entries applied.
    pub(crate) published: Rc<Image>,
    /// The number of table publications so far. `running` holds the publication number that each worker runs.
    publications: u64,
    running: [u64; 2],
    is_takeover_due: bool,
    /// While the control thread compiles: the scopes whose MACs are to be flushed.
    compiling: Option<Vec<Scope>>,
    pub(crate) is_quiescent: bool,
    is_control_due: bool,
    is_replay_due: bool,
    /// The time at which a daemon that has no cluster yet starts without one.
    attach_by: Option<u64>,
    pub(crate) installed: Option<Arc<Replicated>>,
    to_install: Option<Arc<Replicated>>,
    /// Peers reported down by the protocol thread. This and the next fields are pending inputs to the control thread.
    peers_down: BTreeSet<Name>,
    trunks: [Link; 2],
    underlay: Link,
    pub(crate) hold: Option<LagHold>,
    is_stopping: bool,
    /// The list of recent MACs has the VMs of the compute host.
    pub(crate) has_recent_macs: bool,
}

fn image(
    topology: &Topology,
    view: &HostView,
    epoch: Epoch,
    mut numbering: Numbering,
) -> Rc<Image> {
    let tables = compile(topology, view, &mut numbering).unwrap().tables;
    Rc::new(Image::new(epoch, tables, numbering))
}

impl DataPlane {
    /// Starts from the site file and the marker files next to it.
    pub(crate) fn new(io: &mut Io<'_>, disk: &Disk) -> Self {
        let (host, topology) = (disk.name, Arc::clone(&disk.site));
        let interface = |name: &str| InterfaceView {
            name: name.parse().unwrap(),
            mtu: 1600,
            mac: MacAddr::ZERO,
            link: Link::Up,
        };
        let view = HostView::new(site::name(host), INTERFACES.map(interface).into());
        let view = HostView {
            leases: disk.needs_lease.then(Leases::none),
            verdicts: Some(Verdicts::new()),
            ..view
        };
        let published = image(&topology, &view, Epoch(1), Numbering::default());
        let workers = Workers {
            images: [Rc::clone(&published), Rc::clone(&published)],
            deadlines: BTreeMap::new(),
            macs: BTreeMap::new(),
            reached: BTreeSet::new(),
            versions: BTreeMap::new(),
            has_segments: topology.gateway_bridges.values().all(GatewayBridge::has_segments),
            on_standby: BTreeMap::new(),
            in_bridge: BTreeMap::new(),
            entered: BTreeSet::new(),
            serving: Vec::new(),
            strays: BTreeSet::new(),
            copies: Vec::new(),
            vids: site::vids(),
        };
        // Wall clocks may be wrong by any amount.
        let run = Run::new(Duration::from_secs(io.random.below(1000)), io.random.below(u64::MAX));
        let mut gateway = Gateway::new(io.own, run, Host { topology: &topology, view: &view });
        gateway.handle(io.own, Event::Set(Setting::Alone(disk.is_alone)));
        let mut plane = Self {
            watch: TrunkWatch::new(host, io.now + 1),
            claims: ClaimsThread::new(disk),
            gateway,
            topology,
            view,
            relay: Relay::default(),
            announcer: Announcer::new(Duration::ZERO),
            strays_due: Duration::ZERO,
            reported_strays: Vec::new(),
            mlag_siblings: MlagSiblings::default(),
            recent: BTreeMap::new(),
            unplaced: Vec::new(),
            workers,
            published,
            publications: 0,
            running: [0; 2],
            is_takeover_due: false,
            compiling: None,
            is_quiescent: false,
            is_control_due: false,
            is_replay_due: false,
            attach_by: Some(io.now + 1000 * MS),
            installed: None,
            to_install: None,
            peers_down: BTreeSet::new(),
            trunks: [Link::Up; 2],
            underlay: Link::Up,
            has_recent_macs: false,
            hold: None,
            is_stopping: false,
        };
        plane.configure_trunks(io);
        plane
    }

    pub(crate) fn run(&mut self, io: &mut Io<'_>, task: Task) {
        match task {
            Task::Control => {
                self.is_control_due = false;
                self.control(io);
            }
            Task::Change(lasts) => self.compile_for(io, lasts),
            Task::Publish => self.publish(io),
            Task::Takeover => self.take_over(io),
            Task::Switch(worker, number, image) if number > self.running[worker] => {
                (self.running[worker], self.workers.images[worker]) = (number, image);
            }
            Task::Inject(rarp) => self.inject(io, &rarp),
            Task::Frame(ingress, frame) => {
                if let Ingress::Trunk(id) = ingress {
                    self.count_frame(io, id, frame);
                }
                self.workers.receive(io, ingress, frame);
            }
            Task::Probe(id, probe) => {
                self.tell_trunks(io, trunks::Event::Probe(&self.watch.trunk(id), probe));
            }
            Task::Bpdu { interface, ref frame, is_relayed } => {
                self.record_bpdu(io, ReceivedBpdu { interface, frame, is_relayed });
            }
            Task::Hello(hello) => self.tell_trunks(io, trunks::Event::Hello(*hello)),
            Task::TrunkReport(report) => self.tell_trunks(io, trunks::Event::Report(report)),
            Task::Strays(strays) => self.reported_strays.extend(strays),
            Task::Returned(peers) => self.handle(io, Event::Returned(peers)),
            Task::Replay => {
                self.is_replay_due = false;
                let steps = self.relay.tick(io.own, &self.gateway.at(io.own).leased());
                self.carry(io, steps);
            }
            Task::Stop => self.is_stopping = true,
            Task::Leave => self.leave(io),
            Task::Claims => self.poll_claims(io),
            Task::Claim(source, payload) => self.claims.receive(source, &payload),
            Task::Compared(moves) => self.handle(io, Event::Compared(*moves)),
            Task::ForwardAlone(is_alone) => self.handle(io, Event::Set(Setting::Alone(is_alone))),
            _ => {}
        }
        self.serve_relay(io);
    }

    fn serve_relay(&mut self, io: &mut Io<'_>) {
        self.relay.set_switch(self.gateway.switch());
        while !self.workers.copies.is_empty() {
            let (sight, location, bytes) = self.workers.copies.remove(0);
            let steps = self.relay.handle_frame(io.own, sight, location, &bytes);
            self.carry(io, steps);
        }
        let left = self.relay.take_digests();
        if !left.is_empty() {
            self.handle(io, Event::NotForwarded(left));
        }
        if let Some(due) = self.relay.due()
            && !std::mem::replace(&mut self.is_replay_due, true)
        {
            let delay = io.clock.when(due).saturating_sub(io.now);
            io.outputs.push(Output::Later(delay, Task::Replay));
        }
    }

    fn carry(&mut self, io: &mut Io<'_>, steps: Vec<Step>) {
        for step in steps {
            let (Step::ToFabric(_, bytes) | Step::ToBridge(_, bytes)) = &step;
            io.outputs.push(Output::Relayed(Frame::from_bytes(bytes)));
            match step {
                Step::ToFabric(_, bytes) => {
                    io.outputs.push(Output::Trunk(TRUNK, Frame::from_bytes(&bytes)));
                }
                Step::ToBridge(table, bytes) => {
                    let from = BridgePortRef::new(table.fid, table.bridge_port);
                    self.workers.relay(io, from, table.segment, Frame::from_bytes(&bytes));
                }
            }
        }
    }

    pub(crate) fn tick(
        &mut self,
        io: &mut Io<'_>,
        state: Option<&Arc<Replicated>>,
        around: &Surroundings,
    ) {
        if state.map(Arc::as_ptr) != self.installed.as_ref().map(Arc::as_ptr) {
            (self.installed, self.to_install) = (state.cloned(), state.cloned());
        }
        let names = around.peers.iter().map(|(host, bfd)| (site::name(*host), *bfd));
        let names: Vec<(Name, Option<bool>)> = names.collect();
        let peers = names.iter().map(|(name, bfd)| Peer {
            name,
            is_watched: bfd.is_some(),
            is_up: *bfd != Some(false),
        });
        let topology = Arc::clone(&self.topology);
        let external =
            topology.tunnels.keys().map(|name| Peer { name, is_watched: false, is_up: true });
        let peers: Vec<Peer<'_>> = peers.chain(external).collect();
        let is_answered = peers.iter().any(|peer| peer.is_up);
        let underlay = Underlay {
            carrier: around.underlay,
            peers: &peers,
            is_answered,
            reach: around.reach,
            controller: around.controller,
        };
        self.hold = self.gateway.follow_underlay(io.own, underlay).hold;
        self.perform_effects(io);
        self.peers_down = names
            .into_iter()
            .filter(|(_, bfd)| *bfd == Some(false))
            .map(|(name, _)| name)
            .collect();
        (self.trunks, self.underlay) = (around.trunks, around.underlay);
        self.has_recent_macs |= around.members.contains(&VOTERS);
        self.share_macs(around);
        self.follow_mlag_siblings(io);
        self.exchange_strays(io);
        if self.is_stopping {
            self.stop(io);
        }
        if self.compiling.is_some() {
            self.stand_in(io);
        }
        self.control(io);
    }

    fn follow_mlag_siblings(&mut self, io: &mut Io<'_>) {
        if self.topology.lags.is_empty() || self.topology.tunnels.is_empty() {
            return;
        }
        let services = Service::of_siblings(&self.gateway, &self.topology, &self.view.host);
        let serving = services.iter().filter(|(_, service)| **service == Service::Serving);
        self.workers.serving = serving.map(|((host, _), _)| site::index_of(host)).collect();
        let left = self.mlag_siblings.follow(&self.topology, services);
        if !left.is_empty() {
            self.handle(io, Event::MlagLeft(left));
        }
    }

    /// Whether this host knows of no other that serves its MLAG and has a tunnel that is up, or awaits the assignment.
    pub(crate) fn lacks_mlag_sibling(&self) -> bool {
        let is_down = |host: &usize| self.view.peers_down.contains(&site::name(*host));
        self.workers.serving.iter().all(is_down) || self.view.leases == Some(Leases::none())
    }

    fn stop(&mut self, io: &mut Io<'_>) {
        if let Some(exit) = self.gateway.stop(io.own) {
            self.is_stopping = false;
            let after = u64::try_from(exit.after.as_nanos()).unwrap();
            io.outputs.push(Output::Later(after, Task::Leave));
        }
        self.perform_effects(io);
    }

    /// Runs one iteration of the thread that watches the trunks during a compile.
    fn stand_in(&mut self, io: &mut Io<'_>) {
        for (id, link) in self.links().filter(|(_, link)| *link == Link::Down) {
            self.view.interfaces[id.index()].link = link;
            self.tell_trunks(io, trunks::Event::LinkDown(id));
        }
        self.find_lost_lags(io);
        self.watch_trunks(io);
    }

    fn find_lost_lags(&mut self, io: &mut Io<'_>) {
        if !self.is_lag_up() {
            for lag in Arc::clone(&self.topology).lags.keys() {
                self.tell_trunks(io, trunks::Event::LagDown(lag));
            }
        }
    }

    fn is_lag_up(&self) -> bool {
        self.trunks[0] == Link::Up && self.hold.is_none()
    }

    fn links(&self) -> impl Iterator<Item = (InterfaceId, Link)> + use<> {
        TRUNKS.into_iter().zip(self.trunks).chain([(UNDERLAY, self.underlay)])
    }

    /// Models MAC sync: the VMs of other hosts are known unless those hosts are fenced. A controller supplies the MACs
    /// of an external VTEP.
    fn share_macs(&mut self, around: &Surroundings) {
        let image = &self.published;
        let is_anycast = self.topology.tunnels.values().any(|one| one.sends_to == SendsTo::Anycast);
        for &host in around.members.iter().chain(is_anycast.then_some(&EXTERNAL)) {
            if self.has_fenced(host) {
                continue;
            }
            for fid in image.fids.into_iter().flatten() {
                let Some(port) = image.port_to(fid, host) else { continue };
                self.workers.macs.extend(traffic::vms(host).map(|mac| ((fid, mac), port)));
            }
        }
    }

    /// Runs one iteration of the control thread. A compile ends the iteration, and the next follows at once.
    fn control(&mut self, io: &mut Io<'_>) {
        let steps = [
            Self::install,
            Self::follow_trunks,
            Self::follow_leases,
            Self::follow_peers,
            Self::follow_workers,
            Self::follow_links,
        ];
        for step in steps {
            if self.compiling.is_some() {
                return;
            }
            step(self, io);
        }
        if self.gateway.is_waiting() || !self.is_quiescent {
            self.wake(io, 500);
        }
    }

    fn wake(&mut self, io: &mut Io<'_>, within: u64) {
        if !std::mem::replace(&mut self.is_control_due, true) {
            io.soon(within / 2, within, Task::Control);
        }
    }

    fn install(&mut self, io: &mut Io<'_>) {
        if let Some(state) = self.to_install.take() {
            let names = state.members.iter().map(|member| (member.id, member.name.clone()));
            self.handle(io, Event::Site(names.collect(), state.assignments.clone()));
            let me = state.members.by_name(&self.view.host);
            let is_drained = me.is_some_and(|me| state.drained.contains_key(&me.id));
            self.handle(io, Event::Set(Setting::Drained(is_drained)));
            self.watch.drain = if is_drained { Drain::Drained } else { Drain::None };
            let is_new = !Arc::ptr_eq(&self.topology, &state.topology);
            if is_new {
                self.topology = Arc::clone(&state.topology);
                io.outputs.push(Output::Write(Write::Site(Arc::clone(&state.topology))));
            }
            let first = self.gateway.first_leases(self.view.leases.as_ref());
            if is_new || first.is_some() && first != self.view.leases {
                self.view.leases = first.or_else(|| self.view.leases.take());
                self.compile(io, Vec::new());
            }
        }
        if self.attach_by.take_if(|by| self.installed.is_some() || io.now >= *by).is_some() {
            io.outputs.push(Output::ToMember(member::Event::Attached));
            self.handle(io, Event::Attached);
        }
    }

    fn follow_leases(&mut self, io: &mut Io<'_>) {
        self.step(io, |_| gateway::Step::Poll);
        self.step(io, |host| gateway::Step::Workers { host, have_emptied_queues: true });
    }

    fn follow_peers(&mut self, io: &mut Io<'_>) {
        if self.peers_down != self.view.peers_down {
            let before = std::mem::replace(&mut self.view.peers_down, self.peers_down.clone());
            let flushed =
                self.peers_down.difference(&before).map(|peer| Scope::Port(Name::of_peer(peer)));
            self.compile(io, flushed.collect());
        }
    }

    fn follow_workers(&mut self, io: &mut Io<'_>) {
        let epoch = self.published.epoch;
        if !self.is_quiescent && self.workers.images.iter().all(|image| image.epoch == epoch) {
            self.is_quiescent = true;
            self.step(io, |host| gateway::Step::Running(epoch, host.view.leases.as_ref()));
            self.relay.mark_running();
        }
        self.step(io, |_| gateway::Step::Announce);
    }

    fn follow_links(&mut self, io: &mut Io<'_>) {
        let lags_up = self.topology.lags.keys().filter(|_| self.is_lag_up()).cloned().collect();
        let mut has_changed = self.view.lags_up != lags_up;
        self.view.lags_up = lags_up;
        for (id, link) in self.links() {
            has_changed |=
                std::mem::replace(&mut self.view.interfaces[id.index()].link, link) != link;
        }
        if has_changed {
            self.report_links(io);
            self.compile(io, Vec::new());
        }
    }

    pub(crate) fn compile(&mut self, io: &mut Io<'_>, flushed: Vec<Scope>) {
        self.compiling = Some(flushed);
        let longest = io.random.pick(&[1000, 1000, 5000, 30_000]);
        io.soon(200, longest, Task::Publish);
    }

    fn publish(&mut self, io: &mut Io<'_>) {
        let mut numbering = self.published.numbering.clone();
        for scope in self.compiling.take().into_iter().flatten() {
            numbering.retire(&self.topology, &scope);
        }
        let epoch = Epoch(self.published.epoch.0 + 1);
        self.published = image(&self.topology, &self.view, epoch, numbering);
        self.is_quiescent = false;
        self.handle_with_host(io, |host| Event::Publishing(epoch, host));
        self.configure_trunks(io);
        self.find_lost_lags(io);
        self.place_macs(io);
        self.send(io, &self.gateway.failed_over());
        self.wake_takeover(io);
        self.relay.set_timing(self.gateway.timing());
        let steps = self.relay.configure(io.own, (epoch, &self.published.tables.switchovers));
        self.carry(io, steps);
        self.wake(io, 10);
    }

    fn send(&mut self, io: &mut Io<'_>, failed_over: &FailedOver) {
        let mut image = Rc::clone(&self.published);
        if !failed_over.is_empty() {
            let tables = image.tables.failed_over(failed_over);
            image = Rc::new(Image::new(image.epoch, tables, image.numbering.clone()));
        }
        self.publications += 1;
        for worker in 0..2 {
            io.soon(1, 300, Task::Switch(worker, self.publications, Rc::clone(&image)));
        }
    }

    /// Runs one iteration of the takeover thread.
    fn take_over(&mut self, io: &mut Io<'_>) {
        self.is_takeover_due = false;
        let (tables, are_current) = (self.published.epoch, self.running == [self.publications; 2]);
        let progress = Progress { tables, have_emptied_queues: true, are_current };
        let Work { tables, actions } = self.gateway.take_over(io.own, progress);
        self.perform_effects(io);
        if let Some(failed_over) = tables {
            io.outputs.push(Output::Note(format!("{failed_over:?}")));
            self.send(io, &failed_over);
        }
        self.carry_out(io, actions);
        self.wake_takeover(io);
    }

    fn wake_takeover(&mut self, io: &mut Io<'_>) {
        if self.gateway.at(io.own).is_failing_over()
            && !std::mem::replace(&mut self.is_takeover_due, true)
        {
            io.soon(50, 400, Task::Takeover);
        }
    }

    /// Begins to compile a site change that takes `lasts` microseconds.
    fn compile_for(&mut self, io: &mut Io<'_>, lasts: u64) {
        if self.compiling.is_none() {
            self.compiling = Some(Vec::new());
            io.soon(lasts, lasts + 1, Task::Publish);
        }
    }

    pub(crate) fn handle(&mut self, io: &mut Io<'_>, event: Event<'_>) {
        self.gateway.handle(io.own, event);
        self.perform_effects(io);
    }

    fn handle_with_host(&mut self, io: &mut Io<'_>, event: impl FnOnce(Host<'_>) -> Event<'_>) {
        self.gateway.handle(io.own, event(Host { topology: &self.topology, view: &self.view }));
        self.perform_effects(io);
    }

    pub(crate) fn report_links(&mut self, io: &mut Io<'_>) {
        self.gateway
            .handle(io.own, Event::Links(Host { topology: &self.topology, view: &self.view }));
        self.perform_effects(io);
    }

    fn step(&mut self, io: &mut Io<'_>, step: impl FnOnce(Host<'_>) -> gateway::Step<'_>) {
        let host = Host { topology: &self.topology, view: &self.view };
        let Work { tables, actions } = self.gateway.control(io.own, step(host));
        self.perform_effects(io);
        if let Some(change) = tables {
            self.change_leases(io, change);
        }
        self.carry_out(io, actions);
    }

    pub(crate) fn perform_effects(&mut self, io: &mut Io<'_>) {
        for effect in self.gateway.take_effects() {
            match effect {
                Effect::Deadlines(deadlines) => self.workers.deadlines.extend(deadlines),
                Effect::SendOrder(order) => {
                    io.outputs.push(Output::ToMember(member::Event::Order(order)));
                }
                Effect::Wake => {
                    self.wake_takeover(io);
                    self.wake(io, 100);
                }
            }
        }
    }

    fn change_leases(&mut self, io: &mut Io<'_>, change: Change) {
        io.outputs.extend([Output::Write(Write::NeedsLease(change.needs_lease)), Output::Step]);
        if change.verdicts != self.view.verdicts {
            io.outputs.push(Output::Note(format!("compiles {:?}", change.verdicts)));
        }
        io.outputs.extend(change.leases.as_ref().map(describe).map(Output::Note));
        self.compile(io, change.flush_scopes());
        (self.view.leases, self.view.passed_over) = (change.leases, change.passed_over);
        self.view.verdicts = change.verdicts;
    }

    fn carry_out(&mut self, io: &mut Io<'_>, actions: Vec<Action>) {
        if actions.iter().any(|it| matches!(it, Action::Announce(_) | Action::TookOver(_))) {
            self.correct_macs(io);
        }
        for action in actions {
            match action {
                Action::TookOver(takeover) => io.outputs.push(Output::TookOver(takeover)),
                Action::Announce(round) => self.announce(io, &round),
                Action::MarkQueues | Action::BeginWatch | Action::EndWatch => {}
            }
        }
    }
}

fn describe(leases: &Leases) -> String {
    let Leases { assignments, open, fenced, trunk_down: trunks_down, switchover, .. } = leases;
    let generation = assignments.generation();
    format!(
        "compiles {generation}: {open:?}, fenced {fenced:?}, unusable {trunks_down:?}, switchover {switchover:?}"
    )
}
