//! openraft's network over a [`Transport`].
//!
//! The adapter adds two things. A message's timeout grows with its size, and heartbeats are sent
//! while it is in flight, so that a large change does not look like a dead leader. And a leader can
//! be muted, so that another can be elected.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bridge_model::replicated::{ClusterId, NodeId};
use openraft::error::{
    InstallSnapshotError, PayloadTooLarge, RPCError, RaftError, RemoteError, SnapshotMismatch,
    Unreachable,
};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::{AnyError, SnapshotSegmentId};
use prost::Message as _;
use proto::cluster::{self, peer_request, peer_response};
use tokio::time::Instant;

use super::contact::Contact;
use crate::store::Store;
use crate::transport::{CallError, Callee, Lane, Transport};
use crate::types::convert::{
    Vote, log_id_from_proto, log_id_to_proto, membership_to_proto, vote_from_proto, vote_to_proto,
};
use crate::types::entry::entry_to_proto;
use crate::types::{Peer, TypeConfig};

/// An append request larger than this is split into several.
const APPEND_BYTES: usize = 4 << 20;

/// The lowest link speed that timeouts allow for, in bytes per second.
const MIN_BYTES_PER_SECOND: u64 = 512 << 10;

/// State shared by all connections of a node.
pub(crate) struct Links {
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) contact: Arc<Contact>,
    /// While set, no append requests, snapshots or heartbeats are sent.
    pub(crate) muted: AtomicBool,
    /// Interval between heartbeats.
    pub(crate) heartbeat: Duration,
    /// Timeout of a small message.
    pub(crate) base_timeout: Duration,
}

impl fmt::Debug for Links {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Links").field("node", &self.node).finish_non_exhaustive()
    }
}

/// A call got no usable response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LinkError {
    #[error(transparent)]
    Call(#[from] CallError),
    /// The peer responded with an error.
    #[error("{callee} cannot answer: {}", .error.message)]
    Peer { callee: Callee, error: cluster::PeerError },
    /// The response does not match the kind of request.
    #[error("{0} answered with an unexpected kind of message")]
    UnexpectedResponse(Callee),
    #[error("this member is stepping down as leader and sends nothing")]
    Muted,
}

impl Links {
    pub(crate) async fn call(
        &self,
        callee: &Callee,
        message: peer_request::Message,
        limit: Duration,
    ) -> Result<peer_response::Message, LinkError> {
        let request = cluster::PeerRequest {
            cluster_id: self.cluster.0.to_vec().into(),
            from: self.node.0,
            to: callee.node.0,
            message: Some(message),
        };
        let response = self.transport.call(callee, request, limit).await?;
        self.contact.record_contact(callee.node);
        match response.message {
            Some(peer_response::Message::Error(error)) => {
                if error.reason() == cluster::peer_error::Reason::Stopped && error.leader != 0 {
                    self.contact.record_rival();
                }
                Err(LinkError::Peer { callee: callee.clone(), error })
            }
            Some(message) => Ok(message),
            None => Err(LinkError::UnexpectedResponse(callee.clone())),
        }
    }

    /// Sends a heartbeat: an empty append request.
    pub(crate) async fn send_heartbeat(&self, callee: &Callee, vote: cluster::Vote) {
        let message = peer_request::Message::Append(cluster::AppendRequest {
            vote: Some(vote),
            ..Default::default()
        });
        let sent = Instant::now();
        let limit = self.base_timeout;
        let answer = self.call(callee, message, limit).await;
        if let Ok(peer_response::Message::Append(answer)) = answer
            && answer.outcome() != cluster::append_response::Outcome::HigherVote
        {
            self.contact.record_ack(callee.node, sent);
        }
    }

    fn is_muted(&self) -> bool {
        self.muted.load(Ordering::Relaxed)
    }
}

