//! Log matching: two logs with the same log id have the same entry there and the same entries
//! before it. No member ever applies a different entry at an index than another member did.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use cluster_raft::types::convert::Entry;
use cluster_raft::types::entry::entry_to_proto;
use prost::Message as _;

/// Term and member of the leader that created an entry.
type Leader = (u64, u64);

#[derive(Debug, Default)]
pub(crate) struct Logs {
    /// Each entry's digest and the leader of the preceding entry, keyed by the entry's index and leader.
    entries: BTreeMap<(u64, Leader), (u64, Option<Leader>)>,
    /// The leader of the entry that was applied at each index.
    applied: BTreeMap<u64, Leader>,
}

fn leader(entry: &Entry) -> Leader {
    (entry.log_id.leader_id.term, entry.log_id.leader_id.node_id)
}

fn digest(entry: &Entry) -> u64 {
    let mut hasher = DefaultHasher::new();
    entry_to_proto(entry).encode_to_vec().hash(&mut hasher);
    hasher.finish()
}

impl Logs {
    /// Checks a member's log, which it has applied up to `applied`.
    pub(crate) fn observe(
        &mut self,
        member: u64,
        log: &[Entry],
        applied: u64,
    ) -> Result<(), String> {
        let mut before: Option<&Entry> = None;
        for entry in log {
            let key = (entry.log_id.index, leader(entry));
            if before.is_some_and(|before| before.log_id.index + 1 != key.0) {
                return Err(format!("{member} has a hole before {}", key.0));
            }
            let digest = digest(entry);
            let (known, known_before) =
                self.entries.entry(key).or_insert((digest, before.map(leader)));
            if *known != digest {
                return Err(format!("{member} has another entry at {key:?}"));
            }
            // The predecessor of the first entry is unknown, because it has been purged.
            if let (Some(known), Some(before)) = (&known_before, before.map(leader))
                && *known != before
            {
                return Err(format!("{member}: {before:?} is before {key:?}, not {known:?}"));
            }
            if known_before.is_none() {
                *known_before = before.map(leader);
            }
            if key.0 <= applied {
                let known = self.applied.entry(key.0).or_insert(key.1);
                if *known != key.1 {
                    return Err(format!("{member} has applied {key:?}, another one {known:?}"));
                }
            }
            before = Some(entry);
        }
        Ok(())
    }
}
