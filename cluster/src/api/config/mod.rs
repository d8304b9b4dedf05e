//! The service `GatewayConfig`.

mod answer;
mod change;
mod document;
mod draft;
mod read;
mod service;
mod watch;

use std::sync::Arc;
use std::time::Duration;

use bridge_model::preflight::truncation::{Baseline, Tolerance, Truncation};
use bridge_model::replicated::{
    Action, Author, Change, Edit, Guards, Presence, Replicated, RequestId,
};
use bridge_model::topology::{ObjectRef, Prune, Topology};
use bridge_model::types::Revision;
use prost::Message;
use proto::failure::Failure;
use proto::field::{self, bad};
use proto::resource;
use proto::v1::batch_change_request::step::Step;
use proto::v1::{self, ErrorReason};
use tokio::sync::watch as channel;
use tonic::{Extensions, Response, Status};

pub(super) use self::answer::Room;
pub(super) use self::change::check_capacity;
use self::change::{Changer, Outcome, Plan, Rejected, Terms};
pub use self::document::{exceeded, read_whole, truncated};
use self::draft::{Asked, Draft, NoDraft};
pub use self::watch::StreamPermit;
use super::caller::Door;
use super::{Backend, LocalHost, failures, wire};
use cluster_security::audit::{Audit, Audited};

/// How often a masked update is made again because the object changed meanwhile.
const ATTEMPTS: usize = 8;
/// For how long a change may be on trial.
const TRIAL: std::ops::RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(24 * 3600);

/// Reads and changes the site. A clone is another handle to the same service.
#[derive(Clone, Debug)]
pub struct ConfigService {
    changer: Changer,
    door: Door,
    watches: Arc<watch::Quotas>,
    stopping: channel::Receiver<bool>,
}

impl ConfigService {
    /// The service of the member `backend` on `host`, which writes changes down in `audit`; its watches
    /// end when `stopping` becomes true.
    pub fn new(
        backend: Arc<dyn Backend>,
        host: Arc<dyn LocalHost>,
        audit: Option<Audit>,
        stopping: channel::Receiver<bool>,
    ) -> Self {
        let watches = Arc::new(watch::Quotas::new());
        let door = Door { backend: Arc::clone(&backend), audit };
        Self { changer: Changer { backend, host, meter: Arc::default() }, door, watches, stopping }
    }

    /// Becomes true when the API stops: the streams of other services end then, too.
    pub fn stopping(&self) -> channel::Receiver<bool> {
        self.stopping.clone()
    }

    /// Does the `work` of a changing method of another service of this host for whom the role allows
    /// it, and writes down what became of it.
    ///
    /// # Errors
    /// Those of `work`; the role does not allow it.
    pub async fn perform<T: Audited, F>(
        &self,
        extensions: &Extensions,
        method: &str,
        asked: (&str, &(impl Message + Audited)),
        work: impl FnOnce(Author) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        self.door.perform(extensions, method, asked, work).await
    }

    /// Lets a stream of another service of this host begin, under the limits of watches.
    ///
    /// # Errors
    /// Too many are open.
    pub fn stream_permit(&self, extensions: &Extensions) -> Result<StreamPermit, Failure> {
        let consumer = watch::Consumer::of(extensions);
        Ok(StreamPermit::new(self.watches.take(consumer)?, self.stopping.clone(), consumer))
    }

    /// Makes a change of the site within [`Self::perform`]; the site's revision after it. `request` is
    /// its id and a [`digest`](super::digest) of what it asks.
    ///
    /// # Errors
    /// As those of `Apply`.
    pub async fn edit(
        &self,
        author: Author,
        edits: Vec<Edit>,
        request: (&str, u64),
        validate_only: bool,
    ) -> Result<Revision, Failure> {
        let change = Change { edits, ..Change::default() };
        let made = self.changer.change(change, terms(author, request, validate_only)?).await;
        made.map(|outcome| outcome.revision).map_err(|rejected| rejected.failure)
    }

    fn backend(&self) -> &dyn Backend {
        &*self.changer.backend
    }

    fn host(&self) -> &dyn LocalHost {
        &*self.changer.host
    }

    /// Makes a change of one object.
    async fn change_object(&self, step: &Step, terms: Terms) -> Result<Outcome, Failure> {
        self.change_objects(&[Asked { step, number: None }], 0, terms).await
    }

