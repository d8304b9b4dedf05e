//! Purges the log, by the count of its entries and by their size: 5000 batches of MACs are 80 MiB.
//!
//! openraft's own policy is off, because it would move a postponed purge by size back. Of the requests from here, the
//! furthest counts.

use std::sync::Arc;
use std::time::Duration;

use super::shared::Shared;
use crate::store::LogSize;

/// Minimum time between two checks. It also lets followers fetch a large entry before it is purged.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// This fraction of the log's allowance stays after a snapshot, for members that lag a little.
const KEPT_FRACTION: usize = 8;

/// Number of object changes that the log may hold, unless the site has more objects. It bounds the log's memory, and the
/// time that a restart takes to apply it.
const OBJECTS_MAX: usize = 20_000;
/// The log may hold this fraction of a snapshot's length, however well the snapshot compresses.
const SNAPSHOT_FRACTION: usize = 8;

/// Purges the log after each snapshot, until the node stops. Some entries stay, for members that lag a little.
pub(super) async fn by_count(shared: Arc<Shared>) {
    let (mut metrics, mut last) = (shared.raft.metrics(), None);
    let kept = shared.timing.snapshot_after / 5;
    while let Ok(new) = metrics.wait_for(|now| now.snapshot != last).await.map(|now| now.snapshot) {
        last = new;
        if let Some(purged) = new.and_then(|snapshot| snapshot.index.checked_sub(kept))
            && shared.raft.trigger().purge_log(purged).await.is_err()
        {
            return;
        }
    }
}

/// Compacts the log as entries are applied, until the node stops. The log may take as much memory as the snapshot, so
/// that a large snapshot is written less often.
pub(super) async fn by_size(shared: Arc<Shared>) {
    let mut applied = shared.applied_state.clone();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if compact(&shared).await.is_none() || applied.changed().await.is_err() {
            return;
        }
    }
}

/// Takes a snapshot and purges the log, if that is too large. Returns `None` once the node has stopped.
async fn compact(shared: &Shared) -> Option<()> {
    let of_snapshot =
        shared.store.snapshot().ok()?.map_or(0, |snapshot| {
            snapshot.data.memory().max(snapshot.data.len() / SNAPSHOT_FRACTION)
        });
    let bytes = of_snapshot.max(shared.timing.snapshot_after_bytes);
    let objects = OBJECTS_MAX.max(shared.state().stamps.len());
    let applied = shared.applied();
    let beyond = |fraction: usize| {
        let limit = LogSize { bytes: bytes / fraction, objects: objects / fraction };
        shared.store.newest_entry_beyond(applied, limit).ok()
    };
    let Some(purged) = beyond(1)?.and(beyond(KEPT_FRACTION)?) else {
        return Some(());
    };
    let mut metrics = shared.raft.metrics();
    // openraft ignores the request while it builds an earlier snapshot.
    while metrics.borrow().snapshot.is_none_or(|snapshot| snapshot.index < purged) {
        shared.raft.trigger().snapshot().await.ok()?;
        let before = metrics.borrow().snapshot;
        let built = async { metrics.wait_for(|now| now.snapshot != before).await.is_ok() };
        tokio::time::timeout(shared.timing.request_timeout, built)
            .await
            .unwrap_or(true)
            .then_some(())?;
    }
    shared.raft.trigger().purge_log(purged).await.ok()
}
