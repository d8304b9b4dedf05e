//! Turns the learner's records, which have numbers, into events, which have names.
//!
//! A flush only retires numbers, and the sweep finds their entries a second or two later. So what the numbers stood
//! for, and when and why they were retired, is remembered until then.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::WallTime;
use bridge_model::types::{Fid, MacAddr, MemberId};
use fwd::{Evidence, History, Record, Step};
use parking_lot::RwLock;

use crate::state::SiteView;
use crate::state::clock::Clock;
use crate::state::events::{
    Body, Cause, Event, EventKind, EventType, Lane, Log, MacEvent, Place, Publication,
};
use crate::state::ports::PortState;

/// For how long a flush is remembered. The sweep needs two seconds, and stands still while the MAC table grows.
const FLUSH_MEMORY: Duration = Duration::from_secs(60);

/// The wall clock at the start of the daemon, as the wall clock has it now. It stays the same until somebody sets
/// that clock, so that rounding cannot put two events out of order.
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
    place: Arc<Place>,
    cause: Cause,
    at: Duration,
}

#[derive(Debug)]
pub(super) struct MacNamer {
    clock: Clock,
    origin: Origin,
    /// The places of the site in force that were looked up.
    places: HashMap<(Fid, MemberId), Arc<Place>>,
    flushes: HashMap<(Fid, MemberId), Flush>,
}

impl MacNamer {
    pub(super) fn new(clock: Clock) -> Self {
        Self { clock, origin: Origin::default(), places: HashMap::new(), flushes: HashMap::new() }
    }

    /// Adds `history`, whose numbers are those of `site`, to the log.
    pub(super) fn record(&mut self, site: &SiteView, history: &History, log: &RwLock<Log>) {
        if *history == History::default() {
            return;
        }
        self.origin.follow(&self.clock);
        let events: Vec<_> =
            history.records.iter().filter_map(|record| self.event(site, record)).collect();
        // A worker has moved these to a port in the moment of its flush.
        let nameless = (history.records.len() - events.len()) as u64;
        let (now, mut log) = (self.clock.wall(), log.write());
        for (time, event) in events {
            log.push(time, Body::Mac(event));
        }
        log.skip(Lane::Kind(EventKind::Mac), history.lost_others + nameless, now);
        log.skip(Lane::Moves, history.lost_moves, now);
    }

    fn event(&mut self, site: &SiteView, record: &Record) -> Option<(WallTime, MacEvent)> {
        let Record { fid, member, .. } = *record;
        let mac = MacAddr::from_u64(record.mac);
        let (what, cause, moved_from) = match record.step {
            Step::Learned(evidence) => (EventType::MacLearned, cause(evidence), None),
            Step::Moved(from, evidence) => {
                (EventType::MacMoved, cause(evidence), Some(self.place(site, fid, from)?))
            }
            Step::Pinned => (EventType::MacPinned, Cause::Flapping, None),
            Step::Aged => (EventType::MacAged, Cause::Idle, None),
            Step::Withdrawn => (EventType::MacRemoved, Cause::Withdrawal, None),
            Step::Deleted => (EventType::MacRemoved, Cause::Request, None),
            Step::Overridden => (EventType::MacRemoved, Cause::Static, None),
            Step::Flushed => {
                let flush = self.flushes.get(&(fid, member))?;
                let (what, cause, at) =
                    (EventType::MacFlushed, flush.cause, Arc::clone(&flush.place));
                return Some((
                    self.origin.wall_at(flush.at),
                    MacEvent { what, cause, mac, at, moved_from: None },
                ));
            }
        };
        let at = self.place(site, fid, member)?;
        Some((self.origin.wall_at(record.at), MacEvent { what, cause, mac, at, moved_from }))
    }

    fn place(&mut self, site: &SiteView, fid: Fid, member: MemberId) -> Option<Arc<Place>> {
        if let Some(place) = self.places.get(&(fid, member)) {
            return Some(Arc::clone(place));
        }
        let place = Arc::new(Place::locate(site, fid, member)?);
        self.places.insert((fid, member), Arc::clone(&place));
        Some(place)
    }

    /// Changes over to the numbers of new tables. Returns one event for each cause for which they flush MACs.
    pub(super) fn follow(&mut self, publication: &Publication) -> Vec<Event> {
        let now = self.clock.now();
        self.flushes.retain(|_, flush| flush.at + FLUSH_MEMORY > now);
        let mut sums: BTreeMap<Cause, Sum> = BTreeMap::new();
        for flushed in &publication.flushed {
            let (fid, member) = (flushed.fid, flushed.member);
            let Some(place) = self.place(&publication.before, fid, member) else { continue };
            let cause =
                publication.cause.unwrap_or_else(|| local_cause(&publication.after, &place));
            let sum = sums.entry(cause).or_default();
            sum.macs += flushed.entries;
            sum.ports.insert(place.object.to_string());
            sum.bridges.insert(place.bridge.to_string());
            self.flushes.insert((fid, member), Flush { place, cause, at: flushed.at });
        }
        self.places.clear();
        sums.into_iter().map(|(cause, sum)| sum.event(cause)).collect()
    }
}

const fn cause(evidence: Evidence) -> Cause {
    match evidence {
        Evidence::Frame => Cause::Frame,
        Evidence::Announcement => Cause::Announcement,
        Evidence::Claim => Cause::Claim,
    }
}

/// Why a place has lost its MACs although the site is the same and nobody has asked for it.
fn local_cause(site: &SiteView, place: &Place) -> Cause {
    if place.port.peer().is_some_and(|peer| site.view.peers_down.contains(peer)) {
        return Cause::TunnelDown;
    }
    let shut = site.view.shut.get(&place.port);
    let is_vlan_shut = shut.zip(place.vid).is_some_and(|(shut, vid)| shut.vids.contains_key(&vid));
    let port = site.ports.binary_search_by(|port| port.name.cmp(&place.port));
    match port.map(|at| site.ports[at].state) {
        Ok(PortState::LinkDown | PortState::Waiting) => Cause::LinkDown,
        Ok(PortState::Shut) => Cause::Blocked,
        _ if is_vlan_shut => Cause::Blocked,
        _ => Cause::ForwarderChange,
    }
}

/// What was flushed for one cause.
#[derive(Debug, Default)]
struct Sum {
    macs: u64,
    ports: BTreeSet<String>,
    bridges: BTreeSet<String>,
}

impl Sum {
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
