//! Converts the learner's numeric records into events with names.
//!
//! A flush only retires bridge port IDs, and the sweep finds their MAC entries a second or two later. Until then, this
//! module keeps each retired ID's names, and the time and cause of the flush.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::WallTime;
use bridge_model::types::{BridgePortId, Fid, MacAddr};
use fwd::{History, LearnCause, Record, Step};
use parking_lot::RwLock;

use crate::state::SiteView;
use crate::state::clock::Clock;
use crate::state::events::{
    Body, Cause, Event, EventKind, EventType, Lane, Log, MacEvent, MacLocation, Publication,
};
use crate::state::ports::PortState;

/// How long the names, time and cause of a flush are kept. The MAC table sweep needs two seconds, and pauses while the
/// table grows.
const FLUSH_MEMORY: Duration = Duration::from_secs(60);

/// The daemon's start time on the wall clock, in milliseconds. Updated only when the wall clock is stepped, so that
/// rounding cannot reorder events.
#[derive(Clone, Copy, Debug, Default)]
struct Origin(u64);

impl Origin {
    fn follow(&mut self, clock: &Clock) {
        let (before, wall, after) = (millis(clock.now()), clock.wall().0, millis(clock.now()));
        let earliest = wall.saturating_sub(after + 1);
        if !(earliest..=wall.saturating_sub(before) + 1).contains(&self.0) {
            self.0 = wall.saturating_sub(after);
        }
    }

    fn wall_at(self, uptime: Duration) -> WallTime {
        WallTime(self.0 + millis(uptime))
    }
}

fn millis(time: Duration) -> u64 {
    time.as_secs() * 1000 + u64::from(time.subsec_millis())
}

#[derive(Debug)]
struct Flush {
    location: Arc<MacLocation>,
    cause: Cause,
    at: Duration,
}

#[derive(Debug)]
pub(super) struct MacNamer {
    clock: Clock,
    origin: Origin,
    /// Cache of resolved bridge ports of the running site.
    locations: HashMap<(Fid, BridgePortId), Arc<MacLocation>>,
    flushes: HashMap<(Fid, BridgePortId), Flush>,
}

impl MacNamer {
    pub(super) fn new(clock: Clock) -> Self {
        Self {
            clock,
            origin: Origin::default(),
            locations: HashMap::new(),
            flushes: HashMap::new(),
        }
    }

    /// Adds the MAC changes in `history` to the log, resolving their fids and bridge port IDs with `site`.
    pub(super) fn record(&mut self, site: &SiteView, history: &History, log: &RwLock<Log>) {
        if *history == History::default() {
            return;
        }
        self.origin.follow(&self.clock);
        let events: Vec<_> =
            history.records.iter().filter_map(|record| self.event(site, record)).collect();
        // Count the records whose port could not be resolved: a worker moved these MACs to a port just as it was
        // flushed.
        let nameless = (history.records.len() - events.len()) as u64;
        let (now, mut log) = (self.clock.wall(), log.write());
        for (time, event) in events {
            log.push(time, Body::Mac(event));
        }
        log.skip(Lane::Kind(EventKind::Mac), history.lost_others + nameless, now);
        log.skip(Lane::Moves, history.lost_moves, now);
    }

    fn event(&mut self, site: &SiteView, record: &Record) -> Option<(WallTime, MacEvent)> {
        let Record { fid, bridge_port, .. } = *record;
        let mac = MacAddr::from_u64(record.mac);
        let (what, cause, moved_from) = match record.step {
            Step::Learned(evidence) => (EventType::MacLearned, cause(evidence), None),
            Step::Moved(from, evidence) => {
                (EventType::MacMoved, cause(evidence), Some(self.locate(site, fid, from)?))
            }
            Step::Pinned => (EventType::MacPinned, Cause::Flapping, None),
            Step::Aged => (EventType::MacAged, Cause::Idle, None),
            Step::Withdrawn => (EventType::MacRemoved, Cause::Withdrawal, None),
            Step::Deleted => (EventType::MacRemoved, Cause::Request, None),
            Step::Corrected => (EventType::MacRemoved, Cause::ForwarderChange, None),
            Step::Overridden => (EventType::MacRemoved, Cause::Static, None),
            Step::Flushed => {
                let flush = self.flushes.get(&(fid, bridge_port))?;
                let (what, cause, at) =
                    (EventType::MacFlushed, flush.cause, Arc::clone(&flush.location));
                return Some((
                    self.origin.wall_at(flush.at),
                    MacEvent { what, cause, mac, at, moved_from: None },
                ));
            }
        };
        let at = self.locate(site, fid, bridge_port)?;
        Some((self.origin.wall_at(record.at), MacEvent { what, cause, mac, at, moved_from }))
    }

