//! The `GatewayConfig` gRPC service.

mod change;
mod changes_service;
mod document;
mod draft;
mod gate;
mod other_hosts;
mod read;
mod rollback;
mod service;
mod size_limit;
mod traffic;
mod undo;
mod unseen_keys;
mod vtep_scripts;
mod watch;

use std::sync::Arc;
use std::time::Duration;

use bridge_model::preflight::truncation::{Tolerance, Truncation};
use bridge_model::replicated::{
    Author, Change, Edit, Etag, Preconditions, Presence, Replicated, RequestId,
};
use bridge_model::topology::{ObjectRef, Prune, Topology};
use bridge_model::types::Revision;
use prost::Message;
use proto::failure::Failure;
use proto::field::{self, bad};
use proto::release::Release;
use proto::resource;
use proto::v1::batch_change_request::step::Step;
use proto::v1::{self, ErrorReason};
use tokio::sync::{Semaphore, SemaphorePermit, watch as channel};
use tonic::{Extensions, Response, Status};

pub(super) use self::change::caught_up_state;
use self::change::{ChangeOptions, Changer, Outcome};
use self::document::exceeded;
pub use self::document::{Replacing, read_whole, truncated};
use self::draft::{Draft, DraftError, RequestedStep};
pub use self::gate::{Admitted, objected};
pub(super) use self::gate::{Candidate, Gatekeeper, Intent};
pub(super) use self::other_hosts::{Reach, notes_of_other_hosts};
pub(super) use self::rollback::Back;
pub(super) use self::size_limit::SizeBudget;
pub(super) use self::traffic::predict_traffic;
use self::unseen_keys::KeptKeys;
pub(super) use self::vtep_scripts::vtep_script_note;
pub use self::watch::StreamPermit;
use super::caller::{AccessControl, acting_as};
use super::survey::Surveyor;
use super::{Backend, LocalHost, failures, wire};
use cluster_security::audit::{Audit, Audited};

/// Maximum attempts of a masked update whose object changes concurrently.
const ATTEMPTS: usize = 8;
/// Maximum number of site documents that are parsed at once. With aliases, even a short one can take much memory.
const PARSERS: usize = 2;
static PARSER_SLOTS: Semaphore = Semaphore::const_new(PARSERS);
/// Allowed range of the timeout of a commit-confirmed change.
const CONFIRM_TIMEOUT_RANGE: std::ops::RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(24 * 3600);

/// Reads and changes the site. A clone is another handle to the same service.
#[derive(Clone, Debug)]
pub struct ConfigService {
    changer: Changer,
    access: AccessControl,
    watches: Arc<watch::Quotas>,
    stopping: channel::Receiver<bool>,
}

impl ConfigService {
    /// Creates the service for the member `backend` on `host`. Changes are recorded in `audit`. Watches end when
    /// `stopping` becomes true.
    pub fn new(
        backend: Arc<dyn Backend>,
        host: Arc<dyn LocalHost>,
        audit: Option<Audit>,
        stopping: channel::Receiver<bool>,
    ) -> Self {
        let watches = Arc::new(watch::Quotas::new());
        let access =
            AccessControl { backend: Arc::clone(&backend), host: Arc::clone(&host), audit };
        Self {
            changer: Changer { backend, host, gate: Gatekeeper::default() },
            access,
            watches,
            stopping,
        }
    }

    /// Returns a flag that becomes true when the API stops, so that other services can end their streams.
    pub fn stopping(&self) -> channel::Receiver<bool> {
        self.stopping.clone()
    }

