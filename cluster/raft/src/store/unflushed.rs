//! Entries that openraft takes for stored while they are still on their way to the disk.

use std::collections::BTreeSet;

use tokio::sync::watch;

use super::StoreError;

/// The first index of each such append, or why one has failed.
#[derive(Debug)]
pub(super) struct Unflushed(watch::Sender<Result<BTreeSet<u64>, StoreError>>);

impl Unflushed {
    pub(super) fn new() -> Self {
        Self(watch::Sender::new(Ok(BTreeSet::new())))
    }

    /// Notes an append that begins at `first`. Returns what its outcome has to be told to.
    pub(super) fn begin(&self, first: u64) -> impl FnOnce(Result<(), StoreError>) + Clone + use<> {
        let appends = self.0.clone();
        appends.send_if_modified(|appends| {
            if let Ok(appends) = appends {
                appends.insert(first);
            }
            // Nobody waits for this.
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

    /// The oldest of them.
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
            // The sender is `self`, and so is still there.
            let _ = appends.changed().await;
        }
    }
}
