//! The path through the physical network between an endpoint and one peer, and which end is at fault when it breaks.

use std::time::Duration;

use bridge_model::topology::VlanSet;
use bridge_model::types::VlanId;

use super::site::Peer;
use super::sweep::PER_ROUND;
use super::vlans::Vlans;
use super::{
    Direction, Evidence, Fault, Hearing, Probe, Report, Sighting, Signal, Stamp, VlanReport,
};
use crate::{Timing, claims};

/// Number of reports without a probe after which other received frames count as proof that this trunk can receive. One
/// is not enough, because the first report may have overtaken its probe.
const DOUBTFUL: u32 = 2;
/// Number of reports without a probe after which the peer counts as not heard.
const BROKEN: u32 = 4;
/// Number of consecutive reports that must support a finding, so that the observations of both trunks cover the same
/// period.
const CONFIRMED: u32 = 3;
/// Number of rounds after which a report or a probe is stale.
const STALE: u64 = 8;

/// The diagnosis of a probe path, combined from the observations of both trunks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Finding {
    /// The peer does not report.
    #[default]
    Unknown,
    Passing,
    /// This trunk is at fault.
    Here(Fault),
    /// The peer's trunk is at fault.
    There(Fault),
    /// Probes are lost, and too little else arrives to tell why.
    Unclear(Direction),
    /// Probes are lost both ways, and both trunks receive other frames.
    Split,
}

impl Finding {
    /// Combines the observations of both trunks into a finding; `None` while either is unsure. The peer reaches the
    /// same finding with the two ends swapped.
    fn of(here: Evidence, there: Evidence) -> Option<Self> {
        Some(match (here.hearing, there.hearing) {
            (Hearing::Unsure, _) | (_, Hearing::Unsure) => return None,
            (Hearing::Yes, Hearing::Yes) => Self::Passing,
            (Hearing::Yes, Hearing::No) if there.receives => Self::Here(Fault::Mute),
            (Hearing::Yes, Hearing::No) if here.sees_floods || there.has_lost_bpdus => {
                Self::There(Fault::Deaf)
            }
            (Hearing::Yes, Hearing::No) => Self::Unclear(Direction::Outward),
            (Hearing::No, Hearing::Yes) if here.receives => Self::There(Fault::Mute),
            (Hearing::No, Hearing::Yes) if there.sees_floods || here.has_lost_bpdus => {
                Self::Here(Fault::Deaf)
            }
            (Hearing::No, Hearing::Yes) => Self::Unclear(Direction::Inward),
            (Hearing::No, Hearing::No) => match (here.receives, there.receives) {
                (false, true) => Self::Here(Fault::Dead),
                (true, false) => Self::There(Fault::Dead),
                (false, false) => Self::Unclear(Direction::Both),
                (true, true) => Self::Split,
            },
        })
    }
}

/// A summary of a trunk's counters for the round that is ending.
#[derive(Clone, Copy, Debug)]
pub(super) struct Intake {
    pub(super) has_data: bool,
    /// This host may itself have dropped probes.
    pub(super) is_overrun: bool,
    pub(super) has_lost_bpdus: bool,
}

#[derive(Debug)]
pub(super) struct Path {
    pub(super) peer: Peer,
    pub(super) vlans: Vlans,
    /// The stamp of the peer's newest report.
    pub(super) stamp: Stamp,
    /// The VLANs in which this end's frames may have been lost since signals last passed in them.
    interrupted: VlanSet,
    /// The probing state of the path; discarded when the peer stops sending reports.
    session: Option<Session>,
}

#[derive(Debug)]
struct Session {
    report: Report,
    /// The number of rounds since `report` arrived.
    report_age: u64,
    has_signal: bool,
    /// Reports since the last probe; `None` before the first probe and the first loss.
    missed: Option<u32>,
    /// Number of further reports that may arrive without a probe and not count as losses, while the peer searches for a
    /// working VLAN.
    grace: usize,
    /// When this trunk last received any frame while the peer's probes were not arriving.
    received_at: Option<Duration>,
    /// When this trunk last received a flooded frame while its own probes were not reaching the peer.
    flooded_at: Option<Duration>,
    /// A time until which signals passed both ways.
    passed_at: Option<Duration>,
    evidence: Evidence,
    candidate: Option<Finding>,
    support: u32,
    finding: Finding,
}

impl Path {
    pub(super) fn new(peer: &Peer) -> Self {
        let mut vlans = Vlans::default();
        vlans.share(&peer.shared);
        let (stamp, interrupted) = Default::default();
        Self { peer: peer.clone(), vlans, stamp, interrupted, session: None }
    }

    pub(super) fn with_peer(mut self, peer: &Peer) -> Self {
        if self.peer != *peer {
            self.peer = peer.clone();
            self.vlans.share(&peer.shared);
        }
        self
    }

    pub(super) fn finding(&self) -> Finding {
        self.session.as_ref().map(|session| session.finding).unwrap_or_default()
    }

