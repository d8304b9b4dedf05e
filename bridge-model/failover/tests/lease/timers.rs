//! Tests of timer changes on a running cluster, with and without faults.

use std::time::Duration;

use bridge_model::topology::Failover;

use crate::faults::{Fault, Plan};
use crate::statistics::{TIMING, seeds};
use crate::support::{MS, Random};
use crate::world::{VIDS, World};

/// The time by which every member has its first lease, for any timers.
const RUNNING: u64 = 300 * MS;

fn timers(interval_ms: u64, multiplier: u64) -> Failover {
    Failover::new(Duration::from_millis(interval_ms), multiplier).unwrap()
}

/// Returns timer changes to test: slower, faster, and between a short interval with a long lease and the reverse.
fn changes() -> [(Failover, Failover); 4] {
    let (default, slow) = (Failover::DEFAULT, timers(40, 5));
    [
        (default, slow),
        (slow, default),
        (timers(10, 20), timers(30, 4)),
        (timers(30, 4), timers(10, 20)),
    ]
}

fn run(plan: &Plan, random: Random, end: u64) -> World {
    let mut world = World::new(random, plan.clone(), TIMING, true);
    world.run(end);
    world
}

/// Returns a plan with a fault, a timer change between 60 ms before it and 40 ms after, and perhaps a change back. In
/// half of the plans the change comes earlier, and one member learns of it late.
fn plan_with_timer_change(
    fault: Fault,
    (from, to): (Failover, Failover),
    random: &mut Random,
) -> Plan {
    let mut plan = Plan::new(fault, random).delayed(RUNNING);
    let at = plan.begin - 60 * MS + random.below(100 * MS);
    plan.timers = from;
    plan.retimed = vec![(at, to)];
    if random.below(2) == 0 {
        plan.retimed.push((at + random.between(10 * MS, 400 * MS), from));
    }
    if random.below(2) == 0 {
        let at = at - random.below(150 * MS);
        plan.retimed[0].0 = at;
        plan.log_stall = Some((random.pick(&[1, 1, 2, 3]), at..at + random.below(400 * MS)));
    }
    plan
}

#[test]
fn no_two_hosts_forward_one_vlan_when_the_timers_change_amid_faults() {
    const END: u64 = 2800 * MS;
    for fault in Fault::ALL {
        for seed in 0..seeds() * 4 {
            let mut random = Random::new(seed << 8 | fault as u64);
            let change = changes()[usize::try_from(seed % 4).unwrap()];
            let plan = plan_with_timer_change(fault, change, &mut random);
            let world = run(&plan, random, END);
            let overlaps = world.overlaps();
            assert!(overlaps.is_empty(), "{fault:?} seed {seed}: {overlaps:?}");
            if plan.ends() {
                assert_eq!(
                    world.assignment().failover,
                    plan.timers_at(END),
                    "{fault:?} seed {seed}"
                );
                for vid in VIDS {
                    let gap = world.gap(vid, END - 300 * MS, END);
                    assert!(gap <= 45 * MS, "{fault:?} seed {seed}: VID {vid} is out for {gap} ns");
                }
            }
        }
    }
}

#[test]
fn timer_change_without_faults_neither_interrupts_nor_moves_any_vlan() {
    const END: u64 = 900 * MS;
    let lab = [(Failover::DEFAULT, timers(100, 10)), (timers(100, 10), Failover::DEFAULT)];
    for (from, to) in changes().into_iter().chain(lab) {
        for seed in 0..seeds().max(10) {
            let mut random = Random::new(seed);
            let mut plan = Plan::new(Fault::None, &mut random).lossless();
            plan.timers = from;
            plan.retimed = vec![(RUNNING + random.below(100 * MS), to)];
            let world = run(&plan, random, END);
            let case = format!("{from} to {to}, seed {seed}");
            for vid in VIDS {
                assert_eq!(world.gap(vid, RUNNING, END), 0, "{case}: VID {vid}");
            }
            assert_eq!((world.generation().0, world.assignment().failover), (2, to), "{case}");
            assert_eq!(world.heartbeat_intervals(), [to.heartbeat_interval()].into(), "{case}");
        }
    }
}

#[test]
fn takeover_time_follows_the_new_timers_after_a_change() {
    let (default, lab) = (Failover::DEFAULT, timers(100, 10));
    for (from, to, within) in [(lab, default, 0..50 * MS), (default, lab, 1000 * MS..1300 * MS)] {
        for seed in 0..seeds() {
            let mut random = Random::new(seed);
            let mut plan =
                Plan::new(Fault::CrashForwarder, &mut random).lossless().delayed(1500 * MS);
            plan.timers = from;
            plan.retimed = vec![(RUNNING, to)];
            let world = run(&plan, random, plan.begin + within.end);
            let took = world.begins(10, 2, plan.begin).map(|at| at - plan.begin);
            assert!(took.is_some_and(|took| within.contains(&took)), "{to}, seed {seed}: {took:?}");
        }
    }
}

#[test]
fn simulation_detects_a_member_that_ignores_the_previous_timers() {
    let overlaps = |seed: u64| {
        let mut random = Random::new(seed);
        let mut plan = plan_with_timer_change(
            Fault::IsolateForwarder,
            (timers(40, 5), Failover::DEFAULT),
            &mut random,
        );
        plan.forgets_old_timers = true;
        !run(&plan, random, 900 * MS).overlaps().is_empty()
    };
    assert!((0..40).any(overlaps));
}
