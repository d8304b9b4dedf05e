//! Scenarios with one disk fault each, which check the behaviour *during* the fault.
//!
//! Restarts from an older disk image are tested here and not among the random faults, because they break Raft's own
//! invariants.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bridge_model::replicated::{Action, Change, Edit, NodeId, Object, Presence};
use bridge_model::topology::Bridge;
use cluster_raft::node::Diskless;
use cluster_raft::store::Identity;
use cluster_raft::store::sim_disk::SimDisk;
use rand::RngExt as _;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use tokio::time::{Instant, sleep};

use crate::invariants::{ELECTION_SAFETY, LOG_MATCHING};
use crate::life::Life;
use crate::net::Endpoint;
use crate::plan::{Stream, rng};
use crate::run::{all_agree, create_cluster, run_scenario, wait_until};
use crate::world::{CLUSTER, Ending, World, author};
use crate::{env_number, faults, repair};

/// Number of seeds per scenario: enough to run each of the three disk faults on a leader and on a follower.
const SEEDS: u64 = 6;

/// Regression seeds of the reverted-majority scenario. With seed 15, the member that kept its disk is elected and sends
/// a snapshot. With seed 22, the majority's leader learns of a later term in which it was itself the leader.
const REGRESSION_SEEDS: [u64; 2] = [15, 22];

fn for_each_seed(scenario: impl AsyncFn(&Arc<World>) + Copy) {
    let (first, count) = (env_number("SLUICE_SIM_FROM"), env_number("SLUICE_SIM_SEEDS"));
    let extra = first.or(count).is_none().then_some(REGRESSION_SEEDS).into_iter().flatten();
    let first = first.unwrap_or(1);
    for seed in (first..first + count.unwrap_or(SEEDS)).chain(extra) {
        println!("seed {seed}");
        let outcome = run_scenario(seed, None, false, async |world| {
            assert!(create_cluster(world).await);
            tokio::spawn(repair::supervise(Arc::clone(world)));
            scenario(world).await;
        });
        assert_eq!(outcome.violations, [], "seed {seed}");
    }
}

/// Discards violations of election safety and log matching. A voter restarted from an older disk has lost votes and
/// entries, so neither invariant can hold.
fn ignore_raft_violations(world: &World) {
    world.violations.lock().retain(|(name, _)| ![ELECTION_SAFETY, LOG_MATCHING].contains(name));
}

fn voters(world: &World) -> Vec<u64> {
    world.runs()[0].node.status().voters.iter().map(|id| id.0).collect()
}

/// Proposes at a member until the action is acknowledged, and returns its index.
async fn commit(world: &World, id: u64, action: Action) -> u64 {
    loop {
        if let Some(run) = world.run(id)
            && let Ok(done) = run.node.propose(action.clone(), author("test", ""), None).await
        {
            return done.index;
        }
        sleep(Duration::from_millis(100)).await;
    }
}

async fn add_bridges(world: &World, id: u64, prefix: &str, count: u64) {
    for number in 0..count {
        let bridge = Bridge::new(format!("{prefix}{number}").parse().unwrap());
        let edits = vec![Edit::Put(Object::Bridge(bridge), Presence::Any)];
        commit(world, id, Action::Change(Change { edits, ..Change::default() })).await;
    }
}

async fn make_leader(world: &World, id: u64) {
    while world.run(id).unwrap().node.transfer(Some(NodeId(id))).await.is_err() {
        sleep(Duration::from_millis(100)).await;
    }
}

fn image(world: &World, id: u64) -> Vec<u8> {
    world.machines.lock()[&id].disk.image()
}

async fn boot_from(world: &Arc<World>, id: u64, image: Vec<u8>) {
    world.end(id, Ending::Killed, None);
    world.machines.lock().get_mut(&id).unwrap().disk = SimDisk::from_image(image);
    world.start(id, None).await.unwrap();
}

async fn assert_recovers(world: &World) {
    wait_until(world, "all agree", |world| all_agree(world, world.plan.voters)).await;
    let runs = world.runs();
    for run in &runs {
        assert_eq!(run.node.divergence(), None);
        assert_eq!(run.node.state().topology, runs[0].node.state().topology);
    }
}

