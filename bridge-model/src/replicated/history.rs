//! The change history of the site.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::blocks::BlockQueue;
use super::{Author, Changes, Object, Packing, WallTime};
use crate::topology::{Difference, ObjectRef, Topology};
use crate::types::Revision;

/// The cause of a change to the site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// An ordinary change request.
    Change,
    /// A request to roll back to a revision.
    Rollback(Revision),
    /// A commit-confirmed revision was not confirmed in time.
    Expired(Revision),
    /// A commit-confirmed revision was rolled back by request.
    Reverted(Revision),
    /// A saved site was restored.
    Restored,
}

/// A committed change of the site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub revision: Revision,
    /// The commit time.
    pub at: WallTime,
    pub author: Author,
    /// The id of the request.
    pub request: Option<String>,
    pub cause: Cause,
    pub objects: Changes,
}

impl Record {
    /// Whether the record changes this object.
    pub fn touches(&self, object: &ObjectRef) -> bool {
        self.objects.get(object).is_some()
    }

    /// The changes in the form shown to users.
    pub fn differences(&self) -> Vec<Difference> {
        let (mut old, mut new) = (Topology::default(), Topology::default());
        for change in self.objects.iter() {
            change.before.and_then(|before| old.put(before));
            change.after.and_then(|after| new.put(after));
        }
        old.diff(&new)
    }
}

/// Maximum number of records kept.
const MAX_RECORDS: usize = 10_000;
/// Maximum number of object changes in the kept records.
const MAX_CHANGES: usize = 200_000;

/// The site's change history: the newest 10,000 records with at most 200,000 object changes, in revision order. The
/// newest record is kept whatever its size, because it may be pending confirmation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The records, oldest first.
    records: BlockQueue<Arc<Record>>,
    /// Total number of object changes in `records`.
    changes: usize,
    /// The newest revision whose record was discarded.
    forgotten: Revision,
}

/// The history does not reach back that far.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the history begins after revision {oldest}")]
pub struct HistoryTruncated {
    /// The oldest revision that can be rolled back to or watched from.
    pub oldest: Revision,
}

impl History {
    /// Builds a history from records, oldest first. Those up to revision `forgotten` were discarded.
    pub fn new(records: impl IntoIterator<Item = Arc<Record>>, forgotten: Revision) -> Self {
        let records: BlockQueue<Arc<Record>> = records.into_iter().collect();
        let changes = records.iter().map(|record| record.objects.len()).sum();
        Self { records, changes, forgotten }
    }

    /// Every record that is kept, oldest first.
    pub fn records(&self) -> impl DoubleEndedIterator<Item = &Arc<Record>> + ExactSizeIterator {
        self.records.iter()
    }

    /// The oldest revision that can be rolled back to.
    pub fn oldest(&self) -> Revision {
        self.forgotten
    }

    /// The records with a revision of at least `from`, oldest first.
    ///
    /// # Errors
    /// Fails if some of those records have been discarded.
    pub fn since(&self, from: Revision) -> Result<Vec<Arc<Record>>, HistoryTruncated> {
        let oldest = self.forgotten;
        if from <= oldest && oldest > Revision::default() {
            return Err(HistoryTruncated { oldest });
        }
        let index = self.records.partition_point(|record| record.revision < from);
        Ok(self.records.iter_from(index).cloned().collect())
    }

    /// The record of a revision, if it is kept.
    pub fn record(&self, revision: Revision) -> Option<&Arc<Record>> {
        let index = self.records.partition_point(|record| record.revision < revision);
        self.records.iter_from(index).next().filter(|record| record.revision == revision)
    }

    /// Whether the site can be rolled back to a revision.
    pub(super) fn reaches(&self, revision: Revision) -> bool {
        revision == self.forgotten || self.record(revision).is_some()
    }

    /// For each object that has changed since revision `after`, the value that it had at that revision.
    pub(super) fn before(
        &self,
        after: Revision,
    ) -> impl Iterator<Item = (ObjectRef, Option<Object>)> {
        let index = self.records.partition_point(|record| record.revision <= after);
        let mut seen = BTreeSet::new();
        let changes = self.records.iter_from(index).flat_map(|record| record.objects.iter());
        changes
            .filter(move |change| seen.insert(change.object.clone()))
            .map(|change| (change.object, change.before))
    }

    /// Packs the changes of the newest record. They stay as they are if packing would alter them.
    pub fn pack_newest(&mut self, packing: &'static dyn Packing) {
        let Some(record) = self.records.last_mut() else { return };
        let packed = Changes::packed(record.objects.iter(), packing);
        if packed == record.objects {
            Arc::make_mut(record).objects = packed;
        }
    }

    /// The approximate memory in use, in bytes.
    pub fn memory(&self) -> usize {
        self.records().map(|record| size_of::<Record>() + record.objects.memory()).sum()
    }

    /// Whether the record of `revision` would still be kept after one more record with this many object changes.
    pub(super) fn has_room_after(&self, revision: Revision, changes: usize) -> bool {
        let index = self.records.partition_point(|record| record.revision < revision);
        let kept: usize = self.records.iter_from(index).map(|record| record.objects.len()).sum();
        self.records.len() - index < MAX_RECORDS && kept + changes <= MAX_CHANGES
    }

    /// Appends a record, and discards the oldest ones while over the limits.
    pub(super) fn push(&mut self, record: Arc<Record>) {
        self.changes += record.objects.len();
        self.records.push(record);
        while self.records.len() > MAX_RECORDS
            || (self.changes > MAX_CHANGES && self.records.len() > 1)
        {
            let Some(oldest) = self.records.pop_front() else { break };
            self.changes -= oldest.objects.len();
            self.forgotten = oldest.revision;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::{Bridge, Kind, ObjectChange};

    fn record(revision: u64, changes: usize) -> Arc<Record> {
        let bridge = |name: &str| Object::Bridge(Bridge::new(name.parse().unwrap()));
        let change = ObjectChange {
            object: ObjectRef::new(Kind::Bridge, "web"),
            before: None,
            after: Some(bridge("web")),
        };
        Arc::new(Record {
            revision: Revision(revision),
            at: WallTime(0),
            author: Author::default(),
            request: None,
            cause: Cause::Change,
            objects: vec![change; changes].into(),
        })
    }

    #[test]
    fn history_evicts_by_size_but_keeps_newest_record() {
        let mut history = History::default();
        let mut push = |revision, changes| {
            history.push(record(revision, changes));
            (history.oldest().0, history.records().len())
        };
        assert_eq!(push(10, 100_000), (0, 1));
        assert_eq!(push(20, 90_000), (0, 2));
        assert_eq!(push(30, 10_000), (0, 3));
        assert_eq!(push(40, 1), (10, 3));
        assert_eq!(push(50, 100_000), (20, 3));
        // The newest record may be pending confirmation, and is needed to roll it back.
        assert_eq!(push(60, 200_001), (50, 1));
        assert_eq!(push(70, 1), (60, 1));
        assert!(history.has_room_after(Revision(70), MAX_CHANGES - 1));
        assert!(!history.has_room_after(Revision(70), MAX_CHANGES));
        let again = History::new(history.records().cloned(), history.oldest());
        assert_eq!(again, history);
    }
}
