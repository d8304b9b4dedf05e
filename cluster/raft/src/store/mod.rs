//! The durable store: the log, the vote and the newest snapshot, in one redb file.
//!
//! Each record has its own CRC, and the whole file is verified on opening. A torn write that was
//! never acknowledged is rolled back and reported. Corruption of acknowledged data is an error and
//! is never skipped (see docs/operate/recovery.md, "A damaged store").

//! Unpurged entries, the vote and the snapshot are also kept in memory. Memory may be ahead of the
//! disk, but no write is acknowledged before it is durable. After a write failure every call
//! returns that failure, because the contents of the file are unknown until it is reopened.
//!
//! **Architecture invariant:** the store knows how entries are encoded, and not what they do.

mod comparison;
mod compressed;
mod disk;
mod fault;
mod queue;
mod sealed;
#[cfg(any(test, feature = "simulation"))]
pub mod sim_disk;
#[cfg(test)]
mod tests;
mod unflushed;
mod writer;

use std::fmt;
use std::fs::{OpenOptions, TryLockError};
use std::ops::{Bound, RangeBounds};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{ClusterId, NodeId};
use parking_lot::Mutex;
use redb::backends::FileBackend;
use redb::{Database, StorageBackend};
use tokio::sync::oneshot;

use crate::types::convert::{Entry, LogId, Vote};

pub(crate) use comparison::LeaderLog;
pub(crate) use compressed::Compressed;
pub(crate) use disk::Snapshot;
use disk::{Contents, Op, StoredEntry};
use fault::{Damage, Faults};
use queue::Queue;
use sealed::Sealed;
use unflushed::Unflushed;
use writer::Writer;

/// Size of redb's page cache. The file is read only when it is opened.
const CACHE_BYTES: usize = 4 * 1024 * 1024;
/// Approximate size limit of one batch read. A batch has at least one entry.
const READ_BYTES: usize = 1024 * 1024;

/// The member that owns a store, fixed when the store is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub cluster: ClusterId,
    pub node: NodeId,
}

/// The size of some log entries.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogSize {
    /// The encoded length.
    pub(crate) bytes: usize,
    /// Number of objects that the entries write or remove.
    pub(crate) objects: usize,
}

/// The thread on which blocking work runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Execution {
    /// On the store's own thread, so that appends share a flush and callers do not block.
    Thread,
    /// On the calling thread, which keeps the simulation deterministic.
    Inline,
}

/// The store cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// Another process holds the file lock.
    #[error("{path}: another process uses this store", path = path.display())]
    Locked { path: PathBuf },
    /// The file is corrupt.
    #[error(
        "{path}: the store is damaged ({what}): remove this member (`sluice cluster remove`), stop \
         it, run its program with --reset-cluster, and join again (`sluice cluster join`); on a \
         standalone host, stop the daemon and run `sluiced --reset-cluster --keep-site`",
        path = path.display()
    )]
    Damaged { path: PathBuf, what: String },
    /// A newer release wrote the file.
    #[error("{path}: the store has format {found}, this program reads up to {known}: use the newer program", path = path.display())]
    Newer { path: PathBuf, found: u32, known: u32 },
    /// The file system is full.
    #[error("{path}: no space is left", path = path.display())]
    Full { path: PathBuf },
    /// The store belongs to another member.
    #[error(
        "{path}: the store belongs to member {actual_node} of cluster {actual_cluster}, not to \
         member {wanted_node} of cluster {wanted_cluster}: stop this member, run its program with \
         --reset-cluster, then join again",
        path = path.display(), actual_node = actual.node, actual_cluster = actual.cluster,
        wanted_node = wanted.node, wanted_cluster = wanted.cluster
    )]
    Foreign { path: PathBuf, actual: Identity, wanted: Identity },
    /// Any other I/O error.
    #[error("{path}: cannot {step}: {why}", path = path.display())]
    Io {
        path: PathBuf,
        /// The operation that failed.
        step: &'static str,
        why: String,
    },
}

/// An open store. Clones refer to the same store.
#[derive(Clone)]
pub struct Store {
    inner: Arc<Inner>,
}

struct Inner {
    faults: Faults,
    repairs: Vec<String>,
    memory: Mutex<Contents>,
    queue: Queue,
    unflushed: Unflushed,
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("path", &self.inner.faults.path()).finish_non_exhaustive()
    }
}

