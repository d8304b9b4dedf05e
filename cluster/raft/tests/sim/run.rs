//! One simulation run: create the cluster, inject faults, let it recover, and check the invariants.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::{Arc, Once};
use std::time::Duration;

use bridge_model::replicated::{MemberRole, Record};
use cluster_raft::adapter::log_store::LogStore;
use cluster_raft::store::Store;
use openraft::RaftLogReader as _;
use rand::RngExt as _;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::bugs::Bug;
use crate::invariants::{
    LINEARIZABLE, LIVENESS, LOG_MATCHING, MACS_CONVERGE, NOTHING_LOST, PANIC, UNIQUE_LINK, WATCH,
    linearizable, macs_converge, nothing_lost,
};
use crate::macs::MAC_COUNT;
use crate::plan::{Stream, rng};
use crate::world::{Run, World, author};
use crate::{clients, faults, macs, repair, watchers};

/// Time allowed for the cluster to recover after the faults end.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
const WATCHERS: u64 = 2;

thread_local! {
    static PANICS: Cell<u64> = const { Cell::new(0) };
}

pub(crate) struct Outcome {
    pub(crate) seed: u64,
    pub(crate) violations: Vec<(&'static str, String)>,
    /// Number of writes acknowledged to clients.
    pub(crate) acknowledged: u64,
    asked: usize,
    digest: (u64, u64),
    revision: u64,
}

impl Outcome {
    pub(crate) fn names(&self) -> Vec<&'static str> {
        self.violations.iter().map(|(name, _)| *name).collect()
    }

    /// A one-line summary, identical for runs of the same seed.
    pub(crate) fn summary(&self) -> String {
        format!(
            "{} requests, {} writes acknowledged, revision {}, {} events, trace {:016x}",
            self.asked, self.acknowledged, self.revision, self.digest.1, self.digest.0
        )
    }
}

fn count_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            // In debug builds redb may panic when it opens a damaged store.
            if !info.location().is_some_and(|location| location.file().contains("redb-")) {
                PANICS.with(|count| count.set(count.get() + 1));
                before(info);
            }
        }));
    });
}

/// Runs a seed, optionally with a planted bug.
pub(crate) fn run(seed: u64, bug: Option<Bug>, verbose: bool) -> Outcome {
    run_scenario(seed, bug, verbose, run_phases)
}

/// Runs a scenario in a simulated cluster that is built from `seed`.
pub(crate) fn run_scenario(
    seed: u64,
    bug: Option<Bug>,
    verbose: bool,
    scenario: impl AsyncFnOnce(&Arc<World>),
) -> Outcome {
    count_panics();
    let panics = PANICS.with(Cell::get);
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_time().start_paused(true);
    #[cfg(tokio_unstable)]
    builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes()));
    let runtime = builder.build().unwrap();
    let world = runtime.block_on(async {
        let world = World::new(seed, bug, verbose);
        let done = tokio::time::timeout(Duration::from_secs(600), scenario(&world)).await;
        if done.is_err() {
            world.record_violation(LIVENESS, "the run does not end".to_owned());
        }
        world
    });
    let panics = PANICS.with(Cell::get) - panics;
    if panics > 0 {
        world.record_violation(PANIC, format!("{panics} panics"));
    }
    drop(runtime);
    let violations = std::mem::take(&mut *world.violations.lock());
    if !violations.is_empty() && bug.is_none() && !verbose {
        world.trace.tail().iter().for_each(|line| println!("    {line}"));
    }
    let history = world.history.lock();
    Outcome {
        seed,
        violations,
        acknowledged: history.acknowledged(),
        asked: history.ops.len(),
        digest: world.trace.digest(),
        revision: history.newest(),
    }
}

async fn run_phases(world: &Arc<World>) {
    if !create_cluster(world).await {
        return;
    }
    let mut background = JoinSet::new();
    background.spawn(repair::supervise(Arc::clone(world)));
    background.spawn(monitor(Arc::clone(world)));
    for watcher in 0..WATCHERS {
        background.spawn(watchers::watcher(Arc::clone(world), watcher));
    }
    let mut workload = JoinSet::new();
    for client in 0..world.plan.clients {
        workload.spawn(clients::run_client(Arc::clone(world), client));
    }
    workload.spawn(macs::move_macs(Arc::clone(world), rng(world.seed, Stream::Macs)));
    world.net.set_calm(false);
    faults::run(Arc::clone(world)).await;
    world.trace.event(format_args!("no more faults"));
    faults::end(world);
    // Clients continue while the cluster recovers.
    tokio::time::sleep(Duration::from_secs(3)).await;
    world.workload.end();
    while workload.join_next().await.is_some() {}
    faults::end(world);
    await_recovery(world).await;
    background.shutdown().await;
    check(world).await;
}

