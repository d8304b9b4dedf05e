//! The control thread's part in transit: it drives the transit machine and the snooper of topology changes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::compile::{BridgePortRoute, Scope};
use bridge_model::topology::VlanSet;
use bridge_model::types::InterfaceId;
use failover::Host;
use failover::gateway::{self, NEVER};
use failover::transit::{Action, Drain, Event, Gate, Readings, Transit};
use failover::{Timing, Vids, probing};
use protocols::stp::snoop::Snooper;

use super::Payload;
use crate::data_plane::DataPlane;
use crate::process::{Io, Output, Task};
use crate::site::{self, HOSTS, TRUNKS};
use crate::traffic;
use crate::world::World;

#[derive(Debug)]
pub(crate) struct TransitThread {
    pub(crate) machine: Transit,
    pub(crate) drain: Drain,
    /// The VLANs in which the trunk has had data since the last tick.
    pub(crate) active: VlanSet,
    snooper: Snooper,
    flushes: Vec<Scope>,
    /// The links that are down, and until when.
    bounces: BTreeMap<InterfaceId, Duration>,
    gate: Gate,
    /// The transit deadline, and the interfaces to which it applies.
    deadline: Duration,
    watched: BTreeSet<InterfaceId>,
}

impl TransitThread {
    pub(crate) fn new(run: u64) -> Self {
        let (drain, active, snooper, flushes, bounces, gate, watched) = Default::default();
        Self {
            machine: Transit::new(run),
            drain,
            active,
            snooper,
            flushes,
            bounces,
            gate,
            deadline: NEVER,
            watched,
        }
    }

    pub(super) fn is_bounced(&self, interface: InterfaceId) -> bool {
        self.bounces.contains_key(&interface)
    }

    pub(super) fn passes(&self, now: Duration, interface: InterfaceId, payload: &Payload) -> bool {
        now < match payload {
            _ if self.watched.contains(&interface) => self.deadline,
            _ if TRUNKS.contains(&interface) => NEVER,
            Payload::Bpdu(..) => self.gate.bpdus,
            _ => self.gate.data,
        }
    }
}

impl World {
    /// Each host that `gateway` reaches forgets those of its own VMs that a loop has put behind that gateway.
    pub(crate) fn withdraw_looped_macs(&mut self, gateway: usize) {
        for host in (0..HOSTS).filter(|host| *host != gateway) {
            let is_reached = self.connects(gateway, host);
            let process = self.hosts[host].process.as_mut().filter(|_| is_reached);
            let Some(plane) = process.and_then(|one| one.data_plane.as_mut()) else { continue };
            let image = &plane.published;
            plane.workers.macs.retain(|&(fid, mac), port| match image.route(fid, *port) {
                BridgePortRoute::Tunnel { peer, .. } if traffic::location(mac) == host => {
                    site::index_of(&image.tables.underlay.peers[peer.index()].name) != gateway
                }
                _ => true,
            });
        }
    }
}

impl DataPlane {
    pub(crate) fn has_transit(&self) -> bool {
        self.topology.gateway_bridges.values().any(bridge_model::topology::GatewayBridge::transits)
    }

    pub(crate) fn configure_transit(&mut self, io: &mut Io<'_>) {
        let host = Host { topology: &self.topology, view: &self.view };
        for action in self.transit.machine.handle(io.own, Event::Configured(host)) {
            self.perform(io, action);
        }
    }

    pub(crate) fn tell_transit(&mut self, io: &mut Io<'_>, event: Event<'_>) {
        for action in self.transit.machine.handle(io.own, event) {
            self.perform(io, action);
        }
    }

    pub(crate) fn record_bpdu(&mut self, io: &mut Io<'_>, id: InterfaceId, frame: &[u8]) {
        let me = site::index_of(&self.view.host);
        // A pseudowire stands for the sibling's trunk.
        let (host, trunk) = if TRUNKS.contains(&id) { (me, id) } else { (1 - me, TRUNKS[0]) };
        if host == me {
            self.probes.prober.handle(io.own, probing::Event::Bpdu(&site::trunk_on(me, id)));
        }
        let at = (&site::name(host), &self.view.interfaces[trunk.index()].name);
        self.transit.flushes.extend(self.transit.snooper.frame(io.own, &self.topology, at, frame));
        self.tell_transit(io, Event::Bpdu(id, frame));
    }

    pub(crate) fn tick_transit(&mut self, io: &mut Io<'_>) {
        if !self.has_transit() {
            return;
        }
        let TransitThread { machine, drain, active, deadline, .. } = &mut self.transit;
        let mut readings =
            Readings { has_stalled: io.own >= *deadline, drain: *drain, ..Readings::default() };
        if !readings.has_stalled {
            *deadline = io.own + Timing::WATCHDOG_TRANSIT + self.gateway.timing().slack;
        }
        readings
            .active
            .extend(machine.trunks().map(|(trunk, _)| (trunk.clone(), std::mem::take(active))));
        if machine.has_lost_link() {
            readings.elsewhere.extend(self.gateway.peer_claims().into_values().flatten());
        }
        self.tell_transit(io, Event::Tick(&readings));
    }

    pub(crate) fn follow_transit(&mut self, io: &mut Io<'_>) {
        if !self.has_transit() {
            return;
        }
        self.tick_transit(io);
        if self.is_quiescent {
            self.transit.bounces.retain(|_, until| io.own < *until);
            if self.transit.bounces.is_empty() && self.transit.machine.is_resuming() {
                self.transit.deadline = NEVER;
                self.tell_transit(io, Event::Resumed);
            }
        }
        let mut flushes = std::mem::take(&mut self.transit.flushes);
        flushes.extend(self.transit.snooper.due(io.own));
        if !flushes.is_empty() {
            io.outputs.extend([Output::Note("flushes".to_owned()), Output::Flushed]);
            self.compile(io, flushes);
        }
    }

    fn perform(&mut self, io: &mut Io<'_>, action: Action) {
        let transit = &mut self.transit;
        match action {
            Action::Watch(id, true) => transit.watched.extend([id]),
            Action::Watch(id, false) => transit.watched.retain(|other| *other != id),
            Action::Bounce(id, why) => {
                io.outputs.push(Output::Note(format!("bounces {id:?}: {why}")));
                transit.bounces.insert(id, io.own + Timing::LINK_BOUNCE);
            }
            Action::Send(host, hello) => {
                io.outputs.push(Output::SendByUnderlay(
                    site::index_of(&host),
                    Task::Hello(Box::new(hello)),
                ));
            }
            Action::Gate(_, gate) => {
                let open = |gate: Gate| [gate.bpdus, gate.data].map(|until| !until.is_zero());
                if open(std::mem::replace(&mut transit.gate, gate)) != open(gate) {
                    let why =
                        transit.machine.problems().next().map(|(_, why)| why).unwrap_or_default();
                    io.outputs
                        .push(Output::Note(format!("passes BPDUs, data: {:?} {why}", open(gate))));
                }
            }
            Action::Rerouted(name) => {
                let vids = Vids::from([(name.clone(), self.topology.linked_vids(&name))]);
                transit.flushes.push(Scope::GatewayBridge { name, vid: None });
                self.probes.prober.set_joined(transit.machine.joined());
                self.probes.configure(io.own, Host { topology: &self.topology, view: &self.view });
                self.handle(io, gateway::Event::Rerouted(vids));
            }
        }
    }
}
