//! Chooses the VIDs that this host withholds, requests and adopts (rules CL3 to CL8).

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::compile::Verdict;
use bridge_model::election;
use bridge_model::topology::VlanSet;
use bridge_model::types::Name;

use super::peers::{Peer, Rank};
use super::segment::Segment;
use super::{Context, Standing};

/// A sibling's ability to take part in a hand-over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Presence {
    /// A live member that can forward.
    Ready,
    /// A live member that has resigned, and hands its VIDs over on request.
    Resigned,
    /// Known, or declared, to forward nothing (rule CL5).
    Absent,
    /// Sends heartbeats but no claims: an older release, which ignores adoptions.
    Legacy,
    /// Silent, or outside this cluster.
    Unknown,
}

impl Segment {
    pub(super) fn decide(&mut self, context: &Context<'_>) {
        let (now, host) = (context.now, &context.site.host);
        self.time_bystanders(context);
        self.end_adoptions(context);
        self.forwarded.set(now, self.open_under(&self.verdict, host).union(&self.adopted));
        self.settle_conflicts(context);
        let kept = self.forwarded.vids.difference(&self.given_up(context));
        let withheld = self.claimed_elsewhere(context).difference(&kept);
        self.adopted = self.adopted.intersection(&kept);

        let is_ready = self.is_usable(context) && !self.has_resigned && !context.is_leaving;
        // A vacancy is timed while any host is ready, also by one that still listens. Otherwise a host that returns would
        // win VIDs, and begin their wait anew.
        let is_any_ready =
            is_ready || !self.carried_by(context, |one| one == Presence::Ready).is_empty();
        let adoptable = is_any_ready.then(|| self.adoptable(context));
        let wanted = adoptable.filter(|_| is_ready && self.is_informed).unwrap_or_default();
        self.adopted.add(&self.confirmed(context, &wanted));
        if context.facts.has_lease {
            self.relieved.add(&self.offered(context));
        }
        self.relieved = self.relieved.intersection(&self.adopted);

        let mut adopted = self.adopted_elsewhere(context);
        for vids in adopted.values_mut() {
            *vids = vids.difference(&kept).difference(&self.adopted);
        }
        adopted.extend(self.is_informed.then(|| (host.clone(), self.adopted.clone())));
        adopted.retain(|_, vids| !vids.is_empty());
        let has_listened = self.verdict.has_listened || self.is_informed;
        if adopted != self.verdict.adopted {
            self.transmitter.inform_hosts();
        }
        self.verdict =
            Verdict { has_listened, withheld: withheld.difference(&self.adopted), adopted };
        self.forwarded.set(now, self.open_under(&self.verdict, host).union(&self.adopted));

        let mut requested = wanted;
        if is_ready && !self.is_behind(context) {
            requested.add(&self.entitled.difference(&self.withdrawn_by(context, host)));
        }
        for peer in self.rivals(context).filter(|peer| peer.rank() > self.rank(context)) {
            requested = requested.difference(&peer.requested());
        }
        self.requested.set(now, requested.difference(&self.forwarded.vids));
    }

    fn rank(&self, context: &Context<'_>) -> Rank {
        (self.verdict.has_listened, context.standing, Reverse(context.run))
    }

