//! Converts create, update and delete requests to edits. Only an update reads the local state, for the fields
//! that it keeps. An etag guards that read, so the state machine refuses the edit if the object has changed.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::replicated::{Change, Edit, Etag, Object, Preconditions, Presence, Replicated};
use bridge_model::topology::ObjectRef;
use bridge_model::types::Revision;
use proto::failure::{BadField, Failure};
use proto::field::bad;
use proto::release::Release;
use proto::resource;
use proto::v1::batch_change_request::step::Step;
use proto::v1::{self, ErrorReason};

use super::super::failures;
use super::change::Rejected;
use super::unseen_keys::KeptKeys;

/// Maximum number of steps in a batch.
pub(super) const STEP_LIMIT: usize = 10_000;

/// One requested step, with the batch index that prefixes its field paths in errors.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestedStep<'a> {
    pub(super) step: &'a Step,
    /// The step's index in a batch, or `None` for a single request.
    pub(super) number: Option<usize>,
}

/// The reason why a request cannot be converted to edits.
#[derive(Debug)]
pub(super) enum DraftError {
    /// The request is invalid, regardless of the site.
    Invalid(Failure),
    /// The local state lacks an object that the request needs.
    Missing(Failure),
}

/// The edits of a request and the preconditions that they depend on.
#[derive(Debug, Default)]
pub(super) struct Draft {
    edits: Vec<Edit>,
    etags: Vec<(ObjectRef, Etag)>,
    /// The indices of the steps that concern each object, in order.
    steps: BTreeMap<ObjectRef, Vec<usize>>,
    /// The objects that were read from the local state.
    read: Vec<ObjectRef>,
    /// The state of each edited object after the steps so far. `None` means deleted.
    edited: BTreeMap<ObjectRef, Option<Object>>,
    kept: KeptKeys,
}

impl Draft {
    /// Builds the edits for the steps in `asked`, based on `state`, for a client of the release `client`.
    pub(super) fn new(
        state: &Replicated,
        asked: &[RequestedStep<'_>],
        client: Release,
    ) -> Result<Self, DraftError> {
        let mut draft = Self::default();
        for asked in asked {
            let added = match asked.step {
                Step::Create(request) => draft.create(asked, request),
                Step::Update(request) => draft.update(state, asked, request, client),
                Step::Delete(request) => draft.delete(asked, request),
            };
            added.map_err(|no| no.of_step(asked.number))?;
        }
        Ok(draft)
    }

    /// Returns the edits and their preconditions (revision and etags) as one change.
    pub(super) fn change(
        &self,
        expected: Option<Revision>,
        confirm_timeout: Option<Duration>,
    ) -> Change {
        let preconditions = Preconditions { revision: expected, etags: self.etags.clone() };
        Change { edits: self.edits.clone(), preconditions, confirm_timeout }
    }

    /// Says which keys were kept although the request left them out.
    pub(super) fn note(&self) -> Option<String> {
        self.kept.note("name it in update_mask")
    }

    /// Whether the change was refused only because the draft was based on stale state.
    pub(super) fn is_outdated(&self, rejected: &Rejected) -> bool {
        let reasons =
            [ErrorReason::EtagMismatch, ErrorReason::ResourceExists, ErrorReason::ResourceNotFound];
        reasons.contains(&rejected.failure.reason)
            && !rejected.failure.metadata.contains_key("owner")
            && rejected.objects.iter().any(|object| self.read.contains(object))
    }

    /// Returns the failure, annotated with the index of the failing step if this is a batch.
    pub(super) fn blame(&self, rejected: Rejected) -> Failure {
        let steps = rejected.objects.iter().filter_map(|object| self.steps.get(object));
        // A conflict with an existing object is attributed to the first step that creates the object. Limits apply to
        // the site after all steps, so a violation is attributed to the last step.
        let is_limit = rejected.failure.reason == ErrorReason::SiteInvalid;
        let mut at = steps.filter_map(|steps| if is_limit { steps.last() } else { steps.first() });
        match at.next() {
            Some(step) => rejected.failure.with("step", step),
            None => rejected.failure,
        }
    }

    fn add(
        &mut self,
        asked: &RequestedStep<'_>,
        object: ObjectRef,
        edit: Edit,
        after: Option<Object>,
    ) {
        if let Some(number) = asked.number {
            self.steps.entry(object.clone()).or_default().push(number);
        }
        self.edited.insert(object, after);
        self.edits.push(edit);
    }

    fn create(
        &mut self,
        asked: &RequestedStep<'_>,
        request: &v1::CreateResourceRequest,
    ) -> Result<(), DraftError> {
        let path = asked.path("create", "resource");
        let object = resource::read(&path, require_resource(&path, request.resource.as_ref())?)?;
        let put = Edit::Put(object.clone(), Presence::Absent);
        self.add(asked, object.reference(), put, Some(object));
        Ok(())
    }

    fn update(
        &mut self,
        state: &Replicated,
        asked: &RequestedStep<'_>,
        request: &v1::UpdateResourceRequest,
        client: Release,
    ) -> Result<(), DraftError> {
        let path = asked.path("update", "resource");
        let wanted = require_resource(&path, request.resource.as_ref())?;
        let etag = resource::etag(&format!("{path}.etag"), &wanted.etag)?;
        let mask = request.update_mask.as_ref().map_or(&[][..], |mask| &mask.paths);
        let replacement = mask.is_empty().then(|| resource::read(&path, wanted)).transpose()?;
        let reference = match &replacement {
            Some(object) => object.reference(),
            None => resource::object(&format!("{path}.name"), &wanted.name)?,
        };
        let made = self.edited.get(&reference).cloned();
        let is_of_state = made.is_none();
        let before = made.unwrap_or_else(|| state.topology.object(&reference));
        let (mut whole, mut kept) = (None, Vec::new());
        if let Some(current) = before.as_ref().map(v1::Resource::from) {
            let merged = if mask.is_empty() {
                Ok(wanted.clone())
            } else {
                resource::merge(&current, wanted, mask)
            };
            let merged = whole.insert(merged.map_err(|bad| asked.at_update(bad))?);
            kept = resource::keep_unseen_keys(&current, merged, mask, client);
        }
        if !kept.is_empty() {
            self.kept.0.push((reference.clone(), kept));
        } else if let Some(object) = replacement {
            let presence = if request.allow_missing { Presence::Any } else { Presence::Present };
            self.guard(reference.clone(), etag);
            self.add(asked, reference, Edit::Put(object.clone(), presence), Some(object));
            return Ok(());
        }
        let (object, presence) = match &whole {
            Some(whole) => (resource::read(&path, whole)?, Presence::Present),
            // The object does not exist, so the mask has no fields to preserve.
            None if request.allow_missing && is_of_state => {
                (resource::read(&path, wanted)?, Presence::Absent)
            }
            None if request.allow_missing => (resource::read(&path, wanted)?, Presence::Any),
            None => return Err(DraftError::Missing(failures::not_found(&wanted.name))),
        };
        let stamp = state.stamps.get(&reference).filter(|_| is_of_state);
        self.guard(reference.clone(), etag.or(stamp.map(|stamp| Etag(stamp.changed))));
        // Retry only if the client gave no etag; a client that gave one gets the mismatch error.
        if is_of_state && etag.is_none() {
            self.read.push(reference.clone());
        }
        self.add(asked, reference, Edit::Put(object.clone(), presence), Some(object));
        Ok(())
    }

    fn delete(
        &mut self,
        asked: &RequestedStep<'_>,
        request: &v1::DeleteResourceRequest,
    ) -> Result<(), DraftError> {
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

impl RequestedStep<'_> {
    /// Whether the step replaces an object that may have keys which the client cannot see.
    pub(super) fn may_keep_keys(&self, client: Release) -> bool {
        let Step::Update(update) = self.step else { return false };
        update.update_mask.as_ref().is_none_or(|mask| mask.paths.is_empty())
            && update.resource.iter().any(|it| resource::unseen_keys(it, client).next().is_some())
    }

    fn path(&self, step: &str, field: &str) -> String {
        match self.number {
            Some(number) => format!("steps[{number}].{step}.{field}"),
            None => field.to_owned(),
        }
    }

    /// Prefixes the field path of an error with this update step's path.
    fn at_update(&self, error: BadField) -> BadField {
        BadField { field: self.path("update", &error.field), ..error }
    }
}

impl DraftError {
    fn of_step(self, number: Option<usize>) -> Self {
        let Some(number) = number else { return self };
        match self {
            Self::Invalid(failure) => Self::Invalid(failure.with("step", &number)),
            Self::Missing(failure) => Self::Missing(failure.with("step", &number)),
        }
    }
}

impl From<BadField> for DraftError {
    fn from(bad: BadField) -> Self {
        Self::Invalid(bad.into())
    }
}

fn require_resource<'a>(
    path: &str,
    resource: Option<&'a v1::Resource>,
) -> Result<&'a v1::Resource, BadField> {
    resource.ok_or_else(|| bad(path, &"not set: expected the object"))
}

