//! Goes back: to a revision, before the pending change, or before the caller's last change.
//!
//! In the log, only an ordinary change has a confirmation timeout or names single objects. A rollback or restore that
//! needs either is therefore proposed as the change that has the same result.

use std::time::Duration;

use bridge_model::replicated::{
    Action, Author, Change, Edit, ObjectChange, Preconditions, Presence, Record, Replicated,
};
use bridge_model::types::Revision;
use proto::failure::Failure;
use proto::field::bad;
use proto::v1::{self, ErrorReason};

use super::super::{failures, wire};
use super::change::{ChangeOptions, Outcome, Rejected};
use super::{ConfigService, Intent, confirm_timeout, in_background, undo};

impl ConfigService {
    pub(super) async fn roll_back(
        &self,
        request: &v1::RollbackRequest,
        options: ChangeOptions,
    ) -> Result<Outcome, Rejected> {
        let options = ChangeOptions { overwrites: true, intent: Intent::GoBack, ..options };
        let (to, undone) =
            (wire::revision(request.to_revision), wire::revision(request.undo_revision));
        let is_undo = request.last_change || undone.is_some();
        if to.is_some() && is_undo {
            return Err(Failure::from(bad(
                "to_revision",
                &"it excludes `last_change` and `undo_revision`",
            ))
            .into());
        }
        let expected = wire::revision(request.expected_revision);
        let timeout = confirm_timeout(request.confirm_timeout.as_ref())?;
        let state = match to {
            _ if is_undo || timeout.is_some() => self.backend().read().await?,
            Some(_) => self.backend().state(),
            None => self.read_pending_confirm().await?,
        };
        if self.changer.is_repeated(&options) {
            return self.changer.change(Change::default(), options).await;
        }
        let last = is_undo.then(|| undo::target(&state, undone, &options.author)).transpose()?;
        let note = (last.as_ref())
            .map(|it| format!("this undoes revision {}, made by {}", it.revision, it.author.name));
        let author = options.author.clone();
        let action = in_background(move || {
            let back = Back { state: &state, author: &author, expected, timeout };
            back.action(to, last.as_deref())
        });
        let mut outcome = self.changer.perform(action.await??, options).await?;
        outcome.notes.splice(..0, note);
        Ok(outcome)
    }
}

/// The circumstances of a return to earlier objects.
pub(in crate::api) struct Back<'a> {
    pub(in crate::api) state: &'a Replicated,
    pub(in crate::api) author: &'a Author,
    pub(in crate::api) expected: Option<Revision>,
    pub(in crate::api) timeout: Option<Duration>,
}

impl Back<'_> {
    fn action(&self, to: Option<Revision>, last: Option<&Record>) -> Result<Action, Failure> {
        let pending = self.state.pending_confirm.map(|pending| pending.revision);
        let action = match (to, last, pending) {
            (Some(to), ..) => Action::Rollback { to, expected: self.expected },
            (_, Some(last), _) if pending != Some(last.revision) => return self.inverse(last),
            (.., Some(revision)) => Action::Revert { revision, expired: false },
            _ => {
                return Err(failures::nothing_to_confirm(
                    "`sluice undo` undoes the last change, and `sluice rollback REVISION` goes \
                     further back (see `sluice history`)",
                ));
            }
        };
        if self.timeout.is_some() { self.change(&self.preview(&action)?) } else { Ok(action) }
    }

    fn inverse(&self, record: &Record) -> Result<Action, Failure> {
        let invert = |ObjectChange { object, before, after }| {
            if self.state.topology.object(&object) == after {
                return Ok(ObjectChange { object, before: after, after: before });
            }
            let message = format!(
                "revision {} was already rolled back, or {object} has changed since: \
                 see `sluice history`",
                record.revision
            );
            Err(Failure::new(ErrorReason::RevisionMismatch, message))
        };
        self.change(&record.objects.iter().map(invert).collect::<Result<Vec<_>, _>>()?)
    }

    /// Returns the change that makes exactly the changes of `objects`, and only to the site that they come from.
    pub(in crate::api) fn change(&self, objects: &[ObjectChange]) -> Result<Action, Failure> {
        let edit = |change: &ObjectChange| match &change.after {
            Some(object) => Edit::Put(object.clone(), Presence::Any),
            None => Edit::Remove { object: change.object.clone(), allow_missing: false },
        };
        let revision = self.expected.or(Some(self.state.revision));
        let action = Action::Change(Change {
            edits: objects.iter().map(edit).collect(),
            preconditions: Preconditions { revision, etags: Vec::new() },
            confirm_timeout: self.timeout,
        });
        // A change gives an object without an owner to its author, or leaves it with its present owner.
        if self.preview(&action)? != objects {
            let why = "an object would have to return to having no owner: \
                       use `sluice rollback REVISION --force`, without --owner";
            return Err(Failure::new(ErrorReason::ResourceExists, why));
        }
        Ok(action)
    }

    fn preview(&self, action: &Action) -> Result<Vec<ObjectChange>, Failure> {
        let planned = self.state.preview(action, self.author);
        planned.map(|(_, record)| record.objects.to_vec()).map_err(|no| Failure::from(&no))
    }
}
