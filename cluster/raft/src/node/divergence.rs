//! Refuses leaders whose log contradicts this member's, and decides whether this member has
//! diverged.
//!
//! Both sides of a split history refuse each other. The side with a majority elects its own leader,
//! so only the minority stays leaderless and reports the divergence. The exception is a disk from a
//! time when its member was the only voter: that member elects itself, and learns of the real
//! leader from the members that refuse it.

use std::collections::BTreeMap;

use bridge_model::replicated::NodeId;
use tokio::time::Instant;

use super::shared::Shared;
use crate::store::LeaderLog;

/// The leaders that this member has refused.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    /// The refused term of each leader, and an index at which its log differs. Remembered because
    /// the leader's other messages in that term may not reveal the difference.
    terms: BTreeMap<NodeId, (u64, u64)>,
    /// The first refusal since this member last agreed with a leader.
    unresolved: Option<Refusal>,
}

#[derive(Clone, Copy, Debug)]
struct Refusal {
    leader: NodeId,
    index: u64,
    at: Instant,
}

impl Shared {
    /// Checks a leader's message against the local log before openraft sees it.
    ///
    /// # Errors
    /// The reason for refusing the leader.
    pub(super) fn check_history(&self, log: &LeaderLog) -> Result<(), String> {
        let (leader, term) = (NodeId(log.vote.leader_id.node_id), log.vote.leader_id.term);
        let mut refusals = self.refusals.lock();
        let index = match refusals.terms.get(&leader) {
            Some(&(refused, index)) if refused == term => index,
            _ => {
                let Some(index) = self.store.find_contradiction(log) else { return Ok(()) };
                tracing::error!(%leader, term, index, "refusing a leader whose log contradicts this member's: a voter has gone back to an older disk");
                refusals.terms.insert(leader, (term, index));
                index
            }
        };
        refusals.unresolved.get_or_insert(Refusal { leader, index, at: Instant::now() });
        Err(format!("the logs have diverged at or before entry {index}"))
    }

    /// Records that a leader's log equals this member's up to `index`.
    pub(super) fn record_agreement(&self, index: u64) {
        if index >= self.applied() {
            self.refusals.lock().unresolved = None;
        }
    }

    /// Whether this member has refused a leader and has agreed with none since.
    pub(super) fn has_refused_leader(&self) -> bool {
        self.refusals.lock().unresolved.is_some()
    }

    pub(super) fn voter_count(&self) -> usize {
        self.metrics().membership_config.membership().voter_ids().count()
    }

    /// The cause and remedy of a divergence. Reported only after the members that share this log
    /// have had time to elect a leader and have failed to.
    pub(super) fn divergence(&self) -> Option<String> {
        if self.contact.check_rival(self.voter_count()) {
            return Some(
                "this member runs from an older disk on which it was the only voter, and the cluster has gone on \
                 without it. Remove it on another member, and join it again with an empty state folder: see \
                 \"A reverted disk\" in docs/ops/disks.md"
                    .to_owned(),
            );
        }
        let Refusal { leader, index, at } = self.refusals.lock().unresolved?;
        if at.elapsed() < self.quorum_timeout() * 2 {
            return None;
        }
        let state = self.state();
        let name = |id: NodeId| {
            state.members.get(id).map_or_else(|| id.to_string(), |member| member.name.to_string())
        };
        let (own, leader) = (name(self.node), name(leader));
        Some(format!(
            "the log of {own} contradicts that of the leader {leader} at entry {index}, because a voter has gone \
             back to an older disk: {own} may have the only copy of some changes. Save it there (sluice export), \
             run `sluice cluster remove {own}` on {leader}, and join {own} again with an empty state folder: see \
             \"A reverted disk\" in docs/ops/disks.md"
        ))
    }
}
