//! Builds RARP announcements from the MAC table and the recent MACs, sends the multicast queries that follow them, and
//! adds the takeover monitor's results to the takeover records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::BridgePortRoute;
use bridge_model::topology::StaticKey;
use bridge_model::types::{BridgePortId, Fid, IndividualMac, MacAddr};
use failover::announce::{Audience, Backlog, Plan, Queries, Site};
use failover::gateway::Round;
use failover::{Timing, Vids};
use fwd::mac::EntryView;
use fwd::{Learner, LiveState, TakeoverMonitor};
use parking_lot::Mutex;
use wire::tunnel::Mark;

use crate::drivers::failover::LeaseKeeper;
use crate::drivers::protocols::{Announcement, Content, ProtocolHandle};
use crate::state::takeovers::Outcome;
use crate::state::{Shared, SiteView};

/// A RARP frame to send.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rarp {
    fid: Fid,
    mac: IndividualMac,
    /// Where the MAC table has the MAC; `None` for a recent MAC.
    from: Option<BridgePortId>,
    to: BridgePortId,
    is_for_trunk: bool,
    is_tentative: bool,
}

impl Rarp {
    fn all(
        fid: Fid,
        mac: IndividualMac,
        from: Option<BridgePortId>,
        audience: Audience<'_>,
    ) -> impl Iterator<Item = Self> {
        let is_for_trunk = matches!(audience, Audience::Fabric(_));
        let is_tentative = matches!(audience, Audience::Gateways(_));
        audience.ports().iter().map(move |&to| Self {
            fid,
            mac,
            from,
            to,
            is_for_trunk,
            is_tentative,
        })
    }

    /// Whether a frame that has waited still tells the truth: neither its MAC nor its VLAN has moved.
    fn is_current(&self, site: &SiteView, learner: &Learner) -> bool {
        let own_port = if self.is_for_trunk { Some(self.to) } else { self.from };
        let is_local = |id| matches!(site.route(self.fid, id), Some(BridgePortRoute::Port { .. }));
        own_port.is_none_or(is_local)
            && learner
                .get(self.fid, self.mac)
                .is_none_or(|entry| Some(entry.bridge_port) == self.from)
    }

    fn announcement(self) -> Announcement {
        let mark = if self.is_tentative { Mark::TENTATIVE } else { Mark::NONE };
        (self.fid, self.to, Content::Rarp(self.mac.get(), mark))
    }
}

pub(super) struct Announcer {
    shared: Arc<Shared>,
    pub(super) live: Arc<LiveState>,
    /// MACs announced to the physical network since the takeover monitor started.
    announced: Mutex<BTreeMap<Fid, BTreeSet<u64>>>,
    backlog: Mutex<Backlog<Rarp>>,
    queries: Mutex<Queries>,
    send: Box<dyn Fn(Vec<Announcement>) + Send + Sync>,
}

impl Announcer {
    pub(super) fn new(shared: Arc<Shared>, protocol: &ProtocolHandle) -> Self {
        let live = Arc::clone(shared.learning.lock().learner.live());
        Self {
            shared,
            live,
            announced: Mutex::default(),
            backlog: Backlog::new(protocol.announcement_pace).into(),
            queries: Queries::new(protocol.announcement_pace).into(),
            send: Box::new(protocol.announcer()),
        }
    }

    pub(super) fn start_monitor(&self, keeper: &LeaseKeeper) {
        self.live.takeover_monitor().begin(keeper.ticks(Timing::DUPLICATE_WINDOW));
    }

    /// Sends one round of RARP announcements, and returns the time that it will take. The round's multicast queries are
    /// left to [`Self::send_queries`], so that they delay no MAC.
    pub(super) fn announce(&self, round: &Round) -> Duration {
        let site = self.shared.site();
        let plan = Plan::new(compiled(&site), round);
        let mut frames = Vec::new();
        if plan.has_gained() {
            self.add(&mut frames, round, |entry| plan.for_gained(entry.fid, entry.bridge_port));
        }
        if plan.has_lost() {
            self.add(&mut frames, round, |entry| plan.for_lost(entry.fid, entry.bridge_port));
        }
        self.queue(frames);
        self.queue(self.recent(&plan, round));
        self.queries.lock().add(compiled(&site), round);
        self.backlog.lock().time_left(self.shared.now())
    }

