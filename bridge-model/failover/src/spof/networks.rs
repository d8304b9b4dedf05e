//! Finds a network without which no gateway would reach a majority of the arbiters.

use bridge_model::replicated::{Member, MemberRole, Replicated};

use super::View;
use crate::paths::{Health, Path, PathView, underlay_address};

/// Describes the network whose failure would end all leases, if there is one. A member measures only its own `paths`
/// and derives the others from the site, so a gateway of an older release is treated as if it were upgraded.
pub(super) fn shared(state: &Replicated, view: &View, paths: &PathView) -> Option<&'static str> {
    let arbiters = &state.assignments.as_deref()?.current().arbiters;
    let is_alive = |member: &&Member| view.get(&member.id).is_some_and(|seen| seen.is_alive);
    let is_gateway = |member: &&Member| member.role == MemberRole::Gateway;
    let has_lease = |joins: &dyn Fn(&Member, &Member) -> bool| {
        state.members.iter().filter(is_gateway).filter(is_alive).any(|gateway| {
            arbiters.has_majority(|arbiter| {
                let arbiter = state.members.get(arbiter).filter(is_alive);
                arbiter.is_some_and(|one| one.id == gateway.id || joins(gateway, one))
            })
        })
    };
    // Whether at least `count` cluster addresses of `member` are up. True if no paths to it are listed, as for this
    // member itself.
    let has_addresses = |member: &Member, count: usize| {
        let own =
            paths.iter().filter(|((id, path), _)| *id == member.id && *path != Path::Underlay);
        own.clone().next().is_none()
            || own.filter(|(_, health)| **health == Health::Up).count() >= count
    };
    let by_addresses =
        |a: &Member, b: &Member, count| has_addresses(a, count) && has_addresses(b, count);
    let by_underlay = |a: &Member, b: &Member| {
        let is_lost = |end: &Member| paths.get(&(end.id, Path::Underlay)) == Some(&Health::Lost);
        underlay_address(&state.topology, a, b).is_some() && !is_lost(a) && !is_lost(b)
    };
    if !has_lease(&|_, _| true) {
        None
    } else if !has_lease(&|a, b| by_addresses(a, b, 1)) {
        Some("the underlay fails: heartbeats have no other path")
    } else if !has_lease(&|a, b| by_addresses(a, b, 2) || by_underlay(a, b)) {
        Some("the management network fails: heartbeats have no other path to a majority")
    } else {
        None
    }
}
