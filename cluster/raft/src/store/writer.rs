//! Who writes: a thread of its own, or whoever calls.
//!
//! Everything that waits when the thread is ready goes into one transaction, so that many appends
//! share one flush; the order is that of the calls. After a failure nothing is written any more: what
//! a failed flush left behind is known only after the file was opened again.

use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;
use redb::Database;

use super::disk::{self, Op};
use super::{Execution, Faults, StoreError};

/// How long a change that may be lost waits for others to share a flush with.
const LAZY: Duration = Duration::from_millis(100);
/// So many jobs share a transaction at most.
const BATCH: usize = 1024;

/// Called when a change is on disk, or cannot be.
pub(super) type Done = Box<dyn FnOnce(Result<(), StoreError>) + Send>;

/// One change.
pub(super) struct Job {
    op: Op,
    /// None: nobody waits, and the change may be lost.
    done: Option<Done>,
}

impl std::fmt::Debug for Job {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Job").field("op", &self.op).finish_non_exhaustive()
    }
}

/// What has the database open.
#[derive(Debug)]
pub(super) enum Writer {
    /// A thread.
    Thread {
        /// Taken when the store goes.
        jobs: Mutex<Option<Sender<Job>>>,
        /// Taken when the store goes.
        thread: Option<JoinHandle<()>>,
        /// What it says when the thread is gone.
        faults: Faults,
    },
    /// The caller.
    Inline(Mutex<Inline>),
}

/// The database, and changes that wait for one that somebody waits for.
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

    /// Where the work is done.
    pub(super) fn execution(&self) -> Execution {
        match self {
            Self::Thread { .. } => Execution::Thread,
            Self::Inline(_) => Execution::Inline,
        }
    }

    /// See [`Store::hang`](super::Store::hang).
    #[cfg(any(test, feature = "simulation"))]
    pub(super) fn hang(&self, hangs: bool) {
        let Self::Inline(inline) = self else { return };
        let mut inline = inline.lock();
        if hangs {
            inline.held.get_or_insert_default();
        } else if let Some(jobs) = inline.held.take() {
            inline.faults.end_write();
            inline.work(jobs);
        }
    }

    /// Changes something; `done` hears when it is on disk. Without it the change may be lost in a crash.
    pub(super) fn put(&self, op: Op, done: Option<Done>) {
        let job = Job { op, done };
        match self {
            Self::Inline(inline) => inline.lock().work(vec![job]),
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
    /// When a store is gone its file can be opened again.
    fn drop(&mut self) {
        match self {
            Self::Inline(inline) => inline.get_mut().flush(),
            Self::Thread { jobs, thread, .. } => {
                drop(jobs.get_mut().take());
                if let Some(thread) = thread.take() {
                    // It does not panic; if it did, there is nothing to save here.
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
                waiting.recv_timeout(LAZY)
            };
            match first {
                Ok(first) => {
                    let jobs = std::iter::once(first).chain(waiting.try_iter()).take(BATCH);
                    let jobs = jobs.collect();
                    self.work(jobs);
                }
                Err(RecvTimeoutError::Timeout) => self.flush(),
                Err(RecvTimeoutError::Disconnected) => {
                    self.flush();
                    return;
                }
            }
        }
    }

    fn work(&mut self, jobs: Vec<Job>) {
        if let Some(held) = &mut self.held {
            self.faults.begin_write();
            return held.extend(jobs);
        }
        let mut waiting = Vec::new();
        for Job { op, done } in jobs {
            if done.is_none() && matches!(op, Op::Committed(_)) {
                // Only the newest counts.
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
        // Nobody waits for it; a failure is remembered.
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
        written.map_err(|why| self.faults.remember("write", why))
    }
}
