//! Continuity checks: finds the trunks and VLANs that pass no frames although the link is up (redundancy rule 8).
//!
//! An *endpoint* is a trunk or, in mode `stp-transparent`, all trunks of a host. In every *round* it sends a [`Signal`]
//! through the physical network, and a [`Report`] to each other endpoint of its gateway bridge over the heartbeat path.
//! If the report arrives and the signal does not, the path is broken. The other traffic that the two receive shows which
//! end is at fault.
//!
//! The prober can only *withdraw* an endpoint of its own host, or some of its VLANs. Leases and claims move them, so
//! even a wrong finding cannot cause two forwarders.
//!
//! Silence is counted in rounds, not in time, so a stalled host causes no false verdict at either end.

mod company;
mod continuity;
mod endpoint;
mod finding;
mod format;
mod hold_down;
mod hosts;
mod path;
mod problem;
mod site;
mod sweep;
mod vlans;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::compile::NameHash;
use bridge_model::topology::VlanSet;
use bridge_model::types::{Name, VlanId};

use crate::claims;
use crate::host::{Faults, Host};
use crate::timing::Timing;
use crate::vids::Vids;

pub(crate) use self::hold_down::BackOff;
pub use continuity::Continuity;
use endpoint::Endpoint;
pub use format::{Evidence, Hearing, Probe, Report, Stamp, VlanReport};
pub use problem::{Direction, Fault, Outcome, Problem};
pub use site::is_checked;

/// The frames by which endpoints test the physical network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// The claims that gateways send into their trunks anyway.
    Claims,
    /// [`Probe`]s, with `trunkProbes`. They are more frequent, and name their trunk.
    Probes,
}

impl Signal {
    /// The time between two rounds.
    pub fn round(self, timing: &Timing) -> Duration {
        match self {
            Self::Claims => timing.claim_hold() / claims::ROUNDS.into(),
            Self::Probes => timing.probe_round(),
        }
    }
}

/// An input to the [`Prober`].
#[derive(Debug)]
pub enum Event<'a> {
    /// The site or a link has changed.
    Configured(Host<'a>),
    /// An authentic probe has arrived on this trunk, in the VLAN in which it was sent.
    Probe(&'a Name, Probe),
    /// A [current](claims::Claims::is_current) claim has arrived on this trunk, in this VLAN.
    Claim(&'a Name, VlanId, &'a claims::Claim),
    /// A BPDU has arrived on this trunk.
    Bpdu(&'a Name),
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
    pub origin: Origin,
}

/// Where a frame on a trunk has come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    Unknown,
    /// An end host of the physical network, because no other trunk forwards the VLAN.
    Physical,
    /// A broadcast or multicast from an end host of the physical network, which the other trunks must have received too.
    PhysicalFlood,
    /// An end host of the overlay, so the trunk of the VLAN's forwarder has sent it.
    Overlay,
}

/// The inputs that the caller collects for a round.
#[derive(Debug, Default)]
pub struct Readings {
    /// The timers of the site.
    pub timing: Timing,
    /// The counters of each trunk of this host.
    pub counters: BTreeMap<Name, Counters>,
    /// The state of each peer, by its trunk.
    pub peers: BTreeMap<Name, PeerState>,
}

/// What the gateway knows of the host of a peer.
#[derive(Clone, Debug, Default)]
pub struct PeerState {
    pub cover: Cover,
    /// The VLANs that the host forwards.
    pub forwarded: VlanSet,
}

/// Whether a host could forward on a segment in place of a trunk of this one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Cover {
    /// The host cannot take over.
    #[default]
    None,
    /// The host can take over after a new assignment.
    Possible,
    /// The host can take over without a new assignment: it is DF or backup on the segment, the site has no arbiters, or
    /// it is this host.
    Assigned,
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
    /// Compile tables with these withdrawals.
    Withdrawn(Withdrawn),
    /// [Tell the gateway](crate::gateway::Event::TrunkFaults) of these faults.
    Faults(Faults),
    /// Notify the gateway that these VLANs are [rerouted](crate::gateway::Event::Rerouted).
    Announce(Vids),
}

/// The withdrawals of this host, for its [view](bridge_model::compile::HostView).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Withdrawn {
    pub trunks: BTreeSet<Name>,
    /// Single VLANs, by trunk.
    pub vids: BTreeMap<Name, VlanSet>,
}

