//! The other claimants of a segment: which claims are accepted, how far they are trusted, and when they expire.

use std::cmp::Reverse;
use std::time::Duration;

use bridge_model::topology::VlanSet;
use bridge_model::types::{Name, VlanId};

use super::segment::Segment;
use super::{Claim, Conflict, Context, ROUNDS, Received, Run, Source, Standing};

/// Maximum number of peers per segment and trust level, because an end host can forge any number of them.
const MAX_PEERS: usize = 32;
/// Lifetime of an expiring claim, in hold times. Some gateways send only one claim per hold time.
const EXPIRY: u32 = 3;
/// For how long after a next hop's last answer a gateway claims to have an underlay.
const ANSWER_LIFETIME: Duration = Duration::from_millis(2500);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Trust {
    /// An end host could have sent the claim.
    Unverified,
    /// The claim came over the underlay, but is not sealed with this cluster's key.
    OtherCluster,
    Member,
}

/// A gateway's priority in a conflict: the gateway with the higher rank keeps a contested VID (rule CL7).
pub(super) type Rank = (bool, Standing, Reverse<Run>);

/// The state of another gateway that sends claims. Each run of its process is a separate peer.
#[derive(Debug)]
pub(super) struct Peer {
    /// The peer's newest claim.
    pub(super) claim: Claim,
    pub(super) trust: Trust,
    pub(super) last_heard: Duration,
    /// When an unverifiable claim of this peer last arrived. A gateway of another cluster sends only such claims on
    /// the trunk.
    pub(super) last_heard_unverified: Option<Duration>,
    /// For a member: when it was last heard on a trunk, and in which VLAN.
    pub(super) heard_on_trunk: Option<(Duration, VlanId)>,
    /// A time until which the peer's underlay passed frames both ways.
    underlay_passed: Option<Duration>,
    /// When a claim last showed that the peer is on this segment.
    seen_on_segment: Duration,
    /// The newest time stamp of this host that the peer has echoed.
    pub(super) echo: Option<Duration>,
    /// The peer runs some revision of this site, so all its VIDs have the same meaning here.
    pub(super) is_same_site: bool,
    /// For a peer of another site: the VIDs that it links to the same overlay as this host.
    overlap: VlanSet,
    /// The VIDs that this host has yielded to the peer.
    pub(super) won: VlanSet,
    /// The conflict with the peer, and the time from which it is reported.
    pub(super) conflict: Option<(Duration, Conflict)>,
}

impl Peer {
    fn new(now: Duration, claim: Claim, trust: Trust) -> Self {
        Self {
            claim,
            trust,
            last_heard: now,
            last_heard_unverified: None,
            heard_on_trunk: None,
            underlay_passed: None,
            seen_on_segment: now,
            echo: None,
            is_same_site: false,
            overlap: VlanSet::default(),
            won: VlanSet::default(),
            conflict: None,
        }
    }

    /// Records the path of a member's newest claim, before that replaces `self.claim`.
    fn record_path(&mut self, now: Duration, source: &Source, claim: &Claim) {
        match source {
            Source::Trunk(_, vid) => self.heard_on_trunk = Some((now, *vid)),
            Source::Underlay(_) if claim.flags.has_underlay => self.underlay_passed = Some(now),
            Source::Underlay(_) | Source::Management => {}
        }
        // A peer that resigns in the same claim has lost its carrier just now. Its answers have not expired.
        let (before, after) = (self.claim.flags, claim.flags);
        if before.has_underlay && !after.has_underlay && before.has_resigned == after.has_resigned {
            self.underlay_passed =
                self.underlay_passed.min(Some(now.saturating_sub(ANSWER_LIFETIME)));
        }
    }

    /// Since when the peer's underlay has passed nothing, if its claims have gone on for more than a round since.
    pub(super) fn underlay_lost(&self) -> Option<Duration> {
        let round = self.claim.hold_time / ROUNDS.into();
        self.underlay_passed.filter(|passed| self.last_heard > *passed + round * 3 / 2)
    }

    /// The last time at which the peer can have forwarded what it claims. A resigned peer keeps claiming its VIDs, also
    /// without carrier.
    pub(super) fn forwarded_at(&self) -> Duration {
        let on_trunk = self.heard_on_trunk.filter(|_| self.claim.flags.has_resigned);
        on_trunk.map_or(self.last_heard, |(at, _)| at)
    }

    pub(super) fn is_verified(&self) -> bool {
        self.trust > Trust::Unverified
    }

    pub(super) fn is_member(&self) -> bool {
        self.trust == Trust::Member
    }

