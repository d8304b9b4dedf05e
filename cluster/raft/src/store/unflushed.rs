//! Tracks entries that were reported to openraft as stored but are not on disk yet.

use std::collections::BTreeSet;

use tokio::sync::watch;

use super::StoreError;

/// The first index of each unflushed append, or the error of one that failed.
#[derive(Debug)]
pub(super) struct Unflushed(watch::Sender<Result<BTreeSet<u64>, StoreError>>);

impl Unflushed {
    pub(super) fn new() -> Self {
        Self(watch::Sender::new(Ok(BTreeSet::new())))
    }

    /// Registers an append that starts at index `first`, and returns its completion callback.
    pub(super) fn begin(&self, first: u64) -> impl FnOnce(Result<(), StoreError>) + Clone + use<> {
        let appends = self.0.clone();
        appends.send_if_modified(|appends| {
            if let Ok(appends) = appends {
                appends.insert(first);
            }
            // No waiter needs waking for a new append.
            false
        });
        move |outcome| {
            appends.send_modify(|appends| match (outcome, appends.as_mut()) {
                (Ok(()), Ok(appends)) => _ = appends.remove(&first),
                (Err(why), Ok(_)) => *appends = Err(why),
                (_, Err(_)) => {}
            });
        }
    }

    /// The first index of the oldest unflushed append.
    pub(super) fn first(&self) -> Option<u64> {
        self.0.borrow().as_ref().ok()?.first().copied()
    }

    /// Waits until every entry up to `index` is on disk.
    pub(super) async fn wait(&self, index: u64) -> Result<(), StoreError> {
        let mut appends = self.0.subscribe();
        loop {
            match &*appends.borrow_and_update() {
                Ok(firsts) if firsts.first().is_some_and(|first| *first <= index) => {}
                Ok(_) => return Ok(()),
                Err(why) => return Err(why.clone()),
            }
            // Cannot fail, because `self` holds the sender.
            let _ = appends.changed().await;
        }
    }
}
