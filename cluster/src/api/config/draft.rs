//! From requests for objects to edits. Of the state at hand it takes only what a masked update leaves
//! out, and guards that, so that the state machine refuses when it has changed.

use std::collections::BTreeMap;

use bridge_model::replicated::{Change, Edit, Etag, Guards, Object, Presence, Replicated};
use bridge_model::topology::ObjectRef;
use bridge_model::types::Revision;
use proto::failure::{BadField, Failure};
use proto::field::bad;
use proto::resource;
use proto::v1::batch_change_request::step::Step;
use proto::v1::{self, ErrorReason};

use super::super::failures;
use super::change::Rejected;

/// The most steps of a batch.
pub(super) const STEP_LIMIT: usize = 10_000;

/// One step, and what stands before its fields in the path of a mistake.
#[derive(Clone, Copy, Debug)]
pub(super) struct Asked<'a> {
    pub(super) step: &'a Step,
    /// Its number in a batch; `None`: it is the request itself.
    pub(super) number: Option<usize>,
}

/// Why there are no edits.
#[derive(Debug)]
pub(super) enum NoDraft {
    /// The request has a mistake, whatever the site is.
    Bad(Failure),
    /// The state at hand does not have what the request needs.
    Lacking(Failure),
}

/// Edits, and what they rest on.
#[derive(Debug, Default)]
pub(super) struct Draft {
    edits: Vec<Edit>,
    etags: Vec<(ObjectRef, Etag)>,
    /// Which steps are about an object, in order.
    steps: BTreeMap<ObjectRef, Vec<usize>>,
    /// Objects of which something was read from the state at hand.
    read: Vec<ObjectRef>,
    /// What the steps so far made of objects.
    made: BTreeMap<ObjectRef, Option<Object>>,
}

