//! Connects the [claims](crate::claims) to the leases and the tables.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::compile::Basis;
use bridge_model::reach::Reach;
use bridge_model::types::Name;

use super::{Effect, Gateway};
use crate::claims::{Claims, Facts, Outgoing, Received, Source};
use crate::host::Faults;
use crate::vids::Vids;

impl Gateway {
    /// Returns the claims state machine, with this host's claims and those received from others.
    pub const fn claims(&self) -> &Claims {
        &self.claims
    }

    /// Returns, by host, the VIDs that other gateways announce as forwarded.
    pub fn peer_claims(&self) -> BTreeMap<Name, Vids> {
        self.claims.forwarded_by_peers(self.now)
    }

    /// Returns the VIDs that each sibling forwards by its claims, for this host's report; `None` if that is in doubt.
    pub fn sightings(&self) -> BTreeMap<Name, Option<Vids>> {
        self.claims.sightings(self.now)
    }

    /// Whether a sibling's claims arrive, and do not announce its departure.
    pub(crate) fn is_present(&self, host: &Name) -> bool {
        self.claims.of_siblings(self.now).any(|one| one.host == *host && !one.flags.is_leaving)
    }

    /// Whether the siblings know of this host's departure, or have had their time to learn of it.
    pub fn has_left(&self) -> bool {
        self.claims.has_left(self.now)
    }

    /// The time until the claims are to be polled; `None` if only an event can make that necessary.
    pub fn claims_due_in(&self) -> Option<Duration> {
        self.claims.due().map(|due| due.saturating_sub(self.now))
    }

    /// Takes a step of the claims thread: on every arrival, and when a poll [is due](Claims::due). Returns the claims to
    /// seal and send.
    #[must_use]
    pub fn poll_claims(&mut self, now: Duration, received: &[(Source, Received)]) -> Vec<Outgoing> {
        self.now = now;
        let mut outgoing = Vec::new();
        if !received.is_empty() || self.claims.due().is_some_and(|due| due <= now) {
            outgoing = self.claims.poll(now, &self.facts(now), received);
            self.note_claims(now);
            if self.bases().any(|basis| basis == Basis::Claim) {
                self.set_deadlines(now);
            }
        }
        if self.claims.take_changed() {
            self.needs_compile = true;
            self.effects.push(Effect::Wake);
        }
        outgoing
    }

    /// The trunk faults, with the VLANs that gateways withdraw because they reach none of their peers. This host withdraws
    /// only what a sibling could take now.
    fn withdrawals(&self) -> Faults {
        let mut faults = self.trunk_faults.clone();
        for (sibling, offered) in &self.moves.offered {
            for (segment, vids) in
                offered.iter().filter(|(it, _)| self.claims.is_ready(sibling, it))
            {
                faults.entry((segment.clone(), self.host.clone())).or_default().withdrawn.add(vids);
            }
        }
        for (sibling, withdrawn) in &self.moves.withdrawn {
            for (segment, vids) in withdrawn {
                faults.entry((segment.clone(), sibling.clone())).or_default().withdrawn.add(vids);
            }
        }
        faults
    }

    fn facts(&self, now: Duration) -> Facts {
        // Use half the hold time, so that a dead host's heartbeats count as lost well before its claims do.
        let recent = self.claims.timing().claim_hold() / 2;
        let age = now.saturating_sub(self.overview_at);
        let members = self.overview.view.iter();
        let heard = members.filter(|(_, view)| view.silence + age < recent && !view.flags.draining);
        let groups = self.assignments.iter().flat_map(|known| known.vlan_groups());
        let holders = groups.flat_map(|group| group.pair.holders());
        let holders = holders.filter(|member| !self.fenced.contains(member));
        Facts {
            holders: holders.filter_map(|member| self.hosts.get(&member)).cloned().collect(),
            leased: self.standby.has_leases().then(|| self.leased()),
            has_lease: self.has_arbiters() && self.overview.lease.is_some() && age < recent,
            are_leases_ending: self.assignments.is_some() && !self.has_arbiters(),
            unusable: self.uplink.unusable().clone(),
            trunk_faults: self.withdrawals(),
            has_underlay: self.uplink.reach == Reach::Reached,
            is_underlay_silent: self.is_underlay_silent(),
            heartbeating: heard.filter_map(|(member, _)| self.hosts.get(member)).cloned().collect(),
        }
    }
}
