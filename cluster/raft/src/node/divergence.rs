//! Refuses leaders whose log contradicts this member's, and decides whether this member has
//! diverged.
//!
//! Both sides of a split history refuse each other. The side with a majority elects its own leader,
//! so only the minority stays leaderless and reports the divergence. The exception is a disk from a
//! time when its member was the only voter: that member elects itself, and learns of the real
//! leader from the members that refuse it.

use std::collections::BTreeMap;

use bridge_model::replicated::{History, NodeId};
use prost::Message as _;
use tokio::time::Instant;

use super::shared::Shared;
use crate::store::LeaderLog;

/// The leaders that this member has refused.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    /// For each refused leader: its term, and an index at which its log differs. Stored because the leader's other
    /// messages in that term may not reveal the difference.
    terms: BTreeMap<NodeId, (u64, u64)>,
    /// The first refusal since this member's log last matched a leader's log.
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
        self.check_leader(log, || self.store.find_contradiction(log))
    }

    /// Checks that a leader's complete snapshot contains this member's changes of the site.
    ///
    /// Log ids cannot show this: a snapshot that ends at a later index and in a later term looks
    /// like a continuation of any log.
    ///
    /// # Errors
    /// The reason for refusing the leader.
    pub(super) async fn check_snapshot(
        &self,
        log: &LeaderLog,
        data: Vec<u8>,
    ) -> Result<(), String> {
        let (state, last_index) = (self.state(), log.committed.map_or(0, |id| id.index));
        let find = move || find_missing_change(&state.history, &data, last_index);
        let missing = self.store.run_blocking(find).await.map_err(|why| why.to_string())?;
        self.check_leader(log, || missing)
    }

    /// Refuses a leader that was already refused in this term, or for which `find_contradiction`
    /// returns an index.
    fn check_leader(
        &self,
        log: &LeaderLog,
        find_contradiction: impl FnOnce() -> Option<u64>,
    ) -> Result<(), String> {
        let (leader, term) = (NodeId(log.vote.leader_id.node_id), log.vote.leader_id.term);
        let mut refusals = self.refusals.lock();
        let index = match refusals.terms.get(&leader) {
            Some(&(refused, index)) if refused == term => index,
            _ => {
                let Some(index) = find_contradiction() else { return Ok(()) };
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

    /// Whether this member has refused a leader, and its log has not matched any leader's log since.
    pub(super) fn has_refused_leader(&self) -> bool {
        self.refusals.lock().unresolved.is_some()
    }

    pub(super) fn voter_count(&self) -> usize {
        self.metrics().membership_config.membership().voter_ids().count()
    }

    /// The cause and remedy of a divergence. Reported only after the members that share this log
    /// have had time to elect a leader and have failed to.
    pub(super) fn divergence(&self) -> Option<String> {
        if self.contact.check_rival(|| self.voter_count()) {
            return Some(
                "this member runs from an older disk on which it was the only voter, and the cluster has gone on \
                 without it. Remove it on another member, reset it (--reset-cluster) and join it again: see \
                 \"A reverted disk\" in docs/operate/recovery.md"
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
             run `sluice cluster remove {own}` on {leader}, reset {own} (--reset-cluster) and join it again: see \
             \"A reverted disk\" in docs/operate/recovery.md"
        ))
    }
}

/// The fields of `sluice.cluster.v1.State` that [`find_missing_change`] needs. Decoding skips all others.
#[derive(prost::Message)]
struct Outline {
    #[prost(message, repeated, tag = "7")]
    history: Vec<RecordOutline>,
    #[prost(uint64, tag = "8")]
    forgotten: u64,
}

#[derive(prost::Message)]
struct RecordOutline {
    #[prost(uint64, tag = "1")]
    revision: u64,
    #[prost(uint64, tag = "2")]
    at_ms: u64,
}

/// The index of the newest local site change up to `last_index`, if the snapshot's history covers that index but lacks
/// the change. Changes are compared by revision and time, which are the same in all releases.
fn find_missing_change(own: &History, snapshot: &[u8], last_index: u64) -> Option<u64> {
    let newest = own.records().rfind(|record| record.revision.0 <= last_index)?;
    // An undecodable snapshot is ignored here: the state machine reports that error.
    let state = Outline::decode(snapshot).ok()?;
    let (revision, at_ms) = (newest.revision.0, newest.at.0);
    let is_present =
        state.history.iter().any(|record| record.revision == revision && record.at_ms == at_ms);
    (revision > state.forgotten && !is_present).then_some(revision)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bridge_model::replicated::{Author, Cause, Record, WallTime};
    use bridge_model::types::Revision;
    use proto::cluster;

    use super::*;

    #[test]
    fn change_is_missing_only_if_snapshot_history_covers_it() {
        let record = |&(revision, at): &(u64, u64)| Record {
            revision: Revision(revision),
            at: WallTime(at),
            author: Author::default(),
            request: None,
            cause: Cause::Change,
            objects: Vec::new().into(),
        };
        let own = History::new([(5, 50), (7, 70)].iter().map(record).map(Arc::new), Revision(0));
        let check = |records: &[(u64, u64)], forgotten, last_index| {
            let history = records.iter().map(|key| (&record(key)).into()).collect();
            let state = cluster::State { history, forgotten, ..cluster::State::default() };
            find_missing_change(&own, &state.encode_to_vec(), last_index)
        };
        assert_eq!(check(&[(5, 50), (7, 70), (9, 90)], 0, 9), None);
        assert_eq!(check(&[(5, 50), (7, 71), (9, 90)], 0, 9), Some(7));
        assert_eq!(check(&[(5, 50)], 0, 7), Some(7));
        assert_eq!(check(&[(5, 50)], 0, 6), None);
        assert_eq!(check(&[(9, 90)], 6, 9), Some(7));
        assert_eq!(check(&[(9, 90)], 7, 9), None);
    }
}
