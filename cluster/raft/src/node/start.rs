//! Node start-up, and the bootstrap of a new cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bridge_model::replicated::{Action, Author, ClusterId, Member};
use openraft::{Config, Raft, SnapshotPolicy};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::shared::Shared;
use super::{
    NodeOptions, StartError, Timing, commit_confirmed, compaction, election, lead, reconcile,
};
use crate::adapter::contact::Contact;
use crate::adapter::log_store::LogStore;
use crate::adapter::network::{Links, Network};
use crate::adapter::state_machine::StateMachine;
use crate::types::Peer;

/// Upper bound on any consensus call. The actual timeout depends on the message size (see
/// `adapter::network`).
const MAX_CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Snapshot bytes per message.
const SNAPSHOT_CHUNK_BYTES: u64 = 256 << 10;

/// Maximum number of entries per append request.
const MAX_APPEND_ENTRIES: u64 = 300;

#[allow(clippy::needless_pass_by_value, reason = "it is given to map_err")]
fn raft_error<E: ToString>(error: E) -> StartError {
    StartError::Raft(error.to_string())
}

fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

/// Builds openraft's configuration. Its timeouts are used only for leader leases: the node triggers heartbeats and
/// elections itself.
fn build_config(timing: &Timing, cluster: ClusterId) -> Config {
    let lease = millis(timing.election_min).max(2);
    Config {
        cluster_name: cluster.to_string(),
        enable_elect: false,
        enable_heartbeat: false,
        heartbeat_interval: millis(MAX_CALL_TIMEOUT),
        // openraft uses these as the vote timeout and the leader lease.
        election_timeout_min: lease - 1,
        election_timeout_max: lease,
        install_snapshot_timeout: 10_000,
        snapshot_max_chunk_size: SNAPSHOT_CHUNK_BYTES,
        max_payload_entries: MAX_APPEND_ENTRIES,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(timing.snapshot_after),
        replication_lag_threshold: timing.snapshot_after,
        // Only `compaction` purges.
        max_in_snapshot_log_to_keep: u64::MAX,
        ..Config::default()
    }
}

pub(super) async fn start(options: NodeOptions) -> Result<Arc<Shared>, StartError> {
    let NodeOptions { store, identity, found, transport, wall, nearly_full, seed, timing } =
        options;
    let identity = if let Some(identity) = store.identity() {
        identity
    } else {
        store.set_identity(identity)?;
        identity
    };
    let contact = Arc::new(Contact::default());
    let links = Arc::new(Links {
        cluster: identity.cluster,
        node: identity.node,
        transport,
        contact: Arc::clone(&contact),
        muted: AtomicBool::new(false),
        heartbeat: timing.heartbeat,
        base_timeout: timing.election_min,
    });
    let machine = StateMachine::new(store.clone())?;
    let (state, applied_state) = (machine.follow(), machine.subscribe_applied());
    let raft = Raft::new(
        identity.node.0,
        Arc::new(build_config(&timing, identity.cluster)),
        Network(Arc::clone(&links), store.clone()),
        LogStore::new(store.clone()),
        machine,
    )
    .await
    .map_err(raft_error)?;
    let started = Instant::now();
    let shared = Arc::new(Shared {
        node: identity.node,
        raft,
        store,
        state,
        applied_state,
        links,
        contact,
        wall,
        nearly_full,
        timing,
        seed,
        started,
        is_transferring: AtomicBool::new(false),
        transfers: tokio::sync::Mutex::new(()),
        version_change: tokio::sync::Mutex::new(()),
        encoding: Arc::default(),
        reconcile: Notify::new(),
        stopping: watch::Sender::new(false),
        tasks: Mutex::new(JoinSet::new()),
        leading_since: Mutex::new(None),
        leader_known_at: Mutex::new(started),
        confirm_deadline: Mutex::default(),
        next_rewind: tokio::sync::Mutex::new(started),
        incoming: Mutex::default(),
        refusals: Mutex::default(),
    });
    {
        let mut tasks = shared.tasks.lock();
        tasks.spawn(election::run(Arc::clone(&shared)));
        tasks.spawn(lead::run(Arc::clone(&shared)));
        tasks.spawn(reconcile::run(Arc::clone(&shared)));
        tasks.spawn(commit_confirmed::run(Arc::clone(&shared)));
        tasks.spawn(compaction::by_count(Arc::clone(&shared)));
        tasks.spawn(compaction::by_size(Arc::clone(&shared)));
    }
    if let Some(member) = found
        && let Err(error) = found_cluster(&shared, identity.cluster, member).await
    {
        shared.stop().await;
        return Err(error);
    }
    Ok(shared)
}

/// Writes the first entries of a new cluster. Skips those that exist, because a crash may have
/// interrupted an earlier attempt.
async fn found_cluster(
    shared: &Shared,
    cluster: ClusterId,
    member: Member,
) -> Result<(), StartError> {
    // A state with members already has its founder, so no linearizable read is needed.
    if shared.state().members.iter().next().is_some() {
        return Ok(());
    }
    if !shared.raft.is_initialized().await.map_err(raft_error)? {
        let peer = Peer { address: member.address.clone(), name: member.name.to_string() };
        let first = BTreeMap::from([(shared.node.0, peer)]);
        shared.raft.initialize(first).await.map_err(raft_error)?;
    }
    let metrics = shared.metrics();
    let voters: Vec<u64> = metrics.membership_config.membership().voter_ids().collect();
    if voters != [shared.node.0] && !voters.is_empty() {
        return Ok(());
    }
    // The founding command may be committed but not yet applied.
    shared.read().await.map_err(raft_error)?;
    if shared.state().members.iter().next().is_some() {
        return Ok(());
    }
    let author = Author::new("sluice", member.name.as_str());
    let found = Action::Found { cluster, member: Member { id: shared.node, ..member } };
    shared.propose(found, author, None).await.map_err(raft_error)?;
    Ok(())
}
