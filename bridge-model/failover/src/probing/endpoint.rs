//! One endpoint of this host: its probes and reports, and what the findings of its paths withdraw.

mod diagnosis;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::compile::NameHash;
use bridge_model::topology::VlanSet;
use bridge_model::types::{Name, VlanId};

use super::company::Company;
use super::finding::{Damping, Finding};
use super::hold_down::{BackOff, HoldDown};
use super::path::{Intake, Path};
use super::site::Plan;
use super::sweep::{self, Sweep};
use super::{Counters, Cover, Fault, Probe, Readings, Report, Sighting, Signal, Stamp};
use crate::timing::Timing;

#[derive(Debug)]
pub(super) struct Endpoint {
    pub(super) plan: Plan,
    pub(super) paths: Vec<Path>,
    /// The peers whose claims have arrived, also before a loss of carrier.
    pub(super) heard: BTreeSet<Name>,
    sweep: Sweep,
    counters: BTreeMap<Name, Counters>,
    overrun_at: Option<Duration>,
    bpdu_at: Option<Duration>,
    /// Data or a signal has arrived since the endpoint got carrier.
    has_received: bool,
    withdrawal: Option<Withdrawal>,
    /// The last fault that was found here, until something speaks against it. It outlasts the peer that showed it.
    unrefuted: Option<Fault>,
    /// The VLANs that are withdrawn because the switch port lacks them.
    lacking: BTreeMap<VlanId, HoldDown>,
    back_off: BackOff,
    damping: Damping,
}

/// The withdrawal of an endpoint whose switch port passes nothing.
#[derive(Clone, Debug)]
struct Withdrawal {
    fault: Fault,
    /// The peer whose reports identified the fault.
    peer: Name,
    hold_down: HoldDown,
}

impl Endpoint {
    pub(super) fn new(heard: BTreeSet<Name>, plan: Plan) -> Self {
        Self {
            paths: plan.peers.iter().map(Path::new).collect(),
            bpdu_at: plan.expects_bpdus.then_some(Duration::ZERO),
            plan,
            heard,
            sweep: Sweep::default(),
            counters: BTreeMap::new(),
            overrun_at: None,
            has_received: false,
            withdrawal: None,
            unrefuted: None,
            lacking: BTreeMap::new(),
            back_off: BackOff::default(),
            damping: Damping::default(),
        }
    }

    /// Applies a new plan, keeping the state of the peers that remain.
    pub(super) fn with_plan(mut self, plan: Plan) -> Self {
        let mut known: BTreeMap<Name, Path> =
            self.paths.into_iter().map(|path| (path.peer.name.clone(), path)).collect();
        let paths = plan.peers.iter().map(|peer| {
            known.remove(&peer.name).map_or_else(|| Path::new(peer), |path| path.with_peer(peer))
        });
        self.heard.retain(|name| plan.peers.iter().any(|peer| peer.name == *name));
        self.lacking.retain(|vid, _| plan.vids.contains(*vid));
        Self { paths: paths.collect(), plan, ..self }
    }

    pub(super) fn trunks(&self) -> impl Iterator<Item = &Name> {
        self.plan.trunks.iter().map(|(name, _)| name)
    }

    /// Whether the endpoint is withdrawn as a whole.
    pub(super) const fn is_withdrawn(&self) -> bool {
        self.withdrawal.is_some() && !self.plan.is_irreplaceable
    }

    /// The VLANs that are withdrawn one by one.
    pub(super) fn withdrawn_vids(&self) -> VlanSet {
        if self.withdrawal.is_some() && self.plan.is_irreplaceable {
            return self.plan.vids.clone();
        }
        self.lacking.keys().copied().collect()
    }

    pub(super) fn is_in_doubt(&self) -> bool {
        !self.lacking.is_empty() || self.paths.iter().any(Path::is_in_doubt)
    }

    pub(super) fn suspect_vlans(&self) -> VlanSet {
        let suspect = self.paths.iter().flat_map(|path| path.suspect_vlans().iter());
        suspect.chain(self.lacking.keys().copied()).collect()
    }

    pub(super) fn doubted_vlans(&self) -> VlanSet {
        let reports = self.paths.iter().filter_map(Path::report);
        reports.fold(self.suspect_vlans(), |all, there| all.union(&there.vlans.unheard))
    }

    fn position(&self, peer: NameHash) -> Option<usize> {
        self.paths.iter().position(|path| NameHash::of(&path.peer.name) == peer)
    }

    pub(super) fn record_report(&mut self, own: Stamp, report: Report) {
        // The signals differ while one host lacks a change of the site.
        if let Some(at) = self.position(report.from).filter(|_| report.signal == self.plan.signal) {
            let expects_claims =
                self.plan.has_tree || self.heard.contains(&self.paths[at].peer.name);
            self.paths[at].record_report(own, report, expects_claims);
        }
    }

