//! Finds access ports of transparent bridges on the interface of a trunk. Their end hosts can send into every VLAN.
//!
//! Stored sites may have such ports, so only new ones are refused.

use std::collections::BTreeSet;

use crate::topology::{Kind, ObjectRef, Topology, TopologyError, TrunkPort};
use crate::types::Name;

/// The trunk into whose VLANs this access port sends its payload's tags.
pub(super) fn exposed_trunk<'a>(site: &'a Topology, port: &Name) -> Option<&'a TrunkPort> {
    let port = site.access_ports.get(port)?;
    site.bridges.get(&port.bridge).filter(|bridge| bridge.transparent)?;
    site.trunk_on(port.binding.as_ref()?)
}

/// An error for each such port that `after` has, and `before` has not.
pub fn newly_exposed(before: &Topology, after: &Topology) -> Vec<TopologyError> {
    let index = after.index();
    let changed = before.access_ports.diff(&after.access_ports).into_iter();
    let mut ports: BTreeSet<_> = changed.map(|(name, ..)| name).collect();
    for (name, _, bridge) in before.bridges.diff(&after.bridges) {
        if bridge.is_some_and(|bridge| bridge.transparent) {
            ports.extend(index.ports_of_bridge(name));
        }
    }
    for (_, _, trunk) in before.trunks.diff(&after.trunks) {
        ports.extend(
            trunk.and_then(TrunkPort::binding).into_iter().flat_map(|on| index.ports_on(on)),
        );
    }
    let error = |port: &Name| {
        let trunk = exposed_trunk(after, port)?;
        let binding = trunk.binding()?;
        let is_new = exposed_trunk(before, port).and_then(TrunkPort::binding) != Some(binding);
        is_new.then(|| TopologyError::TaggedTaken {
            object: ObjectRef::new(Kind::AccessPort, port),
            binding: binding.clone(),
            other: ObjectRef::new(Kind::Trunk, &trunk.name),
        })
    };
    ports.into_iter().filter_map(error).collect()
}
