//! Deliberately planted bugs, which show that the invariant checks detect them.

use std::fmt;

use cluster_raft::adapter::log_store::LogStore;
use cluster_raft::store::Store;
use cluster_raft::store::sim_disk::SimBackend;
use cluster_raft::types::convert::Vote;
use openraft::storage::RaftLogStorage as _;
use redb::{BackendError, StorageBackend};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bug {
    /// The disk reports a sync as complete without doing it.
    AcknowledgesBeforeSync,
    /// A member loses its vote in a crash.
    ForgetsItsVote,
    /// The network duplicates changes that have no request id.
    DeliversTwice,
    /// A read returns the member's local state without consulting the leader.
    ReadsLocally,
}

/// A disk that performs only one sync in 40.
pub(crate) struct SkippedSyncs {
    inner: SimBackend,
    syncs: parking_lot::Mutex<u64>,
}

impl SkippedSyncs {
    pub(crate) fn new(inner: SimBackend) -> Self {
        Self { inner, syncs: parking_lot::Mutex::new(0) }
    }
}

impl fmt::Debug for SkippedSyncs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lying").finish_non_exhaustive()
    }
}

impl StorageBackend for SkippedSyncs {
    fn len(&self) -> Result<u64, BackendError> {
        self.inner.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.inner.read(offset, out)
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        self.inner.set_len(length)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let mut syncs = self.syncs.lock();
        *syncs += 1;
        if syncs.is_multiple_of(40) { self.inner.sync_data() } else { Ok(()) }
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.inner.write(offset, data)
    }
}

/// Erases a store's vote.
pub(crate) async fn forget_vote(store: &Store) {
    let mut log = LogStore::new(store.clone());
    // The write may fail because of an injected disk fault, which is harmless here.
    let _ = log.save_vote(&Vote::default()).await;
}
