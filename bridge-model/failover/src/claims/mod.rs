//! Claims: gateways announce what they forward, listen before they open a VLAN, and hand VLANs over without arbiters.
//! `docs/design/claims.md` has the rules.
//!
//! The [`Gateway`](crate::gateway::Gateway) owns this state machine, and has its [`Verdict`]s compiled into the
//! forwarding tables.

mod decide;
mod findings;
mod format;
mod peers;
mod segment;
mod site;
mod transmit;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::compile::{Verdict, Verdicts};
use bridge_model::topology::VlanSet;
use bridge_model::types::{Name, VlanId};

use self::decide::Presence;
pub use self::findings::{Cause, Conflict};
pub use self::format::{Claim, Flags, Overlay, Received, Run, Standing};
use self::segment::Segment;
use self::site::{Layout, Site};
pub(crate) use self::transmit::ROUNDS;
use crate::host::{Faults, Host};
use crate::timing::Timing;
use crate::vids::Vids;

/// The path on which a claim arrived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// On this trunk, in this VLAN.
    Trunk(Name, VlanId),
    /// Over the underlay, from this address.
    Underlay(IpAddr),
    /// On the management network, through the heartbeat socket.
    Management,
}

/// The path on which a claim is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Destination {
    /// Into this trunk, in this VLAN.
    Trunk(Name, VlanId),
    /// Over the underlay.
    Underlay(IpAddr),
    /// To the cluster addresses of this host, if it is a member.
    Management(Name),
}

/// A claim to seal and send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outgoing {
    pub claim: Claim,
    /// The paths to send the claim on.
    pub to: Vec<Destination>,
}

/// An input from the operator or the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setting {
    /// Whether this host is drained.
    Drained(bool),
    /// Whether a member runs a release that does not follow claims.
    LegacyMembers(bool),
    /// Whether the operator has declared the silent siblings down (`sluice cluster forward-alone`).
    Alone(bool),
    /// The host is shutting down. The process exits once `Claims::has_left`.
    Leaving,
}

/// The gateway's lease, link and heartbeat state, as input to one poll.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Facts {
    /// The VIDs that the assignment currently gives this host, or `None` if the static election applies.
    pub(crate) leased: Option<Vids>,
    /// A majority of the arbiters acknowledges this host.
    pub(crate) has_lease: bool,
    /// The DFs and backups of the assignment that are not fenced.
    pub(crate) holders: BTreeSet<Name>,
    /// The assignment is the last one, after which the static election resumes.
    pub(crate) are_leases_ending: bool,
    pub(crate) unusable: BTreeSet<Name>,
    pub(crate) trunk_faults: Faults,
    /// This host gets answers on its underlay.
    pub(crate) has_underlay: bool,
    /// This host has found its underlay silent while that of a sibling answered.
    pub(crate) is_underlay_silent: bool,
    /// The hosts whose heartbeats arrive, and that are not stopping.
    pub(crate) heartbeating: BTreeSet<Name>,
}

/// The inputs of one poll that are common to all segments.
#[derive(Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
struct Context<'a> {
    now: Duration,
    run: Run,
    standing: Standing,
    timing: Timing,
    site: &'a Site,
    facts: &'a Facts,
    is_drained: bool,
    is_leaving: bool,
    is_alone: bool,
    has_legacy_members: bool,
}

impl Context<'_> {
    fn hold_time(&self) -> Duration {
        self.timing.claim_hold()
    }
}

/// The claims of one host, on all segments.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Claims {
    run: Run,
    site: Site,
    standing: Standing,
    segments: BTreeMap<Name, Segment>,
    /// The time of the last poll. Time stamps must strictly increase.
    stamp: Duration,
    leaving_since: Option<Duration>,
    is_drained: bool,
    is_alone: bool,
    has_legacy_members: bool,
    /// A verdict has changed since the last `take_changed`.
    has_changed: bool,
}

impl Claims {
    /// Creates the state machine when a host starts its first tables.
    pub(crate) fn new(now: Duration, run: Run, host: Host<'_>) -> Self {
        let mut claims = Self {
            run,
            site: Site::new(host),
            standing: Standing::Static,
            segments: BTreeMap::new(),
            stamp: now,
            leaving_since: None,
            is_drained: false,
            is_alone: false,
            has_legacy_members: false,
            has_changed: false,
        };
        claims.publish(now, host);
        claims
    }

