//! Simulates many members on a virtual network and clock. Each runs [`Gossip`] and the MAC registry as the runtime
//! does. Raft is modelled by delivering each state to each member after a random delay.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{
    LogVersion, Member, MemberRole, Members, NodeId, Replicated, WallTime,
};
use bridge_model::topology::Topology;
use bridge_model::types::{Name, Revision};
use cluster_mac_sync::{Effect, Limits, MacDomain, Receipt, Registry};
use prost::Message as _;
use proto::cluster::{GossipRequest, GossipResponse};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::host::gossip::{Gossip, Next, REVIEW};
use crate::host::{ReceivedReport, Report};

/// Members 0 and 1 are gateways, and 2 is a witness.
pub(super) const HUBS: usize = 3;
const CALL_LIMIT: Duration = Duration::from_secs(3);

pub(super) fn id(member: usize) -> NodeId {
    NodeId(member as u64 + 1)
}

fn index_of(id: NodeId) -> usize {
    usize::try_from(id.0 - 1).unwrap()
}

pub(super) fn name(member: usize) -> Name {
    format!("m{member}").parse().unwrap()
}

pub(super) struct Machine {
    pub(super) gossip: Gossip,
    pub(super) macs: Registry,
    pub(super) report: Report,
    /// The owner of each remote MAC.
    pub(super) table: BTreeMap<u64, usize>,
    /// Number of entries removed from the table.
    pub(super) removals: u64,
    calling: BTreeSet<usize>,
    timers: BTreeMap<usize, Duration>,
    generations: (u64, u64),
    is_woken: bool,
}

enum Event {
    Apply(Arc<Replicated>),
    Review,
    Wake,
    Timer(usize),
    Request(usize, Box<GossipRequest>),
    Answer(usize, Option<Box<GossipResponse>>),
}

/// Traffic statistics of the simulated network.
#[derive(Debug, Default)]
pub(super) struct Traffic {
    pub(super) calls: usize,
    pub(super) bytes: usize,
    /// The caller and callee of each call between two compute hosts.
    pub(super) between_hosts: BTreeSet<(usize, usize)>,
}

pub(super) struct World {
    pub(super) machines: Vec<Machine>,
    pub(super) state: Arc<Replicated>,
    /// Whether a message from one member reaches another.
    pub(super) passes: Box<dyn Fn(usize, usize) -> bool>,
    pub(super) now: Duration,
    traffic: Traffic,
    events: BTreeMap<Duration, Vec<(usize, Event)>>,
    rng: StdRng,
}

impl World {
    pub(super) fn new(seed: u64, count: usize, site: Topology) -> Self {
        let roles: [_; HUBS] = [MemberRole::Gateway, MemberRole::Gateway, MemberRole::Witness];
        let member = |at| Member {
            id: id(at),
            name: name(at),
            role: roles.get(at).copied().unwrap_or(MemberRole::Host),
            address: String::new(),
            key: [0; 32],
            joined: WallTime(0),
            incarnation: 0,
        };
        let machine = |at| Machine {
            gossip: Gossip::default(),
            macs: Registry::new(id(at), Limits::default()),
            report: Report {
                version: env!("CARGO_PKG_VERSION").to_owned(),
                log_version: LogVersion::NEWEST,
                findings: Some(Vec::new()),
                ..Report::default()
            },
            table: BTreeMap::new(),
            removals: 0,
            calling: BTreeSet::new(),
            timers: BTreeMap::new(),
            generations: (0, 0),
            is_woken: false,
        };
        let members = Members::new((0..count).map(member), []);
        let mut world = Self {
            machines: (0..count).map(machine).collect(),
            state: Arc::new(Replicated { members, ..Replicated::default() }),
            passes: Box::new(|_, _| true),
            now: Duration::ZERO,
            traffic: Traffic::default(),
            events: BTreeMap::new(),
            rng: StdRng::seed_from_u64(seed),
        };
        for at in 0..count {
            world.machines[at].macs.begin(id(at).0);
            world.schedule_within(500, at, Event::Review);
        }
        world.commit(|empty| *empty = site);
        world
    }

    pub(super) fn commit(&mut self, change: impl FnOnce(&mut Topology)) -> Revision {
        let state = Arc::make_mut(&mut self.state);
        change(Arc::make_mut(&mut state.topology));
        state.revision.0 += 1;
        for at in 0..self.machines.len() {
            self.schedule_within(100, at, Event::Apply(Arc::clone(&self.state)));
        }
        self.state.revision
    }

    pub(super) fn learn(&mut self, at: usize, bridge: Name, mac: u64) {
        let macs = &mut self.machines[at].macs;
        let (port, domain) = (macs.port(&bridge), MacDomain { bridge, payload_vid: None });
        let domain = macs.domain(&domain);
        macs.learned(self.now, domain, mac, port);
        self.wake(at);
    }

    pub(super) fn report_of(&self, by: usize, of: usize) -> Option<ReceivedReport> {
        self.machines[by].gossip.report_of(self.now, self.state.members.get(id(of)).unwrap())
    }