    /// Runs the `work` of another local service's mutating method if the caller's role allows it, and records the
    /// result in the audit log.
    ///
    /// # Errors
    /// Fails if the role does not allow the method, or if `work` fails.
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
        self.access.perform(extensions, method, asked, work).await
    }

    /// Admits a stream of another local service, counting it against the watch quotas.
    ///
    /// # Errors
    /// Fails if too many streams are open.
    pub fn stream_permit(&self, extensions: &Extensions) -> Result<StreamPermit, Failure> {
        let consumer = watch::Consumer::of(extensions);
        Ok(StreamPermit::new(self.watches.take(consumer)?, self.stopping.clone(), consumer))
    }

    /// Changes the site from within [`Self::perform`] and returns the new revision. `request` is the request ID and a
    /// [`digest`](super::digest) of the request.
    ///
    /// # Errors
    /// Fails like the `Apply` method.
    pub async fn edit(
        &self,
        author: Author,
        edits: Vec<Edit>,
        request: (&str, u64),
        validate_only: bool,
    ) -> Result<Revision, Failure> {
        let change = Change { edits, ..Change::default() };
        let made =
            self.changer.change(change, change_options(author, request, validate_only)?).await;
        made.map(|outcome| outcome.revision).map_err(|rejected| rejected.failure)
    }

    pub(super) const fn access(&self) -> &AccessControl {
        &self.access
    }

    pub(super) fn surveyor(&self) -> Surveyor {
        let Changer { backend, host, .. } = &self.changer;
        Surveyor { backend: Arc::clone(backend), host: Arc::clone(host) }
    }

    fn backend(&self) -> &dyn Backend {
        &*self.changer.backend
    }

    fn host(&self) -> &dyn LocalHost {
        &*self.changer.host
    }

    /// Creates, updates or deletes one object.
    async fn change_object(
        &self,
        step: &Step,
        client: Release,
        options: ChangeOptions,
    ) -> Result<Outcome, Failure> {
        let (owner, force) = draft::ownership(step);
        let options = ChangeOptions { author: acting_as(options.author, owner, force)?, ..options };
        let confirm = confirm_timeout(draft::confirm_timeout(step))?;
        self.change_objects(&[RequestedStep { step, number: None }], client, 0, confirm, options)
            .await
    }

    /// Applies the steps as one change, and retries if they were based on stale state.
    async fn change_objects(
        &self,
        asked: &[RequestedStep<'_>],
        client: Release,
        expected: u64,
        confirm_timeout: Option<Duration>,
        options: ChangeOptions,
    ) -> Result<Outcome, Failure> {
        // A member that lags may not have the keys to keep yet.
        let mut state = if asked.iter().any(|step| step.may_keep_keys(client)) {
            caught_up_state(self.backend()).await
        } else {
            self.backend().state()
        };
        for attempt in 1.. {
            if self.changer.is_repeated(&options) {
                break;
            }
            let failure = match Draft::new(&state, asked, client) {
                Ok(draft) => {
                    let change = draft.change(wire::revision(expected), confirm_timeout);
                    match self.changer.change(change, options.clone()).await {
                        Ok(mut outcome) => {
                            outcome.notes.splice(..0, draft.note());
                            return Ok(outcome);
                        }
                        Err(rejected) if draft.is_outdated(&rejected) => draft.blame(rejected),
                        Err(rejected) => return Err(draft.blame(rejected)),
                    }
                }
                Err(DraftError::Invalid(failure)) => return Err(failure),
                Err(DraftError::Missing(failure)) if attempt > 1 => return Err(failure),
                Err(DraftError::Missing(failure)) => failure,
            };
            if attempt >= ATTEMPTS {
                return Err(failure);
            }
            state = match self.backend().read().await {
                Ok(state) => state,
                Err(_) if options.validate_only => return Err(failure),
                Err(no_leader) => return Err(no_leader),
            };
        }
        let nothing = Change::default();
        self.changer.change(nothing, options).await.map_err(|rejected| rejected.failure)
    }

    /// Builds the response to a change of one object, including the resulting object.
    fn object_response(
        &self,
        outcome: Outcome,
        object: Option<ObjectRef>,
        mut budget: SizeBudget,
    ) -> Response<v1::ChangeResponse> {
        let state = self.backend().state();
        let resource = object
            .and_then(|object| read::get_resource(&state, self.backend(), self.host(), &object));
        budget.spend(resource.as_ref().map_or(0, Message::encoded_len));
        Response::new(v1::ChangeResponse { resource, ..outcome.into_response(budget) })
    }

    /// Parses the request's document. Unless `prune` is set, it is parsed on top of the current site.
    async fn parse(
        &self,
        request: &v1::ApplyRequest,
        state: &Arc<Replicated>,
        author: &Author,
    ) -> Result<Topology, Failure> {
        let source = match request.source_name.as_str() {
            "" => "document".to_owned(),
            name => name.chars().take(256).collect(),
        };
        let text = request.document.clone();
        let (prune, allow_empty) = (request.prune, request.allow_empty);
        let (state, author, host) =
            (Arc::clone(state), author.clone(), Arc::clone(&self.changer.host));
        let slot = parser_slot().await?;
        in_background(move || {
            // The thread keeps the slot, because it runs on if the client gives up.
            let _slot = slot;
            if !prune {
                return document::read_part(&source, &text, &state.topology);
            }
            if allow_empty && Truncation::of(&text).is_some_and(|found| found.is_empty()) {
                return Ok(Topology::default());
            }
            let last = host.document_before(&text);
            let (last_document, tolerance) = (last.as_deref(), Tolerance::HalfOfSite);
            read_whole(
                &source,
                &text,
                &Replacing { state: &state, author: &author, last_document, tolerance },
            )
        })
        .await?
    }

    async fn apply_document(
        &self,
        request: &v1::ApplyRequest,
        client: Release,
        confirm_timeout: Option<Duration>,
        mut options: ChangeOptions,
    ) -> Result<Outcome, Failure> {
        let mut change = Change { confirm_timeout, ..Change::default() };
        let mut note = None;
        if !self.changer.is_repeated(&options) {
            // A member that lags may not have the objects to spare yet.
            let mut state = if request.prune && options.author.scope.is_limited() {
                caught_up_state(self.backend()).await
            } else {
                self.backend().state()
            };
            let mut parsed = self.parse(request, &state, &options.author).await;
            if parsed.is_err() && !request.prune {
                // The document may refer to objects that this member has not applied yet.
                let fresh = self.backend().read().await.ok();
                if let Some(fresh) = fresh.filter(|fresh| fresh.revision != state.revision) {
                    state = fresh;
                    parsed = self.parse(request, &state, &options.author).await;
                }
            }
            // The state that was just read may show that the request is a retry.
            if !self.changer.is_repeated(&options) {
                let (mut document, kept) = self.keep_unseen_keys(parsed?, request, client).await?;
                if request.prune {
                    document::spare(&mut document, &state.topology, &options.author);
                }
                let is_whole =
                    request.prune || state.topology.merge(&document, Prune::Keep) == document;
                let is_suspect = Truncation::of(&request.document).is_some();
                let is_as_written = kept.note.is_none() && options.author.scope.is_empty();
                let is_site_file = is_whole && !is_suspect && is_as_written;
                (note, change.preconditions.etags) = (kept.note, kept.etags);
                options.text = is_site_file.then(|| request.document.clone());
                options.overwrites = request.prune;
                change.edits = edits(document, request.prune);
                // Require the current revision for a document that looks truncated: it was checked only against that
                // revision, and this member may lag behind the leader.
                let harmless_at = is_suspect && request.prune && !request.allow_empty;
                change.preconditions.revision = wire::revision(request.expected_revision)
                    .or(harmless_at.then_some(state.revision));
            }
        }
        let made = self.changer.change(change, options).await;
        let mut outcome = made.map_err(|rejected| rejected.failure)?;
        outcome.notes.splice(..0, note);
        Ok(outcome)
    }

    /// Gives the objects of a request's document the keys that its client cannot see.
    async fn keep_unseen_keys(
        &self,
        mut document: Topology,
        request: &v1::ApplyRequest,
        client: Release,
    ) -> Result<(Topology, Kept), Failure> {
        if unseen_keys::at_risk(&document, client).next().is_none() {
            return Ok((document, Kept::default()));
        }
        // A member that lags may not have the keys to keep yet.
        let (state, text) = (caught_up_state(self.backend()).await, request.document.clone());
        let slot = parser_slot().await?;
        in_background(move || {
            let _slot = slot;
            let kept = KeptKeys::of_document(&mut document, &text, &state.topology, client);
            let note = kept.note("write it into the document with its default value");
            let etags = kept.0.into_iter().filter_map(|(object, _)| {
                let etag = Etag(state.stamps.get(&object)?.changed);
                Some((object, etag))
            });
            (document, Kept { note, etags: etags.collect() })
        })
        .await
    }

    async fn load_file(&self, options: ChangeOptions) -> Result<Outcome, Failure> {
        let state = self.backend().state();
        let (site, text) = self.host().site_file(Arc::clone(&state)).await?;
        // Require the revision from which the file was edited, unless the file already matches the current site.
        let revision = self
            .host()
            .site_file_revision(&text)
            .filter(|_| !state.topology.has_same_unowned(&site));
        // Require the current revision for a file that looks truncated: it was checked only against that revision, and
        // this member may lag behind the leader.
        let harmless_at = Truncation::of(&text).map(|_| state.revision);
        let preconditions = Preconditions { revision: revision.or(harmless_at), etags: Vec::new() };
        let options =
            ChangeOptions { overwrites: true, text: Some(text), is_reload: true, ..options };
        let edits = vec![Edit::Replace(Box::new(site))];
        let change = Change { edits, preconditions, confirm_timeout: None };
        self.changer.change(change, options).await.map_err(|rejected| {
            let refusal = match (rejected.failure.reason, revision) {
                (ErrorReason::RevisionMismatch, Some(began)) => failures::stale_site_file(began),
                (ErrorReason::LimitExceeded | ErrorReason::SiteInvalid, _) => rejected.failure,
                _ => return rejected.failure,
            };
            self.host().site_file_refused(&refusal);
            refusal
        })
    }

    /// Returns the local state if it has a change pending confirmation, and otherwise the result of a linearizable
    /// read.
    async fn read_pending_confirm(&self) -> Result<Arc<Replicated>, Failure> {
        let state = self.backend().state();
        if state.pending_confirm.is_some() { Ok(state) } else { self.backend().read().await }
    }
}

