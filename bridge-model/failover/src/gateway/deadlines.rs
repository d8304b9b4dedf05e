//! Until when workers may forward (rule L2), and when they need no lease at all.
//!
//! All VIDs of a trunk share one deadline: the earliest among the gates that any running tables need.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::assignment::{Assignments, Gate, GateId, Generation};
use bridge_model::compile::Leases;
use bridge_model::replicated::NodeId;
use bridge_model::topology::{RedundancyMode, TrunkPort};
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
        };
        let mut needs = Vec::new();
        for trunk in topology.trunks.values() {
            let gateway = topology.gateway_bridges.get(&trunk.gateway_bridge);
            let is_mlag = gateway.is_some_and(|gateway| gateway.mode == RedundancyMode::Mlag);
            let lag = topology.lag_of_trunk(trunk).filter(|_| is_mlag);
            let here = topology.links_of_trunk(trunk).iter().filter(|link| link.host == view.host);
            for interface in here.filter_map(|link| view.interface_id(&link.interface)) {
                let cell = lag.map_or(Cell::Trunk(interface), |lag| Cell::Bum(lag.name.clone()));
                needs.extend([free(Cell::Trunk(interface)), free(cell.clone())]);
                needs.extend(view.leases.as_ref().map(|leases| self.need(leases, cell, trunk)));
            }
        }
        needs
    }

    /// A trunk without an open VID needs nothing, so that data may pass to other trunks.
    fn need(&self, leases: &Leases, cell: Cell, trunk: &TrunkPort) -> Need {
        let Leases { assignments, hosts, .. } = leases;
        let open = leases.open.get(&trunk.gateway_bridge).cloned().unwrap_or_default();
        let open = open.intersection(trunk.allowed.as_ref().unwrap_or(&open));
        let gates = assignments.gates_of(&trunk.gateway_bridge);
        let gates = gates.filter(|(_, _, vids)| !vids.intersection(&open).is_empty());
        let gates = gates.map(|(id, gate, _)| (id, self.requirement(assignments, hosts, gate)));
        let carried = assignments.gates_of(&trunk.gateway_bridge).filter(|(_, _, vids)| {
            trunk.allowed.as_ref().is_none_or(|allowed| !allowed.intersection(vids).is_empty())
        });
        let carried = carried.map(|(id, ..)| id).collect();
        Need { cell, generation: assignments.generation(), gates: gates.collect(), carried }
    }

    pub(super) fn set_deadlines(&mut self) {
        let mut cells = BTreeMap::new();
        for need in self.needs.values().flatten() {
            let deadline = cells.entry(need.cell.clone()).or_insert(NEVER);
            for (gate, requirement) in &need.gates {
                *deadline = self.open_until(need.generation, *gate, *requirement).min(*deadline);
            }
        }
        self.actions.push(Action::Deadlines(cells));
    }
}
