//! How members reach each other: one message, one answer.
//!
//! [`Transport`] is what the node uses; [`Handler`] is what it offers. Between them is gRPC with mutual
//! TLS in production, and a simulated network in the simulation.

use std::fmt;
use std::time::Duration;

use bridge_model::replicated::NodeId;
use proto::cluster::{PeerRequest, PeerResponse};

/// The largest log entry. It holds any site that is within the limits of a site.
pub const ENTRY_BYTES: usize = 64 << 20;

/// The largest message between members, in octets: the answer to an entry has each object before and after.
pub const MESSAGE_OCTETS: usize = 3 * ENTRY_BYTES;

/// A member to call.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Callee {
    /// Its number.
    pub node: NodeId,
    /// `host:port`
    pub address: String,
    /// Which connection.
    pub lane: Lane,
}

/// What keeps heartbeats from waiting behind a hundred thousand stations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Lane {
    /// Consensus.
    Control,
    /// Snapshots and stations.
    Bulk,
}

/// A message was not answered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// Nobody answers there, or not in time. The message may have arrived.
    #[error("{callee} does not answer: {why}")]
    Unreachable {
        /// Who.
        callee: Callee,
        /// Why.
        why: String,
    },
    /// Whoever answers there is not this member.
    #[error("{callee} refuses: {why}")]
    Refused {
        /// Who.
        callee: Callee,
        /// Why.
        why: String,
    },
}

impl fmt::Display for Callee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "member {} at {}", self.node, self.address)
    }
}

/// Sends messages.
#[tonic::async_trait]
pub trait Transport: fmt::Debug + Send + Sync + 'static {
    /// Sends one message and waits for its answer, at most `limit`.
    async fn call(
        &self,
        to: &Callee,
        request: PeerRequest,
        limit: Duration,
    ) -> Result<PeerResponse, CallError>;

    /// No further calls are expected: the connection may end after those under way.
    fn release(&self, _to: &Callee) {}
}

/// Answers messages. The transport has checked that the sender's certificate names `from`.
#[tonic::async_trait]
pub trait Handler: fmt::Debug + Send + Sync + 'static {
    /// Answers one message.
    async fn handle(&self, request: PeerRequest) -> PeerResponse;
}
