//! Finds the VLANs that a crashed gateway had adopted. The static election does not show them.

use std::collections::BTreeSet;

use bridge_model::replicated::{Replicated, Waiting};
use bridge_model::topology::VlanSet;
use bridge_model::types::Name;

use super::Missing;

/// Adds to `waiting` the VLANs that a missing gateway carries and that no other is forwarding. Without arbiters the
/// missing gateway's last claim overrides the static election.
pub(super) fn add(state: &Replicated, missing: &Missing, waiting: &mut Vec<Waiting>) {
    let has_arbiters = state.assignments.as_deref().is_some_and(|all| all.current().has_arbiters());
    if has_arbiters || missing.gone.is_empty() {
        return;
    }
    for gateway in state.topology.gateway_bridges.values() {
        let name = &gateway.name;
        for (vid, paths) in state.vlan_paths(gateway, |_| true) {
            let (gone, others): (BTreeSet<Name>, BTreeSet<Name>) = paths
                .into_iter()
                .map(|path| path.host)
                .partition(|host| missing.gone.contains(host));
            let is_idle = |host| {
                let forwarded = missing.forwarding.get(host);
                forwarded.is_some_and(|all| all.get(name).is_none_or(|vids| !vids.contains(vid)))
            };
            let is_listed =
                waiting.iter().any(|one| one.gateway == *name && one.vids.contains(vid));
            if is_listed || gone.is_empty() || !others.iter().all(is_idle) {
                continue;
            }
            let entry = Waiting {
                gateway: name.clone(),
                hosts: gone,
                drained: BTreeSet::new(),
                trunk_down: BTreeSet::new(),
                missing_and_drained: BTreeSet::new(),
                vids: VlanSet::from_iter([vid]),
            };
            match waiting.iter_mut().find(|one| (&one.gateway, &one.hosts) == (name, &entry.hosts))
            {
                Some(same_hosts) => same_hosts.vids.add(&entry.vids),
                None => waiting.push(entry),
            }
        }
    }
}
