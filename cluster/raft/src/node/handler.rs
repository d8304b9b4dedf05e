//! Handles requests from other members: authorises the sender, then dispatches to openraft or the
//! state machine.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bridge_model::replicated::NodeId;
use openraft::ServerState;
use openraft::error::{InstallSnapshotError, RaftError};
use openraft::raft::{AppendEntriesResponse, VoteResponse};
use proto::cluster::peer_error::Reason;
use proto::cluster::peer_request::Message as Request;
use proto::cluster::peer_response::Message as Response;
use proto::cluster::{self, PeerError, PeerRequest, PeerResponse, admin_request};
use proto::failure::Failure;
use proto::replicated;
use proto::v1::ErrorReason;
use tokio::time::Instant;

use super::propose::{Attempt, outcome_unknown_error};
use super::shared::Shared;
use super::{authorisation, validate};
use crate::store::LeaderLog;
use crate::transport::Handler;
use crate::types::convert::{Malformed, log_id_from_proto, log_id_to_proto, vote_to_proto};

#[derive(Debug)]
pub(super) struct PeerHandler {
    shared: Arc<Shared>,
}

type Answered = Result<Response, PeerError>;

fn error(reason: Reason, message: impl Into<String>) -> PeerError {
    PeerError { reason: reason.into(), message: message.into(), leader: 0 }
}

fn stopped(why: &impl ToString) -> PeerError {
    error(Reason::Stopped, why.to_string())
}

fn malformed(from: u64) -> impl Fn(Malformed) -> PeerError {
    move |why| {
        tracing::warn!(from, %why, "a member sent a malformed message");
        error(Reason::Malformed, why.to_string())
    }
}

#[tonic::async_trait]
impl Handler for PeerHandler {
    async fn handle(&self, request: PeerRequest) -> PeerResponse {
        let answered = match self.authorise(&request) {
            Ok(()) => self.dispatch(request.from, request.message).await,
            Err(error) => Err(error),
        };
        let message = answered.unwrap_or_else(Response::Error);
        PeerResponse { message: Some(message) }
    }
}

impl PeerHandler {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Checks that the request is addressed to this member and comes from an authorised one.
    fn authorise(&self, request: &PeerRequest) -> Result<(), PeerError> {
        let shared = &self.shared;
        if shared.is_stopping() {
            return Err(error(Reason::Stopped, "this member is stopping"));
        }
        if *request.cluster_id != shared.links.cluster.0 || request.to != shared.node.0 {
            let message =
                format!("this is member {} of cluster {}", shared.node, shared.links.cluster);
            return Err(error(Reason::WrongRecipient, message));
        }
        let from = NodeId(request.from);
        let state = shared.state();
        let is_expelled = state.members.expelled().any(|id| id == from);
        // A member's id is the index of the entry that admitted it, so an id beyond the applied
        // index may be valid.
        let is_stranger = state.members.iter().next().is_some()
            && state.members.get(from).is_none()
            && from.0 <= shared.applied();
        if from == shared.node || is_expelled || is_stranger {
            let message = format!("{from} is not a member of cluster {}", shared.links.cluster);
            return Err(error(Reason::WrongSender, message));
        }
        if let Some(why) = shared.fatal_error() {
            return Err(error(Reason::Stopped, why));
        }
        if request.message.as_ref().is_some_and(authorisation::is_voter_only)
            && !shared.may_vote(from)
        {
            tracing::warn!(%from, "a non-voting member sent a consensus message");
            return Err(error(Reason::WrongSender, format!("{from} does not vote")));
        }
        shared.contact.record_contact(from);
        // Reject consensus messages while the disk hangs: openraft is blocked and would queue them without bound.
        if request.message.as_ref().is_some_and(authorisation::is_voter_only)
            && shared.is_disk_hung()
        {
            return Err(error(Reason::Stopped, "this member's disk does not answer"));
        }
        Ok(())
    }

    async fn dispatch(&self, from: u64, message: Option<Request>) -> Answered {
        match message {
            Some(Request::Append(request)) => self.append(from, request).await,
            Some(Request::Vote(request)) => self.vote(from, request).await,
            Some(Request::PreVote(request)) => Ok(self.pre_vote(&request)),
            Some(Request::Snapshot(request)) => self.snapshot(from, request).await,
            Some(Request::Propose(request)) => self.propose(from, request).await,
            Some(Request::ReadIndex(_)) => self.read_index().await,
            Some(Request::Elect(request)) => self.elect(from, request).await,
            Some(Request::Hash(request)) => self.hash(request).await,
            Some(Request::Admin(request)) => self.admin(from, request).await,
            Some(Request::Fetch(request)) => self
                .shared
                .fetch(request.after)
                .await
                .map(Response::Fetch)
                .map_err(|why| stopped(&why)),
            Some(Request::Version(_)) => {
                Ok(Response::Version(cluster::VersionResponse { log_version: replicated::VERSION }))
            }
            Some(Request::Gossip(_)) | None => {
                Err(error(Reason::Malformed, "the node does not answer this"))
            }
        }
    }