    pub(super) fn report(&self) -> Option<&Report> {
        self.session.as_ref().map(|session| &session.report)
    }

    pub(super) fn evidence(&self) -> Evidence {
        self.session.as_ref().map_or(NO_EVIDENCE, |session| session.evidence)
    }

    /// Whether the peer reports, and there is no finding yet.
    pub(super) fn is_starting(&self) -> bool {
        self.session.is_some() && self.finding() == Finding::Unknown
    }

    /// Whether individual data frames could help to locate a fault.
    pub(super) fn is_in_doubt(&self) -> bool {
        self.report().is_some_and(|there| {
            there.evidence.hearing == Hearing::No
                || !there.vlans.unheard.is_empty()
                || !self.vlans.suspect().is_empty()
        })
    }

    /// For how long the path has been broken, if it has worked before.
    pub(super) fn silence(&self, now: Duration) -> Option<Duration> {
        let session = self.session.as_ref().filter(|one| one.hearings().contains(&Hearing::No))?;
        Some(now.saturating_sub(session.passed_at?))
    }

    /// Applies `select` to the peer's word on single VLANs, which counts only while the path as a whole works.
    fn vlans_where(&self, select: impl FnOnce(&VlanReport) -> VlanSet) -> VlanSet {
        let report = self.report().filter(|_| self.finding() == Finding::Passing);
        report.map(|report| select(&report.vlans)).unwrap_or_default()
    }

    /// The VLANs in which signals pass both ways.
    pub(super) fn passing(&self) -> VlanSet {
        self.vlans_where(|there| {
            self.vlans.heard().difference(&there.lost()).difference(&there.withdrawn)
        })
    }

    pub(super) fn lacking_here(&self) -> VlanSet {
        self.vlans_where(|there| self.vlans.lacking_here(there))
    }

    /// The VLANs whose loss is not, or not only, this end's fault.
    pub(super) fn cleared(&self) -> VlanSet {
        self.vlans_where(|there| self.vlans.receiving().union(&there.withdrawn))
    }

    /// The VLANs in which signals are lost, and the peer's switch port is not shown to be the cause.
    pub(super) fn unexplained(&self) -> VlanSet {
        self.vlans_where(|there| {
            let explained =
                self.vlans.lacking_there(there).difference(&there.lacking).union(&there.withdrawn);
            self.vlans
                .unheard()
                .union(&there.unheard)
                .intersection(&self.peer.shared)
                .difference(&explained)
        })
    }

    /// Returns this end's word on single VLANs, as far as the peer can read it.
    pub(super) fn vlan_report(&self, withdrawn: VlanSet) -> VlanReport {
        let Some(there) = self.report() else { return VlanReport::default() };
        let lacking = self.vlans.lacking_there(&there.vlans).difference(&withdrawn);
        if !there.reads_both_bitmaps {
            return VlanReport { lacking, ..VlanReport::default() };
        }
        let unheard = self.vlans.unheard().difference(&lacking).difference(&withdrawn);
        VlanReport { unheard, lacking, withdrawn }
    }

    /// Records a report of the peer. `own` is this host's stamp.
    pub(super) fn record_report(&mut self, own: Stamp, report: Report, expects_claims: bool) {
        if report.stamp.run != self.stamp.run {
            self.session = None;
        } else if report.stamp.round <= self.stamp.round {
            return;
        }
        self.stamp = report.stamp;
        if !is_fresh(report.echo, own) {
            return;
        }
        if let Some(session) = &mut self.session {
            (session.report, session.report_age) = (report, 0);
        } else {
            let grace = match report.signal {
                _ if !self.vlans.heard().is_empty() => 0,
                Signal::Probes => self.peer.vlan_count.div_ceil(PER_ROUND),
                Signal::Claims if expects_claims => self.peer.vlan_count,
                // Switches need not pass claims between the trunks, so their loss counts only once they have.
                Signal::Claims => usize::MAX,
            };
            if report.signal == Signal::Probes {
                // Without the peer's reports, a fault of this end may have gone unnoticed.
                self.interrupted.clone_from(&self.peer.shared);
            }
            self.session = Some(Session::new(report, grace));
            self.vlans.restart();
        }
    }

    /// Records a probe of the peer. Returns false if the probe is late or replayed.
    pub(super) fn record_probe(&mut self, probe: &Probe) -> bool {
        let session = self.session.as_mut().filter(|_| is_fresh(probe.stamp, self.stamp));
        let Some(session) = session else { return false };
        session.has_signal = true;
        self.vlans.record_signal(probe.vid, probe.lap.into());
        true
    }

    /// Records a claim of the peer. Claims visit one further VLAN in each round, and do not number their laps.
    pub(super) fn record_claim(&mut self, vid: VlanId) {
        let Some(session) = &mut self.session else { return };
        session.has_signal = true;
        let lap_rounds = (self.peer.vlan_count as u64 + 1).max(claims::ROUNDS.into());
        self.vlans.record_signal(vid, self.stamp.round / lap_rounds);
    }