    pub(super) fn record_probe(&mut self, probe: &Probe) {
        if let Some(sender) = self.position(probe.trunk) {
            self.has_received |= self.paths[sender].record_probe(probe);
        }
    }

    pub(super) fn record_claim(&mut self, host: &Name, vid: VlanId) {
        if let Some(sender) = self.paths.iter().position(|path| path.peer.host == *host)
            && self.plan.signal == Signal::Claims
        {
            self.paths[sender].record_claim(vid);
            self.heard.insert(self.paths[sender].peer.name.clone());
            self.has_received = true;
        }
    }

    pub(super) fn record_frame(&mut self, now: Duration, sighting: Sighting) {
        self.paths.iter_mut().for_each(|path| path.record_frame(now, sighting));
        // Without a peer, nothing else could show the repair.
        if !self.is_passing() {
            self.lacking.remove(&sighting.vid);
        }
    }

    pub(super) const fn record_bpdu(&mut self, now: Duration) {
        self.bpdu_at = Some(now);
    }

    fn intake(&mut self, now: Duration, readings: &Readings) -> Intake {
        let mut has_data = false;
        for (trunk, _) in &self.plan.trunks {
            let counters = readings.counters.get(trunk).copied().unwrap_or_default();
            let before = self.counters.insert(trunk.clone(), counters).unwrap_or(counters);
            has_data |= counters.data > before.data;
            if counters.overruns != before.overruns {
                self.overrun_at = Some(now);
            }
        }
        self.has_received |= has_data;
        let bpdu_lifetime = readings.timing.probe_evidence() / 2;
        Intake {
            has_data,
            is_overrun: self.overrun_at.is_some_and(|at| now < at + Timing::PROBE_EXCUSE),
            has_lost_bpdus: self.plan.has_tree
                && self.bpdu_at.is_some_and(|at| now >= at + bpdu_lifetime),
            is_excused: self.overrun_at.is_some() || self.plan.has_tree,
        }
    }

    /// Evaluates the round. Returns the VLANs in which the switch may have missed this endpoint's announcements.
    pub(super) fn end_round(&mut self, now: Duration, readings: &Readings) -> VlanSet {
        let (intake, mut repaired) = (self.intake(now, readings), VlanSet::default());
        let withdrawn = self.withdrawn_vids();
        for at in 0..self.paths.len() {
            let company = Company::of(&self.paths, at, readings);
            let facts = (intake, company.without(self.withdrawal.is_some(), &withdrawn));
            repaired.add(&self.paths[at].end_round(now, readings, facts, &mut self.damping));
        }
        self.withdrawal = match self.withdrawal.clone() {
            Some(withdrawal) => self.review_withdrawal(now, readings, withdrawal),
            None => self.withdraw(now, readings),
        };
        let has_finding = self.paths.iter().any(|path| path.finding() != Finding::Unknown);
        let is_refuted = |fault| has_finding || intake.has_data && fault != Fault::Mute;
        let found = self.faults().next().map(|(_, fault)| fault).filter(|_| !self.plan.has_tree);
        self.unrefuted = found.or_else(|| self.unrefuted.filter(|fault| !is_refuted(*fault)));
        self.review_vlans(now, &readings.timing);
        repaired
    }

    /// Whether a finding is against the endpoint, or was and the path is still broken.
    fn is_accused(&self) -> bool {
        self.paths.iter().any(|path| match path.finding() {
            Finding::Here(_) => true,
            Finding::Unclear(_) => self.withdrawal.is_some(),
            _ => false,
        })
    }

    /// Whether the endpoint exchanges signals with a peer that is not cut off along with it.
    fn is_passing(&self) -> bool {
        let is_accused = self.is_accused();
        let mut passing = self.paths.iter().filter(|path| path.finding() == Finding::Passing);
        passing.any(|path| !(is_accused && path.is_peer_accused()))
    }

    /// Returns the union of `vids` over all paths.
    fn on_any_path(&self, vids: impl Fn(&Path) -> VlanSet) -> VlanSet {
        self.paths.iter().fold(VlanSet::default(), |all, path| all.union(&vids(path)))
    }

    /// Returns the paths that show this endpoint to be at fault; none while it [is passing](Self::is_passing).
    fn faults(&self) -> impl Iterator<Item = (&Path, Fault)> {
        let is_passing = self.is_passing();
        self.paths.iter().filter_map(move |path| match path.finding() {
            Finding::Here(fault) if !is_passing => Some((path, fault)),
            _ => None,
        })
    }

    fn withdraw(&mut self, now: Duration, readings: &Readings) -> Option<Withdrawal> {
        let (path, fault) = self.faults().find(|(path, _)| cover(readings, path) != Cover::None)?;
        let peer = path.peer.name.clone();
        Some(Withdrawal { fault, peer, hold_down: self.back_off.begin(now, &readings.timing) })
    }

