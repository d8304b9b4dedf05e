//! Builds a [`NodeStatus`].

use std::collections::BTreeSet;

use bridge_model::replicated::NodeId;
use tokio::time::Instant;

use super::NodeStatus;
use super::shared::Shared;
use crate::types::convert::Membership;

/// The voters before a change that is under way. Until it has ended, a majority of them is still needed.
fn settled_voters(membership: &Membership) -> BTreeSet<NodeId> {
    membership.get_joint_config().first().into_iter().flatten().copied().map(NodeId).collect()
}

impl Shared {
    pub(super) fn status(&self) -> NodeStatus {
        let metrics = self.metrics();
        let leader = self.leader();
        let membership = metrics.membership_config.membership();
        let matched = metrics.replication.as_ref().map(|replication| {
            let known = replication.iter();
            known.map(|(&id, at)| (NodeId(id), at.map_or(0, |at| at.index))).collect()
        });
        let stopped =
            if self.is_stopping() { Some("it was stopped".to_owned()) } else { self.fatal_error() };
        NodeStatus {
            node: self.node,
            term: metrics.current_term,
            leader,
            voters: settled_voters(membership),
            last_index: metrics.last_log_index.unwrap_or(0),
            applied_index: metrics.last_applied.map_or(0, |id| id.index),
            first_index: metrics.purged.map_or(0, |id| id.index + 1),
            matched: matched.unwrap_or_default(),
            last_heard: self.contact.ages(),
            leaderless: leader.is_none().then(|| self.leader_known_at.lock().elapsed()),
            confirm_time_left: self.confirm_deadline.lock().map(|(_, end)| end - Instant::now()),
            stopped,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_voters_count_only_after_the_joint_configuration() {
        let joint = Membership::new(vec![[1].into(), [1, 2, 3].into()], None);
        assert_eq!(settled_voters(&joint), [NodeId(1)].into());
    }
}