    pub(super) fn presence(&self, context: &Context<'_>, host: &Name) -> Presence {
        let (now, runs) = (context.now, self.runs_of(host));
        let live = runs.clone().filter(|run| run.is_live(now) && !run.has_left(now));
        match live.max_by_key(|run| run.last_heard) {
            Some(run) if run.is_member() && run.claim.flags.has_resigned => Presence::Resigned,
            Some(run) if run.is_member() => Presence::Ready,
            Some(_) if context.is_alone => Presence::Absent,
            Some(_) => Presence::Unknown,
            None if runs.clone().any(|run| run.has_left(now) && run.is_live(now)) => {
                Presence::Absent
            }
            None if context.facts.heartbeating.contains(host) => {
                // After a stall, a member's heartbeats may return before its claims.
                let has_stalled = runs.clone().any(|run| run.is_member() && !run.has_left(now));
                if has_stalled && !context.has_legacy_members {
                    Presence::Unknown
                } else {
                    Presence::Legacy
                }
            }
            None if runs.clone().any(|run| run.has_left(now)) => Presence::Absent,
            None => {
                let is_silent = now >= self.listening_since + context.hold_time()
                    && runs.clone().all(|run| self.is_silent(now, run));
                let is_declared = context.is_alone
                    || self.layout.fails_over_on_silence
                        && context.standing == Standing::Static
                        && !runs.clone().any(|run| run.may_be_live(now));
                if is_silent && is_declared { Presence::Absent } else { Presence::Unknown }
            }
        }
    }

    /// Returns the VIDs carried by the siblings whose presence satisfies `test`.
    fn carried_by(&self, context: &Context<'_>, test: impl Fn(Presence) -> bool) -> VlanSet {
        let siblings = self.layout.siblings.iter();
        let chosen = siblings.filter(|(host, _)| test(self.presence(context, host)));
        chosen.fold(VlanSet::default(), |all, (_, share)| all.union(&share.carried))
    }

    /// Returns the VIDs that `host` has withdrawn, because its switch port lacks them (rule CL8).
    fn withdrawn_by(&self, context: &Context<'_>, host: &Name) -> VlanSet {
        let fault = context.facts.trunk_faults.get(&(self.name.clone(), host.clone()));
        fault.map_or_default(|fault| fault.withdrawn.clone())
    }

    /// Returns the VIDs that siblings have withdrawn, and that this host can forward only by adoption.
    fn offered(&self, context: &Context<'_>) -> VlanSet {
        let siblings = self.layout.siblings.keys();
        let all = siblings
            .fold(VlanSet::default(), |all, host| all.union(&self.withdrawn_by(context, host)));
        all.difference(&self.entitled)
    }

