//! Applies changes, rollbacks and restores to the site.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::{
    Action, Answer, AnsweredRequest, Author, Cause, Change, Changed, Command, LogVersion,
    ObjectChange, Outcome, PendingConfirm, Record, Refusal, Replicated, RequestId, Scope, Stamp,
    WallTime, edit,
};
use crate::topology::{ObjectRef, Topology, check_after};
use crate::types::Revision;

/// A change that is ready to be checked and committed. It may be empty.
struct Plan {
    cause: Cause,
    objects: Vec<ObjectChange>,
    confirm_timeout: Option<Duration>,
    /// Whether another owner's change is pending, and stays so.
    is_beside_pending: bool,
}

impl Plan {
    fn new(cause: Cause, objects: Vec<ObjectChange>) -> Self {
        Self { cause, objects, confirm_timeout: None, is_beside_pending: false }
    }
}

/// The key under which a request is remembered. Each owner has its own request IDs. The separator is NUL, so that
/// an ID such as `neutron/7` of a caller without an owner is not taken for that owner's `7`.
fn request_key(request: &RequestId, author: &Author) -> String {
    author.owner().map_or_else(|| request.id.clone(), |owner| format!("{owner}\0{}", request.id))
}

impl Replicated {
    /// Dry-runs an action that changes the site. Returns the resulting site and its history record, which carries the
    /// current revision. Used for `validate_only`, and to compile before proposing.
    ///
    /// # Errors
    /// Returns the refusal that the action would get by the rules of the newest log version. A log of an older version
    /// may accept such an action from a limited credential, so the caller must not propose it.
    pub fn preview(
        &self,
        action: &Action,
        author: &Author,
    ) -> Result<(Arc<Topology>, Record), Refusal> {
        let plan = self.plan(action, author)?;
        let topology = self.site_after(&plan, author, LogVersion::NEWEST)?;
        let record = Record {
            revision: self.revision,
            at: self.clock,
            author: Author::default(),
            request: None,
            cause: plan.cause,
            objects: plan.objects.into(),
        };
        Ok((topology, record))
    }

    /// The earlier request of this author's owner that had the same ID, if it is remembered.
    pub fn answered(&self, request: &RequestId, author: &Author) -> Option<&AnsweredRequest> {
        self.requests.find(&request_key(request, author), self.clock)
    }

    /// Applies a change of the site, unless its request has already been answered.
    pub(super) fn change_once(&mut self, index: u64, command: &Command) -> Result<Answer, Refusal> {
        if let Some(request) = &command.request
            && let Some(answer) = self.previous_answer(request, &command.author)?
        {
            return Ok(answer);
        }
        let plan = self.plan(&command.action, &command.author);
        let answer = plan.and_then(|plan| self.commit(index, command, plan));
        if let Some(request) = &command.request {
            let id = request_key(request, &command.author);
            self.requests.remember(AnsweredRequest {
                request: RequestId { id, digest: request.digest },
                at: self.clock,
                revision: self.revision,
                outcome: match &answer {
                    Ok(Answer::Unchanged(_)) => Outcome::Unchanged,
                    Ok(_) => Outcome::Changed,
                    Err(_) => Outcome::Refused,
                },
            });
        }
        answer
    }

    fn plan(&self, action: &Action, author: &Author) -> Result<Plan, Refusal> {
        match action {
            Action::Change(change) => self.plan_change(change, author),
            Action::Revert { revision, expired } => self.plan_revert(*revision, *expired, author),
            Action::Rollback { to, expected } => self.plan_rollback(*to, *expected, author),
            Action::Restore(site) => {
                self.check_no_pending_confirm()?;
                Ok(Plan::new(Cause::Restored, self.topology.changes_to(site)))
            }
            // Other actions do not change the site.
            _ => Ok(Plan::new(Cause::Change, Vec::new())),
        }
    }

