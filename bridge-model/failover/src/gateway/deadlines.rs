//! Turns the rows of the [forwarder table](forwarder_table) into the workers' deadlines (rule L2).
//!
//! All VIDs of a trunk share one deadline: the earliest among its rows in any tables that a worker may run.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::compile::{Basis, Leases, forwarder_table};
use bridge_model::topology::{Pseudowire, RedundancyMode, VlanSet};
use bridge_model::types::{InterfaceId, Name};

use super::eligibility::is_usable;
use super::{Effect, Gateway, Host};
use crate::vids::{self, Vids};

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

/// This host's rows of the forwarder table, as far as they concern one of its trunks.
#[derive(Debug)]
pub(super) struct TrunkRows {
    pub(super) segment: Name,
    interfaces: Vec<InterfaceId>,
    slots: Vec<DeadlineSlot>,
    /// The trunk's linked VIDs. The leases of other VIDs must not stop it: they carry no data of a bridge.
    linked: VlanSet,
    is_usable: bool,
    bases: Vec<Basis>,
    /// The VIDs that the trunk may forward until its deadline.
    open: VlanSet,
}

impl TrunkRows {
    /// Reads the forwarder table for each trunk of `host`.
    pub(super) fn of_all(host @ Host { topology, view }: Host<'_>) -> Vec<Self> {
        let (mut all, mut table) = (Vec::new(), None);
        let wires = topology.pseudowires(&view.host);
        for trunk in topology.trunks.values() {
            let here = topology.links_of_trunk(trunk).iter().filter(|link| link.host == view.host);
            let mut interfaces: Vec<_> =
                here.filter_map(|link| view.interface_id(&link.interface)).collect();
            if interfaces.is_empty() {
                continue;
            }
            interfaces.extend(
                wires.iter().filter(|one| one.local.name == trunk.name).map(Pseudowire::interface),
            );
            let segment = &trunk.gateway_bridge;
            let gateway = topology.gateway_bridges.get(segment);
            let is_mlag = gateway.is_some_and(|gateway| gateway.mode == RedundancyMode::Mlag);
            let mut rows = Self {
                segment: segment.clone(),
                slots: match topology.lag_of_trunk(trunk).filter(|_| is_mlag) {
                    Some(lag) => vec![DeadlineSlot::Bum(lag.name.clone())],
                    None => interfaces.iter().copied().map(DeadlineSlot::Trunk).collect(),
                },
                interfaces,
                linked: topology.carried_vids(trunk).intersection(&topology.linked_vids(segment)),
                is_usable: is_usable(host, trunk),
                bases: Vec::new(),
                open: VlanSet::default(),
            };
            let table = table.get_or_insert_with(|| forwarder_table(topology, view));
            for row in
                table.get(segment).into_iter().flatten().filter(|row| *row.forwarder == view.host)
            {
                rows.add(&row.vids, row.basis);
            }
            all.push(rows);
        }
        all
    }

    pub(super) fn add(&mut self, vids: &VlanSet, basis: Basis) {
        let vids = vids.intersection(&self.linked);
        if !vids.is_empty() && !self.bases.contains(&basis) {
            self.bases.push(basis);
        }
        if self.is_usable {
            self.open.add(&vids);
        }
    }
}

impl Gateway {
    /// Until when this host may forward a VLAN of `segment` on this basis.
    pub(super) fn deadline(&self, segment: &Name, basis: Basis) -> Duration {
        let end = |lease| self.lease_ends.get(&lease).copied();
        match basis {
            Basis::Claim => self.claims.deadline(segment),
            Basis::Lease(lease) => end(lease).unwrap_or_default(),
            Basis::FirstAssignment(lease) => end(lease).unwrap_or(NEVER),
            Basis::OnlyTrunk(Some(lease)) if !self.is_irreplaceable && end(lease).is_none() => {
                Duration::ZERO
            }
            Basis::OnlyTrunk(_) | Basis::Election => NEVER,
            Basis::Unassigned => Duration::ZERO,
        }
    }

    /// Returns the VIDs for which the assignment of `leases` gives this host a deadline that satisfies `test`.
    pub(super) fn entitled(&self, leases: &Leases, test: impl Fn(Duration) -> bool) -> Vids {
        let segments: Vec<&Name> = leases.assignments.current().segments.keys().collect();
        vids::of_groups(&leases.assignments, |id, group| {
            let segment = segments[usize::from(group.segment)];
            test(self.deadline(segment, leases.basis(&self.host, id, group)))
        })
    }

    /// The bases of the rows in all tables that a worker may run.
    pub(super) fn bases(&self) -> impl Iterator<Item = Basis> {
        self.rows.values().flatten().flat_map(|trunk| trunk.bases.iter().copied())
    }

    /// Returns the VIDs that the newest tables forward on the trunks whose deadline satisfies `test`.
    pub(super) fn open_vids(&self, test: impl Fn(Duration) -> bool) -> Vids {
        let passes = |slot| test(self.slots.get(slot).copied().unwrap_or(NEVER));
        let mut open = Vids::new();
        for trunk in self.rows.values().next_back().into_iter().flatten() {
            if trunk.slots.iter().any(passes) && !trunk.open.is_empty() {
                open.entry(trunk.segment.clone()).or_default().add(&trunk.open);
            }
        }
        open
    }

    pub(super) fn set_deadlines(&mut self, now: Duration) {
        self.note_closed(&self.open_vids(|deadline| deadline <= now));
        let mut slots = BTreeMap::new();
        for trunk in self.rows.values().flatten() {
            // An interface must not keep a deadline from earlier tables.
            for interface in &trunk.interfaces {
                slots.entry(DeadlineSlot::Trunk(*interface)).or_insert(NEVER);
            }
            let ends = trunk.bases.iter().map(|basis| self.deadline(&trunk.segment, *basis));
            let end = ends.min().unwrap_or(NEVER);
            for slot in &trunk.slots {
                let deadline = slots.entry(slot.clone()).or_insert(NEVER);
                *deadline = end.min(*deadline);
            }
        }
        self.slots.clone_from(&slots);
        self.effects.push(Effect::Deadlines(slots));
    }
}
