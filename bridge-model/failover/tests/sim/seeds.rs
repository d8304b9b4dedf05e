//! Chooses the seeds of a class and runs them. `./scripts/sim --failover` sets these variables:
//!
//! | `SLUICE_SIM_` | effect |
//! |---|---|
//! | `FROM`, `SEEDS` | the first seed, and how many |
//! | `SEED` | one seed, with its trace |
//! | `CLASS` | leaves out all other classes |
//! | `WEIGHTED` | multiplies the seeds of a class by one more than its [rare ones](crate::rare) |
//! | `ENUMERATE` | a seed stands for one combination of the [enumerated dimensions](Class::enumerated) |
//! | `FAIL_FAST` | ends a class at its first violation |

use std::collections::BTreeMap;
use std::ops::Range;

use crate::checks::Verdict;
use crate::dimensions;
use crate::faults::{Class, Plan};
use crate::rare::RARE;
use crate::silent_hosts::silent_hosts_are_reached;
use crate::support::MS;
use crate::world::World;

/// A prime. Stepping through an enumeration by it makes any range of seeds an even sample.
const STRIDE: u64 = 7919;

fn variable(name: &str) -> Option<String> {
    std::env::var(format!("SLUICE_SIM_{name}")).ok().filter(|text| !text.is_empty())
}

fn number(name: &str) -> Option<u64> {
    variable(name).map(|text| text.parse().expect(name))
}

pub(crate) fn is_traced() -> bool {
    variable("SEED").is_some()
}

pub(crate) fn is_enumerating() -> bool {
    variable("ENUMERATE").is_some()
}

/// Returns the seeds that the variables ask of a class, or by default `usual` from 0 on.
pub(crate) fn range(class: &str, usual: u64, weight: u64) -> Range<u64> {
    if variable("CLASS").is_some_and(|only| only != class) {
        return 0..0;
    }
    let weight = if variable("WEIGHTED").is_some() { weight } else { 1 };
    let (from, count) = (number("FROM").unwrap_or(0), number("SEEDS").unwrap_or(usual) * weight);
    number("SEED").map_or(from..from + count, |seed| seed..seed + 1)
}

/// Returns the seeds to run, each with its pins.
fn select(class: Class, usual: u64) -> BTreeMap<u64, String> {
    let name = format!("{class:?}");
    if is_enumerating() {
        let cases = dimensions::enumerate(class);
        let count = cases.len() as u64;
        let case = |seed: u64| {
            let index = usize::try_from(seed.checked_rem(count)? * STRIDE % count).ok()?;
            Some((seed, cases[index].clone()))
        };
        let selected: BTreeMap<_, _> = range(&name, count, 1).filter_map(case).collect();
        if !selected.is_empty() {
            println!("{name}: {} of {count} combinations", selected.len());
        }
        return selected;
    }
    let rare = || RARE.iter().filter(|(of, ..)| *of == class);
    let range = range(&name, usual, 1 + rare().count() as u64);
    let is_included = |seed| range.contains(seed) || !range.is_empty() && !is_traced();
    let pinned = rare().filter(|(_, seed, _)| is_included(seed));
    let pinned = pinned.map(|(_, seed, pins)| (*seed, (*pins).to_owned()));
    range.clone().map(|seed| (seed, String::new())).chain(pinned).collect()
}

/// Runs each seed, and fails if any has a violation. A violation comes with the command that repeats it.
pub(crate) fn judge(
    class: &str,
    seeds: impl Iterator<Item = u64>,
    mut run: impl FnMut(u64) -> Verdict,
) {
    let (mut runs, mut violations) = (0, 0);
    for seed in seeds {
        runs += 1;
        // A panic of the code under test needs its seed too.
        let verdict = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| run(seed)));
        if let Err(violation) = verdict.unwrap_or_else(|_| Err("panic".to_owned())) {
            let mode = if is_enumerating() { " --enumerate" } else { "" };
            println!(
                "{class} seed {seed}: {violation}\n  \
                 repeat: ./scripts/sim --failover{mode} --class {class} --seed {seed}"
            );
            assert!(variable("FAIL_FAST").is_none(), "later seeds were not run");
            violations += 1;
        }
    }
    if runs > 0 {
        println!("{class}: {violations} violations in {runs} seeds");
    }
    assert_eq!(violations, 0);
}

/// Calls `run` with a new world for each seed. `usual` is the default number of seeds.
pub(crate) fn run_seeds(class: Class, usual: u64, mut run: impl FnMut(&mut World, u64) -> Verdict) {
    let selected = select(class, usual);
    if !selected.is_empty() && !is_traced() {
        dimensions::assert_all_pairs_occur(class);
    }
    judge(&format!("{class:?}"), selected.keys().copied(), |seed| {
        let (plan, random) = Plan::new(class, seed, &selected[&seed]);
        let mut world = World::new(plan, random);
        let verdict = run(&mut world, seed).and_then(|()| silent_hosts_are_reached(&mut world));
        for (at, line) in world.trace.iter().filter(|_| is_traced()) {
            println!("{:>6}.{:03} {line}", at / MS, at % MS / 1000);
        }
        verdict.map_err(|violation| {
            let Plan { dimensions, faults, .. } = &world.plan;
            let faults = faults.iter().map(|one| (one.kind, one.host, one.end.is_some()));
            format!("{violation} ({dimensions}; {:?})", faults.collect::<Vec<_>>())
        })
    });
}
