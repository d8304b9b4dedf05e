//! The set of bridges whose MACs are sent to a member.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// How long a member keeps getting the MACs of a bridge that is no longer shared. By then the MACs are often withdrawn
/// or the bridge is shared again, which avoids resending the full set.
pub(super) const LINGER: Duration = Duration::from_secs(5);

/// The IDs of the bridges shared with one member.
#[derive(Debug, Default)]
pub(super) struct Scope {
    /// Each bridge with its removal time, if one is scheduled.
    bridges: BTreeMap<u32, Option<Duration>>,
    leaving: VecDeque<(Duration, u32)>,
    /// Whether the member also gets the MACs behind external VTEPs.
    pub(super) has_vteps: bool,
}

impl Scope {
    /// Adds a bridge or cancels its removal. Returns whether it is new.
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
