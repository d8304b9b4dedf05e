//! Holds back the news of MACs behind external VTEPs after this host has stalled.
//!
//! The frames that were queued meanwhile are old, and a sibling may have seen their senders move on. Its announcements
//! must reach the MAC table first, or the old place would get the newer version.

use std::time::Duration;

use fwd::Change;

/// The shortest pause between two iterations that counts as a stall.
const STALL: Duration = Duration::from_secs(1);
/// The time that the siblings get to reconnect and to send their announcements.
pub(super) const CATCH_UP: Duration = Duration::from_secs(3);

/// The changes that queued frames may have caused.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    last_iteration: Option<Duration>,
    held_until: Duration,
    changes: Vec<Change>,
}

impl Backlog {
    /// Records an iteration, and returns whether changes are held back.
    pub(super) fn is_holding(&mut self, now: Duration) -> bool {
        if self.last_iteration.replace(now).is_some_and(|last| now >= last + STALL) {
            self.held_until = now + CATCH_UP;
        }
        now < self.held_until
    }

    pub(super) fn hold(&mut self, changes: impl Iterator<Item = Change>) {
        self.changes.extend(changes);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Takes the changes that nothing has superseded.
    pub(super) fn release(&mut self, is_current: impl FnMut(&Change) -> bool) -> Vec<Change> {
        std::mem::take(&mut self.changes).into_iter().filter(is_current).collect()
    }
}
