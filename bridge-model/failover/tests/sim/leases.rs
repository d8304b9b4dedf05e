//! The tests of the lease classes, with statistics of takeover times. `./scripts/sim --right` runs many seeds.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::assignment::Assignment;
use failover::Timing;

use crate::checks::{Verdict, no_frame_arrives_twice, no_two_hosts_forward_one_vlan};
use crate::cluster::ORIGINAL;
use crate::faults::{Class, Kind};
use crate::lease_faults::{BACKUP, Scenario, timer_changes};
use crate::seeds::run_seeds;
use crate::site::VOTERS;
use crate::support::MS;
use crate::world::World;

/// The default number of seeds: one for each scenario.
const SEEDS: u64 = Scenario::ALL.len() as u64;
/// Limit for the 99th percentile of the takeover time.
const TAKEOVER: u64 = 50 * MS;

fn assignment(world: &World) -> &Assignment {
    world.clusters[ORIGINAL].state.assignments.as_ref().unwrap().current()
}

/// Returns how long after `begin` the backup began to forward VLAN 0.
fn takeover_time(world: &World, begin: u64) -> Option<u64> {
    let mut moves = world.forwarders.moves.iter().filter(|one| (one.vlan, one.to) == (0, BACKUP));
    moves.find_map(|one| one.at.checked_sub(begin))
}

/// Whether all faults of the network end. One gateway then has a trunk and a majority, whatever else is broken.
fn heals(world: &World) -> bool {
    let is_cut = |kind| matches!(kind, Kind::Partition | Kind::Deaf | Kind::Mute | Kind::Cut(_));
    world.plan.faults.iter().all(|fault| fault.end.is_some() || !is_cut(fault.kind))
}

/// Runs until `ms` after the last change, and checks for second forwarders and duplicates.
fn run_safely(world: &mut World, ms: u64) -> Verdict {
    world.run_until(world.plan.last_change() + ms * MS);
    no_two_hosts_forward_one_vlan(world)?;
    no_frame_arrives_twice(world)
}

/// Checks that since `from` each VLAN has lacked a forwarder for at most its limit, in milliseconds.
fn gaps_are_within(world: &World, from: u64, limits: [u64; 2]) -> Verdict {
    let gaps = [0, 1].map(|vlan| world.longest_gap(vlan, from));
    let vlan = (0..2).find(|vlan| gaps[*vlan] > limits[*vlan] * MS);
    vlan.map_or(Ok(()), |vlan| Err(format!("outage: VLAN {vlan}, for {} us", gaps[vlan] / 1000)))
}

/// Runs a plan with a working log. If the network heals, forwarding and the site's timers must be in effect at the end.
fn run_and_recover(world: &mut World) -> Verdict {
    if !heals(world) {
        // Outlast the grace period of an assignment that has waited for a member to be steady.
        return run_safely(world, 3600);
    }
    run_safely(world, 2100)?;
    let is_whole = (0..VOTERS).all(|host| !world.has(host, &[Kind::Crash, Kind::Trunk]));
    let timers = assignment(world).failover;
    if is_whole && timers != world.plan.timers_at(world.now) {
        return Err(format!("old timers: {timers}"));
    }
    // Without a backup, a lease broken by packet loss returns only with a new assignment.
    gaps_are_within(world, world.now - 300 * MS, [if is_whole { 45 } else { 250 }; 2])
}

/// Returns the median, 99th percentile and maximum of `times`, by nearest rank.
fn quantiles(mut times: Vec<u64>) -> [Duration; 3] {
    times.sort_unstable();
    let at = |percent: usize| times.get((times.len() * percent).div_ceil(100).checked_sub(1)?);
    [50, 99, 100].map(|percent| Duration::from_nanos(at(percent).copied().unwrap_or(0)))
}

