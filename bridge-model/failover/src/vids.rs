//! Sets of VIDs across gateway bridges.

use std::collections::BTreeMap;

use bridge_model::assignment::{Assignments, VlanGroup, VlanGroupId};
use bridge_model::topology::VlanSet;
use bridge_model::types::Name;

/// VIDs by gateway bridge.
pub type Vids = BTreeMap<Name, VlanSet>;

/// Returns the VIDs of the VLAN groups that satisfy `test`.
pub(crate) fn of_groups(
    assignments: &Assignments,
    mut test: impl FnMut(VlanGroupId, &VlanGroup) -> bool,
) -> Vids {
    let mut found = Vids::new();
    for (index, segment) in assignments.current().segments.keys().enumerate() {
        for (_, _, vids) in
            assignments.vlan_groups_at(index).filter(|(id, group, _)| test(*id, group))
        {
            found.entry(segment.clone()).or_default().add(vids);
        }
    }
    found
}

pub(crate) fn add(vids: &mut Vids, more: &Vids) {
    for (gateway, more) in more {
        vids.entry(gateway.clone()).or_default().add(more);
    }
}

/// Whether any VID is also in `other`.
pub(crate) fn intersect(vids: &Vids, other: &Vids) -> bool {
    vids.iter()
        .any(|(gateway, vids)| other.get(gateway).is_some_and(|other| other.intersects(vids)))
}

/// Keeps only the VIDs that are also in `other`.
pub(crate) fn keep(vids: &mut Vids, other: &Vids) {
    vids.retain(|gateway, vids| {
        *vids = other.get(gateway).map_or_default(|other| other.intersection(vids));
        !vids.is_empty()
    });
}

/// Returns the VIDs that are not in `other`.
pub(crate) fn without(vids: &Vids, other: &Vids) -> Vids {
    let rest = |(gateway, vids): (&Name, &VlanSet)| {
        let vids = other.get(gateway).map_or_else(|| vids.clone(), |other| vids.difference(other));
        (!vids.is_empty()).then(|| (gateway.clone(), vids))
    };
    vids.iter().filter_map(rest).collect()
}
