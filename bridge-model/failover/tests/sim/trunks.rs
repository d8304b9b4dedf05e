//! The trunk watch: it drives the machine for the trunks, and the snooper of topology changes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::compile::{BridgePortRoute, Scope};
use bridge_model::topology::{GatewayBridge, VlanSet};
use bridge_model::types::{InterfaceId, Name};
use failover::Timing;
use failover::gateway::{self, NEVER};
use failover::probing::{Counters, Origin, Sighting, Withdrawn};
use failover::transit::{Drain, Gate, Readings, ReceivedBpdu};
use failover::trunks::{Action, Change, Event, Packet, Trunks};
use protocols::stp::snoop::Snooper;

use crate::data_plane::DataPlane;
use crate::paths::Message;
use crate::process::{Io, Output, Task};
use crate::site::{self, HOSTS, TRUNKS};
use crate::traffic::{self, BROADCAST, FABRIC, Frame, SERVER};
use crate::tree::Payload;
use crate::world::World;

/// The workers' receive counters of one trunk.
#[derive(Debug)]
struct Counts {
    trunk: Name,
    counters: Counters,
    /// The VLANs with data since the last tick.
    active: VlanSet,
}

#[derive(Debug)]
pub(crate) struct TrunkWatch {
    pub(crate) machine: Trunks,
    pub(crate) drain: Drain,
    counts: BTreeMap<InterfaceId, Counts>,
    snooper: Snooper,
    flushes: Vec<Scope>,
    /// The links that are down, and until when.
    bounces: BTreeMap<InterfaceId, Duration>,
    gate: Gate,
    /// The transit deadline, and the interfaces to which it applies.
    deadline: Duration,
    watched: BTreeSet<InterfaceId>,
}

impl TrunkWatch {
    pub(crate) fn new(host: usize, run: u64) -> Self {
        let (drain, snooper, flushes, bounces, gate, watched) = Default::default();
        let counts = TRUNKS.map(|id| {
            let (counters, active) = Default::default();
            (id, Counts { trunk: site::trunk_on(host, id), counters, active })
        });
        let (machine, counts) = (Trunks::new(&site::name(host), run), counts.into());
        Self { machine, drain, counts, snooper, flushes, bounces, gate, deadline: NEVER, watched }
    }

    pub(crate) fn trunk(&self, interface: InterfaceId) -> Name {
        self.counts[&interface].trunk.clone()
    }

    pub(crate) fn is_bounced(&self, interface: InterfaceId) -> bool {
        self.bounces.contains_key(&interface)
    }

    pub(crate) const fn is_cut(&self) -> bool {
        self.gate.bpdus.is_zero()
    }

    pub(crate) fn passes(&self, now: Duration, interface: InterfaceId, payload: &Payload) -> bool {
        now < match payload {
            _ if self.watched.contains(&interface) => self.deadline,
            _ if TRUNKS.contains(&interface) => NEVER,
            Payload::Bpdu(..) => self.gate.bpdus,
            _ => self.gate.data,
        }
    }

    /// Whether the workers pass on the BPDUs from `interface` by themselves (rule PW3).
    pub(crate) fn relays(&self, now: Duration, interface: InterfaceId) -> bool {
        TRUNKS.contains(&interface) || now < self.gate.data
    }
}

