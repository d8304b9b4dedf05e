//! Compiles that outlast the grace time of the arbiters. They may delay a change, but cause no further one.

use std::time::Duration;

use bridge_model::topology::Failover;

use crate::checks::{Verdict, no_frame_arrives_twice, no_two_hosts_forward_one_vlan};
use crate::cluster::ORIGINAL;
use crate::faults::{Class, Fault, Kind, Plan};
use crate::seeds::run_seeds;
use crate::site::{Layout, WITNESS};
use crate::support::Random;
use crate::world::World;

/// The events, one for each seed in turn: what happens, and to the witness or else to a gateway. The first two harm no
/// gateway. `None` stands for new timers.
const EVENTS: [(Option<Kind>, bool); 7] = [
    (Some(Kind::Crash), true),
    (None, false),
    (Some(Kind::Drain), false),
    (Some(Kind::Pause), false),
    (Some(Kind::Crash), false),
    (Some(Kind::Trunk), false),
    (Some(Kind::Stop), false),
];
const HARMLESS: usize = 2;
/// The most assignments that one event and its repair need.
const ASSIGNMENTS: u64 = 4;

fn event(seed: u64) -> usize {
    usize::try_from(seed).unwrap() % EVENTS.len()
}

fn longest(plan: &Plan) -> u64 {
    u64::try_from(plan.timing().grace.as_nanos()).unwrap() * 8 / 5
}

/// Draws the duration of a compile, in nanoseconds.
pub(crate) fn draw(plan: &Plan, random: &mut Random) -> u64 {
    random.between(longest(plan) * 7 / 10, longest(plan))
}

pub(crate) fn write_faults(plan: &mut Plan, seed: u64, random: &mut Random) {
    let (kind, hits_witness) = plan.dimensions.in_turn("event", &EVENTS, seed);
    let (one, begin) = (random.pick(&[0, 1]), plan.ready() + plan.scaled(100));
    let timers = Failover::new(Duration::from_millis(25), 4).unwrap();
    let end = kind.map(|_| begin + plan.scaled(random.pick(&[400, 1000, 4000])));
    let host = if hits_witness { WITNESS } else { one };
    if hits_witness {
        // In a trio the third voter is a gateway.
        plan.layout = Layout::Pair;
    }
    plan.faults.push(Fault { kind: kind.unwrap_or(Kind::Retime(timers)), host, begin, end });
    let quick = random.pick(&[None, None, Some(0), Some(1)]);
    for host in plan.layout.gateways().filter(|host| Some(*host) != quick) {
        plan.faults.push(Fault { kind: Kind::SlowCompiles, host, begin: plan.ready(), end: None });
    }
}

fn generation(world: &World) -> u64 {
    world.clusters[ORIGINAL].state.assignments.as_ref().unwrap().generation().0
}

fn run(world: &mut World, seed: u64) -> Verdict {
    let (ready, compile) = (world.plan.ready(), longest(&world.plan));
    world.run_until(ready);
    let first = generation(world);
    let is_harmless = event(seed) < HARMLESS;
    let calm = world.plan.last_change() + compile * if is_harmless { 2 } else { 8 };
    world.run_until(calm);
    let last = generation(world);
    world.run_until(calm + 2 * compile);
    no_two_hosts_forward_one_vlan(world)?;
    no_frame_arrives_twice(world)?;
    if !(first + 1..=first + ASSIGNMENTS).contains(&last) || generation(world) != last {
        return Err(format!("generations {first}, {last} and {}", generation(world)));
    }
    let from = if is_harmless { ready } else { calm };
    let down = (0..2).find(|vlan| world.longest_gap(*vlan, from) > 0);
    down.map_or(Ok(()), |vlan| Err(format!("outage: VLAN {vlan}, after {from} ns")))
}

#[test]
fn slow_compiles_cost_no_lease_and_cause_no_further_assignment() {
    run_seeds(Class::SlowCompiles, EVENTS.len() as u64, run);
}
