//! The path through the physical network between a local trunk and one peer, and which end is at fault when it breaks.

use std::time::Duration;

use super::vlans::Vlans;
use super::{Direction, Evidence, Fault, Hearing, Probe, Report, Sighting, Stamp};
use crate::Timing;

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
            (Hearing::Yes, Hearing::No) if here.sees_floods => Self::There(Fault::Deaf),
            (Hearing::Yes, Hearing::No) => Self::Unclear(Direction::Outward),
            (Hearing::No, Hearing::Yes) if here.receives => Self::There(Fault::Mute),
            (Hearing::No, Hearing::Yes) if there.sees_floods => Self::Here(Fault::Deaf),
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
}

#[derive(Debug, Default)]
pub(super) struct Path {
    pub(super) vlans: Vlans,
    /// The stamp of the peer's newest report.
    pub(super) stamp: Stamp,
    /// The probing state of the path; discarded when the peer stops sending reports.
    session: Option<Session>,
}

#[derive(Debug)]
struct Session {
    report: Report,
    /// The number of rounds since `report` arrived.
    report_age: u64,
    has_probe: bool,
    /// Reports since the last probe; `None` before the first probe and the first loss.
    missed: Option<u32>,
    /// Number of further reports that may arrive without a probe and not count as losses, while the peer searches for a
    /// working VLAN.
    grace: usize,
    /// When this trunk last received any frame while the peer's probes were not arriving.
    received_at: Option<Duration>,
    /// When this trunk last received a flooded frame while its own probes were not reaching the peer.
    flooded_at: Option<Duration>,
    evidence: Evidence,
    candidate: Option<Finding>,
    support: u32,
    finding: Finding,
}

impl Path {
    pub(super) fn finding(&self) -> Finding {
        self.session.as_ref().map(|session| session.finding).unwrap_or_default()
    }

    pub(super) fn report(&self) -> Option<&Report> {
        self.session.as_ref().map(|session| &session.report)
    }

    pub(super) fn evidence(&self) -> Evidence {
        self.session.as_ref().map_or(NO_EVIDENCE, |session| session.evidence)
    }

    /// Whether individual data frames could help to locate a fault.
    pub(super) fn is_in_doubt(&self) -> bool {
        let is_missed = |report: &Report| report.evidence.hearing == Hearing::No;
        self.report().is_some_and(|report| is_missed(report) || !self.vlans.missing.is_empty())
    }

    /// Records a report of the peer. `own` is this host's stamp. The peer's sweep takes up to `lap_rounds`.
    pub(super) fn record_report(&mut self, own: Stamp, report: Report, lap_rounds: usize) {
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
            let grace = if self.vlans.is_any_working() { 0 } else { lap_rounds };
            self.session = Some(Session::new(report, grace));
            self.vlans.restart();
        }
    }

    /// Records a probe of the peer. Returns false if the probe is late or replayed.
    pub(super) fn record_probe(&mut self, probe: &Probe) -> bool {
        let session = self.session.as_mut().filter(|_| is_fresh(probe.stamp, self.stamp));
        let Some(session) = session else { return false };
        session.has_probe = true;
        self.vlans.record_probe(probe);
        true
    }

    /// Records a received frame other than a probe of this peer.
    pub(super) fn record_frame(&mut self, now: Duration, sighting: Sighting) {
        self.vlans.record_frame(sighting.vid);
        let Some(session) = &mut self.session else { return };
        session.note_reception(now);
        let is_due_there = sighting.is_physical_flood && self.vlans.shared.contains(sighting.vid);
        if is_due_there && session.report.evidence.hearing == Hearing::No {
            session.flooded_at = Some(now);
        }
    }

    pub(super) fn end_round(&mut self, now: Duration, timing: &Timing, intake: Intake) {
        self.session.take_if(|session| session.report_age >= STALE);
        let Some(session) = &mut self.session else { return };
        let has_report = session.report_age == 0;
        session.report_age += 1;
        if intake.has_data {
            session.note_reception(now);
        }
        if std::mem::take(&mut session.has_probe) {
            (session.missed, session.grace, session.received_at) = (Some(0), 0, None);
        } else if has_report && !intake.is_overrun {
            session.record_miss();
        }
        session.update_evidence(now, timing);
        if has_report {
            session.update_finding();
        }
        if intake.is_overrun || session.evidence.hearing != Hearing::Yes {
            self.vlans.restart();
        }
    }
}

const NO_EVIDENCE: Evidence =
    Evidence { hearing: Hearing::Unsure, receives: false, sees_floods: false };

impl Session {
    fn new(report: Report, grace: usize) -> Self {
        Self {
            report,
            report_age: 0,
            has_probe: false,
            missed: None,
            grace,
            received_at: None,
            flooded_at: None,
            evidence: NO_EVIDENCE,
            candidate: None,
            support: 0,
            finding: Finding::Unknown,
        }
    }

    fn note_reception(&mut self, now: Duration) {
        if self.missed >= Some(DOUBTFUL) {
            self.received_at = Some(now);
        }
    }

    fn record_miss(&mut self) {
        if self.grace > 0 {
            self.grace -= 1;
        } else {
            self.missed = Some(self.missed.map_or(DOUBTFUL, |missed| missed.saturating_add(1)));
        }
    }

    fn update_evidence(&mut self, now: Duration, timing: &Timing) {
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
        };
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
