//! The path through the physical network between an endpoint and one peer, and the evidence that both ends have of it.

use std::time::Duration;

use bridge_model::topology::VlanSet;
use bridge_model::types::VlanId;

use super::company::Company;
use super::finding::{Damping, Finding};
use super::site::Peer;
use super::sweep::{LAP, PER_ROUND};
use super::vlans::{MEMORY, Vlans};
use super::{
    Evidence, Hearing, Origin, Probe, Readings, Report, Sighting, Signal, Stamp, VlanReport,
};
use crate::claims;
use crate::timing::Timing;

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
/// Number of reports that support no finding after which the last one expires.
const EXPIRED: u32 = 16;

/// A summary of a trunk's counters for the round that is ending.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Intake {
    pub(super) has_data: bool,
    /// This host may itself have dropped probes.
    pub(super) is_overrun: bool,
    pub(super) has_lost_bpdus: bool,
    /// If nothing has arrived since the trunk got carrier, an overrun or a spanning tree could explain that.
    pub(super) is_excused: bool,
}

#[derive(Debug)]
pub(super) struct Path {
    pub(super) peer: Peer,
    pub(super) vlans: Vlans,
    /// The stamp of the peer's newest report.
    pub(super) stamp: Stamp,
    /// The VLANs in which this end's frames may have been lost since signals last passed in them.
    interrupted: VlanSet,
    /// The peer's round in which the current lap of its claims began.
    claim_lap: u64,
    /// The peer or an end host has been heard since the trunk got carrier.
    is_reached: bool,
    /// Another peer is heard, so the trunk's counters do not show whether an end host is.
    has_company: bool,
    /// The VLANs that such peers forwarded when this round began.
    forwarded_by_company: VlanSet,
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
    /// When this trunk last received a frame of an end host while the peer's probes were not arriving.
    received_at: Option<Duration>,
    /// When this trunk last received a flooded frame while the peer may have been deaf.
    flooded_at: Option<Duration>,
    /// The VLANs in which frames from the overlay have arrived in this round.
    from_overlay: VlanSet,
    /// The VLANs with frames of unknown origin. They are judged at the end of the round, by who has forwarded in it.
    from_unknown: VlanSet,
    /// When a frame that the peer has forwarded last arrived, while its signals did not.
    forwarded_at: Option<Duration>,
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
        Self {
            peer: peer.clone(),
            vlans,
            stamp: Stamp::default(),
            interrupted: VlanSet::default(),
            claim_lap: 0,
            is_reached: false,
            has_company: false,
            forwarded_by_company: VlanSet::default(),
            session: None,
        }
    }

    pub(super) fn with_peer(mut self, peer: &Peer) -> Self {
        if self.peer != *peer {
            self.peer = peer.clone();
            self.vlans.share(&peer.shared);
        }
        self
    }

    pub(super) fn finding(&self) -> Finding {
        self.session.as_ref().map_or_default(|session| session.finding)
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

    /// Whether the peer's signals have arrived, and are not yet known to be lost.
    pub(super) fn is_heard(&self) -> bool {
        self.session
            .as_ref()
            .is_some_and(|one| one.has_signal || matches!(one.missed, Some(..BROKEN)))
    }

    /// Whether signals pass both ways now. A finding takes longer, and outlasts a stall of the peer.
    pub(super) fn is_exchanging(&self) -> bool {
        let session = self.session.as_ref().filter(|one| one.report_age <= DOUBTFUL.into());
        session.is_some_and(|one| one.hearings() == [Hearing::Yes; 2])
    }

    /// Whether the peer says that a finding is against it.
    pub(super) fn is_peer_accused(&self) -> bool {
        self.report().is_some_and(|report| report.is_accused)
    }

    /// The VLANs that the peer's host forwards.
    pub(super) fn forwarded(&self, readings: &Readings) -> VlanSet {
        readings.peers.get(&self.peer.name).map_or_default(|peer| peer.forwarded.clone())
    }

    /// Whether individual data frames could help to locate a fault.
    pub(super) fn is_in_doubt(&self) -> bool {
        self.session.as_ref().is_some_and(|session @ Session { report: there, .. }| {
            session.needs_reception()
                || there.evidence.may_be_deaf()
                || !there.vlans.unheard.is_empty()
                || !self.vlans.suspect().is_empty()
        })
    }

    /// The VLANs in which a frame of an end host is evidence that the trunk's counters cannot give.
    pub(super) fn suspect_vlans(&self) -> &VlanSet {
        let is_lost = self.session.as_ref().is_some_and(Session::needs_reception);
        if is_lost && self.has_company { &self.peer.shared } else { self.vlans.suspect() }
    }

    /// For how long the path has been broken, if it has worked before.
    pub(super) fn silence(&self, now: Duration) -> Option<Duration> {
        let session = self.session.as_ref().filter(|one| one.hearings().contains(&Hearing::No))?;
        Some(now.saturating_sub(session.passed_at?))
    }

    /// The longest time from a frame in a VLAN that the peer's switch port lacks until the peer withdraws that VLAN.
    pub(super) fn detection_of_missing_vlan(&self, timing: &Timing) -> Duration {
        let Some(signal) = self.report().map(|report| report.signal) else { return Duration::ZERO };
        let rounds = match signal {
            Signal::Claims => self.rounds_of_claim_lap(),
            Signal::Probes => self.peer.vlan_count.div_ceil(PER_ROUND) as u64,
        };
        let times = |time: Duration, count: u64| time * u32::try_from(count).unwrap_or_default();
        times(times(signal.round(timing), rounds).max(LAP), MEMORY)
    }

    fn rounds_of_claim_lap(&self) -> u64 {
        (self.peer.vlan_count as u64 + 1).max(claims::ROUNDS.into())
    }

    /// Applies `select` to the peer's word on single VLANs, which counts only while the path as a whole works.
    fn vlans_where(&self, select: impl FnOnce(&VlanReport) -> VlanSet) -> VlanSet {
        let report = self.report().filter(|_| self.finding() == Finding::Passing);
        report.map_or_default(|report| select(&report.vlans))
    }

    /// The VLANs in which signals pass both ways.
    pub(super) fn passing(&self) -> VlanSet {
        self.vlans_where(|there| {
            self.vlans.observed().difference(&there.lost()).difference(&there.withdrawn)
        })
    }

    pub(super) fn lacking_here(&self) -> VlanSet {
        self.vlans_where(|there| self.vlans.lacking_here(there))
    }

    pub(super) fn lacking_there(&self) -> VlanSet {
        self.vlans_where(|there| self.vlans.lacking_there(there))
    }

    /// The VLANs that the peer has withdrawn.
    pub(super) fn withdrawn(&self) -> VlanSet {
        self.vlans_where(|there| there.withdrawn.clone())
    }

    /// The shared VLANs that the peer has not withdrawn.
    pub(super) fn kept(&self) -> VlanSet {
        self.vlans_where(|there| self.peer.shared.difference(&there.withdrawn))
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
            self.vlans.expire();
        }
    }

    /// Records a probe of the peer. Returns false if the probe is late or replayed.
    pub(super) fn record_probe(&mut self, probe: &Probe) -> bool {
        let session = self.session.as_mut().filter(|_| is_fresh(probe.stamp, self.stamp));
        let Some(session) = session else { return false };
        (session.has_signal, self.is_reached) = (true, true);
        self.vlans.record_signal(probe.vid, probe.lap.into());
        true
    }

    /// Records a claim of the peer. Claims visit one further VLAN in each round, and do not number their laps.
    pub(super) fn record_claim(&mut self, vid: VlanId) {
        self.is_reached = true;
        let Some(session) = &mut self.session else { return };
        session.has_signal = true;
        let lap_rounds = self.rounds_of_claim_lap();
        if !(self.claim_lap..self.claim_lap + lap_rounds).contains(&self.stamp.round) {
            self.claim_lap = self.stamp.round;
        }
        self.vlans.record_signal(vid, self.claim_lap);
    }

    /// Records a data frame.
    pub(super) fn record_frame(&mut self, now: Duration, sighting: Sighting) {
        let Some(session) = &mut self.session else { return };
        match sighting.origin {
            Origin::Overlay => session.from_overlay.insert(sighting.vid),
            Origin::Unknown => session.from_unknown.insert(sighting.vid),
            Origin::Physical | Origin::PhysicalFlood => self.record_end_host(now, sighting),
        }
    }

    fn record_end_host(&mut self, now: Duration, sighting: Sighting) {
        self.is_reached = true;
        let Some(session) = &mut self.session else { return };
        self.vlans.record_frame(sighting, &session.report.vlans);
        session.note_reception(now);
        let is_due_there =
            sighting.origin == Origin::PhysicalFlood && self.peer.shared.contains(sighting.vid);
        if is_due_there && session.report.evidence.may_be_deaf() {
            session.flooded_at = Some(now);
        }
    }

    /// Takes the other frames of this round for those of end hosts, unless another peer may have sent them.
    fn attribute_frames(&mut self, now: Duration, has_data: bool, company: &Company) {
        let is_reached = has_data && !company.is_heard;
        self.is_reached |= is_reached;
        let mut forwarded =
            std::mem::replace(&mut self.forwarded_by_company, company.forwarded.clone());
        forwarded.add(&company.forwarded);
        let Some(session) = &mut self.session else { return };
        if is_reached {
            session.note_reception(now);
        }
        let mut vids = std::mem::take(&mut session.from_unknown).difference(&forwarded);
        if company.is_heard {
            // The peer may have taken the VLAN over from the sender within this round.
            session.from_overlay = session.from_overlay.difference(&forwarded);
        } else {
            vids.add(&session.from_overlay);
        }
        for vid in vids.iter() {
            self.record_end_host(now, Sighting { vid, origin: Origin::Physical });
        }
    }

    /// Evaluates the round. Returns the VLANs in which this end's frames pass again.
    pub(super) fn end_round(
        &mut self,
        now: Duration,
        readings: &Readings,
        (intake, company): (Intake, Company),
        damping: &mut Damping,
    ) -> VlanSet {
        self.attribute_frames(now, intake.has_data, &company);
        self.update_session(now, readings, (intake, company.has_third_party), damping);
        (self.has_company, self.vlans.vouched) = (company.is_heard, company.vouched);
        self.vlans.count_round(intake.is_overrun || self.evidence().hearing != Hearing::Yes);
        match self.finding() {
            Finding::Passing => {
                let lost = self.vlans_where(VlanReport::lost);
                return std::mem::replace(&mut self.interrupted, lost)
                    .difference(&self.interrupted);
            }
            Finding::Unknown => {}
            Finding::There(_) => self.interrupted = VlanSet::default(),
            Finding::Here(_) | Finding::Unclear(_) | Finding::Split | Finding::Throttled => {
                self.interrupted.clone_from(&self.peer.shared);
            }
        }
        VlanSet::default()
    }

    fn update_session(
        &mut self,
        now: Duration,
        readings: &Readings,
        (intake, has_third_party): (Intake, bool),
        damping: &mut Damping,
    ) {
        let of_peer = self.forwarded(readings);
        self.session.take_if(|session| session.report_age >= STALE);
        let Some(session) = &mut self.session else { return };
        let (timing, has_report) = (&readings.timing, session.report_age == 0);
        session.report_age += 1;
        let forwarded = session.take_forwarded(now, &of_peer);
        self.vlans.excuse(&forwarded);
        if std::mem::take(&mut session.has_signal) {
            (session.missed, session.grace, session.received_at) = (Some(0), 0, None);
        } else if has_report {
            session.record_miss(now, intake);
        }
        session.update_evidence(now, timing, intake, self.is_reached);
        if has_third_party {
            session.add_third_party();
        }
        if has_report && let Some(finding) = session.confirm() {
            let detection = session.report.signal.round(timing) * (BROKEN + CONFIRMED);
            session.finding = damping.apply(now, timing, detection, [session.finding, finding]);
        }
    }
}