/// Creates the cluster: founds it on one member and joins the others.
pub(crate) async fn create_cluster(world: &Arc<World>) -> bool {
    let first = world.new_member(MemberRole::Gateway);
    let id = first.id.0;
    world.add_machine(id, MemberRole::Gateway);
    world.start(id, Some(first)).await.unwrap();
    for _ in 1..world.plan.voters {
        repair::join(world, MemberRole::Gateway).await;
    }
    for _ in 0..world.plan.hosts {
        repair::join(world, MemberRole::Host).await;
    }
    let node = world.run(id).unwrap().node;
    node.propose(clients::first_site(), author("operator", "site"), None).await.unwrap();
    wait_until(world, "all are there", |world| all_agree(world, world.plan.voters)).await
}

/// Periodically checks the site and the log of every running member.
async fn monitor(world: Arc<World>) {
    let mut iteration = 0_u64;
    loop {
        tokio::time::sleep(Duration::from_millis(40)).await;
        iteration += 1;
        for run in world.runs() {
            check_site(&world, &run);
            if iteration.is_multiple_of(25) {
                world.check_log(run.id, &run.store, false).await;
            }
        }
    }
}

fn check_site(world: &World, run: &Run) {
    let verdict = world.observed.lock().sites.observe(run.id, &run.node.state());
    world.check(UNIQUE_LINK, verdict);
}

impl World {
    /// Checks a member's log against the log matching invariant.
    pub(crate) async fn check_log(&self, id: u64, store: &Store, is_closed: bool) {
        let applied = match self.run(id) {
            Some(run) if !is_closed => run.node.status().applied_index,
            _ => 0,
        };
        let mut log = LogStore::new(store.clone());
        let all = (Bound::Unbounded::<u64>, Bound::Unbounded::<u64>);
        // A failed store cannot be read.
        let Ok(entries) = log.try_get_log_entries(all).await else { return };
        let verdict = self.observed.lock().logs.observe(id, &entries, applied);
        self.check(LOG_MATCHING, verdict);
    }
}

