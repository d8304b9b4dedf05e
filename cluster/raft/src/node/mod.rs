//! One member of a cluster: consensus, and what goes with it.
//!
//! The node answers its peers ([`Handler`]), takes commands from wherever
//! they come and brings them to the leader, stands for election when it is sure to be wanted, keeps the
//! set of voters as the members' roles demand, and ends trials whose time is over.
//!
//! openraft orders, stores and replicates; what it would decide by its own clock is decided here: when to
//! stand for election (`election`), when a leader gives up (`lead`), who votes (`reconcile`).

mod authorisation;
mod clock;
mod diskless;
mod divergence;
mod election;
mod entry_size;
mod handler;
mod hashes;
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
mod trials;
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

/// What the disk lacks, in words, if it has so little space left that only commands of the reserve are taken. It may block.
pub type NearlyFull = Arc<dyn Fn() -> Option<String> + Send + Sync>;

/// Reads the wall clock.
pub type Wall = Arc<dyn Fn() -> WallTime + Send + Sync>;

/// How long things take.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// Between two heartbeats of a leader.
    pub heartbeat: Duration,
    /// A follower stands for election after it heard nothing for a random time from this ...
    pub election_min: Duration,
    /// ... to this.
    pub election_max: Duration,
    /// How long a request waits for a leader, and for its answer.
    pub patience: Duration,
    /// Log entries between two snapshots.
    pub snapshot_after: u64,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(50),
            election_min: Duration::from_millis(300),
            election_max: Duration::from_millis(600),
            patience: Duration::from_secs(5),
            snapshot_after: 5000,
        }
    }
}

/// What a node is made of.
pub struct NodeOptions {
    /// Its store. If it is empty, it is made that of `identity`.
    pub store: Store,
    /// Who it is: as in the store if that is not empty.
    pub identity: crate::store::Identity,
    /// The first member of a new cluster, if the store is empty and nobody else will bring entries.
    pub found: Option<Member>,
    /// How it reaches others.
    pub transport: Arc<dyn Transport>,
    /// The wall clock.
    pub wall: Wall,
    /// What the disk lacks, if it is nearly full.
    pub nearly_full: NearlyFull,
    /// Where its random numbers begin.
    pub seed: u64,
    /// How long things take.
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
    /// Its store cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Consensus does not start.
    #[error("the cluster node cannot start: {0}")]
    Raft(String),
}

/// How a node is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeStatus {
    /// Its number.
    pub node: NodeId,
    /// Raft term.
    pub term: u64,
    /// Who leads, as far as it knows.
    pub leader: Option<NodeId>,
    /// Who votes.
    pub voters: BTreeSet<NodeId>,
    /// Its newest entry.
    pub last_index: u64,
    /// Its newest applied entry.
    pub applied_index: u64,
    /// The oldest entry that it still has.
    pub first_index: u64,
    /// On a leader: the newest entry that each follower is known to have.
    pub matched: BTreeMap<NodeId, u64>,
    /// When it last heard from each member.
    pub last_heard: BTreeMap<NodeId, Duration>,
    /// For how long it has known of no leader.
    pub leaderless: Option<Duration>,
    /// The time left to confirm the change on trial.
    pub trial_left: Option<Duration>,
    /// Why it has stopped, if it has.
    pub stopped: Option<String>,
}

/// SHA-256 of the state of each member, or why it did not answer.
pub type Hashes = BTreeMap<NodeId, Result<[u8; 32], String>>;

/// A running member. A clone is another handle to the same one.
#[derive(Clone, Debug)]
pub struct Node {
    shared: Arc<Shared>,
}

/// What became of a proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposed {
    /// The index of the command.
    pub index: u64,
    /// What the state machine said. Never a refusal: that is a [`Failure`].
    pub answer: Answer,
    /// Who committed it.
    pub leader: NodeId,
}

impl Node {
    /// Starts it.
    ///
    /// # Errors
    /// The store cannot be used.
    pub fn start(options: NodeOptions) -> BoxFuture<'static, Result<Self, StartError>> {
        // An `async fn` would compile openraft's core again in each crate that awaits it.
        Box::pin(async { Ok(Self { shared: start::start(options).await? }) })
    }

    /// What answers its peers.
    pub fn handler(&self) -> Arc<dyn Handler> {
        Arc::new(PeerHandler::new(Arc::clone(&self.shared)))
    }

    /// The state that it has applied.
    pub fn state(&self) -> Arc<Replicated> {
        self.shared.state()
    }

    /// The state, each time it has changed.
    pub fn follow(&self) -> watch::Receiver<Arc<Replicated>> {
        self.shared.state.clone()
    }

    /// The state and its index, each time entries were applied.
    pub fn follow_places(&self) -> watch::Receiver<StateAt> {
        self.shared.places.clone()
    }

    /// How long the store's write in progress has taken so far.
    pub fn write_age(&self) -> Duration {
        self.shared.store.write_age()
    }

    /// The cause and the remedy, while this member's log contradicts the leader's.
    pub fn divergence(&self) -> Option<String> {
        self.shared.divergence()
    }

    /// Brings a command to the leader and waits until it is applied there, and here.
    ///
    /// # Errors
    /// A refusal of the state machine as the API says it; `NO_LEADER`, `STORE_UNAVAILABLE`,
    /// `STORAGE_FULL`: nothing was changed; `OUTCOME_UNKNOWN`: repeat it with the same request id.
    pub async fn propose(
        &self,
        action: Action,
        author: Author,
        request: Option<RequestId>,
    ) -> Result<Proposed, Failure> {
        self.shared.propose(action, author, request).await
    }

    /// The state with everything that was acknowledged before the call (a linearizable read).
    ///
    /// # Errors
    /// `NO_LEADER`, `STORE_UNAVAILABLE`.
    pub async fn read(&self) -> Result<Arc<Replicated>, Failure> {
        self.shared.read().await
    }

    /// The token that admitted a member, as long as the log goes back to its admission.
    pub fn admitted_by(&self, member: NodeId) -> Option<TokenDigest> {
        self.shared.admission(member).map(|admission| admission.token)
    }

    /// How it is.
    pub fn status(&self) -> NodeStatus {
        self.shared.status()
    }

    /// [`NodeStatus::applied_index`], at a cost that does not grow with the members.
    pub fn applied_index(&self) -> u64 {
        self.shared.raft.metrics().borrow().last_applied.map_or(0, |id| id.index)
    }

    /// Hands the leadership to `to`, or to the voter that is furthest; returns who leads.
    ///
    /// # Errors
    /// `NOT_A_VOTER`, `NO_LEADER`, `MEMBER_UNREACHABLE`.
    pub async fn transfer(&self, to: Option<NodeId>) -> Result<NodeId, Failure> {
        self.shared.transfer(to).await
    }

    /// SHA-256 of the state of every member at one index, or why it did not answer.
    ///
    /// # Errors
    /// `NO_LEADER`.
    pub async fn hashes(&self) -> Result<(u64, Hashes), Failure> {
        self.shared.hashes().await
    }

    /// Stops it; what was acknowledged is on disk.
    pub async fn stop(self) {
        self.shared.stop().await;
    }
}
