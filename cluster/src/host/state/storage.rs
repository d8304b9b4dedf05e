//! The newest state of a member, with or without its store, and the health of that store.

use std::time::Duration;

use cluster_raft::node::{Node, StateAt};
use cluster_raft::store::Identity;

use super::Shared;
use crate::host::{FaultKind, StorageFault};

impl Shared {
    /// Publishes a state unless a newer one is known. The store lags after it was reopened or has hung.
    pub(crate) fn advance(&self, applied: StateAt, me: Identity) {
        let _in_order = self.advancing.lock();
        let known = self.newest();
        if applied.index >= known.index {
            if !std::sync::Arc::ptr_eq(&applied.state, &known.state) {
                self.publish(&applied.state, me);
            }
            *self.newest.lock() = applied;
        }
    }

    pub(crate) fn newest(&self) -> StateAt {
        self.newest.lock().clone()
    }

    /// The age of the store's write in progress; `None` while the store is closed.
    pub(crate) fn write_age(&self) -> Option<Duration> {
        self.current.lock().node.as_ref().map(Node::write_age)
    }

    pub(crate) fn divergence(&self) -> Option<String> {
        self.current.lock().node.as_ref()?.divergence()
    }

    pub(crate) fn disk_fault(&self) -> Option<StorageFault> {
        self.disk.fault(self.write_age().unwrap_or_default())
    }

    pub(crate) fn storage_fault(&self) -> Option<StorageFault> {
        let fault = |kind| move |message| StorageFault { kind, message };
        let closed = self.current.lock().store_error.as_ref().map(|(why, _)| why.clone());
        let diverged = self.divergence().map(fault(FaultKind::Diverged));
        diverged.or(closed.map(fault(FaultKind::Unavailable))).or_else(|| self.disk_fault())
    }
}
