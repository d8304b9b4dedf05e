//! Compares the peers that this host reaches with those that the other gateways reach. The design is in
//! `docs/design/peers.md`.
//!
//! A peer that no gateway reaches is at fault itself. One that another gateway reaches shows a fault here, once the
//! difference has lasted longer than the two can differ in noticing a change.

mod layout;
mod report;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::Learned;
use bridge_model::reach::{Reach, Sign};
use bridge_model::topology::{Topology, VlanSet};
use bridge_model::types::Name;

use self::layout::{ByName, Segment, union};
pub use self::report::PeerReport;
use crate::host::trunk_hosts;
use crate::onsets::Onsets;
use crate::probing::BackOff;
use crate::timing::Timing;
use crate::vids::{self, Vids};

/// The inputs of one step.
#[derive(Clone, Copy, Debug)]
pub struct Sample<'a> {
    pub host: &'a Name,
    pub site: &'a Arc<Topology>,
    pub learned: &'a Arc<Learned>,
    pub is_controller_down: bool,
    /// The sign of each peer in the host's tables.
    pub signs: &'a BTreeMap<Name, Sign>,
    /// See [`PeerReport::lag`].
    pub lag: Duration,
    /// The VLANs that the host forwards.
    pub forwarded: &'a Vids,
    /// The fresh reports of the other gateways.
    pub reports: &'a BTreeMap<Name, Arc<PeerReport>>,
}

/// The comparison's findings, which verdicts and health read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// The peers that another gateway reaches and this host does not, each with that gateway.
    pub missed: BTreeMap<Name, Name>,
    /// Some peer other than a sibling is not known to be gone.
    pub has_far_peer: bool,
    /// The VLANs that lead to nothing.
    pub bare: Vids,
    /// The VLANs whose peers are all known to be gone.
    pub gone: Vids,
    /// The VLANs in which a sibling has a peer that this host lacks.
    pub lacking: Vids,
    /// The lacking VLANs that have no far peer left here.
    pub cut_off: Vids,
}

/// The moves of VLANs that the comparison asks of the [`Gateway`](crate::gateway::Gateway).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Moves {
    /// The siblings to which this host leaves all its VLANs.
    pub successors: BTreeSet<Name>,
    /// The single VLANs that this host offers to each sibling.
    pub offered: BTreeMap<Name, Vids>,
    /// The VLANs that each sibling has withdrawn.
    pub withdrawn: BTreeMap<Name, Vids>,
}

/// The result of one step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    pub findings: Findings,
    pub moves: Moves,
    /// `None` on a host without a trunk.
    pub report: Option<Arc<PeerReport>>,
}

/// State machine that compares one host with the gateways of its site.
#[derive(Debug, Default)]
pub struct Comparison {
    /// The inputs from which `segments` was computed.
    site: Arc<Topology>,
    learned: Arc<Learned>,
    segments: BTreeMap<Name, Segment>,
    /// The last report of each other gateway. A finding needs a fresh one to begin, and stands until one contradicts it.
    reports: BTreeMap<Name, Arc<PeerReport>>,
    /// Since when each peer that is not yet `missed` has been reached only by others.
    differing_since: BTreeMap<Name, Duration>,
    missed: BTreeMap<Name, Name>,
    /// The VLANs for which a sibling's controller has long named more VTEPs.
    outnumbered: Vids,
    outnumbered_onsets: Onsets,
    /// The VLANs that were cut off while this host forwarded them. They stay withdrawn until it has had a peer for
    /// `hold_down`.
    withdrawn: Vids,
    /// The last [`Moves::offered`].
    offered: BTreeMap<Name, Vids>,
    recoveries: Onsets,
    hold_down: Duration,
    back_off: BackOff,
}

impl Sample<'_> {
    /// A peer of the site that the tables lack is in no zone of this host.
    fn sign(&self, peer: &Name) -> Sign {
        self.signs.get(peer).copied().unwrap_or(Sign::NoRoute)
    }

    fn is_outdone(&self, peer: &Name, report: &PeerReport) -> bool {
        report.sign(self.site, peer).is_some_and(|other| self.sign(peer).is_outdone_by(other))
    }

    /// The VLANs that lead to one of `peers` which is not known to be gone.
    fn served(&self, peers: &ByName) -> VlanSet {
        union(peers.iter().filter(|(peer, _)| !self.sign(peer).is_lost()).map(|(_, vids)| vids))
    }
}

