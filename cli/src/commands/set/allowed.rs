//! `allowed+=LIST` and `allowed-=LIST`: adding VLANs to a trunk and removing them.

use bridge_model::replicated::Object;
use bridge_model::topology::{AllowedVlans, GatewayBridge, Topology, TrunkPort, VlanSet};

use super::super::assignment::Assignment;
use super::assign;
use crate::failure::Failure;

pub(super) fn is_relative(assignment: &Assignment) -> bool {
    matches!(assignment.key(), "allowed+" | "allowed-")
}

/// Replaces `allowed+=` and `allowed-=` with assignments of the resulting lists.
pub(super) fn resolve_relative(
    site: &Topology,
    current: &Object,
    assignments: Vec<Assignment>,
) -> Result<Vec<Assignment>, Failure> {
    let mut done = Vec::new();
    for assignment in assignments {
        if !is_relative(&assignment) {
            done.push(assignment);
            continue;
        }
        let refuse = |why: &str| {
            Failure::Site(format!("{}: {}=: {why}", current.reference(), assignment.key()))
        };
        let vids = match assignment.text().unwrap_or_default().parse::<AllowedVlans>() {
            Ok(AllowedVlans::Only(vids)) => vids,
            Ok(AllowedVlans::Linked) => return Err(refuse("expected VIDs such as 10,20-30")),
            Err(why) => return Err(refuse(&why.to_string())),
        };
        let earlier: Vec<_> = done.iter().filter(|it| it.key() == "allowed").cloned().collect();
        let so_far = assign(current, &earlier)?;
        let Object::Trunk(trunk) = so_far.bare() else {
            return Err(refuse("only a trunk has this key"));
        };
        let before = trunk.allowed.clone().unwrap_or_else(|| implied_list(site, trunk));
        let is_addition = assignment.key() == "allowed+";
        let after = if is_addition { before.union(&vids) } else { before.difference(&vids) };
        done.push(if is_addition && trunk.allowed.is_none() && after == before {
            Assignment::parse("allowed=")?
        } else if after.is_empty() {
            Assignment::new("allowed", "none")
        } else {
            Assignment::new("allowed", &after.to_string())
        });
    }
    Ok(done)
}

/// Returns the list under which a trunk without one carries the same frames as now: every VID, except those of an
/// underlay on its interfaces. With transit, a listed VID passes between trunks even without a link, so the list holds
/// only the VIDs in use.
fn implied_list(site: &Topology, trunk: &TrunkPort) -> VlanSet {
    if site.gateway_bridges.get(&trunk.gateway_bridge).is_some_and(GatewayBridge::transits) {
        let mut vids = site.carried_vids(trunk);
        vids.extend(trunk.native);
        return vids;
    }
    let mut vids = VlanSet::all();
    for binding in site.links_of_trunk(trunk) {
        for link in site.hosts.get(&binding.host).into_iter().flat_map(|host| &host.underlay) {
            if let Some(vlan) = link.vlan
                && site.interfaces_of_link(link).any(|name| *name == binding.interface)
            {
                vids.remove(vlan);
            }
        }
    }
    vids
}
