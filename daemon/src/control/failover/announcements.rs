//! Builds announcements from the MAC table and the recent MACs, and adds what workers saw afterwards to the takeover records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bridge_model::types::{Fid, MacAddr};
use failover::Timing;
use failover::announce::{Audience, Plan, Site};
use failover::gateway::Round;
use fwd::mac::EntryView;
use fwd::{Aftermath, Live};
use parking_lot::Mutex;
use wire::rarp;

use crate::drivers::failover::Keeper;
use crate::drivers::protocols::{Announcement, ProtocolHandle};
use crate::state::takeovers::Outcome;
use crate::state::{Shared, SiteView};

pub(super) struct Announcer {
    shared: Arc<Shared>,
    live: Arc<Live>,
    /// The MACs that were announced to the fabric during this watch.
    announced: Mutex<BTreeMap<Fid, BTreeSet<u64>>>,
    send: Box<dyn Fn(Vec<Announcement>) + Send + Sync>,
}

impl Announcer {
    pub(super) fn new(shared: Arc<Shared>, protocol: &ProtocolHandle) -> Self {
        let live = Arc::clone(shared.learning.lock().learner.live());
        Self { shared, live, announced: Mutex::default(), send: Box::new(protocol.announcer()) }
    }

    pub(super) fn begin_watch(&self, keeper: &Keeper) {
        self.live.aftermath().begin(keeper.ticks(Timing::DUPLICATE_WINDOW));
    }

    /// Sends one round, and returns the number of its frames.
    pub(super) fn announce(&self, round: &Round) -> usize {
        let site = self.shared.site();
        let plan = Plan::new(compiled(&site), round);
        let mut frames = Vec::new();
        if plan.has_gained() {
            self.add(&mut frames, round, |entry| plan.for_gained(entry.fid, entry.member));
        }
        if plan.has_lost() {
            self.add(&mut frames, round, |entry| plan.for_lost(entry.fid, entry.member));
        }
        let count = frames.len();
        (self.send)(frames);
        count + self.announce_recent(&plan)
    }

    /// Announces the recent MACs that the MAC table lacks. They may be gone, so no takeover record counts them.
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
            let frame = rarp::announcement(mac.get());
            frames.extend(ports.iter().map(|port| (fid, *port, frame)));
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
        let watch = self.live.aftermath();
        let learning = self.shared.learning.lock();
        let entries = hottest(learning.learner.entries().filter(|entry| audience(entry).is_some()));
        drop(learning);
        let mut announced = self.announced.lock();
        for entry @ EntryView { fid, mac, .. } in entries {
            let Some(audience) = audience(&entry) else { continue };
            let is_reached = round.number > 0 && watch.is_reached(fid, mac);
            let Some(ports) = audience.in_round(round, is_reached) else {
                continue;
            };
            if matches!(audience, Audience::Fabric(_)) && !is_reached {
                watch.expect(fid, mac);
                announced.entry(fid).or_default().insert(mac);
            }
            let frame = rarp::announcement(MacAddr::from_u64(mac));
            frames.extend(ports.iter().map(|port| (fid, *port, frame)));
        }
    }

    pub(super) fn end_watch(&self) {
        let announced = std::mem::take(&mut *self.announced.lock());
        let (site, watch) = (self.shared.site(), self.live.aftermath());
        self.shared.observed.lock().convergence.conclude(|gateway, vids| {
            let mut outcome = Outcome::default();
            for (link, fid) in compiled(&site).links(gateway, vids) {
                for mac in announced.get(&fid).into_iter().flatten() {
                    outcome.announced += 1;
                    outcome.reached += u32::from(watch.is_reached(fid, *mac));
                }
                let duplicates = watch.duplicates(fid);
                outcome.duplicates += u64::from(duplicates);
                outcome.doubled.extend((duplicates > 0).then_some(link.key.vid));
            }
            if outcome.duplicates > 0 {
                let (frames, vids) = (outcome.duplicates, &outcome.doubled);
                tracing::warn!(%gateway, %vids, frames, "duplicate frames were seen during a takeover");
            }
            outcome
        });
        watch.end();
    }
}

fn compiled(site: &SiteView) -> Site<'_> {
    Site { topology: &site.topology, numbering: &site.numbering, tables: &site.tables }
}

/// As many stations as can be awaited, those first that were heard last. Others are found by flooding, or by what they send.
fn hottest(stations: impl Iterator<Item = EntryView>) -> Vec<EntryView> {
    let mut by_idleness: BTreeMap<u8, Vec<EntryView>> = BTreeMap::new();
    for station in stations {
        let alike = by_idleness.entry(station.idle_steps).or_default();
        if alike.len() < Aftermath::MAX_STATIONS {
            alike.push(station);
        } else if station.idle_steps == 0 {
            break;
        }
    }
    by_idleness.into_values().flatten().take(Aftermath::MAX_STATIONS).collect()
}

#[cfg(test)]
mod tests {
    use bridge_model::types::MemberId;

    use super::*;

    #[test]
    fn of_more_stations_than_are_announced_the_idle_ones_are_left_out() {
        let stations = |idle_steps, count| {
            let (fid, member) = (Fid(1), MemberId(1));
            (0..).take(count).map(move |mac| EntryView {
                fid,
                mac,
                member,
                is_static: false,
                idle_steps,
            })
        };
        let all =
            stations(5, 2 * Aftermath::MAX_STATIONS).chain(stations(1, 1)).chain(stations(0, 2));
        let idle: Vec<u8> = hottest(all).iter().map(|station| station.idle_steps).collect();
        assert_eq!((idle.len(), &idle[..4]), (Aftermath::MAX_STATIONS, &[0, 0, 1, 5][..]));
    }
}
