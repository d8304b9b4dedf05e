//! openraft's log storage over a [`Store`].
//!
//! openraft awaits each append before it takes the next command, so commands would never share a
//! flush. A leader's own commands are therefore reported as stored at once. The two consumers of an
//! entry wait for the disk instead: replication, through [`FlushedLog`], and the state machine.

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;

use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{
    EntryPayload, LogIdOptionExt as _, LogState, OptionalSend, RaftLogReader, StorageError,
    StorageIOError,
};

use crate::store::{Store, StoreError};
use crate::types::TypeConfig;
use crate::types::convert::{Entry, LogId, Membership, Vote};

/// One member's log. Clones refer to the same log.
#[derive(Clone, Debug)]
pub struct LogStore {
    store: Store,
}

impl LogStore {
    pub fn new(store: Store) -> Self {
        Self { store }
    }

    /// Whether the entry is a command that this member is appending as the current leader.
    fn is_own_command(&self, entry: &Entry) -> bool {
        let leader = entry.log_id.leader_id;
        matches!(entry.payload, EntryPayload::Normal(_))
            && self.store.identity().is_some_and(|own| own.node.0 == leader.node_id)
            && matches!(self.store.vote(), Ok(Some(vote)) if vote.leader_id == leader)
    }

    /// The last entry that the store proves to be committed, which openraft applies at start-up.
    ///
    /// A crash can lose the newest commit index, and the election that restores it needs a writable
    /// disk. But a sole voter is its own majority, so each entry on its disk is committed, up to the
    /// first membership with another voter.
    fn last_committed(&self) -> Result<Option<LogId>, StoreError> {
        let is_sole_voter = |membership: &Membership| {
            self.store.identity().is_some_and(|own| membership.voter_ids().eq([own.node.0]))
        };
        let snapshot = self.store.snapshot()?;
        let covered = snapshot.as_ref().and_then(|snapshot| snapshot.last);
        let mut is_alone =
            snapshot.is_some_and(|snapshot| is_sole_voter(snapshot.membership.membership()));
        let mut committed = self.store.committed()?;
        for entry in self.store.entries(covered.next_index()..)? {
            // No membership precedes the first entry of a log.
            let was_alone = is_alone || entry.log_id.index == 0;
            if let EntryPayload::Membership(membership) = &entry.payload {
                is_alone = is_sole_voter(membership);
            }
            if entry.log_id.index >= committed.next_index() {
                if !(was_alone && is_alone) {
                    break;
                }
                committed = Some(entry.log_id);
            }
        }
        Ok(committed)
    }
}

/// The log reader for replication, which returns entries only once they are on disk.
#[derive(Debug)]
pub struct FlushedLog(Store);

impl FlushedLog {
    async fn flushed(
        &self,
        read: Result<Vec<Entry>, StoreError>,
    ) -> Result<Vec<Entry>, StoreError> {
        let entries = read?;
        self.0.flushed(&entries).await?;
        Ok(entries)
    }
}

fn read_error(why: &StoreError) -> StorageError<u64> {
    StorageIOError::read_logs(why).into()
}

fn write_error(why: &StoreError) -> StorageError<u64> {
    StorageIOError::write_logs(why).into()
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, StorageError<u64>> {
        self.store.entries(range).map_err(|why| read_error(&why))
    }
}

impl RaftLogReader<TypeConfig> for FlushedLog {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, StorageError<u64>> {
        self.flushed(self.0.entries(range)).await.map_err(|why| read_error(&why))
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, StorageError<u64>> {
        self.flushed(self.0.entry_batch(start, end)).await.map_err(|why| read_error(&why))
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = FlushedLog;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, StorageError<u64>> {
        let (last_purged_log_id, last_log_id) =
            self.store.ends().map_err(|why| read_error(&why))?;
        Ok(LogState { last_purged_log_id, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        FlushedLog(self.store.clone())
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), StorageError<u64>> {
        let saved = self.store.save_vote(*vote).await;
        saved.map_err(|why| StorageIOError::write_vote(&why).into())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, StorageError<u64>> {
        let vote = self.store.vote().map_err(|why| StorageIOError::read_vote(&why))?;
        // openraft reads the vote at start-up. A former leader would resume in its old term and
        // serve reads from its stored commit index, which may lag behind what it has acknowledged.
        // Demoted to a candidate, it must win a new election, and its first entry then establishes
        // the commit index.
        let own = self.store.identity().map(|identity| identity.node.0);
        let is_own = |vote: &Vote| Some(vote.leader_id.node_id) == own;
        Ok(vote.map(|vote| if is_own(&vote) { Vote { committed: false, ..vote } } else { vote }))
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), StorageError<u64>> {
        self.store.save_committed(committed).map_err(|why| write_error(&why))
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, StorageError<u64>> {
        self.last_committed().map_err(|why| read_error(&why))
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: LogFlushed<TypeConfig>,
    ) -> Result<(), StorageError<u64>>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        if !entries.is_empty() && entries.iter().all(|entry| self.is_own_command(entry)) {
            self.store.append_ahead(entries).map_err(|why| write_error(&why))?;
            callback.log_io_completed(Ok(()));
            return Ok(());
        }
        let done = |outcome: Result<(), StoreError>| {
            callback.log_io_completed(outcome.map_err(io::Error::other));
        };
        self.store.append(entries, done).map_err(|why| write_error(&why))
    }

    async fn truncate(&mut self, from: LogId) -> Result<(), StorageError<u64>> {
        self.store.truncate(from).map_err(|why| write_error(&why))
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), StorageError<u64>> {
        self.store.purge(upto).map_err(|why| write_error(&why))
    }
}