impl World {
    /// Each host that `gateway` reaches forgets those of its own VMs that a loop has put behind that gateway.
    pub(crate) fn withdraw_looped_macs(&mut self, gateway: usize) {
        for host in (0..HOSTS).filter(|host| *host != gateway) {
            let is_reached = self.connects(gateway, host);
            let Some(plane) = self.data_plane_mut(host).filter(|_| is_reached) else { continue };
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
    fn has_transit(&self) -> bool {
        self.topology.gateway_bridges.values().any(GatewayBridge::transits)
    }

    pub(crate) fn configure_trunks(&mut self, io: &mut Io<'_>) {
        let actions =
            self.watch.machine.handle(io.own, Event::Configured(&self.topology, &self.view));
        self.perform(io, actions);
    }

    pub(crate) fn tell_trunks(&mut self, io: &mut Io<'_>, event: Event<'_>) {
        let actions = self.watch.machine.handle(io.own, event);
        self.perform(io, actions);
    }

    /// Counts a data frame. Only frames that the trunk drops as a standby are sampled with their addresses.
    pub(crate) fn count_frame(&mut self, io: &mut Io<'_>, id: InterfaceId, frame: Frame) {
        let Some(counts) = self.watch.counts.get_mut(&id) else { return };
        let vid = self.workers.vids[frame.vlan];
        counts.counters.data += 1;
        counts.active.insert(vid);
        if self.watch.machine.prober().is_in_doubt(&counts.trunk) {
            let origin = match (frame.source, frame.destination) {
                _ if self.has_transit() => Origin::Unknown,
                _ if io.own < self.workers.forwards_until(frame.vlan) => Origin::Physical,
                (SERVER, BROADCAST) => Origin::PhysicalFlood,
                (source, _) if traffic::location(source) != FABRIC => Origin::Overlay,
                _ => Origin::Unknown,
            };
            self.tell_trunks(io, Event::Frame(&self.watch.trunk(id), Sighting { vid, origin }));
        }
    }

    pub(crate) fn record_bpdu(&mut self, io: &mut Io<'_>, bpdu: ReceivedBpdu<'_>) {
        let (me, id) = (site::index_of(&self.view.host), bpdu.interface);
        // A pseudowire stands for the sibling's trunk.
        let (host, trunk) = if TRUNKS.contains(&id) { (me, id) } else { (1 - me, TRUNKS[0]) };
        let at = (&site::name(host), &self.view.interfaces[trunk.index()].name);
        self.watch.flushes.extend(self.watch.snooper.frame(io.own, &self.topology, at, bpdu.frame));
        self.tell_trunks(io, Event::Bpdu(bpdu));
    }

    /// Runs one iteration of the watch, on the control thread or on its stand-in.
    pub(crate) fn watch_trunks(&mut self, io: &mut Io<'_>) {
        // Only the layouts with transit have BPDUs.
        if self.has_transit() {
            self.tick_trunks(io);
        }
        let prober = self.watch.machine.prober();
        if prober.is_due(io.own) {
            let counters = self.watch.counts.values().map(|it| (it.trunk.clone(), it.counters));
            let readings = self.gateway.at(io.own).readings(prober, counters.collect());
            self.tell_trunks(io, Event::Round(&readings));
        }
    }

    fn tick_trunks(&mut self, io: &mut Io<'_>) {
        let TrunkWatch { machine, drain, counts, deadline, .. } = &mut self.watch;
        let mut readings =
            Readings { has_stalled: io.own >= *deadline, drain: *drain, ..Readings::default() };
        if !readings.has_stalled {
            *deadline = io.own + Timing::WATCHDOG_TRANSIT + self.gateway.timing().slack;
        }
        for (trunk, vids) in machine.watched(io.own) {
            let active =
                std::mem::take(&mut counts.get_mut(&site::interface_of(trunk)).unwrap().active);
            readings.active.insert(trunk.clone(), active.intersection(&vids));
        }
        if machine.has_lost_link() {
            readings.elsewhere.extend(self.gateway.peer_claims().into_values().flatten());
        }
        self.tell_trunks(io, Event::Tick(&readings));
    }

    /// The control thread's part.
    pub(crate) fn follow_trunks(&mut self, io: &mut Io<'_>) {
        self.watch_trunks(io);
        if self.is_quiescent {
            self.watch.bounces.retain(|_, until| io.own < *until);
            if self.watch.bounces.is_empty() && self.watch.machine.is_resuming() {
                self.watch.deadline = NEVER;
                self.tell_trunks(io, Event::Resumed);
            }
        }
        let Change { withdrawn, mut flushes, rerouted } =
            self.watch.machine.take_change().unwrap_or_default();
        flushes.append(&mut self.watch.flushes);
        flushes.extend(self.watch.snooper.due(io.own));
        if !flushes.is_empty() {
            io.outputs.extend([Output::Note("flushes".to_owned()), Output::Flushed]);
        }
        if !flushes.is_empty() || withdrawn.is_some() {
            self.compile(io, flushes);
        }
        if let Some(Withdrawn { trunks, vids }) = withdrawn {
            io.outputs.push(Output::Note(format!("withdraws {trunks:?}, {vids:?}")));
            io.outputs.extend((trunks.len() + vids.len() > 0).then_some(Output::Withdrawn));
            let is_restored = self.view.withdrawn_vids.iter().any(|(trunk, before)| {
                vids.get(trunk).is_none_or(|still| !before.difference(still).is_empty())
            });
            io.outputs.extend(is_restored.then_some(Output::Restored));
            (self.view.withdrawn_trunks, self.view.withdrawn_vids) = (trunks, vids);
            self.report_links(io);
        }
        self.handle(io, gateway::Event::Rerouted(rerouted));
    }

    fn perform(&mut self, io: &mut Io<'_>, actions: Vec<Action>) {
        for action in actions {
            let watch = &mut self.watch;
            match action {
                Action::Watch(id, true) => watch.watched.extend([id]),
                Action::Watch(id, false) => watch.watched.retain(|other| *other != id),
                Action::Bounce(id, why) | Action::BounceIfQuick(id, why) => {
                    io.outputs.push(Output::Note(format!("bounces {id:?}: {why}")));
                    watch.bounces.insert(id, io.own + Timing::LINK_BOUNCE);
                }
                Action::Gate(_, gate) => {
                    let open = |gate: Gate| [gate.bpdus, gate.data].map(|until| !until.is_zero());
                    if open(std::mem::replace(&mut watch.gate, gate)) != open(gate) {
                        let why: String =
                            watch.machine.pseudowire_problems(io.own).map(|(_, why)| why).collect();
                        io.outputs.push(Output::Note(format!(
                            "passes BPDUs, data: {:?} {why}",
                            open(gate)
                        )));
                    }
                }
                Action::Send(packet) => io.outputs.extend(self.output(packet)),
            }
        }
        for event in self.watch.machine.take_gateway_events() {
            self.gateway.handle(io.own, event);
        }
        self.perform_effects(io);
    }

    fn output(&self, packet: Packet) -> Option<Output> {
        Some(match packet {
            Packet::Bpdu { trunk, frame } => Output::Bpdu(site::interface_of(&trunk), frame),
            Packet::FarBpdu { interface, frame, .. } => Output::Bpdu(interface, frame),
            Packet::Probe { trunk, probe } => Output::Probe(site::interface_of(&trunk), probe),
            Packet::Hello { host, hello } => {
                Output::SendByUnderlay(site::index_of(&host), Task::Hello(Box::new(hello)))
            }
            Packet::Report { host, report } => {
                Output::ToSibling(self.gateway.member(&host)?, Message::TrunkReport(report))
            }
        })
    }
}
