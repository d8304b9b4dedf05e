//! The forwarder table: which host forwards each VLAN, and on what basis (redundancy rule 2).
//!
//! Nothing else decides whether this host forwards a VLAN. The compiler opens its rows, each row's [`Basis`] names the
//! workers' deadline, and MACs are announced when a row comes into force.

use std::collections::BTreeMap;

use super::DfRoles;
use crate::assignment::{Generation, VlanGroup, VlanGroupId};
use crate::compile::input::{HostView, Leases};
use crate::topology::{Topology, VlanSet};
use crate::types::Name;

/// Identifies the lease of a VLAN group.
pub type LeaseId = (Generation, VlanGroupId);

/// Why a host may forward a VLAN, and therefore until when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Basis {
    /// The host has adopted the VLAN, or is elected where siblings act on silence. Ends unless it renews its claim.
    Claim,
    /// The static election. Never ends.
    Election,
    /// Ends with the lease.
    Lease(LeaseId),
    /// The first assignment with arbiters. It has no backups, and the second waits for every host, so the elected host
    /// continues until it has had this lease.
    FirstAssignment(LeaseId),
    /// No other host has a trunk for the VLAN. Never ends; but if the VLAN was shared, it begins only with this lease.
    OnlyTrunk(Option<LeaseId>),
    /// The VLAN is open, but not in the assignment, so no lease can run.
    Unassigned,
}

/// The VIDs of one gateway bridge that have the same forwarder and basis.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwarderRow<'a> {
    pub vids: VlanSet,
    pub forwarder: &'a Name,
    pub basis: Basis,
}

/// Returns the forwarder table of the linked VLANs, by gateway bridge. A VLAN has at most one row, and none if it is
/// closed here or rests on another host's lease, which this host cannot know.
pub fn forwarder_table<'a>(
    topology: &'a Topology,
    view: &'a HostView,
) -> BTreeMap<&'a Name, Vec<ForwarderRow<'a>>> {
    let roles = DfRoles::new(topology, view);
    let rows = |&gateway: &&'a Name| (gateway, roles.rows(gateway, &topology.linked_vids(gateway)));
    roles.claimed.keys().map(rows).collect()
}

impl<'a> DfRoles<'a> {
    /// Returns the rows of the forwarder table for `vids`. Adoptions come first; then the leases or, without them, the
    /// static election decide, except where claims keep this host closed.
    pub(crate) fn rows(&self, gateway: &Name, vids: &VlanSet) -> Vec<ForwarderRow<'a>> {
        let Some(claimed) = self.claimed.get(gateway) else { return Vec::new() };
        let (mut rows, mut rest) = (Vec::new(), vids.clone());
        let mut add = |vids: &VlanSet, forwarder: &'a Name, basis: Basis| {
            let vids = vids.intersection(&rest);
            rest = rest.difference(&vids);
            rows.extend((!vids.is_empty()).then_some(ForwarderRow { vids, forwarder, basis }));
        };
        for (host, adopted) in claimed.verdict.into_iter().flat_map(|verdict| &verdict.adopted) {
            add(adopted, host, Basis::Claim);
        }
        if let Some(leases) = self.leases
            && let Some(open) = leases.open.get(gateway)
        {
            let open = open.difference(&claimed.closed);
            for (id, group, vids) in leases.assignments.vlan_groups_of(gateway) {
                add(&vids.intersection(&open), self.here, leases.basis(self.here, id, group));
            }
            add(&open, self.here, Basis::Unassigned);
        }
        let basis = if claimed.is_lost_by_silence { Basis::Claim } else { Basis::Election };
        for (host, won) in self.elected.shares(gateway, vids) {
            let won = if host == self.here { won.difference(&claimed.closed) } else { won };
            add(&won, host, basis);
        }
        rows
    }
}

impl Leases {
    /// The basis on which `host` would forward a VLAN group of the assignment.
    pub fn basis(&self, host: &Name, id: VlanGroupId, group: &VlanGroup) -> Basis {
        let (lease, pair) = ((self.assignments.generation(), id), group.pair);
        let is_df = self.hosts.get(&pair.designated) == Some(host);
        // Without arbiters a lease never ends, once it is certain that no other host has one.
        if !is_df
            || !self.assignments.current().has_arbiters()
            || self.assignments.needs_lease(pair)
        {
            Basis::Lease(lease)
        } else if pair.is_alone() {
            let was_shared =
                group.previous.is_some_and(|was| was.holders().any(|one| one != pair.designated));
            Basis::OnlyTrunk(was_shared.then_some(lease))
        } else {
            Basis::FirstAssignment(lease)
        }
    }
}