    fn locate(
        &mut self,
        site: &SiteView,
        fid: Fid,
        bridge_port: BridgePortId,
    ) -> Option<Arc<MacLocation>> {
        if let Some(location) = self.locations.get(&(fid, bridge_port)) {
            return Some(Arc::clone(location));
        }
        let location = Arc::new(MacLocation::locate(site, fid, bridge_port)?);
        self.locations.insert((fid, bridge_port), Arc::clone(&location));
        Some(location)
    }

    /// Switches to the bridge port IDs of newly published tables. Returns one event for each cause of the MAC flushes
    /// that they imply.
    pub(super) fn follow(&mut self, publication: &Publication) -> Vec<Event> {
        let now = self.clock.now();
        self.flushes.retain(|_, flush| flush.at + FLUSH_MEMORY > now);
        let mut sums: BTreeMap<Cause, FlushTotals> = BTreeMap::new();
        for flushed in &publication.flushed {
            let (fid, bridge_port) = (flushed.fid, flushed.bridge_port);
            let Some(location) = self.locate(&publication.before, fid, bridge_port) else {
                continue;
            };
            let cause =
                publication.cause.unwrap_or_else(|| local_cause(&publication.after, &location));
            let sum = sums.entry(cause).or_default();
            sum.macs += flushed.entries;
            sum.ports.insert(location.object.to_string());
            sum.bridges.insert(location.bridge.to_string());
            self.flushes.insert((fid, bridge_port), Flush { location, cause, at: flushed.at });
        }
        self.locations.clear();
        sums.into_iter().map(|(cause, sum)| sum.event(cause)).collect()
    }
}

const fn cause(evidence: LearnCause) -> Cause {
    match evidence {
        LearnCause::Frame => Cause::Frame,
        LearnCause::Announcement => Cause::Announcement,
        LearnCause::MoveRequest => Cause::Claim,
    }
}

/// Infers why a bridge port's MACs were flushed when neither a site change nor a request caused it.
fn local_cause(site: &SiteView, location: &MacLocation) -> Cause {
    if location.port.peer().is_some_and(|peer| site.view.peers_down.contains(peer)) {
        return Cause::TunnelDown;
    }
    let blocked = site.view.blocked.get(&location.port);
    let is_vlan_blocked =
        blocked.zip(location.vid).is_some_and(|(blocked, vid)| blocked.vids.contains_key(&vid));
    let port = site.ports.binary_search_by(|port| port.name.cmp(&location.port));
    match port.map(|at| site.ports[at].state) {
        Ok(PortState::LinkDown | PortState::Waiting) => Cause::LinkDown,
        Ok(PortState::Blocked) => Cause::Blocked,
        _ if is_vlan_blocked => Cause::Blocked,
        _ => Cause::ForwarderChange,
    }
}

/// Totals of the MACs flushed for one cause.
#[derive(Debug, Default)]
struct FlushTotals {
    macs: u64,
    ports: BTreeSet<String>,
    bridges: BTreeSet<String>,
}

impl FlushTotals {
    fn event(self, cause: Cause) -> Event {
        let Self { macs, mut ports, bridges } = self;
        let macs = if macs == 1 { "1 MAC".to_owned() } else { format!("{macs} MACs") };
        let (object, whose) = match ports.len() {
            1 => (ports.pop_first().unwrap_or_default(), String::new()),
            count => ("host".to_owned(), format!(" of {count} ports")),
        };
        let message = format!("{macs}{whose} flushed: {}", cause.text());
        Event::new(EventType::Flushed, object, message).related(ports.into_iter().chain(bridges))
    }
}
