//! Injects random faults, drawn from the seed.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bridge_model::replicated::NodeId;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use tokio::time::Instant;

use crate::plan::{Stream, rng};
use crate::repair;
use crate::world::{Ending, World};

/// Maximum clock skew: one hour, in milliseconds.
const SKEW: i64 = 3_600_000;

fn millis(rng: &mut StdRng, range: std::ops::Range<u64>) -> Duration {
    Duration::from_millis(rng.random_range(range))
}

/// Injects faults for the duration that the plan sets.
pub(crate) async fn run(world: Arc<World>) {
    let mut rng = rng(world.seed, Stream::Faults);
    let until = Instant::now() + world.plan.fault_duration;
    while Instant::now() < until {
        let pause = world.plan.pause.as_millis() as u64;
        tokio::time::sleep(millis(&mut rng, 10..pause)).await;
        inject_fault(&world, &mut rng);
    }
}

fn inject_fault(world: &Arc<World>, rng: &mut StdRng) {
    let ids: Vec<u64> = world.machines.lock().keys().copied().collect();
    let Some(&one) = ids.choose(rng) else { return };
    let span = millis(rng, 100..4000);
    match rng.random_range(0..100) {
        0..12 => partition(world, rng, &ids, span),
        12..20 => isolate(world, rng, &ids, span),
        20..30 => cut_one_way(world, rng, &ids, span),
        30..45 => world.end(one, Ending::Crashed, Some(span)),
        45..55 => world.end(one, Ending::Killed, Some(span)),
        55..60 => {
            world.trace.event(format_args!("the power fails everywhere"));
            for id in ids {
                let span = millis(rng, 50..2000);
                world.end(id, Ending::Crashed, Some(span));
            }
        }
        60..64 => fill_disk(world, one, span),
        64..68 => hang_disk(world, one, span * 2),
        68..72 => fail_disk(world, one, span),
        72..78 => corrupt_disk(world, rng, one, span),
        78..88 => {
            let skew = rng.random_range(-SKEW..=SKEW);
            world.trace.event(format_args!("the clock of {one} is wrong by {skew} ms"));
            if let Some(machine) = world.machines.lock().get(&one) {
                machine.skew.store(skew, Ordering::Relaxed);
            }
        }
        88..96 => transfer(world, rng, &ids),
        _ => change_members(world, one),
    }
}

fn cut(world: &World, from: &[u64], to: &[u64], span: Duration) {
    let until = Instant::now() + span;
    for a in from {
        for b in to.iter().filter(|b| *b != a) {
            world.net.cut(*a, *b, until);
        }
    }
}

/// Partitions the members into two groups.
fn partition(world: &World, rng: &mut StdRng, ids: &[u64], span: Duration) {
    let mut ids = ids.to_vec();
    ids.shuffle(rng);
    let at = rng.random_range(0..=ids.len());
    let (one, other) = ids.split_at(at);
    world.trace.event(format_args!("{one:?} and {other:?} are apart for {span:?}"));
    cut(world, one, other, span);
    cut(world, other, one, span);
}

/// Cuts the leader's inbound traffic, its outbound traffic, or both.
fn isolate(world: &World, rng: &mut StdRng, ids: &[u64], span: Duration) {
    let Some(leader) = world.leader().map(|run| run.id) else { return };
    let (hears, speaks) = [(false, false), (true, false), (false, true)][rng.random_range(0..3)];
    world.trace.event(format_args!(
        "{leader}, which leads, is alone for {span:?} (hears: {hears}, speaks: {speaks})"
    ));
    if !hears {
        cut(world, ids, &[leader], span);
    }
    if !speaks {
        cut(world, &[leader], ids, span);
    }
}

fn cut_one_way(world: &World, rng: &mut StdRng, ids: &[u64], span: Duration) {
    for _ in 0..rng.random_range(1..4) {
        let (Some(a), Some(b)) = (ids.choose(rng), ids.choose(rng)) else { return };
        world.trace.event(format_args!("nothing gets from {a} to {b} for {span:?}"));
        cut(world, &[*a], &[*b], span);
    }
}

fn fill_disk(world: &World, id: u64, span: Duration) {
    let Some(disk) = world.machines.lock().get(&id).map(|machine| machine.disk.clone()) else {
        return;
    };
    world.trace.event(format_args!("the disk of {id} is full for {span:?}"));
    disk.set_full(true);
    tokio::spawn(async move {
        tokio::time::sleep(span).await;
        disk.set_full(false);
    });
}

fn hang_disk(world: &World, id: u64, span: Duration) {
    let Some(run) = world.run(id) else { return };
    world.trace.event(format_args!("the disk of {id} hangs for {span:?}"));
    run.store.set_hung(true);
    tokio::spawn(async move {
        tokio::time::sleep(span).await;
        run.store.set_hung(false);
    });
}

fn fail_disk(world: &World, id: u64, span: Duration) {
    let Some(disk) = world.machines.lock().get(&id).map(|machine| machine.disk.clone()) else {
        return;
    };
    world.trace.event(format_args!("the disk of {id} cannot sync for {span:?}"));
    disk.fail_syncs(true);
    tokio::spawn(async move {
        tokio::time::sleep(span).await;
        disk.fail_syncs(false);
    });
}

/// Corrupts one disk, but only while all others are healthy: the cluster could not recover from
/// more.
fn corrupt_disk(world: &World, rng: &mut StdRng, id: u64, span: Duration) {
    if !repair::is_healthy(world) {
        return;
    }
    world.end(id, Ending::Killed, Some(span));
    if let Some(machine) = world.machines.lock().get_mut(&id) {
        machine.is_corrupted = true;
        for _ in 0..rng.random_range(1..20) {
            machine.disk.flip_bit(rng.random());
        }
    }
    world.trace.event(format_args!("bits of the disk of {id} are turned over"));
}

fn transfer(world: &Arc<World>, rng: &mut StdRng, ids: &[u64]) {
    let to = if rng.random_bool(0.5) { ids.choose(rng).copied() } else { None };
    let runs = world.runs();
    let Some(run) = runs.choose(rng).cloned() else { return };
    let world = Arc::clone(world);
    tokio::spawn(async move {
        let moved = run.life.during(run.node.transfer(to.map(NodeId))).await;
        let moved = moved.map(|moved| moved.map_err(|failure| failure.reason));
        world.trace.event(format_args!("{} was to transfer to {to:?}: {moved:?}", run.id));
    });
}

/// Replaces a member with a new one.
fn change_members(world: &Arc<World>, id: u64) {
    if !repair::is_healthy(world) {
        return;
    }
    let Some(role) = repair::mark_lost(world, id) else { return };
    world.trace.event(format_args!("{id} is to be replaced"));
    repair::replace(world, id, role);
}

/// Ends all network and disk faults.
pub(crate) fn end(world: &World) {
    world.net.set_calm(true);
    world.net.heal();
    world.runs().iter().for_each(|run| run.store.set_hung(false));
    for machine in world.machines.lock().values() {
        machine.disk.set_full(false);
        machine.disk.fail_syncs(false);
    }
}