const NO_EVIDENCE: Evidence = Evidence {
    hearing: Hearing::Unsure,
    receives: false,
    sees_floods: false,
    has_lost_bpdus: false,
    is_unreached: false,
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
            from_overlay: VlanSet::default(),
            from_unknown: VlanSet::default(),
            forwarded_at: None,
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

    /// Whether it matters that this trunk receives from an end host.
    fn needs_reception(&self) -> bool {
        self.missed >= Some(DOUBTFUL)
            || self.report.evidence.is_unreached
            || self.evidence.is_unreached
    }

    fn note_reception(&mut self, now: Duration) {
        if self.missed >= Some(DOUBTFUL) || self.report.evidence.is_unreached {
            self.received_at = Some(now);
        }
    }

    /// Returns the VLANs in which frames of this round have shown that the peer's port sends. `of_peer` are those that
    /// its host forwards.
    fn take_forwarded(&mut self, now: Duration, of_peer: &VlanSet) -> VlanSet {
        let seen = std::mem::take(&mut self.from_overlay);
        // Where the peer does not receive either, the source is more likely a VM that has moved to the physical network.
        if self.report.evidence.hearing == Hearing::No {
            return VlanSet::default();
        }
        let forwarded = seen.intersection(of_peer).difference(&self.report.vlans.lost());
        if !forwarded.is_empty() && self.missed >= Some(DOUBTFUL) {
            self.forwarded_at = Some(now);
        }
        forwarded
    }

    /// Counts a report without a signal. The loss proves nothing if this host may have dropped the signal, or if the
    /// peer's other frames arrive.
    fn record_miss(&mut self, now: Duration, intake: Intake) {
        let missed = self.missed.map_or(DOUBTFUL, |missed| missed.saturating_add(1));
        if self.forwarded_at.is_some_and(|at| now < at + Timing::PROBE_EXCUSE) {
            self.missed = Some(missed.min(DOUBTFUL));
        } else if intake.is_overrun {
            self.missed = self.missed.map(|before| missed.min(DOUBTFUL.max(before)));
        } else if self.grace > 0 && self.report.evidence.hearing == Hearing::Unsure {
            self.grace -= 1;
        } else {
            self.missed = Some(missed);
        }
    }

    fn update_evidence(
        &mut self,
        now: Duration,
        timing: &Timing,
        intake: Intake,
        is_reached: bool,
    ) {
        let (there, memory) = (self.report.evidence, timing.probe_evidence());
        // A flood expires in half the time of `receives`, or one that reached both trunks would show that the peer cannot
        // receive. It has certainly missed a peer that is unreached.
        self.flooded_at
            .take_if(|at| !there.may_be_deaf() || now >= *at + memory / 2 && !there.is_unreached);
        let awaits_claims = self.report.signal == Signal::Claims && self.missed.is_none();
        self.evidence = Evidence {
            hearing: match self.missed {
                Some(..DOUBTFUL) => Hearing::Yes,
                Some(BROKEN..) => Hearing::No,
                _ => Hearing::Unsure,
            },
            receives: self.received_at.is_some_and(|at| now < at + memory),
            sees_floods: self.flooded_at.is_some(),
            has_lost_bpdus: intake.has_lost_bpdus,
            is_unreached: awaits_claims && !is_reached && !intake.is_excused,
        };
        if self.hearings() == [Hearing::Yes; 2] {
            // The peer's last signal, and its word on this end's, are each some rounds old. A round without a report
            // counts no miss, and adds one more.
            self.passed_at =
                Some(now.saturating_sub(self.report.signal.round(timing) * (DOUBTFUL + 2)));
        }
    }

    /// Lets the signals of a third party stand in for an end host's floods, unless the peer has such frames itself.
    fn add_third_party(&mut self) {
        let there = self.report.evidence;
        if !there.receives && !there.sees_floods {
            self.evidence.receives |= self.missed >= Some(DOUBTFUL) || there.is_unreached;
            self.evidence.sees_floods |= there.may_be_deaf();
        }
    }

    /// Returns the finding of the newest report, if enough reports before it agree.
    fn confirm(&mut self) -> Option<Finding> {
        let candidate = Finding::of(self.evidence, self.report.evidence);
        let before = std::mem::replace(&mut self.candidate, candidate);
        self.support = if before == candidate { self.support.saturating_add(1) } else { 1 };
        // The peer's withdrawal can end the loss before this end has its reports. Both ends must have had the finding to
        // recognise a loss that follows the forwarder.
        let is_there = |finding| matches!(finding, Finding::There(_));
        if self.report.is_withdrawn && before.is_some_and(is_there) && !is_there(self.finding) {
            return before;
        }
        match candidate {
            Some(finding) => (self.support >= CONFIRMED).then_some(finding),
            None => (self.support >= EXPIRED).then_some(Finding::Unknown),
        }
    }
}

/// Whether `stamp` is from the same run as `newest`, and at most `STALE` rounds older.
const fn is_fresh(stamp: Stamp, newest: Stamp) -> bool {
    stamp.run == newest.run && newest.round.saturating_sub(stamp.round) <= STALE
}
