//! Fills the MAC table from the store.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::Replicated;
use bridge_model::types::{BridgePortId, Fid, IndividualMac};
use cluster::host::Cluster;
use parking_lot::MutexGuard;
use tokio::time::{sleep, timeout};

use super::places;
use crate::state::Shared;

/// How long after the start a bridge port that appears, as with a lease, still gets its MACs.
const WINDOW: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(10);
const RETRY: Duration = Duration::from_secs(1);
/// MACs that are restored under one lock of the learner.
const SLICE: usize = 2048;

/// Returns when every restored MAC is confirmed or gone. Until then a scan would take them out of the store.
pub(super) async fn run(shared: &Shared, cluster: &Cluster) {
    // The host's own copy needs no leader, but may lack the last batches.
    let own = cluster.state();
    let newest = async {
        loop {
            match cluster.read().await {
                Ok(state) if state.stored_macs == own.stored_macs => break,
                Ok(state) => break restore_all(shared, &state).await,
                Err(_) => sleep(RETRY).await,
            }
        }
    };
    let restoring = async {
        _ = timeout(WINDOW, async { tokio::join!(restore_all(shared, &own), newest) }).await;
        shared.learning.lock().learner.end_restoring();
        while shared.learning.lock().learner.unconfirmed_entries().next().is_some() {
            sleep(RETRY).await;
        }
    };
    let reviewing = async {
        loop {
            sleep(RETRY).await;
            forget_contradicted(shared);
        }
    };
    tokio::select! { () = restoring => {}, () = reviewing => {} }
}

/// Removes the restored MACs that the recent MACs have on the other side of the gateway. The store lags by two scans or
/// more, and a flood reaches the end host whichever of the two is right.
fn forget_contradicted(shared: &Shared) {
    let (site, recent) = (shared.site(), Arc::clone(&shared.recent_macs.lock()));
    for slice in recent.entries().chunks(SLICE) {
        let mut learning = shared.learning.lock();
        // With another epoch, the learner's IDs could resolve to another bridge.
        if learning.learner.epoch() != Some(site.epoch) {
            return;
        }
        for one in slice {
            let Some(fid) = site.numbering.fid_of_bridge(&one.bridge, None) else { continue };
            learning.learner.discard_unconfirmed(fid, one.mac, |port| {
                site.numbering.locate(fid, port).is_some_and(|at| one.side.contradicts(at.vid))
            });
        }
        MutexGuard::unlock_fair(learning);
    }
}

/// Restores each place whenever it gets a new bridge port ID. Hosts start at different times, so tunnels go down and
/// leases move, which flushes what was restored before.
async fn restore_all(shared: &Shared, state: &Replicated) {
    let mut places: Vec<_> = state.stored_macs.iter().map(|stored| (stored, None)).collect();
    let mut tried = None;
    while !places.is_empty() {
        let site = shared.site();
        if tried.replace(site.epoch) != Some(site.epoch) {
            for ((member, place, macs), restored_at) in &mut places {
                let owner = state.members.get(*member);
                let at = owner
                    .and_then(|owner| places::bridge_port(&site.numbering, &owner.name, place))
                    .filter(|(fid, id)| shared.learning.lock().learner.can_restore(*fid, *id));
                if std::mem::replace(restored_at, at) != at
                    && let Some(at) = at
                {
                    restore(shared, at, macs);
                }
            }
        }
        drop(site);
        sleep(POLL).await;
    }
}

fn restore(
    shared: &Shared,
    (fid, bridge_port): (Fid, BridgePortId),
    macs: &BTreeSet<IndividualMac>,
) {
    let (now, mut learning) = (shared.now(), shared.learning.lock());
    for (number, mac) in (1..).zip(macs) {
        learning.learner.restore(fid, *mac, bridge_port, now);
        if number % SLICE == 0 {
            MutexGuard::bump(&mut learning);
        }
    }
}
