//! The events that are kept: one ring for each [`Lane`], so that a storm in one pushes out nothing of the others.
//!
//! Each lane numbers its events, lost ones included. A reader owns only a [`Cursor`], and a hole in the numbers is
//! exactly what it has missed.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;

use bridge_model::replicated::WallTime;

use super::{Event, EventKind, EventType, Filter, MacEvent};

/// Events that are kept of each kind but `mac`.
const KEPT: usize = 4096;
/// Moves of MACs that are kept.
const MOVES_KEPT: usize = 32_768;
/// Other events about MACs that are kept.
const MACS_KEPT: usize = 131_072;
/// Entries that one read looks at: it bounds how long the lock is held.
const SCAN: usize = 2048;

const LANES: usize = EventKind::ALL.len() + 1;

/// Events that may push each other out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// Those of one kind, except moves.
    Kind(EventKind),
    /// Moves and pins, which tell more than the many MACs that come and go.
    Moves,
}

impl Lane {
    /// The lane of events of this type.
    pub const fn of(what: EventType) -> Self {
        match what {
            EventType::MacMoved | EventType::MacPinned => Self::Moves,
            _ => Self::Kind(what.kind()),
        }
    }

    const fn index(self) -> usize {
        match self {
            Self::Kind(kind) => kind as usize,
            Self::Moves => LANES - 1,
        }
    }

    fn at(index: usize) -> Self {
        EventKind::ALL.get(index).map_or(Self::Moves, |kind| Self::Kind(*kind))
    }

    const fn kind(self) -> EventKind {
        match self {
            Self::Kind(kind) => kind,
            Self::Moves => EventKind::Mac,
        }
    }

    pub(super) const fn capacity(self) -> usize {
        match self {
            Self::Kind(EventKind::Mac) => MACS_KEPT,
            Self::Kind(_) => KEPT,
            Self::Moves => MOVES_KEPT,
        }
    }
}

/// An event of either sort.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// About anything but a single MAC.
    Event(Arc<Event>),
    /// About one MAC.
    Mac(MacEvent),
}

/// An event in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its number in its lane.
    pub(super) number: u64,
    /// Its place among the events of all lanes.
    pub order: u64,
    /// When it happened.
    pub time: WallTime,
    /// What happened.
    pub body: Body,
}

/// How far a reader has come: in each lane, the number of the next event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cursor {
    /// When the daemon started, which tells its cursors from those of an earlier one.
    run: WallTime,
    next: [u64; LANES],
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.run.0)?;
        self.next.iter().try_for_each(|number| write!(f, ".{number:x}"))
    }
}

/// How many events a reader has missed, by kind.
pub type Missed = BTreeMap<EventKind, u64>;

/// What a reader has gathered.
#[derive(Debug, Default)]
pub struct Batch {
    /// In the order in which they were recorded.
    pub entries: Vec<Entry>,
    /// What was lost on the way.
    pub missed: Missed,
}

/// The text is no cursor of any daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it is not a cursor: expected the `cursor` of an earlier response, or \"oldest\"")]
pub struct NotACursor;

#[derive(Debug, Default)]
struct Ring {
    entries: VecDeque<Entry>,
    next: u64,
    lost: u64,
    /// The time of the newest event that is lost.
    lost_until: WallTime,
}

impl Ring {
    fn note_lost(&mut self, count: u64, time: WallTime) {
        self.lost += count;
        self.lost_until = self.lost_until.max(time);
    }
}

/// The events that are kept.
#[derive(Debug)]
pub struct Log {
    started: WallTime,
    rings: [Ring; LANES],
    order: u64,
}

impl Log {
    /// The empty log of a daemon that has started at this time.
    pub fn new(started: WallTime) -> Self {
        Self { started, rings: Default::default(), order: 0 }
    }