/// Waits for a condition, and records a liveness violation on timeout.
pub(crate) async fn wait_until(
    world: &World,
    what: &str,
    mut met: impl FnMut(&World) -> Result<(), String>,
) -> bool {
    let deadline = Instant::now() + RECOVERY_TIMEOUT;
    loop {
        let Err(why) = met(world) else { return true };
        if Instant::now() >= deadline {
            let all: Vec<_> = world.runs().iter().map(|run| run.node.status()).collect();
            world.record_violation(LIVENESS, format!("timed out waiting until {what}: {why}"));
            world.trace.event(format_args!("{all:#?}"));
            return false;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Checks that all members run, follow one leader, have applied the same index, and agree on the
/// voters.
pub(crate) fn all_agree(world: &World, voters: u64) -> Result<(), String> {
    let machines = world.machines.lock();
    let missing = machines.iter().find(|(_, machine)| machine.run.is_none() || machine.is_lost);
    if let Some((id, _)) = missing {
        return Err(format!("{id} does not run"));
    }
    let runs = machines.values().filter_map(|machine| machine.run.as_ref());
    let statuses: Vec<_> = runs.map(|run| run.node.status()).collect();
    let leaders: BTreeSet<_> = statuses.iter().map(|status| status.leader).collect();
    let applied: BTreeSet<_> = statuses.iter().map(|status| status.applied_index).collect();
    let voting: BTreeSet<_> = statuses.iter().map(|status| status.voters.clone()).collect();
    let count = voting.first().map_or(0, BTreeSet::len);
    if leaders.len() != 1 || leaders.contains(&None) {
        return Err(format!("they follow {leaders:?}"));
    }
    if applied.len() != 1 {
        return Err(format!("they have applied {applied:?}"));
    }
    if voting.len() != 1 || count as u64 != voters {
        return Err(format!("{voting:?} vote"));
    }
    let expected = world.plan.voters + world.plan.hosts;
    if statuses.len() as u64 != expected {
        return Err(format!("there are {} members, not {expected}", statuses.len()));
    }
    Ok(())
}

/// The liveness phase: checks that the cluster recovers after the faults have ended.
async fn await_recovery(world: &Arc<World>) {
    let voters = world.plan.voters;
    if !wait_until(world, "all agree", |world| all_agree(world, voters)).await {
        return;
    }
    // Every member must be able to write, and all must apply those writes.
    for run in world.runs() {
        let action =
            bridge_model::replicated::Action::Begin(bridge_model::replicated::NodeId(run.id));
        let written = run.node.propose(action, author("member", ""), None).await;
        if let Err(failure) = written {
            world.record_violation(LIVENESS, format!("{} cannot write: {failure}", run.id));
        }
    }
    wait_until(world, "all agree again", |world| all_agree(world, voters)).await;
    let revision = world.runs()[0].node.state().revision.0;
    wait_until(world, "all watches are at the end", |world| {
        let reached = world.observed.lock().watches.reached(revision);
        if reached { Ok(()) } else { Err(format!("{revision} was not seen")) }
    })
    .await;
    check_macs_converge(world).await;
}

async fn check_macs_converge(world: &Arc<World>) {
    let settled = |world: &World| {
        let runs = world.runs();
        if runs.iter().any(|run| !run.macs.lock().has_begun) {
            return Err("a member announces nothing".to_owned());
        }
        macs_converge::owners(&runs).map(drop)
    };
    // Check again after a delay: a MAC that moved too often is dampened until the next second, and its announcement
    // then supersedes all other members' entries.
    for held in [Duration::ZERO, Duration::from_secs(2)] {
        tokio::time::sleep(held).await;
        if let Err(why) = poll_until(settled, world).await {
            world.record_violation(MACS_CONVERGE, why);
            return;
        }
    }
    // A MAC learned now must supersede all earlier entries, on whichever member it is learned.
    let mut draw = rng(world.seed ^ 1, Stream::Macs);
    let runs = world.runs();
    let mut newest = BTreeMap::new();
    for mac in 1..=MAC_COUNT {
        let run = &runs[draw.random_range(0..runs.len())];
        run.macs.lock().learn(world.begin.elapsed(), mac, 0);
        newest.insert(mac, run.id);
    }
    let settled = |world: &World| {
        let owners = macs_converge::owners(&world.runs())?;
        if owners == newest { Ok(()) } else { Err(format!("{owners:?}, not {newest:?}")) }
    };
    let verdict = poll_until(settled, world).await;
    world.check(MACS_CONVERGE, verdict);
}

async fn poll_until(
    mut met: impl FnMut(&World) -> Result<(), String>,
    world: &World,
) -> Result<(), String> {
    let deadline = Instant::now() + RECOVERY_TIMEOUT;
    loop {
        let verdict = met(world);
        if verdict.is_ok() || Instant::now() >= deadline {
            return verdict;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Checks the invariants that need the final history.
async fn check(world: &Arc<World>) {
    let runs = world.runs();
    for run in &runs {
        check_site(world, run);
        world.check_log(run.id, &run.store, false).await;
    }
    // The member with the highest revision has the cluster's history.
    let furthest = runs.iter().max_by_key(|run| run.node.state().revision);
    let Some(state) = furthest.map(|run| run.node.state()) else {
        world.record_violation(LIVENESS, "nobody runs".to_owned());
        return;
    };
    let records: Vec<Arc<Record>> = state.history.records().cloned().collect();
    let (lost, stale) = {
        let history = world.history.lock();
        (nothing_lost::check(&history, &records), linearizable::check(&history, &records))
    };
    world.check(NOTHING_LOST, lost);
    world.check(LINEARIZABLE, stale);
    let verdict = world.observed.lock().watches.check(&records);
    world.check(WATCH, verdict);
    let last = runs[0].node.state();
    // A member that has not caught up was already reported as a liveness violation.
    let is_healthy = all_agree(world, world.plan.voters).is_ok();
    for run in &runs {
        if is_healthy && run.node.state() != last {
            world.record_violation(
                LOG_MATCHING,
                format!("{} has another state than {}", run.id, runs[0].id),
            );
        }
    }
    for run in runs {
        let _ = tokio::time::timeout(Duration::from_secs(20), run.node.stop()).await;
    }
}