    /// The earlier response, if the request is a retry.
    ///
    /// # Errors
    /// The ID belongs to a different request, or to one that was refused.
    pub fn previous_answer(
        &self,
        request: &RequestId,
        author: &Author,
    ) -> Result<Option<Answer>, Refusal> {
        let Some(remembered) = self.answered(request, author) else { return Ok(None) };
        if remembered.request.digest != request.digest {
            return Err(Refusal::RequestIdReused(request.id.clone()));
        }
        let revision = remembered.revision;
        let record = match remembered.outcome {
            Outcome::Changed => self.history.record(revision),
            Outcome::Unchanged => None,
            Outcome::Refused => return Err(Refusal::RequestRefused(request.id.clone())),
        };
        Ok(Some(record.map_or(Answer::Unchanged(revision), |record| {
            let pending = self.pending_confirm.filter(|pending| pending.revision == revision);
            let deadline = pending.map(|pending| pending.deadline);
            Answer::Changed(Changed { record: Arc::clone(record), deadline })
        })))
    }

    fn plan_change(&self, change: &Change, author: &Author) -> Result<Plan, Refusal> {
        let Change { edits, preconditions, confirm_timeout } = change;
        let is_beside_pending = confirm_timeout.is_none() && self.is_other_owner_pending(author);
        if !is_beside_pending {
            self.check_no_pending_confirm()?;
        }
        preconditions.check(self, author)?;
        let objects = edit::changes(&self.topology, edits, author)?;
        let confirm_timeout = *confirm_timeout;
        Ok(Plan { cause: Cause::Change, objects, confirm_timeout, is_beside_pending })
    }

    fn plan_revert(
        &self,
        revision: Revision,
        expired: bool,
        author: &Author,
    ) -> Result<Plan, Refusal> {
        let pending = self.pending_confirm.filter(|pending| pending.revision == revision);
        let pending = pending.ok_or(Refusal::NothingOnTrial(revision))?;
        if expired && self.clock < pending.deadline {
            return Err(Refusal::TrialNotOver(pending));
        }
        if !expired && !author.force && self.is_other_owner_pending(author) {
            return Err(Refusal::TrialOfOtherOwner(revision));
        }
        let cause = if expired { Cause::Expired(revision) } else { Cause::Reverted(revision) };
        Ok(Plan::new(cause, self.undo_pending()))
    }

    fn plan_rollback(
        &self,
        to: Revision,
        expected: Option<Revision>,
        author: &Author,
    ) -> Result<Plan, Refusal> {
        self.check_revision(expected, author)?;
        let mut objects = self.changes_back_to(to)?;
        let is_beside_pending = self.is_other_owner_pending(author);
        // A rollback ends the author's own pending change, so it must not leave a part of that in force.
        let ending = self.pending_record().filter(|_| !is_beside_pending);
        let ended = ending.map_or_default(|record| record.objects.names());
        objects.retain(|change| {
            author.force || change.is_of(author.owner()) || ended.contains(&change.object)
        });
        // Undoing only later changes would keep the pending change and cancel its timer.
        if !objects.is_empty() && ending.is_some_and(|record| record.revision <= to) {
            self.check_no_pending_confirm()?;
        }
        Ok(Plan { is_beside_pending, ..Plan::new(Cause::Rollback(to), objects) })
    }

    /// The site as it was at `revision`.
    ///
    /// # Errors
    /// The history does not have that revision.
    pub fn site_at(&self, revision: Revision) -> Result<Topology, Refusal> {
        let mut site = Topology::clone(&self.topology);
        site.apply_changes(&self.changes_back_to(revision)?);
        Ok(site)
    }

    /// Whether the site has been exactly `site` at a revision that the history reaches.
    pub fn has_stored(&self, site: &Topology) -> bool {
        let changes = self.topology.changes_to(site);
        let mut differing: BTreeSet<_> = changes.into_iter().map(|change| change.object).collect();
        differing.is_empty()
            || self.history.records().rev().any(|record| {
                for change in record.objects.iter() {
                    if site.object(&change.object) == change.before {
                        differing.remove(&change.object);
                    } else {
                        differing.insert(change.object);
                    }
                }
                differing.is_empty()
            })
    }

