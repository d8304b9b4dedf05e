//! Trunk probes: finds a trunk whose link is up while the switch passes nothing (redundancy rule 8).
//!
//! In every *round* each trunk sends [`Probe`]s through the physical network, and a [`Report`] to each other trunk of
//! its gateway bridge over the heartbeat path. If the report arrives and the probes do not, the path is broken. The
//! other traffic that the two trunks receive shows which end is at fault.
//!
//! The prober can only *withdraw* a trunk of its own host, which then counts as having no carrier. Leases move the
//! VLANs, so even a wrong verdict cannot cause two forwarders.
//!
//! Silence is counted in rounds, not in time, so a stalled host causes no false verdict at either end.

mod continuity;
mod format;
mod path;
mod problem;
mod site;
mod trunk;
mod vlans;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::compile::NameHash;
use bridge_model::topology::VlanSet;
use bridge_model::types::{Name, VlanId};

use crate::Timing;
use crate::gateway::{Cover, Gateway, Host};

pub use continuity::Continuity;
pub use format::{Evidence, Hearing, Probe, Report, Stamp};
pub use problem::{Direction, Fault, Outcome, Problem};
use trunk::Trunk;

/// An input to the [`Prober`].
#[derive(Debug)]
pub enum Event<'a> {
    /// The site or a link has changed.
    Configured(Host<'a>),
    /// An authentic probe has arrived on this trunk, in the VLAN in which it was sent.
    Probe(&'a Name, Probe),
    /// An authentic report has arrived.
    Report(Report),
    /// A trunk has received a data frame. Sampled frames are enough, and they are needed only while the prober [is
    /// trying to locate a fault](Prober::is_in_doubt).
    Frame(&'a Name, Sighting),
    /// A round [is due](Prober::is_due). Pass in any queued probes and reports first.
    Round(&'a Readings),
}

/// A data frame on a trunk.
#[derive(Clone, Copy, Debug)]
pub struct Sighting {
    /// The frame's VLAN.
    pub vid: VlanId,
    /// The frame is a broadcast or multicast from an end host of the physical network, so the other trunks must have
    /// received it too.
    pub is_physical_flood: bool,
}

/// The inputs that the caller collects for a round.
#[derive(Debug, Default)]
pub struct Readings {
    /// The timers of the current assignment.
    pub timing: Timing,
    /// The counters of each trunk of this host.
    pub counters: BTreeMap<Name, Counters>,
    /// Whether each peer trunk could take over this host's VLANs, as returned by [`Prober::covers`].
    pub covers: BTreeMap<Name, Cover>,
}

/// The counters of a trunk. Only their changes matter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Data frames received in the trunk's VLANs, forwarded or not. Frames that a switch originates, such as LLDP, do
    /// not count.
    pub data: u64,
    /// Frames that this host dropped for lack of buffer space, which may have included probes.
    pub overruns: u64,
}

/// An action that the caller must perform. Actions are performed in the order returned.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Send a probe on this trunk, in the VLAN that it names.
    Probe(Name, Probe),
    /// Send a report to this host.
    Report(Name, Report),
    /// Compile tables with these [withdrawn trunks](bridge_model::compile::HostView::withdrawn_trunks).
    Withdrawn(BTreeSet<Name>),
    /// Notify the gateway that this host's VLANs of this gateway bridge are
    /// [rerouted](crate::gateway::Event::Rerouted).
    Announce(Name),
}

/// State machine that probes this host's trunks and withdraws those that pass no traffic.
#[derive(Debug)]
pub struct Prober {
    host: Name,
    stamp: Stamp,
    next_round: Duration,
    trunks: BTreeMap<Name, Trunk>,
    /// The withdrawn trunks that were last reported to the caller.
    withdrawn: BTreeSet<Name>,
}

impl Prober {
    /// Creates the prober of `host`. `run` must differ from start to start.
    pub fn new(host: Name, run: u64) -> Self {
        Self {
            host,
            stamp: Stamp { run, round: 0 },
            next_round: Duration::ZERO,
            trunks: BTreeMap::new(),
            withdrawn: BTreeSet::new(),
        }
    }

    /// Handles an event. Only a round returns actions.
    pub fn handle(&mut self, now: Duration, event: Event<'_>) -> Vec<Action> {
        match event {
            Event::Configured(host) => self.configure(host),
            Event::Probe(trunk, probe) => {
                if let Some(trunk) = self.trunks.get_mut(trunk) {
                    trunk.record_probe(now, &probe);
                }
            }
            Event::Report(report) => self.record_report(report),
            Event::Frame(trunk, sighting) => {
                if let Some(trunk) = self.trunks.get_mut(trunk) {
                    trunk.record_frame(now, sighting);
                }
            }
            Event::Round(readings) => return self.round(now, readings),
        }
        Vec::new()
    }

    /// Whether [`Event::Round`] is due. Always false on a host without trunk probes.
    pub fn is_due(&self, now: Duration) -> bool {
        now >= self.next_round && !(self.trunks.is_empty() && self.withdrawn.is_empty())
    }

    /// The trunks of this host that probe.
    pub fn trunks(&self) -> impl Iterator<Item = &Name> {
        self.trunks.keys()
    }

    /// Whether an [`Event::Frame`] on this trunk could help to locate a fault.
    pub fn is_in_doubt(&self, trunk: &Name) -> bool {
        self.trunks.get(trunk).is_some_and(Trunk::is_in_doubt)
    }

    /// The VLANs in which this trunk misses the probes of another.
    pub fn missing_vlans(&self, trunk: &Name) -> VlanSet {
        self.trunks.get(trunk).map(Trunk::missing_vlans).unwrap_or_default()
    }

    /// Returns, for each trunk that this host's trunks exchange probes with, whether it could take over their VLANs.
    pub fn covers(&self, gateway: &Gateway) -> BTreeMap<Name, Cover> {
        let mut covers = BTreeMap::new();
        for plan in self.trunks.values().map(Trunk::plan) {
            for peer in &plan.peers {
                covers.insert(peer.name.clone(), gateway.cover(&peer.host, &plan.gateway_bridge));
            }
        }
        covers
    }

    /// Returns what is known of the VLANs of each probing trunk.
    pub fn continuity(&self) -> BTreeMap<Name, Continuity> {
        self.trunks.iter().map(|(name, trunk)| (name.clone(), trunk.continuity())).collect()
    }

    /// Returns the problems to report to the operator, by trunk of this host.
    pub fn problems(&self) -> Vec<(&Name, Problem)> {
        let mut all = Vec::new();
        for (name, trunk) in &self.trunks {
            all.extend(trunk.problems().into_iter().map(|problem| (name, problem)));
        }
        all
    }

    fn configure(&mut self, host: Host<'_>) {
        let mut before = std::mem::take(&mut self.trunks);
        for plan in site::plans(host) {
            let name = plan.name.clone();
            let trunk = match before.remove(&name) {
                Some(trunk) => trunk.with_plan(plan),
                None => Trunk::new(plan),
            };
            self.trunks.insert(name, trunk);
        }
    }

    fn record_report(&mut self, report: Report) {
        let found = self.trunks.iter_mut().find(|(name, _)| NameHash::of(name) == report.to);
        if let Some((_, trunk)) = found {
            trunk.record_report(self.stamp, report);
        }
    }

    fn round(&mut self, now: Duration, readings: &Readings) -> Vec<Action> {
        self.next_round = now + readings.timing.probe_round();
        self.stamp.round += 1;
        let (mut actions, mut rerouted, mut local) = (Vec::new(), BTreeSet::new(), Vec::new());
        for (name, trunk) in &mut self.trunks {
            if trunk.end_round(now, readings) {
                rerouted.insert(trunk.plan().gateway_bridge.clone());
            }
            let probes = trunk.probes(now, self.stamp);
            actions.extend(probes.into_iter().map(|probe| Action::Probe(name.clone(), probe)));
            for (host, report) in trunk.reports(self.stamp) {
                if *host == self.host {
                    local.push(report);
                } else {
                    actions.push(Action::Report(host.clone(), report));
                }
            }
        }
        for report in local {
            self.record_report(report);
        }
        let withdrawn = self.trunks.iter().filter(|(_, trunk)| trunk.is_withdrawn());
        let withdrawn: BTreeSet<Name> = withdrawn.map(|(name, _)| name.clone()).collect();
        if withdrawn != self.withdrawn {
            self.withdrawn.clone_from(&withdrawn);
            actions.push(Action::Withdrawn(withdrawn));
        }
        actions.extend(rerouted.into_iter().map(Action::Announce));
        actions
    }
}

#[cfg(test)]
mod tests;
