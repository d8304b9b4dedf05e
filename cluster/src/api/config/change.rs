//! Validates and commits a change of the site.
//!
//! The steps are: preview the change on the local state, take it through the gate, check that this host can run the result,
//! propose it, and wait for the workers. A refusal of the preview is rechecked after a linearizable read, so it is as
//! reliable as a refusal by the leader.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{
    Action, Answer, Author, Change, Member, MemberRole, NodeId, ObjectChange, Refusal, Replicated,
    RequestId, WallTime,
};
use bridge_model::topology::{Difference, ObjectRef, Topology};
use bridge_model::types::Revision;
use prost::Message as _;
use proto::failure::Failure;
use proto::v1::ErrorReason;
use tokio::time::Instant;
use tonic::metadata::MetadataMap;

use super::super::{Backend, LocalHost, fingerprint, wire};
use super::gate::{Admitted, Candidate, Gatekeeper, Intent};
use super::size_limit::{Offset, SizeBudget};
use super::{Reach, in_background, notes_of_other_hosts, predict_traffic};
use crate::host::SILENCE;

/// How long a response waits for the workers to apply the change.
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum time that a request waits for this member to catch up with the leader.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// The options of a change request.
#[derive(Clone, Debug)]
pub(super) struct ChangeOptions {
    pub(super) author: Author,
    /// The request ID, which makes retries idempotent.
    pub(super) request: Option<RequestId>,
    /// Report what would change without committing it.
    pub(super) validate_only: bool,
    /// The site is given as a whole, so it may replace a site file that was refused.
    pub(super) overwrites: bool,
    /// The source text of the site document.
    pub(super) text: Option<String>,
    /// Whether `text` was read from the site file.
    pub(super) is_reload: bool,
    pub(super) intent: Intent,
}

/// The result of a successful or validated change.
#[derive(Clone, Debug, Default)]
pub(super) struct Outcome {
    /// The revision of the site after the change.
    pub(super) revision: Revision,
    /// The differences that were made, or would be made.
    pub(super) differences: Vec<Difference>,
    /// The position of the differences in the history, if the change was committed.
    pub(super) recorded: Option<Offset>,
    /// Notes from the site compiler.
    pub(super) notes: Vec<String>,
    /// Whether every worker of this host runs the revision.
    pub(super) programmed: bool,
    /// Time from the request until the wait for the workers ended.
    pub(super) elapsed: Duration,
    /// The deadline at which a commit-confirmed change is rolled back unless confirmed.
    pub(super) deadline: Option<WallTime>,
    /// The name of the leader that committed the change.
    pub(super) leader: String,
    /// Unreachable members, which apply the change when they return.
    pub(super) silent: Vec<String>,
    /// Of a dry run: the effects on traffic.
    pub(super) traffic: Option<proto::v1::TrafficImpact>,
    /// Of a dry run: the owner that the author acts as, or an empty text.
    pub(super) acting_owner: Option<String>,
    /// Of a dry run: the terms of the author's scope, if it has limits.
    pub(super) acting_scope: Vec<String>,
}

/// A rejected change, with enough detail for a batch to name the failing step.
#[derive(Clone, Debug)]
pub(super) struct Rejected {
    /// The error that the API returns.
    pub(super) failure: Failure,
    /// The objects at fault, as far as they are known.
    pub(super) objects: Vec<ObjectRef>,
}

impl From<Failure> for Rejected {
    fn from(failure: Failure) -> Self {
        let named = failure.metadata.get("object");
        let object = named.and_then(|name| proto::resource::object("object", name).ok());
        let fields = failure.fields.iter();
        let fields = fields.filter_map(|bad| proto::resource::object("object", &bad.field).ok());
        let objects = object.into_iter().chain(fields).collect();
        Self { failure, objects }
    }
}

impl From<Refusal> for Rejected {
    fn from(refusal: Refusal) -> Self {
        Failure::from(&refusal).into()
    }
}

/// Returns a digest of the request's fingerprint or, without one, of the method name and the request.
pub(super) fn digest(metadata: &MetadataMap, method: &str, request: &impl prost::Message) -> u64 {
    if let Some(digest) = fingerprint(metadata) {
        return digest;
    }
    let mut bytes = method.as_bytes().to_vec();
    bytes.push(0);
    bytes.extend(request.encode_to_vec());
    super::super::digest(&bytes)
}

/// Returns the newest state, as a dry run needs it, whose revision clients pin. A member that lags catches up first. If
/// it cannot, this is the local state.
pub(in crate::api) async fn caught_up_state(backend: &dyn Backend) -> Arc<Replicated> {
    if backend.status().leader.is_some()
        && let Ok(Ok(state)) = tokio::time::timeout(CATCH_UP_TIMEOUT, backend.read()).await
    {
        return state;
    }
    backend.state()
}

/// The preview of an action.
struct Plan {
    site: Arc<Topology>,
    objects: Vec<ObjectChange>,
    differences: Vec<Difference>,
    /// Whether the author acts as an owner, and changes only that owner's objects.
    is_owned: bool,
}