    fn term(&self) -> u64 {
        self.shared.raft.metrics().borrow().current_term
    }

    async fn append(&self, from: u64, request: cluster::AppendRequest) -> Answered {
        let applied = self.shared.raft.data_metrics().borrow().last_applied.map(|id| id.index);
        let log = LeaderLog::of_append(&request);
        let request = validate::append(request, from, self.term(), applied);
        let request = request.map_err(malformed(from))?;
        self.shared.check_history(&log).map_err(|why| self.divergence_error(from, &why))?;
        let answer = self.shared.raft.append_entries(request).await;
        let mut response = cluster::AppendResponse::default();
        match answer.map_err(|why| stopped(&why))? {
            AppendEntriesResponse::Success => {
                if let Some(last) = log.last() {
                    self.shared.record_agreement(last.index);
                }
                response.set_outcome(cluster::append_response::Outcome::Success);
            }
            AppendEntriesResponse::PartialSuccess(matched) => {
                response.set_outcome(cluster::append_response::Outcome::Partial);
                response.matched = matched.as_ref().map(log_id_to_proto);
            }
            AppendEntriesResponse::Conflict => {
                response.set_outcome(cluster::append_response::Outcome::Conflict);
            }
            AppendEntriesResponse::HigherVote(vote) => {
                response.set_outcome(cluster::append_response::Outcome::HigherVote);
                response.vote = Some(vote_to_proto(&vote));
            }
        }
        if response.outcome() != cluster::append_response::Outcome::HigherVote {
            self.shared.contact.record_leader_contact();
        }
        Ok(Response::Append(response))
    }

    /// The error returned to a leader whose log has diverged. The error names this member's own leader, if that leader
    /// is live and the cluster has several voters.
    fn divergence_error(&self, from: u64, why: &str) -> PeerError {
        let has_majority = self.has_live_leader() && self.shared.voter_count() > 1;
        let leader = self.shared.metrics().current_leader.filter(|id| has_majority && *id != from);
        PeerError { leader: leader.unwrap_or_default(), ..stopped(&why) }
    }

    /// Whether this member has recently heard from a leader, or is a leader with a quorum.
    fn has_live_leader(&self) -> bool {
        let shared = &self.shared;
        let metrics = shared.metrics();
        if metrics.state == ServerState::Leader {
            return shared.leads();
        }
        metrics.current_leader.is_some()
            && shared.contact.has_heard_leader(shared.timing.election_min)
    }

    async fn vote(&self, from: u64, request: cluster::VoteRequest) -> Answered {
        let request = validate::candidate(request, from, self.term()).map_err(malformed(from))?;
        let answer = if self.has_live_leader() {
            let vote = self.shared.metrics().vote;
            let last = self.shared.raft.data_metrics().borrow().last_log;
            VoteResponse::new(vote, last, false)
        } else {
            self.shared.raft.vote(request).await.map_err(|why| stopped(&why))?
        };
        if answer.vote_granted {
            self.shared.contact.record_leader_contact();
        }
        Ok(Response::Vote(cluster::VoteResponse {
            vote: Some(vote_to_proto(&answer.vote)),
            granted: answer.vote_granted,
            last: answer.last_log_id.as_ref().map(log_id_to_proto),
        }))
    }

    fn pre_vote(&self, request: &cluster::PreVoteRequest) -> Response {
        // A stale term is no reason to refuse: the candidate learns the newer term in the real
        // election.
        let last = request.last.map(log_id_from_proto);
        let own = self.shared.raft.data_metrics().borrow().last_log;
        let granted = last >= own && !self.has_live_leader();
        Response::PreVote(cluster::PreVoteResponse { granted })
    }

    async fn snapshot(&self, from: u64, request: cluster::SnapshotRequest) -> Answered {
        let request = validate::snapshot(request, from, self.term()).map_err(malformed(from))?;
        let log = LeaderLog::of_snapshot(request.vote, request.meta.last_log_id);
        self.shared.check_history(&log).map_err(|why| stopped(&why))?;
        if !self.shared.incoming.lock().add_chunk(&request) {
            let vote = self.shared.metrics().vote;
            return Ok(Response::Snapshot(cluster::SnapshotResponse {
                vote: Some(vote_to_proto(&vote)),
                expected_offset: Some(0),
            }));
        }
        if request.done {
            let data = self.shared.incoming.lock().take_data();
            self.shared.check_snapshot(&log, data).await.map_err(|why| stopped(&why))?;
        }
        let vote = request.vote;
        let response = match self.shared.raft.install_snapshot(request).await {
            Ok(response) => {
                if response.vote <= vote {
                    self.shared.contact.record_leader_contact();
                }
                let vote = Some(vote_to_proto(&response.vote));
                cluster::SnapshotResponse { vote, expected_offset: None }
            }
            Err(RaftError::APIError(InstallSnapshotError::SnapshotMismatch(mismatch))) => {
                let vote = Some(vote_to_proto(&self.shared.metrics().vote));
                cluster::SnapshotResponse { vote, expected_offset: Some(mismatch.expect.offset) }
            }
            Err(RaftError::Fatal(why)) => return Err(stopped(&why)),
        };
        Ok(Response::Snapshot(response))
    }

