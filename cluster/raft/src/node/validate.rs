//! Validates consensus messages before openraft sees them. openraft trusts its input, and a faulty
//! or hostile member must not be able to stop another.

use openraft::raft::{AppendEntriesRequest, InstallSnapshotRequest, VoteRequest};
use openraft::{SnapshotMeta, StoredMembership};
use proto::cluster;

use crate::types::TypeConfig;
use crate::types::convert::{
    LogId, Malformed, Vote, log_id_from_proto, membership_from_proto, vote_from_proto,
};
use crate::types::entry::{entry_from_proto, log_id_of_entry};

/// Maximum distance of a received term ahead of the local one. Larger jumps could exhaust the term
/// counter.
const MAX_TERM_JUMP: u64 = 1_000_000;

/// Maximum size of a snapshot.
const SNAPSHOT_BYTES: u64 = 1 << 30;

fn invalid(what: &'static str, why: impl Into<String>) -> Malformed {
    Malformed::Invalid { what, why: why.into() }
}

fn check_vote(
    vote: Option<cluster::Vote>,
    from: u64,
    is_leader: bool,
    term: u64,
) -> Result<Vote, Malformed> {
    let vote = vote.ok_or(Malformed::Missing("vote"))?;
    if vote.node != from {
        return Err(invalid(
            "vote",
            format!("it belongs to member {}, not to the sender", vote.node),
        ));
    }
    if vote.committed != is_leader {
        return Err(invalid("vote", "a leader is elected, a candidate is not"));
    }
    if vote.term > term.saturating_add(MAX_TERM_JUMP) {
        return Err(invalid("vote", format!("term {} is too far from {term}", vote.term)));
    }
    Ok(vote_from_proto(vote))
}

/// Validates a log id from a sender whose vote is `vote`.
fn check_log_id(id: cluster::LogId, vote: &Vote) -> Result<LogId, Malformed> {
    if id.term > vote.leader_id.term {
        return Err(invalid("log id", "its term is later than that of the sender"));
    }
    if id.index >= u64::MAX - u64::from(u32::MAX) {
        return Err(invalid("log id", "there is no such index"));
    }
    Ok(log_id_from_proto(id))
}

fn check_optional_log_id(
    id: Option<cluster::LogId>,
    vote: &Vote,
) -> Result<Option<LogId>, Malformed> {
    id.map(|id| check_log_id(id, vote)).transpose()
}

/// Validates an append request. `term` is the local term, and `applied` the last applied index.
///
/// Entries that are already applied are dropped without decoding. A new leader sends half its log
/// to probe each follower, and a busy host would take so long to decode it that every new leader
/// timed out in turn.
pub fn append(
    request: cluster::AppendRequest,
    from: u64,
    term: u64,
    applied: Option<u64>,
) -> Result<AppendEntriesRequest<TypeConfig>, Malformed> {
    let vote = check_vote(request.vote, from, true, term)?;
    let mut prev_log_id = check_optional_log_id(request.previous, &vote)?;
    let mut last = prev_log_id;
    let mut entries = Vec::with_capacity(request.entries.len());
    for entry in request.entries {
        let id = log_id_of_entry(&entry);
        if id.leader_id.term > vote.leader_id.term
            || last.is_some_and(|last| id.leader_id < last.leader_id)
            || id.index != last.map_or(0, |last| last.index + 1)
        {
            return Err(invalid("entries", format!("entry {} does not follow", id.index)));
        }
        last = Some(id);
        if applied.is_some_and(|applied| id.index <= applied) {
            prev_log_id = last;
        } else {
            entries.push(entry_from_proto(entry)?);
        }
    }
    let leader_commit = check_optional_log_id(request.committed, &vote)?;
    Ok(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit })
}

/// Validates a vote request.
pub fn candidate(
    request: cluster::VoteRequest,
    from: u64,
    term: u64,
) -> Result<VoteRequest<u64>, Malformed> {
    let vote = check_vote(request.vote, from, false, term)?;
    let last_log_id = check_optional_log_id(request.last, &vote)?;
    Ok(VoteRequest { vote, last_log_id })
}

/// Validates a snapshot chunk.
pub fn snapshot(
    request: cluster::SnapshotRequest,
    from: u64,
    term: u64,
) -> Result<InstallSnapshotRequest<TypeConfig>, Malformed> {
    let vote = check_vote(request.vote, from, true, term)?;
    let last_log_id = check_optional_log_id(request.last, &vote)?;
    let membership = membership_from_proto(request.membership.unwrap_or_default())?;
    let at = check_optional_log_id(request.membership_at, &vote)?;
    if at > last_log_id {
        return Err(invalid("membership", "it is newer than the snapshot"));
    }
    let end = request.offset.saturating_add(u64::try_from(request.data.len()).unwrap_or(u64::MAX));
    if end > SNAPSHOT_BYTES {
        return Err(invalid("snapshot", format!("it has more than {SNAPSHOT_BYTES} bytes")));
    }
    let meta = SnapshotMeta {
        last_log_id,
        last_membership: StoredMembership::new(at, membership),
        snapshot_id: request.id,
    };
    let (offset, data, done) = (request.offset, request.data.to_vec(), request.done);
    Ok(InstallSnapshotRequest { vote, meta, offset, data, done })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn applied_entries_are_checked_for_order_but_not_decoded() {
        let unreadable = |index| cluster::Entry { term: 2, leader: 7, index, payload: None };
        let blank = cluster::entry::Payload::Blank(cluster::Blank {});
        let new = cluster::Entry { payload: Some(blank), ..unreadable(5) };
        let request = |entries| cluster::AppendRequest {
            vote: Some(cluster::Vote { term: 3, node: 7, committed: true }),
            previous: Some(cluster::LogId { term: 2, leader: 7, index: 2 }),
            entries,
            ..Default::default()
        };
        let both = request(vec![unreadable(3), unreadable(4), new.clone()]);
        let taken = append(both.clone(), 7, 3, Some(4)).unwrap();
        let indices: Vec<u64> = taken.entries.iter().map(|entry| entry.log_id.index).collect();
        assert_eq!((taken.prev_log_id.map(|id| id.index), indices), (Some(4), vec![5]));
        assert!(append(both, 7, 3, Some(3)).is_err());
        assert!(append(request(vec![unreadable(3), new]), 7, 3, Some(4)).is_err());
    }
}