impl Plan {
    fn new(state: &Replicated, action: &Action, author: &Author) -> Result<Self, Refusal> {
        let (site, record) = state.preview(action, author)?;
        let owner = author.owner();
        let is_owned = owner.is_some() && record.objects.iter().all(|change| change.is_of(owner));
        let differences = record.differences();
        Ok(Self { site, objects: record.objects.to_vec(), differences, is_owned })
    }
}

/// Validates and proposes changes of the site.
#[derive(Clone, Debug)]
pub(super) struct Changer {
    pub(super) backend: Arc<dyn Backend>,
    pub(super) host: Arc<dyn LocalHost>,
    pub(super) gate: Gatekeeper,
}

impl Changer {
    /// Whether the request ID was already answered. If so, the state machine holds the original answer, and local
    /// checks must not refuse the retry.
    pub(super) fn is_repeated(&self, options: &ChangeOptions) -> bool {
        let Some(request) = &options.request else { return false };
        self.backend.state().answered(request, &options.author).is_some()
    }

    /// Commits a change of the site, or only validates it.
    pub(super) async fn change(
        &self,
        change: Change,
        options: ChangeOptions,
    ) -> Result<Outcome, Rejected> {
        self.perform(Action::Change(change), options).await
    }

    /// Commits `action`, or only validates it.
    pub(super) async fn perform(
        &self,
        action: Action,
        options: ChangeOptions,
    ) -> Result<Outcome, Rejected> {
        let begun = Instant::now();
        if self.is_repeated(&options) {
            return self.use_request_id(options, begun).await;
        }
        let asked = Arc::new((action.clone(), options.author.clone()));
        let preview = |state: &Arc<Replicated>| {
            let (asked, state) = (Arc::clone(&asked), Arc::clone(state));
            in_background(move || Plan::new(&state, &asked.0, &asked.1))
        };
        let mut state = if options.validate_only {
            caught_up_state(&*self.backend).await
        } else {
            self.backend.state()
        };
        let mut planned = preview(&state).await?;
        let idle = matches!(&planned, Ok(plan) if plan.differences.is_empty());
        if planned.is_err() || idle {
            // A refusal or an empty change ends the request, so neither may be based on stale state.
            match self.backend.read().await {
                Ok(fresh) => state = fresh,
                Err(_) if options.validate_only => {}
                Err(failure) => return Err(failure.into()),
            }
            if self.is_repeated(&options) {
                return self.use_request_id(options, begun).await;
            }
            planned = preview(&state).await?;
        }
        if let Err(refusal) = &planned
            && options.request.is_some()
            && !options.validate_only
        {
            // Have the log record the refusal, so that a duplicate of the request that is still in flight cannot
            // succeed.
            return self.use_request_id(options, begun).await.map_err(|rejected| {
                let is_void = rejected.failure.reason == ErrorReason::RevisionCompacted;
                if is_void { refusal.clone().into() } else { rejected }
            });
        }
        let Plan { site, objects, differences, is_owned } = planned?;
        let idle = differences.is_empty();
        let candidate = Candidate {
            intent: options.intent,
            action,
            author: options.author.clone(),
            state: Arc::clone(&state),
            site: Arc::clone(&site),
        };
        let admitted = self.gate.admit(&self.host, candidate).await?;
        let mut notes = if is_owned {
            self.host.check_owned(Arc::clone(&site)).await?
        } else {
            self.check_with_site_file(&site, &options, idle).await?
        };
        let reach = if options.validate_only { Reach::Affected } else { Reach::Named };
        let change = (&*state, &*site, objects.as_slice());
        let others = notes_of_other_hosts(&*self.backend, change, reach, &notes).await;
        notes.extend(others);
        notes.splice(..0, super::vtep_script_note(&state.topology, &site).await?);
        let rest = Outcome { revision: state.revision, differences, notes, ..Outcome::default() };
        if options.validate_only {
            let traffic = Some(predict_traffic(&*self.backend, &*self.host, &state, &site).await?);
            let owner = options.author.owner().map_or_default(ToString::to_string);
            let scope = &options.author.scope;
            let acting_scope = if scope.is_limited() { scope.terms() } else { Vec::new() };
            return Ok(Outcome { traffic, acting_owner: Some(owner), acting_scope, ..rest });
        }
        match options.text {
            Some(text) if options.is_reload => self.host.offer_loaded_file(&site, text),
            Some(text) => self.host.offer_text(&site, text),
            None => {}
        }
        if idle && options.request.is_none() {
            return Ok(self.wait_for_workers(rest, begun).await);
        }
        let proposed = self.backend.append(admitted, options.author, options.request).await?;
        let outcome = self.outcome(&proposed.answer, Some(proposed.leader), rest)?;
        Ok(self.wait_for_workers(outcome, begun).await)
    }

