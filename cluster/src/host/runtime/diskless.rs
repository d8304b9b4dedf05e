//! Keeps a member's state current while its store is closed or waits for the disk.

use std::sync::Arc;
use std::time::Duration;

use cluster_raft::node::Diskless;

use crate::host::membership::registration::author;
use crate::host::state::Shared;

/// How often the store is checked.
const POLL: Duration = Duration::from_millis(100);
/// A write that takes this long is bypassed: well within the time that arbiters give a host to run a new assignment.
const SLOW_WRITE: Duration = Duration::from_millis(200);
/// The pause between two attempts to begin.
const RETRY: Duration = Duration::from_secs(1);

/// Runs for as long as the host is this member.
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

/// Gets an incarnation for a process whose store failed before it had one.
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