/// The outcome of keeping unseen keys in a document.
#[derive(Default)]
struct Kept {
    note: Option<String>,
    /// The versions of the objects that the keys were taken from.
    etags: Vec<(ObjectRef, Etag)>,
}

async fn parser_slot() -> Result<SemaphorePermit<'static>, Failure> {
    let slot = PARSER_SLOTS.acquire().await;
    slot.map_err(|error| Failure::new(ErrorReason::Internal, error.to_string()))
}

/// Runs work whose duration grows with the site on a blocking thread, so that it delays neither other requests nor
/// Raft.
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

/// Returns the reference to a resource's object. The name may be omitted if the spec contains it.
fn reference(resource: &v1::Resource) -> Option<ObjectRef> {
    let read = resource::read("resource", resource).map(|object| object.reference());
    read.or_else(|_| resource::object("name", &resource.name)).ok()
}

/// Converts a document to edits. Without pruning, each object gets its own edit, so that concurrent changes to other
/// objects are kept.
fn edits(document: Topology, prune: bool) -> Vec<Edit> {
    if prune {
        return vec![Edit::Replace(Box::new(document))];
    }
    let objects = document.all_objects().into_iter();
    objects.map(|object| Edit::Put(object, Presence::Any)).collect()
}

/// Validates the commit-confirmed timeout of a request.
pub(super) fn confirm_timeout(
    span: Option<&pbjson_types::Duration>,
) -> Result<Option<Duration>, Failure> {
    let Some(span) = span else { return Ok(None) };
    let time = wire::parse_duration("confirm_timeout", span)?;
    if CONFIRM_TIMEOUT_RANGE.contains(&time) {
        return Ok(Some(time));
    }
    Err(bad("confirm_timeout", &"expected 1 s to 24 h").into())
}

/// Builds the options of a change request.
fn change_options(
    author: Author,
    (id, digest): (&str, u64),
    validate_only: bool,
) -> Result<ChangeOptions, Failure> {
    let id = field::request_id("request_id", id)?;
    let request = id.map(|id| RequestId { id: id.to_owned(), digest });
    Ok(ChangeOptions {
        author,
        request,
        validate_only,
        overwrites: false,
        text: None,
        is_reload: false,
        intent: Intent::Edit,
    })
}