    /// Keeps an event, and forgets the oldest one of its lane if that is full.
    pub fn push(&mut self, time: WallTime, body: Body) {
        let lane = Lane::of(match &body {
            Body::Event(event) => event.what,
            Body::Mac(event) => event.what,
        });
        let ring = &mut self.rings[lane.index()];
        if ring.entries.len() == lane.capacity()
            && let Some(oldest) = ring.entries.pop_front()
        {
            ring.note_lost(1, oldest.time);
        }
        ring.entries.push_back(Entry { number: ring.next, order: self.order, time, body });
        ring.next += 1;
        self.order += 1;
    }

    /// So many events of a lane have happened until `time`, and were not recorded.
    pub fn skip(&mut self, lane: Lane, count: u64, time: WallTime) {
        if count > 0 {
            let ring = &mut self.rings[lane.index()];
            ring.next += count;
            ring.note_lost(count, time);
        }
    }

    /// Before the first event.
    pub const fn start(&self) -> Cursor {
        Cursor { run: self.started, next: [0; LANES] }
    }

    /// After the newest event.
    pub fn end(&self) -> Cursor {
        Cursor { run: self.started, next: self.rings.each_ref().map(|ring| ring.next) }
    }

    /// Reads a cursor; `None` if it is that of an earlier daemon, which may have had other lanes.
    pub fn cursor(&self, text: &str) -> Result<Option<Cursor>, NotACursor> {
        let (run, next) = text.split_once('.').ok_or(NotACursor)?;
        let number = |word: &str| u64::from_str_radix(word, 16).map_err(|_| NotACursor);
        let run = WallTime(number(run)?);
        let next = next.splitn(4 * LANES, '.').map(number).collect::<Result<Vec<u64>, _>>()?;
        if run != self.started {
            return Ok(None);
        }
        let next: [u64; LANES] = next.try_into().map_err(|_| NotACursor)?;
        let is_ahead = next.iter().zip(&self.rings).any(|(next, ring)| *next > ring.next);
        if is_ahead { Err(NotACursor) } else { Ok(Some(Cursor { run, next })) }
    }

    /// From when on no event about a MAC is lost, and how many are lost before.
    pub fn mac_losses(&self) -> (WallTime, u64) {
        let [moves, others] =
            [Lane::Moves, Lane::Kind(EventKind::Mac)].map(|lane| &self.rings[lane.index()]);
        (self.started.max(moves.lost_until).max(others.lost_until), moves.lost + others.lost)
    }

    /// Moves `cursor` a bounded step towards `end`, and adds what matches to `batch` until that has `most` entries.
    pub fn read(
        &self,
        cursor: &mut Cursor,
        end: &Cursor,
        filter: &Filter,
        most: usize,
        batch: &mut Batch,
    ) {
        let mut pass = |cursor: &mut Cursor, lane: usize, number: u64| {
            let count = number - std::mem::replace(&mut cursor.next[lane], number);
            if count > 0 && filter.since.is_none_or(|since| since <= self.rings[lane].lost_until) {
                *batch.missed.entry(Lane::at(lane).kind()).or_default() += count;
            }
        };
        let mut heads = Vec::new();
        for (lane, ring) in self.rings.iter().enumerate() {
            if !filter.takes_lane(Lane::at(lane)) {
                cursor.next[lane] = end.next[lane];
                continue;
            }
            let position =
                |to: &Cursor| ring.entries.partition_point(|entry| entry.number < to.next[lane]);
            heads.push((lane, ring.entries.range(position(cursor)..position(end)).peekable()));
        }
        for _ in 0..SCAN {
            heads.retain_mut(|(lane, entries)| {
                let has_more = entries.peek().is_some();
                if !has_more {
                    pass(cursor, *lane, end.next[*lane]);
                }
                has_more
            });
            let oldest = heads.iter_mut().filter_map(|head| Some((head.1.peek()?.order, head)));
            let Some((_, (lane, entries))) = oldest.min_by_key(|(order, _)| *order) else { return };
            let Some(entry) = entries.next().filter(|_| batch.entries.len() < most) else { return };
            pass(cursor, *lane, entry.number);
            cursor.next[*lane] += 1;
            if filter.takes(entry) {
                batch.entries.push(entry.clone());
            }
        }
    }
}
