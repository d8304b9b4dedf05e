//! Until when workers may forward (rule L2), and when they need no lease at all.
//!
//! All VIDs of a trunk share one deadline: the earliest among the gates that any running tables need.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::assignment::{Assignments, Gate, GateId, Generation};
use bridge_model::compile::Leases;
use bridge_model::replicated::NodeId;
use bridge_model::topology::{RedundancyMode, TrunkPort, VlanSet};
use bridge_model::types::{InterfaceId, Name};

use super::{Action, Gateway, Host};

/// The deadline of what needs no lease.
pub const NEVER: Duration = Duration::MAX;

/// What has a deadline.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cell {
    /// Data between bridges and the trunk on this interface, in both directions.
    Trunk(InterfaceId),
    /// BUM into this shared LAG.
    Bum(Name),
}

/// The gates that one set of tables needs for one cell.
#[derive(Debug)]
pub(super) struct Need {
    cell: Cell,
    generation: Generation,
    pub(super) gates: BTreeMap<GateId, Requirement>,
    /// All gates with a VID that the cell's trunk may carry.
    carried: BTreeSet<GateId>,
    /// The segment whose claims must be renewed, if a sibling would take silence for absence.
    claim: Option<Name>,
}

impl Need {
    /// Standby entries have opened these gates.
    pub(super) fn add_taken(&mut self, taken: &BTreeSet<GateId>) {
        self.gates.extend(self.carried.intersection(taken).map(|id| (*id, Requirement::Lease)));
    }
}

/// What a host needs to forward by a gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Requirement {
    Lease,
    /// A lease, once it has had one. The first assignment with arbiters has no backups, and the second waits for
    /// every host, so whoever forwarded before may go on until then.
    LeaseOnceHeld,
    /// That the gate has opened once. The site has no other trunk for these VIDs, but had one before.
    OpenedOnce,
    /// Nothing: no other host has or had a trunk for these VIDs.
    Nothing,
}

impl Gateway {
    pub(super) fn requirement(
        &self,
        assignments: &Assignments,
        hosts: &BTreeMap<NodeId, Name>,
        gate: &Gate,
    ) -> Requirement {
        let line = gate.line;
        if hosts.get(&line.designated) != Some(&self.host) || !assignments.current().has_arbiters()
        {
            // Without arbiters a lease never ends, once it is sure that no other host has one.
            Requirement::Lease
        } else if line.is_alone() {
            let was_alone =
                gate.was.is_none_or(|was| was.holders().all(|one| one == line.designated));
            let never_shared = was_alone || self.is_irreplaceable;
            if never_shared { Requirement::Nothing } else { Requirement::OpenedOnce }
        } else if assignments.needs_lease(line) {
            Requirement::Lease
        } else {
            Requirement::LeaseOnceHeld
        }
    }

    pub(super) fn open_until(
        &self,
        generation: Generation,
        gate: GateId,
        requirement: Requirement,
    ) -> Duration {
        match (requirement, self.openings.get(&(generation, gate))) {
            (Requirement::Nothing, _)
            | (Requirement::LeaseOnceHeld, None)
            | (Requirement::OpenedOnce, Some(_)) => NEVER,
            (_, until) => until.copied().unwrap_or_default(),
        }
    }

    /// What the tables of `host` need.
    pub(super) fn needs_of(&self, Host { topology, view }: Host<'_>) -> Vec<Need> {
        // What needs no lease now must not keep a deadline from earlier tables.
        let free = |cell| Need {
            cell,
            generation: Generation(0),
            gates: BTreeMap::new(),
            carried: BTreeSet::new(),
            claim: None,
        };
        let mut needs = Vec::new();
        for trunk in topology.trunks.values() {
            let gateway = topology.gateway_bridges.get(&trunk.gateway_bridge);
            let is_mlag = gateway.is_some_and(|gateway| gateway.mode == RedundancyMode::Mlag);
            let lag = topology.lag_of_trunk(trunk).filter(|_| is_mlag);
            let segment = &trunk.gateway_bridge;
            let verdict = view.verdicts.as_ref().and_then(|verdicts| verdicts.get(segment));
            let adopted = verdict.map(|one| one.adopted_by(&view.host)).unwrap_or_default();
            let overruled = verdict.map(|one| one.withheld.union(&adopted)).unwrap_or_default();
            let is_exposed = view.leases.is_none()
                && gateway.is_some_and(|gateway| gateway.failover_without_witness)
                && verdict.is_some_and(|verdict| verdict.has_listened)
                && self.claims.is_shared(segment);
            let claim = (is_exposed || !adopted.is_empty()).then_some(segment);
            let here = topology.links_of_trunk(trunk).iter().filter(|link| link.host == view.host);
            for interface in here.filter_map(|link| view.interface_id(&link.interface)) {
                let cell = lag.map_or(Cell::Trunk(interface), |lag| Cell::Bum(lag.name.clone()));
                let claimed = Need { claim: claim.cloned(), ..free(cell.clone()) };
                needs.extend([free(Cell::Trunk(interface)), claimed]);
                let leases = view.leases.as_ref();
                needs.extend(leases.map(|leases| self.need(leases, cell, trunk, &overruled)));
            }
        }
        needs
    }

    /// A trunk without an open VID needs nothing, so that data may pass to other trunks. Nor do VIDs that claims have `overruled`.
    fn need(&self, leases: &Leases, cell: Cell, trunk: &TrunkPort, overruled: &VlanSet) -> Need {
        let Leases { assignments, hosts, .. } = leases;
        let open = leases.open.get(&trunk.gateway_bridge).cloned().unwrap_or_default();
        let open = open.intersection(trunk.allowed.as_ref().unwrap_or(&open)).difference(overruled);
        let gates = assignments.gates_of(&trunk.gateway_bridge);
        let gates = gates.filter(|(_, _, vids)| !vids.intersection(&open).is_empty());
        let gates = gates.map(|(id, gate, _)| (id, self.requirement(assignments, hosts, gate)));
        let carried = assignments.gates_of(&trunk.gateway_bridge).filter(|(_, _, vids)| {
            trunk.allowed.as_ref().is_none_or(|allowed| !allowed.intersection(vids).is_empty())
        });
        let carried = carried.map(|(id, ..)| id).collect();
        Need {
            cell,
            generation: assignments.generation(),
            gates: gates.collect(),
            carried,
            claim: None,
        }
    }

    pub(super) fn needs_claim_deadline(&self) -> bool {
        self.needs.values().flatten().any(|need| need.claim.is_some())
    }

    pub(super) fn set_deadlines(&mut self) {
        let mut cells = BTreeMap::new();
        for need in self.needs.values().flatten() {
            let deadline = cells.entry(need.cell.clone()).or_insert(NEVER);
            if let Some(segment) = &need.claim {
                *deadline = self.claims.deadline(segment).min(*deadline);
            }
            for (gate, requirement) in &need.gates {
                *deadline = self.open_until(need.generation, *gate, *requirement).min(*deadline);
            }
        }
        self.actions.push(Action::Deadlines(cells));
    }
}
