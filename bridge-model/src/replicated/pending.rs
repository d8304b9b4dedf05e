//! The commit-confirmed change that is pending: who may end it, and what may change meanwhile.

use super::{Author, ObjectChange, Record, Refusal, Replicated, edit};
use crate::topology::{Topology, check_after};
use crate::types::Revision;

impl Replicated {
    /// The record of the pending change. The history keeps it until the change is confirmed or rolled back.
    pub(super) fn pending_record(&self) -> Option<&Record> {
        self.history.record(self.pending_confirm?.revision).map(|record| &**record)
    }

    /// Whether a change is pending whose owner is not the one that `author` acts as.
    pub(super) fn is_other_owner_pending(&self, author: &Author) -> bool {
        self.pending_record().is_some_and(|record| record.author.owner() != author.owner())
    }

    pub(super) fn check_no_pending_confirm(&self) -> Result<(), Refusal> {
        self.pending_confirm.map_or(Ok(()), |pending| Err(Refusal::TrialPending(pending)))
    }

    /// The object changes that undo the pending change.
    pub(super) fn undo_pending(&self) -> Vec<ObjectChange> {
        let changes = self.pending_record().into_iter().flat_map(|record| record.objects.iter());
        edit::differing(changes.map(|change| {
            (change.object.clone(), (self.topology.object(&change.object), change.before))
        }))
    }

    /// If another owner's change is pending: what its revert would make of the present site, and of `site`.
    pub fn reverted_beside(&self, site: &Topology, author: &Author) -> Option<[Topology; 2]> {
        let undo = self.is_other_owner_pending(author).then(|| self.undo_pending())?;
        Some([&*self.topology, site].map(|site| {
            let mut reverted = site.clone();
            reverted.apply_changes(&undo);
            reverted
        }))
    }

    /// Checks that `changes`, which result in `site`, may be made while another owner's change is pending. They must
    /// concern only the author's objects, and stay valid if the pending change is rolled back.
    pub(super) fn check_beside_pending(
        &self,
        site: &Topology,
        changes: &[ObjectChange],
        author: &Author,
    ) -> Result<(), Refusal> {
        let Some(record) = self.pending_record() else { return Ok(()) };
        let pending = record.objects.names();
        let is_apart =
            |it: &ObjectChange| it.is_of(author.owner()) && !pending.contains(&it.object);
        let outlasts_rollback = || {
            let mut reverted = site.clone();
            reverted.apply_changes(&self.undo_pending());
            check_after(&reverted, changes).is_ok()
        };
        if changes.iter().all(is_apart)
            && self.history.has_room_after(record.revision, changes.len())
            && outlasts_rollback()
        {
            return Ok(());
        }
        self.check_no_pending_confirm()
    }

    /// Confirms the pending change. Also succeeds for the last confirmed revision, so a retry after a lost response is
    /// safe.
    pub(super) fn confirm(&mut self, revision: Revision, author: &Author) -> Result<(), Refusal> {
        if self.pending_confirm.is_some_and(|pending| pending.revision == revision) {
            if author.owner().is_some() && self.is_other_owner_pending(author) {
                return Err(Refusal::TrialOfOtherOwner(revision));
            }
            if let Some(record) = self.pending_record() {
                author.scope.check(&self.topology, &self.topology, &record.objects.to_vec())?;
            }
            self.pending_confirm = None;
            self.confirmed = Some(revision);
        } else if self.confirmed != Some(revision) {
            return Err(Refusal::NothingOnTrial(revision));
        }
        Ok(())
    }
}
