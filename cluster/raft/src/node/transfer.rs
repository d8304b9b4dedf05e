//! Leadership transfer without loss of writes.
//!
//! The leader rejects new writes, waits for the successor to catch up, stops its heartbeats until
//! the voters' leader leases have expired, and then asks the successor to start an election.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bridge_model::replicated::NodeId;
use openraft::ServerState;
use proto::cluster::{
    self, AdminRequest, ElectRequest, admin_request, peer_request, peer_response,
};
use proto::failure::Failure;
use proto::replicated;
use proto::v1::ErrorReason;
use tokio::time::Instant;

use super::shared::Shared;
use crate::transport::Lane;
use crate::types::convert::log_id_to_proto;

/// Guard that clears the transfer's flags on every exit path.
struct TransferGuard<'a>(&'a Shared);

impl<'a> TransferGuard<'a> {
    fn begin(shared: &'a Shared) -> Self {
        shared.is_transferring.store(true, Ordering::Relaxed);
        Self(shared)
    }

    fn set_muted(&self, is_silent: bool) {
        self.0.links.muted.store(is_silent, Ordering::Relaxed);
    }
}

impl Drop for TransferGuard<'_> {
    fn drop(&mut self) {
        self.0.links.muted.store(false, Ordering::Relaxed);
        self.0.is_transferring.store(false, Ordering::Relaxed);
    }
}

impl Shared {
    pub(super) async fn transfer(&self, to: Option<NodeId>) -> Result<NodeId, Failure> {
        let deadline = Instant::now() + self.timing.request_timeout * 2;
        let is_wanted = |leader| to.is_none_or(|to| to == leader);
        let mut other_winner = None;
        loop {
            if let Some(failure) = self.unavailable_error() {
                return Err(failure);
            }
            let answer = match self.leader() {
                Some(leader) if Some(leader) == to => return Ok(leader),
                Some(leader) if leader == self.node => {
                    Some(self.transfer_as_leader(to, deadline).await)
                }
                Some(leader) => self.forward_transfer(leader, to, deadline).await,
                None => None,
            };
            match answer {
                // On a busy machine another voter may win before the successor. Retry with that
                // leader.
                Some(Ok(leader)) if !is_wanted(leader) => other_winner = Some(leader),
                Some(answer) => return answer,
                None => {}
            }
            if Instant::now() >= deadline {
                return Err(other_winner.map_or_else(|| self.no_leader_error(), other_winner_error));
            }
            self.wait_for_role_change(self.timing.heartbeat).await;
        }
    }

    /// Forwards the transfer request to `leader`. Returns `None` if that member no longer leads.
    async fn forward_transfer(
        &self,
        leader: NodeId,
        to: Option<NodeId>,
        deadline: Instant,
    ) -> Option<Result<NodeId, Failure>> {
        let callee = self.callee(leader, Lane::Control)?;
        let step = admin_request::Step::TransferTo(to.map_or(0, |to| to.0));
        let message = peer_request::Message::Admin(AdminRequest { step: Some(step) });
        let limit = deadline.saturating_duration_since(Instant::now());
        match self.call(&callee, message, limit).await {
            Ok(peer_response::Message::Admin(cluster::AdminResponse {
                refused: Some(refused),
                ..
            })) => Some(Err(replicated::failure(&refused))),
            Ok(peer_response::Message::Admin(answer)) => Some(Ok(NodeId(answer.leader))),
            _ => None,
        }
    }