    /// Records a received frame other than a probe of this peer.
    pub(super) fn record_frame(&mut self, now: Duration, sighting: Sighting) {
        let Some(session) = &mut self.session else { return };
        self.vlans.record_frame(sighting, &session.report.vlans);
        session.note_reception(now);
        let is_due_there = sighting.is_physical_flood && self.peer.shared.contains(sighting.vid);
        if is_due_there && session.report.evidence.hearing == Hearing::No {
            session.flooded_at = Some(now);
        }
    }

    /// Evaluates the round. Returns the VLANs in which this end's frames pass again.
    pub(super) fn end_round(&mut self, now: Duration, timing: &Timing, intake: Intake) -> VlanSet {
        self.update_session(now, timing, intake);
        match self.finding() {
            Finding::Passing => {
                let lost = self.vlans_where(VlanReport::lost);
                return std::mem::replace(&mut self.interrupted, lost)
                    .difference(&self.interrupted);
            }
            Finding::Unknown => {}
            Finding::There(_) => self.interrupted = VlanSet::default(),
            Finding::Here(_) | Finding::Unclear(_) | Finding::Split => {
                self.interrupted.clone_from(&self.peer.shared);
            }
        }
        VlanSet::default()
    }

    fn update_session(&mut self, now: Duration, timing: &Timing, intake: Intake) {
        self.session.take_if(|session| session.report_age >= STALE);
        let Some(session) = &mut self.session else { return };
        let has_report = session.report_age == 0;
        session.report_age += 1;
        if intake.has_data {
            session.note_reception(now);
        }
        if std::mem::take(&mut session.has_signal) {
            (session.missed, session.grace, session.received_at) = (Some(0), 0, None);
        } else if has_report && !intake.is_overrun {
            session.record_miss();
        }
        session.update_evidence(now, timing, intake);
        if has_report {
            session.update_finding();
        }
        if intake.is_overrun || session.evidence.hearing != Hearing::Yes {
            self.vlans.restart();
        }
    }
}

const NO_EVIDENCE: Evidence = Evidence {
    hearing: Hearing::Unsure,
    receives: false,
    sees_floods: false,
    has_lost_bpdus: false,
};

impl Session {
    fn new(report: Report, grace: usize) -> Self {
        Self {
            report,
            report_age: 0,
            has_signal: false,
            missed: None,
            grace,
            received_at: None,
            flooded_at: None,
            passed_at: None,
            evidence: NO_EVIDENCE,
            candidate: None,
            support: 0,
            finding: Finding::Unknown,
        }
    }

    const fn hearings(&self) -> [Hearing; 2] {
        [self.evidence.hearing, self.report.evidence.hearing]
    }

    fn note_reception(&mut self, now: Duration) {
        if self.missed >= Some(DOUBTFUL) {
            self.received_at = Some(now);
        }
    }

    fn record_miss(&mut self) {
        if self.grace > 0 && self.report.evidence.hearing == Hearing::Unsure {
            self.grace -= 1;
        } else {
            self.missed = Some(self.missed.map_or(DOUBTFUL, |missed| missed.saturating_add(1)));
        }
    }

    fn update_evidence(&mut self, now: Duration, timing: &Timing, intake: Intake) {
        if self.report.evidence.hearing != Hearing::No {
            self.flooded_at = None;
        }
        let memory = timing.probe_evidence();
        self.evidence = Evidence {
            hearing: match self.missed {
                Some(..DOUBTFUL) => Hearing::Yes,
                Some(BROKEN..) => Hearing::No,
                _ => Hearing::Unsure,
            },
            receives: self.received_at.is_some_and(|at| now < at + memory),
            // `sees_floods` expires in half the time of `receives`. For a flood that reached both trunks it must expire
            // first, or the peer would wrongly be found unable to receive.
            sees_floods: self.flooded_at.is_some_and(|at| now < at + memory / 2),
            has_lost_bpdus: intake.has_lost_bpdus,
        };
        if self.hearings() == [Hearing::Yes; 2] {
            // The peer's last signal, and its word on this end's, are each some rounds old.
            self.passed_at =
                Some(now.saturating_sub(self.report.signal.round(timing) * (DOUBTFUL + 1)));
        }
    }

    fn update_finding(&mut self) {
        let candidate = Finding::of(self.evidence, self.report.evidence);
        let is_same = std::mem::replace(&mut self.candidate, candidate) == candidate;
        self.support = if is_same { self.support.saturating_add(1) } else { 1 };
        if let Some(finding) = candidate.filter(|_| self.support >= CONFIRMED) {
            self.finding = finding;
        }
    }
}

/// Whether `stamp` is from the same run as `newest`, and at most `STALE` rounds older.
const fn is_fresh(stamp: Stamp, newest: Stamp) -> bool {
    stamp.run == newest.run && newest.round.saturating_sub(stamp.round) <= STALE
}
