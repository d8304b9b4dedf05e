//! openraft's state machine over the replicated state.
//!
//! The state lives in memory; the disk holds a snapshot and the log after it. At start-up the
//! snapshot is loaded, and openraft applies the entries committed since.

use std::sync::Arc;

use bridge_model::replicated::Replicated;
use openraft::storage::RaftStateMachine;
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder, SnapshotMeta, StorageError, StorageIOError,
};
use prost::bytes::Buf;
use proto::replicated;
use tokio::sync::watch;

use crate::store::{Compressed, Snapshot, Store, StoreError};
use crate::types::convert::{Entry, LogId, Malformed, MembershipAt};
use crate::types::{Applied, Payload, Peer, SnapshotFile, TypeConfig, codec};

/// The state after applying the log up to `index`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateAt {
    /// The last entry that was applied; 0 before the first.
    pub index: u64,
    pub state: Arc<Replicated>,
}

#[derive(Debug)]
pub struct StateMachine {
    store: Store,
    now: View,
    states: watch::Sender<Arc<Replicated>>,
    applied_state: watch::Sender<StateAt>,
}

/// The contents of a snapshot, not yet encoded.
#[derive(Clone, Debug, Default)]
struct View {
    state: Arc<Replicated>,
    applied: Option<LogId>,
    membership: MembershipAt,
}

/// Builds snapshots of the state as it was when the builder was created.
#[derive(Debug)]
pub struct Builder {
    store: Store,
    view: View,
}

impl StateMachine {
    /// Loads the state from the store's newest snapshot.
    ///
    /// # Errors
    /// The snapshot is malformed, or the store has failed.
    pub fn new(store: Store) -> Result<Self, StoreError> {
        let now = match store.snapshot()? {
            Some(snapshot) => {
                View::decode(snapshot.data.reader(), snapshot.last, &snapshot.membership)
                    .map_err(|why| store.faults().of_malformed("the snapshot", why))?
            }
            None => View::default(),
        };
        let applied_state = watch::Sender::new(now.state_at());
        Ok(Self { states: watch::Sender::new(Arc::clone(&now.state)), applied_state, store, now })
    }

    /// Subscribes to the state, updated whenever it may have changed.
    pub fn follow(&self) -> watch::Receiver<Arc<Replicated>> {
        self.states.subscribe()
    }

    /// Subscribes to the state and its index, updated whenever entries are applied.
    pub fn subscribe_applied(&self) -> watch::Receiver<StateAt> {
        self.applied_state.subscribe()
    }

    fn publish(&self, is_changed: bool) {
        if is_changed {
            self.states.send_replace(Arc::clone(&self.now.state));
        }
        self.applied_state.send_replace(self.now.state_at());
    }
}

impl View {
    fn decode(
        data: impl Buf,
        applied: Option<LogId>,
        membership: &MembershipAt,
    ) -> Result<Self, Malformed> {
        let state = codec::decode_state(data)?;
        Ok(Self { state: Arc::new(state), applied, membership: membership.clone() })
    }

    fn state_at(&self) -> StateAt {
        let index = self.applied.map_or(0, |id| id.index);
        StateAt { index, state: Arc::clone(&self.state) }
    }

    fn apply(&mut self, entry: Entry) -> Applied {
        let index = entry.log_id.index;
        self.applied = Some(entry.log_id);
        let answer = match entry.payload {
            EntryPayload::Blank => None,
            EntryPayload::Normal(Payload(command)) => {
                Some(codec::apply(Arc::make_mut(&mut self.state), index, &command))
            }
            EntryPayload::Membership(membership) => {
                self.membership = MembershipAt::new(Some(entry.log_id), membership);
                None
            }
        };
        Applied { index, answer }
    }

    fn snapshot(&self) -> Snapshot {
        let mut data = Compressed::default();
        replicated::write_state(&self.state, |piece| data.append(piece));
        // The log id is a valid snapshot id: it implies the same state on every member.
        let id = self.applied.map_or_else(|| "empty".to_owned(), |id| id.to_string());
        Snapshot { id, last: self.applied, membership: self.membership.clone(), data }
    }
}

fn to_openraft_snapshot(snapshot: &Arc<Snapshot>) -> openraft::Snapshot<TypeConfig> {
    openraft::Snapshot {
        meta: SnapshotMeta {
            last_log_id: snapshot.last,
            last_membership: snapshot.membership.clone(),
            snapshot_id: snapshot.id.clone(),
        },
        snapshot: Box::new(SnapshotFile::of(Arc::clone(snapshot))),
    }
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    async fn build_snapshot(
        &mut self,
    ) -> Result<openraft::Snapshot<TypeConfig>, StorageError<u64>> {
        let view = self.view.clone();
        let snapshot = self.store.run_blocking(move || Arc::new(view.snapshot())).await;
        let snapshot = snapshot.map_err(|why| StorageIOError::read_state_machine(&why))?;
        let saved = self.store.save_snapshot(Arc::clone(&snapshot)).await;
        saved.map_err(|why| StorageIOError::write_snapshot(None, &why))?;
        Ok(to_openraft_snapshot(&snapshot))
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, MembershipAt), StorageError<u64>> {
        Ok((self.now.applied, self.now.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Applied>, StorageError<u64>>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        // A sole voter commits entries as soon as they are appended, even before they are flushed.
        self.store.flushed(&entries).await.map_err(|why| StorageIOError::write_logs(&why))?;
        let answers: Vec<_> = entries.into_iter().map(|entry| self.now.apply(entry)).collect();
        self.publish(answers.iter().any(|applied| applied.answer.is_some()));
        Ok(answers)
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        Builder { store: self.store.clone(), view: self.now.clone() }
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<SnapshotFile>, StorageError<u64>> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<u64, Peer>,
        snapshot: Box<SnapshotFile>,
    ) -> Result<(), StorageError<u64>> {
        if meta.last_log_id < self.now.applied {
            // The state already includes this snapshot, and must never move backwards.
            return Ok(());
        }
        let signature = || Some(meta.signature());
        let (applied, membership) = (meta.last_log_id, meta.last_membership.clone());
        let decode = move || {
            let data = Compressed::from(snapshot.into_bytes().as_slice());
            let now = View::decode(data.reader(), applied, &membership);
            (now, data)
        };
        let decoded = self.store.run_blocking(decode).await;
        let decoded = decoded.and_then(|(now, data)| {
            let malformed = |why| self.store.faults().of_malformed("the leader's snapshot", why);
            Ok((now.map_err(malformed)?, data))
        });
        let (now, data) = decoded.map_err(|why| {
            self.store.fail_queued_writes(&why);
            StorageIOError::read_snapshot(signature(), &why)
        })?;
        let stored = Snapshot {
            id: meta.snapshot_id.clone(),
            last: meta.last_log_id,
            membership: meta.last_membership.clone(),
            data,
        };
        let saved = self.store.save_snapshot(Arc::new(stored)).await;
        saved.map_err(|why| StorageIOError::write_snapshot(signature(), &why))?;
        self.now = now;
        self.publish(true);
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<openraft::Snapshot<TypeConfig>>, StorageError<u64>> {
        let stored = self.store.snapshot();
        let stored = stored.map_err(|why| StorageIOError::read_snapshot(None, &why))?;
        Ok(stored.map(|snapshot| to_openraft_snapshot(&snapshot)))
    }
}