    /// Records that the tables of `host` are about to be published.
    pub(crate) fn publish(&mut self, now: Duration, host: Host<'_>) {
        let Some(verdicts) = &host.view.verdicts else { return };
        let layouts = Layout::of_all(host);
        self.site = Site::new(host);
        self.segments.retain(|name, _| layouts.contains_key(name));
        self.has_changed |= verdicts.keys().any(|name| !layouts.contains_key(name));
        for (name, layout) in layouts {
            let verdict = verdicts.get(&name).cloned().unwrap_or_default();
            let segment =
                self.segments.entry(name.clone()).or_insert_with(|| Segment::new(now, name));
            segment.publish(now, layout, verdict);
        }
    }

    /// Records that every worker runs the tables that were published last.
    pub(crate) fn retire_tables(&mut self) {
        self.segments.values_mut().for_each(Segment::retire_tables);
    }

    pub(crate) fn set(&mut self, now: Duration, setting: Setting) {
        match setting {
            Setting::Drained(is_drained) => self.is_drained = is_drained,
            Setting::LegacyMembers(are_there) => self.has_legacy_members = are_there,
            Setting::Leaving => self.leaving_since = self.leaving_since.or(Some(now)),
            Setting::Alone(is_alone) => {
                if std::mem::replace(&mut self.is_alone, is_alone) && !is_alone {
                    self.segments.values_mut().for_each(|one| one.adopted = VlanSet::default());
                }
            }
        }
        self.invalidate();
    }

    /// Forces a new decision on every segment after the [`Facts`] have changed.
    pub(crate) fn invalidate(&mut self) {
        self.segments.values_mut().for_each(|segment| segment.is_dirty = true);
    }

    /// Returns when the next poll is due if no claim arrives before.
    pub fn due(&self) -> Option<Duration> {
        self.segments.values().map(Segment::due).min()
    }

    /// Processes received claims, updates the verdicts, and returns the claims to send.
    pub(crate) fn poll(
        &mut self,
        now: Duration,
        facts: &Facts,
        received: &[(Source, Received)],
    ) -> Vec<Outgoing> {
        self.stamp = now.max(self.stamp + Duration::from_nanos(1));
        self.standing = match (&facts.leased, facts.has_lease) {
            (None, _) => Standing::Static,
            (Some(_), true) => Standing::Leased,
            (Some(_), false) => self.standing.max(Standing::AwaitingLease),
        };
        let context = Context {
            now: self.stamp,
            run: self.run,
            standing: self.standing,
            timing: self.timing(),
            site: &self.site,
            facts,
            is_drained: self.is_drained && !self.is_alone,
            is_leaving: self.leaving_since.is_some(),
            is_alone: self.is_alone,
            has_legacy_members: self.has_legacy_members,
        };
        let mut outgoing = Vec::new();
        for segment in self.segments.values_mut() {
            for (source, received) in received {
                if received.claim.run != self.run && segment.is_addressed(source, &received.claim) {
                    segment.receive(&context, source, received);
                }
            }
            if segment.due() <= now {
                let before = segment.verdict.clone();
                outgoing.extend(segment.update(&context));
                self.has_changed |= segment.verdict != before;
            }
        }
        let is_back = |segment: &Segment| {
            let mut siblings = segment.layout.siblings.keys();
            siblings.any(|host| {
                matches!(segment.presence(&context, host), Presence::Ready | Presence::Resigned)
            })
        };
        if self.is_alone && (self.standing == Standing::Static || facts.has_lease) {
            // A host that waits for its first site has no segment yet.
            let has_no_sibling = !self.segments.is_empty() && !self.has_siblings();
            self.is_alone = !(has_no_sibling || self.segments.values().any(is_back));
        }
        outgoing
    }

    pub(crate) fn timing(&self) -> Timing {
        Timing::of(self.site.topology.failover_timers())
    }

    pub(crate) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    /// Returns the VIDs that both this host and another gateway forwarded, and that the other gateway has given up
    /// since the last call.
    pub(crate) fn take_regained(&mut self) -> Vids {
        let segments = self.segments.values_mut().filter(|one| !one.regained.is_empty());
        segments.map(|one| (one.name.clone(), std::mem::take(&mut one.regained))).collect()
    }

