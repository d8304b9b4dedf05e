//! Decides when claims are sent, and on which paths (rule CL1).

use std::time::Duration;

use bridge_model::topology::VlanSet;
use bridge_model::types::{Name, VlanId};

use super::format::MAX_ECHOES;
use super::segment::Segment;
use super::site::name_digest;
use super::{Claim, Context, Destination, Flags, Outgoing, Overlay, Run};
use crate::lap::Lap;

/// Number of claim rounds per hold time.
pub(crate) const ROUNDS: u8 = 5;
/// Number of VLANs on which each round sends a claim, cycling through all VLANs. The first value is the normal one; the
/// second applies while listening, or while a gateway of another site is present.
const LAP_STEPS: (usize, usize) = (1, 16);
/// Number of rounds that notify the site's other hosts that an adoption has begun or ended.
const REPEATS: u8 = 3;

#[derive(Debug, Default)]
pub(super) struct Transmitter {
    next_round: Duration,
    rounds: usize,
    /// Number of claims sent; used to rotate their echoes and VTEP digests.
    sequence: usize,
    valid_until: Duration,
    /// The last claim sent, and the time at which its state was first announced.
    last: Option<(Claim, Duration)>,
    /// A peer waits for an echo.
    owes_answer: bool,
    /// VLANs on which a claim must be sent at once, because a non-sibling gateway there has not heard this host yet.
    unanswered: VlanSet,
    /// The VLAN in which a peer was last heard.
    preferred: Option<VlanId>,
    lap: Lap,
    repeats_left: u8,
}

impl Transmitter {
    pub(super) const fn next_round(&self) -> Duration {
        self.next_round
    }

    /// Returns the earliest time at which a sibling could consider this host silent.
    pub(super) const fn valid_until(&self) -> Duration {
        self.valid_until
    }

    /// Since when this host has announced that it is leaving and has closed its VIDs.
    pub(super) fn left_at(&self) -> Option<Duration> {
        let (Claim { flags, .. }, since) = self.last.as_ref()?;
        (flags.is_leaving && flags.is_settled).then_some(*since)
    }

    pub(super) const fn answer(&mut self) {
        self.owes_answer = true;
    }

    pub(super) fn answer_in(&mut self, vid: VlanId) {
        self.unanswered.insert(vid);
    }

    pub(super) fn prefer(&mut self, vid: Option<VlanId>) {
        self.preferred = vid.or(self.preferred);
    }

    pub(super) const fn inform_hosts(&mut self) {
        (self.repeats_left, self.owes_answer) = (REPEATS, true);
    }

    pub(super) fn skip_round(&mut self, context: &Context<'_>) {
        self.next_round = context.now + context.hold_time() / ROUNDS.into();
    }

    fn advance_lap(&mut self, carried: &VlanSet, steps: usize) -> Vec<VlanId> {
        let mut vids = self.lap.advance(carried, steps);
        if vids.len() < steps {
            vids.add(&self.lap.begin(carried, steps - vids.len()));
        }
        vids.iter().collect()
    }
}

impl Claim {
    /// Whether this copy of the claim was sent into a trunk of `segment`, in this VLAN.
    pub fn was_sent_in(&self, segment: &Name, vid: VlanId) -> bool {
        self.segment == name_digest(segment) && self.overlay.vid == Some(vid)
    }

    /// Whether two claims of one run are equal, ignoring the fields that change with every claim.
    pub(super) fn has_same_state(&self, other: &Self) -> bool {
        let flags = |claim: &Self| Flags { is_for_sibling: false, ..claim.flags };
        (self.standing, flags(self), self.hold_time)
            == (other.standing, flags(other), other.hold_time)
            && (&self.requested, &self.entitled) == (&other.requested, &other.entitled)
            && self.adopted == other.adopted
    }
}

impl Segment {
    pub(super) fn transmit(&mut self, context: &Context<'_>) -> Vec<Outgoing> {
        let (now, claim) = (context.now, self.claim(context));
        let transmitter = &mut self.transmitter;
        // An adoption that is suspended ends without a change of the verdict.
        if transmitter.last.as_ref().is_some_and(|(last, _)| last.adopted != claim.adopted) {
            transmitter.inform_hosts();
        }
        let unchanged = transmitter.last.as_ref().filter(|(last, _)| last.has_same_state(&claim));
        let since = unchanged.map(|(_, since)| *since);
        let is_retimed =
            transmitter.last.as_ref().is_some_and(|(last, _)| last.hold_time != claim.hold_time);
        let is_round = now >= transmitter.next_round || is_retimed;
        if !(std::mem::take(&mut transmitter.owes_answer) || is_round || since.is_none()) {
            return Vec::new();
        }
        transmitter.last = Some((claim.clone(), since.unwrap_or(now)));
        transmitter.sequence = transmitter.sequence.wrapping_add(1);
        let is_slow_round = is_round && transmitter.rounds.is_multiple_of(ROUNDS.into());
        let informs_hosts =
            transmitter.repeats_left > 0 || is_slow_round && !claim.adopted.is_empty();
        let mut vids: VlanSet = transmitter.unanswered.iter().take(LAP_STEPS.1).collect();
        transmitter.unanswered = transmitter.unanswered.difference(&vids);
        if is_round {
            transmitter.skip_round(context);
            transmitter.rounds = transmitter.rounds.wrapping_add(1);
            transmitter.repeats_left = transmitter.repeats_left.saturating_sub(1);
            transmitter.valid_until = now + context.hold_time() * 3 / 4;
            vids.extend(self.vlans_of_round(is_slow_round));
        }
        let mut outgoing = self.datagrams(context, &claim, informs_hosts);
        outgoing.extend(vids.iter().map(|vid| self.frames(context, &claim, vid)));
        outgoing.retain(|one| !one.to.is_empty());
        outgoing
    }

