//! Transfers Raft leadership away from a drained member, because an operator may stop its host at any moment.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{NodeId, Replicated};
use cluster_raft::node::Node;
use cluster_raft::store::Identity;
use failover::Timing;
use failover::coordinator::is_in_effect;
use tokio::time::Instant;

use crate::leases::HeartbeatThread;

/// Interval at which a drained member checks whether it is the leader.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Transfers leadership whenever this member is drained and forwards nothing. Runs for as long as the node does.
pub(super) async fn run(node: Node, me: Identity, heartbeat_thread: Option<HeartbeatThread>) {
    let mut states = node.follow();
    let mut quiet_since: Option<Instant> = None;
    loop {
        let state = Arc::clone(&states.borrow_and_update());
        let is_drained = state.drained.contains_key(&me.node);
        let leads = is_drained && node.leader() == Some(me.node);
        let is_quiet = leads && is_quiet(&state, me.node);
        quiet_since = is_quiet.then(|| quiet_since.unwrap_or_else(Instant::now));
        // Keep the leadership until the new assignment is in effect: the new DFs learn of their role from the leader,
        // and must not have to wait for an election.
        let is_done =
            || heartbeat_thread.as_ref().is_none_or(|one| is_in_effect(&state, &one.overview()));
        let timeout = Timing::of(state.topology.failover_timers()).grace;
        let may_go = |since: Instant| since.elapsed() >= timeout || is_done();
        let goes = quiet_since.is_some_and(may_go);
        if goes {
            // If no other member can take over, it is right to remain the leader.
            match node.transfer(None).await {
                Ok(leader) => tracing::info!(%leader, "this drained member is no longer leader"),
                Err(error) => tracing::debug!(%error, "this drained member remains the leader"),
            }
        }
        let wait = if is_quiet && !goes { Timing::REVIEW } else { CHECK_INTERVAL };
        let changed = states.changed();
        let is_over = if is_drained {
            tokio::time::timeout(wait, changed).await.is_ok_and(|changed| changed.is_err())
        } else {
            changed.await.is_err()
        };
        if is_over {
            return;
        }
    }
}

/// Whether the current assignment gives the member nothing to forward.
fn is_quiet(state: &Replicated, member: NodeId) -> bool {
    !state
        .assignments
        .as_deref()
        .is_some_and(|assignments| assignments.current().designates(member))
}
