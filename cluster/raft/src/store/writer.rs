//! Writes to the database, on a dedicated thread or inline.
//!
//! The thread commits all queued jobs in one transaction, in call order, so that many appends share
//! a flush. After a failure nothing more is written: the state of the file is unknown until it is
//! reopened.

use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;
use redb::Database;

use super::disk::{self, Op};
use super::{Execution, Faults, StoreError};

/// How long a write without a callback waits for others to share a flush with.
const LAZY_FLUSH_DELAY: Duration = Duration::from_millis(100);
/// Maximum number of jobs per transaction.
const MAX_BATCH: usize = 1024;

/// Called when a write is on disk or has failed.
pub(super) type Done = Box<dyn FnOnce(Result<(), StoreError>) + Send>;

pub(super) struct Job {
    op: Op,
    /// `None` for a write that may be lost in a crash.
    done: Option<Done>,
}

impl std::fmt::Debug for Job {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Job").field("op", &self.op).finish_non_exhaustive()
    }
}

/// The owner of the open database.
#[derive(Debug)]
pub(super) enum Writer {
    Thread {
        /// Taken on drop, which ends the thread.
        jobs: Mutex<Option<Sender<Job>>>,
        /// Taken on drop, to join the thread.
        thread: Option<JoinHandle<()>>,
        /// Builds the error for jobs submitted after the thread has ended.
        faults: Faults,
    },
    Inline(Mutex<Inline>),
}

/// The database, and the writes deferred until the next job with a callback.
#[derive(Debug)]
pub(super) struct Inline {
    database: Database,
    faults: Faults,
    lazy: Vec<Op>,
    /// The jobs that wait for a simulated hung disk.
    held: Option<Vec<Job>>,
}

impl Writer {
    pub(super) fn inline(database: Database, faults: Faults) -> Self {
        Self::Inline(Mutex::new(Inline { database, faults, lazy: Vec::new(), held: None }))
    }

    pub(super) fn thread(database: Database, faults: Faults) -> std::io::Result<Self> {
        let (jobs, waiting) = channel();
        let mut inline = Inline { database, faults: faults.clone(), lazy: Vec::new(), held: None };
        let thread = std::thread::Builder::new()
            .name("store".to_owned())
            .spawn(move || inline.run(&waiting))?;
        Ok(Self::Thread { jobs: Mutex::new(Some(jobs)), thread: Some(thread), faults })
    }

    pub(super) fn execution(&self) -> Execution {
        match self {
            Self::Thread { .. } => Execution::Thread,
            Self::Inline(_) => Execution::Inline,
        }
    }

    /// See [`Store::set_hung`](super::Store::set_hung).
    #[cfg(any(test, feature = "simulation"))]
    pub(super) fn set_hung(&self, hangs: bool) {
        let Self::Inline(inline) = self else { return };
        let mut inline = inline.lock();
        if hangs {
            inline.held.get_or_insert_default();
        } else if let Some(jobs) = inline.held.take() {
            inline.faults.end_write();
            inline.process_jobs(jobs);
        }
    }

    /// Submits a write. `done` is called when it is on disk; without `done` a crash may lose the
    /// write.
    pub(super) fn put(&self, op: Op, done: Option<Done>) {
        let job = Job { op, done };
        match self {
            Self::Inline(inline) => inline.lock().process_jobs(vec![job]),
            Self::Thread { jobs, faults, .. } => {
                let jobs = jobs.lock();
                let refused = match jobs.as_ref() {
                    Some(jobs) => jobs.send(job).err().map(|unsent| unsent.0),
                    None => Some(job),
                };
                if let Some(Job { done: Some(done), .. }) = refused {
                    done(Err(faults.closed()));
                }
            }
        }
    }
}

impl Drop for Writer {
    /// Flushes and closes the database, so that the file can be reopened as soon as the store is
    /// dropped.
    fn drop(&mut self) {
        match self {
            Self::Inline(inline) => inline.get_mut().flush(),
            Self::Thread { jobs, thread, .. } => {
                drop(jobs.get_mut().take());
                if let Some(thread) = thread.take() {
                    // The thread does not panic, and nothing could be recovered here if it did.
                    let _ = thread.join();
                }
            }
        }
    }
}

impl Inline {
    fn run(&mut self, waiting: &Receiver<Job>) {
        loop {
            let first = if self.lazy.is_empty() {
                waiting.recv().map_err(|_| RecvTimeoutError::Disconnected)
            } else {
                waiting.recv_timeout(LAZY_FLUSH_DELAY)
            };
            match first {
                Ok(first) => {
                    let jobs = std::iter::once(first).chain(waiting.try_iter()).take(MAX_BATCH);
                    let jobs = jobs.collect();
                    self.process_jobs(jobs);
                }
                Err(RecvTimeoutError::Timeout) => self.flush(),
                Err(RecvTimeoutError::Disconnected) => {
                    self.flush();
                    return;
                }
            }
        }
    }

    fn process_jobs(&mut self, jobs: Vec<Job>) {
        if let Some(held) = &mut self.held {
            self.faults.begin_write();
            return held.extend(jobs);
        }
        let mut waiting = Vec::new();
        for Job { op, done } in jobs {
            if done.is_none() && matches!(op, Op::Committed(_)) {
                // Only the newest commit index matters.
                self.lazy.retain(|op| !matches!(op, Op::Committed(_)));
            }
            self.lazy.push(op);
            waiting.extend(done);
        }
        if waiting.is_empty() {
            return;
        }
        let outcome = self.commit();
        for done in waiting {
            done(outcome.clone());
        }
    }

    fn flush(&mut self) {
        // No caller waits for the result, and `commit` latches a failure.
        let _ = self.commit();
    }

    fn commit(&mut self) -> Result<(), StoreError> {
        let ops = std::mem::take(&mut self.lazy);
        self.faults.check()?;
        if ops.is_empty() {
            return Ok(());
        }
        self.faults.begin_write();
        let written = disk::write(&self.database, &ops);
        self.faults.end_write();
        written.map_err(|why| self.faults.latch("write", why))
    }
}
