//! Request-response messaging between members.
//!
//! A node sends through a [`Transport`] and receives through a [`Handler`]. Production connects the
//! two by gRPC with mutual TLS, and the simulation by a simulated network.

use std::fmt;
use std::time::Duration;

use bridge_model::replicated::NodeId;
use proto::cluster::{PeerRequest, PeerResponse};

/// Maximum size of a log entry, enough for any site within the documented limits.
pub const ENTRY_BYTES: usize = 64 << 20;

/// Maximum size of a message between members, in bytes. The response to a proposal carries each
/// object both before and after the change.
pub const MESSAGE_BYTES: usize = 3 * ENTRY_BYTES;

/// The destination of a call.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Callee {
    pub node: NodeId,
    /// The member's address, as `host:port`.
    pub address: String,
    pub lane: Lane,
}

/// The connection that carries a call. Separate connections keep heartbeats from queueing behind a
/// hundred thousand MAC entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Lane {
    /// Consensus messages.
    Control,
    /// Snapshots and MAC sync.
    Bulk,
}

/// A call got no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The peer is down or timed out. The request may have arrived.
    #[error("{callee} does not answer: {why}")]
    Unreachable { callee: Callee, why: String },
    /// The peer at that address is not the expected member.
    #[error("{callee} refuses: {why}")]
    Refused { callee: Callee, why: String },
}

impl fmt::Display for Callee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "member {} at {}", self.node, self.address)
    }
}

/// Sends requests to other members.
#[tonic::async_trait]
pub trait Transport: fmt::Debug + Send + Sync + 'static {
    /// Sends one request and waits up to `limit` for the response.
    async fn call(
        &self,
        to: &Callee,
        request: PeerRequest,
        limit: Duration,
    ) -> Result<PeerResponse, CallError>;

    /// Signals that no further calls are expected, so the connection may close once those in flight
    /// finish.
    fn release(&self, _to: &Callee) {}
}

/// Handles requests from other members. The transport has checked that the sender's certificate
/// names `from`.
#[tonic::async_trait]
pub trait Handler: fmt::Debug + Send + Sync + 'static {
    async fn handle(&self, request: PeerRequest) -> PeerResponse;
}
