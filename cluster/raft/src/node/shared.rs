//! State shared by a node's tasks and request handlers.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bridge_model::replicated::{Action, LogVersion, NodeId, Replicated, TokenDigest};
use bridge_model::types::Revision;
use openraft::{EntryPayload, Raft, RaftMetrics, ServerState};
use parking_lot::Mutex;
use proto::cluster::{peer_request, peer_response};
use proto::failure::Failure;
use proto::v1::ErrorReason;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::divergence::Refusals;
use super::incoming_snapshot::IncomingSnapshot;
use super::{NearlyFull, Timing, Wall};
use crate::adapter::contact::Contact;
use crate::adapter::network::{LinkError, Links};
use crate::adapter::state_machine::StateAt;
use crate::store::Store;
use crate::transport::{Callee, Lane};
use crate::types::{Payload, Peer, TypeConfig};

pub(super) type Metrics = RaftMetrics<u64, Peer>;

pub(super) struct Shared {
    pub(super) node: NodeId,
    pub(super) raft: Raft<TypeConfig>,
    /// Kept open for the lifetime of the node.
    pub(super) store: Store,
    /// The applied state.
    pub(super) state: watch::Receiver<Arc<Replicated>>,
    /// The applied state with its log index.
    pub(super) applied_state: watch::Receiver<StateAt>,
    pub(super) links: Arc<Links>,
    pub(super) contact: Arc<Contact>,
    pub(super) wall: Wall,
    pub(super) nearly_full: NearlyFull,
    pub(super) timing: Timing,
    /// Seed of the random election timeouts.
    pub(super) seed: u64,
    pub(super) started: Instant,
    /// Set during a leadership transfer, while commands are rejected.
    pub(super) is_transferring: AtomicBool,
    /// Allows one leadership transfer at a time.
    pub(super) transfers: tokio::sync::Mutex<()>,
    /// Held while a member is admitted or the log version is raised, so that the two cannot race.
    pub(super) version_change: tokio::sync::Mutex<()>,
    /// Held while the whole state is encoded for another member.
    pub(super) encoding: Arc<tokio::sync::Mutex<()>>,
    /// Wakes the task that reconciles the membership.
    pub(super) reconcile: Notify,
    pub(super) stopping: watch::Sender<bool>,
    /// The background tasks.
    pub(super) tasks: Mutex<JoinSet<()>>,
    /// Start of this node's leadership, as observed by the `lead` task.
    pub(super) leading_since: Mutex<Option<Instant>>,
    /// The last moment at which a leader was known.
    pub(super) leader_known_at: Mutex<Instant>,
    /// The revision that awaits confirmation, and its deadline.
    pub(super) confirm_deadline: Mutex<Option<(Revision, Instant)>>,
    /// The earliest time for the next attempt to rewind the log clock. Locked during an attempt.
    pub(super) next_rewind: tokio::sync::Mutex<Instant>,
    /// The snapshot being received.
    pub(super) incoming: Mutex<IncomingSnapshot>,
    /// Leaders whose log contradicts this one.
    pub(super) refusals: Mutex<Refusals>,
}

/// The token and the supported log version that a member presented when it joined.
pub(super) struct Admission {
    pub(super) token: TokenDigest,
    pub(super) supported: LogVersion,
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("node", &self.node).finish_non_exhaustive()
    }
}

/// Whether `granted` is a majority of each of the sets.
pub(super) fn is_quorum(sets: &[BTreeSet<u64>], granted: &BTreeSet<NodeId>) -> bool {
    !sets.is_empty()
        && sets.iter().all(|set| {
            let count = set.iter().filter(|&&id| granted.contains(&NodeId(id))).count();
            count > set.len() / 2
        })
}

impl Shared {
    pub(super) fn state(&self) -> Arc<Replicated> {
        Arc::clone(&self.state.borrow())
    }

    pub(super) fn metrics(&self) -> Metrics {
        self.raft.metrics().borrow().clone()
    }

    pub(super) fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    /// The error that stopped the store or openraft, if any. Openraft learns of a failed background flush only at its
    /// next write.
    pub(super) fn fatal_error(&self) -> Option<String> {
        self.store.failure().or_else(|| {
            self.raft.metrics().borrow().running_state.as_ref().err().map(ToString::to_string)
        })
    }

    /// Whether the current write has taken longer than the request timeout.
    pub(super) fn is_disk_hung(&self) -> bool {
        self.store.write_age() > self.timing.request_timeout
    }

    /// The index of the last entry applied on this node.
    pub(super) fn applied(&self) -> u64 {
        self.applied_state.borrow().index
    }

    /// Looks up a member's admission. A member's id is the index of the command that admitted it.
    pub(super) fn admission(&self, member: NodeId) -> Option<Admission> {
        if member.0 > self.applied() {
            return None;
        }
        match &self.store.entries(member.0..=member.0).ok()?.first()?.payload {
            EntryPayload::Normal(Payload(command)) => match command.action {
                Action::Admit { token, supported, .. } => Some(Admission { token, supported }),
                _ => None,
            },
            _ => None,
        }
    }