    pub(super) fn run(&mut self, span: Duration) -> Traffic {
        let end = self.now + span;
        while let Some(due) = self.events.first_entry().filter(|due| *due.key() < end) {
            self.now = *due.key();
            for (at, event) in due.remove() {
                self.handle(at, event);
                self.follow_registry(at);
            }
        }
        self.now = end;
        std::mem::take(&mut self.traffic)
    }

    pub(super) fn wake(&mut self, at: usize) {
        if !std::mem::replace(&mut self.machines[at].is_woken, true) {
            self.schedule_within(2, at, Event::Wake);
        }
    }

    fn schedule(&mut self, when: Duration, at: usize, event: Event) {
        self.events.entry(when).or_default().push((at, event));
    }

    fn schedule_within(&mut self, millis: u64, at: usize, event: Event) {
        let delay = Duration::from_millis(self.rng.random_range(1..=millis));
        self.schedule(self.now + delay, at, event);
    }

    fn handle(&mut self, at: usize, event: Event) {
        let (now, machine) = (self.now, &mut self.machines[at]);
        match event {
            Event::Apply(state) if state.revision > machine.report.programmed => {
                machine.gossip.follow(now, &state, &mut machine.macs);
                if machine.report.refused.is_none() {
                    machine.report.programmed = state.revision;
                    if machine.gossip.start_fast_reports(now) {
                        self.wake(at);
                    }
                }
            }
            Event::Review => {
                machine.gossip.review(now, &mut machine.macs);
                self.schedule(now + REVIEW, at, Event::Review);
            }
            Event::Wake => {
                machine.is_woken = false;
                for to in machine.gossip.contacts().map(|to| index_of(to.id)).collect::<Vec<_>>() {
                    self.send_due(at, to);
                }
            }
            Event::Timer(to) if machine.timers.get(&to) == Some(&now) => self.send_due(at, to),
            Event::Apply(_) | Event::Timer(_) => {}
            Event::Request(from, request) => {
                let answer = machine.answer(now, id(from), *request);
                self.traffic.bytes += answer.encoded_len();
                if (self.passes)(at, from) {
                    self.schedule_within(3, from, Event::Answer(at, Some(Box::new(answer))));
                } else {
                    self.schedule(now + CALL_LIMIT, from, Event::Answer(at, None));
                }
            }
            Event::Answer(by, answer) => {
                let receipt = answer.map(|answer| {
                    let GossipResponse { report, incarnation, upto, resync, roster, .. } = *answer;
                    if machine.gossip.record_report(now, id(by), report.unwrap().into(), roster) {
                        machine.gossip.revive(id(by), &mut machine.macs);
                    }
                    Receipt { incarnation, upto, resync }
                });
                machine.gossip.finish_call(now, id(by), receipt, &mut machine.macs);
                machine.calling.remove(&by);
                self.send_due(at, by);
            }
        }
    }

    fn send_due(&mut self, at: usize, to: usize) {
        let (now, machine) = (self.now, &mut self.machines[at]);
        if machine.calling.contains(&to) {
            return;
        }
        match machine.gossip.next(now, id(to), &mut machine.macs) {
            Next::Wait(until) => {
                assert!(until > now, "member {at} would spin");
                if machine.timers.insert(to, until) != Some(until) {
                    self.schedule(until, at, Event::Timer(to));
                }
            }
            Next::Call(macs) => {
                machine.calling.insert(to);
                let report = Some(machine.report.clone().into());
                let wants_roster = machine.gossip.wants_summary(now, id(to));
                let request = GossipRequest { report, macs, wants_roster };
                self.traffic.calls += 1;
                self.traffic.bytes += request.encoded_len();
                self.traffic.between_hosts.extend((at.min(to) >= HUBS).then_some((at, to)));
                if (self.passes)(at, to) {
                    self.schedule_within(3, to, Event::Request(at, Box::new(request)));
                } else {
                    self.schedule(now + CALL_LIMIT, at, Event::Answer(to, None));
                }
            }
        }
    }

    fn follow_registry(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        while machine.macs.has_effects() {
            for effect in machine.macs.effects(1024) {
                match effect {
                    Effect::Install { mac, owner, .. } => {
                        machine.table.insert(mac, index_of(owner));
                    }
                    Effect::Remove { mac, .. } => {
                        machine.table.remove(&mac);
                        machine.removals += 1;
                    }
                }
            }
        }
        let generations = (machine.gossip.generation(), machine.macs.generation());
        if std::mem::replace(&mut machine.generations, generations) != generations {
            self.wake(at);
        }
    }
}

impl Machine {
    fn answer(&mut self, now: Duration, from: NodeId, request: GossipRequest) -> GossipResponse {
        if self.gossip.record_report(now, from, request.report.unwrap().into(), None) {
            self.gossip.revive(from, &mut self.macs);
        }
        let receipt = request.macs.map(|macs| self.macs.receive(now, from, &macs));
        let Receipt { incarnation, upto, resync } = receipt.unwrap_or_default();
        let roster = request.wants_roster.then(|| self.gossip.host_summary(now)).flatten();
        GossipResponse {
            report: Some(self.report.clone().into()),
            incarnation,
            upto,
            resync,
            roster,
            wall_ms: None,
        }
    }
}