    /// Returns the withdrawal if it continues. It outlasts the observations that caused it, and ends with the hold-down
    /// or when no peer could replace the endpoint.
    fn review_withdrawal(
        &self,
        now: Duration,
        readings: &Readings,
        mut withdrawal: Withdrawal,
    ) -> Option<Withdrawal> {
        if let Some((path, fault)) = self.faults().next() {
            (withdrawal.peer, withdrawal.fault) = (path.peer.name.clone(), fault);
        }
        let is_over = withdrawal.hold_down.advance(now, self.is_passing());
        let is_replaced = self.paths.iter().any(|path| match path.finding() {
            Finding::Here(_) | Finding::Unclear(_) => cover(readings, path) != Cover::None,
            Finding::Passing => cover(readings, path) == Cover::Assigned,
            Finding::Unknown | Finding::There(_) | Finding::Split | Finding::Throttled => false,
        });
        (is_replaced && !is_over).then_some(withdrawal)
    }

    /// Withdraws the VLANs that the switch port lacks, until their hold-down is over or the evidence turns. This needs
    /// no cover, because a host goes on forwarding a withdrawn VLAN until a sibling requests it.
    fn review_vlans(&mut self, now: Duration, timing: &Timing) {
        let accused = self.on_any_path(Path::lacking_here);
        let passing = self.on_any_path(|path| {
            let passing = path.passing();
            if path.is_peer_accused() { passing.difference(&accused) } else { passing }
        });
        let abandoned = self.on_any_path(Path::withdrawn).difference(&self.on_any_path(Path::kept));
        // Peers behind one cut withdraw only together, so the VLAN returns only once all of them are blamed.
        let turned =
            self.on_any_path(Path::lacking_there).difference(&self.on_any_path(Path::unexplained));
        let cleared = turned.union(&abandoned);
        let mut lacking = accused.difference(&passing);
        self.lacking.retain(|&vid, hold_down| {
            let is_over = hold_down.advance(now, passing.contains(vid));
            lacking.contains(vid) || !(is_over || cleared.contains(vid))
        });
        lacking.retain(|vid| !self.lacking.contains_key(&vid));
        // A VLAN of a withdrawn endpoint is not in use, so its loss is no further failure that deserves a back-off.
        if !lacking.is_empty() && self.withdrawal.is_none() {
            let hold_down = self.back_off.begin(now, timing);
            self.lacking.extend(lacking.iter().map(|vid| (vid, hold_down)));
        }
    }

    /// Returns this round's probes, each with the trunk that sends it.
    pub(super) fn probes(&mut self, now: Duration, stamp: Stamp) -> Vec<(Name, Probe)> {
        if self.plan.signal == Signal::Claims {
            return Vec::new();
        }
        let is_searching =
            self.paths.iter().any(|path| path.report().is_some() && path.vlans.heard().is_empty());
        let mut vids = self.sweep.advance(now, &self.plan.vids, is_searching);
        for path in &self.paths {
            let heard = path.vlans.heard();
            vids.extend(sweep::pick(
                if heard.is_empty() { &path.peer.shared } else { &heard },
                stamp.round,
            ));
        }
        let (trunk, lap) = (NameHash::of(&self.plan.name), self.sweep.lap);
        let mut probes = Vec::new();
        for (name, carried) in &self.plan.trunks {
            let vids = vids.iter().filter(|vid| carried.contains(*vid));
            probes.extend(vids.map(|vid| (name.clone(), Probe { trunk, stamp, lap, vid })));
        }
        // A rate limit passes the head of a burst. If that were always the same VLANs, the others would seem missing.
        let head = sweep::position(stamp.round, probes.len());
        probes.rotate_left(head);
        probes
    }

    /// Returns this round's reports, each with the host of its receiver.
    pub(super) fn reports(&self, stamp: Stamp) -> impl Iterator<Item = (&Name, Report)> {
        let is_accused = self.is_accused() || !self.on_any_path(Path::lacking_here).is_empty();
        self.paths.iter().map(move |path| {
            let report = Report {
                from: NameHash::of(&self.plan.name),
                to: NameHash::of(&path.peer.name),
                stamp,
                echo: path.stamp,
                signal: self.plan.signal,
                evidence: path.evidence(),
                is_withdrawn: self.withdrawal.is_some(),
                is_accused,
                reads_both_bitmaps: true,
                vlans: path.vlan_report(self.withdrawn_vids()),
            };
            (&path.peer.host, report)
        })
    }
}

/// Whether the peer of `path` could take the VLANs of this endpoint.
fn cover(readings: &Readings, path: &Path) -> Cover {
    let is_in_use = path.report().is_some_and(|report| !report.is_withdrawn);
    readings.peers.get(&path.peer.name).filter(|_| is_in_use).map_or_default(|peer| peer.cover)
}
