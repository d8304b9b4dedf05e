//! Holds announcements back until they are about to be sent. At a low rate that can take minutes, in which MACs and
//! VLANs move, so the caller checks each one when it is released.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// A queue in which each item waits at most once.
#[derive(Debug)]
pub struct Backlog<T> {
    /// The time that one item takes to send.
    pace: Duration,
    queue: VecDeque<T>,
    queued: BTreeSet<T>,
    /// When the released items will have been sent.
    busy_until: Duration,
}

impl<T: Copy + Ord> Backlog<T> {
    /// Items are released this long before their turn, so that sending goes on during a compile.
    const AHEAD: Duration = Duration::from_secs(2);

    pub const fn new(pace: Duration) -> Self {
        Self { pace, queue: VecDeque::new(), queued: BTreeSet::new(), busy_until: Duration::ZERO }
    }

    /// Queues `items`, and returns those that need not wait.
    pub fn add(&mut self, now: Duration, mut items: Vec<T>) -> Vec<T> {
        items.retain(|item| {
            let is_due = self.queue.is_empty() && self.reserve(now);
            if !is_due && self.queued.insert(*item) {
                self.queue.push_back(*item);
            }
            is_due
        });
        items
    }

    /// Releases the items whose turn is near.
    pub fn take_due(&mut self, now: Duration) -> Vec<T> {
        let mut due = Vec::new();
        while !self.queue.is_empty() && self.reserve(now) {
            due.extend(self.queue.pop_front().and_then(|item| self.queued.take(&item)));
        }
        due
    }

    /// Returns the time that all items still take to send.
    pub fn time_left(&self, now: Duration) -> Duration {
        let waiting = u32::try_from(self.queue.len()).unwrap_or(u32::MAX);
        self.busy_until.saturating_sub(now) + self.pace * waiting
    }

    fn reserve(&mut self, now: Duration) -> bool {
        let has_room = self.busy_until < now + Self::AHEAD;
        if has_room {
            self.busy_until = self.busy_until.max(now) + self.pace;
        }
        has_room
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_are_released_in_order_at_their_pace_and_wait_only_once() {
        let at = Duration::from_secs;
        let mut backlog = Backlog::new(at(1));
        assert_eq!(backlog.add(at(0), vec![9, 8, 7, 6]), [9, 8]);
        assert_eq!(backlog.add(at(0), vec![9, 7, 6]), [0; 0]);
        assert_eq!(backlog.time_left(at(0)), at(5));
        assert_eq!([0, 1, 60].map(|now| backlog.take_due(at(now))), [vec![], vec![7], vec![6, 9]]);
    }
}