    /// Runs the transfer on the leader. Returns the new leader, which may differ from `to`.
    pub(super) async fn transfer_as_leader(
        &self,
        to: Option<NodeId>,
        deadline: Instant,
    ) -> Result<NodeId, Failure> {
        let Ok(_one) = self.transfers.try_lock() else {
            let message = "a leadership transfer is already in progress: check again in a moment";
            return Err(Failure::new(ErrorReason::Overloaded, message));
        };
        let target = self.choose_successor(to)?;
        let guard = TransferGuard::begin(self);
        let last = loop {
            let Some(last) = self.wait_until_caught_up(target, deadline).await else {
                let message =
                    format!("member {target} is not catching up, so it cannot become the leader");
                return Err(Failure::new(ErrorReason::MemberUnreachable, message));
            };
            guard.set_muted(true);
            // Voters reject all candidates for `election_min` after a heartbeat.
            tokio::time::sleep(self.timing.election_min + self.timing.heartbeat).await;
            let metrics = self.metrics();
            if metrics.state != ServerState::Leader || metrics.last_log_index == Some(last.index) {
                break last;
            }
            // A membership change appended an entry meanwhile. Replicate it first, or the successor cannot win the
            // election.
            guard.set_muted(false);
        };
        let Some(callee) = self.callee(target, Lane::Control) else {
            return Err(takeover_failed_error(target));
        };
        let message =
            peer_request::Message::Elect(ElectRequest { last: Some(log_id_to_proto(&last)) });
        if let Err(error) = self.call(&callee, message, self.timing.election_max).await {
            tracing::warn!(%error, "could not notify the successor");
        }
        // Stay muted for no longer than an election may take.
        let until = deadline.min(Instant::now() + self.timing.election_max * 2);
        while self.metrics().state == ServerState::Leader && Instant::now() < until {
            self.wait_for_role_change(self.timing.heartbeat).await;
        }
        drop(guard);
        let until = Instant::now() + self.timing.request_timeout;
        loop {
            match self.leader() {
                Some(leader) if leader != self.node => return Ok(leader),
                Some(_) => return Err(takeover_failed_error(target)),
                None if Instant::now() >= until => return Err(self.no_leader_error()),
                None => self.wait_for_role_change(self.timing.heartbeat).await,
            }
        }
    }

    /// Returns `to` if it is a voter. Without `to`, picks the responsive voter with the longest
    /// log.
    fn choose_successor(&self, to: Option<NodeId>) -> Result<NodeId, Failure> {
        let metrics = self.metrics();
        let voters: Vec<u64> = metrics.membership_config.membership().voter_ids().collect();
        if let Some(to) = to {
            if !voters.contains(&to.0) {
                let message = format!("member {to} does not vote: only a voter can lead");
                return Err(Failure::new(ErrorReason::NotAVoter, message));
            }
            return Ok(to);
        }
        let fresh = self.contact.followers(self.quorum_timeout());
        let matched = metrics.replication.unwrap_or_default();
        let furthest = voters
            .into_iter()
            .filter(|id| *id != self.node.0)
            .max_by_key(|id| (fresh.contains(&NodeId(*id)), matched.get(id).copied().flatten()));
        furthest.map(NodeId).ok_or_else(|| {
            let message = "this member is the only voter: no other member can become the leader";
            Failure::new(ErrorReason::NotAVoter, message)
        })
    }

    /// Waits until `target` has the whole log, and returns the last log id.
    async fn wait_until_caught_up(
        &self,
        target: NodeId,
        deadline: Instant,
    ) -> Option<openraft::LogId<u64>> {
        let deadline = deadline.min(Instant::now() + self.timing.request_timeout);
        let mut data = self.raft.data_metrics();
        let reached = data.wait_for(|data| {
            let matched = data.replication.as_ref().and_then(|known| known.get(&target.0));
            matched.is_some_and(|matched| *matched == data.last_log)
        });
        let data = tokio::time::timeout_at(deadline, reached).await.ok()?.ok()?;
        data.last_log
    }

    /// The successor's side of a transfer: starts an election once the local log has reached
    /// `last`.
    pub(super) async fn elect_when_caught_up(&self, last: openraft::LogId<u64>) -> bool {
        let mut data = self.raft.data_metrics();
        let reached = data.wait_for(|data| data.last_log >= Some(last));
        let reached = tokio::time::timeout(Duration::from_millis(100), reached).await.is_ok();
        if reached {
            super::election::elect(self).await;
        }
        reached
    }
}

fn takeover_failed_error(target: NodeId) -> Failure {
    let message = format!("member {target} did not take over: see `sluice cluster status`");
    Failure::new(ErrorReason::MemberUnreachable, message)
}

fn other_winner_error(leader: NodeId) -> Failure {
    let message = format!("member {leader} was elected instead: try again");
    Failure::new(ErrorReason::MemberUnreachable, message)
}
