//! How long a VID had no forwarder: from the last sign of the old one until this host's workers forward it.

use std::time::Duration;

use bridge_model::assignment::{GateId, Generation};
use bridge_model::compile::Leases;
use bridge_model::topology::{Topology, VlanSet};
use bridge_model::types::Name;

use super::{Action, Gateway};
use crate::lease::Succession;

/// VIDs that this host has taken over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Takeover {
    /// Their gateway bridge.
    pub gateway: Name,
    /// The VIDs.
    pub vids: VlanSet,
    /// The host that forwarded them before.
    pub from: Name,
    /// It was a fail-over, and not a switchover.
    pub had_failed: bool,
    /// The longest that they can have been without a forwarder.
    pub gap: Duration,
}

impl Takeover {
    /// The part that concerns linked VLANs, if any. This takes a while on a large site, so the machine leaves it out.
    pub fn of_linked(self, topology: &Topology) -> Option<Self> {
        let vids = self.vids.intersection(&topology.linked_vids(&self.gateway));
        (!vids.is_empty()).then_some(Self { vids, ..self })
    }
}

impl Gateway {
    pub(super) fn note_succession(
        &mut self,
        now: Duration,
        gate: (Generation, GateId),
        succession: Succession,
    ) {
        self.successions.insert(gate, (succession, now.saturating_sub(succession.silence)));
    }

    /// Every worker runs tables with these leases.
    pub(super) fn record_takeovers(&mut self, now: Duration, leases: &Leases) {
        let generation = leases.assignments.generation();
        self.successions.retain(|(of, _), _| of.next() >= generation);
        if self.successions.is_empty() {
            return;
        }
        for (gateway, open) in &leases.open {
            let previous = leases.assignments.previous();
            let place_before =
                previous.and_then(|old| old.segments.keys().position(|name| name == gateway));
            let gates = leases.assignments.gates_of(gateway);
            let gates = gates.map(|(id, gate, vids)| (id, gate, vids.intersection(open)));
            for (id, gate, vids) in gates.filter(|(_, _, vids)| !vids.is_empty()) {
                // A gate can open in one generation and get its tables only in the next.
                let is_its = |key: &(Generation, GateId), succession: &Succession| {
                    *key == (generation, id)
                        || key.0.next() == generation
                            && Some(succession.gate.line) == gate.was
                            && Some(usize::from(succession.gate.segment)) == place_before
                };
                let newest = self.successions.iter().rfind(|(key, (one, _))| is_its(key, one));
                let Some((_, &(succession, last_sign))) = newest else { continue };
                self.successions.retain(|key, (one, _)| !is_its(key, one));
                let Some(from) = self.all_hosts.get(&succession.from).cloned() else { continue };
                let (had_failed, gap) = (succession.had_failed, now.saturating_sub(last_sign));
                let takeover = Takeover { gateway: gateway.clone(), vids, from, had_failed, gap };
                self.actions.push(Action::TookOver(Box::new(takeover)));
            }
        }
    }
}
