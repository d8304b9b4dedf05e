//! Who was heard of, and when: what elections, the leader's own doubt and `status` go by.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::replicated::NodeId;
use parking_lot::Mutex;
use tokio::time::Instant;

/// When signs of life came. Shared by the handler, the network, and the drivers of the node.
#[derive(Debug, Default)]
pub(crate) struct Contact {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    /// The last message or answer of each member.
    heard: BTreeMap<NodeId, Instant>,
    /// The last time each member has acknowledged that this one leads.
    followed: BTreeMap<NodeId, Instant>,
    /// The last sign of a leader: one that leads, or a candidate that was voted for.
    leader: Option<Instant>,
    /// A member of another leader's majority has refused this one's log.
    has_rival: bool,
}

impl Contact {
    /// A message or an answer came.
    pub(crate) fn heard(&self, from: NodeId) {
        self.inner.lock().heard.insert(from, Instant::now());
    }

    /// A leader was obeyed, or a candidate was voted for.
    pub(crate) fn led(&self) {
        self.inner.lock().leader = Some(Instant::now());
    }

    /// A member obeys this one, as of a message sent at `sent`.
    pub(crate) fn followed(&self, by: NodeId, sent: Instant) {
        let mut inner = self.inner.lock();
        let last = inner.followed.entry(by).or_insert(sent);
        *last = (*last).max(sent);
    }

    /// A member has refused this one's log, and follows another leader.
    pub(crate) fn note_rival(&self) {
        self.inner.lock().has_rival = true;
    }

    /// Whether that has happened to the only voter. One of several forgets it, because its own majority decides,
    /// and it may be the only voter once the diverged member is removed.
    pub(crate) fn check_rival(&self, voter_count: usize) -> bool {
        let mut inner = self.inner.lock();
        inner.has_rival &= voter_count == 1;
        inner.has_rival
    }

    /// When a leader was heard of.
    pub(crate) fn last_leader(&self) -> Option<Instant> {
        self.inner.lock().leader
    }

    /// A leader was heard of within `span`.
    pub(crate) fn is_led(&self, span: Duration) -> bool {
        self.last_leader().is_some_and(|at| at.elapsed() <= span)
    }

    /// Who has obeyed this one within `span`.
    pub(crate) fn followers(&self, span: Duration) -> BTreeSet<NodeId> {
        let inner = self.inner.lock();
        let fresh = inner.followed.iter().filter(|(_, at)| at.elapsed() <= span);
        fresh.map(|(&id, _)| id).collect()
    }

    /// How long ago each member was heard of.
    pub(crate) fn ages(&self) -> BTreeMap<NodeId, Duration> {
        self.inner.lock().heard.iter().map(|(&id, at)| (id, at.elapsed())).collect()
    }
}
