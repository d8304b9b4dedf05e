//! Scans the MAC table, and proposes the batches that bring the store in line with it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{Action, Author, LogVersion, MacBatch, MacScan};
use bridge_model::types::{IndividualMac, MacAddr};
use cluster::host::Cluster;
use parking_lot::MutexGuard;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until};

use super::places;
use crate::state::Shared;

/// Minimum time between two scans. Each MAC adds `SCAN_PER_MAC`.
const SCAN: Duration = Duration::from_secs(10);
const SCAN_PER_MAC: Duration = Duration::from_micros(10);
/// Average time between two batches of the whole site.
const PACE: Duration = Duration::from_millis(500);
/// Buckets of the MAC table that are read under one lock.
const BUCKETS: u64 = 512;

pub(super) async fn run(shared: &Arc<Shared>, cluster: &Cluster) {
    let (mut scans, mut last_index) = (Vec::new(), 0);
    loop {
        let host = Arc::clone(shared);
        let Ok(found) = spawn_blocking(move || scan(&host)).await else { return };
        let count: usize = found.values().map(Vec::len).sum();
        let next_scan =
            Instant::now() + SCAN + SCAN_PER_MAC * u32::try_from(count).unwrap_or(u32::MAX);
        scans.push(Arc::new(found));
        if let [earlier, later] = &scans[..] {
            while Instant::now() < next_scan
                && let Some(batch) = next_batch(cluster, [earlier, later].map(Arc::clone)).await
                && let author = Author::new("sluice", shared.host.name.as_str())
                && let Ok(proposed) = cluster.propose(Action::StoreMacs(batch), author, None).await
            {
                // The entries since this host's last one show how many members share the pace.
                let entries =
                    proposed.index.abs_diff(std::mem::replace(&mut last_index, proposed.index));
                let writers = entries.min(cluster.state().members.iter().count() as u64).max(1);
                sleep(PACE * u32::try_from(writers).unwrap_or(u32::MAX)).await;
            }
            scans.remove(0);
        }
        sleep_until(next_scan).await;
    }
}

async fn next_batch(cluster: &Cluster, [earlier, later]: [Arc<MacScan>; 2]) -> Option<MacBatch> {
    let state = cluster.state();
    let member = state.members.by_name(&cluster.options().name)?.id;
    let batch = spawn_blocking(move || state.stored_macs.next_batch(member, [&earlier, &later]));
    // An older release skips a batch, and would still lack it after its upgrade.
    let is_understood =
        || cluster.reports().values().all(|one| one.report.log_version >= LogVersion::V4);
    batch.await.ok()?.filter(|_| is_understood())
}

fn scan(shared: &Shared) -> MacScan {
    let (mut by_id, mut next) = (BTreeMap::<_, Vec<_>>::new(), Some(0));
    let before = shared.site();
    while let Some(from) = next {
        let learning = shared.learning.lock();
        let (entries, rest) = learning.learner.first_hand_entries_in(from, BUCKETS);
        MutexGuard::unlock_fair(learning);
        for entry in entries {
            let mac = IndividualMac::try_from(MacAddr::from_u64(entry.mac));
            by_id.entry((entry.fid, entry.bridge_port)).or_default().extend(mac);
        }
        next = rest;
    }
    let after = shared.site();
    let named = by_id.into_iter().filter_map(|((fid, id), mut macs)| {
        macs.sort_unstable();
        // An ID may have been reused during the scan.
        let [was, is] =
            [&before, &after].map(|site| places::place(&site.topology, &site.numbering, fid, id));
        Some((is.filter(|is| was.as_ref() == Some(is))?, macs))
    });
    named.collect()
}
