//! Measures the gap of a takeover: from the last evidence that the old forwarder passed frames until this host's workers
//! forward the VID and have announced its MACs.

use std::time::Duration;

use bridge_model::assignment::{Generation, VlanGroupId};
use bridge_model::compile::Leases;
use bridge_model::topology::{Topology, VlanSet};
use bridge_model::types::Name;

use super::{Action, Effect, Gap, Gateway};
use crate::lease::Succession;
use crate::vids::{self, Vids};

/// VIDs that this host has taken over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Takeover {
    /// The gateway bridge of the VIDs.
    pub gateway: Name,
    pub vids: VlanSet,
    /// The previous forwarder.
    pub from: Name,
    /// True for a fail-over, false for a switchover.
    pub had_failed: bool,
    /// Upper bound on the time for which an end host in the VIDs was out of reach, even a silent one.
    pub gap: Duration,
}

impl Takeover {
    /// Restricts the takeover to linked VLANs; `None` if it has none. This is slow on a large site, so the state
    /// machine leaves it to the caller.
    pub fn of_linked(self, topology: &Topology) -> Option<Self> {
        let vids = self.vids.intersection(&topology.linked_vids(&self.gateway));
        (!vids.is_empty()).then_some(Self { vids, ..self })
    }
}

impl Gateway {
    pub(super) fn note_succession(
        &mut self,
        now: Duration,
        group: (Generation, VlanGroupId),
        succession: Succession,
    ) {
        self.successions.insert(group, (succession, now.saturating_sub(succession.silence)));
    }

    /// Since when the trunk or the underlay of `host` has passed nothing, although the host kept its lease.
    fn frames_lost_since(&self, gateway: &Name, host: &Name) -> Option<Duration> {
        let fault = self.trunk_faults.get(&(gateway.clone(), host.clone()));
        let trunk = fault.and_then(|fault| self.trunk_faults_at.checked_sub(fault.silence?));
        // Claims also cease to arrive on the underlay if the fault is at this end.
        let underlay =
            self.claims.underlay_lost(gateway, host).filter(|_| !self.uplink.is_suspect());
        trunk.into_iter().chain(underlay).min()
    }

    /// Records the takeovers that are complete once every worker runs tables with these leases.
    pub(super) fn record_takeovers(&mut self, now: Duration, leases: &Leases) {
        let generation = leases.assignments.generation();
        self.successions.retain(|(of, _), _| of.next() >= generation);
        if self.successions.is_empty() {
            return;
        }
        // Tables can hold a VID before its lease has begun.
        let mut open = self.entitled(leases, |deadline| deadline > now);
        vids::keep(&mut open, &leases.open);
        for (gateway, open) in &vids::without(&open, &self.claims.closed()) {
            let previous = leases.assignments.previous();
            let index_before =
                previous.and_then(|old| old.segments.keys().position(|name| name == gateway));
            let groups = leases.assignments.vlan_groups_of(gateway);
            let groups = groups.map(|(id, group, vids)| (id, group, vids.intersection(open)));
            for (id, group, vids) in groups.filter(|(_, _, vids)| !vids.is_empty()) {
                // A VLAN group can get its lease in one generation and its tables only in the next.
                let is_its = |key: &(Generation, VlanGroupId), succession: &Succession| {
                    *key == (generation, id)
                        || key.0.next() == generation
                            && Some(succession.group.pair) == group.previous
                            && Some(usize::from(succession.group.segment)) == index_before
                };
                let newest = self.successions.iter().rfind(|(key, (one, _))| is_its(key, one));
                let Some((_, &(succession, last_sign))) = newest else { continue };
                self.successions.retain(|key, (one, _)| !is_its(key, one));
                let Some(from) = self.all_hosts.get(&succession.from).cloned() else { continue };
                let had_failed = succession.had_failed;
                let lost = self.frames_lost_since(gateway, &from).filter(|_| had_failed);
                let gap = now.saturating_sub(lost.map_or(last_sign, |lost| lost.min(last_sign)));
                let began = now.saturating_sub(gap);
                let is_of_trunk = lost.is_some() && self.has_copies_from(&from, began);
                let unreported = self.gap(gateway.clone(), vids.clone(), began);
                self.gaps.push((Gap { is_of_trunk, ..unreported }, last_sign));
                let takeover = Takeover { gateway: gateway.clone(), vids, from, had_failed, gap };
                self.taken_over.push((takeover, now));
            }
        }
    }

    /// Records the takeovers of leased VIDs that have just opened. An assignment names only the holders of the one
    /// before it. If a VID had none, or they never forwarded it, its last claim shows whom this host succeeds.
    pub(super) fn record_openings(&mut self, now: Duration, opened: &Vids) {
        let Some(running) = self.standby.running().filter(|_| self.has_arbiters()) else { return };
        self.record_takeovers(now, &running);
        let mut rest = self.leased();
        vids::keep(&mut rest, opened);
        for (Takeover { gateway, vids, .. }, _) in &self.taken_over {
            rest = vids::without(&rest, &[(gateway.clone(), vids.clone())].into());
        }
        for (claimed_at, sibling, found) in self.by_last_claim(&rest) {
            let Some(from) = sibling else { continue };
            for (gateway, vids) in found {
                let (from, gap) = (from.clone(), now.saturating_sub(claimed_at));
                self.taken_over
                    .push((Takeover { gateway, vids, from, had_failed: true, gap }, now));
            }
        }
    }

    /// Reports the takeovers whose first announcements have been sent.
    pub(super) fn report_takeovers(&mut self) {
        if self.taken_over.is_empty() || self.has_unsent_round() {
            return;
        }
        for (mut takeover, since) in self.taken_over.drain(..) {
            takeover.gap += self.announcements.sent_at.saturating_sub(since);
            self.actions.push(Action::TookOver(Box::new(takeover)));
        }
        self.effects.push(Effect::Wake);
    }
}
