//! Finds what would prevent a fail-over: too few arbiters, one network for all heartbeats, or unmonitored trunks.

mod networks;
mod unmonitored;

use std::collections::{BTreeMap, BTreeSet};

use bridge_model::assignment::{Assignments, DfPair};
use bridge_model::replicated::{NodeId, Replicated};
use bridge_model::topology::VlanSet;
use bridge_model::types::Name;

pub use self::unmonitored::unmonitored_trunks;
use crate::lease::PeerView;
use crate::member::Overview;

/// The observed state of each member.
type View = BTreeMap<NodeId, PeerView>;

/// Describes a single failure of an arbiter or a network that would end all leases. A compute host gets no
/// heartbeats, and goes by who `has_reported`.
pub(crate) fn lease_risk(
    state: &Replicated,
    heartbeats: &Overview,
    has_reported: impl Fn(&Name) -> bool,
) -> Option<String> {
    let network =
        || networks::shared(state, &heartbeats.view, &heartbeats.paths).map(str::to_owned);
    too_few_arbiters(state, &heartbeats.view, has_reported).or_else(network)
}

/// Returns the gateway bridges that have trunks on several hosts but cannot fail over if one of those hosts crashes.
pub(crate) fn without_failover(state: &Replicated) -> Vec<Name> {
    let arbitrated = state.assignments.as_deref().filter(|all| all.current().has_arbiters());
    // The first assignment with arbiters has no backup forwarders, and the second, which adds them, waits for every
    // gateway.
    let has_leases = |all: &Assignments| {
        all.vlan_groups().iter().all(|group| group.pair.is_alone() || all.needs_lease(group.pair))
    };
    if arbitrated.is_some_and(has_leases) {
        return Vec::new();
    }
    let mut hosts: BTreeMap<&Name, BTreeSet<&Name>> = BTreeMap::new();
    for trunk in state.topology.trunks.values() {
        let links = state.topology.links_of_trunk(trunk).iter().map(|link| &link.host);
        hosts.entry(&trunk.gateway_bridge).or_default().extend(links);
    }
    let is_exposed = |gateway: &Name| {
        let gateway = state.topology.gateway_bridges.get(gateway);
        gateway.is_some_and(|gateway| arbitrated.is_some() || !gateway.failover_without_witness)
    };
    let several = hosts.into_iter().filter(|(name, hosts)| hosts.len() > 1 && is_exposed(name));
    several.map(|(name, _)| name.clone()).collect()
}

/// Returns the arbiters that are `gone`, if no majority is left and some VLAN needs a lease. A host that takes no part
/// in leases gets no heartbeats from arbiters, so this is its only way to learn that they are lost.
pub fn lost_arbiters(state: &Replicated, gone: &[Name]) -> Vec<Name> {
    let assignments = state
        .assignments
        .as_deref()
        .filter(|assignments| assignments.leased_pairs().next().is_some());
    let Some(arbiters) = assignments.map(|assignments| &assignments.current().arbiters) else {
        return Vec::new();
    };
    let lost = |arbiter| {
        let member = state.members.get(arbiter).filter(|member| gone.contains(&member.name));
        member.map(|member| member.name.clone())
    };
    if arbiters.has_majority(|arbiter| lost(arbiter).is_none()) {
        return Vec::new();
    }
    arbiters.iter().filter_map(lost).collect()
}

/// The VLANs whose DF pair satisfies `test` and needs a lease, so that they stop when too few arbiters answer. A VLAN
/// whose other hosts have all failed still needs one.
pub(crate) fn leased(state: &Replicated, gateway: &Name, test: fn(DfPair) -> bool) -> VlanSet {
    let Some(assignments) = &state.assignments else { return VlanSet::default() };
    let groups = assignments.vlan_groups_of(gateway);
    let leased =
        groups.filter(|(_, group, _)| assignments.needs_lease(group.pair) && test(group.pair));
    leased.fold(VlanSet::default(), |all, (_, _, vids)| all.union(vids))
}

/// Describes the risk if so few arbiters answer that one more failure would prevent any takeover.
fn too_few_arbiters(
    state: &Replicated,
    view: &View,
    has_reported: impl Fn(&Name) -> bool,
) -> Option<String> {
    let assignment = state.assignments.as_deref()?.current();
    let arbiters = &assignment.arbiters;
    // A restarted arbiter is heard, but does not count until an assignment names its incarnation.
    let is_alive = |arbiter: &NodeId| {
        if view.is_empty() {
            return state.members.get(*arbiter).is_some_and(|member| has_reported(&member.name));
        }
        view.get(arbiter)
            .is_some_and(|seen| seen.is_alive && assignment.admits(*arbiter, seen.incarnation))
    };
    let alive: Vec<NodeId> = arbiters.iter().filter(is_alive).collect();
    let count = arbiters.iter().count();
    // A member that hears no arbiter can conclude nothing.
    if alive.is_empty() || alive.len() > count / 2 + 1 {
        return None;
    }
    let name = |arbiter: &NodeId| state.members.get(*arbiter).map(|member| member.name.to_string());
    let names: Vec<String> = alive.iter().filter_map(name).collect();
    Some(format!("{} fails: {} of {count} arbiters answer", names.join(" or "), alive.len()))
}
