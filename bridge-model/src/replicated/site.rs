//! How the site changes: by requests, by going back, and by being restored.

use std::sync::Arc;
use std::time::Duration;

use super::{
    Action, Answer, Cause, Change, Changed, Command, ObjectChange, Outcome, Record, Refusal,
    Remembered, Replicated, Stamp, Trial, WallTime, edit, limits,
};
use crate::topology::{ObjectRef, Topology};
use crate::types::Revision;

/// A change that is about to be made, or is found not to be one.
struct Plan {
    cause: Cause,
    objects: Vec<ObjectChange>,
    trial: Option<Duration>,
    /// Whether the limits are to be checked.
    is_checked: bool,
}

impl Plan {
    fn new(cause: Cause, objects: Vec<ObjectChange>) -> Self {
        Self { cause, objects, trial: None, is_checked: true }
    }
}

impl Replicated {
    /// What `change` would do to the site now: the site after it, and the record it would leave, with
    /// the revision of the site before it. For `validate_only`, and to compile before proposing.
    ///
    /// # Errors
    /// Why it would be refused.
    pub fn preview(&self, change: &Change) -> Result<(Arc<Topology>, Record), Refusal> {
        let plan = self.plan_change(change)?;
        let mut topology = Arc::clone(&self.topology);
        if !plan.objects.is_empty() {
            make(&mut topology, &plan)?;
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
    /// The history does not reach back that far, or there was no such revision.
    pub fn site_at(&self, revision: Revision) -> Result<Topology, Refusal> {
        let changes = self.changes_back_to(revision)?;
        let mut site = Topology::clone(&self.topology);
        site.make(&changes);
        Ok(site)
    }

    /// Makes a change of the site, unless its request has been answered.
    pub(super) fn change_once(&mut self, index: u64, command: &Command) -> Result<Answer, Refusal> {
        if let Some(answer) = self.answered(command)? {
            return Ok(answer);
        }
        let answer = self.change(index, command);
        if let Some(request) = command.request.clone() {
            self.requests.remember(Remembered {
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
                self.check_no_trial()?;
                Plan::new(Cause::Restored, self.topology.changes_to(site))
            }
            // The others do not change the site.
            _ => return Ok(Answer::Unchanged(self.revision)),
        };
        self.commit(index, command, plan)
    }

    /// What a request was answered before.
    fn answered(&self, command: &Command) -> Result<Option<Answer>, Refusal> {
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
            let trial = self.trial.filter(|trial| trial.revision == revision);
            let deadline = trial.map(|trial| trial.deadline);
            Answer::Changed(Changed { record: Arc::clone(record), deadline })
        })))
    }

    fn check_no_trial(&self) -> Result<(), Refusal> {
        self.trial.map_or(Ok(()), |trial| Err(Refusal::TrialPending(trial)))
    }

    fn plan_change(&self, change: &Change) -> Result<Plan, Refusal> {
        self.check_no_trial()?;
        change.guards.check(self)?;
        let objects = edit::changes(&self.topology, &change.edits)?;
        Ok(Plan { trial: change.trial, ..Plan::new(Cause::Change, objects) })
    }

    fn plan_revert(&self, revision: Revision, expired: bool) -> Result<Plan, Refusal> {
        let trial = self.trial.filter(|trial| trial.revision == revision);
        let trial = trial.ok_or(Refusal::NothingOnTrial(revision))?;
        if expired && self.clock < trial.deadline {
            return Err(Refusal::TrialNotOver(trial));
        }
        let cause = if expired { Cause::Expired(revision) } else { Cause::Reverted(revision) };
        // The newest record is that of the change on trial, and nothing is newer.
        let objects = self.changes_since(Revision(revision.0.saturating_sub(1)));
        // It kept the limits before. Were a newer program to know more of them, a trial that cannot be
        // undone would be worse.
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

    /// What undoes every change after a revision.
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
        make(&mut self.topology, &plan)?;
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
        let deadline = plan.trial.map(|trial| {
            let trial_ms = u64::try_from(trial.as_millis()).unwrap_or(u64::MAX);
            WallTime(self.clock.0.saturating_add(trial_ms))
        });
        // Whatever was on trial is so no more: only going back gets here while something is.
        self.trial = deadline.map(|deadline| Trial { revision, deadline });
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

    /// Keeps the change on trial. Done again for the revision that was confirmed last: whoever repeats
    /// it has lost the answer and wants to know that the change stays.
    pub(super) fn confirm(&mut self, revision: Revision) -> Result<(), Refusal> {
        if self.trial.is_some_and(|trial| trial.revision == revision) {
            self.trial = None;
            self.confirmed = Some(revision);
        } else if self.confirmed != Some(revision) {
            return Err(Refusal::NothingOnTrial(revision));
        }
        Ok(())
    }
}

/// Makes a planned change of a site, or leaves it as it is if that would break limits.
fn make(topology: &mut Arc<Topology>, plan: &Plan) -> Result<(), Refusal> {
    // Before the clone, so that no other change of this site has to catch up again.
    topology.index();
    let mut site = Topology::clone(topology);
    site.make(&plan.objects);
    if plan.is_checked
        && let Err(errors) = limits::check_after(&site, &plan.objects)
    {
        let errors = errors.into_iter().map(|error| error.of_change(topology));
        return Err(Refusal::Limits(errors.collect()));
    }
    *topology = Arc::new(site);
    Ok(())
}