    /// Checks that this host can run `site`, and that its site file holds no edit that would be lost. Returns the notes.
    async fn check_with_site_file(
        &self,
        site: &Arc<Topology>,
        options: &ChangeOptions,
        idle: bool,
    ) -> Result<Vec<String>, Failure> {
        let lenient = options.overwrites || options.validate_only || idle;
        let mut notes = if options.is_reload && site.has_owners() {
            // The file is being loaded, and need not equal the site: it may lack the objects that have owners.
            self.host.check_owned(Arc::clone(site)).await?
        } else {
            self.host.check(Arc::clone(site), lenient).await?
        };
        if !idle {
            // A site with owners is stored as an export, because no author's text is sure to hold all of it.
            let text = options.text.as_deref().filter(|_| options.is_reload || !site.has_owners());
            // Put this note first, so that other notes cannot push it out of the response.
            notes.splice(..0, self.host.site_file_note(text).await);
        }
        Ok(notes)
    }

    /// Uses up the request's ID without changing the site. A repeated request gets its original answer.
    async fn use_request_id(
        &self,
        options: ChangeOptions,
        begun: Instant,
    ) -> Result<Outcome, Rejected> {
        let proposed = self.backend.append(Admitted::VOID, options.author, options.request).await?;
        self.replay(&proposed.answer, Some(proposed.leader), begun).await
    }

    /// Turns an answer that was given without local checks, possibly long ago, into an outcome.
    pub(super) async fn replay(
        &self,
        answer: &Answer,
        leader: Option<NodeId>,
        begun: Instant,
    ) -> Result<Outcome, Rejected> {
        let notes = outdated_note(&self.backend.state(), answer).into_iter().collect();
        let outcome = self.outcome(answer, leader, Outcome { notes, ..Outcome::default() })?;
        Ok(self.wait_for_workers(outcome, begun).await)
    }

    fn outcome(
        &self,
        answer: &Answer,
        leader: Option<NodeId>,
        rest: Outcome,
    ) -> Result<Outcome, Rejected> {
        let leader = leader.map_or_default(|leader| self.member_name(leader));
        match answer {
            Answer::Changed(changed) => Ok(Outcome {
                revision: changed.record.revision,
                differences: changed.record.differences(),
                recorded: Some(Offset::first(changed.record.revision)),
                deadline: changed.deadline,
                leader,
                ..rest
            }),
            Answer::Unchanged(revision) => {
                Ok(Outcome { revision: *revision, differences: Vec::new(), leader, ..rest })
            }
            Answer::Refused(refusal) => Err(refusal.clone().into()),
            Answer::Numbered(_) | Answer::Done => {
                let message = "the state machine gave an unexpected answer to a change";
                Err(Failure::new(ErrorReason::Internal, message).into())
            }
        }
    }

    async fn wait_for_workers(&self, outcome: Outcome, begun: Instant) -> Outcome {
        let programmed = self.host.programmed(outcome.revision, PROGRAM_TIMEOUT).await;
        Outcome { programmed, elapsed: begun.elapsed(), silent: self.silent_members(), ..outcome }
    }

    /// Returns the forwarding members that have reported before, but not recently.
    fn silent_members(&self) -> Vec<String> {
        let (state, reports) = (self.backend.state(), self.backend.reports());
        let is_silent = |member: &&Member| {
            member.role != MemberRole::Witness
                && reports.get(&member.name).is_some_and(|heard| heard.age >= SILENCE)
        };
        state.members.iter().filter(is_silent).map(|member| member.name.to_string()).collect()
    }

    /// Returns the member's name, or its ID if it has been removed.
    fn member_name(&self, member: NodeId) -> String {
        let state = self.backend.state();
        state
            .members
            .get(member)
            .map_or_else(|| member.to_string(), |member| member.name.to_string())
    }
}

/// Returns a note if the answer to a repeated request no longer describes the site, as when its object was deleted.
fn outdated_note(state: &Replicated, answer: &Answer) -> Option<String> {
    let Answer::Changed(changed) = answer else { return None };
    let revision = Some(changed.record.revision).filter(|revision| *revision < state.revision)?;
    let has_changed = |change: &ObjectChange| {
        let now = state.stamps.get(&change.object).map(|stamp| stamp.changed);
        now != change.after.is_some().then_some(revision)
    };
    let object = changed.record.objects.iter().find(has_changed)?.object;
    Some(format!(
        "this request id was already answered, at revision {revision}, and {object} has changed since: \
         to make the change again, use a new id"
    ))
}

impl Outcome {
    /// Converts the outcome to a response that fits into `budget`.
    pub(super) fn into_response(self, mut budget: SizeBudget) -> proto::v1::ChangeResponse {
        let mut response = proto::v1::ChangeResponse {
            revision: self.revision.0,
            programmed: self.programmed,
            elapsed: Some(wire::duration(self.elapsed)),
            leader: self.leader,
            silent_hosts: self.silent,
            acting_owner: self.acting_owner,
            acting_scope: self.acting_scope,
            confirm_deadline: self.deadline.map(proto::replicated::timestamp),
            ..Default::default()
        };
        budget.spend(response.encoded_len());
        response.traffic = self.traffic.map(|traffic| budget.traffic(traffic));
        response.notes = budget.notes(self.notes);
        let listed = budget.list(&self.differences, self.recorded);
        response.notes.extend(listed.note());
        proto::v1::ChangeResponse {
            differences: listed.differences,
            omitted: listed.omitted,
            ..response
        }
    }
}
