//! Proposals: forwards a command to the leader, applies it at most once, and returns the outcome.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bridge_model::replicated::{Action, Answer, Author, Command, NodeId, RequestId, WallTime};
use openraft::error::{ClientWriteError, RaftError};
use proto::cluster::{ProposeRequest, peer_error, peer_request, peer_response};
use proto::failure::Failure;
use proto::replicated;
use proto::v1::ErrorReason;
use tokio::time::Instant;

use super::Proposed;
use super::entry_size::EntrySize;
use super::shared::Shared;
use crate::adapter::network::LinkError;
use crate::transport::{CallError, Lane};
use crate::types::{Applied, Payload};

/// The outcome of one attempt to propose a command.
#[derive(Debug)]
pub(super) enum Attempt {
    /// The command was applied or refused.
    Answered(Result<(u64, Answer), Failure>),
    /// The command was certainly not appended, so a retry is safe.
    NotTaken,
    /// The command may or may not have been committed.
    Lost,
}

impl Shared {
    pub(super) async fn propose(
        &self,
        action: Action,
        author: Author,
        request: Option<RequestId>,
    ) -> Result<Proposed, Failure> {
        let command = Command { at: WallTime(0), author, request, action };
        let size = EntrySize::of(&command);
        self.check_entry_size(size).await?;
        let deadline = Instant::now() + self.timing.request_timeout + size.extra_time();
        let mut lost = false;
        loop {
            if let Some(failure) = self.unavailable_error() {
                return Err(if lost { outcome_unknown_error() } else { failure });
            }
            let leader = self.leader();
            let attempt = match leader {
                Some(leader) if leader == self.node => self.write(command.clone(), deadline).await,
                Some(leader) => self.forward(leader, &command, deadline).await,
                None => Attempt::NotTaken,
            };
            match (attempt, leader) {
                (Attempt::Answered(answer), Some(leader)) => {
                    let (index, answer) = answer?;
                    // The command is committed whether or not this member catches up in time.
                    self.wait_until_applied(index, deadline).await;
                    return Ok(Proposed { index, answer, leader });
                }
                // A retry is safe only if the state machine can deduplicate it by request id.
                (Attempt::Lost, _) if command.request.is_none() => {
                    return Err(outcome_unknown_error());
                }
                (Attempt::Lost, _) => lost = true,
                _ => {}
            }
            if Instant::now() >= deadline {
                return Err(if lost { outcome_unknown_error() } else { self.no_leader_error() });
            }
            self.wait_for_role_change(self.timing.heartbeat).await;
        }
    }

    /// Appends a command on the leader, replacing its timestamp with the leader's clock.
    pub(super) async fn write(&self, command: Command, deadline: Instant) -> Attempt {
        self.rewind_clock_for(&command.action, deadline).await;
        self.write_not_before(Command { at: WallTime(0), ..command }, deadline).await
    }