#[test]
fn member_with_low_space_or_failed_disk_still_follows_committed_entries() {
    for_each_seed(async |world| {
        let (faulty, healthy) = (voters(world)[0], voters(world)[1]);
        make_leader(world, if world.seed.is_multiple_of(2) { faulty } else { healthy }).await;
        let mut known = world.run(faulty).unwrap().node.subscribe_applied().borrow().clone();
        match world.seed % 3 {
            0 => world.machines.lock()[&faulty].is_low.store(true, Ordering::Relaxed),
            1 => world.machines.lock()[&faulty].disk.set_full(true),
            _ => world.run(faulty).unwrap().store.set_hung(true),
        }
        let end = Endpoint { world: Arc::downgrade(world), own: faulty, life: Life::new() };
        let identity = Identity { cluster: CLUSTER, node: NodeId(faulty) };
        let diskless = Diskless { identity, transport: Arc::new(end) };

        // On some seeds the second round purges the needed entries, so the whole state is fetched.
        for count in [1, 40] {
            for _ in 0..count {
                commit(world, healthy, Action::Begin(NodeId(healthy))).await;
            }
            let begun = loop {
                // A member that is low on space still writes, and may still lead.
                if world.seed.is_multiple_of(3) {
                    break commit(world, faulty, Action::Begin(identity.node)).await;
                }
                if let Some(index) = diskless.begin(&known, author("test", "")).await {
                    break index;
                }
            };
            sleep(Duration::from_secs(6)).await;
            let node = world.run(healthy).unwrap().node;
            while known.index < node.applied_index() {
                known = diskless.next(&known).await.unwrap();
            }
            assert!(known.state.members.get(identity.node).unwrap().incarnation >= begun);
            assert_eq!(known, *node.subscribe_applied().borrow());
        }

        faults::end(world);
        assert_recovers(world).await;
    });
}

#[test]
fn member_restarted_from_old_disk_catches_up_without_data_loss() {
    for_each_seed(async |world| {
        let mut rng = rng(world.seed, Stream::Faults);
        let reverted = world.runs().choose(&mut rng).unwrap().id;
        let old = image(world, reverted);
        let leader = *voters(world).choose(&mut rng).unwrap();
        make_leader(world, leader).await;
        add_bridges(world, leader, "new", rng.random_range(1..40)).await;
        assert_recovers(world).await;
        let site = world.run(leader).unwrap().node.state().topology.clone();

        boot_from(world, reverted, old).await;

        assert_recovers(world).await;
        assert_eq!(world.run(reverted).unwrap().node.state().topology, site);
        ignore_raft_violations(world);
    });
}

#[test]
fn member_reports_divergence_and_keeps_data_if_majority_restarts_from_old_disks() {
    for_each_seed(async |world| {
        let mut rng = rng(world.seed, Stream::Faults);
        let mut voters = voters(world);
        voters.shuffle(&mut rng);
        let (keeper, other) = (voters[0], voters[1]);
        let others = world.runs().into_iter().map(|run| run.id).filter(|id| *id != keeper);
        let images: Vec<_> = others.map(|id| (id, image(world, id))).collect();
        // Random leader changes leave the term of `keeper`, the member that keeps its disk, below, at or above the
        // majority's.
        for _ in 0..rng.random_range(0..4) {
            make_leader(world, *voters.choose(&mut rng).unwrap()).await;
        }
        add_bridges(world, keeper, "kept", rng.random_range(20..30)).await;
        let site = world.run(keeper).unwrap().node.state().topology.clone();
        // The next append also flushes the commit index.
        commit(world, keeper, Action::Begin(NodeId(keeper))).await;

        let for_long = Instant::now() + Duration::from_secs(600);
        for (id, _) in &images {
            world.net.cut(keeper, *id, for_long);
            world.net.cut(*id, keeper, for_long);
            world.end(*id, Ending::Killed, None);
        }
        sleep(Duration::from_secs(1)).await;
        for (id, image) in images {
            boot_from(world, id, image).await;
        }
        // With frequent snapshots, keep the majority's log short. `keeper` may then win an election.
        let most = if world.plan.timing.snapshot_after > 1000 { 60 } else { 8 };
        add_bridges(world, other, "later", rng.random_range(1..most)).await;
        if rng.random_bool(0.5) {
            boot_from(world, keeper, image(world, keeper)).await;
        }
        world.net.heal();

        let diverged = |world: &World| -> Vec<u64> {
            let runs = world.runs().into_iter();
            runs.filter(|run| run.node.divergence().is_some()).map(|run| run.id).collect()
        };
        for _ in 0..150 {
            sleep(Duration::from_millis(100)).await;
            assert!(diverged(world).iter().all(|id| *id == keeper), "{:?}", diverged(world));
        }
        add_bridges(world, other, "last", 1).await;
        assert_eq!(diverged(world), [keeper]);
        boot_from(world, keeper, image(world, keeper)).await;
        sleep(Duration::from_secs(10)).await;
        assert_eq!(diverged(world), [keeper]);
        assert_eq!(world.run(keeper).unwrap().node.state().topology, site);

        // Apply the documented remedy for LOG_DIVERGED.
        repair::replace(world, keeper, repair::mark_lost(world, keeper).unwrap());
        assert_recovers(world).await;
        ignore_raft_violations(world);
    });
}
