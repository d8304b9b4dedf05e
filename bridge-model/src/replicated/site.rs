//! Applies changes, rollbacks and restores to the site.

use std::sync::Arc;
use std::time::Duration;

use super::{
    Action, Answer, AnsweredRequest, Cause, Change, Changed, Command, ObjectChange, Outcome,
    PendingConfirm, Record, Refusal, Replicated, Stamp, WallTime, edit, limits,
};
use crate::topology::{ObjectRef, Topology};
use crate::types::Revision;

/// A change that is ready to commit. It may be empty.
struct Plan {
    cause: Cause,
    objects: Vec<ObjectChange>,
    confirm_timeout: Option<Duration>,
    /// Whether the resulting site must be validated.
    is_checked: bool,
}

impl Plan {
    fn new(cause: Cause, objects: Vec<ObjectChange>) -> Self {
        Self { cause, objects, confirm_timeout: None, is_checked: true }
    }
}

impl Replicated {
    /// Dry-runs `change`. Returns the resulting site and its history record, which carries the current revision. Used
    /// for `validate_only`, and to compile before proposing.
    ///
    /// # Errors
    /// Returns the refusal that the change would get.
    pub fn preview(&self, change: &Change) -> Result<(Arc<Topology>, Record), Refusal> {
        let plan = self.plan_change(change)?;
        let mut topology = Arc::clone(&self.topology);
        if !plan.objects.is_empty() {
            apply_plan(&mut topology, &plan)?;
        }
        let record = Record {
            revision: self.revision,
            at: self.clock,
            author: super::Author::default(),
            request: None,
            cause: plan.cause,
            objects: plan.objects,
        };
        Ok((topology, record))
    }

    /// The site as it was at a revision.
    ///
    /// # Errors
    /// Fails if the history does not reach back that far, or there was no such revision.
    pub fn site_at(&self, revision: Revision) -> Result<Topology, Refusal> {
        let changes = self.changes_back_to(revision)?;
        let mut site = Topology::clone(&self.topology);
        site.apply_changes(&changes);
        Ok(site)
    }

