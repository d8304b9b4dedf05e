//! Linearizable reads, by Raft's read index.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::Replicated;
use proto::cluster::{ReadIndexRequest, peer_request, peer_response};
use proto::failure::Failure;
use tokio::time::Instant;

use super::shared::Shared;
use crate::transport::Lane;

impl Shared {
    pub(super) async fn read(&self) -> Result<Arc<Replicated>, Failure> {
        let deadline = Instant::now() + self.timing.request_timeout;
        let index = self.read_index(deadline).await?;
        if self.wait_until_applied(index, deadline).await {
            return Ok(self.state());
        }
        Err(self.unavailable_error().unwrap_or_else(|| self.no_leader_error()))
    }

    /// An index that covers every write acknowledged before the call.
    pub(super) async fn read_index(&self, deadline: Instant) -> Result<u64, Failure> {
        loop {
            if let Some(failure) = self.unavailable_error() {
                return Err(failure);
            }
            let index = match self.leader() {
                Some(leader) if leader == self.node => self.own_read_index(deadline).await,
                Some(leader) => match self.callee(leader, Lane::Control) {
                    Some(callee) => {
                        let message = peer_request::Message::ReadIndex(ReadIndexRequest {});
                        let limit = self.read_timeout(deadline);
                        match self.call(&callee, message, limit).await {
                            Ok(peer_response::Message::ReadIndex(answer)) => Some(answer.index),
                            _ => None,
                        }
                    }
                    None => None,
                },
                None => None,
            };
            if let Some(index) = index {
                return Ok(index);
            }
            if Instant::now() >= deadline {
                return Err(self.no_leader_error());
            }
            self.wait_for_role_change(self.timing.heartbeat).await;
        }
    }

    /// The read index on the leader, after a majority has confirmed its leadership.
    pub(super) async fn own_read_index(&self, deadline: Instant) -> Option<u64> {
        if !self.leads() {
            return None;
        }
        let confirmation =
            tokio::time::timeout(self.read_timeout(deadline), self.raft.get_read_log_id());
        match confirmation.await {
            Ok(Ok((read, _))) => Some(read.map_or(0, |id| id.index)),
            Ok(Err(error)) => {
                tracing::debug!(%error, "a reader waits");
                None
            }
            Err(_) => None,
        }
    }

    fn read_timeout(&self, deadline: Instant) -> Duration {
        deadline.saturating_duration_since(Instant::now()).min(self.timing.election_max * 2)
    }
}