    /// Returns the verdicts for the next tables.
    pub(crate) fn issue_verdicts(&mut self) -> Verdicts {
        let issued = self.segments.values_mut().map(|one| (one.name.clone(), one.issue_verdict()));
        issued.filter(|(_, verdict)| *verdict != Verdict::default()).collect()
    }

    /// Returns the forwarding deadline for the VIDs of a segment that a sibling would open if this host went silent.
    pub(crate) fn deadline(&self, segment: &Name) -> Duration {
        self.segments.get(segment).map_or(Duration::ZERO, |segment| segment.deadline)
    }

    /// The VIDs that this host has adopted.
    pub fn adopted(&self) -> Vids {
        let adopting = self.segments.iter().filter(|(_, segment)| !segment.adopted.is_empty());
        adopting.map(|(name, segment)| (name.clone(), segment.adopted.clone())).collect()
    }

    /// Returns the VIDs that the newest tables keep closed, whatever the leases say.
    pub(crate) fn closed(&self) -> Vids {
        let closed = |one: &Segment| (one.name.clone(), one.closed_in_tables(&self.site.host));
        self.segments.values().map(closed).collect()
    }

    /// Returns the segments on which this host has resigned, and so would not take over any VID.
    pub fn resigned(&self) -> BTreeSet<Name> {
        let resigned = self.segments.values().filter(|segment| segment.has_resigned);
        resigned.map(|segment| segment.name.clone()).collect()
    }

    /// Whether the workers run tables that reflect the newest verdicts.
    pub fn is_settled(&self) -> bool {
        self.segments.values().all(|segment| !segment.is_dirty && segment.is_settled())
    }

    /// Whether this host forwards every VID that it carries.
    pub fn forwards_all(&self) -> bool {
        let mut segments = self.segments.values();
        segments.all(|one| one.layout.own.carried.difference(&one.forwarded.vids).is_empty())
    }

    /// Whether `sluice cluster forward-alone` is still in effect.
    pub const fn is_alone(&self) -> bool {
        self.is_alone
    }

    /// Whether another host carries one of this host's linked VLANs.
    pub fn has_siblings(&self) -> bool {
        self.segments.keys().any(|segment| self.is_shared(segment))
    }

    /// Whether `host` has a trunk on a segment on which this host has one.
    pub(crate) fn is_sibling(&self, host: &Name) -> bool {
        let mut layouts = self.segments.values().map(|segment| &segment.layout);
        layouts.any(|layout| !layout.trunks.is_empty() && layout.siblings.contains_key(host))
    }

    fn is_shared(&self, segment: &Name) -> bool {
        self.segments.get(segment).is_some_and(|segment| !segment.layout.shared.is_empty())
    }

    /// Whether this host forwards in place of its siblings, and none of them could take over.
    pub(crate) fn is_last_gateway(&self) -> bool {
        let has_successor = |(name, segment): (&Name, &Segment)| {
            segment.layout.siblings.keys().any(|host| self.is_ready(host, name))
        };
        (self.is_alone || self.segments.values().any(|segment| !segment.adopted.is_empty()))
            && !self.segments.iter().any(has_successor)
    }

    /// Whether `host` would take the VIDs of `segment` if this host resigned.
    pub fn is_ready(&self, host: &Name, segment: &Name) -> bool {
        let mut runs = self.segments.get(segment).into_iter().flat_map(|one| one.runs_of(host));
        runs.any(|run| run.is_member() && run.is_live(self.stamp) && !run.claim.flags.has_resigned)
    }

    /// Whether a claim is a member's, and recent enough that no end host has replayed it.
    pub fn is_current(&self, Received { claim, is_authentic }: &Received) -> bool {
        let mut known =
            self.segments.values().filter_map(|one| one.peers.get(&(claim.run, claim.segment)));
        *is_authentic
            && known.any(|peer| {
                peer.is_member()
                    && peer.is_live(self.stamp)
                    && claim.stamp + peer.claim.hold_time > peer.claim.stamp
            })
    }

