//! Two gateways behind one switch, whose uplink to the server and the other gateways fails.
//!
//! In a plan with a rack, the faults of a switch port are those of the uplink. Both gateways have them at once, and
//! frames between the two are not affected.

use crate::checks::Verdict;
use crate::faults::{Class, Fault, Kind, OF_A_PORT, Plan, SILENT};
use crate::gaps::Bound;
use crate::site::Layout;
use crate::support::{MS, Random};
use crate::world::World;

impl Plan {
    /// Puts any two gateways into a rack, and returns them.
    pub(crate) fn build_rack(&mut self, random: &mut Random) -> [usize; 2] {
        let mut gateways: Vec<usize> = self.layout.gateways().collect();
        let rack = [(); 2].map(|()| {
            let host = random.pick(&gateways);
            gateways.retain(|other| *other != host);
            host
        });
        *self.rack.insert(rack)
    }

    /// The other gateway in the rack of `host`.
    pub(crate) fn neighbour(&self, host: usize) -> Option<usize> {
        let rack = self.rack.filter(|rack| rack.contains(&host))?;
        rack.into_iter().find(|other| *other != host)
    }

    /// Whether the only gateway outside the rack may be blamed first. While it sees no flood, as in a VLAN that it
    /// forwards, a rack that does not receive looks like a port that does not send.
    pub(crate) fn may_blame_the_third(&self) -> bool {
        self.rack.is_some()
            && self.layout == Layout::Trio
            && self.has(&[Kind::PortDeaf, Kind::PrunedDeaf])
    }

    fn time_to_leave_the_rack(&self) -> u64 {
        let bound = if self.has(&SILENT) { Bound::SilentTrunk } else { Bound::MissingVlan };
        let more = if self.may_blame_the_third() { Bound::SecondEvent.ms() } else { 0 };
        self.scaled(bound.ms() + more)
    }
}

pub(crate) fn write_faults(plan: &mut Plan, random: &mut Random) {
    plan.has_probes = random.pick(&[true, false]);
    let (rack, kind) = (plan.build_rack(random), random.pick(&OF_A_PORT));
    let begin = plan.ready() + random.below(200 * MS);
    plan.faults.extend(rack.map(|host| Fault { kind, host, begin, end: None }));
    let end = begin + plan.time_to_leave_the_rack() + random.below(plan.scaled(2000));
    let end = random.pick(&[None, Some(end)]);
    plan.faults.iter_mut().for_each(|fault| fault.end = end);
}

/// Checks that the VLANs leave a rack as soon as they would leave a single port, and then stay outside.
pub(crate) fn vlans_leave_in_time(world: &mut World) -> Verdict {
    if world.plan.class != Class::Rack {
        return Ok(());
    }
    let fault = world.plan.faults[0];
    let limit = fault.begin + world.plan.time_to_leave_the_rack();
    world.run_until(limit);
    let passes = |host, vlan| world.forwards(host, vlan) && world.has_path(host, vlan);
    let gateways = world.plan.layout.gateways();
    if let Some(vlan) = (0..2).find(|vlan| !gateways.clone().any(|host| passes(host, *vlan))) {
        return Err(format!("late: VLAN {vlan} has not left the rack"));
    }
    world.run_until(fault.end.unwrap_or_else(|| world.plan.end()));
    let needless = world.forwarders.moves.iter().find(|one| one.at > limit);
    needless.map_or(Ok(()), |one| Err(format!("needless move: {one:?}")))
}
