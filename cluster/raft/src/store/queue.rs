//! Orders writes: in call order, except for those that depend on a snapshot.
//!
//! openraft purges the log as soon as it has asked the state machine to install a snapshot, but the
//! snapshot reaches the store only after decoding. If the purge were written first, a crash would
//! leave a log whose start no snapshot covers. So a purge waits for its snapshot. If the purge
//! empties the log, later appends wait too, because they would leave a gap.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;

use super::disk::{Op, Snapshot};
use super::writer::{Done, Writer};
use super::{Execution, Faults, StoreError};
use crate::types::convert::LogId;

/// The writer, and the operations held back from it.
#[derive(Debug)]
pub(super) struct Queue {
    pub(super) writer: Writer,
    waiting: Mutex<Waiting>,
}

#[derive(Default)]
struct Waiting {
    /// The last log id of the newest snapshot that is stored or queued.
    snapshot: Option<LogId>,
    /// A deferred purge that waits for its snapshot and removes only part of the log.
    purge: Option<LogId>,
    /// A deferred purge that waits for its snapshot and removes the whole log, followed by the log operations queued
    /// behind it.
    behind: VecDeque<(Op, Option<Done>)>,
}

impl fmt::Debug for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let behind = self.behind.len();
        let mut waiting = f.debug_struct("Waiting");
        waiting.field("purge", &self.purge).field("behind", &behind).finish_non_exhaustive()
    }
}

impl Queue {
    /// `snapshot` is the last log id of the stored snapshot.
    pub(super) fn new(writer: Writer, snapshot: Option<LogId>) -> Self {
        Self { writer, waiting: Mutex::new(Waiting { snapshot, ..Waiting::default() }) }
    }

    pub(super) fn execution(&self) -> Execution {
        self.writer.execution()
    }

    /// Queues an operation other than a purge or a snapshot.
    pub(super) fn put(&self, op: Op, done: Option<Done>) {
        // Hold the lock until the writer has the operation, to preserve call order.
        let mut waiting = self.waiting.lock();
        let is_of_log = matches!(op, Op::Append(_) | Op::Truncate(_) | Op::Committed(_));
        if is_of_log && !waiting.behind.is_empty() {
            waiting.behind.push_back((op, done));
        } else {
            self.writer.put(op, done);
        }
    }

    /// Purges the log once a snapshot covers the purged entries.
    pub(super) fn purge(&self, id: LogId, leaves_hole: bool) {
        let mut waiting = self.waiting.lock();
        let is_covered = Some(id) <= waiting.snapshot;
        if !waiting.behind.is_empty() || (leaves_hole && !is_covered) {
            waiting.behind.push_back((Op::Purge(id), None));
        } else if is_covered {
            self.writer.put(Op::Purge(id), None);
        } else {
            waiting.purge = waiting.purge.max(Some(id));
        }
    }

    /// Queues a snapshot and then the operations that waited for it. Returns false if a newer
    /// snapshot exists.
    pub(super) fn snapshot(&self, snapshot: &Arc<Snapshot>, done: Done) -> bool {
        let mut waiting = self.waiting.lock();
        if snapshot.last < waiting.snapshot {
            return false;
        }
        waiting.snapshot = snapshot.last;
        self.writer.put(Op::Snapshot(Arc::clone(snapshot)), Some(done));
        if let Some(id) = waiting.purge.take_if(|id| Some(*id) <= snapshot.last) {
            self.writer.put(Op::Purge(id), None);
        }
        let is_due =
            |(op, _): &mut (Op, _)| !matches!(op, Op::Purge(id) if Some(*id) > snapshot.last);
        while let Some((op, done)) = waiting.behind.pop_front_if(is_due) {
            self.writer.put(op, done);
        }
        true
    }

    /// Fails the operations that wait for a snapshot that will not arrive.
    pub(super) fn abort(&self, faults: &Faults, why: &StoreError) {
        let mut waiting = self.waiting.lock();
        if waiting.behind.is_empty() {
            return;
        }
        faults.abort(why);
        let behind = std::mem::take(&mut waiting.behind);
        for done in behind.into_iter().filter_map(|(_, done)| done) {
            done(Err(why.clone()));
        }
    }
}
