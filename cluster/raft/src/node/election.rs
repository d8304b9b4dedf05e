//! The election timer, with pre-vote.
//!
//! A voter starts an election after a random time without a leader, and only if a majority grants
//! its pre-vote. A member that returns from a partition therefore does not depose the leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::NodeId;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use openraft::ServerState;
use proto::cluster::{PreVoteRequest, peer_request, peer_response};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::Instant;

use super::shared::{Metrics, Shared, is_quorum};
use crate::transport::Lane;
use crate::types::convert::log_id_to_proto;

/// Maximum number of times that the election timeout is doubled.
const MAX_DOUBLINGS: u32 = 3;

/// Runs the election timer until the node stops.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut rng = StdRng::seed_from_u64(shared.seed ^ shared.node.0.rotate_left(32));
    let mut attempts = 0;
    let mut timeout = draw_timeout(&shared, &mut rng, attempts);
    let mut begin = shared.started;
    loop {
        let metrics = shared.metrics();
        if metrics.running_state.is_err() {
            return;
        }
        match eligibility(&shared, &metrics) {
            Eligibility::Ineligible => {
                shared.wait_for_role_change(shared.timing.election_min).await;
                begin = Instant::now();
                attempts = 0;
            }
            Eligibility::SoleVoter => {
                // A standalone host takes this path at every start, so the election is not logged.
                trigger_election(&shared).await;
                shared.wait_for_role_change(shared.timing.election_min).await;
            }
            Eligibility::AfterTimeout => {
                let last_contact = shared.contact.last_leader();
                let due = last_contact.map_or(begin, |at| at.max(begin)) + timeout;
                if Instant::now() < due {
                    tokio::time::sleep_until(due).await;
                    continue;
                }
                attempts = if last_contact.is_some_and(|at| at >= begin) { 0 } else { attempts };
                if run_pre_vote(&shared, &metrics).await && !has_heard_leader_since(&shared, due) {
                    elect(&shared).await;
                    attempts += 1;
                }
                begin = Instant::now();
                timeout = draw_timeout(&shared, &mut rng, attempts);
            }
        }
    }
}

/// Whether this member may start an election.
enum Eligibility {
    /// The member is the leader, is not a voter, or could not store its vote.
    Ineligible,
    /// The member is the only voter and needs no pre-vote.
    SoleVoter,
    /// The member may start an election after the election timeout.
    AfterTimeout,
}

fn eligibility(shared: &Shared, metrics: &Metrics) -> Eligibility {
    let membership = metrics.membership_config.membership();
    let voters: BTreeSet<u64> = membership.voter_ids().collect();
    if metrics.state == ServerState::Leader
        || !voters.contains(&shared.node.0)
        || shared.is_disk_hung()
    {
        return Eligibility::Ineligible;
    }
    let state = shared.state();
    if state.members.expelled().any(|id| id == shared.node) {
        return Eligibility::Ineligible;
    }
    if voters.len() == 1 { Eligibility::SoleVoter } else { Eligibility::AfterTimeout }
}

/// Draws the next election timeout, doubled for each failed election. Elections take longer on
/// overloaded hosts, and the next candidate must not interrupt one that is in progress.
fn draw_timeout(shared: &Shared, rng: &mut StdRng, attempts: u32) -> Duration {
    let (min, max) = (shared.timing.election_min, shared.timing.election_max);
    rng.random_range(min..=max.max(min)) * (1 << attempts.min(MAX_DOUBLINGS)) + shared.slack()
}

fn has_heard_leader_since(shared: &Shared, moment: Instant) -> bool {
    shared.contact.last_leader().is_some_and(|at| at >= moment)
}

/// Starts an election without a pre-vote.
pub(super) async fn elect(shared: &Shared) {
    tracing::info!(node = %shared.node, "standing for election");
    trigger_election(shared).await;
}

async fn trigger_election(shared: &Shared) {
    if let Err(error) = shared.raft.trigger().elect().await {
        tracing::warn!(%error, "cannot stand for election");
    }
}

/// Sends a pre-vote request to every other voter, and returns whether a quorum grants it.
async fn run_pre_vote(shared: &Shared, metrics: &Metrics) -> bool {
    let membership = metrics.membership_config.membership();
    let sets = membership.get_joint_config();
    let last = shared.raft.data_metrics().borrow().last_log;
    let request = PreVoteRequest {
        term: metrics.current_term.saturating_add(1),
        last: last.as_ref().map(log_id_to_proto),
    };
    let mut granted = BTreeSet::from([shared.node]);
    let others = membership.voter_ids().map(NodeId).filter(|id| *id != shared.node);
    let mut answers: FuturesUnordered<_> = others
        .filter_map(|id| shared.callee(id, Lane::Control))
        .map(|callee| async move {
            let message = peer_request::Message::PreVote(request);
            let answer = shared.call(&callee, message, shared.timing.election_min).await;
            let granted =
                matches!(answer, Ok(peer_response::Message::PreVote(answer)) if answer.granted);
            (callee.node, granted)
        })
        .collect();
    while !is_quorum(sets, &granted) {
        match answers.next().await {
            Some((id, true)) => {
                granted.insert(id);
            }
            Some((_, false)) => {}
            None => return false,
        }
    }
    true
}
