//! Tests whether the underlay passes frames in both directions, by the replies of any next hop. A gateway compares the
//! result with that of its siblings.
//!
//! Most replies come from the [watch of next hops](super::next_hop_watch). That slows down with their number and skips
//! peers with BFD, so the test sends solicitations of its own after a second without any reply.

use std::time::Duration;

use super::discovery::Recipient;
use super::net::LinkAddress;
use super::peer::Peer;
use super::{Machine, Timer};

/// How long a reply counts.
const LIFETIME: Duration = Duration::from_millis(2500);
/// The time without a reply after which the next hop that replied last is solicited.
const IDLE: Duration = Duration::from_secs(1);
/// The interval between further attempts, which go through all next hops.
const RETRY: Duration = Duration::from_millis(250);
/// The number of next hops solicited in each further attempt.
const BATCH: usize = 8;

#[derive(Clone, Debug, Default)]
pub(super) struct Reach {
    /// When the timer expires; `None` while the test is off.
    pub(super) due: Option<Duration>,
    last_reply: Option<Duration>,
    /// The next hop that replied last or, if `is_retrying`, the one that was solicited last.
    cursor: Option<LinkAddress>,
    is_retrying: bool,
}

impl Reach {
    pub(super) const fn record_reply(&mut self, now: Duration, next_hop: LinkAddress) {
        (self.last_reply, self.cursor, self.is_retrying) = (Some(now), Some(next_hop), false);
    }
}

impl Machine {
    /// Turns the test behind [`Self::gets_replies`] on or off.
    pub fn set_reach_test(&mut self, now: Duration, is_on: bool) {
        self.reach.due = is_on.then(|| self.reach.due.unwrap_or(now));
        self.schedule.set(Timer::Reach, self.reach.due);
    }

    /// Whether a next hop has recently replied to a solicitation. Returns `None` if the test is off or there is no next
    /// hop, and in place of `false` while a BFD session is up: a busy router may forward without replying.
    ///
    /// A session that is up does not count as a reply, because it outlasts a one-way fault by the detection time.
    pub fn gets_replies(&self, now: Duration) -> Option<bool> {
        if self.reach.due.is_none() || self.net.neighbors.is_empty() {
            return None;
        }
        let has_reply = self.reach.last_reply.is_some_and(|at| now < at + LIFETIME);
        (has_reply || !self.peers.iter().any(Peer::is_session_up)).then_some(has_reply)
    }

    /// Handles the expiry of the test's timer, and returns its next deadline.
    pub(super) fn reach_tick(&mut self, now: Duration) -> Option<Duration> {
        let idle_from = self.reach.last_reply.map(|at| at + IDLE).filter(|from| now < *from);
        if idle_from.is_none() {
            self.solicit_next_hops();
        }
        self.reach.due = idle_from.or(Some(now + RETRY));
        self.reach.due
    }

    /// Solicits the next hops at the cursor. Those without a MAC are skipped, since they are being solicited anyway.
    fn solicit_next_hops(&mut self) {
        let Reach { cursor, is_retrying, .. } = self.reach;
        let known = self.net.neighbors.iter().filter_map(|(key, one)| Some((*key, one.mac()?)));
        let is_ahead = |key| Some(key) > cursor || !is_retrying && Some(key) == cursor;
        let ahead = known.clone().filter(|(key, _)| is_ahead(*key));
        let in_turn = ahead.chain(known.filter(|(key, _)| !is_ahead(*key)));
        let batch: Vec<_> = in_turn.take(if is_retrying { BATCH } else { 1 }).collect();
        for (key, mac) in batch {
            self.net.solicit(key.link, key.ip, Recipient::Neighbor(mac));
            (self.reach.cursor, self.reach.is_retrying) = (Some(key), true);
        }
    }
}
