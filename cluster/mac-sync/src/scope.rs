//! The bridges whose MACs a member gets.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// For how long a member still gets the MACs of a bridge that is no longer shared. Often they are withdrawn
/// or the bridge is back by then, and that saves a full set.
pub(super) const LINGER: Duration = Duration::from_secs(5);

/// Bridges by number.
#[derive(Debug, Default)]
pub(super) struct Scope {
    /// Each with the time at which it leaves, if it does.
    bridges: BTreeMap<u32, Option<Duration>>,
    leaving: VecDeque<(Duration, u32)>,
}

impl Scope {
    /// Returns whether it is new.
    pub(super) fn add(&mut self, bridge: u32) -> bool {
        self.bridges.insert(bridge, None).is_none()
    }

    pub(super) fn remove_later(&mut self, now: Duration, bridge: u32) {
        if let Some(until @ None) = self.bridges.get_mut(&bridge) {
            self.leaving.push_back((*until.insert(now + LINGER), bridge));
        }
    }

    /// Removes and returns a bridge whose time is up.
    pub(super) fn pop_expired(&mut self, now: Duration) -> Option<u32> {
        while self.due()? <= now {
            let (until, bridge) = self.leaving.pop_front()?;
            if self.bridges.get(&bridge) == Some(&Some(until)) {
                self.bridges.remove(&bridge);
                return Some(bridge);
            }
        }
        None
    }

    pub(super) fn due(&self) -> Option<Duration> {
        self.leaving.front().map(|(until, _)| *until)
    }

    pub(super) fn contains(&self, bridge: u32) -> bool {
        self.bridges.contains_key(&bridge)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = u32> {
        self.bridges.keys().copied()
    }
}
