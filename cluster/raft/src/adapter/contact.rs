//! Times of last contact with other members, for elections, the leader's quorum check and `status`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::replicated::NodeId;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Shared by the request handler, the network adapter and the node's tasks.
#[derive(Debug, Default)]
pub(crate) struct Contact {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    /// Time of the last request or response from each member.
    heard: BTreeMap<NodeId, Instant>,
    /// Time at which each member last acknowledged this node as leader.
    followed: BTreeMap<NodeId, Instant>,
    /// Time at which this node last accepted a leader's message or granted a vote.
    leader: Option<Instant>,
    /// Whether a member that follows another leader, which has a majority, has refused this node's log.
    has_rival: bool,
}

impl Contact {
    /// Records a request or response from a member.
    pub(crate) fn record_contact(&self, from: NodeId) {
        self.inner.lock().heard.insert(from, Instant::now());
    }

    /// Records that this node accepted a leader's message or granted a vote.
    pub(crate) fn record_leader_contact(&self) {
        self.inner.lock().leader = Some(Instant::now());
    }

    /// Records that a follower acknowledged a message that was sent at `sent`.
    pub(crate) fn record_ack(&self, by: NodeId, sent: Instant) {
        let mut inner = self.inner.lock();
        let last = inner.followed.entry(by).or_insert(sent);
        *last = (*last).max(sent);
    }

    /// Records that a member refused this node's log and follows another leader.
    pub(crate) fn record_rival(&self) {
        self.inner.lock().has_rival = true;
    }

    /// Whether this node is the only voter and another leader exists. With several voters, clears the flag: the
    /// majority decides then, and a stale flag would apply if removing the diverged member left this node as the only
    /// voter.
    pub(crate) fn check_rival(&self, voter_count: impl FnOnce() -> usize) -> bool {
        let mut inner = self.inner.lock();
        inner.has_rival = inner.has_rival && voter_count() == 1;
        inner.has_rival
    }

    pub(crate) fn last_leader(&self) -> Option<Instant> {
        self.inner.lock().leader
    }

    /// Whether a leader was heard from within `span`.
    pub(crate) fn has_heard_leader(&self, span: Duration) -> bool {
        self.last_leader().is_some_and(|at| at.elapsed() <= span)
    }

    /// The members that have acknowledged this node as leader within `span`.
    pub(crate) fn followers(&self, span: Duration) -> BTreeSet<NodeId> {
        let inner = self.inner.lock();
        let fresh = inner.followed.iter().filter(|(_, at)| at.elapsed() <= span);
        fresh.map(|(&id, _)| id).collect()
    }

    /// Time since the last message from each member.
    pub(crate) fn ages(&self) -> BTreeMap<NodeId, Duration> {
        self.inner.lock().heard.iter().map(|(&id, at)| (id, at.elapsed())).collect()
    }
}