    /// Since when the underlay of a running sibling has passed nothing.
    pub(crate) fn underlay_lost(&self, segment: &Name, host: &Name) -> Option<Duration> {
        self.segments.get(segment)?.runs_of(host).max_by_key(|run| run.last_heard)?.underlay_lost()
    }

    /// Returns the newest claims of this cluster's live gateways, on the segments where this host has a trunk.
    pub(crate) fn of_siblings(&self, now: Duration) -> impl Iterator<Item = &Claim> {
        let own = self.segments.values().filter(|segment| !segment.layout.trunks.is_empty());
        let runs = own.flat_map(|segment| {
            segment.layout.siblings.keys().flat_map(move |host| segment.runs_of(host))
        });
        runs.filter(move |run| run.is_member() && run.is_live(now)).map(|run| &run.claim)
    }

    /// Returns, by host, the VIDs that live gateways of this site announce as forwarded.
    pub(crate) fn forwarded_by_peers(&self, now: Duration) -> BTreeMap<Name, Vids> {
        let mut forwarded: BTreeMap<Name, Vids> = BTreeMap::new();
        for (name, segment) in &self.segments {
            let runs = segment.layout.siblings.keys().flat_map(|host| segment.runs_of(host));
            for run in runs.filter(|run| run.is_live(now)) {
                let of_host = forwarded.entry(run.claim.host.clone()).or_default();
                of_host.entry(name.clone()).or_default().add(&run.forwarded());
            }
        }
        forwarded
    }

    /// Returns, by live gateway, the VIDs that it claims to forward; `None` if it claims some although it has resigned.
    /// A resigned gateway keeps the VIDs that nobody requests, even on a dead trunk, so they may not pass.
    pub(crate) fn sightings(&self, now: Duration) -> BTreeMap<Name, Option<Vids>> {
        let is_in_doubt = |host: &Name| {
            let mut runs = self.segments.values().flat_map(|segment| segment.runs_of(host));
            runs.any(|run| {
                run.is_live(now) && run.claim.flags.has_resigned && !run.forwarded().is_empty()
            })
        };
        let sighting = |(host, vids): (Name, Vids)| {
            let vids = (!is_in_doubt(&host)).then_some(vids);
            (host, vids)
        };
        self.forwarded_by_peers(now).into_iter().map(sighting).collect()
    }

    /// Returns the VIDs that siblings forward, by the time of their last claims. It names the sibling for those that
    /// it is entitled to, and none for those that it has adopted.
    pub(crate) fn last_forwarded(&self, now: Duration) -> BTreeMap<(Duration, Option<Name>), Vids> {
        let mut forwarded: BTreeMap<_, Vids> = BTreeMap::new();
        for (name, segment) in &self.segments {
            for host in segment.layout.siblings.keys() {
                for run in segment.runs_of(host).filter(|run| run.is_live(now)) {
                    for (by, vids) in
                        [(None, run.forwarded()), (Some(host.clone()), run.entitled())]
                    {
                        let alike = forwarded.entry((run.forwarded_at(), by)).or_default();
                        alike.entry(name.clone()).or_default().add(&vids);
                    }
                }
            }
        }
        forwarded
    }

    /// The conflicts that have lasted for the hold time.
    pub fn conflicts(&self) -> Vec<Conflict> {
        let peers = self.segments.values().flat_map(|segment| segment.peers.values());
        let timed = peers.filter_map(|peer| peer.conflict.as_ref());
        timed.filter(|(due, _)| self.stamp >= *due).map(|(_, conflict)| conflict.clone()).collect()
    }

    /// Whether this host may exit: its siblings have confirmed its departure, or the hold time has passed.
    pub(crate) fn has_left(&self, now: Duration) -> bool {
        let is_confirmed = |segment: &Segment| {
            let left_at = segment.transmitter.left_at();
            let members =
                segment.peers.values().filter(|peer| peer.is_member() && peer.is_live(now));
            let mut staying = members.filter(|peer| !peer.claim.flags.is_leaving);
            segment.layout.trunks.is_empty()
                || staying.all(|peer| {
                    peer.claim.flags.is_settled && left_at.is_some_and(|at| peer.has_seen(at))
                })
        };
        self.leaving_since.is_some_and(|since| {
            now >= since + self.timing().claim_hold() || self.segments.values().all(is_confirmed)
        })
    }
}

#[cfg(test)]
mod tests;
