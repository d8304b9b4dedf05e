//! Everything that watches a host's trunks, as one machine: continuity checks, transit and the switch ports' BPDUs.
//!
//! The daemon and the simulation share this wiring. None of it needs the control thread, so none waits for a compile:
//!
//! | result | for |
//! |---|---|
//! | [`Action`]s | the calling thread |
//! | [`Trunks::take_gateway_events`] | the calling thread, after the actions |
//! | [`Trunks::take_change`] | the control thread, when it is free |

mod ports;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::{HostView, Link, Scope};
use bridge_model::topology::{GatewayBridge, Topology, VlanSet};
use bridge_model::types::{InterfaceId, Name, VlanId};

use self::ports::Ports;
use crate::claims::Claim;
use crate::gateway;
use crate::host::{Faults, Host};
use crate::probing::{self, Continuity, Probe, Prober, Problem, Report, Sighting, Withdrawn};
use crate::transit::{self, Gate, Hello, ReceivedBpdu, Transit};
use crate::vids::{self, Vids};

/// An input to [`Trunks`].
#[derive(Debug)]
pub enum Event<'a> {
    /// Tables for this site and view are about to be published.
    Configured(&'a Arc<Topology>, &'a HostView),
    /// This interface has no carrier. Its return needs new tables.
    LinkDown(InterfaceId),
    /// This LAG has no member in use. Its return needs new tables.
    LagDown(&'a Name),
    /// The device of this interface is gone or new.
    Replaced(InterfaceId),
    /// The bounces after a stall are over, and the transit deadline is lifted.
    Resumed,
    Bpdu(ReceivedBpdu<'a>),
    /// A [current](crate::claims::Claims::is_current) claim has arrived on this trunk, in this VLAN.
    Claim(&'a Name, VlanId, &'a Claim),
    /// An authentic probe has arrived on this trunk, in the VLAN in which it was sent.
    Probe(&'a Name, Probe),
    /// A trunk that is [in doubt](Prober::is_in_doubt) has received a data frame.
    Frame(&'a Name, Sighting),
    /// An authentic report has arrived.
    Report(Box<Report>),
    /// A hello has come from the tunnel address of its sender.
    Hello(Hello),
    /// Time has passed. Pass in all that has arrived first.
    Tick(&'a transit::Readings),
    /// A round of continuity checks [is due](Prober::is_due). Pass in all that has arrived first.
    Round(&'a probing::Readings),
}

/// An action that the caller must perform, in the order returned.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Set whether the transit deadline applies to this interface.
    Watch(InterfaceId, bool),
    /// Take this link down for [`LINK_BOUNCE`](crate::Timing::LINK_BOUNCE), for this reason.
    Bounce(InterfaceId, &'static str),
    /// A bounce that only saves the tree time. Skip it if the link may return late.
    BounceIfQuick(InterfaceId, &'static str),
    /// Give the workers the gate of this virtual interface.
    Gate(InterfaceId, Gate),
    Send(Packet),
}

/// Something to send, with the trunk or the host that it goes to.
#[derive(Debug, PartialEq, Eq)]
pub enum Packet {
    Bpdu {
        trunk: Name,
        frame: Vec<u8>,
    },
    /// It goes to a sibling's trunk, by the virtual interface of a pseudowire.
    FarBpdu {
        trunk: Name,
        interface: InterfaceId,
        frame: Vec<u8>,
    },
    /// It goes into the VLAN that it names.
    Probe {
        trunk: Name,
        probe: Probe,
    },
    /// It takes the underlay.
    Hello {
        host: Name,
        hello: Hello,
    },
    /// It takes the paths of the heartbeats.
    Report {
        host: Name,
        report: Box<Report>,
    },
}

/// The work of the control thread, in the order of the fields.
#[derive(Debug, Default)]
pub struct Change {
    /// Compile tables with these withdrawals.
    pub withdrawn: Option<Withdrawn>,
    /// Flush the MACs in these scopes.
    pub flushes: Vec<Scope>,
    /// Tell the gateway that these VLANs are [rerouted](gateway::Event::Rerouted).
    pub rerouted: Vids,
}

/// State machine for the trunks of one host.
#[derive(Debug)]
pub struct Trunks {
    topology: Arc<Topology>,
    /// The view of the newest tables, less what has failed since.
    view: HostView,
    prober: Prober,
    transit: Transit,
    ports: Ports,
    /// `view` has lost something that the gateway still counts on.
    has_new_loss: bool,
    new_faults: Option<Faults>,
    change: Option<Change>,
}

impl Trunks {
    /// Creates the machine of `host`, without trunks. `run` must differ from start to start.
    pub fn new(host: &Name, run: u64) -> Self {
        Self {
            topology: Arc::default(),
            view: HostView::new(host.clone(), Vec::new()),
            prober: Prober::new(host.clone(), run),
            transit: Transit::new(run),
            ports: Ports::default(),
            has_new_loss: false,
            new_faults: None,
            change: None,
        }
    }

    #[must_use]
    pub fn handle(&mut self, now: Duration, event: Event<'_>) -> Vec<Action> {
        match event {
            Event::Configured(topology, view) => {
                (self.topology, self.view) = (Arc::clone(topology), view.clone());
                self.apply_withdrawals();
                self.configure(now)
            }
            Event::LinkDown(id) => {
                let interface = self.view.interfaces.get_mut(id.index());
                let before = interface.map(|it| std::mem::replace(&mut it.link, Link::Down));
                if before == Some(Link::Up) { self.follow_loss(now) } else { Vec::new() }
            }
            Event::LagDown(lag) => {
                if self.view.lags_up.remove(lag) {
                    self.follow_loss(now)
                } else {
                    Vec::new()
                }
            }
            Event::Replaced(id) => self.tell_transit(now, transit::Event::Replaced(id)),
            Event::Resumed => self.tell_transit(now, transit::Event::Resumed),
            Event::Bpdu(bpdu) => {
                if let Some(trunk) = self.ports.record_bpdu(now, bpdu) {
                    self.prober.handle(now, probing::Event::Bpdu(trunk));
                }
                self.tell_transit(now, transit::Event::Bpdu(bpdu))
            }
            Event::Claim(trunk, vid, claim) => self.record_claim(now, trunk, vid, claim),
            Event::Probe(trunk, probe) => {
                self.tell_prober(now, probing::Event::Probe(trunk, probe))
            }
            Event::Frame(trunk, seen) => self.tell_prober(now, probing::Event::Frame(trunk, seen)),
            Event::Report(report) => self.tell_prober(now, probing::Event::Report(*report)),
            Event::Hello(hello) => self.tell_transit(now, transit::Event::Hello(hello)),
            Event::Tick(readings) => {
                for (trunk, vids) in &readings.active {
                    self.record_data(now, trunk, vids);
                }
                self.tell_transit(now, transit::Event::Tick(readings))
            }
            Event::Round(readings) => self.tell_prober(now, probing::Event::Round(readings)),
        }
    }

    /// Returns the events for [`Gateway::handle`](gateway::Gateway::handle).
    pub fn take_gateway_events(&mut self) -> impl Iterator<Item = gateway::Event<'_>> {
        let faults = self.new_faults.take().map(gateway::Event::TrunkFaults);
        let links =
            std::mem::take(&mut self.has_new_loss).then(|| gateway::Event::Links(self.host()));
        faults.into_iter().chain(links)
    }

    pub const fn take_change(&mut self) -> Option<Change> {
        self.change.take()
    }

    /// The site, and the links that are not known to be down.
    pub fn host(&self) -> Host<'_> {
        Host { topology: &self.topology, view: &self.view }
    }

    /// The continuity checks, which say what evidence they need.
    pub const fn prober(&self) -> &Prober {
        &self.prober
    }

    /// Whether a stall has been answered by bounces, and [`Event::Resumed`] is awaited.
    pub const fn is_resuming(&self) -> bool {
        self.transit.is_resuming()
    }

    /// Whether one of this host's own transit trunks is down.
    pub fn has_lost_link(&self) -> bool {
        self.transit.has_lost_link()
    }

    /// The trunks and VLANs for which [`Event::Tick`] needs to know whether data has arrived.
    pub fn watched(&self, now: Duration) -> impl Iterator<Item = (&Name, VlanSet)> {
        let of_wires = self.transit.trunks().map(|(trunk, linked, _)| (trunk, linked.clone()));
        let others = self.ports.trunks();
        of_wires.chain(
            others.map(move |(trunk, linked, port)| (trunk, port.closed(now).intersection(linked))),
        )
    }

    /// Returns what is known of the VLANs of each trunk.
    pub fn continuity(&self, now: Duration) -> BTreeMap<Name, Continuity> {
        let mut trunks = self.prober.continuity();
        self.ports.add_continuity(now, &mut trunks);
        self.transit.add_continuity(now, &mut trunks);
        trunks
    }

    /// Returns the problems to report to the operator, each with its trunk.
    pub fn problems(&self, now: Duration) -> Vec<(&Name, Problem)> {
        let mut all = self.prober.problems();
        let plain = self.ports.trunks().map(|trunk| (trunk, VlanSet::default()));
        // Only a pseudowire knows when a silent port last got a BPDU.
        let of_wires = self.transit.trunks().map(|trunk @ (_, _, port)| (trunk, port.starved(now)));
        for ((trunk, linked, port), starved) in plain.chain(of_wires) {
            let guarded = port.guarded(now).union(&starved).intersection(linked);
            let converging = port.converging(now).intersection(linked);
            if !guarded.is_empty() {
                all.push((trunk, Problem::Guarded { vids: guarded }));
            } else if !converging.is_empty() {
                all.push((trunk, Problem::Converging { vids: converging }));
            }
        }
        all
    }

    /// The gateway bridges whose pseudowire passes no data, each with the reason.
    pub fn pseudowire_problems(&self, now: Duration) -> impl Iterator<Item = (&Name, String)> {
        self.transit.problems(now)
    }

    fn follow_loss(&mut self, now: Duration) -> Vec<Action> {
        self.has_new_loss = true;
        self.configure(now)
    }

    fn configure(&mut self, now: Duration) -> Vec<Action> {
        let host = Host { topology: &self.topology, view: &self.view };
        self.ports.configure(host);
        let actions = self.transit.handle(now, transit::Event::Configured(host));
        self.configure_prober(now);
        self.follow_transit(now, actions)
    }

    fn configure_prober(&mut self, now: Duration) {
        let host = Host { topology: &self.topology, view: &self.view };
        self.prober.set_joined(self.transit.joined());
        self.prober.handle(now, probing::Event::Configured(host));
    }

    /// Gives up the trunks whose withdrawal waits for the control thread, as if they had lost carrier.
    fn apply_withdrawals(&mut self) {
        let waiting = self.change.iter().flat_map(|change| &change.withdrawn);
        for trunk in waiting.flat_map(|withdrawn| &withdrawn.trunks) {
            self.has_new_loss |= self.view.withdrawn_trunks.insert(trunk.clone());
        }
    }

    fn record_data(&mut self, now: Duration, trunk: &Name, vids: &VlanSet) {
        let Some(port) = self.ports.get_mut(trunk) else { return };
        port.record_data(now, vids.iter());
        // A port that opens as an edge port signals no topology change, although the MACs of another may be behind it.
        if port.take_opened(now)
            && let Some(trunk) = self.topology.trunks.get(trunk)
            && self
                .topology
                .gateway_bridges
                .get(&trunk.gateway_bridge)
                .is_some_and(GatewayBridge::transits)
        {
            self.reroute(now, trunk.gateway_bridge.clone());
        }
    }

    fn record_claim(
        &mut self,
        now: Duration,
        trunk: &Name,
        vid: VlanId,
        claim: &Claim,
    ) -> Vec<Action> {
        self.prober.handle(now, probing::Event::Claim(trunk, vid, claim));
        let segment = self.topology.trunks.get(trunk).map(|it| &it.gateway_bridge);
        if claim.host == self.view.host || !segment.is_some_and(|it| claim.was_sent_in(it, vid)) {
            return Vec::new();
        }
        if let Some(port) = self.ports.get_mut(trunk) {
            port.record_data(now, [vid].into_iter());
        }
        self.tell_transit(now, transit::Event::Claim(trunk, vid))
    }

    fn tell_prober(&mut self, now: Duration, event: probing::Event<'_>) -> Vec<Action> {
        let mut packets = Vec::new();
        for action in self.prober.handle(now, event) {
            match action {
                probing::Action::Probe(trunk, probe) => {
                    packets.push(Packet::Probe { trunk, probe });
                }
                probing::Action::Report(host, report) => {
                    packets.push(Packet::Report { host, report: Box::new(report) });
                }
                probing::Action::Faults(faults) => self.new_faults = Some(faults),
                probing::Action::Withdrawn(withdrawn) => {
                    self.change.get_or_insert_default().withdrawn = Some(withdrawn);
                    self.apply_withdrawals();
                }
                probing::Action::Announce(vids) => {
                    vids::add(&mut self.change.get_or_insert_default().rerouted, &vids);
                }
            }
        }
        packets.into_iter().map(Action::Send).collect()
    }

    fn tell_transit(&mut self, now: Duration, event: transit::Event<'_>) -> Vec<Action> {
        let actions = self.transit.handle(now, event);
        self.follow_transit(now, actions)
    }

    fn follow_transit(&mut self, now: Duration, actions: Vec<transit::Action>) -> Vec<Action> {
        let passed_on = actions.into_iter().filter_map(|action| {
            Some(match action {
                transit::Action::Watch(id, is_watched) => Action::Watch(id, is_watched),
                transit::Action::Bounce(id, why) => Action::Bounce(id, why),
                transit::Action::BounceIfQuick(id, why) => Action::BounceIfQuick(id, why),
                transit::Action::Gate(id, gate) => Action::Gate(id, gate),
                transit::Action::Send(host, hello) => Action::Send(Packet::Hello { host, hello }),
                transit::Action::Relay(trunk, frame) => Action::Send(Packet::Bpdu { trunk, frame }),
                transit::Action::Repeat(trunk, interface, frame) => {
                    Action::Send(Packet::FarBpdu { trunk, interface, frame })
                }
                transit::Action::Rerouted(gateway) => {
                    self.reroute(now, gateway);
                    return None;
                }
            })
        });
        passed_on.collect()
    }

    fn reroute(&mut self, now: Duration, name: Name) {
        self.configure_prober(now);
        let change = self.change.get_or_insert_default();
        change.rerouted.insert(name.clone(), self.topology.linked_vids(&name));
        let scope = Scope::GatewayBridge { name, vid: None };
        if !change.flushes.contains(&scope) {
            change.flushes.push(scope);
        }
    }
}

#[cfg(test)]
mod tests;
