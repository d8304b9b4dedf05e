//! The order in which changes go to the writer: that of the calls, but for what relies on a snapshot.
//!
//! openraft purges the log as soon as it has told the state machine to take a snapshot over, and the
//! snapshot comes here only when it is decoded. Were the purge on disk first, a crash would leave a log
//! without a beginning. So a purge waits for the snapshot that covers it, and if nothing is left of the
//! log, what is appended after it waits too: a log with a hole is no better.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;

use super::disk::{Op, Snapshot};
use super::writer::{Done, Writer};
use super::{Execution, Faults, StoreError};
use crate::types::convert::LogId;

/// The writer, and what does not go to it yet.
#[derive(Debug)]
pub(super) struct Queue {
    pub(super) writer: Writer,
    waiting: Mutex<Waiting>,
}

#[derive(Default)]
struct Waiting {
    /// The end of the newest snapshot that is on disk or on its way there.
    snapshot: Option<LogId>,
    /// A purge that no such snapshot covers, of a log that goes on behind it.
    purge: Option<LogId>,
    /// A purge that no such snapshot covers and that leaves nothing of the log, and all changes of the
    /// log after it.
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
    /// `snapshot`: the end of the one that is on disk.
    pub(super) fn new(writer: Writer, snapshot: Option<LogId>) -> Self {
        Self { writer, waiting: Mutex::new(Waiting { snapshot, ..Waiting::default() }) }
    }

    /// Where blocking work runs.
    pub(super) fn execution(&self) -> Execution {
        self.writer.execution()
    }

    /// Changes something that is neither a purge nor a snapshot.
    pub(super) fn put(&self, op: Op, done: Option<Done>) {
        // Held until it is handed on: the order is that of the calls.
        let mut waiting = self.waiting.lock();
        let is_of_log = matches!(op, Op::Append(_) | Op::Truncate(_) | Op::Committed(_));
        if is_of_log && !waiting.behind.is_empty() {
            waiting.behind.push_back((op, done));
        } else {
            self.writer.put(op, done);
        }
    }

    /// Purges the log, when a snapshot covers what goes.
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

    /// Stores a snapshot, and then what has waited for it; false if it is older than another one.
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

    /// What waits for a snapshot that does not come is not done.
    pub(super) fn give_up(&self, faults: &Faults, why: &StoreError) {
        let mut waiting = self.waiting.lock();
        if waiting.behind.is_empty() {
            return;
        }
        faults.give_up(why);
        let behind = std::mem::take(&mut waiting.behind);
        for done in behind.into_iter().filter_map(|(_, done)| done) {
            done(Err(why.clone()));
        }
    }
}