    /// Like [`Self::write`], for the leader's own commands: `command.at` is a lower bound of the
    /// timestamp.
    pub(super) async fn write_not_before(
        &self,
        mut command: Command,
        deadline: Instant,
    ) -> Attempt {
        if self.is_transferring.load(Ordering::Relaxed) || !self.leads() {
            return Attempt::NotTaken;
        }
        if needs_free_space(&command.action) {
            let nearly_full = Arc::clone(&self.nearly_full);
            match tokio::time::timeout_at(deadline, self.store.run_blocking(move || nearly_full()))
                .await
            {
                Ok(Ok(None)) => {}
                Ok(Ok(Some(shortage))) => {
                    return Attempt::Answered(Err(self.disk_full_error(&shortage)));
                }
                Ok(Err(_)) | Err(_) => return Attempt::NotTaken,
            }
        }
        command.at = command.at.max((self.wall)());
        let _version_change = match self.check_log_version(&mut command, deadline).await {
            Ok(guard) => guard,
            Err(attempt) => return attempt,
        };
        // A member that forwarded the command extends its deadline by the same amount.
        let deadline = deadline + EntrySize::of(&command).extra_time();
        let written = self.raft.client_write(Payload(Arc::new(command)));
        match tokio::time::timeout_at(deadline, written).await {
            Ok(Ok(response)) => match response.data {
                Applied { index, answer: Some(answer) } => {
                    Attempt::Answered(refusal_to_error(answer).map(|answer| (index, answer)))
                }
                Applied { answer: None, .. } => Attempt::Lost,
            },
            // A timeout, or openraft reports that it is not the leader. It reports that before
            // appending, but also when another leader has overwritten the entry here. A third
            // member may then still have the entry and commit it.
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_)))) | Err(_) => {
                Attempt::Lost
            }
            Ok(Err(error)) => {
                tracing::warn!(%error, "a command was lost");
                Attempt::Lost
            }
        }
    }

    /// The error for a change that is refused because the leader's disk is nearly full.
    fn disk_full_error(&self, shortage: &str) -> Failure {
        let state = self.state();
        let name = state.members.get(self.node).map(|member| member.name.as_str());
        // Suggest a transfer only if there is another voter.
        let elsewhere = match self.metrics().membership_config.membership().voter_ids().count() {
            0 | 1 => "",
            _ => ", or make another member the leader (sluice cluster transfer-leader)",
        };
        let message = format!(
            "the disk of {} is nearly full: nothing was changed: {shortage}: free some space there{elsewhere}",
            name.unwrap_or("the leader")
        );
        Failure::new(ErrorReason::StorageFull, message).with("member", &self.node)
    }

    /// Sends a command to the leader.
    async fn forward(&self, leader: NodeId, command: &Command, deadline: Instant) -> Attempt {
        let Some(callee) = self.callee(leader, Lane::Control) else { return Attempt::NotTaken };
        let mut limit = deadline.saturating_duration_since(Instant::now());
        if command.request.is_some() {
            // The command can be retried, so give up early and try a new leader. Still leave the
            // leader time to report that a member did not answer its log version request.
            let election = self.quorum_timeout() + Duration::from_millis(500);
            limit = limit.min(election + EntrySize::of(command).extra_time());
        }
        let message =
            peer_request::Message::Propose(ProposeRequest { command: Some(command.into()) });
        match self.call(&callee, message, limit).await {
            Ok(peer_response::Message::Propose(response)) => {
                match response.answer.map(|answer| replicated::answer("answer", &answer)) {
                    Some(Ok(Err(failure))) if failure.reason == ErrorReason::OutcomeUnknown => {
                        Attempt::Lost
                    }
                    Some(Ok(answer)) => Attempt::Answered(answer),
                    Some(Err(error)) => {
                        tracing::warn!(%callee, %error, "the leader's answer is invalid");
                        Attempt::Lost
                    }
                    None => Attempt::Lost,
                }
            }
            // A leader of an older release cannot decode the command, so it cannot explain the
            // refusal.
            Err(LinkError::Peer { error, .. })
                if error.reason() == peer_error::Reason::Malformed
                    && command.log_version() > self.state().log_version =>
            {
                match self.check_members_support(command.log_version()).await {
                    Ok(()) => Attempt::NotTaken,
                    Err(failure) => Attempt::Answered(Err(failure)),
                }
            }
            Err(LinkError::Peer { error, .. })
                if error.reason() != peer_error::Reason::Unspecified =>
            {
                tracing::debug!(%callee, why = error.message, "a command was not accepted");
                Attempt::NotTaken
            }
            Err(LinkError::Call(CallError::Refused { .. })) => Attempt::NotTaken,
            Err(error) => {
                tracing::debug!(%error, "a command may be lost");
                Attempt::Lost
            }
            Ok(_) => Attempt::Lost,
        }
    }
}

/// Converts a refusal by the state machine into an API error.
fn refusal_to_error(answer: Answer) -> Result<Answer, Failure> {
    match answer {
        Answer::Refused(refusal) => Err(Failure::from(&refusal)),
        answer => Ok(answer),
    }
}

/// Whether the action grows the state and so needs free disk space. Other actions may use the reserved space, because
/// they are needed for fail-over or to recover from a full disk.
fn needs_free_space(action: &Action) -> bool {
    matches!(
        action,
        Action::Change(_)
            | Action::Rollback { .. }
            | Action::Restore(_)
            | Action::Found { .. }
            | Action::Admit { .. }
            | Action::Mint(_)
            | Action::Rotate(_)
    )
}

/// The error for a command that may or may not have been committed.
pub(super) fn outcome_unknown_error() -> Failure {
    let message = "no answer came in time: the change may or may not have been made: check which \
        members answer (`sluice cluster status`), then read the site, or repeat the request with \
        the same request id";
    Failure::new(ErrorReason::OutcomeUnknown, message)
}
