//! The Raft node of one cluster member.
//!
//! The node serves its peers ([`Handler`]), forwards commands to the leader, runs elections, keeps
//! the set of voters in line with the members' roles, and rolls back commit-confirmed changes that
//! expire.
//!
//! openraft orders, stores and replicates entries. Its timers are off, and this module decides when
//! to start an election (`election`), when a leader gives up (`lead`) and which members vote
//! (`reconcile`).

mod authorisation;
mod clock;
mod commit_confirmed;
mod compaction;
mod diskless;
mod divergence;
mod election;
mod entry_size;
mod handler;
mod hashes;
mod incoming_snapshot;
mod lead;
mod propose;
mod read;
mod reconcile;
mod shared;
mod start;
mod status;
#[cfg(test)]
mod tests;
mod transfer;
pub mod validate;
mod versions;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{
    Action, Answer, Author, Member, NodeId, Replicated, RequestId, TokenDigest, WallTime,
};
use futures_util::future::BoxFuture;
use proto::failure::Failure;
use tokio::sync::watch;

pub use self::diskless::Diskless;
use self::handler::PeerHandler;
use self::shared::Shared;
pub use crate::adapter::state_machine::StateAt;
use crate::store::{Store, StoreError};
use crate::transport::{Handler, Transport};

/// A disk space check, which may block. Returns a description of the shortage if only the reserved space is left.
pub type NearlyFull = Arc<dyn Fn() -> Option<String> + Send + Sync>;

/// Reads the wall clock.
pub type Wall = Arc<dyn Fn() -> WallTime + Send + Sync>;

/// A node's intervals and timeouts.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// Interval between a leader's heartbeats.
    pub heartbeat: Duration,
    /// Lower bound of the random election timeout.
    pub election_min: Duration,
    /// Upper bound of the random election timeout.
    pub election_max: Duration,
    /// Request timeout: how long a request waits for a leader and its response.
    pub request_timeout: Duration,
    /// The most log entries between two snapshots.
    pub snapshot_after: u64,
    /// The size of the log that causes a snapshot, unless the last snapshot is larger.
    pub snapshot_after_bytes: usize,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(50),
            election_min: Duration::from_millis(300),
            election_max: Duration::from_millis(600),
            request_timeout: Duration::from_secs(5),
            snapshot_after: 5000,
            snapshot_after_bytes: 512 << 10,
        }
    }
}

/// The arguments of [`Node::start`].
pub struct NodeOptions {
    /// The member's durable store. If empty, it is initialised with `identity`.
    pub store: Store,
    /// The cluster and node ids to write to an empty store. Ignored if the store already has an identity.
    pub identity: crate::store::Identity,
    /// The first member of a new cluster. Set only if the store is empty and no leader will
    /// replicate to it.
    pub found: Option<Member>,
    pub transport: Arc<dyn Transport>,
    pub wall: Wall,
    pub nearly_full: NearlyFull,
    /// Seed of the random election timeouts.
    pub seed: u64,
    pub timing: Timing,
}

impl fmt::Debug for NodeOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeOptions").field("identity", &self.identity).finish_non_exhaustive()
    }
}

/// The node cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Store(#[from] StoreError),
    /// openraft failed to start.
    #[error("the cluster node cannot start: {0}")]
    Raft(String),
}

/// A point-in-time view of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeStatus {
    pub node: NodeId,
    pub term: u64,
    /// The leader, as far as this node knows.
    pub leader: Option<NodeId>,
    /// The voters, without those that a change under way adds.
    pub voters: BTreeSet<NodeId>,
    /// Index of the newest log entry.
    pub last_index: u64,
    /// Index of the newest applied entry.
    pub applied_index: u64,
    /// Index of the oldest entry that has not been purged.
    pub first_index: u64,
    /// On a leader: the newest entry that each follower is known to have.
    pub matched: BTreeMap<NodeId, u64>,
    /// Time since the last message from each member.
    pub last_heard: BTreeMap<NodeId, Duration>,
    /// Time since this node last knew of a leader; `None` while it knows one.
    pub leaderless: Option<Duration>,
    /// Time left to confirm the pending commit-confirmed change.
    pub confirm_time_left: Option<Duration>,
    /// The reason why the node has stopped, if it has.
    pub stopped: Option<String>,
}