    /// Whether the peer and this host both hold leases from the same cluster, so that they cannot forward the same VID
    /// at once.
    pub(super) fn shares_leases(&self, context: &Context<'_>) -> bool {
        self.is_member() && [context.standing, self.claim.standing] == [Standing::Leased; 2]
    }

    pub(super) fn is_live(&self, now: Duration) -> bool {
        now < self.last_heard + self.claim.hold_time
    }

    /// Whether the peer may still be running, going by claims that an end host could have forged.
    pub(super) fn may_be_live(&self, now: Duration) -> bool {
        self.last_heard_unverified.is_some_and(|at| now < at + self.claim.hold_time)
    }

    pub(super) fn is_expired(&self, now: Duration) -> bool {
        now >= self.seen_on_segment + self.claim.hold_time * EXPIRY
    }

    /// Whether the peer has shut down cleanly.
    pub(super) fn has_left(&self, now: Duration) -> bool {
        let flags = self.claim.flags;
        self.is_member() && flags.is_leaving && (flags.is_settled || !self.is_live(now))
    }

    /// Whether the peer has echoed a claim that this host sent at `stamp` or later.
    pub(super) fn has_seen(&self, stamp: Duration) -> bool {
        self.echo >= Some(stamp)
    }

    pub(super) const fn rank(&self) -> Rank {
        (!self.claim.flags.is_listening, self.claim.standing, Reverse(self.claim.run))
    }

    pub(super) fn forwarded(&self) -> VlanSet {
        self.relevant(self.claim.forwarded())
    }

    pub(super) fn entitled(&self) -> VlanSet {
        self.relevant(self.claim.entitled.clone())
    }

    pub(super) fn requested(&self) -> VlanSet {
        self.relevant(self.claim.requested.clone())
    }

    pub(super) fn claimed(&self) -> VlanSet {
        self.forwarded().union(&self.requested())
    }

    fn relevant(&self, vids: VlanSet) -> VlanSet {
        if self.is_same_site { vids } else { vids.intersection(&self.overlap) }
    }
}

impl Segment {
    /// Returns the verified runs of a host of this site. There are two after a quick restart, or if the host was
    /// cloned.
    pub(super) fn runs_of<'a>(&'a self, host: &'a Name) -> impl Iterator<Item = &'a Peer> + Clone {
        let verified = self.peers.values().filter(|peer| peer.is_verified() && peer.is_same_site);
        verified.filter(move |peer| peer.claim.host == *host)
    }

    /// Whether a claim can concern this segment.
    pub(super) fn is_addressed(&self, source: &Source, claim: &Claim) -> bool {
        match source {
            Source::Trunk(trunk, _) => self.layout.trunks.contains_key(trunk),
            Source::Underlay(_) | Source::Management => {
                claim.segment == self.digest || self.peers.contains_key(&(claim.run, claim.segment))
            }
        }
    }

