//! One trunk of this host: its probes and reports, and whether the findings of its paths withdraw it.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::compile::NameHash;
use bridge_model::topology::VlanSet;
use bridge_model::types::Name;

use super::path::{Finding, Intake, Path};
use super::site::{Peer, Plan};
use super::vlans::{PER_ROUND, Sweep};
use super::{
    Continuity, Counters, Fault, Outcome, Probe, Problem, Readings, Report, Sighting, Stamp,
};
use crate::Timing;
use crate::gateway::Cover;

/// Maximum number of times that the hold-down doubles with repeated withdrawals.
const DOUBLINGS: u32 = 5;

#[derive(Debug)]
pub(super) struct Trunk {
    plan: Plan,
    /// One path per peer, in the order of `plan.peers`.
    paths: Vec<Path>,
    sweep: Sweep,
    counters: Option<Counters>,
    overrun_at: Option<Duration>,
    withdrawal: Option<Withdrawal>,
    /// When the trunk was last withdrawn, and how many times its hold-down was doubled then.
    record: Option<(Duration, u32)>,
}

#[derive(Debug)]
struct Withdrawal {
    fault: Fault,
    /// The peer trunk whose reports identified the fault.
    peer: Name,
    /// For how long probes must pass before the trunk is used again.
    hold_down: Duration,
    passing_since: Option<Duration>,
}

impl Trunk {
    pub(super) fn new(plan: Plan) -> Self {
        let empty = Self {
            plan: Plan { peers: Vec::new(), ..plan.clone() },
            paths: Vec::new(),
            sweep: Sweep::default(),
            counters: None,
            overrun_at: None,
            withdrawal: None,
            record: None,
        };
        empty.with_plan(plan)
    }

    /// Applies a new plan, keeping the state of the peers that remain.
    pub(super) fn with_plan(self, plan: Plan) -> Self {
        let names = self.plan.peers.into_iter().map(|peer| peer.name);
        let mut known: BTreeMap<Name, Path> = names.zip(self.paths).collect();
        let paths = plan.peers.iter().map(|peer| {
            let mut path = known.remove(&peer.name).unwrap_or_default();
            path.vlans.share(&peer.shared);
            path
        });
        let paths = paths.collect();
        Self { plan, paths, ..self }
    }

    pub(super) const fn plan(&self) -> &Plan {
        &self.plan
    }

    pub(super) const fn is_withdrawn(&self) -> bool {
        self.withdrawal.is_some()
    }

    pub(super) fn is_in_doubt(&self) -> bool {
        self.paths.iter().any(Path::is_in_doubt)
    }

    pub(super) fn missing_vlans(&self) -> VlanSet {
        self.paths.iter().flat_map(|path| path.vlans.missing.iter()).collect()
    }

    fn peers(&self) -> impl Iterator<Item = (&Peer, &Path)> {
        self.plan.peers.iter().zip(&self.paths)
    }

    fn position(&self, peer: NameHash) -> Option<usize> {
        self.plan.peers.iter().position(|one| NameHash::of(&one.name) == peer)
    }

    pub(super) fn record_report(&mut self, own: Stamp, report: Report) {
        if let Some(at) = self.position(report.from) {
            self.paths[at].record_report(own, report, self.plan.linked_count.div_ceil(PER_ROUND));
        }
    }

    pub(super) fn record_probe(&mut self, now: Duration, probe: &Probe) {
        let Some(sender) = self.position(probe.trunk) else { return };
        if !self.paths[sender].record_probe(probe) {
            return;
        }
        // On the paths to the other peers, count this probe as a flooded frame from an end host.
        for (_, path) in self.paths.iter_mut().enumerate().filter(|(at, _)| *at != sender) {
            path.record_frame(now, Sighting { vid: probe.vid, is_physical_flood: true });
        }
    }

    pub(super) fn record_frame(&mut self, now: Duration, sighting: Sighting) {
        for path in &mut self.paths {
            path.record_frame(now, sighting);
        }
    }