/// SHA-256 of the state of each member, or why it did not answer.
pub type Hashes = BTreeMap<NodeId, Result<[u8; 32], String>>;

/// A running member. Clones refer to the same node.
#[derive(Clone, Debug)]
pub struct Node {
    shared: Arc<Shared>,
}

/// The result of a committed proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposed {
    /// The index of the command.
    pub index: u64,
    /// The state machine's answer. Never a refusal, which is returned as a [`Failure`].
    pub answer: Answer,
    /// The leader that committed the command.
    pub leader: NodeId,
}

impl Node {
    /// Starts the node and its background tasks.
    ///
    /// # Errors
    /// The store cannot be used.
    pub fn start(options: NodeOptions) -> BoxFuture<'static, Result<Self, StartError>> {
        // An `async fn` would compile openraft's core again in each crate that awaits it.
        Box::pin(async { Ok(Self { shared: start::start(options).await? }) })
    }

    /// The handler for requests from other members.
    pub fn handler(&self) -> Arc<dyn Handler> {
        Arc::new(PeerHandler::new(Arc::clone(&self.shared)))
    }

    /// The applied state.
    pub fn state(&self) -> Arc<Replicated> {
        self.shared.state()
    }

    /// Subscribes to changes of the state.
    pub fn follow(&self) -> watch::Receiver<Arc<Replicated>> {
        self.shared.state.clone()
    }

    /// Subscribes to the state and its index, updated whenever entries are applied.
    pub fn subscribe_applied(&self) -> watch::Receiver<StateAt> {
        self.shared.applied_state.clone()
    }

    /// How long the store's write in progress has taken so far.
    pub fn write_age(&self) -> Duration {
        self.shared.store.write_age()
    }

    /// The cause and the remedy, while this member's log contradicts the leader's.
    pub fn divergence(&self) -> Option<String> {
        self.shared.divergence()
    }

    /// Sends a command to the leader and waits until both the leader and this node have applied it.
    ///
    /// # Errors
    /// A refusal by the state machine, as an API error. After `NO_LEADER`, `STORE_UNAVAILABLE` or
    /// `STORAGE_FULL` nothing was changed. After `OUTCOME_UNKNOWN`, retry with the same request id.
    pub async fn propose(
        &self,
        action: Action,
        author: Author,
        request: Option<RequestId>,
    ) -> Result<Proposed, Failure> {
        self.shared.propose(action, author, request).await
    }

    /// A linearizable read: the state includes every write acknowledged before the call.
    ///
    /// # Errors
    /// `NO_LEADER`, `STORE_UNAVAILABLE`.
    pub async fn read(&self) -> Result<Arc<Replicated>, Failure> {
        self.shared.read().await
    }

    /// The token that admitted a member, unless its admission has been purged from the log.
    pub fn admitted_by(&self, member: NodeId) -> Option<TokenDigest> {
        self.shared.admission(member).map(|admission| admission.token)
    }

    pub fn status(&self) -> NodeStatus {
        self.shared.status()
    }

    /// Returns [`NodeStatus::leader`] without building the whole status.
    pub fn leader(&self) -> Option<NodeId> {
        self.shared.leader()
    }

    /// Returns [`NodeStatus::applied_index`] in constant time, without building the whole status.
    pub fn applied_index(&self) -> u64 {
        self.shared.raft.metrics().borrow().last_applied.map_or(0, |id| id.index)
    }

    /// Transfers the leadership to `to`, or to the most up-to-date voter. Returns the new leader.
    ///
    /// # Errors
    /// `NOT_A_VOTER`, `NO_LEADER`, `MEMBER_UNREACHABLE`.
    pub async fn transfer(&self, to: Option<NodeId>) -> Result<NodeId, Failure> {
        self.shared.transfer(to).await
    }

    /// Returns a log index and, for each member, the SHA-256 of its state at that index or the reason why it gave none.
    ///
    /// # Errors
    /// `NO_LEADER`.
    pub async fn hashes(&self) -> Result<(u64, Hashes), Failure> {
        self.shared.hashes().await
    }

    /// Stops the node. Acknowledged entries are already on disk.
    pub async fn stop(self) {
        self.shared.stop().await;
    }
}
