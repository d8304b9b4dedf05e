//! A watch delivers every change once and in order, even when it resumes on another member.

use std::collections::BTreeMap;
use std::sync::Arc;

use bridge_model::replicated::Record;

#[derive(Debug, Default)]
pub(crate) struct Watches {
    seen: BTreeMap<u64, Vec<Arc<Record>>>,
}

impl Watches {
    pub(crate) fn observe(&mut self, watcher: u64, record: &Arc<Record>) {
        self.seen.entry(watcher).or_default().push(Arc::clone(record));
    }

    /// Whether every watch has reached `revision`.
    pub(crate) fn reached(&self, revision: u64) -> bool {
        let reached = |seen: &Vec<Arc<Record>>| {
            seen.last().is_some_and(|record| record.revision.0 >= revision)
        };
        !self.seen.is_empty() && self.seen.values().all(reached)
    }

    /// Compares the records that each watch delivered with the cluster's final history.
    pub(crate) fn check(&self, records: &[Arc<Record>]) -> Result<(), String> {
        for (watcher, seen) in &self.seen {
            let wrong = seen.iter().zip(records).position(|(seen, record)| seen != record);
            if let Some(at) = wrong {
                let (seen, record) = (seen[at].revision, records[at].revision);
                return Err(format!("watch {watcher} saw {seen} where {record} is"));
            }
            if seen.len() > records.len() {
                return Err(format!("watch {watcher} saw more than there is"));
            }
            if seen.len() < records.len() {
                let next = records[seen.len()].revision;
                return Err(format!("watch {watcher} never saw {next}"));
            }
        }
        Ok(())
    }
}
