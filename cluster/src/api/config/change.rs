//! From edits to a change that was made, or to the reason why not.
//!
//! In this order: what the change would do to the state that this member has; whether this host can run
//! that; the proposal; the wait for the workers. A refusal by the state at hand is checked against the
//! state with everything that was acknowledged before, so it is as good as one by the leader.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::preflight::capacity::Meter;
use bridge_model::replicated::{
    Action, Answer, Author, Change, Member, MemberRole, NodeId, Record, Refusal, Replicated,
    RequestId, WallTime,
};
use bridge_model::topology::{Difference, ObjectRef, Topology};
use bridge_model::types::Revision;
use parking_lot::Mutex;
use prost::Message as _;
use proto::failure::Failure;
use proto::v1::ErrorReason;
use tokio::time::Instant;

use super::super::{Backend, LocalHost, wire};
use super::answer::{Offset, Room};
use super::{exceeded, in_background};
use crate::host::SILENCE;

/// How long an answer waits for the workers.
const PROGRAM_LIMIT: Duration = Duration::from_secs(2);

/// What a request promises and asks.
#[derive(Clone, Debug)]
pub(super) struct Terms {
    /// Who asks.
    pub(super) author: Author,
    /// Makes a repetition harmless.
    pub(super) request: Option<RequestId>,
    /// Only say what would change.
    pub(super) validate_only: bool,
    /// The site is given as a whole, so it may replace a site file that was refused.
    pub(super) overwrites: bool,
    /// The text that the site was written as.
    pub(super) text: Option<String>,
}

/// What became of a change.
#[derive(Clone, Debug)]
pub(super) struct Outcome {
    /// The revision of the site now.
    pub(super) revision: Revision,
    /// What changed, or would change.
    pub(super) differences: Vec<Difference>,
    /// Where the history has them, if the change was made.
    pub(super) recorded: Option<Offset>,
    /// What the compiler remarked.
    pub(super) notes: Vec<String>,
    /// Every worker of this host runs it.
    pub(super) programmed: bool,
    /// From the request until then.
    pub(super) elapsed: Duration,
    /// When it is undone unless confirmed.
    pub(super) deadline: Option<WallTime>,
    /// Who committed it.
    pub(super) leader: String,
    /// Members that are not heard, and run it once they are back.
    pub(super) silent: Vec<String>,
}

/// Why a change was not made: so that a batch can say which step is at fault.
#[derive(Clone, Debug)]
pub(super) struct Rejected {
    /// As the API says it.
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

/// A digest of a request of `method`.
pub(super) fn digest(method: &str, request: &impl prost::Message) -> u64 {
    let mut octets = method.as_bytes().to_vec();
    octets.push(0);
    octets.extend(request.encode_to_vec());
    super::super::digest(&octets)
}

/// What an action would do: the site after it, and what differs.
pub(super) type Plan = Result<(Arc<Topology>, Vec<Difference>), Refusal>;

/// Whoever makes changes.
#[derive(Clone, Debug)]
pub(super) struct Changer {
    pub(super) backend: Arc<dyn Backend>,
    pub(super) host: Arc<dyn LocalHost>,
    pub(super) meter: Arc<Mutex<Meter>>,
}

impl Changer {
    /// Whether the request was answered before; then the state machine has the answer, and nothing
    /// else may refuse it.
    pub(super) fn is_repeated(&self, request: Option<&RequestId>) -> bool {
        let Some(request) = request else { return false };
        let state = self.backend.state();
        state.requests.find(&request.id, state.clock).is_some()
    }

    /// Makes a change of the site, or says what it would do.
    pub(super) async fn change(&self, change: Change, terms: Terms) -> Result<Outcome, Rejected> {
        let action = Action::Change(change.clone());
        let plan = move |state: &Replicated| {
            state.preview(&change).map(|(site, record): (_, Record)| (site, record.differences()))
        };
        self.perform(action, plan, terms).await
    }