impl Comparison {
    /// Takes a step. Call it several times a second.
    pub fn follow(&mut self, now: Duration, sample: Sample<'_>) -> Outcome {
        let timing = Timing::of(sample.site.failover_timers());
        self.update_inputs(&sample);
        self.time_peers(now, timing, &sample);
        let fresh = self.with_fewer_vteps(sample.reports);
        let lasting = self.outnumbered_onsets.lasting(now, timing.report_hold(), fresh.clone());
        let standing = self.with_fewer_vteps(&self.reports);
        vids::keep(&mut self.outnumbered, &standing);
        vids::add(&mut self.outnumbered, &lasting);

        let served = self.by_segment(|_, segment| sample.served(&segment.far));
        let findings = self.findings(&sample, &served);
        let moves = self.moves(now, timing, &sample, (&served, &findings));
        let report = (!self.segments.is_empty()).then(|| {
            let mut behind = findings.gone.clone();
            vids::keep(&mut behind, &self.of_siblings(sample.reports, |_, _, _, served| served));
            vids::add(&mut behind, &fresh);
            Arc::new(self.report(&sample, &served, behind, &moves))
        });
        Outcome { findings, moves, report }
    }

    fn update_inputs(&mut self, sample: &Sample<'_>) {
        if !Arc::ptr_eq(&self.site, sample.site) || !Arc::ptr_eq(&self.learned, sample.learned) {
            (self.site, self.learned) = (Arc::clone(sample.site), Arc::clone(sample.learned));
            self.segments = Segment::all(sample.site, sample.learned, sample.host);
        }
        self.reports.extend(sample.reports.clone());
        let gateways = trunk_hosts(sample.site);
        self.reports.retain(|host, _| gateways.contains(host));
    }

    /// Updates `missed`.
    fn time_peers(&mut self, now: Duration, timing: Timing, sample: &Sample<'_>) {
        let far = self.segments.values().flat_map(|segment| segment.far.keys());
        let lost = sample.signs.keys().chain(far).filter(|peer| sample.sign(peer).is_lost());
        let (mut differing_since, mut missed) = (BTreeMap::new(), BTreeMap::new());
        for peer in lost {
            let was_missed = self.missed.contains_key(peer);
            let mut reports = if was_missed { &self.reports } else { sample.reports }.iter();
            let better = reports.find(|(host, it)| *host != peer && sample.is_outdone(peer, it));
            let Some((gateway, report)) = better else { continue };
            let since = self.differing_since.get(peer).copied().unwrap_or(now);
            let may_be_off = !sample.sign(peer).blames_host();
            let lag = if may_be_off { sample.lag.max(report.lag) } else { Duration::ZERO };
            if was_missed || now >= since + timing.report_hold() + lag {
                missed.insert(peer.clone(), gateway.clone());
            } else {
                differing_since.insert(peer.clone(), since);
            }
        }
        (self.differing_since, self.missed) = (differing_since, missed);
    }

    fn by_segment(&self, vids: impl Fn(&Name, &Segment) -> VlanSet) -> Vids {
        let all = self.segments.iter().map(|(name, segment)| (name.clone(), vids(name, segment)));
        all.filter(|(_, vids)| !vids.is_empty()).collect()
    }

    /// Unites `vids` over the siblings in `reports`. Its last argument is the carried VLANs that the sibling serves.
    fn of_siblings(
        &self,
        reports: &BTreeMap<Name, Arc<PeerReport>>,
        vids: impl Fn(&Name, &Segment, &PeerReport, VlanSet) -> VlanSet,
    ) -> Vids {
        self.by_segment(|name, segment| {
            let mut all = VlanSet::default();
            for report in segment.siblings.iter().filter_map(|host| reports.get(host)) {
                let served = report.served_on(name).intersection(&segment.carried);
                all.add(&vids(name, segment, report, served));
            }
            all
        })
    }

    /// The VLANs for which a sibling's controller names more VTEPs than this host's.
    fn with_fewer_vteps(&self, reports: &BTreeMap<Name, Arc<PeerReport>>) -> Vids {
        self.of_siblings(reports, |name, segment, report, _| {
            let mut all = VlanSet::default();
            for (count, vids) in report.served.get(name).into_iter().flatten() {
                all.add(&segment.with_fewer_learned(*count).intersection(vids));
            }
            all
        })
    }

    fn findings(&self, sample: &Sample<'_>, served: &Vids) -> Findings {
        let gone = self.by_segment(|_, segment| {
            let lost = |peers: &ByName| union(peers.values()).difference(&sample.served(peers));
            let mut gone = lost(&segment.far).union(&lost(&segment.near));
            if sample.is_controller_down {
                gone.add(&segment.bare);
            }
            gone
        });
        let mut lacking = self.of_siblings(&self.reports, |_, segment, report, served| {
            let missed = self.missed.keys().filter(|peer| sample.is_outdone(peer, report));
            union(missed.filter_map(|peer| segment.far.get(peer))).intersection(&served)
        });
        vids::add(&mut lacking, &self.outnumbered);
        let is_sibling = |peer| self.segments.values().any(|one| one.siblings.contains(peer));
        Findings {
            missed: self.missed.clone(),
            has_far_peer: sample.signs.iter().any(|(peer, it)| !it.is_lost() && !is_sibling(peer)),
            bare: self.by_segment(|_, segment| segment.bare.clone()),
            gone,
            cut_off: vids::without(&lacking, served),
            lacking,
        }
    }