impl Draft {
    /// The edits of `asked` over `state`.
    pub(super) fn new(state: &Replicated, asked: &[Asked<'_>]) -> Result<Self, NoDraft> {
        let mut draft = Self::default();
        for asked in asked {
            let added = match asked.step {
                Step::Create(request) => draft.create(asked, request),
                Step::Update(request) => draft.update(state, asked, request),
                Step::Delete(request) => draft.delete(asked, request),
            };
            added.map_err(|no| no.of_step(asked.number))?;
        }
        Ok(draft)
    }

    /// The change that they make.
    pub(super) fn change(&self, expected: Option<Revision>) -> Change {
        let guards = Guards { revision: expected, etags: self.etags.clone() };
        Change { edits: self.edits.clone(), guards, trial: None }
    }

    /// Whether the change was refused only because what it was made from is old.
    pub(super) fn is_outdated(&self, rejected: &Rejected) -> bool {
        let reasons =
            [ErrorReason::EtagMismatch, ErrorReason::ResourceExists, ErrorReason::ResourceNotFound];
        reasons.contains(&rejected.failure.reason)
            && rejected.objects.iter().any(|object| self.read.contains(object))
    }

    /// The failure, with the number of the step that is at fault if this is a batch.
    pub(super) fn blame(&self, rejected: Rejected) -> Failure {
        let steps = rejected.objects.iter().filter_map(|object| self.steps.get(object));
        // What exists already is refused at the first step that makes it; the limits are those of the
        // site after all steps, so the last one is at fault.
        let is_limit = rejected.failure.reason == ErrorReason::SiteInvalid;
        let mut at = steps.filter_map(|steps| if is_limit { steps.last() } else { steps.first() });
        match at.next() {
            Some(step) => rejected.failure.with("step", step),
            None => rejected.failure,
        }
    }

    fn add(&mut self, asked: &Asked<'_>, object: ObjectRef, edit: Edit, after: Option<Object>) {
        if let Some(number) = asked.number {
            self.steps.entry(object.clone()).or_default().push(number);
        }
        self.made.insert(object, after);
        self.edits.push(edit);
    }

    fn create(
        &mut self,
        asked: &Asked<'_>,
        request: &v1::CreateResourceRequest,
    ) -> Result<(), NoDraft> {
        let path = asked.path("create", "resource");
        let object = resource::read(&path, wanted(&path, request.resource.as_ref())?)?;
        let put = Edit::Put(object.clone(), Presence::Absent);
        self.add(asked, object.reference(), put, Some(object));
        Ok(())
    }

    fn update(
        &mut self,
        state: &Replicated,
        asked: &Asked<'_>,
        request: &v1::UpdateResourceRequest,
    ) -> Result<(), NoDraft> {
        let path = asked.path("update", "resource");
        let wanted = wanted(&path, request.resource.as_ref())?;
        let etag = resource::etag(&format!("{path}.etag"), &wanted.etag)?;
        let presence = if request.allow_missing { Presence::Any } else { Presence::Present };
        let mask = request.update_mask.as_ref().filter(|mask| !mask.paths.is_empty());
        let Some(mask) = mask else {
            let object = resource::read(&path, wanted)?;
            self.guard(object.reference(), etag);
            let put = Edit::Put(object.clone(), presence);
            self.add(asked, object.reference(), put, Some(object));
            return Ok(());
        };
        let reference = resource::object(&format!("{path}.name"), &wanted.name)?;
        let made = self.made.get(&reference).cloned();
        let is_of_state = made.is_none();
        let before = made.unwrap_or_else(|| state.topology.object(&reference));
        let (object, presence) = match &before {
            Some(object) => {
                let whole = resource::merge(&object.into(), wanted, &mask.paths);
                let whole = whole.map_err(|bad| asked.at_update(bad))?;
                (resource::read(&path, &whole)?, Presence::Present)
            }
            // There is nothing to leave as it is.
            None if request.allow_missing && is_of_state => {
                (resource::read(&path, wanted)?, Presence::Absent)
            }
            None if request.allow_missing => (resource::read(&path, wanted)?, Presence::Any),
            None => return Err(NoDraft::Lacking(failures::not_found(&wanted.name))),
        };
        let stamp = state.stamps.get(&reference).filter(|_| is_of_state);
        self.guard(reference.clone(), etag.or(stamp.map(|stamp| Etag(stamp.changed))));
        // A client that insists on a version is told that it has changed.
        if is_of_state && etag.is_none() {
            self.read.push(reference.clone());
        }
        self.add(asked, reference, Edit::Put(object.clone(), presence), Some(object));
        Ok(())
    }

    fn delete(
        &mut self,
        asked: &Asked<'_>,
        request: &v1::DeleteResourceRequest,
    ) -> Result<(), NoDraft> {
        let object = resource::object(&asked.path("delete", "name"), &request.name)?;
        let etag = resource::etag(&asked.path("delete", "etag"), &request.etag)?;
        self.guard(object.clone(), etag);
        let allow_missing = request.allow_missing;
        self.add(asked, object.clone(), Edit::Remove { object, allow_missing }, None);
        Ok(())
    }

    fn guard(&mut self, object: ObjectRef, etag: Option<Etag>) {
        self.etags.extend(etag.map(|etag| (object, etag)));
    }
}

impl Asked<'_> {
    fn path(&self, step: &str, field: &str) -> String {
        match self.number {
            Some(number) => format!("steps[{number}].{step}.{field}"),
            None => field.to_owned(),
        }
    }

    /// A mistake in a field of an update.
    fn at_update(&self, mistake: BadField) -> BadField {
        BadField { field: self.path("update", &mistake.field), ..mistake }
    }
}

impl NoDraft {
    fn of_step(self, number: Option<usize>) -> Self {
        let Some(number) = number else { return self };
        match self {
            Self::Bad(failure) => Self::Bad(failure.with("step", &number)),
            Self::Lacking(failure) => Self::Lacking(failure.with("step", &number)),
        }
    }
}

impl From<BadField> for NoDraft {
    fn from(bad: BadField) -> Self {
        Self::Bad(bad.into())
    }
}

fn wanted<'a>(
    path: &str,
    resource: Option<&'a v1::Resource>,
) -> Result<&'a v1::Resource, BadField> {
    resource.ok_or_else(|| bad(path, &"not set: expected the object"))
}

/// The steps of a batch.
pub(super) fn steps(request: &v1::BatchChangeRequest) -> Result<Vec<Asked<'_>>, BadField> {
    let count = request.steps.len();
    if count > STEP_LIMIT {
        let why = format!(
            "{count} steps exceed the limit of {STEP_LIMIT}: split them into several batches"
        );
        return Err(bad("steps", &why));
    }
    let step = |(number, step): (usize, &'_ v1::batch_change_request::Step)| {
        let missing = || bad(&format!("steps[{number}]"), &"expected create, update or delete");
        step.step.as_ref().map(|_| ()).ok_or_else(missing)
    };
    request.steps.iter().enumerate().try_for_each(step)?;
    let asked = request.steps.iter().enumerate();
    Ok(asked
        .filter_map(|(number, step)| {
            Some(Asked { step: step.step.as_ref()?, number: Some(number) })
        })
        .collect())
}