/// openraft's factory of [`Link`]s.
#[derive(Clone, Debug)]
pub(crate) struct Network(pub(crate) Arc<Links>, pub(crate) Store);

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: u64, node: &Peer) -> Link {
        Link {
            links: Arc::clone(&self.0),
            store: self.1.clone(),
            node: NodeId(target),
            address: node.address.clone(),
        }
    }
}

/// openraft's client for one member.
#[derive(Debug)]
pub(crate) struct Link {
    links: Arc<Links>,
    store: Store,
    node: NodeId,
    address: String,
}

type RaftRpcError<E = openraft::error::Infallible> = RPCError<u64, Peer, RaftError<u64, E>>;

impl Link {
    fn callee(&self, lane: Lane) -> Callee {
        Callee { node: self.node, address: self.address.clone(), lane }
    }

    /// Sends a leader's message, and heartbeats for as long as it is in flight.
    async fn call_as_leader(
        &self,
        lane: Lane,
        message: peer_request::Message,
        vote: cluster::Vote,
        limit: Duration,
    ) -> Result<peer_response::Message, LinkError> {
        if self.links.is_muted() {
            return Err(LinkError::Muted);
        }
        let callee = self.callee(lane);
        let heartbeats = async {
            loop {
                tokio::time::sleep(self.links.heartbeat).await;
                if !self.links.is_muted() {
                    self.links.send_heartbeat(&self.callee(Lane::Control), vote).await;
                }
            }
        };
        tokio::select! {
            biased;
            answer = self.links.call(&callee, message, limit) => answer,
            () = heartbeats => Err(LinkError::UnexpectedResponse(callee)),
        }
    }

    /// Converts the vote in a peer's response; `own` is the vote sent in the request. If the peer voted for this member
    /// in a later term, this member lost that term when its disk was reverted. openraft does not step down for its own
    /// vote: it would resume that term without the entries, or keep sending heartbeats in the old term and never
    /// commit. The vote is therefore replaced by one for no member (id 0) in the same term.
    fn convert_response_vote(&self, answered: cluster::Vote, own: Vote) -> Vote {
        let is_lost = answered.node == self.links.node.0 && answered.term > own.leader_id.term;
        if is_lost { Vote::new(answered.term, 0) } else { vote_from_proto(answered) }
    }

    /// The timeout of a message of this size.
    fn timeout_for(&self, bytes: usize) -> Duration {
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        self.links.base_timeout
            + Duration::from_millis(bytes.saturating_mul(1000) / MIN_BYTES_PER_SECOND)
    }
}

/// Maps an error to `Unreachable`, which makes openraft back off before it retries.
fn unreachable<E: std::error::Error>(error: &LinkError) -> RaftRpcError<E> {
    tracing::debug!(%error, "a Raft message was not answered");
    RPCError::Unreachable(Unreachable::new(&AnyError::error(error.to_string())))
}

impl RaftNetwork<TypeConfig> for Link {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RaftRpcError> {
        let vote = vote_to_proto(&rpc.vote);
        let request = cluster::AppendRequest {
            vote: Some(vote),
            previous: rpc.prev_log_id.as_ref().map(log_id_to_proto),
            entries: rpc.entries.iter().map(entry_to_proto).collect(),
            committed: rpc.leader_commit.as_ref().map(log_id_to_proto),
            previous_at_ms: rpc.prev_log_id.and_then(|id| self.store.command_time(id)),
        };
        let bytes = request.encoded_len();
        if bytes > APPEND_BYTES && rpc.entries.len() > 1 {
            let half = u64::try_from(rpc.entries.len() / 2).unwrap_or(1);
            return Err(PayloadTooLarge::new_entries_hint(half).into());
        }
        let sent = Instant::now();
        let message = peer_request::Message::Append(request);
        let limit = self.timeout_for(bytes);
        let answer = self.call_as_leader(Lane::Control, message, vote, limit).await;
        let answer = answer.map_err(|error| unreachable(&error))?;
        let peer_response::Message::Append(answer) = answer else {
            return Err(unreachable(&LinkError::UnexpectedResponse(self.callee(Lane::Control))));
        };
        let outcome = match (answer.outcome(), answer.vote) {
            (cluster::append_response::Outcome::Success, _) => AppendEntriesResponse::Success,
            (cluster::append_response::Outcome::Conflict, _) if rpc.prev_log_id.is_some() => {
                AppendEntriesResponse::Conflict
            }
            (cluster::append_response::Outcome::Partial, _) => {
                AppendEntriesResponse::PartialSuccess(answer.matched.map(log_id_from_proto))
            }
            (cluster::append_response::Outcome::HigherVote, Some(higher))
                if vote_from_proto(higher) > rpc.vote =>
            {
                return Ok(AppendEntriesResponse::HigherVote(
                    self.convert_response_vote(higher, rpc.vote),
                ));
            }
            _ => {
                return Err(unreachable(&LinkError::UnexpectedResponse(
                    self.callee(Lane::Control),
                )));
            }
        };
        self.links.contact.record_ack(self.node, sent);
        Ok(outcome)
    }