    pub(super) fn receive(&mut self, context: &Context<'_>, source: &Source, received: &Received) {
        let (Context { now, site, .. }, claim) = (*context, &received.claim);
        let key = (claim.run, claim.segment);
        let echo = claim.echoes.iter().find(|(run, stamp)| *run == context.run && *stamp <= now);
        let echo = echo.map(|(_, stamp)| *stamp);
        let trust = self.trust(context, source, received, echo);
        let is_of_site = received.is_authentic
            || claim.host != site.host
                && site.topology.hosts.contains_key(&claim.host)
                && claim.vtep == site.vtep(&claim.host);
        let is_other_segment = claim.segment != self.digest;
        if is_of_site && is_other_segment {
            // Ignore the claim: loop detection handles two segments of one site that share a VLAN.
            return;
        }
        let vni = claim.overlay.vid.and_then(|vid| site.vni(&self.name, vid));
        let is_same_overlay = vni == Some(claim.overlay.vni)
            && (self.peers.contains_key(&key) || site.shares_vtep(claim));
        let is_same_site = received.is_authentic
            || is_of_site && self.layout.siblings.contains_key(&claim.host)
            || is_same_overlay && claim.flags.is_for_sibling && trust == Trust::OtherCluster;
        let vid = match source {
            Source::Trunk(_, vid) => Some(*vid).filter(|vid| claim.overlay.vid == Some(*vid)),
            Source::Underlay(_) | Source::Management => None,
        };
        let is_on_segment = is_same_site || is_same_overlay && vid.is_some();
        let is_new = !self.peers.contains_key(&key);
        if is_new && !is_on_segment {
            return;
        } else if is_new {
            self.make_room(trust);
        }
        let peer = self.peers.entry(key).or_insert_with(|| Peer::new(now, claim.clone(), trust));
        if let Some(vid) = vid.filter(|_| is_same_overlay) {
            if !peer.overlap.contains(vid) && !peer.is_same_site && !is_same_site {
                self.transmitter.answer_in(vid);
            }
            peer.overlap.insert(vid);
        } else if let Some(vid) = claim.overlay.vid.filter(|_| !is_same_overlay)
            && trust >= peer.trust
        {
            peer.overlap.remove(vid);
        }
        if (peer.trust, trust) == (Trust::OtherCluster, Trust::Unverified) {
            peer.last_heard_unverified = Some(now);
        }
        if trust == Trust::Member && claim.stamp >= peer.claim.stamp {
            peer.record_path(now, source, claim);
        }
        let is_newer = match (trust > Trust::Unverified, peer.is_verified()) {
            (true, false) => true,
            (false, true) => false,
            _ => is_new || claim.stamp > peer.claim.stamp,
        };
        if is_newer {
            // Answer a cloned host at once in the same VLAN, because it is reachable only through the trunk. If each
            // echo waited for the next round, the clone could finish listening before it got one.
            let needs_echo = received.is_authentic
                && (is_new || !peer.is_verified())
                && !self.layout.siblings.contains_key(&claim.host);
            if let Some(vid) = vid.filter(|_| needs_echo) {
                self.transmitter.answer_in(vid);
            }
            let is_unanswered = echo.is_none() || claim.flags.is_listening;
            let has_changed = !claim.has_same_state(&peer.claim) || trust != peer.trust;
            if is_new || has_changed || is_unanswered && claim.hold_time < context.hold_time() {
                self.transmitter.answer();
            }
            peer.is_same_site = is_same_site || peer.is_same_site && peer.is_verified();
            peer.echo = echo.or(peer.echo.filter(|_| peer.is_verified()));
            (peer.claim, peer.trust, peer.last_heard) = (claim.clone(), trust, now);
            let announced = if peer.is_verified() { claim.hold_time } else { Duration::ZERO };
            peer.claim.hold_time = announced.max(context.hold_time());
        }
        if is_on_segment && peer.is_live(now) {
            peer.seen_on_segment = peer.last_heard;
            self.transmitter.prefer(vid.filter(|_| trust >= peer.trust || !peer.is_member()));
        }
        self.is_dirty = true;
    }

    fn trust(
        &self,
        context: &Context<'_>,
        source: &Source,
        Received { claim, is_authentic }: &Received,
        echo: Option<Duration>,
    ) -> Trust {
        let is_verified = match source {
            Source::Management => *is_authentic,
            Source::Underlay(from) => context.site.trusts(claim, *from),
            // An end host can replay a claim of an earlier run, which cannot echo a recent time stamp.
            Source::Trunk(..) => {
                let known = self.peers.get(&(claim.run, claim.segment));
                let is_fresh = echo.is_some_and(|echo| context.now < echo + context.hold_time());
                *is_authentic && (is_fresh || known.is_some_and(Peer::is_verified))
            }
        };
        match (is_verified, is_authentic) {
            (true, true) => Trust::Member,
            (true, false) => Trust::OtherCluster,
            (false, _) => Trust::Unverified,
        }
    }

    fn make_room(&mut self, trust: Trust) {
        let alike = self.peers.iter().filter(|(_, peer)| peer.trust == trust);
        if alike.clone().count() >= MAX_PEERS
            && let Some((&oldest, _)) = alike.min_by_key(|(_, peer)| peer.last_heard)
        {
            self.peers.remove(&oldest);
        }
    }

    pub(super) fn expire_peers(&mut self, context: &Context<'_>) {
        let now = context.now;
        let is_over = |peer: &Peer| {
            let host = &peer.claim.host;
            let is_sibling = peer.is_same_site && self.layout.siblings.contains_key(host);
            if !(peer.is_verified() && is_sibling) || self.layout.trunks.is_empty() {
                return peer.is_expired(now);
            }
            let has_restarted = self.runs_of(host).any(|run| run.last_heard > peer.last_heard);
            if peer.has_left(now) {
                return has_restarted;
            }
            self.is_silent(now, peer) && (has_restarted || context.facts.has_lease)
        };
        let over = self.peers.iter().filter(|(_, peer)| is_over(peer));
        for key in over.map(|(key, _)| *key).collect::<Vec<_>>() {
            self.peers.remove(&key);
        }
    }

    /// Whether the peer has been silent for its hold time. Silence counts only while this host runs and its trunk is
    /// up.
    pub(super) fn is_silent(&self, now: Duration, peer: &Peer) -> bool {
        now >= peer.last_heard.max(self.listening_since) + peer.claim.hold_time
    }
}