    /// How long a leader may go without hearing from a majority before it is considered to have lost its quorum.
    pub(super) fn quorum_timeout(&self) -> Duration {
        self.timing.election_max * 2 + self.slack()
    }

    /// Extra time granted to a silent leader when slow fail-over timers indicate that members
    /// stall. Capped below half the request timeout, so that a request still outlasts an election.
    pub(super) fn slack(&self) -> Duration {
        let timers = self.state.borrow().topology.failover_timers();
        failover::Timing::of(timers).slack.min(self.timing.request_timeout * 2 / 5)
    }

    /// Whether this node is the leader, is not muted, and has a quorum.
    pub(super) fn leads(&self) -> bool {
        let metrics = self.metrics();
        metrics.state == ServerState::Leader && !self.is_muted() && self.has_quorum(&metrics)
    }

    /// Whether this leader has stopped sending, because of a transfer, a lost quorum or a hung
    /// disk.
    pub(super) fn is_muted(&self) -> bool {
        self.links.muted.load(Ordering::Relaxed)
    }

    /// Whether a majority of voters has acknowledged this leader recently. True for a leader that
    /// has only just been elected.
    pub(super) fn has_quorum(&self, metrics: &Metrics) -> bool {
        let since = *self.leading_since.lock();
        if since.is_none_or(|since| since.elapsed() < self.quorum_timeout()) {
            return true;
        }
        let mut followers = self.contact.followers(self.quorum_timeout());
        followers.insert(self.node);
        is_quorum(metrics.membership_config.membership().get_joint_config(), &followers)
    }

    /// The current leader; `None` if it has not been heard from recently, or if it is this node and has lost its
    /// quorum.
    pub(super) fn leader(&self) -> Option<NodeId> {
        let metrics = self.metrics();
        if metrics.running_state.is_err() {
            return None;
        }
        let leader = NodeId(metrics.current_leader?);
        if leader == self.node {
            return (metrics.state == ServerState::Leader && self.has_quorum(&metrics))
                .then_some(leader);
        }
        self.contact.has_heard_leader(self.quorum_timeout()).then_some(leader)
    }

    /// A member's address from the replicated state, or else from the Raft membership.
    pub(super) fn callee(&self, node: NodeId, lane: Lane) -> Option<Callee> {
        let state = self.state();
        let known = state.members.get(node).map(|member| member.address.clone());
        let address = known.filter(|address| !address.is_empty()).or_else(|| {
            let metrics = self.metrics();
            let membership = metrics.membership_config.membership();
            membership.get_node(&node.0).map(|peer| peer.address.clone())
        })?;
        Some(Callee { node, address, lane })
    }

    pub(super) async fn call(
        &self,
        callee: &Callee,
        message: peer_request::Message,
        limit: Duration,
    ) -> Result<peer_response::Message, LinkError> {
        self.links.call(callee, message, limit).await
    }

    /// Waits until `index` is applied on this node. Returns false if `deadline` passes first.
    pub(super) async fn wait_until_applied(&self, index: u64, deadline: Instant) -> bool {
        let mut applied_state = self.applied_state.clone();
        let mut metrics = self.raft.metrics();
        tokio::select! {
            biased;
            reached = applied_state.wait_for(|applied| applied.index >= index) => reached.is_ok(),
            _ = metrics.wait_for(|metrics| metrics.running_state.is_err()) => false,
            () = tokio::time::sleep_until(deadline) => false,
        }
    }

    /// Waits up to `span` for a change of role, vote, leader or membership.
    pub(super) async fn wait_for_role_change(&self, span: Duration) {
        let mut metrics = self.raft.server_metrics();
        metrics.mark_unchanged();
        if let Ok(Err(_)) = tokio::time::timeout(span, metrics.changed()).await {
            // openraft has stopped and the channel is closed. Sleep, so that retrying callers do
            // not spin.
            tokio::time::sleep(span).await;
        }
    }

    /// The error for all requests while this node is stopping, has diverged or has lost its store.
    pub(super) fn unavailable_error(&self) -> Option<Failure> {
        if self.is_stopping() {
            return Some(Failure::new(ErrorReason::Stopping, "this member is stopping"));
        }
        if let Some(why) = self.divergence() {
            return Some(Failure::new(ErrorReason::StoreUnavailable, why));
        }
        let why = self.fatal_error()?;
        let is_alone = self.metrics().membership_config.membership().nodes().count() <= 1;
        let elsewhere = if is_alone { "" } else { ": try another member" };
        let message = format!("this member cannot use its store: {why}{elsewhere}");
        Some(Failure::new(ErrorReason::StoreUnavailable, message))
    }

    pub(super) fn no_leader_error(&self) -> Failure {
        let waited = self.timing.request_timeout.as_secs_f32();
        let message = format!(
            "no leader was found within {waited:.1} s: changes wait for a majority of the voters: \
             see `sluice cluster status`, then try again"
        );
        Failure::new(ErrorReason::NoLeader, message)
    }

    /// Stops the background tasks and openraft.
    pub(super) async fn stop(&self) {
        self.stopping.send_replace(true);
        let mut tasks = std::mem::take(&mut *self.tasks.lock());
        tasks.shutdown().await;
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "Raft did not shut down cleanly");
        }
    }
}
