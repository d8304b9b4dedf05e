//! Runs many seeds of each fault class, and checks safety and takeover times.

use std::time::Duration;

use bridge_model::topology::Failover;
use failover::{DeriveTiming, Timing};

use crate::faults::{Fault, Plan};
use crate::support::{MS, Random};
use crate::world::{VIDS, World};

/// Number of seeds per class, unless `SLUICE_LEASE_SEEDS` overrides it.
const SEEDS: u64 = 3;
/// The start of the measured period, when all members are running. The period lasts until `END`.
const BEGIN: u64 = 60 * MS;
const END: u64 = 1400 * MS;
/// Limit for the 99th percentile of the takeover time.
const TAKEOVER: u64 = 50 * MS;

/// The production timers, with shorter grace and steady times to speed up the runs.
pub(crate) const TIMING: DeriveTiming = |timers| {
    let timing = Timing::of(timers);
    let grace = Duration::from_millis(200) + timing.slack * 3;
    Timing { grace, steady: timing.steady.min(timing.lease * 5), ..timing }
};

pub(crate) fn seeds() -> u64 {
    let given = std::env::var("SLUICE_LEASE_SEEDS").ok();
    given.map_or(SEEDS, |text| text.parse().expect("SLUICE_LEASE_SEEDS is a number"))
}

fn run(fault: Fault, seed: u64, timing: DeriveTiming, has_log: bool) -> (World, Plan) {
    let mut random = Random::new(seed << 8 | fault as u64);
    let plan = Plan::new(fault, &mut random);
    let mut world = World::new(random, plan.clone(), timing, has_log);
    world.run(END);
    (world, plan)
}

/// Returns the median, 99th percentile and maximum of `times`, in nanoseconds.
fn quantiles(mut times: Vec<u64>) -> [u64; 3] {
    times.sort_unstable();
    // Nearest-rank percentile.
    let at = |percent: usize| {
        let rank = (times.len() * percent).div_ceil(100);
        times.get(rank.saturating_sub(1)).copied().unwrap_or(0)
    };
    [at(50), at(99), at(100)]
}

fn format_times(times: [u64; 3]) -> String {
    let ms = times.map(|time| format!("{}.{}", time / MS, time % MS / (MS / 10)));
    format!("{:>6}{:>7}{:>7}", ms[0], ms[1], ms[2])
}

fn class(fault: Fault, has_log: bool) {
    let count = seeds();
    let (mut takeovers, mut gaps, mut generations) = (Vec::new(), Vec::new(), 0);
    let mut lasting = 0;
    for seed in 0..count {
        let (world, plan) = run(fault, seed, TIMING, has_log);
        let overlaps = world.overlaps();
        assert!(overlaps.is_empty(), "{fault:?} seed {seed}, log {has_log}: {overlaps:?}");
        takeovers.extend(world.begins(10, 2, plan.begin).map(|at| at - plan.begin));
        lasting += usize::from(plan.outlasts(TAKEOVER));
        gaps.push(world.gap(10, BEGIN, END));
        generations += world.generation().0 - 1;
        if has_log && plan.heals() {
            // Without a backup, a lease broken by packet loss returns only with a new assignment.
            let longest = if plan.ends() { 45 * MS } else { 250 * MS };
            for vid in VIDS {
                let gap = world.gap(vid, END - 300 * MS, END);
                assert!(
                    gap <= longest,
                    "{fault:?} seed {seed}: VID {vid} has no forwarder for {gap} ns"
                );
            }
        }
    }
    let (taken, times) = (takeovers.len(), quantiles(takeovers));
    println!(
        "{:<20} {:<6} 0/{count:<6} {taken:>6} {} {} {generations:>6}",
        format!("{fault:?}"),
        if has_log { "yes" } else { "no" },
        format_times(times),
        format_times(quantiles(gaps)),
    );
    if fault.takes_over() {
        assert!(times[1] <= TAKEOVER, "{fault:?}: 99 % within {} ns", times[1]);
        assert!(taken >= lasting, "{fault:?}: {taken} of {lasting}");
    }
}

#[test]
fn no_two_hosts_ever_forward_one_vlan_and_another_takes_over_in_time() {
    println!(
        "fault                log    overlaps takeovers after fault p50/p99/max   gap p50/p99/max   generations"
    );
    for fault in Fault::ALL {
        for has_log in [false, true] {
            class(fault, has_log);
        }
    }
}

#[test]
fn removing_the_arbiters_causes_no_outage_and_no_second_forwarder() {
    for fault in Fault::ALL {
        for seed in 0..seeds().max(20) {
            let mut random = Random::new(seed << 8 | fault as u64);
            let mut plan = Plan::new(fault, &mut random);
            plan.retire = Some(plan.begin + random.below(300 * MS));
            let mut world = World::new(random, plan.clone(), TIMING, true);
            world.run(END);
            let overlaps = world.overlaps();
            assert!(overlaps.is_empty(), "{fault:?} seed {seed}: {overlaps:?}");
            if fault == Fault::None {
                assert_eq!(world.gap(10, BEGIN, END), 0, "seed {seed}: VID 10 stays where it is");
                let gap = world.gap(20, BEGIN, END);
                assert!(gap <= 70 * MS, "seed {seed}: VID 20 moves to member 1, {gap} ns");
            }
        }
    }
}

/// Prints each host's forwarding periods for one seed, e.g. `SLUICE_LEASE_SEED=7 SLUICE_LEASE_FAULT=IsolateForwarder`.
#[test]
#[ignore = "a tool: SLUICE_LEASE_SEED=7 cargo test -p failover --test lease a_seed -- --ignored --nocapture"]
fn a_seed_from_the_environment_prints_its_forwarding_timeline() {
    let seed = std::env::var("SLUICE_LEASE_SEED").expect("SLUICE_LEASE_SEED names the seed");
    let name = std::env::var("SLUICE_LEASE_FAULT").unwrap_or_default();
    let chosen = |fault: &Fault| name.is_empty() || format!("{fault:?}") == name;
    for fault in Fault::ALL.into_iter().filter(chosen) {
        let (world, plan) = run(fault, seed.parse().unwrap(), TIMING, true);
        println!("{fault:?}: {plan:?}");
        for (at, generation) in &world.commits {
            println!("  at {at} ns {generation}");
        }
        for (vid, spans) in &world.spans {
            for (host, begin, end) in spans {
                println!("  VID {vid}: host {host} from {begin} to {end} ns");
            }
        }
        assert!(world.overlaps().is_empty());
    }
}

#[test]
fn simulation_detects_a_dead_interval_shorter_than_the_lease() {
    let timing =
        |timers: Failover| Timing { dead_interval: timers.lease() * 3 / 5, ..TIMING(timers) };
    let count = seeds().max(40);
    let overlaps = |seed: &u64| {
        let (world, _) = run(Fault::Mixture, *seed, timing, false);
        !world.overlaps().is_empty()
    };
    let caught = (0..count).filter(overlaps).count();
    println!("control, dead interval 3/5 of the lease: overlaps in {caught} of {count}");
    assert!(caught > 0);
}
