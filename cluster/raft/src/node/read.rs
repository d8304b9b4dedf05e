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
        let deadline = Instant::now() + self.timing.patience;
        let index = self.read_index(deadline).await?;
        if self.applied_at(index, deadline).await {
            return Ok(self.state());
        }
        Err(self.unusable().unwrap_or_else(|| self.no_leader()))
    }

    /// An index that covers every write acknowledged before the call.
    pub(super) async fn read_index(&self, deadline: Instant) -> Result<u64, Failure> {
        loop {
            if let Some(failure) = self.unusable() {
                return Err(failure);
            }
            let index = match self.leader() {
                Some(leader) if leader == self.node => self.own_read_index(deadline).await,
                Some(leader) => match self.callee(leader, Lane::Control) {
                    Some(callee) => {
                        let message = peer_request::Message::ReadIndex(ReadIndexRequest {});
                        let limit = self.read_limit(deadline);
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
                return Err(self.no_leader());
            }
            self.settle(self.timing.heartbeat).await;
        }
    }

    /// The read index on the leader, after a majority has confirmed its leadership.
    pub(super) async fn own_read_index(&self, deadline: Instant) -> Option<u64> {
        if !self.leads() {
            return None;
        }
        let asked = tokio::time::timeout(self.read_limit(deadline), self.raft.get_read_log_id());
        match asked.await {
            Ok(Ok((read, _))) => Some(read.map_or(0, |id| id.index)),
            Ok(Err(error)) => {
                tracing::debug!(%error, "a reader waits");
                None
            }
            Err(_) => None,
        }
    }

    fn read_limit(&self, deadline: Instant) -> Duration {
        deadline.saturating_duration_since(Instant::now()).min(self.timing.election_max * 2)
    }
}