    fn moves(
        &mut self,
        now: Duration,
        timing: Timing,
        sample: &Sample<'_>,
        (served, Findings { cut_off, gone, .. }): (&Vids, &Findings),
    ) -> Moves {
        let served_by = |host: &Name| {
            self.by_segment(|name, segment| {
                let report = self.reports.get(host).filter(|_| segment.siblings.contains(host));
                report.map_or_default(|report| report.served_on(name))
            })
        };
        let siblings: Vec<(Name, Vids)> =
            self.reports.keys().map(|host| (host.clone(), served_by(host))).collect();
        // The switch hashes a VLAN's unicast to every host of an MLAG, so no single VLAN can leave one of them.
        let is_mlag = |name: &Name| self.segments.get(name).is_some_and(|segment| segment.is_mlag);
        let moves_whole = served.is_empty() || cut_off.keys().any(is_mlag);
        let is_better = |theirs: &Vids| {
            vids::without(served, theirs).is_empty() && vids::without(cut_off, theirs) != *cut_off
        };
        let better = siblings.iter().filter(|(_, theirs)| moves_whole && is_better(theirs));
        let successors: BTreeSet<Name> = better.map(|(host, _)| host.clone()).collect();

        let mut leaving = if successors.is_empty() { cut_off.clone() } else { Vids::new() };
        self.hold_down(now, timing, (&leaving, gone), sample.forwarded);
        vids::add(&mut leaving, &self.withdrawn);
        // A VLAN that no gateway serves stays where it is.
        let stranded = siblings.iter().fold(gone.clone(), |left, (_, it)| vids::without(&left, it));
        let offers = siblings.into_iter().map(|(host, mut theirs)| {
            let mut kept = self.offered.get(&host).cloned().unwrap_or_default();
            vids::keep(&mut kept, &stranded);
            vids::add(&mut theirs, &kept);
            vids::keep(&mut theirs, &leaving);
            (host, theirs)
        });
        self.offered = offers.filter(|(_, vids)| !vids.is_empty()).collect();
        let withdrawals =
            sample.reports.iter().map(|(host, it)| (host.clone(), it.withdrawn.clone()));
        Moves {
            successors,
            offered: self.offered.clone(),
            withdrawn: withdrawals.filter(|(_, vids)| !vids.is_empty()).collect(),
        }
    }

    /// Damps the return of VLANs that have moved alone: unlike a whole gateway's, they come back.
    fn hold_down(
        &mut self,
        now: Duration,
        timing: Timing,
        (leaving, gone): (&Vids, &Vids),
        forwarded: &Vids,
    ) {
        let mut new = vids::without(leaving, &self.withdrawn);
        vids::keep(&mut new, forwarded);
        if !new.is_empty() {
            self.hold_down = self.back_off.begin(now, &timing).time();
            vids::add(&mut self.withdrawn, &new);
        }
        let repaired = vids::without(&vids::without(&self.withdrawn, leaving), gone);
        let returning = self.recoveries.lasting(now, self.hold_down, repaired);
        self.withdrawn = vids::without(&self.withdrawn, &returning);
    }

    fn report(
        &self,
        sample: &Sample<'_>,
        served: &Vids,
        behind: Vids,
        moves: &Moves,
    ) -> PeerReport {
        let is_implied = |peer: &Name, sign: Sign| {
            sign.reach() == Reach::Reached && sample.site.hosts.contains_key(peer)
        };
        let signs = sample.signs.iter().filter(|(peer, sign)| !is_implied(peer, **sign));
        let by_learned = |(name, served): (&Name, &VlanSet)| {
            let classes = self.segments.get(name).into_iter().flat_map(|it| &it.by_learned);
            let classes = classes.map(|(count, vids)| (*count, vids.intersection(served)));
            (name.clone(), classes.filter(|(_, vids)| !vids.is_empty()).collect())
        };
        let mut withdrawn = Vids::new();
        moves.offered.values().for_each(|offered| vids::add(&mut withdrawn, offered));
        PeerReport {
            signs: signs.map(|(peer, sign)| (peer.clone(), *sign)).collect(),
            lag: sample.lag,
            served: served.iter().map(by_learned).collect(),
            behind,
            withdrawn,
        }
    }
}