    /// Evaluates the round. Returns true if MACs must be announced: the switch may have missed announcements, or VLANs
    /// move between the trunks of this host.
    pub(super) fn end_round(&mut self, now: Duration, readings: &Readings) -> bool {
        let counters = readings.counters.get(&self.plan.name).copied().unwrap_or_default();
        let before = self.counters.replace(counters).unwrap_or(counters);
        if counters.overruns != before.overruns {
            self.overrun_at = Some(now);
        }
        let intake = Intake {
            has_data: counters.data != before.data,
            is_overrun: self.overrun_at.is_some_and(|at| now < at + Timing::PROBE_OVERRUN),
        };
        let mut is_repaired = false;
        for path in &mut self.paths {
            // Without a peer's reports, a transmit fault of the trunk may have gone unnoticed.
            let was_unproven = !matches!(path.finding(), Finding::Passing | Finding::There(_));
            path.end_round(now, &readings.timing, intake);
            is_repaired |= was_unproven && path.finding() == Finding::Passing;
        }
        let was_withdrawn = self.is_withdrawn();
        self.withdrawal = match self.withdrawal.take() {
            _ if self.plan.is_irreplaceable => None,
            Some(withdrawal) => self.review_withdrawal(now, readings, withdrawal),
            None => self.withdraw(now, readings),
        };
        is_repaired || was_withdrawn != self.is_withdrawn()
    }

    fn is_passing(&self) -> bool {
        self.paths.iter().any(|path| path.finding() == Finding::Passing)
    }

    /// Returns the peers whose reports show this trunk to be at fault; none if any peer still exchanges probes with it.
    fn fault_reports(&self) -> impl Iterator<Item = (&Peer, &Path, Fault)> {
        let is_passing = self.is_passing();
        self.peers().filter_map(move |(peer, path)| match path.finding() {
            Finding::Here(fault) if !is_passing => Some((peer, path, fault)),
            _ => None,
        })
    }

    fn withdraw(&mut self, now: Duration, readings: &Readings) -> Option<Withdrawal> {
        let (peer, _, fault) = self
            .fault_reports()
            .find(|(peer, path, _)| cover(readings, peer, path) != Cover::None)?;
        let peer = peer.name.clone();
        let recent = self.record.filter(|(at, _)| now < *at + Timing::PROBE_RECORD);
        let doublings = recent.map_or(0, |(_, doublings)| DOUBLINGS.min(doublings + 1));
        self.record = Some((now, doublings));
        let hold_down = readings.timing.probe_hold_down() * (1 << doublings);
        Some(Withdrawal { fault, peer, hold_down, passing_since: None })
    }

    /// Returns the withdrawal if the trunk must stay withdrawn. A withdrawal continues after the observations that
    /// caused it have expired. It ends once probes have passed for the hold-down time, or no peer could replace the
    /// trunk.
    fn review_withdrawal(
        &self,
        now: Duration,
        readings: &Readings,
        mut withdrawal: Withdrawal,
    ) -> Option<Withdrawal> {
        if let Some((peer, _, fault)) = self.fault_reports().next() {
            (withdrawal.peer, withdrawal.fault) = (peer.name.clone(), fault);
        }
        let since = self.is_passing().then(|| withdrawal.passing_since.unwrap_or(now));
        withdrawal.passing_since = since;
        let is_proven = since.is_some_and(|since| now >= since + withdrawal.hold_down);
        let is_replaced = self.peers().any(|(peer, path)| match path.finding() {
            Finding::Here(_) | Finding::Unclear(_) => cover(readings, peer, path) != Cover::None,
            Finding::Passing => cover(readings, peer, path) == Cover::Assigned,
            Finding::Unknown | Finding::There(_) | Finding::Split => false,
        });
        (is_replaced && !is_proven).then_some(withdrawal)
    }

