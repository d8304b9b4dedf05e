//! Reads the event log for one client, holding the log's lock for one batch at a time.

use std::collections::VecDeque;
use std::sync::Arc;

use prost::Message as _;
use proto::failure::BadField;
use proto::limits::ANSWER_BYTES;
use proto::{field, v1};

use super::wire;
use crate::api::service::paging::count_fitting;
use crate::state::Shared;
use crate::state::events::{Batch, Body, Cursor, Entry, EventType, Filter, with_reroutes};

/// Special cursor for the oldest retained event.
const OLDEST: &str = "oldest";
/// Number of events read between checks of the response size. One such batch fills less than half a response.
const STEP: usize = 64;

/// Limits on the number of newest events to return.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) all: usize,
    /// Maximum number of per-MAC events within `all`.
    pub(super) macs: usize,
}

/// The newest entries that match the filter.
struct Found {
    batch: Batch,
    /// Number of older matching entries that were left out.
    older: u64,
}

#[derive(Debug)]
pub(super) struct Reader {
    shared: Arc<Shared>,
    filter: Filter,
    cursor: Cursor,
    /// Whether the client's cursor is from an earlier daemon process and the client has yet to be notified.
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

    fn step(&mut self, end: &Cursor, limit: usize, batch: &mut Batch) {
        self.shared.events.log.read().read(&mut self.cursor, end, &self.filter, limit, batch);
    }

    fn to_wire(&self, entry: &Entry) -> v1::Event {
        wire::event(&self.shared.host.name, entry)
    }

    /// Returns up to `limit` events after the cursor, and advances it.
    pub(super) fn advance(&mut self, limit: usize) -> v1::ListEventsResponse {
        let (end, mut batch) = (self.end(), Batch::default());
        let (mut events, mut bytes) = (Vec::new(), 0);
        while self.cursor != end && events.len() < limit && bytes < ANSWER_BYTES / 2 {
            self.step(&end, STEP.min(limit - events.len()), &mut batch);
            for entry in batch.entries.drain(..) {
                let event = self.to_wire(&entry);
                bytes += event.encoded_len();
                events.push(event);
            }
        }
        v1::ListEventsResponse { more: self.cursor != end, ..self.response(events, &batch) }
    }

    /// Returns the newest matching events.
    pub(super) fn newest(mut self, limits: Limits) -> v1::ListEventsResponse {
        let found = self.gather(limits);
        self.newest_response(&found, limits.all)
    }

    /// Returns the newest events of the filter's MAC, including the takeovers that moved it.
    pub(super) fn history(mut self, limit: usize) -> v1::ListEventsResponse {
        let filter = Filter { actions: vec![EventType::Rerouted.action()], ..Filter::default() };
        let mut reroutes = Self::at_start(Arc::clone(&self.shared), filter);
        let reroutes = reroutes.gather(Limits { all: usize::MAX, macs: 0 }).batch.entries;
        let mut found = self.gather(Limits { all: limit, macs: limit });
        found.batch.entries.extend(reroutes);
        found.batch.entries = with_reroutes(std::mem::take(&mut found.batch.entries));
        self.newest_response(&found, limit)
    }

    fn gather(&mut self, limits: Limits) -> Found {
        let (end, mut batch) = (self.end(), Batch::default());
        let (mut macs, mut others, mut older) = (VecDeque::new(), VecDeque::new(), 0);
        while self.cursor != end {
            self.step(&end, usize::MAX, &mut batch);
            for entry in batch.entries.drain(..) {
                let (kept, limit) = match entry.body {
                    Body::Mac(_) => (&mut macs, limits.macs.min(limits.all)),
                    Body::Event(_) => (&mut others, limits.all),
                };
                kept.push_back(entry);
                if kept.len() > limit {
                    kept.pop_front();
                    older += 1;
                }
            }
        }
        batch.entries = macs.into_iter().chain(others).collect();
        batch.entries.sort_by_key(|entry| entry.order);
        Found { batch, older }
    }

    /// Builds a response from the newest `limit` entries of `found`.
    fn newest_response(&mut self, found: &Found, limit: usize) -> v1::ListEventsResponse {
        let newest_first = found.batch.entries.iter().rev().take(limit);
        let mut events: Vec<v1::Event> = newest_first.map(|entry| self.to_wire(entry)).collect();
        events.truncate(count_fitting(&events));
        events.reverse();
        let omitted = found.older + (found.batch.entries.len() - events.len()) as u64;
        v1::ListEventsResponse { omitted, ..self.response(events, &found.batch) }
    }

    fn response(&mut self, mut events: Vec<v1::Event>, batch: &Batch) -> v1::ListEventsResponse {
        // Sort by time: a flushed MAC is logged only when the table sweep reaches it, but carries the earlier time of
        // the flush.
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