    /// Returns the peers whose claims are still in force.
    pub(super) fn rivals<'a>(&'a self, context: &'a Context<'_>) -> impl Iterator<Item = &'a Peer> {
        self.peers.values().filter(|peer| {
            let host = &peer.claim.host;
            let sibling = self.layout.siblings.get(host).filter(|_| peer.is_same_site);
            if peer.is_verified() {
                let is_void = sibling.is_some_and(|sibling| {
                    sibling.is_passed_over && peer.claim.standing != Standing::Static
                        || self.presence(context, host) == Presence::Absent
                });
                peer.is_live(context.now) || !is_void
            } else {
                let is_only_evidence = sibling.is_some() && self.runs_of(host).next().is_none();
                is_only_evidence && context.standing == Standing::Static && !context.is_alone
            }
        })
    }

    /// Whether this host uses the static election while a sibling uses leases, so that this host's state is out of
    /// date.
    pub(super) fn is_behind(&self, context: &Context<'_>) -> bool {
        context.standing == Standing::Static
            && self.rivals(context).any(|peer| {
                peer.claim.standing != Standing::Static
                    && peer.is_same_site
                    && self.layout.siblings.contains_key(&peer.claim.host)
                    && (peer.is_live(context.now) || !peer.is_member())
            })
    }

    /// Returns the VIDs to withhold because other hosts forward or request them (rule CL3).
    fn claimed_elsewhere(&self, context: &Context<'_>) -> VlanSet {
        let is_closed = self.is_behind(context) || context.is_leaving;
        let mut claimed = if is_closed { self.layout.shared.clone() } else { VlanSet::default() };
        for peer in self.rivals(context) {
            let mut vids = peer.claimed();
            // The static election resumes by a timer, even if the peer has missed the last assignment and keeps its lease.
            if peer.shares_leases(context) && !context.facts.are_leases_ending {
                vids = vids.difference(&peer.claim.entitled).union(&peer.won);
            } else if !peer.is_verified() {
                vids = vids.intersection(&self.layout.shared);
            }
            claimed.add(&vids);
        }
        claimed
    }

    /// Yields contested VIDs to higher-ranking peers (rule CL7). A claim sent before this host opened a VID does not
    /// count as a conflict.
    fn settle_conflicts(&mut self, context: &Context<'_>) {
        let (rank, mut doubled) = (self.rank(context), VlanSet::default());
        for peer in self.peers.values_mut().filter(|peer| peer.is_verified()) {
            let is_current = peer.is_live(context.now) && peer.has_seen(self.forwarded.grown);
            if is_current && !peer.shares_leases(context) {
                doubled.add(&peer.forwarded().intersection(&self.forwarded.vids));
            }
            if is_current && peer.rank() > rank {
                peer.won.add(&self.forwarded.vids);
            }
            peer.won = peer.won.intersection(&peer.forwarded());
        }
        self.regained.add(&self.doubled.difference(&doubled).intersection(&self.forwarded.vids));
        self.doubled = doubled;
    }

    /// Returns the VIDs that this host stops forwarding in favour of another host (rules CL4 and CL6 to CL8).
    fn given_up(&self, context: &Context<'_>) -> VlanSet {
        let mut vids =
            if context.is_leaving { self.layout.shared.clone() } else { VlanSet::default() };
        let is_revertive = context.standing != Standing::Static || context.has_legacy_members;
        let mut on_request = self.withdrawn_by(context, &context.site.host);
        if is_revertive {
            on_request.add(&self.adopted);
        }
        let suspended = self.adopted.difference(&self.verdict.adopted_by(&context.site.host));
        for peer in
            self.peers.values().filter(|peer| peer.is_verified() && peer.is_live(context.now))
        {
            vids.add(&peer.won);
            vids.add(&suspended.intersection(&peer.forwarded()));
            if peer.claim.flags.is_listening || !peer.has_seen(self.forwarded.grown) {
                continue;
            }
            let is_superior = peer.claim.standing == Standing::Leased
                && context.standing != Standing::Leased
                && peer.is_same_site
                && (peer.is_member() || self.layout.siblings.contains_key(&peer.claim.host));
            if is_superior || peer.is_member() && self.has_resigned {
                vids.add(&peer.requested());
            } else if peer.is_member() {
                vids.add(&peer.requested().intersection(&on_request));
            }
        }
        vids
    }

    /// Ends the adoption of VIDs to which this host is now entitled, without a forwarding gap (rule CL6). A VID stays
    /// adopted if it would otherwise need a lease while all siblings that carry it are absent, or one is starting.
    fn end_adoptions(&mut self, context: &Context<'_>) {
        if self.adopted.is_empty() {
            return;
        }
        let needless = self
            .entitled
            .difference(&self.leased_alone(context))
            .difference(&self.leased_beside_a_start(context));
        let mut unsafe_vids = self.carried_by(context, |presence| presence == Presence::Legacy);
        // A sibling with a lease reopens its VIDs when this host has been silent for the hold time.
        let recently = context.now.saturating_sub(context.hold_time() / 2);
        let hears_this_host = |host| self.runs_of(host).any(|run| run.has_seen(recently));
        // Without a lease, this host may have missed the assignment that names the holders.
        let may_reopen =
            |host: &&Name| !context.facts.has_lease || context.facts.holders.contains(*host);
        if context.standing != Standing::Static
            && !self.layout.siblings.keys().filter(may_reopen).all(hears_this_host)
        {
            unsafe_vids.add(&self.relieved);
        }
        let carried = self.adopted.intersection(&self.layout.own.carried);
        self.adopted = carried.difference(&needless).difference(&unsafe_vids);
    }

    /// The VIDs that would need a lease although every sibling that carries them is absent.
    fn leased_alone(&self, context: &Context<'_>) -> VlanSet {
        if context.standing == Standing::Static {
            return VlanSet::default();
        }
        let vids = if context.is_alone { &self.layout.own.carried } else { &self.layout.shared };
        vids.difference(&self.carried_by(context, |presence| presence != Presence::Absent))
    }

    /// The VIDs of siblings that are still listening. After a quick restart this host's lease may rest on their last run,
    /// and the new one renews it only when it has the assignment.
    fn leased_beside_a_start(&self, context: &Context<'_>) -> VlanSet {
        let is_starting = |run: &Peer| {
            // A resigned host may never finish listening, so its lease shows that its start is over.
            let is_back = run.claim.flags.has_resigned && run.claim.standing == Standing::Leased;
            run.is_live(context.now) && run.claim.flags.is_listening && !is_back
        };
        let siblings = self.layout.siblings.iter().filter(|_| context.standing != Standing::Static);
        let starting = siblings.filter(|(host, _)| self.runs_of(host).any(is_starting));
        starting.fold(VlanSet::default(), |all, (_, share)| all.union(&share.carried))
    }

    /// Returns the VIDs that this host should adopt (rules CL4, CL5 and CL8).
    fn adoptable(&mut self, context: &Context<'_>) -> VlanSet {
        let mut taken = self.adopted.union(&self.withdrawn_by(context, &context.site.host));
        let mut of_silent_runs = VlanSet::default();
        for peer in self.rivals(context) {
            if !peer.is_member() {
                taken.add(&peer.claimed());
            } else if !peer.is_live(context.now) {
                of_silent_runs.add(&peer.claimed());
            } else if !peer.claim.flags.has_resigned {
                // A request ends a withdrawal, sooner than the peer's next report can.
                let withdrawn = self.withdrawn_by(context, &peer.claim.host);
                taken.add(&peer.forwarded().difference(&withdrawn).union(&peer.requested()));
            }
        }
        taken.add(&self.unconfirmable(context));
        // The claims of a restarted sibling's last run bar an adoption, but do not put off the wait for a lease: they
        // last for as long as this host's trunk is down.
        let awaited = self.layout.shared.difference(&taken).difference(&self.forwarded.vids);
        taken.add(&of_silent_runs);
        let mut vacant = self.layout.shared.difference(&taken);
        if context.standing == Standing::Static && !self.is_behind(context) {
            self.vacancy_due = None;
            let siblings = self.layout.siblings.iter();
            let out = siblings.filter(|(host, _)| self.presence(context, host) != Presence::Ready);
            let elected =
                out.fold(self.offered(context), |all, (_, share)| all.union(&share.elected));
            return self.won_among_ready(context, vacant.intersection(&elected));
        }
        vacant = vacant.difference(&self.forwarded.vids);
        self.vacancy_due = (!awaited.is_empty()).then(|| self.end_of_wait(context));
        let alone = self.leased_alone(context).difference(&taken);
        let due = match (self.is_overdue(context), context.facts.has_lease) {
            (true, _) => vacant,
            (false, true) => vacant.intersection(&self.offered(context)),
            (false, false) => return alone,
        };
        self.won_among_ready(context, due).union(&alone)
    }

    /// Returns the VIDs whose adoption a sibling would have to confirm, and cannot.
    fn unconfirmable(&self, context: &Context<'_>) -> VlanSet {
        let mut vids = VlanSet::default();
        for (host, share) in &self.layout.siblings {
            match self.presence(context, host) {
                Presence::Unknown if self.is_silent_bystander(context, host) => {
                    vids.add(&share.carried.difference(&self.offered(context)));
                }
                Presence::Unknown | Presence::Legacy => vids.add(&share.carried),
                Presence::Ready | Presence::Resigned | Presence::Absent => {}
            }
        }
        vids
    }

    fn time_bystanders(&mut self, context: &Context<'_>) {
        let holders = &context.facts.holders;
        let is_holder = context.facts.has_lease && holders.contains(&context.site.host);
        let hosts =
            self.layout.siblings.keys().filter(|host| is_holder && !holders.contains(*host));
        let since = |host| self.bystanders.get(host).copied().unwrap_or(context.now);
        self.bystanders = hosts.map(|host| (host.clone(), since(host))).collect();
    }

    /// Whether a sibling has been a bystander, and silent, for the hold time. It has then ended its adoptions by rule
    /// CL8 because this host does not hear it, and cannot begin one without this host's confirmation.
    fn is_silent_bystander(&self, context: &Context<'_>, host: &Name) -> bool {
        let since = self.bystanders.get(host).map(|since| self.listening_since.max(*since));
        since.is_some_and(|since| context.now >= since + context.hold_time())
            && self.runs_of(host).all(|run| self.is_silent(context.now, run))
    }

    /// When the wait for a lease ends. Siblings share the vacant VIDs out, so the first to have waited in full ends the
    /// wait of all: one that has just restarted would otherwise keep its share down.
    fn end_of_wait(&self, context: &Context<'_>) -> Duration {
        let has_waited = |peer: &Peer| {
            let flags = peer.claim.flags;
            peer.is_member() && peer.is_live(context.now) && flags.is_overdue && !flags.has_resigned
        };
        if self.rivals(context).any(has_waited) {
            return context.now;
        }
        self.vacancy_due.unwrap_or(context.now + context.timing.vacancy())
    }

    pub(super) fn is_overdue(&self, context: &Context<'_>) -> bool {
        self.vacancy_due.is_some_and(|due| context.now >= due)
    }

    /// Keeps the `vids` that this host wins by rendezvous hashing among the ready hosts, so that two hosts seldom
    /// request the same VID.
    fn won_among_ready(&self, context: &Context<'_>, mut vids: VlanSet) -> VlanSet {
        let host = &context.site.host;
        let siblings = self.layout.siblings.iter().filter(|_| !context.is_alone);
        let ready: Vec<_> = siblings
            .filter(|(host, _)| self.presence(context, host) == Presence::Ready)
            .map(|(host, share)| {
                (host, share.carried.difference(&self.withdrawn_by(context, host)))
            })
            .collect();
        vids.retain(|vid| {
            let others = ready.iter().filter(|(_, usable)| usable.contains(vid));
            election::forwarder(vid, others.map(|(host, _)| *host).chain([host])) == Some(host)
        });
        vids
    }

    /// The `wanted` VIDs that every live gateway of the site keeps closed for this host.
    fn confirmed(&self, context: &Context<'_>, wanted: &VlanSet) -> VlanSet {
        let mut confirmed = wanted.clone();
        for peer in self.rivals(context).filter(|peer| peer.is_verified() && peer.is_same_site) {
            confirmed = confirmed.difference(&peer.claimed());
            if peer.is_live(context.now) && !peer.has_left(context.now) {
                let has_answered =
                    peer.claim.flags.is_settled && peer.has_seen(self.requested.grown);
                let answered =
                    if has_answered { &self.requested.vids } else { &VlanSet::default() };
                confirmed = confirmed.intersection(&answered.union(&self.forwarded.vids));
            }
        }
        confirmed
    }

    /// Returns the VIDs that siblings have adopted, by host. The newest claim for a VID counts.
    pub(super) fn adopted_elsewhere(&self, context: &Context<'_>) -> BTreeMap<Name, VlanSet> {
        let runs = self.layout.siblings.keys().flat_map(|host| self.runs_of(host));
        let mut runs: Vec<&Peer> = runs.filter(|run| !run.is_expired(context.now)).collect();
        runs.sort_by_key(|run| Reverse(run.last_heard));
        let (mut adopted, mut newer) = (BTreeMap::new(), VlanSet::default());
        for Peer { claim, .. } in runs {
            adopted.entry(claim.host.clone()).or_insert_with(|| claim.adopted.difference(&newer));
            newer.add(&claim.forwarded());
        }
        adopted.retain(|_, vids: &mut VlanSet| !vids.is_empty());
        adopted
    }
}