/// Runs a class, prints the takeover times and gaps of each scenario, and checks the takeover times.
fn check_takeovers(class: Class, run: fn(&mut World) -> Verdict) {
    let mut samples: BTreeMap<Scenario, (Vec<u64>, Vec<u64>, u64)> = BTreeMap::new();
    run_seeds(class, SEEDS, |world, seed| {
        world.run_until(world.plan.ready());
        let first = assignment(world).generation.0;
        run(world)?;
        let (scenario, fault) = (Scenario::of(seed), world.plan.faults[0]);
        let (takeovers, gaps, generations) = samples.entry(scenario).or_default();
        let took = takeover_time(world, fault.begin);
        takeovers.extend(took);
        gaps.push(world.longest_gap(0, world.plan.ready()));
        *generations += assignment(world).generation.0 - first;
        let is_lasting = fault.end.is_none_or(|end| end > fault.begin + TAKEOVER);
        if scenario.needs_takeover() && is_lasting && took.is_none() {
            return Err("no takeover".into());
        }
        Ok(())
    });
    let timed = samples.iter().filter(|(scenario, _)| scenario.needs_takeover());
    let timed: Vec<u64> = timed.flat_map(|(_, (takeovers, ..))| takeovers).copied().collect();
    for (scenario, (takeovers, gaps, generations)) in samples {
        let (runs, taken) = (gaps.len(), takeovers.len());
        let (times, gaps) = (quantiles(takeovers), quantiles(gaps));
        println!(
            "{class:?} {scenario:?}: {runs} runs, {generations} generations, {taken} takeovers; \
             p50, p99, max of takeover {times:.1?}, of gap {gaps:.1?}"
        );
    }
    // One takeover in 100 may be slow. Three standard deviations more keep a small sample from failing by chance.
    let (runs, slow) = (timed.len(), timed.iter().filter(|time| **time > TAKEOVER).count());
    if runs > 0 {
        println!("{class:?}: {slow} of {runs} takeovers were slow");
    }
    assert!(slow <= runs / 100 + (9 * runs / 100).isqrt(), "too many slow takeovers");
}

#[test]
fn backup_takes_over_in_time_and_forwarding_recovers() {
    check_takeovers(Class::Leases, run_and_recover);
}

#[test]
fn backup_takes_over_in_time_without_the_log() {
    // The run outlasts the second after which members without a leader count as detached.
    check_takeovers(Class::LeasesWithoutLog, |world| run_safely(world, 1100));
}

#[test]
fn removing_the_arbiters_causes_no_outage_and_no_second_forwarder() {
    run_seeds(Class::Retired, SEEDS, |world, seed| {
        // The run outlasts the grace period of the last assignment.
        run_safely(world, 2600)?;
        if Scenario::of(seed) != Scenario::Healthy {
            return Ok(());
        }
        if assignment(world).has_arbiters() || !world.forwards(BACKUP, 1) {
            return Err("the last assignment is not in effect".into());
        }
        // The move needs two compiles and two table switches, of up to 30 ms each.
        gaps_are_within(world, world.plan.ready() + 300 * MS, [0, 130])
    });
}

#[test]
fn timer_change_amid_faults_causes_no_second_forwarder() {
    run_seeds(Class::Retimed, SEEDS, |world, _| run_and_recover(world));
}

#[test]
fn timer_change_interrupts_no_vlan_and_sets_the_takeover_time() {
    run_seeds(Class::RetimedThenCrash, timer_changes().len() as u64, |world, _| {
        let (ready, crash) = (world.plan.ready(), world.plan.faults[0].begin);
        let timers = world.plan.timers_at(crash);
        let Timing { interval, dead_interval, skew, .. } = Timing::of(timers);
        world.run_until(ready);
        let expected = (assignment(world).generation.next(), timers, [interval; VOTERS], None);
        world.run_until(crash - 1);
        gaps_are_within(world, ready, [0, 0])?;
        let interval_of = |host: usize| world.hosts[host].process.as_ref().unwrap().interval();
        let moved = world.forwarders.moves.iter().find(|one| one.at >= ready).map(|one| one.vlan);
        let Assignment { generation, failover, .. } = *assignment(world);
        let found = (generation, failover, std::array::from_fn(interval_of), moved);
        if found != expected {
            return Err(format!("after the change: {found:?} instead of {expected:?}"));
        }
        // The upper limit is 50 ms on the default timers.
        let limits = dead_interval.saturating_sub(interval)
            ..dead_interval + skew + Duration::from_millis(26);
        run_safely(world, u64::try_from(limits.end.as_millis()).unwrap())?;
        let took = takeover_time(world, crash).map(Duration::from_nanos);
        let is_in_time = took.is_some_and(|took| limits.contains(&took));
        if is_in_time { Ok(()) } else { Err(format!("takeover after {took:?} with {timers}")) }
    });
}