    /// Applies a change of the site, unless its request has already been answered.
    pub(super) fn change_once(&mut self, index: u64, command: &Command) -> Result<Answer, Refusal> {
        if let Some(answer) = self.previous_answer(command)? {
            return Ok(answer);
        }
        let answer = self.change(index, command);
        if let Some(request) = command.request.clone() {
            self.requests.remember(AnsweredRequest {
                request,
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

    fn change(&mut self, index: u64, command: &Command) -> Result<Answer, Refusal> {
        let plan = match &command.action {
            Action::Change(change) => self.plan_change(change)?,
            Action::Revert { revision, expired } => self.plan_revert(*revision, *expired)?,
            Action::Rollback { to, expected } => self.plan_rollback(*to, *expected)?,
            Action::Restore(site) => {
                self.check_no_pending_confirm()?;
                Plan::new(Cause::Restored, self.topology.changes_to(site))
            }
            // Other actions do not change the site.
            _ => return Ok(Answer::Unchanged(self.revision)),
        };
        self.commit(index, command, plan)
    }

    /// The earlier response, if the command is a retry.
    fn previous_answer(&self, command: &Command) -> Result<Option<Answer>, Refusal> {
        let Some(request) = &command.request else { return Ok(None) };
        let Some(remembered) = self.requests.find(&request.id, self.clock) else { return Ok(None) };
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

    fn check_no_pending_confirm(&self) -> Result<(), Refusal> {
        self.pending_confirm.map_or(Ok(()), |pending| Err(Refusal::TrialPending(pending)))
    }

    fn plan_change(&self, change: &Change) -> Result<Plan, Refusal> {
        self.check_no_pending_confirm()?;
        change.preconditions.check(self)?;
        let objects = edit::changes(&self.topology, &change.edits)?;
        Ok(Plan { confirm_timeout: change.confirm_timeout, ..Plan::new(Cause::Change, objects) })
    }

    fn plan_revert(&self, revision: Revision, expired: bool) -> Result<Plan, Refusal> {
        let pending = self.pending_confirm.filter(|pending| pending.revision == revision);
        let pending = pending.ok_or(Refusal::NothingOnTrial(revision))?;
        if expired && self.clock < pending.deadline {
            return Err(Refusal::TrialNotOver(pending));
        }
        let cause = if expired { Cause::Expired(revision) } else { Cause::Reverted(revision) };
        // The pending change is always the newest record.
        let objects = self.changes_since(Revision(revision.0.saturating_sub(1)));
        // Skip validation: the earlier site was valid, and stricter checks in a newer release must not prevent the
        // rollback.
        Ok(Plan { is_checked: false, ..Plan::new(cause, objects) })
    }

    fn plan_rollback(&self, to: Revision, expected: Option<Revision>) -> Result<Plan, Refusal> {
        let actual = self.revision;
        if let Some(expected) = expected.filter(|expected| *expected != actual) {
            return Err(Refusal::RevisionMismatch { expected, actual });
        }
        Ok(Plan::new(Cause::Rollback(to), self.changes_back_to(to)?))
    }

    fn changes_back_to(&self, revision: Revision) -> Result<Vec<ObjectChange>, Refusal> {
        if self.history.reaches(revision) {
            Ok(self.changes_since(revision))
        } else {
            let (oldest, newest) = (self.history.oldest(), self.revision);
            Err(Refusal::RevisionUnknown { revision, oldest, newest })
        }
    }

    /// The object changes that undo everything after a revision.
    fn changes_since(&self, revision: Revision) -> Vec<ObjectChange> {
        let targets = self.history.before(revision).into_iter();
        edit::differing(targets.map(|(object, target)| {
            (object.clone(), (self.topology.object(object), target.cloned()))
        }))
    }

    fn commit(&mut self, index: u64, command: &Command, plan: Plan) -> Result<Answer, Refusal> {
        if plan.objects.is_empty() {
            return Ok(Answer::Unchanged(self.revision));
        }
        apply_plan(&mut self.topology, &plan)?;
        let revision = Revision(index);
        self.stamp(&plan.objects, revision);
        let record = Arc::new(Record {
            revision,
            at: self.clock,
            author: command.author.clone(),
            request: command.request.as_ref().map(|request| request.id.clone()),
            cause: plan.cause,
            objects: plan.objects,
        });
        self.revision = revision;
        self.history.push(Arc::clone(&record));
        let deadline = plan.confirm_timeout.map(|pending| {
            let timeout_ms = u64::try_from(pending.as_millis()).unwrap_or(u64::MAX);
            WallTime(self.clock.0.saturating_add(timeout_ms))
        });
        // This ends any pending confirmation: only a revert or rollback gets here while one is pending.
        self.pending_confirm = deadline.map(|deadline| PendingConfirm { revision, deadline });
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

    /// Confirms the pending change. Also succeeds for the last confirmed revision, so a retry after a lost response is
    /// safe.
    pub(super) fn confirm(&mut self, revision: Revision) -> Result<(), Refusal> {
        if self.pending_confirm.is_some_and(|pending| pending.revision == revision) {
            self.pending_confirm = None;
            self.confirmed = Some(revision);
        } else if self.confirmed != Some(revision) {
            return Err(Refusal::NothingOnTrial(revision));
        }
        Ok(())
    }
}

/// Applies a plan to the site, or leaves the site unchanged if the result would be invalid.
fn apply_plan(topology: &mut Arc<Topology>, plan: &Plan) -> Result<(), Refusal> {
    // Build the index before cloning, so later changes of this site can reuse it.
    topology.index();
    let mut site = Topology::clone(topology);
    site.apply_changes(&plan.objects);
    if plan.is_checked
        && let Err(errors) = limits::check_after(&site, &plan.objects)
    {
        let errors = errors.into_iter().map(|error| error.relative_to(topology));
        return Err(Refusal::Limits(errors.collect()));
    }
    *topology = Arc::new(site);
    Ok(())
}