    /// The refusal for a revision that the history does not have.
    pub fn unknown_revision(&self, revision: Revision) -> Refusal {
        let (oldest, newest) = (self.history.oldest(), self.revision);
        let earlier = self.history.records().map(|it| it.revision).rfind(|it| *it < revision);
        match earlier.filter(|_| revision < newest) {
            Some(earlier) => Refusal::RevisionSkipped { revision, earlier, oldest, newest },
            None => Refusal::RevisionUnknown { revision, oldest, newest },
        }
    }

    /// The object changes that undo everything after a revision.
    fn changes_back_to(&self, revision: Revision) -> Result<Vec<ObjectChange>, Refusal> {
        if !self.history.reaches(revision) {
            return Err(self.unknown_revision(revision));
        }
        let mut changes = edit::differing(self.history.before(revision).map(|(object, target)| {
            let now = self.topology.object(&object);
            (object, (now, target))
        }));
        changes.sort_by(|left, right| left.object.cmp(&right.object));
        Ok(changes)
    }

    /// The site after a plan, if the author may carry the plan out and the result is valid.
    fn site_after(
        &self,
        plan: &Plan,
        author: &Author,
        rules: LogVersion,
    ) -> Result<Arc<Topology>, Refusal> {
        let (before, changes) = (&self.topology, plan.objects.as_slice());
        if changes.is_empty() {
            return Ok(Arc::clone(before));
        }
        // Build the index before cloning, so later changes of this site can reuse it.
        before.index();
        let mut site = Topology::clone(before);
        site.apply_changes(changes);
        if rules >= LogVersion::V4 {
            author.scope.check_reach(before, &site, changes)?;
        }
        author.scope.check(before, &site, changes)?;
        match plan.cause {
            Cause::Change | Cause::Rollback(_) => author.check_owners(before, changes)?,
            // A snapshot brings back every owner's objects.
            Cause::Restored => author.check_previous_owners(changes)?,
            // Skip validation: the earlier site was valid, and stricter checks in a newer release must not prevent the
            // rollback.
            Cause::Expired(_) | Cause::Reverted(_) => return Ok(Arc::new(site)),
        }
        check_after(&site, changes).map_err(|errors| {
            Refusal::Limits(
                errors.into_iter().map(|error| error.relative_to(before, &site)).collect(),
            )
        })?;
        if plan.is_beside_pending {
            self.check_beside_pending(&site, changes, author)?;
        }
        Ok(Arc::new(site))
    }

    fn commit(&mut self, index: u64, command: &Command, plan: Plan) -> Result<Answer, Refusal> {
        if plan.objects.is_empty() {
            return Ok(Answer::Unchanged(self.revision));
        }
        let author = &command.author;
        self.topology = self.site_after(&plan, author, self.log_version)?;
        let revision = Revision(index);
        self.stamp(&plan.objects, revision);
        // Record the owner, but not the limits, which would be repeated in every record.
        let scope = Scope { owner: author.owner().cloned(), ..Scope::default() };
        let record = Arc::new(Record {
            revision,
            at: self.clock,
            author: Author { scope, ..Author::new(&author.name, &author.origin) },
            request: command.request.as_ref().map(|request| request.id.clone()),
            cause: plan.cause,
            objects: plan.objects.into(),
        });
        self.revision = revision;
        self.history.push(Arc::clone(&record));
        let deadline = plan.confirm_timeout.map(|pending| {
            let timeout_ms = u64::try_from(pending.as_millis()).unwrap_or(u64::MAX);
            WallTime(self.clock.0.saturating_add(timeout_ms))
        });
        if !plan.is_beside_pending {
            // This ends any pending confirmation: only a revert or rollback gets here while one is pending.
            self.pending_confirm = deadline.map(|deadline| PendingConfirm { revision, deadline });
        }
        Ok(Answer::Changed(Changed { record, deadline }))
    }

    fn stamp(&mut self, objects: &[ObjectChange], revision: Revision) {
        let stamps = &mut self.stamps;
        for change in objects {
            if change.after.is_none() {
                stamps.remove(&change.object);
            } else if let Some(stamp) = stamps.get_mut(&change.object) {
                stamp.changed = revision;
            } else {
                let stamp = Stamp { created: revision, changed: revision };
                stamps.insert(ObjectRef::clone(&change.object), stamp);
            }
        }
    }
}
