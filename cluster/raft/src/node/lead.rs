//! The leader's periodic work: heartbeats and the quorum check.
//!
//! A leader that has lost its quorum mutes itself, so that followers that still receive its
//! heartbeats but cannot reply may elect another.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bridge_model::replicated::NodeId;
use openraft::ServerState;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::shared::{Metrics, Shared, is_quorum};
use crate::transport::Lane;
use crate::types::convert::vote_to_proto;

/// With more learners than this, learners get only one heartbeat in [`LEARNER_STRIDE`]. They start
/// no elections, and their heartbeats would be most of the leader's work.
const FEW_LEARNERS: usize = 16;
const LEARNER_STRIDE: u64 = 5;
/// Slow fail-over timers lengthen the election timeout, so fewer heartbeats suffice: one in this many at most, which
/// still renews a follower's leader lease twice before it ends.
const MAX_STRIDE: u32 = 3;

/// Returns after how many intervals the next heartbeat is sent.
fn stride(interval: Duration, slack: Duration) -> u64 {
    (1..MAX_STRIDE).find(|stride| slack < interval * 8 * *stride).unwrap_or(MAX_STRIDE).into()
}

/// Sends heartbeats and checks the quorum until the node stops.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut silent_until: Option<Instant> = None;
    let mut heard_at = Instant::now();
    let (mut unflushed, mut flushed_at) = (None, Instant::now());
    let mut heartbeats = JoinSet::new();
    for iteration in 0_u64.. {
        tokio::time::sleep(shared.timing.heartbeat).await;
        let metrics = shared.metrics();
        if metrics.running_state.is_err() {
            return;
        }
        if shared.leader().is_some() {
            *shared.leader_known_at.lock() = Instant::now();
        }
        let is_transferring = shared.is_transferring.load(Ordering::Relaxed);
        if metrics.state != ServerState::Leader {
            *shared.leading_since.lock() = None;
            silent_until = None;
            heard_at = Instant::now();
            if !is_transferring {
                shared.links.muted.store(false, Ordering::Relaxed);
            }
            continue;
        }
        shared.leading_since.lock().get_or_insert_with(Instant::now);
        if is_transferring {
            heard_at = Instant::now();
            continue;
        }
        let mut followers = shared.contact.followers(shared.timing.election_max);
        followers.insert(shared.node);
        let sets = metrics.membership_config.membership().get_joint_config().clone();
        if is_quorum(&sets, &followers) {
            heard_at = Instant::now();
            // Only a commit in the leader's current term shows that the majority has its log.
            if metrics.last_applied.is_some_and(|id| id.leader_id == metrics.vote.leader_id) {
                shared.record_agreement(shared.applied());
            }
        }
        silent_until = match silent_until {
            Some(until) if Instant::now() < until => Some(until),
            // Resume heartbeats for one quorum timeout: the others may have no better candidate.
            Some(_) => {
                heard_at = Instant::now();
                None
            }
            None if heard_at.elapsed() > shared.quorum_timeout() => {
                tracing::warn!(node = %shared.node, "this leader cannot reach a majority and stops sending Raft heartbeats");
                Some(Instant::now() + shared.quorum_timeout())
            }
            None => None,
        };
        let first = shared.store.first_unflushed();
        if first.is_none() || first != unflushed {
            (unflushed, flushed_at) = (first, Instant::now());
        }
        // A leader whose disk hangs commits nothing, and must not keep the others from an election.
        let is_hung = flushed_at.elapsed() > shared.timing.election_max || shared.is_disk_hung();
        let is_silent = silent_until.is_some() || is_hung;
        shared.links.muted.store(is_silent, Ordering::Relaxed);
        if is_silent {
            continue;
        }
        let learners = metrics.membership_config.membership().learner_ids().count();
        let voter_stride = stride(shared.timing.heartbeat, shared.slack());
        let learner_stride = if learners > FEW_LEARNERS { LEARNER_STRIDE } else { voter_stride };
        if iteration.is_multiple_of(learner_stride) {
            if let Err(error) = shared.raft.trigger().heartbeat().await {
                tracing::debug!(%error, "no heartbeat");
            }
        } else if iteration.is_multiple_of(voter_stride) {
            send_voter_heartbeats(&shared, &metrics, &mut heartbeats);
        }
    }
}

/// Sends a heartbeat to the voters only. openraft's own heartbeat always goes to all members.
fn send_voter_heartbeats(shared: &Shared, metrics: &Metrics, heartbeats: &mut JoinSet<()>) {
    while heartbeats.try_join_next().is_some() {}
    let voters = metrics.membership_config.membership().voter_ids().map(NodeId);
    for callee in
        voters.filter(|id| *id != shared.node).filter_map(|id| shared.callee(id, Lane::Control))
    {
        let (links, vote) = (Arc::clone(&shared.links), vote_to_proto(&metrics.vote));
        heartbeats.spawn(async move { links.send_heartbeat(&callee, vote).await });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::Timing;

    #[test]
    fn slow_timers_thin_out_heartbeats_within_half_the_leader_lease() {
        let Timing { heartbeat, election_min, .. } = Timing::default();
        let at = |slack| stride(heartbeat, Duration::from_millis(slack));

        assert_eq!([0, 399, 400, 980, 2000].map(at), [1, 1, 2, 3, 3]);
        assert!(heartbeat * MAX_STRIDE <= election_min / 2);
    }
}
