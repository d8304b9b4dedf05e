//! The in-memory event log. Each [`Lane`] has its own ring, so that a storm of one kind does not evict the others.
//!
//! Each lane gives its events sequence numbers, including lost events. A reader holds only a [`Cursor`], and a gap in
//! the sequence is exactly the number of events that it missed.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;

use bridge_model::replicated::WallTime;

use super::{Event, EventKind, EventType, Filter, MacEvent};

/// Ring capacity for each event kind except `mac`.
const KEPT: usize = 4096;
/// Ring capacity for MAC moves.
const MOVES_KEPT: usize = 32_768;
/// Ring capacity for other MAC events.
const MACS_KEPT: usize = 131_072;
/// Maximum entries examined in one read, which bounds how long the lock is held.
const SCAN: usize = 2048;

const LANES: usize = EventKind::ALL.len() + 1;

/// A class of events that share one ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// The events of one kind, except MAC moves and pins.
    Kind(EventKind),
    /// MAC moves and pins, kept apart from the far more frequent learn and age events.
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

/// The payload of a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// Any event that is not about a single MAC.
    Event(Arc<Event>),
    /// An event about one MAC.
    Mac(MacEvent),
}

/// An event in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Sequence number within the lane.
    pub(super) number: u64,
    /// Sequence number across all lanes.
    pub order: u64,
    pub time: WallTime,
    pub body: Body,
}

/// A reader's position: the number of the next event in each lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cursor {
    /// The daemon's start time, which distinguishes its cursors from those of an earlier process.
    run: WallTime,
    next: [u64; LANES],
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.run.0)?;
        self.next.iter().try_for_each(|number| write!(f, ".{number:x}"))
    }
}

/// Number of events that a reader has missed, by kind.
pub type Missed = BTreeMap<EventKind, u64>;

/// The result of reading the log.
#[derive(Debug, Default)]
pub struct Batch {
    /// The matching entries, in recording order.
    pub entries: Vec<Entry>,
    /// Counts of events that were lost before they could be read.
    pub missed: Missed,
}

/// Error for text that is not a valid cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it is not a cursor: expected the `cursor` of an earlier response, or \"oldest\"")]
pub struct NotACursor;

#[derive(Debug, Default)]
struct Ring {
    entries: VecDeque<Entry>,
    next: u64,
    lost: u64,
    /// The time of the newest lost event.
    lost_until: WallTime,
}

impl Ring {
    fn record_lost(&mut self, count: u64, time: WallTime) {
        self.lost += count;
        self.lost_until = self.lost_until.max(time);
    }
}

/// The retained events of this host.
#[derive(Debug)]
pub struct Log {
    started: WallTime,
    rings: [Ring; LANES],
    order: u64,
}

impl Log {
    /// Creates an empty log for a daemon that started at `started`.
    pub fn new(started: WallTime) -> Self {
        Self { started, rings: Default::default(), order: 0 }
    }

    /// Appends an event, evicting the oldest of its lane if that is full.
    pub fn push(&mut self, time: WallTime, body: Body) {
        let lane = Lane::of(match &body {
            Body::Event(event) => event.what,
            Body::Mac(event) => event.what,
        });
        let ring = &mut self.rings[lane.index()];
        if ring.entries.len() == lane.capacity()
            && let Some(oldest) = ring.entries.pop_front()
        {
            ring.record_lost(1, oldest.time);
        }
        ring.entries.push_back(Entry { number: ring.next, order: self.order, time, body });
        ring.next += 1;
        self.order += 1;
    }

    /// Counts `count` events of `lane`, up to `time`, that were lost before they could be recorded.
    pub fn skip(&mut self, lane: Lane, count: u64, time: WallTime) {
        if count > 0 {
            let ring = &mut self.rings[lane.index()];
            ring.next += count;
            ring.record_lost(count, time);
        }
    }

    /// Returns the cursor before the first event.
    pub const fn start(&self) -> Cursor {
        Cursor { run: self.started, next: [0; LANES] }
    }

    /// Returns the cursor after the newest event.
    pub fn end(&self) -> Cursor {
        Cursor { run: self.started, next: self.rings.each_ref().map(|ring| ring.next) }
    }

    /// Parses a cursor. Returns `None` if it is from an earlier process, which may have had different lanes.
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

    /// Returns the time since which no MAC event has been lost, and the number lost before it.
    pub fn mac_losses(&self) -> (WallTime, u64) {
        let [moves, others] =
            [Lane::Moves, Lane::Kind(EventKind::Mac)].map(|lane| &self.rings[lane.index()]);
        (self.started.max(moves.lost_until).max(others.lost_until), moves.lost + others.lost)
    }

    /// Advances `cursor` a bounded step towards `end`, adding matching entries to `batch` until it has `limit`.
    pub fn read(
        &self,
        cursor: &mut Cursor,
        end: &Cursor,
        filter: &Filter,
        limit: usize,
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
            if !filter.matches_lane(Lane::at(lane)) {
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
            let Some(entry) = entries.next().filter(|_| batch.entries.len() < limit) else {
                return;
            };
            pass(cursor, *lane, entry.number);
            cursor.next[*lane] += 1;
            if filter.matches(entry) {
                batch.entries.push(entry.clone());
            }
        }
    }
}
