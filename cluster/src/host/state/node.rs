//! The running Raft node of a member: its identity and status, store errors, and removal from the cluster.

use std::time::Duration;

use bridge_model::replicated::{NodeId, Replicated};
use cluster_raft::node::{Node, NodeStatus};
use cluster_raft::store::Identity;
use proto::failure::Failure;
use proto::v1::ErrorReason;
use tokio::time::Instant;

use super::{Current, Shared};

/// How long peers must refuse this member before it concludes that it was removed. A lagging peer also refuses a new
/// member for a while.
const REMOVAL_GRACE: Duration = Duration::from_secs(3);

impl Shared {
    /// Installs a running node. Returns whether this host's identity has changed.
    pub(crate) fn set_node(&self, node: Node, identity: Identity) -> bool {
        let mut current = self.current.lock();
        current.node = Some(node);
        current.store_error = None;
        current.refusals.clear();
        current.identity.replace(identity) != Some(identity)
    }

    /// The log index of this process's `Begin` command. A state that includes it is current, not a replay of old
    /// entries.
    pub(crate) fn begun(&self, me: Identity) -> Option<u64> {
        self.current.lock().begun.filter(|(who, _)| *who == me).map(|(_, index)| index)
    }

    /// Records the index of the `Begin` command. Only the first call per identity counts, because a process has one
    /// incarnation.
    pub(crate) fn set_begun(&self, me: Identity, index: u64) {
        let mut current = self.current.lock();
        if current.begun.is_none_or(|(who, _)| who != me) {
            current.begun = Some((me, index));
            drop(current);
            self.with_macs(|registry| registry.begin(index));
        }
    }

    /// Removes the node from the shared state. Afterwards others hold it only for the duration of a request.
    pub(crate) fn take_node(&self) -> Option<Node> {
        let mut current = self.current.lock();
        let node = current.node.take();
        if let Some(node) = &node {
            current.last = node.status();
        }
        node
    }

    pub(crate) fn node(&self) -> Result<Node, Failure> {
        let current = self.current.lock();
        if let Some(reason) = self.removal(&current) {
            return Err(Failure::new(ErrorReason::NoLeader, reason));
        }
        current.node.clone().ok_or_else(|| match &current.store_error {
            Some((why, since)) => Failure::new(
                ErrorReason::StoreUnavailable,
                format!(
                    "{why} (retrying for {} s so far; forwarding continues)",
                    since.elapsed().as_secs()
                ),
            )
            .with("age_ms", &since.elapsed().as_millis()),
            None => Failure::new(ErrorReason::StoreUnavailable, "the store is being opened"),
        })
    }

    pub(crate) fn identity(&self) -> Option<Identity> {
        self.current.lock().identity
    }

    pub(crate) fn applied_index(&self) -> Option<u64> {
        let stored = self.current.lock().node.as_ref().map(Node::applied_index);
        stored.max(Some(self.newest.lock().index).filter(|index| *index > 0))
    }

    pub(crate) fn status(&self) -> NodeStatus {
        let status = self.node_status();
        NodeStatus { applied_index: status.applied_index.max(self.newest.lock().index), ..status }
    }

    /// Returns [`NodeStatus::leader`] without building the whole status.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.current.lock().node.as_ref()?.leader()
    }

    fn node_status(&self) -> NodeStatus {
        let current = self.current.lock();
        if let Some(node) = &current.node {
            return node.status();
        }
        let store_error = current.store_error.as_ref();
        NodeStatus {
            leader: None,
            leaderless: store_error.map(|(_, since)| since.elapsed()),
            stopped: store_error.map(|(why, _)| why.clone()),
            ..current.last.clone()
        }
    }

    /// Whether the holder of a certificate of this cluster is not a member. `key` is the certificate's key, if known.
    ///
    /// A certificate is invalid once the member list lacks its ID, or has a different key for it. But member IDs are
    /// log indices, so an ID beyond the applied index belongs to a member that this one does not know yet, and that may
    /// already be the leader.
    pub(crate) fn is_non_member(&self, id: NodeId, key: Option<[u8; 32]>) -> bool {
        let node = self.current.lock().node.clone();
        let Some(node) = node else { return false };
        // Read the applied index first, so that the state read next includes everything up to it.
        let applied = node.applied_index();
        is_non_member_in(&node.state(), applied, id, key)
    }

    pub(crate) fn set_store_error(&self, why: String) {
        let mut current = self.current.lock();
        let since = current.store_error.as_ref().map_or_else(Instant::now, |(_, since)| *since);
        current.store_error = Some((why, since));
    }

    pub(crate) fn outage_reason(&self) -> Option<String> {
        let current = self.current.lock();
        self.removal(&current).or_else(|| current.store_error.as_ref().map(|(why, _)| why.clone()))
    }

    /// Records whether the member `by` refused this one as a non-member. One acceptance clears all refusals.
    pub(crate) fn record_refusal(&self, by: NodeId, refused: bool) {
        let mut current = self.current.lock();
        if refused {
            current.refusals.entry(by).or_insert_with(Instant::now);
        } else {
            current.refusals.clear();
        }
    }

    /// Whether this host has been removed from the cluster.
    pub(crate) fn is_removed(&self) -> bool {
        self.removal(&self.current.lock()).is_some()
    }

    fn removal(&self, current: &Current) -> Option<String> {
        let me = current.identity?;
        let state = self.state.borrow();
        let expelled =
            state.cluster == me.cluster && state.members.expelled().any(|id| id == me.node);
        let refused = current.refusals.values().any(|since| since.elapsed() >= REMOVAL_GRACE);
        (expelled || refused).then(|| {
            format!(
                "this host was removed from the cluster {}: it forwards no VLAN that needs a \
                 lease, and forwards everything else according to the last site that it knew. To \
                 come back, join again with a new token (sluice cluster join --discard-site TOKEN)",
                me.cluster
            )
        })
    }
}

pub(super) fn is_non_member_in(
    state: &Replicated,
    applied: u64,
    id: NodeId,
    key: Option<[u8; 32]>,
) -> bool {
    match state.members.get(id) {
        Some(member) => key.is_some_and(|key| key != member.key),
        None => id.0 <= applied || state.members.expelled().any(|gone| gone == id),
    }
}
