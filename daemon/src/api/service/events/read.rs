//! Reads the event log for one client, holding its lock only for a step at a time.

use std::collections::VecDeque;
use std::sync::Arc;

use prost::Message as _;
use proto::failure::BadField;
use proto::limits::ANSWER_BYTES;
use proto::{field, v1};

use super::wire;
use crate::api::service::paging::fitting;
use crate::state::Shared;
use crate::state::events::{Batch, Body, Cursor, Entry, EventType, Filter, with_reroutes};

/// The cursor of the first event that is kept.
const OLDEST: &str = "oldest";
/// Events that are read between two looks at the size of an answer. So many fill less than half of one.
const STEP: usize = 64;

/// How many of the newest events are wanted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) all: usize,
    /// Of these, about single MACs.
    pub(super) macs: usize,
}

/// The newest entries that match.
struct Found {
    batch: Batch,
    /// How many older ones match too.
    older: u64,
}

#[derive(Debug)]
pub(super) struct Reader {
    shared: Arc<Shared>,
    filter: Filter,
    cursor: Cursor,
    /// The client came with the cursor of an earlier daemon, and has not been told yet.
    restarted: bool,
}

impl Reader {
    pub(super) fn at_start(shared: Arc<Shared>, filter: Filter) -> Self {
        let cursor = shared.events.log.read().start();
        Self { shared, filter, cursor, restarted: false }
    }

    pub(super) fn at_end(shared: Arc<Shared>, filter: Filter) -> Self {
        let cursor = shared.events.log.read().end();
        Self { shared, filter, cursor, restarted: false }
    }

    pub(super) fn after(
        shared: Arc<Shared>,
        filter: Filter,
        after: &str,
    ) -> Result<Self, BadField> {
        let reader = Self::at_start(shared, filter);
        if after == OLDEST {
            return Ok(reader);
        }
        let cursor = reader.shared.events.log.read().cursor(after);
        Ok(match cursor.map_err(|why| field::bad("after", &why))? {
            Some(cursor) => Self { cursor, ..reader },
            None => Self { restarted: true, ..reader },
        })
    }

    fn end(&self) -> Cursor {
        self.shared.events.log.read().end()
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.cursor == self.end()
    }

    fn step(&mut self, end: &Cursor, most: usize, batch: &mut Batch) {
        self.shared.events.log.read().read(&mut self.cursor, end, &self.filter, most, batch);
    }

    fn to_wire(&self, entry: &Entry) -> v1::Event {
        wire::event(&self.shared.host.name, entry)
    }

    /// The next events, at most `most`.
    pub(super) fn advance(&mut self, most: usize) -> v1::ListEventsResponse {
        let (end, mut batch) = (self.end(), Batch::default());
        let (mut events, mut bytes) = (Vec::new(), 0);
        while self.cursor != end && events.len() < most && bytes < ANSWER_BYTES / 2 {
            self.step(&end, STEP.min(most - events.len()), &mut batch);
            for entry in batch.entries.drain(..) {
                let event = self.to_wire(&entry);
                bytes += event.encoded_len();
                events.push(event);
            }
        }
        v1::ListEventsResponse { more: self.cursor != end, ..self.response(events, &batch) }
    }

    /// The newest events.
    pub(super) fn newest(mut self, limits: Limits) -> v1::ListEventsResponse {
        let found = self.gather(limits);
        self.answer(&found, limits.all)
    }

    /// The same of a filter for one MAC, with the takeovers that have moved it.
    pub(super) fn history(mut self, most: usize) -> v1::ListEventsResponse {
        let filter = Filter { actions: vec![EventType::Rerouted.action()], ..Filter::default() };
        let mut reroutes = Self::at_start(Arc::clone(&self.shared), filter);
        let reroutes = reroutes.gather(Limits { all: usize::MAX, macs: 0 }).batch.entries;
        let mut found = self.gather(Limits { all: most, macs: most });
        found.batch.entries.extend(reroutes);
        found.batch.entries = with_reroutes(std::mem::take(&mut found.batch.entries));
        self.answer(&found, most)
    }

    fn gather(&mut self, limits: Limits) -> Found {
        let (end, mut batch) = (self.end(), Batch::default());
        let (mut macs, mut others, mut older) = (VecDeque::new(), VecDeque::new(), 0);
        while self.cursor != end {
            self.step(&end, usize::MAX, &mut batch);
            for entry in batch.entries.drain(..) {
                let (kept, most) = match entry.body {
                    Body::Mac(_) => (&mut macs, limits.macs.min(limits.all)),
                    Body::Event(_) => (&mut others, limits.all),
                };
                kept.push_back(entry);
                if kept.len() > most {
                    kept.pop_front();
                    older += 1;
                }
            }
        }
        batch.entries = macs.into_iter().chain(others).collect();
        batch.entries.sort_by_key(|entry| entry.order);
        Found { batch, older }
    }

    /// The newest of what was found, at most `most`.
    fn answer(&mut self, found: &Found, most: usize) -> v1::ListEventsResponse {
        let newest_first = found.batch.entries.iter().rev().take(most);
        let mut events: Vec<v1::Event> = newest_first.map(|entry| self.to_wire(entry)).collect();
        events.truncate(fitting(&events));
        events.reverse();
        let omitted = found.older + (found.batch.entries.len() - events.len()) as u64;
        v1::ListEventsResponse { omitted, ..self.response(events, &found.batch) }
    }

    fn response(&mut self, mut events: Vec<v1::Event>, batch: &Batch) -> v1::ListEventsResponse {
        // A flushed MAC is recorded when the sweep finds it, with the time of the flush.
        events.sort_by_key(|event| event.time.map(|time| (time.seconds, time.nanos)));
        let missed = batch
            .missed
            .iter()
            .map(|(kind, count)| v1::MissedEvents { kind: kind.name().to_owned(), count: *count });
        v1::ListEventsResponse {
            events,
            missed: missed.collect(),
            cursor: self.cursor.to_string(),
            restarted: std::mem::take(&mut self.restarted),
            ..Default::default()
        }
    }
}
