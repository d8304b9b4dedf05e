//! Runs the workers' takeover monitor, and adds its results to the takeover records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bridge_model::types::{Fid, IndividualMac};
use failover::Timing;
use failover::announce::Round;
use fwd::LiveState;
use parking_lot::Mutex;

use super::announcements::compiled;
use crate::drivers::failover::LeaseKeeper;
use crate::state::Shared;
use crate::state::takeovers::Outcome;

pub(super) struct Monitor {
    pub(super) live: Arc<LiveState>,
    /// The MACs that have been announced to the physical network since the monitor started.
    announced: Mutex<BTreeMap<Fid, BTreeSet<u64>>>,
}

impl Monitor {
    pub(super) fn new(shared: &Shared) -> Self {
        let live = Arc::clone(shared.learning.lock().learner.live());
        Self { live, announced: Mutex::default() }
    }

    pub(super) fn begin(&self, keeper: &LeaseKeeper) {
        self.live.takeover_monitor().begin(keeper.ticks(Timing::DUPLICATE_WINDOW));
    }

    /// Watches a MAC that `round` has for a switch. Returns whether a frame for it has arrived since an earlier round.
    pub(super) fn watch(&self, round: &Round, fid: Fid, mac: IndividualMac) -> bool {
        let (monitor, mac) = (self.live.takeover_monitor(), mac.get().to_u64());
        let is_reached = round.number > 0 && monitor.is_reached(fid, mac);
        if !is_reached {
            monitor.watch_mac(fid, mac);
            self.announced.lock().entry(fid).or_default().insert(mac);
        }
        is_reached
    }

    pub(super) fn end(&self, shared: &Shared) {
        let announced = std::mem::take(&mut *self.announced.lock());
        let (site, monitor) = (shared.site(), self.live.takeover_monitor());
        shared.observed.lock().convergence.conclude(|gateway, vids| {
            let mut outcome = Outcome::default();
            for (link, fid) in compiled(&site).links(gateway, vids) {
                for mac in announced.get(&fid).into_iter().flatten() {
                    outcome.announced += 1;
                    outcome.reached += u32::from(monitor.is_reached(fid, *mac));
                }
                let duplicates = monitor.duplicates(fid);
                outcome.duplicates += u64::from(duplicates);
                outcome.doubled.extend((duplicates > 0).then_some(link.key.vid));
            }
            if outcome.duplicates > 0 {
                let (frames, vids) = (outcome.duplicates, &outcome.doubled);
                tracing::warn!(%gateway, %vids, frames, "duplicate frames were seen during a takeover");
            }
            outcome
        });
        monitor.end();
    }
}
