//! Keeps the recent MACs of the physical network across a restart, as an encoded `ListMacsResponse`.
//!
//! The file is only a hint, so a damaged one is ignored. It is written by a separate thread, which no other thread
//! waits for.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{self, SyncSender};
use std::time::{Duration, UNIX_EPOCH};

use failover::announce::{RecentMac, RecentMacs};
use prost::Message as _;
use proto::v1;
use tokio::sync::oneshot;

use super::format::{decode, encode};
use crate::drivers::site_store::durable;
use crate::state::clock::Clock;

/// Time after which an unchanged list is written again, so that its entries do not expire on disk.
const REFRESH: Duration = Duration::from_secs(60);
/// Pause after writing the file, per entry written. It limits disk writes to about 10 kB a second.
const PAUSE_PER_ENTRY: Duration = Duration::from_millis(4);

/// Spawns a thread that sends the previous run's MACs to `loaded`, and then writes each list that it receives.
pub(super) fn spawn(
    state: &Path,
    clock: Clock,
    loaded: oneshot::Sender<Vec<RecentMac>>,
) -> io::Result<SyncSender<Arc<RecentMacs>>> {
    let path = state.join("recent-macs");
    let (sender, lists) = mpsc::sync_channel::<Arc<RecentMacs>>(0);
    std::thread::Builder::new().name("sluice-recent".to_owned()).spawn(move || {
        let mut written = load(&path, clock).unwrap_or_default();
        drop(loaded.send(written.entries().to_vec()));
        let mut at = Duration::ZERO;
        for list in lists {
            let list = RecentMacs::for_next_run(list.entries(), &written);
            let macs = list.entries();
            let is_stale = !macs.is_empty() && clock.now() >= at + REFRESH;
            if !is_stale && list.has_same_macs(&written) {
                continue;
            }
            at = clock.now();
            if let Err(error) = durable::replace(&path, &encode(macs, at).encode_to_vec()) {
                tracing::debug!(%error, "cannot keep the recent MACs for the next start");
            }
            std::thread::sleep(PAUSE_PER_ENTRY * u32::try_from(macs.len()).unwrap_or_default());
            written = list;
        }
    })?;
    Ok(sender)
}

fn load(path: &Path, clock: Clock) -> Option<RecentMacs> {
    let written = fs::metadata(path).ok()?.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
    // If a power loss has set the clock back, the file counts as new.
    let age = Duration::from_millis(clock.wall().0).saturating_sub(written);
    let list = v1::ListMacsResponse::decode(fs::read(path).ok()?.as_slice()).ok()?;
    let macs: Vec<_> = list.macs.iter().filter_map(|one| decode(one, clock.now(), age)).collect();
    // The files of release 0.4.0 have the MACs of the overlay too.
    Some(RecentMacs::for_next_run(&macs, &RecentMacs::default()))
}
