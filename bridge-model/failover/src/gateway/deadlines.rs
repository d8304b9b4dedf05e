//! Computes the workers' forwarding deadlines (rule L2), and decides which VIDs need no lease.
//!
//! All VIDs of a trunk share one deadline: the earliest among the VLAN groups that any running tables need.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::assignment::{Assignments, Generation, VlanGroup, VlanGroupId};
use bridge_model::compile::Leases;
use bridge_model::replicated::NodeId;
use bridge_model::topology::{RedundancyMode, VlanSet};
use bridge_model::types::{InterfaceId, Name};

use super::{Action, Gateway, Host};

/// The deadline of VIDs that need no lease.
pub const NEVER: Duration = Duration::MAX;

/// Identifies the traffic that one forwarding deadline controls.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DeadlineSlot {
    /// Data between bridges and the trunk on this interface, in both directions.
    Trunk(InterfaceId),
    /// BUM into this shared LAG.
    Bum(Name),
}

/// The VLAN groups whose leases determine one forwarding deadline in one set of tables.
#[derive(Debug)]
pub(super) struct Need {
    slot: DeadlineSlot,
    generation: Generation,
    pub(super) groups: BTreeMap<VlanGroupId, Requirement>,
    /// All VLAN groups with a linked VID of the slot's trunk.
    carried: BTreeSet<VlanGroupId>,
    /// The segment whose claims must be renewed, if a sibling would take over when this host goes silent.
    claim: Option<Name>,
}

impl Need {
    /// Adds the VLAN groups that standby entries have taken over.
    pub(super) fn add_taken(&mut self, taken: &BTreeSet<VlanGroupId>) {
        self.groups.extend(self.carried.intersection(taken).map(|id| (*id, Requirement::Lease)));
    }
}

/// The condition under which a host may forward a VLAN group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Requirement {
    Lease,
    /// A lease is required, but only once the host has held one. The first assignment with arbiters has no backups, and
    /// the second waits for every host, so the previous forwarder may continue until then.
    LeaseOnceHeld,
    /// The VLAN group must have had a running deadline once. The site has no other trunk for these VIDs, but had one
    /// before.
    OpenedOnce,
    /// No condition: no other host has or had a trunk for these VIDs.
    Nothing,
}

impl Gateway {
    pub(super) fn requirement(
        &self,
        assignments: &Assignments,
        hosts: &BTreeMap<NodeId, Name>,
        group: &VlanGroup,
    ) -> Requirement {
        let line = group.pair;
        if hosts.get(&line.designated) != Some(&self.host) || !assignments.current().has_arbiters()
        {
            // Without arbiters a lease never ends, once it is certain that no other host has one.
            Requirement::Lease
        } else if line.is_alone() {
            let was_alone =
                group.previous.is_none_or(|was| was.holders().all(|one| one == line.designated));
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
        group: VlanGroupId,
        requirement: Requirement,
    ) -> Duration {
        match (requirement, self.deadlines.get(&(generation, group))) {
            (Requirement::Nothing, _)
            | (Requirement::LeaseOnceHeld, None)
            | (Requirement::OpenedOnce, Some(_)) => NEVER,
            (_, until) => until.copied().unwrap_or_default(),
        }
    }

    /// Returns the leases and claims that the tables of `host` need, per deadline slot.
    pub(super) fn needs_of(&self, Host { topology, view }: Host<'_>) -> Vec<Need> {
        // Creates an entry that requires no lease, so that its slot does not keep a deadline from earlier tables.
        let free = |slot| Need {
            slot,
            generation: Generation(0),
            groups: BTreeMap::new(),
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
            let linked = topology.carried_vids(trunk).intersection(&topology.linked_vids(segment));
            let here = topology.links_of_trunk(trunk).iter().filter(|link| link.host == view.host);
            for interface in here.filter_map(|link| view.interface_id(&link.interface)) {
                let slot = lag.map_or(DeadlineSlot::Trunk(interface), |lag| {
                    DeadlineSlot::Bum(lag.name.clone())
                });
                let claimed = Need { claim: claim.cloned(), ..free(slot.clone()) };
                needs.extend([free(DeadlineSlot::Trunk(interface)), claimed]);
                let leases = view.leases.as_ref();
                needs.extend(leases.map(|one| self.need(one, slot, segment, &linked, &overruled)));
            }
        }
        needs
    }

    /// Returns the leases that a trunk needs for its open, `linked` VIDs, except those that claims have `overruled`.
    /// The assignment covers unlinked VIDs too, but their leases must not stop the trunk: they carry no data of a bridge.
    fn need(
        &self,
        leases: &Leases,
        slot: DeadlineSlot,
        segment: &Name,
        linked: &VlanSet,
        overruled: &VlanSet,
    ) -> Need {
        let Leases { assignments, hosts, .. } = leases;
        let open = leases.open.get(segment).cloned().unwrap_or_default();
        let open = open.intersection(linked).difference(overruled);
        let groups = assignments.vlan_groups_of(segment);
        let groups = groups.filter(|(_, _, vids)| !vids.intersection(&open).is_empty());
        let groups = groups.map(|(id, group, _)| (id, self.requirement(assignments, hosts, group)));
        let carried = assignments.vlan_groups_of(segment);
        let carried = carried.filter(|(_, _, vids)| !vids.intersection(linked).is_empty());
        let carried = carried.map(|(id, ..)| id).collect();
        Need {
            slot,
            generation: assignments.generation(),
            groups: groups.collect(),
            carried,
            claim: None,
        }
    }

    pub(super) fn needs_claim_deadline(&self) -> bool {
        self.needs.values().flatten().any(|need| need.claim.is_some())
    }

    pub(super) fn set_deadlines(&mut self) {
        let mut slots = BTreeMap::new();
        for need in self.needs.values().flatten() {
            let deadline = slots.entry(need.slot.clone()).or_insert(NEVER);
            if let Some(segment) = &need.claim {
                *deadline = self.claims.deadline(segment).min(*deadline);
            }
            for (group, requirement) in &need.groups {
                *deadline = self.open_until(need.generation, *group, *requirement).min(*deadline);
            }
        }
        self.actions.push(Action::Deadlines(slots));
    }
}
