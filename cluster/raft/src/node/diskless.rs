//! Follows the committed log in memory while a member's disk is full or hung.
//!
//! Such a member must still learn each new assignment, or it would lose its lease and stop arbitrating. It fetches
//! entries that others have applied. It acknowledges nothing, so Raft's guarantees do not depend on it.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{Action, Answer, Author, Command, NodeId, WallTime};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use openraft::EntryPayload;
use proto::cluster::{self, FetchRequest, FetchResponse, peer_request, peer_response};
use proto::replicated;
use tokio::time::Instant;

use super::shared::Shared;
use crate::adapter::state_machine::StateAt;
use crate::store::{Identity, StoreError};
use crate::transport::{Callee, Lane, Transport};
use crate::types::entry::{entry_from_proto, entry_to_proto};
use crate::types::{Payload, codec};

/// Long-poll time: how long a member delays its reply to a fetch request while it has no new entries.
const FETCH_HOLD: Duration = Duration::from_secs(1);
/// Timeout of a call. The response may carry the whole state.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay before polling a member again that had nothing new.
const POLL_DELAY: Duration = Duration::from_millis(50);

/// Access to the log without a store or a running node.
#[derive(Debug)]
pub struct Diskless {
    pub identity: Identity,
    pub transport: Arc<dyn Transport>,
}

impl Diskless {
    /// Waits for a committed state newer than `known`. Returns `None` if there is no other gateway
    /// or witness.
    pub async fn next(&self, known: &StateAt) -> Option<StateAt> {
        // Poll all peers at once, because any one of them may have failed.
        let polls = self.peers(known).map(|peer| async move {
            loop {
                let request = peer_request::Message::Fetch(FetchRequest { after: known.index });
                if let Some(peer_response::Message::Fetch(answer)) = self.call(&peer, request).await
                    && let Some(next) = apply_fetched(known, answer)
                {
                    return next;
                }
                tokio::time::sleep(POLL_DELAY).await;
            }
        });
        polls.collect::<FuturesUnordered<_>>().next().await
    }

    /// Commits [`Action::Begin`] through whichever member leads, and returns its index.
    pub async fn begin(&self, known: &StateAt, author: Author) -> Option<u64> {
        let action = Action::Begin(self.identity.node);
        let command = Command { at: WallTime(0), author, request: None, action };
        for peer in self.peers(known) {
            let request = cluster::ProposeRequest { command: Some((&command).into()) };
            let response = self.call(&peer, peer_request::Message::Propose(request)).await;
            if let Some(peer_response::Message::Propose(response)) = response
                && let Some(answer) = response.answer
                && let Ok(Ok((index, answer))) = replicated::answer("answer", &answer)
                && !matches!(answer, Answer::Refused(_))
            {
                return Some(index);
            }
        }
        None
    }

    /// The other gateways and witnesses.
    fn peers(&self, known: &StateAt) -> std::vec::IntoIter<Callee> {
        let members = known.state.members.iter();
        let peers = members.filter(|one| one.role.may_vote() && one.id != self.identity.node);
        let callees = peers.map(|one| Callee {
            node: one.id,
            address: one.address.clone(),
            lane: Lane::Bulk,
        });
        callees.collect::<Vec<_>>().into_iter()
    }

    async fn call(
        &self,
        peer: &Callee,
        message: peer_request::Message,
    ) -> Option<peer_response::Message> {
        let Identity { cluster, node: NodeId(from) } = self.identity;
        let request = cluster::PeerRequest {
            cluster_id: cluster.0.to_vec().into(),
            from,
            to: peer.node.0,
            message: Some(message),
        };
        self.transport.call(peer, request, CALL_TIMEOUT).await.ok()?.message
    }
}

/// Applies a fetch response to `known`. Returns `None` if it is malformed or has nothing new.
fn apply_fetched(known: &StateAt, answer: FetchResponse) -> Option<StateAt> {
    if answer.state_index > known.index {
        let state = codec::decode_state(answer.state).ok()?;
        return Some(StateAt { index: answer.state_index, state: Arc::new(state) });
    }
    let mut next = known.clone();
    for entry in answer.entries {
        next.index = next.index.checked_add(1).filter(|due| *due == entry.index)?;
        if let EntryPayload::Normal(Payload(command)) = entry_from_proto(entry).ok()?.payload {
            codec::apply(Arc::make_mut(&mut next.state), next.index, &command);
        }
    }
    (next.index > known.index).then_some(next)
}

impl Shared {
    /// Serves the fetch requests of [`Diskless::next`].
    pub(super) async fn fetch(&self, after: u64) -> Result<FetchResponse, StoreError> {
        let first = after.saturating_add(1);
        // After refusing a leader, this member's log may have diverged from the cluster's, so it serves no entries.
        if !self.wait_until_applied(first, Instant::now() + FETCH_HOLD).await
            || self.has_refused_leader()
        {
            return Ok(FetchResponse::default());
        }
        let entries = self.store.entry_batch(first, self.applied() + 1)?;
        if entries.first().is_some_and(|entry| entry.log_id.index == first) {
            let entries = entries.iter().map(entry_to_proto).collect();
            return Ok(FetchResponse { entries, ..FetchResponse::default() });
        }
        let permit = Arc::clone(&self.encoding).lock_owned().await;
        let applied = self.applied_state.borrow().clone();
        let encode = move || {
            let _permit = permit;
            let state = replicated::encode_state(&applied.state).into();
            FetchResponse { entries: Vec::new(), state, state_index: applied.index }
        };
        self.store.run_blocking(encode).await
    }
}