/// The `owner` and `force` of a step.
pub(super) fn ownership(step: &Step) -> (&str, bool) {
    match step {
        Step::Create(request) => (&request.owner, request.force),
        Step::Update(request) => (&request.owner, request.force),
        Step::Delete(request) => (&request.owner, request.force),
    }
}

/// The `confirm_timeout` of a step.
pub(super) const fn confirm_timeout(step: &Step) -> Option<&pbjson_types::Duration> {
    match step {
        Step::Create(request) => request.confirm_timeout.as_ref(),
        Step::Update(request) => request.confirm_timeout.as_ref(),
        Step::Delete(request) => request.confirm_timeout.as_ref(),
    }
}

/// Validates and returns the steps of a batch.
pub(super) fn steps(request: &v1::BatchChangeRequest) -> Result<Vec<RequestedStep<'_>>, BadField> {
    let count = request.steps.len();
    if count > STEP_LIMIT {
        let why = format!(
            "{count} steps exceed the limit of {STEP_LIMIT}: split them into several batches"
        );
        return Err(bad("steps", &why));
    }
    let step = |(number, step): (usize, &'_ v1::batch_change_request::Step)| {
        let missing = || bad(&format!("steps[{number}]"), &"expected create, update or delete");
        let step = step.step.as_ref().ok_or_else(missing)?;
        if confirm_timeout(step).is_some_and(|own| Some(own) != request.confirm_timeout.as_ref()) {
            return Err(bad(&format!("steps[{number}]"), &"set `confirm_timeout` on the batch"));
        }
        let (owner, force) = ownership(step);
        if !owner.is_empty() && owner != request.owner || force && !request.force {
            return Err(bad(&format!("steps[{number}]"), &"set `owner` and `force` on the batch"));
        }
        Ok(())
    };
    request.steps.iter().enumerate().try_for_each(step)?;
    let asked = request.steps.iter().enumerate();
    Ok(asked
        .filter_map(|(number, step)| {
            Some(RequestedStep { step: step.step.as_ref()?, number: Some(number) })
        })
        .collect())
}