    async fn propose(&self, from: u64, request: cluster::ProposeRequest) -> Answered {
        let command = request.command.ok_or(Malformed::Missing("command"));
        let command = command.map_err(malformed(from))?;
        let command = replicated::command("command", &command)
            .map_err(|why| error(Reason::Malformed, why.to_string()))?;
        if let Err(refused) = self.shared.check_proposal(NodeId(from), &command.action) {
            let answer = Some(cluster::Answer::refused(&refused));
            return Ok(Response::Propose(cluster::ProposeResponse { answer }));
        }
        let deadline = Instant::now() + self.shared.timing.request_timeout;
        let answer = match self.shared.write(command, deadline).await {
            Attempt::Answered(Ok((index, answer))) => cluster::Answer::new(index, &answer),
            Attempt::Answered(Err(failure)) => cluster::Answer::refused(&failure),
            Attempt::Lost => cluster::Answer::refused(&outcome_unknown_error()),
            Attempt::NotTaken => return Err(self.not_leader_error()),
        };
        Ok(Response::Propose(cluster::ProposeResponse { answer: Some(answer) }))
    }

    fn not_leader_error(&self) -> PeerError {
        let leader = self.shared.leader().filter(|leader| *leader != self.shared.node);
        PeerError {
            leader: leader.map_or(0, |leader| leader.0),
            ..error(Reason::NotLeader, "this member is not the leader")
        }
    }

    async fn read_index(&self) -> Answered {
        let deadline = Instant::now() + self.shared.timing.request_timeout;
        match self.shared.own_read_index(deadline).await {
            Some(index) => Ok(Response::ReadIndex(cluster::ReadIndexResponse { index })),
            None => Err(self.not_leader_error()),
        }
    }

    async fn elect(&self, from: u64, request: cluster::ElectRequest) -> Answered {
        let last = request.last.map(log_id_from_proto).ok_or(Malformed::Missing("last"));
        let last = last.map_err(malformed(from))?;
        if self.shared.metrics().current_leader != Some(from) {
            return Err(error(Reason::WrongSender, "only the leader may ask for an election"));
        }
        if self.shared.elect_when_caught_up(last).await {
            Ok(Response::Elect(cluster::ElectResponse {}))
        } else {
            Err(error(Reason::Malformed, "this member does not have the whole log"))
        }
    }

    async fn hash(&self, request: cluster::HashRequest) -> Answered {
        let limit = self.shared.timing.request_timeout / 2;
        let (index, hash) = self
            .shared
            .own_hash(request.index, limit)
            .await
            .map_err(|why| error(Reason::Malformed, why))?;
        Ok(Response::Hash(cluster::HashResponse { index, sha256: hash.to_vec().into() }))
    }

    async fn admin(&self, from: u64, request: cluster::AdminRequest) -> Answered {
        let shared = &self.shared;
        if !shared.leads() || shared.is_transferring.load(Ordering::Relaxed) {
            return Err(self.not_leader_error());
        }
        let leader = match request.step {
            Some(admin_request::Step::Reconcile(_)) => {
                shared.reconcile.notify_one();
                Ok(shared.node)
            }
            Some(admin_request::Step::TransferTo(_)) if !shared.may_vote(NodeId(from)) => {
                let message = "only gateways and witnesses may transfer the leadership: run the command on one of them";
                Err(Failure::new(ErrorReason::RoleInsufficient, message))
            }
            Some(admin_request::Step::TransferTo(to)) => {
                let deadline =
                    Instant::now() + shared.timing.request_timeout + Duration::from_secs(1);
                shared.transfer_as_leader((to != 0).then_some(NodeId(to)), deadline).await
            }
            Some(admin_request::Step::Renew(_) | admin_request::Step::NewCaKeys(_)) => {
                return Err(error(Reason::Malformed, "the node does not answer this"));
            }
            None => return Err(error(Reason::Malformed, "no step is given")),
        };
        Ok(Response::Admin(match leader {
            Ok(leader) => {
                cluster::AdminResponse { leader: leader.0, ..cluster::AdminResponse::default() }
            }
            Err(failure) => {
                let failure: &Failure = &failure;
                cluster::AdminResponse {
                    refused: Some(failure.into()),
                    ..cluster::AdminResponse::default()
                }
            }
        }))
    }
}