    /// Announces the physical network's MACs in `vids` to external VTEPs, and nothing to the switch.
    pub(super) fn announce_to_vteps(&self, vids: Vids) {
        let (site, round) = (self.shared.site(), Round { gained: vids, ..Round::default() });
        let (plan, mut frames) = (Plan::new(compiled(&site), &round), Vec::new());
        self.add(&mut frames, &round, |entry| {
            plan.for_gained(entry.fid, entry.bridge_port)
                .filter(|to| matches!(to, Audience::Tunnels(_)))
        });
        frames.extend(self.recent(&plan, &round).into_iter().filter(|frame| !frame.is_for_trunk));
        self.queue(frames);
    }

    /// Floods a RARP frame for each of these static MACs that is behind a port of this host, as its end host would.
    pub(super) fn announce_static(&self, macs: &[StaticKey]) {
        if macs.is_empty() {
            return;
        }
        let (site, learning) = (self.shared.site(), self.shared.learning.lock());
        let frames = macs.iter().filter_map(|key| {
            let fid = site.numbering.fid_of_bridge(&key.bridge, None)?;
            let port = learning.learner.get(fid, key.mac)?.bridge_port;
            let is_here = matches!(site.route(fid, port)?, BridgePortRoute::Port { .. });
            is_here.then(|| (fid, port, Content::RarpFrom(key.mac.get())))
        });
        (self.send)(frames.collect());
    }

    fn queue(&self, frames: Vec<Rarp>) {
        let (now, mut backlog) = (self.shared.now(), self.backlog.lock());
        (self.send)(backlog.add(now, frames).into_iter().map(Rarp::announcement).collect());
        self.queries.lock().yield_until(now + backlog.time_left(now));
    }

    /// Sends the RARP frames that have waited for their turn.
    pub(super) fn send_backlog(&self) {
        let mut due = self.backlog.lock().take_due(self.shared.now());
        if due.is_empty() {
            return;
        }
        let (site, learning) = (self.shared.site(), self.shared.learning.lock());
        due.retain(|frame| frame.is_current(&site, &learning.learner));
        drop(learning);
        (self.send)(due.into_iter().map(Rarp::announcement).collect());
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

    /// Returns the frames for the recent MACs that are not in the MAC table. Their end hosts may be gone, so takeover records
    /// do not count them.
    fn recent(&self, plan: &Plan<'_>, round: &Round) -> Vec<Rarp> {
        let recent = Arc::clone(&self.shared.recent_macs.lock());
        let wanted =
            recent.entries().iter().filter_map(|one| Some((one.mac, plan.for_recent(one)?)));
        let mut wanted: Vec<_> =
            wanted.filter(|(_, (_, to))| to.in_round(round, false).is_some()).collect();
        let learning = self.shared.learning.lock();
        wanted.retain(|(mac, (fid, _))| learning.learner.get(*fid, *mac).is_none());
        drop(learning);
        wanted.into_iter().flat_map(|(mac, (fid, to))| Rarp::all(fid, mac, None, to)).collect()
    }

    fn add<'a>(
        &self,
        frames: &mut Vec<Rarp>,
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
            if audience.in_round(round, is_reached).is_none() {
                continue;
            }
            if matches!(audience, Audience::Fabric(_)) && !is_reached && !round.is_late {
                monitor.watch_mac(fid, mac);
                announced.entry(fid).or_default().insert(mac);
            }
            if let Ok(mac) = MacAddr::from_u64(mac).try_into() {
                frames.extend(Rarp::all(fid, mac, Some(entry.bridge_port), audience));
            }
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