/// The rounds of the endpoints with one kind of signal.
#[derive(Clone, Copy, Debug)]
struct Rounds {
    stamp: Stamp,
    next: Duration,
}

/// State machine that checks this host's trunks and withdraws what passes no traffic.
#[derive(Debug)]
pub struct Prober {
    host: Name,
    /// Indexed by [`Signal`].
    rounds: [Rounds; 2],
    endpoints: Vec<Endpoint>,
    /// For each endpoint without carrier, the peers that it had heard.
    heard: BTreeMap<Name, BTreeSet<Name>>,
    joined: BTreeSet<Name>,
    /// The withdrawals and faults that were last reported to the caller.
    withdrawn: Withdrawn,
    faults: Faults,
}

impl Prober {
    /// Creates the prober of `host`. `run` must differ from start to start.
    pub fn new(host: Name, run: u64) -> Self {
        // The two counts of rounds differ, so a change of signal must look like a restart.
        let rounds =
            [!run, run].map(|run| Rounds { stamp: Stamp { run, round: 0 }, next: Duration::ZERO });
        Self {
            host,
            rounds,
            endpoints: Vec::new(),
            heard: BTreeMap::new(),
            joined: BTreeSet::new(),
            withdrawn: Withdrawn::default(),
            faults: Faults::new(),
        }
    }

    /// Handles an event. Only a round returns actions.
    pub fn handle(&mut self, now: Duration, event: Event<'_>) -> Vec<Action> {
        match event {
            Event::Configured(host) => self.configure(host),
            Event::Probe(trunk, probe) => self.on(trunk, |one| one.record_probe(&probe)),
            Event::Claim(trunk, vid, claim) => self.on(trunk, |one| {
                if claim.was_sent_in(&one.plan.gateway_bridge, vid) {
                    one.record_claim(&claim.host, vid);
                }
            }),
            Event::Bpdu(trunk) => self.on(trunk, |one| one.record_bpdu(now)),
            Event::Report(report) => self.record_report(report),
            Event::Frame(trunk, sighting) => self.on(trunk, |one| one.record_frame(now, sighting)),
            Event::Round(readings) => return self.round(now, readings),
        }
        Vec::new()
    }

    /// Exempts the gateway bridges whose pseudowire passes data, from the next [`Event::Configured`] on. Their trunks
    /// are the ends of one cable, so the tree lets no signal pass between them.
    pub fn set_joined(&mut self, gateways: BTreeSet<Name>) {
        self.joined = gateways;
    }

    /// Whether [`Event::Round`] is due.
    pub fn is_due(&self, now: Duration) -> bool {
        if self.endpoints.is_empty() {
            return self.withdrawn != Withdrawn::default() || !self.faults.is_empty();
        }
        self.endpoints.iter().any(|one| now >= self.rounds[one.plan.signal as usize].next)
    }

    /// The trunks of this host that are checked.
    pub fn trunks(&self) -> impl Iterator<Item = &Name> {
        self.endpoints.iter().flat_map(Endpoint::trunks)
    }

    /// Whether an [`Event::Frame`] on this trunk could help to locate a fault.
    pub fn is_in_doubt(&self, trunk: &Name) -> bool {
        self.position(trunk).is_some_and(|at| self.endpoints[at].is_in_doubt())
    }

    /// The VLANs in which an [`Event::Frame`] on some trunk could show which switch port lacks them.
    pub fn doubted_vlans(&self) -> VlanSet {
        self.endpoints.iter().fold(VlanSet::default(), |all, one| all.union(&one.doubted_vlans()))
    }

    /// The VLANs of this trunk in which any frame is evidence.
    pub fn suspect_vlans(&self, trunk: &Name) -> VlanSet {
        self.position(trunk).map_or_default(|at| self.endpoints[at].suspect_vlans())
    }

    /// The peers of all endpoints, each with its host and gateway bridge.
    pub(crate) fn peers(&self) -> impl Iterator<Item = (&Name, &Name, &Name)> {
        self.endpoints.iter().flat_map(|Endpoint { plan, .. }| {
            plan.peers.iter().map(|peer| (&peer.name, &peer.host, &plan.gateway_bridge))
        })
    }

