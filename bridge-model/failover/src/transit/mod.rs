//! Makes transit behave as a cable does, so that data never passes where BPDUs have not (redundancy rule 4).
//!
//! `local` and `cable` cover the trunks of one host. `pseudowire`, `join`, `tree` and `hello` cover the trunks of two.

mod cable;
mod hello;
mod join;
mod local;
mod pseudowire;
mod tree;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::topology::{Pseudowire, VlanSet};
use bridge_model::types::{InterfaceId, Name, VlanId};

pub use self::hello::{Hello, State};
use self::local::LocalTransit;
pub use self::local::members;
use self::pseudowire::{Plan, Session};
use crate::coverage::{Leg, LegState};
use crate::host::{Host, interfaces_of, is_connected};
use crate::probing::Continuity;
use crate::switch_port::SwitchPort;
use crate::timing::Timing;
use crate::vids::Vids;

/// A frame to a spanning tree address.
#[derive(Clone, Copy, Debug)]
pub struct ReceivedBpdu<'a> {
    /// A trunk's interface, or the virtual interface of a pseudowire.
    pub interface: InterfaceId,
    pub frame: &'a [u8],
    /// The workers have passed it on.
    pub is_relayed: bool,
}

/// An input to [`Transit`].
#[derive(Debug)]
pub(crate) enum Event<'a> {
    /// The site or a link has changed.
    Configured(Host<'a>),
    /// The device of this interface is gone or new.
    Replaced(InterfaceId),
    Bpdu(ReceivedBpdu<'a>),
    /// A current claim of another host has arrived on this trunk, in this VLAN.
    Claim(&'a Name, VlanId),
    /// A hello has come from the tunnel address of its sender.
    Hello(Hello),
    /// The bounces after a stall are over, and the transit deadline is lifted.
    Resumed,
    /// Time has passed. Pass in any queued BPDUs, claims and hellos first.
    Tick(&'a Readings),
}

/// The progress of this host's drain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Drain {
    #[default]
    None,
    /// A drain has been asked for. Each new number cuts the pseudowires that the tree can spare, for a while.
    Prepared(u64),
    Drained,
}

/// The inputs that the caller collects for a tick.
#[derive(Debug, Default)]
pub struct Readings {
    /// The transit deadline has passed.
    pub has_stalled: bool,
    pub drain: Drain,
    /// The VLANs that other gateways claim. Needed only after a [lost link](crate::trunks::Trunks::has_lost_link).
    pub elsewhere: Vids,
    /// By trunk: the [watched](crate::trunks::Trunks::watched) VLANs in which data has arrived since the last reading.
    pub active: BTreeMap<Name, VlanSet>,
}

/// The deadlines until which a pseudowire passes frames, in both directions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Gate {
    pub bpdus: Duration,
    pub data: Duration,
}

/// An action that the caller must perform, in the order returned.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Set whether the transit deadline applies to this interface.
    Watch(InterfaceId, bool),
    /// Take this link down for [`Timing::LINK_BOUNCE`], for this reason.
    Bounce(InterfaceId, &'static str),
    /// A bounce that only saves the tree time. Skip it if the link may return late.
    BounceIfQuick(InterfaceId, &'static str),
    /// Send a hello to this host over the underlay.
    Send(Name, Hello),
    /// Give the workers the gate of this virtual interface.
    Gate(InterfaceId, Gate),
    /// Send this BPDU on a trunk.
    Relay(Name, Vec<u8>),
    /// Send this BPDU to the sibling's trunk, by the virtual interface of the pseudowire.
    Repeat(Name, InterfaceId, Vec<u8>),
    /// Data has begun or ceased to cross the pseudowire of this gateway bridge, or a port at its ends has opened.
    Rerouted(Name),
}

/// State machine for the transit trunks and pseudowires of one host.
#[derive(Debug)]
pub(crate) struct Transit {
    run: u64,
    timing: Timing,
    local: LocalTransit,
    sessions: Vec<Session>,
    /// The state of the drain, and when it last changed.
    drain: (Drain, Duration),
}

impl Transit {
    /// `run` must differ from start to start.
    pub(crate) fn new(run: u64) -> Self {
        let (timing, local, sessions, drain) = Default::default();
        Self { run, timing, local, sessions, drain }
    }

    pub(crate) fn handle(&mut self, now: Duration, event: Event<'_>) -> Vec<Action> {
        let (mut actions, sessions) = (Vec::new(), self.sessions.iter_mut());
        match event {
            Event::Configured(host) => self.configure(now, host, &mut actions),
            Event::Replaced(id) => self.local.forget(id, &mut actions),
            Event::Bpdu(bpdu) => {
                self.local.record_bpdu(now, bpdu.interface);
                sessions.for_each(|one| one.record_bpdu(now, bpdu, &mut actions));
            }
            Event::Claim(trunk, vid) => {
                sessions
                    .filter(|one| one.plan.trunk == *trunk)
                    .for_each(|one| one.record_claim(now, vid));
            }
            Event::Hello(hello) => sessions.for_each(|one| one.record_hello(now, &hello)),
            Event::Resumed => self.local.is_resuming = false,
            Event::Tick(readings) => self.tick(now, readings, &mut actions),
        }
        actions
    }

    /// Whether a stall has been answered by bounces, and [`Event::Resumed`] is awaited.
    pub(crate) const fn is_resuming(&self) -> bool {
        self.local.is_resuming
    }

    /// Whether one of this host's own transit trunks is down.
    pub(crate) fn has_lost_link(&self) -> bool {
        self.local.has_lost_link()
    }

    /// This host's trunks that have a pseudowire, each with its linked VLANs and its switch port.
    pub(crate) fn trunks(&self) -> impl Iterator<Item = (&Name, &VlanSet, &SwitchPort)> {
        self.sessions.iter().map(|one| (&one.plan.trunk, &one.linked, one.switch_port()))
    }

    /// The gateway bridges whose pseudowire passes data.
    pub(crate) fn joined(&self) -> BTreeSet<Name> {
        self.sessions
            .iter()
            .filter(|one| one.is_joined)
            .map(|one| one.plan.gateway.clone())
            .collect()
    }

    /// The gateway bridges whose pseudowire passes no data, each with the reason.
    pub(crate) fn problems(&self, now: Duration) -> impl Iterator<Item = (&Name, String)> {
        self.sessions.iter().filter_map(move |one| Some((&one.plan.gateway, one.problem(now)?)))
    }

    /// Adds the pseudowires' knowledge of their trunks to that of the prober.
    pub(crate) fn add_continuity(&self, now: Duration, trunks: &mut BTreeMap<Name, Continuity>) {
        for session in &self.sessions {
            session.add_continuity(now, trunks.entry(session.plan.trunk.clone()).or_default());
        }
    }

    fn configure(&mut self, now: Duration, host: Host<'_>, actions: &mut Vec<Action>) {
        let Host { topology, view } = host;
        self.timing = Timing::of(topology.failover_timers());
        self.local.configure(host, actions);
        let mut before = std::mem::take(&mut self.sessions);
        for wire in topology.pseudowires(&view.host) {
            let plan = Plan::of(host, &wire);
            let mut session = match before.iter().position(|one| one.plan == plan) {
                Some(at) => before.swap_remove(at),
                None => Session::new(now, self.run, plan),
            };
            session.timing = self.timing;
            session.devices = interfaces_of(host, wire.local);
            session.linked = topology.linked_vids(&wire.gateway.name);
            session.set_connected(
                now,
                is_connected(host, wire.local)
                    && !view.left_out.gateway_bridges.contains(&wire.gateway.name),
            );
            self.sessions.push(session);
        }
        for session in before {
            session.close(now, actions);
        }
    }

    fn tick(&mut self, now: Duration, readings: &Readings, actions: &mut Vec<Action>) {
        self.local.tick(now, self.timing, readings, actions);
        if readings.drain != self.drain.0 {
            self.drain = (readings.drain, now);
        }
        let drain = match self.drain {
            // A client that waits for its drain asks again within `DRAIN_ANSWER`.
            (Drain::Prepared(_), since) if now >= since + Timing::DRAIN_ANSWER * 2 => Drain::None,
            (drain, _) => drain,
        };
        for session in &mut self.sessions {
            session.tick(now, readings, drain, actions);
        }
    }
}

/// Says why the near host of a pseudowire cannot be drained yet, given the legs of all its VLANs.
pub fn drain_obstacle(wire: &Pseudowire<'_>, legs: &[&Leg]) -> Option<String> {
    let (far, near): (Vec<&Leg>, Vec<&Leg>) =
        legs.iter().partition(|leg| leg.host == *wire.sibling);
    if legs.iter().any(|leg| leg.state == LegState::Interconnecting) {
        let why = "spanning tree joins the switches through the pseudowire; repair their own link, or give it a lower cost";
        return Some(why.to_owned());
    }
    if legs.iter().any(|leg| matches!(leg.state, LegState::Joined | LegState::Converging)) {
        return Some("the pseudowire is not cut yet; see `sluice status --all-hosts`".to_owned());
    }
    let is_needed = near.iter().any(|leg| leg.passes() || leg.is_available());
    let is_open = far.iter().any(|leg| {
        matches!(leg.state, LegState::Passing | LegState::StaleVni | LegState::NoTunnel)
    });
    let trunk = &wire.remote.name;
    (is_needed && !is_open).then(|| {
        format!("trunks/{trunk} is not seen to pass frames; see `sluice status --all-hosts`")
    })
}

#[cfg(test)]
mod tests;
