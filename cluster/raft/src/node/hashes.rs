//! Collects a hash of each member's state, to check that all are equal.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::NodeId;
use futures_util::future::join_all;
use proto::cluster::{HashRequest, HashResponse, peer_request, peer_response};
use proto::failure::Failure;
use proto::replicated::write_common_state;
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;

use super::Hashes;
use super::shared::Shared;
use crate::transport::Lane;

/// Maximum number of attempts to catch all members at the same index while the state changes.
const ATTEMPTS: usize = 5;

impl Shared {
    pub(super) async fn hashes(&self) -> Result<(u64, Hashes), Failure> {
        let deadline = Instant::now() + self.timing.request_timeout;
        let mut attempt = 1;
        loop {
            let index = self.read_index(deadline).await?;
            let answers = self.collect_hashes(index).await;
            let newest = answers.values().flatten().map(|(index, _)| *index).max().unwrap_or(index);
            let agree = answers.values().flatten().all(|(index, _)| *index == newest);
            if agree || attempt == ATTEMPTS || Instant::now() >= deadline {
                let hashes = answers.into_iter().map(|(id, answer)| {
                    let answer = answer.and_then(|(index, hash)| {
                        if index == newest {
                            Ok(hash)
                        } else {
                            Err(format!("it is at index {index}"))
                        }
                    });
                    (id, answer)
                });
                return Ok((newest, hashes.collect()));
            }
            attempt += 1;
            tokio::time::sleep(self.timing.heartbeat).await;
        }
    }

    async fn collect_hashes(
        &self,
        index: u64,
    ) -> BTreeMap<NodeId, Result<(u64, [u8; 32]), String>> {
        let state = self.state();
        let limit = self.timing.request_timeout / 2;
        let requests = state.members.iter().map(|member| member.id).map(|id| async move {
            if id == self.node {
                return (id, self.own_hash(index, limit).await);
            }
            let Some(callee) = self.callee(id, Lane::Bulk) else {
                return (id, Err("its address is not known".to_owned()));
            };
            let message = peer_request::Message::Hash(HashRequest { index });
            let answer = match self.call(&callee, message, limit).await {
                Ok(peer_response::Message::Hash(HashResponse { index, sha256 })) => {
                    let hash = <[u8; 32]>::try_from(&*sha256)
                        .map_err(|_| "its answer is not a SHA-256 digest".to_owned());
                    hash.map(|hash| (index, hash))
                }
                Ok(_) => Err("its answer is of an unexpected kind".to_owned()),
                Err(error) => Err(error.to_string()),
            };
            (id, answer)
        });
        join_all(requests).await.into_iter().collect()
    }

    /// The hash of the local state at `index` or later.
    pub(super) async fn own_hash(
        &self,
        index: u64,
        limit: Duration,
    ) -> Result<(u64, [u8; 32]), String> {
        if !self.wait_until_applied(index, Instant::now() + limit).await {
            return Err(format!("it has not reached index {index} yet"));
        }
        // Encoding the state is slow, so run one at a time, off the async threads.
        let busy = || "it is busy with other hash requests".to_owned();
        let permit = tokio::time::timeout(limit, Arc::clone(&self.encoding).lock_owned()).await;
        let permit = permit.map_err(|_| busy())?;
        let applied = self.applied_state.borrow().clone();
        let hashed = self.store.run_blocking(move || {
            let _permit = permit;
            let mut hash = Sha256::new();
            write_common_state(&applied.state, |piece| hash.update(piece));
            (applied.index, hash.finalize().into())
        });
        hashed.await.map_err(|why| why.to_string())
    }
}