    pub(super) fn probes(&mut self, now: Duration, stamp: Stamp) -> Vec<Probe> {
        let is_searching =
            self.paths.iter().any(|path| path.report().is_some() && !path.vlans.is_any_working());
        let mut vids = self.sweep.advance(now, &self.plan.vids, is_searching);
        vids.extend(self.paths.iter().flat_map(|path| path.vlans.pick(stamp.round)));
        let (trunk, lap) = (NameHash::of(&self.plan.name), self.sweep.lap);
        vids.iter().map(|vid| Probe { trunk, stamp, lap, vid }).collect()
    }

    /// Returns this round's reports, each with the host of its receiver.
    pub(super) fn reports(&self, stamp: Stamp) -> impl Iterator<Item = (&Name, Report)> {
        self.peers().map(move |(peer, path)| {
            let report = Report {
                from: NameHash::of(&self.plan.name),
                to: NameHash::of(&peer.name),
                stamp,
                echo: path.stamp,
                evidence: path.evidence(),
                is_withdrawn: self.is_withdrawn(),
                lacking: path.vlans.lacking_there.clone(),
            };
            (&peer.host, report)
        })
    }

    pub(super) fn continuity(&self) -> Continuity {
        let mut found = Continuity::default();
        for problem in self.problems() {
            match problem {
                Problem::Silent { .. } => found.silent.add(&self.plan.vids),
                Problem::Unclear { .. } | Problem::Split { .. } => {
                    found.doubtful.add(&self.plan.vids)
                }
                Problem::VlansLacking { vids } => found.missing.add(&vids),
                Problem::VlansLost { vids, .. } => found.doubtful.add(&vids),
            }
        }
        found.doubtful = found.doubtful.difference(&found.missing);
        for path in self.paths.iter().filter(|path| path.finding() == Finding::Passing) {
            found.passing.add(&path.vlans.shared.difference(&path.vlans.missing));
        }
        found.passing = found.passing.difference(&found.failing()).difference(&found.doubtful);
        found
    }

    pub(super) fn problems(&self) -> Vec<Problem> {
        if let Some(Withdrawal { fault, peer, hold_down, passing_since }) = &self.withdrawal {
            let outcome = passing_since.map_or(Outcome::Withdrawn, |_| Outcome::Held(*hold_down));
            return vec![Problem::Silent { fault: *fault, peer: peer.clone(), outcome }];
        }
        if let Some((peer, _, fault)) = self.fault_reports().next() {
            return vec![Problem::Silent {
                fault,
                peer: peer.name.clone(),
                outcome: Outcome::Kept,
            }];
        }
        let mut problems = self.vlan_problems();
        problems.extend(self.peers().filter_map(|(peer, path)| {
            let peer = peer.name.clone();
            // Skip a withdrawn peer: it raises its own status condition, even after the observations that caused the
            // withdrawal have expired.
            if path.report()?.is_withdrawn {
                return None;
            }
            match path.finding() {
                Finding::Unclear(direction) => Some(Problem::Unclear { peer, direction }),
                Finding::Split | Finding::Here(_) => Some(Problem::Split { peer }),
                Finding::Unknown | Finding::Passing | Finding::There(_) => None,
            }
        }));
        problems
    }

    fn vlan_problems(&self) -> Vec<Problem> {
        let passing = || self.peers().filter(|(_, path)| path.finding() == Finding::Passing);
        let reports = passing().filter_map(|(_, path)| path.report());
        let lacking: VlanSet = reports.flat_map(|report| report.lacking.iter()).collect();
        let mut problems = Vec::new();
        for (peer, path) in passing() {
            let vids =
                path.vlans.missing.difference(&path.vlans.lacking_there).difference(&lacking);
            if !vids.is_empty() {
                problems.push(Problem::VlansLost { peer: peer.name.clone(), vids });
            }
        }
        problems.extend((!lacking.is_empty()).then_some(Problem::VlansLacking { vids: lacking }));
        problems
    }
}

/// Whether a peer could take the VLANs of this trunk.
fn cover(readings: &Readings, peer: &Peer, path: &Path) -> Cover {
    let is_in_use = path.report().is_some_and(|report| !report.is_withdrawn);
    readings.covers.get(&peer.name).copied().filter(|_| is_in_use).unwrap_or(Cover::None)
}