    fn claim(&self, context: &Context<'_>) -> Claim {
        let host = &context.site.host;
        let (entitled, adopted) = self.exposed(host);
        Claim {
            host: host.clone(),
            vtep: context.site.vtep(host),
            run: context.run,
            stamp: context.now,
            hold_time: context.hold_time(),
            segment: self.digest,
            standing: context.standing,
            flags: Flags {
                is_listening: !self.verdict.has_listened,
                // Once this host has announced its departure, keep `is_settled` set: it opens no more VIDs, and
                // clearing the flag would cancel the adoption that a sibling is compiling.
                is_settled: self.is_settled() || self.transmitter.left_at().is_some(),
                has_resigned: self.has_resigned || context.is_leaving,
                is_leaving: context.is_leaving,
                is_for_sibling: false,
                has_underlay: context.facts.has_underlay,
                is_underlay_silent: context.facts.is_underlay_silent,
                is_overdue: self.is_overdue(context),
            },
            overlay: Overlay::default(),
            echoes: self.echoes(context.now),
            requested: self.requested.vids.difference(&entitled).difference(&adopted),
            entitled,
            adopted,
        }
    }

    /// Returns the time stamps to echo. Verified peers come first, so that forged peers cannot crowd them out.
    fn echoes(&self, now: Duration) -> Vec<(Run, Duration)> {
        let mut peers: Vec<_> = self.peers.values().filter(|peer| peer.is_live(now)).collect();
        let first = self.transmitter.sequence.checked_rem(peers.len()).unwrap_or_default();
        peers.rotate_left(first);
        peers.sort_by_key(|peer| !peer.is_verified());
        peers.iter().take(MAX_ECHOES).map(|peer| (peer.claim.run, peer.claim.stamp)).collect()
    }

    fn vlans_of_round(&mut self, is_slow_round: bool) -> Vec<VlanId> {
        let Self { layout, peers, transmitter, .. } = self;
        let is_alone = layout.siblings.is_empty() && peers.is_empty();
        if is_alone && !(is_slow_round && layout.trunks.values().any(|trunk| trunk.sends_probes)) {
            return Vec::new();
        }
        let is_searching = !self.is_informed && !is_alone
            || peers.values().any(|peer| peer.is_verified() && !peer.is_same_site);
        let steps = if is_searching { LAP_STEPS.1 } else { LAP_STEPS.0 };
        let mut vids = transmitter.advance_lap(&layout.own.carried, steps);
        vids.extend(transmitter.preferred.filter(|_| !is_alone));
        // Continuity checks expect each member to get a claim in every round.
        vids.extend(peers.values().filter_map(|peer| Some(peer.heard_on_trunk?.1)));
        vids
    }

    fn frames(&self, context: &Context<'_>, claim: &Claim, vid: VlanId) -> Outgoing {
        let trunks = self.layout.trunks.iter();
        let trunks = trunks.filter(|(_, trunk)| trunk.is_connected && trunk.carried.contains(vid));
        let overlay = context.site.overlay(&self.name, vid, self.transmitter.sequence);
        Outgoing {
            claim: Claim { overlay, ..claim.clone() },
            to: trunks.map(|(name, _)| Destination::Trunk(name.clone(), vid)).collect(),
        }
    }

    fn datagrams(
        &self,
        context: &Context<'_>,
        claim: &Claim,
        informs_hosts: bool,
    ) -> Vec<Outgoing> {
        let (site, siblings) = (context.site, &self.layout.siblings);
        let underlay = siblings.keys().flat_map(|host| site.addresses(host));
        let management = siblings.keys().cloned().map(Destination::Management);
        let to_siblings: Vec<_> = underlay.map(Destination::Underlay).chain(management).collect();

        let other_gateways = self
            .peers
            .values()
            .filter_map(|peer| peer.claim.vtep.filter(|vtep| site.trusts(&peer.claim, *vtep)));
        let hosts = informs_hosts.then(|| site.topology.hosts.keys()).into_iter().flatten();
        let others = hosts.flat_map(|host| site.addresses(host)).chain(other_gateways);
        let others = others.filter(|to| site.addresses(&site.host).all(|own| own != *to));
        let to_others: Vec<_> =
            others.map(Destination::Underlay).filter(|to| !to_siblings.contains(to)).collect();
        if to_siblings.is_empty() && to_others.is_empty() {
            return Vec::new();
        }
        let Transmitter { sequence, .. } = self.transmitter;
        let carried = &self.layout.own.carried;
        let vid = sequence.checked_rem(carried.len()).and_then(|nth| carried.iter().nth(nth));
        let overlay = vid.map_or_default(|vid| site.overlay(&self.name, vid, sequence));
        let copy = |is_for_sibling, to| {
            let flags = Flags { is_for_sibling, ..claim.flags };
            Outgoing { claim: Claim { flags, overlay, ..claim.clone() }, to }
        };
        vec![copy(true, to_siblings), copy(false, to_others)]
    }
}