    async fn install_snapshot(
        &mut self,
        rpc: InstallSnapshotRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<InstallSnapshotResponse<u64>, RaftRpcError<InstallSnapshotError>> {
        let vote = vote_to_proto(&rpc.vote);
        let (id, offset) = (rpc.meta.snapshot_id.clone(), rpc.offset);
        let message = peer_request::Message::Snapshot(cluster::SnapshotRequest {
            vote: Some(vote),
            last: rpc.meta.last_log_id.as_ref().map(log_id_to_proto),
            membership: Some(membership_to_proto(rpc.meta.last_membership.membership())),
            membership_at: rpc.meta.last_membership.log_id().as_ref().map(log_id_to_proto),
            id: rpc.meta.snapshot_id,
            offset: rpc.offset,
            data: rpc.data.into(),
            done: rpc.done,
        });
        let limit = option.hard_ttl();
        let answer = self.call_as_leader(Lane::Bulk, message, vote, limit).await;
        match answer.map_err(|error| unreachable(&error))? {
            peer_response::Message::Snapshot(cluster::SnapshotResponse {
                expected_offset: Some(expected),
                ..
            }) => {
                let mismatch = SnapshotMismatch {
                    expect: SnapshotSegmentId { id: id.clone(), offset: expected },
                    got: SnapshotSegmentId { id, offset },
                };
                let error = RaftError::APIError(InstallSnapshotError::SnapshotMismatch(mismatch));
                Err(RPCError::RemoteError(RemoteError::new(self.node.0, error)))
            }
            peer_response::Message::Snapshot(cluster::SnapshotResponse {
                vote: Some(vote),
                ..
            }) => Ok(InstallSnapshotResponse { vote: self.convert_response_vote(vote, rpc.vote) }),
            _ => Err(unreachable(&LinkError::UnexpectedResponse(self.callee(Lane::Bulk)))),
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<u64>,
        _option: RPCOption,
    ) -> Result<VoteResponse<u64>, RaftRpcError> {
        let message = peer_request::Message::Vote(cluster::VoteRequest {
            vote: Some(vote_to_proto(&rpc.vote)),
            last: rpc.last_log_id.as_ref().map(log_id_to_proto),
        });
        let callee = self.callee(Lane::Control);
        let answer = self.links.call(&callee, message, self.links.base_timeout).await;
        match answer.map_err(|error| unreachable(&error))? {
            peer_response::Message::Vote(cluster::VoteResponse {
                vote: Some(vote),
                granted,
                last,
            }) => {
                let last = last.map(log_id_from_proto);
                Ok(VoteResponse::new(vote_from_proto(vote), last, granted))
            }
            _ => Err(unreachable(&LinkError::UnexpectedResponse(callee))),
        }
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(self.links.heartbeat))
    }
}