    /// Makes a change that `action` asks for and `plan` foresees, or says what it would do.
    pub(super) async fn perform(
        &self,
        action: Action,
        plan: impl Fn(&Replicated) -> Plan + Send + Sync + 'static,
        terms: Terms,
    ) -> Result<Outcome, Rejected> {
        let begun = Instant::now();
        if self.is_repeated(terms.request.as_ref()) {
            return self.answered(action, terms, begun).await;
        }
        let plan = Arc::new(plan);
        let foresee = |state: &Arc<Replicated>| {
            let (plan, state) = (Arc::clone(&plan), Arc::clone(state));
            in_background(move || plan(&state))
        };
        let mut state = self.backend.state();
        let mut planned = foresee(&state).await?;
        let idle = matches!(&planned, Ok((_, differences)) if differences.is_empty());
        if planned.is_err() || idle {
            // Both end the request, so neither may rest on an old state.
            match self.backend.read().await {
                Ok(fresh) => state = fresh,
                Err(_) if terms.validate_only => {}
                Err(failure) => return Err(failure.into()),
            }
            if self.is_repeated(terms.request.as_ref()) {
                return self.answered(action, terms, begun).await;
            }
            planned = foresee(&state).await?;
        }
        if planned.is_err() && terms.request.is_some() && !terms.validate_only {
            // The log refuses it, too, and remembers that: a copy of the request that is still under way
            // comes too late then.
            return self.answered(action, terms, begun).await;
        }
        let (site, differences) = planned?;
        let idle = differences.is_empty();
        let lenient = terms.overwrites || terms.validate_only || idle;
        if !idle {
            check_capacity(&self.meter, &action, &state.topology, &site).await?;
        }
        let mut notes = self.host.check(Arc::clone(&site), lenient).await?;
        if !idle {
            // First, so that no number of other notes can push it out of the answer.
            notes.splice(..0, self.host.site_file_note(terms.text.as_deref()).await);
        }
        let rest = Outcome {
            revision: state.revision,
            differences,
            recorded: None,
            notes,
            programmed: false,
            elapsed: Duration::ZERO,
            deadline: None,
            leader: String::new(),
            silent: Vec::new(),
        };
        if terms.validate_only {
            return Ok(rest);
        }
        if let Some(text) = terms.text {
            self.host.offer_text(&site, text);
        }
        if idle && terms.request.is_none() {
            return Ok(self.wait(rest, begun).await);
        }
        let proposed = self.backend.propose(action, terms.author, terms.request).await?;
        let outcome = self.outcome(&proposed.answer, proposed.leader, rest)?;
        Ok(self.wait(outcome, begun).await)
    }

    /// Asks the log for an answer: the one that the request got the first time, if there is one.
    async fn answered(
        &self,
        action: Action,
        terms: Terms,
        begun: Instant,
    ) -> Result<Outcome, Rejected> {
        let proposed = self.backend.propose(action, terms.author, terms.request).await?;
        let rest = Outcome {
            revision: Revision::default(),
            differences: Vec::new(),
            recorded: None,
            notes: Vec::new(),
            programmed: false,
            elapsed: Duration::ZERO,
            deadline: None,
            leader: String::new(),
            silent: Vec::new(),
        };
        let outcome = self.outcome(&proposed.answer, proposed.leader, rest)?;
        Ok(self.wait(outcome, begun).await)
    }

    fn outcome(&self, answer: &Answer, leader: NodeId, rest: Outcome) -> Result<Outcome, Rejected> {
        let leader = self.member_name(leader);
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

    async fn wait(&self, outcome: Outcome, begun: Instant) -> Outcome {
        let programmed = self.host.programmed(outcome.revision, PROGRAM_LIMIT).await;
        Outcome { programmed, elapsed: begun.elapsed(), silent: self.silent(), ..outcome }
    }

    /// Members that forward frames and were heard once, but not lately.
    fn silent(&self) -> Vec<String> {
        let (state, reports) = (self.backend.state(), self.backend.reports());
        let is_silent = |member: &&Member| {
            member.role != MemberRole::Witness
                && reports.get(&member.name).is_some_and(|heard| heard.age >= SILENCE)
        };
        state.members.iter().filter(is_silent).map(|member| member.name.to_string()).collect()
    }

    /// The name of the member with this number; its number if it is gone.
    fn member_name(&self, member: NodeId) -> String {
        let state = self.backend.state();
        state
            .members
            .get(member)
            .map_or_else(|| member.to_string(), |member| member.name.to_string())
    }
}

/// Whether `action` may take the site from `before` to `after`.
pub(in crate::api) async fn check_capacity(
    meter: &Arc<Mutex<Meter>>,
    action: &Action,
    before: &Arc<Topology>,
    after: &Arc<Topology>,
) -> Result<(), Failure> {
    let check = match action {
        Action::Change(_) => Meter::check,
        // What was stored once may come back, as long as it can be read.
        Action::Rollback { .. } | Action::Restore(_) => Meter::check_size,
        _ => return Ok(()),
    };
    let (meter, before, after) = (Arc::clone(meter), Arc::clone(before), Arc::clone(after));
    in_background(move || check(&mut meter.lock(), &before, &after))
        .await?
        .map_err(|excess| exceeded(&excess))
}

impl Outcome {
    /// As an answer that fits into `room`.
    pub(super) fn into_response(self, mut room: Room) -> proto::v1::ChangeResponse {
        let mut response = proto::v1::ChangeResponse {
            revision: self.revision.0,
            programmed: self.programmed,
            elapsed: Some(wire::duration(self.elapsed)),
            leader: self.leader,
            silent_hosts: self.silent,
            ..Default::default()
        };
        room.spend(response.encoded_len());
        response.notes = room.notes(self.notes);
        let listed = room.list(&self.differences, self.recorded);
        response.notes.extend(listed.note());
        proto::v1::ChangeResponse {
            differences: listed.differences,
            omitted: listed.omitted,
            ..response
        }
    }
}