impl Store {
    /// Opens the store in a file, creating it if needed.
    ///
    /// # Errors
    /// The file is locked, damaged or too new, or I/O fails.
    pub fn open(path: &Path, execution: Execution) -> Result<Self, StoreError> {
        let faults = Faults::new(path);
        let is_new = !path.exists();
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)
            .map_err(|why| faults.of_io("open it", &why))?;
        if is_new {
            sync_folder(path).map_err(|why| faults.of_io("make it", &why))?;
        }
        let same_file = file.try_clone().map_err(|why| faults.of_io("open it", &why))?;
        let store = Self::open_on(FileBackend::new(file), path, execution)?;
        // redb locks byte ranges, which `--reset-cluster` does not see. This lock lasts until redb closes the file.
        match same_file.try_lock() {
            Ok(()) => Ok(store),
            Err(TryLockError::WouldBlock) => Err(StoreError::Locked { path: path.to_owned() }),
            Err(TryLockError::Error(why)) => Err(faults.of_io("lock it", &why)),
        }
    }

    /// Opens the store on any backend. `path` is used only in messages.
    ///
    /// # Errors
    /// As [`Store::open`].
    pub fn open_on(
        backend: impl StorageBackend,
        path: &Path,
        execution: Execution,
    ) -> Result<Self, StoreError> {
        let faults = Faults::new(path);
        let (backend, report) = Sealed::new(backend);
        let opened = Database::builder()
            .set_cache_size(CACHE_BYTES)
            .set_check_integrity_on_open(true)
            .create_with_backend(backend);
        let findings = report.findings();
        if let Some(what) = findings.damage {
            return Err(faults.damaged(what));
        }
        let database = opened.map_err(|why| faults.of("open it", why.into()))?;
        let contents = load_contents(&database).map_err(|damage| faults.of_damage(damage))?;
        let writer = match execution {
            Execution::Inline => Writer::inline(database, faults.clone()),
            Execution::Thread => Writer::thread(database, faults.clone())
                .map_err(|why| faults.of_io("start its thread", &why))?,
        };
        let repairs = findings.repairs;
        Ok(Self {
            inner: Arc::new(Inner {
                queue: Queue::new(writer, contents.snapshot.as_ref().and_then(|kept| kept.last)),
                faults,
                repairs,
                memory: Mutex::new(contents),
                unflushed: Unflushed::new(),
            }),
        })
    }

    /// The store's owner; `None` in an empty store.
    pub fn identity(&self) -> Option<Identity> {
        self.inner.memory.lock().identity
    }

    /// Assigns an empty store to a member, and blocks until that is on disk.
    ///
    /// # Errors
    /// The store has another identity, or I/O fails.
    pub fn set_identity(&self, identity: Identity) -> Result<(), StoreError> {
        if let Some(actual) = self.identity() {
            if actual == identity {
                return Ok(());
            }
            let path = self.inner.faults.path().to_owned();
            return Err(StoreError::Foreign { path, actual, wanted: identity });
        }
        let (sender, receiver) = std::sync::mpsc::channel();
        // The send fails only if this function has already returned.
        let done = Box::new(move |outcome| drop(sender.send(outcome)));
        self.inner.queue.put(Op::Identity(identity), Some(done));
        receiver.recv().unwrap_or_else(|_| Err(self.inner.faults.closed()))?;
        self.inner.memory.lock().identity = Some(identity);
        Ok(())
    }

    /// The repairs made on opening, for the log and `status`.
    pub fn repairs(&self) -> &[String] {
        &self.inner.repairs
    }

    /// The write failure, if any. It persists until the store is reopened.
    pub fn failure(&self) -> Option<String> {
        self.inner.faults.check().err().map(|why| why.to_string())
    }

    /// Age of the write in progress; zero if there is none.
    pub fn write_age(&self) -> Duration {
        self.inner.faults.write_age()
    }

    /// Simulates a hung disk by holding back the writes of an [`Execution::Inline`] store; `false` releases them. A
    /// backend that really blocked would stop the whole simulation.
    #[cfg(any(test, feature = "simulation"))]
    pub fn set_hung(&self, hangs: bool) {
        self.inner.queue.writer.set_hung(hangs);
    }

    pub(crate) fn vote(&self) -> Result<Option<Vote>, StoreError> {
        self.read(|memory| memory.vote)
    }

    /// Saves the vote, which is on disk on return.
    pub(crate) async fn save_vote(&self, vote: Vote) -> Result<(), StoreError> {
        self.write(Op::Vote(vote)).await?;
        self.inner.memory.lock().vote = Some(vote);
        Ok(())
    }

    /// The last entry known to be committed.
    pub(crate) fn committed(&self) -> Result<Option<LogId>, StoreError> {
        self.read(|memory| memory.committed)
    }

    /// Saves the commit index without waiting for the disk.
    pub(crate) fn save_committed(&self, committed: Option<LogId>) -> Result<(), StoreError> {
        self.read(|memory| memory.committed = committed)?;
        self.inner.queue.put(Op::Committed(committed), None);
        Ok(())
    }

    /// The log ids of the last purged entry and of the newest entry.
    pub(crate) fn ends(&self) -> Result<(Option<LogId>, Option<LogId>), StoreError> {
        self.read(|memory| (memory.purged, memory.last()))
    }

    /// All stored entries in the range.
    pub(crate) fn entries(&self, range: impl RangeBounds<u64>) -> Result<Vec<Entry>, StoreError> {
        let start = match range.start_bound() {
            Bound::Included(&start) => start,
            Bound::Excluded(&before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(&last) => last.saturating_add(1),
            Bound::Excluded(&end) => end,
            Bound::Unbounded => u64::MAX,
        };
        self.read(|memory| {
            let kept = memory.entries.range(start..end.max(start));
            kept.map(|(_, kept)| kept.entry.clone()).collect()
        })
    }

    /// The first entries of a range, as many as fit in one message.
    pub(crate) fn entry_batch(&self, start: u64, end: u64) -> Result<Vec<Entry>, StoreError> {
        self.read(|memory| {
            let mut bytes = 0;
            let few = memory.entries.range(start..end.max(start)).take_while(|(index, kept)| {
                bytes += kept.size.bytes;
                **index == start || bytes <= READ_BYTES
            });
            few.map(|(_, kept)| kept.entry.clone()).collect()
        })
    }

    /// Counts back from the entry `last`, and returns the index of the first one with which the entries exceed either
    /// part of `limit`.
    pub(crate) fn newest_entry_beyond(
        &self,
        last: u64,
        limit: LogSize,
    ) -> Result<Option<u64>, StoreError> {
        self.read(|memory| {
            let mut sum = LogSize::default();
            memory.entries.range(..=last).rev().find_map(|(index, kept)| {
                sum.bytes += kept.size.bytes;
                sum.objects += kept.size.objects;
                (sum.bytes > limit.bytes || sum.objects > limit.objects).then_some(*index)
            })
        })
    }

    /// Appends entries. They are readable at once, and `done` is called when they are on disk.
    pub(crate) fn append(
        &self,
        entries: impl IntoIterator<Item = Entry>,
        done: impl FnOnce(Result<(), StoreError>) + Send + 'static,
    ) -> Result<(), StoreError> {
        let faults = &self.inner.faults;
        let mut kept = Vec::new();
        let mut records = Vec::new();
        for entry in entries {
            let record = disk::encode_entry(&entry);
            let index = entry.log_id.index;
            kept.push((index, StoredEntry::new(entry, record.len())));
            records.push((index, record));
        }
        self.read(|memory| {
            let mut due = memory.last().map(|id| id.index.saturating_add(1));
            for (index, _) in &kept {
                // Rewriting an existing entry is allowed, but leaving a gap is not.
                if let Some(due) = due.filter(|due| index > due) {
                    let why = format!("entry {index} leaves a hole: entry {due} is due");
                    return Err(faults.misuse("append", why));
                }
                due = due.max(Some(index.saturating_add(1)));
            }
            memory.entries.extend(kept);
            Ok(())
        })??;
        self.inner.queue.put(Op::Append(records), Some(Box::new(done)));
        Ok(())
    }

    /// Appends entries without a completion callback. Callers must await [`Self::flushed`] before
    /// acting on them.
    pub(crate) fn append_ahead(&self, entries: Vec<Entry>) -> Result<(), StoreError> {
        let Some(first) = entries.first() else { return Ok(()) };
        let done = self.inner.unflushed.begin(first.log_id.index);
        self.append(entries, done.clone()).inspect_err(|why| done(Err(why.clone())))
    }

    /// The oldest entry from [`Self::append_ahead`] that is not on disk yet.
    pub(crate) fn first_unflushed(&self) -> Option<u64> {
        self.inner.unflushed.first()
    }

    /// Waits until these entries are on disk.
    pub(crate) async fn flushed(&self, entries: &[Entry]) -> Result<(), StoreError> {
        let Some(last) = entries.last() else { return Ok(()) };
        self.inner.unflushed.wait(last.log_id.index).await
    }

    /// Removes the entries from `id` on. Losing this write is harmless, because the replacing
    /// entries are written after it.
    pub(crate) fn truncate(&self, id: LogId) -> Result<(), StoreError> {
        self.read(|memory| drop(memory.entries.split_off(&id.index)))?;
        self.inner.queue.put(Op::Truncate(id.index), None);
        Ok(())
    }

    /// Removes the entries up to `id`. Losing this write is harmless, because a later purge repeats
    /// it. The call may precede the snapshot that covers the entries: the queue writes the snapshot
    /// first.
    pub(crate) fn purge(&self, id: LogId) -> Result<(), StoreError> {
        let leaves_hole = self.read(|memory| {
            let leaves_hole = memory.last().is_none_or(|last| last < id);
            memory.entries = memory.entries.split_off(&id.index.saturating_add(1));
            memory.purged = memory.purged.max(Some(id));
            leaves_hole
        })?;
        self.inner.queue.purge(id, leaves_hole);
        Ok(())
    }

    /// The newest snapshot.
    pub(crate) fn snapshot(&self) -> Result<Option<Arc<Snapshot>>, StoreError> {
        self.read(|memory| memory.snapshot.clone())
    }

    /// Stores a snapshot, which is on disk on return. A snapshot older than the stored or queued
    /// one is ignored.
    pub(crate) async fn save_snapshot(&self, snapshot: Arc<Snapshot>) -> Result<(), StoreError> {
        self.inner.faults.check()?;
        let (sender, receiver) = oneshot::channel();
        // The send fails only if the caller was cancelled.
        let done = Box::new(move |outcome| drop(sender.send(outcome)));
        if !self.inner.queue.snapshot(&snapshot, done) {
            return Ok(());
        }
        receiver.await.unwrap_or_else(|_| Err(self.inner.faults.closed()))?;
        let mut memory = self.inner.memory.lock();
        if memory.snapshot.as_ref().is_none_or(|stored| stored.last <= snapshot.last) {
            memory.snapshot = Some(snapshot);
        }
        Ok(())
    }

    /// Fails the writes queued behind a purge whose snapshot will not arrive. Later appends fail
    /// too, because they would leave a gap.
    pub(crate) fn fail_queued_writes(&self, why: &StoreError) {
        self.inner.queue.abort(&self.inner.faults, why);
    }

    /// Runs slow work on tokio's blocking pool, or inline in the simulation.
    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, StoreError> {
        match self.inner.queue.execution() {
            Execution::Inline => Ok(work()),
            Execution::Thread => {
                tokio::task::spawn_blocking(work).await.map_err(|_| self.inner.faults.closed())
            }
        }
    }

    pub(crate) fn faults(&self) -> &Faults {
        &self.inner.faults
    }

    async fn write(&self, op: Op) -> Result<(), StoreError> {
        let (sender, receiver) = oneshot::channel();
        // The send fails only if the caller was cancelled.
        self.inner.queue.put(op, Some(Box::new(move |outcome| drop(sender.send(outcome)))));
        receiver.await.unwrap_or_else(|_| Err(self.inner.faults.closed()))
    }

    /// Accesses the in-memory copy, which is valid only while no write has failed.
    fn read<T>(&self, read: impl FnOnce(&mut Contents) -> T) -> Result<T, StoreError> {
        self.inner.faults.check()?;
        Ok(read(&mut self.inner.memory.lock()))
    }
}

impl Contents {
    fn last(&self) -> Option<LogId> {
        self.entries.last_key_value().map(|(_, kept)| kept.entry.log_id).or(self.purged)
    }
}

fn load_contents(database: &Database) -> Result<Contents, Damage> {
    if disk::is_new(database)? {
        disk::create_tables(database)?;
    }
    disk::load(database)
}

/// Syncs the file's parent directory, which makes a newly created file durable.
fn sync_folder(path: &Path) -> std::io::Result<()> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    std::fs::File::open(folder.unwrap_or_else(|| Path::new(".")))?.sync_all()
}
