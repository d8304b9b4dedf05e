//! Reconciles the registry with the whole MAC table: at startup, after the registry is replaced, after lost changes
//! and after a takeover. It works in chunks, because scanning a large table would delay remote announcements and may
//! outlast an image.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster::macs::DomainId;
use fwd::mac::EntryView;
use parking_lot::MutexGuard;

use super::Exchange;
use super::driver::MacSync;
use super::routes::Route;

/// Number of MAC table buckets scanned each time the learner's lock is taken. A bucket holds at most seven MACs.
const BUCKETS: u64 = 512;
/// Chunks processed per iteration.
const CHUNKS: usize = 16;
/// Maximum number of passes over the table, if entries move between buckets during a scan.
const WALKS: u32 = 3;

/// Progress of a full comparison.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    has_begun: bool,
    /// Whether this host also announces the MACs behind VTEPs that only other gateways have heard.
    inherits: bool,
    /// Index of the next MAC table bucket to scan.
    at: u64,
    /// Number of completed passes.
    walks: u32,
    /// The MAC table's layout version when this pass began.
    layout: (u64, u64),
    /// MACs found behind this host's ports and tunnels.
    here: BTreeSet<(DomainId, u64)>,
}

impl Comparison {
    /// A comparison that leaves the queued changes, since only they tell which MACs behind VTEPs have just moved.
    pub(super) fn inheriting() -> Self {
        Self { has_begun: true, inherits: true, ..Self::default() }
    }
}

/// The result of scanning one range of buckets.
struct Chunk {
    /// The MACs behind this host's ports and tunnels.
    entries: Vec<EntryView>,
    /// The next bucket, or `None` at the end of the table.
    next: Option<u64>,
    /// The MAC table's layout version during the scan.
    layout: (u64, u64),
}

/// The outcome of processing one chunk.
enum Step {
    /// More chunks remain.
    Continue,
    /// The cached ID mappings and the MAC table belong to different images, as happens briefly on a change. Retry
    /// shortly.
    Wait,
    /// The registry was replaced; start over.
    Restart,
    Done,
}

impl<E: Exchange> MacSync<E> {
    /// Processes up to `CHUNKS` chunks. Returns the unfinished comparison, if any, and whether any work was done.
    pub(super) fn compare(
        &mut self,
        now: Duration,
        mut comparison: Comparison,
    ) -> (Option<Comparison>, bool) {
        for chunk in 0..CHUNKS {
            match self.compare_chunk(now, &mut comparison) {
                Step::Continue => {}
                Step::Wait => return (Some(comparison), chunk > 0),
                Step::Restart => return (Some(Comparison::default()), true),
                Step::Done => return (None, true),
            }
        }
        (Some(comparison), true)
    }

    fn compare_chunk(&mut self, now: Duration, comparison: &mut Comparison) -> Step {
        let Some(chunk) = self.next_chunk(comparison) else { return Step::Wait };
        let announced = self.with_registry(|registry, routes| {
            for entry in &chunk.entries {
                let route = routes.outward(entry.fid, Some(entry.bridge_port), registry);
                match route {
                    Route::Here(domain, port) => {
                        comparison.here.insert((domain, entry.mac));
                        registry.learned(now, domain, entry.mac, port);
                    }
                    Route::Vtep(domain, tunnel) => {
                        comparison.here.insert((domain, entry.mac));
                        registry.holds(now, domain, entry.mac, tunnel);
                    }
                    Route::External(_) | Route::Elsewhere(_) | Route::Private => {}
                }
            }
        });
        if announced.is_none() {
            return Step::Restart;
        }
        comparison.at = chunk.next.unwrap_or_default();
        if chunk.next.is_some() {
            return Step::Continue;
        }
        comparison.walks += 1;
        // Entries that moved between buckets may have been missed, so scan again.
        if chunk.layout != comparison.layout && comparison.walks < WALKS {
            return Step::Continue;
        }
        self.withdraw(now, &comparison.here).map_or(Step::Restart, |()| Step::Done)
    }

    /// Scans the next chunk, and then yields the table's lock to other threads.
    fn next_chunk(&self, comparison: &mut Comparison) -> Option<Chunk> {
        let mut learning = self.shared.learning.lock();
        if !self.is_in_step(&learning.learner) {
            return None;
        }
        if !std::mem::replace(&mut comparison.has_begun, true) {
            // The scan covers the queued changes, so discard them. Later changes are sent after the comparison.
            drop(learning.learner.drain_changes());
        }
        let layout = learning.learner.layout_version();
        if comparison.at == 0 {
            comparison.layout = layout;
        }
        let (mut entries, next) = learning.learner.local_entries_in(comparison.at, BUCKETS);
        entries.extend(learning.learner.vtep_entries_in(
            comparison.at,
            BUCKETS,
            comparison.inherits,
        ));
        MutexGuard::unlock_fair(learning);
        Some(Chunk { entries, next, layout })
    }

    /// Withdraws announced MACs that the scan did not find. Returns `None` if the registry was replaced.
    fn withdraw(&mut self, now: Duration, here: &BTreeSet<(DomainId, u64)>) -> Option<()> {
        let mut from = Some(0);
        while let Some(at) = from {
            from = self.with_registry(|registry, _| {
                let (macs, next) = registry.own_macs_from(at);
                for key in macs {
                    if !here.contains(&key) {
                        registry.gone(now, key.0, key.1);
                    }
                }
                next
            })?;
        }
        Some(())
    }
}
