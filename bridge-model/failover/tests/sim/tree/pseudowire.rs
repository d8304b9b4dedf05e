//! Checks a pseudowire while the tree is at work: what status says of a closed port, and what a repair costs.

use super::checks::COMPUTE;
use super::protocol::{HELLO, State, Version};
use super::watch::Watch;
use super::{DIRECT, SERVERS};
use crate::checks::Verdict;
use crate::faults::Kind;
use crate::gaps::Bound;
use crate::site::{self, Layout};
use crate::support::MS;
use crate::world::World;

const STEP: u64 = 50 * MS;
/// The milliseconds for a hello, a flush and the announcements.
const REROUTE: u64 = 150;

/// Returns the longest time until `end` for which `is_wrong` holds for one VLAN.
fn longest(
    world: &mut World,
    watch: &mut Watch,
    end: u64,
    is_wrong: impl Fn(&mut World, usize) -> bool,
) -> Result<u64, String> {
    let (mut since, mut longest) = ([None; 2], 0);
    while world.now + 2 * STEP < end {
        watch.until(world, world.now + STEP)?;
        for (vlan, since) in since.iter_mut().enumerate() {
            *since = is_wrong(world, vlan).then(|| since.unwrap_or(world.now));
            longest = longest.max(since.map_or(0, |at| world.now - at));
        }
    }
    Ok(longest)
}

impl World {
    fn says_it_passes(&self, host: usize, vlan: usize) -> bool {
        let mut verdicts =
            self.hosts[host].process.iter().flat_map(|it| &it.status.coverage.verdicts);
        verdicts.any(|one| one.vids.contains(site::vids()[vlan]) && one.state.passes())
    }

    /// Whether the fault cuts a pseudowire for certain, and leaves the switches their own link.
    fn has_clean_cut(&self) -> bool {
        let fault = self.plan.faults[0];
        self.plan.layout == Layout::Span
            && fault.host != DIRECT
            && !matches!(fault.kind, Kind::CableFrom(_) | Kind::CableTo(_))
    }
}

/// Checks that a forwarder without its pseudowire does not call a VLAN passing while its switch port is closed.
pub(super) fn closed_port_is_reported(world: &mut World, watch: &mut Watch, end: u64) -> Verdict {
    if !world.has_clean_cut() {
        return Ok(());
    }
    let untold = longest(world, watch, end, |world, vlan| {
        (0..2).any(|host| {
            world.data_plane(host).is_some_and(|plane| plane.watch.is_cut())
                && world.forwards(host, vlan)
                && world.switches.state(host, host, vlan) != State::Forwarding
                && world.says_it_passes(host, vlan)
        })
    })?;
    if untold > 3 * HELLO / 2 {
        Err(format!("untold: a closed port, for {} ms", untold / MS))
    } else {
        Ok(())
    }
}

/// Checks a repair after which the tree keeps the switches' own link, so that a plain cable would cost nothing.
pub(super) fn repair_costs_no_time_of_the_tree(
    world: &mut World,
    watch: &mut Watch,
    end: u64,
) -> Verdict {
    let setup = world.setup();
    if !world.has_clean_cut() || setup.costs.iter().any(|cost| *cost < setup.costs[DIRECT]) {
        return Ok(());
    }
    let limit = if setup.version == Version::Rapid && setup.habits.alternate_agrees {
        world.plan.scaled(REROUTE)
    } else {
        world.plan.scaled(Bound::ReturningPseudowire.ms())
            + u64::from(setup.has_two_trees()) * HELLO * 5 / 4
    };
    let gap = longest(world, watch, end, |world, vlan| world.try_paths(vlan).lost.is_some())?;
    if gap > limit {
        Err(format!("slow: the repair stops a VLAN for {} ms", gap / MS))
    } else {
        Ok(())
    }
}

/// Checks that the surviving gateway names a guard if, and only if, one blocks its port.
pub(super) fn guard_is_named(world: &mut World, watch: &mut Watch) -> Verdict {
    let fault = world.plan.faults[0];
    watch.until(world, fault.begin + world.plan.guard_named())?;
    let host = 1 - fault.host;
    let is_guarded = (0..2).any(|vlan| world.switches.is_guarded(host, host, vlan));
    let reasons = world.probe_reasons(host);
    if reasons.contains(&"SWITCH_PORT_BLOCKED") != is_guarded {
        return Err(format!("untrue: h{host} reports {reasons:?}"));
    }
    for vlan in 0..2 {
        if world.loss(vlan, [SERVERS[host], COMPUTE]).is_some()
            && world.says_it_passes(COMPUTE, vlan)
        {
            return Err(format!("untrue: VLAN {vlan} is said to pass"));
        }
    }
    Ok(())
}
