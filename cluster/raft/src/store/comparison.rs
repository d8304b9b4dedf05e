//! Compares the log ids in a leader's message with the stored log.
//!
//! Raft guarantees that a leader has every committed entry, and that an id names one entry. Both fail once a voter
//! has gone back to an older disk. openraft relies on them: it would panic, or splice the two histories.

use openraft::EntryPayload;
use proto::cluster::{self, entry};

use super::Store;
use super::disk::Contents;
use crate::types::Payload;
use crate::types::convert::{LogId, Vote, log_id_from_proto, vote_from_proto};
use crate::types::entry::log_id_of_entry;

/// The part of the sender's log that one message reveals.
#[derive(Debug)]
pub(crate) struct LeaderLog {
    pub(crate) vote: Vote,
    pub(crate) committed: Option<LogId>,
    /// Entries in ascending order, each with the time of its command if that is known. The time serves as a
    /// fingerprint: unlike a checksum of the encoding, it is the same in every release.
    entries: Vec<(LogId, Option<u64>)>,
}

impl LeaderLog {
    pub(crate) fn of_append(request: &cluster::AppendRequest) -> Self {
        let previous = request.previous.map(|id| (log_id_from_proto(id), request.previous_at_ms));
        let entries = request.entries.iter().map(|entry| match &entry.payload {
            Some(entry::Payload::Command(command)) => (log_id_of_entry(entry), Some(command.at_ms)),
            _ => (log_id_of_entry(entry), None),
        });
        Self {
            vote: vote_from_proto(request.vote.unwrap_or_default()),
            committed: request.committed.map(log_id_from_proto),
            entries: previous.into_iter().chain(entries).collect(),
        }
    }

    pub(crate) const fn of_snapshot(vote: Vote, last: Option<LogId>) -> Self {
        Self { vote, committed: last, entries: Vec::new() }
    }

    /// The id of the message's last entry, or the previous log id if the message has no entries.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.entries.last().map(|(id, _)| *id)
    }
}

impl Store {
    /// An index at which the leader's log differs from the local one in a way that Raft rules out.
    pub(crate) fn find_contradiction(&self, leader: &LeaderLog) -> Option<u64> {
        let own = self.inner.memory.lock();
        // A deposed leader may have uncommitted entries where its successor has committed others.
        let is_current = own.vote.is_none_or(|vote| leader.vote.leader_id >= vote.leader_id);
        let differs = |(id, time): &&(LogId, Option<u64>)| {
            is_current && own.excludes(*id)
                || time.is_some() && own.has_conflicting_entry(*id, *time)
        };
        let entry = leader.entries.iter().find(differs).map(|(id, _)| *id);
        entry.or(leader.committed.filter(|id| own.excludes(*id))).map(|id| id.index)
    }

    /// The time of the command with this id, if the log has it.
    pub(crate) fn command_time(&self, id: LogId) -> Option<u64> {
        self.inner.memory.lock().command_time(id)
    }
}

impl Contents {
    /// Whether `id` cannot be in the same log as the locally committed entries.
    fn excludes(&self, id: LogId) -> bool {
        let stored = self.entries.get(&id.index).map(|kept| kept.entry.log_id);
        let stored = stored.filter(|_| self.committed.is_some_and(|last| id.index <= last.index));
        let snapshot = self.snapshot.as_ref().and_then(|snapshot| snapshot.last);
        // Leader ids never decrease along a log.
        [stored, self.committed, self.purged, snapshot].into_iter().flatten().any(|own| {
            id.index <= own.index && id.leader_id > own.leader_id
                || id.index >= own.index && id.leader_id < own.leader_id
        })
    }

    /// Whether a local entry has the same id but different content.
    fn has_conflicting_entry(&self, id: LogId, time: Option<u64>) -> bool {
        self.entries.get(&id.index).is_some_and(|kept| kept.entry.log_id == id)
            && self.command_time(id) != time
    }

    fn command_time(&self, id: LogId) -> Option<u64> {
        let entry = &self.entries.get(&id.index)?.entry;
        match &entry.payload {
            EntryPayload::Normal(Payload(command)) if entry.log_id == id => Some(command.at.0),
            _ => None,
        }
    }
}
