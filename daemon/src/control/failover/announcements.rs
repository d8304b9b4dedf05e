//! Builds RARP announcements from the MAC table and the recent MACs, sends the multicast queries that follow them, and
//! adds the takeover monitor's results to the takeover records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bridge_model::types::{Fid, MacAddr};
use failover::Timing;
use failover::announce::{Audience, Plan, Queries, Site};
use failover::gateway::Round;
use fwd::mac::EntryView;
use fwd::{LiveState, TakeoverMonitor};
use parking_lot::Mutex;

use crate::drivers::failover::LeaseKeeper;
use crate::drivers::protocols::{Announcement, Content, ProtocolHandle};
use crate::state::takeovers::Outcome;
use crate::state::{Shared, SiteView};

pub(super) struct Announcer {
    shared: Arc<Shared>,
    live: Arc<LiveState>,
    /// MACs announced to the physical network since the takeover monitor started.
    announced: Mutex<BTreeMap<Fid, BTreeSet<u64>>>,
    queries: Mutex<Queries>,
    send: Box<dyn Fn(Vec<Announcement>) + Send + Sync>,
}

impl Announcer {
    pub(super) fn new(shared: Arc<Shared>, protocol: &ProtocolHandle) -> Self {
        let live = Arc::clone(shared.learning.lock().learner.live());
        let (announced, queries) = (Mutex::default(), Mutex::default());
        Self { shared, live, announced, queries, send: Box::new(protocol.announcer()) }
    }

    pub(super) fn start_monitor(&self, keeper: &LeaseKeeper) {
        self.live.takeover_monitor().begin(keeper.ticks(Timing::DUPLICATE_WINDOW));
    }

    /// Sends one round of RARP announcements, and returns the number of frames sent. The round's multicast queries are
    /// left to [`Self::send_queries`], so that they delay no MAC.
    pub(super) fn announce(&self, round: &Round) -> usize {
        let site = self.shared.site();
        let plan = Plan::new(compiled(&site), round);
        let mut frames = Vec::new();
        if plan.has_gained() {
            self.add(&mut frames, round, |entry| plan.for_gained(entry.fid, entry.bridge_port));
        }
        if plan.has_lost() {
            self.add(&mut frames, round, |entry| plan.for_lost(entry.fid, entry.bridge_port));
        }
        let count = frames.len();
        (self.send)(frames);
        let count = count + self.announce_recent(&plan);
        let mut queries = self.queries.lock();
        queries.yield_to(self.shared.now(), count);
        queries.add(compiled(&site), round);
        count
    }

    /// Sends the multicast queries that are due.
    pub(super) fn send_queries(&self) {
        let site = self.shared.site();
        let ports = self.queries.lock().take_due(self.shared.now(), compiled(&site));
        if ports.is_empty() {
            return;
        }
        let mut frames = Vec::new();
        for query in Queries::frames(&site.view.host) {
            let query = Content::Query(query.into());
            frames.extend(ports.iter().map(|(fid, port)| (*fid, *port, query.clone())));
        }
        (self.send)(frames);
    }

    /// Announces the recently seen MACs that are not in the MAC table. Their end hosts may be gone, so takeover records
    /// do not count them.
    fn announce_recent(&self, plan: &Plan<'_>) -> usize {
        let recent = Arc::clone(&self.shared.recent_macs.lock());
        let wanted =
            recent.entries().iter().filter_map(|one| Some((one.mac, plan.for_recent(one)?)));
        let mut wanted: Vec<_> = wanted.collect();
        let learning = self.shared.learning.lock();
        wanted.retain(|(mac, (fid, _))| learning.learner.get(*fid, *mac).is_none());
        drop(learning);
        let mut frames = Vec::new();
        for (mac, (fid, Audience::Fabric(ports) | Audience::Tunnels(ports))) in wanted {
            frames.extend(ports.iter().map(|port| (fid, *port, Content::Rarp(mac.get()))));
        }
        let count = frames.len();
        (self.send)(frames);
        count
    }

    fn add<'a>(
        &self,
        frames: &mut Vec<Announcement>,
        round: &Round,
        audience: impl Fn(&EntryView) -> Option<Audience<'a>>,
    ) {
        let monitor = self.live.takeover_monitor();
        let learning = self.shared.learning.lock();
        let entries = most_recently_active(
            learning.learner.entries().filter(|entry| audience(entry).is_some()),
        );
        drop(learning);
        let mut announced = self.announced.lock();
        for entry @ EntryView { fid, mac, .. } in entries {
            let Some(audience) = audience(&entry) else { continue };
            let is_reached = round.number > 0 && monitor.is_reached(fid, mac);
            let Some(ports) = audience.in_round(round, is_reached) else {
                continue;
            };
            if matches!(audience, Audience::Fabric(_)) && !is_reached {
                monitor.watch_mac(fid, mac);
                announced.entry(fid).or_default().insert(mac);
            }
            let mac = MacAddr::from_u64(mac);
            frames.extend(ports.iter().map(|port| (fid, *port, Content::Rarp(mac))));
        }
    }

    pub(super) fn finish_monitor(&self) {
        let announced = std::mem::take(&mut *self.announced.lock());
        let (site, monitor) = (self.shared.site(), self.live.takeover_monitor());
        self.shared.observed.lock().convergence.conclude(|gateway, vids| {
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

fn compiled(site: &SiteView) -> Site<'_> {
    Site { topology: &site.topology, numbering: &site.numbering, tables: &site.tables }
}

/// Selects the most recently active entries, up to the takeover monitor's capacity. The rest are relearned by flooding
/// or from their own traffic.
fn most_recently_active(entries: impl Iterator<Item = EntryView>) -> Vec<EntryView> {
    let mut by_idleness: BTreeMap<u8, Vec<EntryView>> = BTreeMap::new();
    for entry in entries {
        let alike = by_idleness.entry(entry.idle_steps).or_default();
        if alike.len() < TakeoverMonitor::MAX_MACS {
            alike.push(entry);
        } else if entry.idle_steps == 0 {
            break;
        }
    }
    by_idleness.into_values().flatten().take(TakeoverMonitor::MAX_MACS).collect()
}

#[cfg(test)]
mod tests {
    use bridge_model::types::BridgePortId;

    use super::*;

    #[test]
    fn announcements_over_the_limit_skip_the_most_idle_macs() {
        let entries = |idle_steps, count| {
            let (fid, bridge_port) = (Fid(1), BridgePortId(1));
            (0..).take(count).map(move |mac| EntryView {
                fid,
                mac,
                bridge_port,
                is_static: false,
                idle_steps,
            })
        };
        let all =
            entries(5, 2 * TakeoverMonitor::MAX_MACS).chain(entries(1, 1)).chain(entries(0, 2));
        let idle: Vec<u8> =
            most_recently_active(all).iter().map(|entry| entry.idle_steps).collect();
        assert_eq!((idle.len(), &idle[..4]), (TakeoverMonitor::MAX_MACS, &[0, 0, 1, 5][..]));
    }
}