    /// Makes changes of objects.
    async fn change_objects(
        &self,
        asked: &[Asked<'_>],
        expected: u64,
        terms: Terms,
    ) -> Result<Outcome, Failure> {
        let mut state = self.backend().state();
        for attempt in 1.. {
            if self.changer.is_repeated(terms.request.as_ref()) {
                break;
            }
            let failure = match Draft::new(&state, asked) {
                Ok(draft) => {
                    let change = draft.change(wire::revision(expected));
                    match self.changer.change(change, terms.clone()).await {
                        Ok(outcome) => return Ok(outcome),
                        Err(rejected) if draft.is_outdated(&rejected) => draft.blame(rejected),
                        Err(rejected) => return Err(draft.blame(rejected)),
                    }
                }
                Err(NoDraft::Bad(failure)) => return Err(failure),
                Err(NoDraft::Lacking(failure)) if attempt > 1 => return Err(failure),
                Err(NoDraft::Lacking(failure)) => failure,
            };
            if attempt >= ATTEMPTS {
                return Err(failure);
            }
            state = match self.backend().read().await {
                Ok(state) => state,
                Err(_) if terms.validate_only => return Err(failure),
                Err(no_leader) => return Err(no_leader),
            };
        }
        let nothing = Change::default();
        self.changer.change(nothing, terms).await.map_err(|rejected| rejected.failure)
    }

    /// The answer to a change of one object, with the object after it.
    fn answer(
        &self,
        outcome: Outcome,
        object: Option<ObjectRef>,
        mut room: Room,
    ) -> Response<v1::ChangeResponse> {
        let state = self.backend().state();
        let resource =
            object.and_then(|object| read::one(&state, self.backend(), self.host(), &object));
        room.spend(resource.as_ref().map_or(0, Message::encoded_len));
        Response::new(v1::ChangeResponse { resource, ..outcome.into_response(room) })
    }

    /// What a document says, laid over the site unless it is pruned.
    async fn parse(
        &self,
        request: &v1::ApplyRequest,
        state: &Replicated,
    ) -> Result<Topology, Failure> {
        let source = match request.source_name.as_str() {
            "" => "document".to_owned(),
            name => name.chars().take(256).collect(),
        };
        let text = request.document.clone();
        let (prune, allow_empty) = (request.prune, request.allow_empty);
        let (site, host) = (Arc::clone(&state.topology), Arc::clone(&self.changer.host));
        in_background(move || {
            if !prune {
                return document::read_part(&source, &text, &site);
            }
            if allow_empty && Truncation::of(&text).is_some_and(|found| found.is_empty()) {
                return Ok(Topology::default());
            }
            let last = host.document_before(&text);
            let (last_document, tolerance) = (last.as_deref(), Tolerance::HalfOfSite);
            read_whole(&source, &text, &Baseline { site: &site, last_document, tolerance })
        })
        .await?
    }

    async fn apply_document(
        &self,
        request: &v1::ApplyRequest,
        trial: Option<Duration>,
        mut terms: Terms,
    ) -> Result<Outcome, Failure> {
        let mut change = Change { trial, ..Change::default() };
        if !self.changer.is_repeated(terms.request.as_ref()) {
            let mut state = self.backend().state();
            let mut parsed = self.parse(request, &state).await;
            if parsed.is_err() && !request.prune {
                // It may refer to what this member does not know yet.
                let fresh = self.backend().read().await.ok();
                if let Some(fresh) = fresh.filter(|fresh| fresh.revision != state.revision) {
                    state = fresh;
                    parsed = self.parse(request, &state).await;
                }
            }
            // Unless the state that was just read has the request.
            if !self.changer.is_repeated(terms.request.as_ref()) {
                let document = parsed?;
                let is_whole =
                    request.prune || state.topology.merge(&document, Prune::Keep) == document;
                let is_suspect = Truncation::of(&request.document).is_some();
                terms.text = (is_whole && !is_suspect).then(|| request.document.clone());
                terms.overwrites = request.prune;
                change.edits = edits(document, request.prune);
                // It was found harmless for this revision only, and this member may lag behind.
                let harmless_at = is_suspect && request.prune && !request.allow_empty;
                change.guards.revision = wire::revision(request.expected_revision)
                    .or(harmless_at.then_some(state.revision));
            }
        }
        self.changer.change(change, terms).await.map_err(|rejected| rejected.failure)
    }

    async fn load_file(&self, terms: Terms) -> Result<Outcome, Failure> {
        let state = self.backend().state();
        let (site, text) = self.host().site_file(Arc::clone(&state.topology)).await?;
        // A file that says what is the case needs no guard.
        let revision = self.host().site_file_revision(&text).filter(|_| *state.topology != site);
        // It was found harmless for this revision only, and this member may lag behind.
        let harmless_at = Truncation::of(&text).map(|_| state.revision);
        let guards = Guards { revision: revision.or(harmless_at), etags: Vec::new() };
        let terms = Terms { overwrites: true, text: Some(text), ..terms };
        let edits = vec![Edit::Replace(Box::new(site))];
        let change = Change { edits, guards, trial: None };
        self.changer.change(change, terms).await.map_err(|rejected| match revision {
            Some(began) if rejected.failure.reason == ErrorReason::RevisionMismatch => {
                failures::older_file(began)
            }
            _ if rejected.failure.reason == ErrorReason::LimitExceeded => {
                self.host().site_file_refused(&rejected.failure);
                rejected.failure
            }
            _ => rejected.failure,
        })
    }

    async fn roll_back(
        &self,
        request: &v1::RollbackRequest,
        terms: Terms,
    ) -> Result<Outcome, Rejected> {
        let terms = Terms { overwrites: true, ..terms };
        let expected = wire::revision(request.expected_revision);
        if let Some(to) = wire::revision(request.to_revision) {
            let plan = move |state: &Replicated| -> Plan {
                if let Some(expected) = expected.filter(|expected| *expected != state.revision) {
                    return Err(bridge_model::replicated::Refusal::RevisionMismatch {
                        expected,
                        actual: state.revision,
                    });
                }
                let site = state.site_at(to)?;
                let differences = state.topology.diff(&site);
                Ok((Arc::new(site), differences))
            };
            return self.changer.perform(Action::Rollback { to, expected }, plan, terms).await;
        }
        let state = self.on_trial().await?;
        let Some(trial) = state.trial else {
            let remedy = "to undo an older change, name the revision to go back to: \
                          `sluice rollback REVISION` (see `sluice history`)";
            return Err(failures::nothing_on_trial(remedy).into());
        };
        let before = state.history.records().rev().map(|record| record.revision);
        let before = before.filter(|revision| *revision < trial.revision).max();
        let before = before.unwrap_or_else(|| state.history.oldest());
        let plan = move |state: &Replicated| -> Plan {
            let site = state.site_at(before)?;
            let differences = state.topology.diff(&site);
            Ok((Arc::new(site), differences))
        };
        let action = Action::Revert { revision: trial.revision, expired: false };
        self.changer.perform(action, plan, terms).await
    }

    /// A state with a change on trial, if there is any.
    async fn on_trial(&self) -> Result<Arc<Replicated>, Failure> {
        let state = self.backend().state();
        if state.trial.is_some() { Ok(state) } else { self.backend().read().await }
    }
}

/// Does work whose time grows with the site, so that other requests and consensus do not wait for it.
async fn in_background<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| Failure::new(ErrorReason::Internal, error.to_string()))
}