    /// Returns what is known of the VLANs of each checked trunk.
    pub fn continuity(&self) -> BTreeMap<Name, Continuity> {
        let mut all = BTreeMap::new();
        for endpoint in &self.endpoints {
            let trunks = endpoint.plan.trunks.iter();
            all.extend(trunks.map(|(name, vids)| (name.clone(), endpoint.continuity(vids))));
        }
        all
    }

    /// Returns the problems to report to the operator, each with its endpoint's first trunk that has carrier.
    pub fn problems(&self) -> Vec<(&Name, Problem)> {
        let mut all = Vec::new();
        for endpoint in &self.endpoints {
            let problems = endpoint.problems().into_iter();
            all.extend(problems.filter_map(|problem| Some((endpoint.trunks().next()?, problem))));
        }
        all
    }

    fn position(&self, trunk: &Name) -> Option<usize> {
        self.endpoints.iter().position(|one| one.trunks().any(|name| name == trunk))
    }

    fn on(&mut self, trunk: &Name, record: impl FnOnce(&mut Endpoint)) {
        if let Some(at) = self.position(trunk) {
            record(&mut self.endpoints[at]);
        }
    }

    fn configure(&mut self, host: Host<'_>) {
        let mut before = std::mem::take(&mut self.endpoints);
        for plan in
            site::plans(host).into_iter().filter(|one| !self.joined.contains(&one.gateway_bridge))
        {
            self.endpoints.push(match before.iter().position(|one| one.plan.name == plan.name) {
                Some(at) => before.swap_remove(at).with_plan(plan),
                None => Endpoint::new(self.heard.remove(&plan.name).unwrap_or_default(), plan),
            });
        }
        self.heard.extend(before.into_iter().map(|gone| (gone.plan.name, gone.heard)));
        self.heard.retain(|trunk, _| host.topology.trunks.contains_key(trunk));
    }

    fn record_report(&mut self, report: Report) {
        let found = self.endpoints.iter_mut().find(|one| NameHash::of(&one.plan.name) == report.to);
        if let Some(endpoint) = found {
            endpoint.record_report(self.rounds[report.signal as usize].stamp, report);
        }
    }

    fn round(&mut self, now: Duration, readings: &Readings) -> Vec<Action> {
        let stamps = [Signal::Claims, Signal::Probes].map(|signal| {
            let rounds = Some(&mut self.rounds[signal as usize]).filter(|one| now >= one.next)?;
            rounds.next = now + signal.round(&readings.timing);
            rounds.stamp.round += 1;
            Some(rounds.stamp)
        });
        let (mut actions, mut repaired, mut local) = (Vec::new(), Vids::new(), Vec::new());
        for endpoint in &mut self.endpoints {
            let Some(stamp) = stamps[endpoint.plan.signal as usize] else { continue };
            let vids = endpoint.end_round(now, readings);
            if !vids.is_empty() {
                repaired.entry(endpoint.plan.gateway_bridge.clone()).or_default().add(&vids);
            }
            let probes = endpoint.probes(now, stamp).into_iter();
            actions.extend(probes.map(|(trunk, probe)| Action::Probe(trunk, probe)));
            for (host, report) in endpoint.reports(stamp) {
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
        let (faults, withdrawn) = (
            hosts::faults(now, &readings.timing, &self.host, self.endpoints.iter()),
            self.withdrawals(),
        );
        actions.extend((faults != self.faults).then(|| Action::Faults(faults.clone())));
        actions.extend((withdrawn != self.withdrawn).then(|| Action::Withdrawn(withdrawn.clone())));
        actions.extend((!repaired.is_empty()).then_some(Action::Announce(repaired)));
        (self.faults, self.withdrawn) = (faults, withdrawn);
        actions
    }

    fn withdrawals(&self) -> Withdrawn {
        let mut withdrawn = Withdrawn::default();
        for endpoint in &self.endpoints {
            let vids = endpoint.withdrawn_vids();
            for trunk in &endpoint.plan.all_trunks {
                withdrawn.trunks.extend(endpoint.is_withdrawn().then(|| trunk.clone()));
                withdrawn.vids.extend((!vids.is_empty()).then(|| (trunk.clone(), vids.clone())));
            }
        }
        withdrawn
    }
}

#[cfg(test)]
mod tests;
