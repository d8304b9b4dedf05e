//! A model of the watch of next hops, and the checks of the classes with a silent underlay.

use bridge_model::reach::Reach;

use crate::checks::Verdict;
use crate::faults::{Class, Kind, Plan};
use crate::site::HOSTS;
use crate::support::MS;
use crate::world::World;

/// The longest interval between two solicitations.
const INTERVAL: u64 = 1000 * MS;
/// How long an answer counts.
const ANSWER_LIFETIME: u64 = 2500 * MS;

/// A host's solicitations of its next hops, which are its peers.
#[derive(Debug, Default)]
pub(crate) struct NextHops {
    next_solicitation: u64,
    answered_until: u64,
    /// The host has at some time blamed its own underlay.
    was_found_silent: bool,
}

impl Plan {
    /// Returns the time that a running gateway takes to blame its own underlay.
    pub(crate) fn silence_found(&self) -> u64 {
        ANSWER_LIFETIME + u64::try_from(self.timing().underlay_silent().as_nanos()).unwrap()
    }
}

impl World {
    /// Whether some peer would answer a solicitation of `host`.
    pub(crate) fn is_answered(&self, host: usize) -> bool {
        let mut peers = self.plan.layout.forwarding_hosts().chain(self.plan.vteps());
        peers.any(|peer| peer != host && self.answers(host, peer))
    }

    /// Lets `host` solicit its next hops if that is due, and returns what it knows of them.
    pub(crate) fn reach(&mut self, host: usize) -> Reach {
        if !self.plan.class.watches_next_hops() {
            return Reach::Unknown;
        }
        let is_answered = self.is_answered(host);
        let is_silent = self.data_plane(host).is_some_and(|one| one.gateway.is_underlay_silent());
        let next_hops = &mut self.hosts[host].next_hops;
        next_hops.was_found_silent |= is_silent;
        if self.now >= next_hops.next_solicitation {
            next_hops.next_solicitation = self.now + self.random.between(INTERVAL / 2, INTERVAL);
            if is_answered {
                next_hops.answered_until = self.now + ANSWER_LIFETIME;
            }
        }
        if self.now < next_hops.answered_until { Reach::Reached } else { Reach::NotReached }
    }
}

/// Checks that the silent gateway names the fault, and has left its VLANs and its shared LAG to others.
pub(crate) fn vlans_move_in_time(world: &mut World) -> Verdict {
    let silent = world.plan.faults[0].host;
    let found = world.plan.faults[0].begin + world.plan.silence_found();
    world.run_until(found + world.plan.scaled(1000));
    let plane = world.data_plane(silent).unwrap();
    if !plane.gateway.is_underlay_silent() || plane.hold.is_none() {
        return Err(format!("unnoticed: h{silent} does not blame its underlay"));
    }
    let has_moved = |vlan| (0..HOSTS).any(|host| host != silent && world.forwards(host, vlan));
    let late = (0..2).find(|vlan| !has_moved(*vlan));
    late.map_or(Ok(()), |vlan| Err(format!("late: VLAN {vlan} has not left h{silent}")))
}

/// Checks that only a gateway which is silent alone blames its underlay, and that no VLAN moves more than needed.
pub(crate) fn nothing_moves_without_cause(world: &World) -> Verdict {
    let (at_fault, allowed_moves) = match world.plan.class {
        Class::SilentUnderlay => (Some(world.plan.faults[0].host), 1),
        // A stall can cost the lease.
        Class::EquallySilent if world.plan.has(&[Kind::Pause]) => (None, usize::MAX),
        Class::EquallySilent => (None, 0),
        _ => return Ok(()),
    };
    let mut healthy = world.plan.layout.gateways().filter(|host| Some(*host) != at_fault);
    if let Some(host) = healthy.find(|host| world.hosts[*host].next_hops.was_found_silent) {
        return Err(format!("wrong verdict: h{host} blames its underlay"));
    }
    for vlan in 0..2 {
        let moves = world.forwarders.moves.iter();
        let mut moves = moves.filter(|one| one.vlan == vlan && one.at >= world.plan.ready());
        if let Some(needless) = moves.nth(allowed_moves) {
            return Err(format!("needless move: {needless:?}"));
        }
    }
    Ok(())
}
