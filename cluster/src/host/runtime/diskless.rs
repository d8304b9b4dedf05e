//! Keeps a member's state current while its store is closed or waits for the disk.

use std::sync::Arc;
use std::time::Duration;

use cluster_raft::node::Diskless;

use crate::host::membership::registration::author;
use crate::host::state::Shared;

/// Interval at which the store's health is checked.
const POLL: Duration = Duration::from_millis(100);
/// Duration of a store write after which the log is fetched from other members instead. Well below the time that
/// arbiters give a host to apply a new assignment.
const SLOW_WRITE: Duration = Duration::from_millis(200);
/// Interval between two attempts to obtain an incarnation.
const RETRY: Duration = Duration::from_secs(1);

/// Fetches the log from other members whenever the store is closed or slow. Runs for as long as the host keeps this
/// member identity.
pub(super) async fn run(shared: Arc<Shared>, log: Diskless) {
    tokio::join!(follow(&shared, &log), begin(&shared, &log));
}

fn is_needed(shared: &Shared) -> bool {
    shared.write_age().is_none_or(|age| age >= SLOW_WRITE)
        && !shared.is_removed()
        && shared.divergence().is_none()
}

async fn until(is_met: impl Fn() -> bool) {
    while !is_met() {
        tokio::time::sleep(POLL).await;
    }
}

async fn follow(shared: &Shared, log: &Diskless) {
    loop {
        until(|| is_needed(shared)).await;
        let known = shared.newest();
        tokio::select! {
            Some(next) = log.next(&known) => shared.advance(next, log.identity),
            () = until(|| !is_needed(shared) || shared.newest().index != known.index) => {}
        }
    }
}

/// Obtains an incarnation number for this process if its store failed before one was assigned.
async fn begin(shared: &Shared, log: &Diskless) {
    loop {
        tokio::time::sleep(RETRY).await;
        if shared.begun(log.identity).is_some() {
            return;
        }
        if is_needed(shared)
            && let Some(index) = log.begin(&shared.newest(), author(shared)).await
        {
            shared.set_begun(log.identity, index);
        }
    }
}