impl Audited for Outcome {
    fn objects(&self) -> Vec<String> {
        self.differences.iter().map(|difference| difference.object.to_string()).collect()
    }
}

/// The object that a resource is about. The name may be left out where the spec has it.
fn reference(resource: &v1::Resource) -> Option<ObjectRef> {
    let read = resource::read("resource", resource).map(|object| object.reference());
    read.or_else(|_| resource::object("name", &resource.name)).ok()
}

/// A document as edits: without pruning every object for itself, so that what others change at the
/// same moment stays.
fn edits(document: Topology, prune: bool) -> Vec<Edit> {
    if prune {
        return vec![Edit::Replace(Box::new(document))];
    }
    let objects = document.all_objects().into_iter();
    objects.map(|object| Edit::Put(object, Presence::Any)).collect()
}

/// The time that a change is on trial, if it is.
fn trial(request: &v1::ApplyRequest) -> Result<Option<Duration>, Failure> {
    let Some(span) = &request.confirm_timeout else { return Ok(None) };
    let time = wire::span("confirm_timeout", span)?;
    if TRIAL.contains(&time) {
        return Ok(Some(time));
    }
    Err(bad("confirm_timeout", &"expected 1 s to 24 h").into())
}

/// What a changing request promises.
fn terms(author: Author, (id, digest): (&str, u64), validate_only: bool) -> Result<Terms, Failure> {
    let id = field::request_id("request_id", id)?;
    let request = id.map(|id| RequestId { id: id.to_owned(), digest });
    Ok(Terms { author, request, validate_only, overwrites: false, text: None })
}
