//! Finds the gateways that can neither take nor give VLANs at the moment.

use std::collections::BTreeMap;

use bridge_model::assignment::{Assignment, Assignments};
use bridge_model::replicated::{NodeId, Replicated};
use bridge_model::types::{Name, VlanId};

use crate::coverage::{Coverage, LegState};
use crate::member::Overview;

/// The reason why a host takes no part in a rebalance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    Drained,
    /// The host sends no heartbeats, or is stopping.
    Silent,
    /// The host does not follow the log.
    Detached,
    /// The host cannot use the segment, for example because trunk probes have withdrawn its trunk.
    Unusable,
    /// The host works again, but waits for the next assignment.
    Returning,
    /// The host has not been heard for long, because either it or the observer has just started.
    Unsteady,
    /// No trunk of the host is known to be good for this VLAN.
    Fails(VlanId),
    /// The host reports the condition with this name, so some VLAN might not work there.
    Reports(&'static str),
}

impl Obstacle {
    /// Describes the obstacle of `host`, with its remedy.
    pub(super) fn describe(self, host: &Name) -> String {
        match self {
            Self::Drained => format!("it is drained; run `sluice undrain {host}`"),
            Self::Silent => {
                "it is stopping or sends no heartbeats; see `sluice cluster status`".into()
            }
            Self::Detached => "it reaches no leader; repair its management network".into(),
            Self::Unusable => format!(
                "its trunk, underlay or controller does not work; see `sluice status --host {host}`"
            ),
            Self::Returning => "it has only just come back; try again in a few seconds".into(),
            Self::Unsteady => {
                "the member that answers has only just begun to hear it; try again in a few seconds"
                    .into()
            }
            Self::Fails(vid) => {
                format!("VLAN {vid} may not pass there; see `sluice status --host {host}`")
            }
            Self::Reports(reason) => {
                format!("it reports {reason}; see `sluice status --host {host}`")
            }
        }
    }
}

/// Obstacles by gateway bridge and host.
pub type Obstacles = BTreeMap<(Name, NodeId), Obstacle>;

/// Returns the obstacles that the log and the heartbeats show, for every segment and every member that may vote.
pub fn obstacles(state: &Replicated, overview: &Overview) -> Obstacles {
    let mut found = Obstacles::new();
    let Some(current) = state.assignments.as_deref().map(Assignments::current) else {
        return found;
    };
    for (gateway, index) in current.segments.keys().zip(0..) {
        for member in state.members.iter().filter(|member| member.role.may_vote()) {
            let obstacle = if state.drained.contains_key(&member.id) {
                Some(Obstacle::Drained)
            } else {
                observed(current, overview, member.id, index)
            };
            found.extend(obstacle.map(|obstacle| ((gateway.clone(), member.id), obstacle)));
        }
    }
    found
}

/// Adds an obstacle for each running host that the verdicts rule out for one of its VLANs.
pub fn add_verdicts(obstacles: &mut Obstacles, state: &Replicated, coverage: &Coverage) {
    for verdict in &coverage.verdicts {
        let running = verdict.hosts(|leg| leg.state != LegState::Absent);
        for host in running.difference(&verdict.hosts(|leg| leg.state.is_usable())) {
            if let Some((member, vid)) = state.members.by_name(host).zip(verdict.vids.iter().next())
            {
                obstacles
                    .entry((verdict.gateway.clone(), member.id))
                    .or_insert(Obstacle::Fails(vid));
            }
        }
    }
}

fn observed(
    current: &Assignment,
    overview: &Overview,
    host: NodeId,
    index: u16,
) -> Option<Obstacle> {
    let Some(view) = overview.view.get(&host).filter(|view| view.is_alive && !view.flags.draining)
    else {
        return Some(Obstacle::Silent);
    };
    let has_failed = overview.failed.members.contains(&host)
        || view.claimed == current.generation && view.given_up.contains(&index);
    let is_back = view.flags.ready && current.admits(host, view.incarnation);
    if view.flags.detached {
        Some(Obstacle::Detached)
    } else if view.unusable.contains(&index) {
        Some(Obstacle::Unusable)
    } else if has_failed || !is_back {
        Some(Obstacle::Returning)
    } else {
        (!view.is_steady).then_some(Obstacle::Unsteady)
    }
}
