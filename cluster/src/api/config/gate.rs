//! Takes every change of the site through the [`Gate`]. A [`Backend`](super::super::Backend) appends only an
//! [`Admitted`] action, and only this module can make one.

use std::sync::Arc;

use bridge_model::preflight::gate::{Gate, Objection, Way};
use bridge_model::replicated::{Action, Author, Refusal, Replicated};
use bridge_model::topology::Topology;
use bridge_model::types::Revision;
use parking_lot::Mutex;
use proto::failure::Failure;
use proto::v1::ErrorReason;

use super::super::LocalHost;
use super::{exceeded, in_background};

/// An action that may be proposed: it has passed the gate, or it cannot change the site.
#[derive(Debug)]
pub struct Admitted(Action);

impl Admitted {
    /// An action that every release refuses. Proposing it uses up a request ID, or fetches the answer that the ID has
    /// had.
    pub(super) const VOID: Self = Self(Action::Rollback { to: Revision(u64::MAX), expected: None });

    /// Admits an action that leaves the site as it is.
    pub(in crate::api) fn beside_the_site(action: Action) -> Result<Self, Failure> {
        match action {
            Action::Change(_)
            | Action::Revert { .. }
            | Action::Rollback { .. }
            | Action::Restore(_) => Err(Failure::new(
                ErrorReason::Internal,
                "a change of the site was proposed without its checks",
            )),
            Action::Confirm(_)
            | Action::Found { .. }
            | Action::Admit { .. }
            | Action::Amend(_)
            | Action::Advertise { .. }
            | Action::Expel(_)
            | Action::RewindClock
            | Action::Mint(_)
            | Action::Revoke(_)
            | Action::Begin(_)
            | Action::StoreMacs(_)
            | Action::Grant(_)
            | Action::Drain { .. }
            | Action::Rotate(_)
            | Action::Undrain(_)
            | Action::PrepareDrain(_)
            | Action::Drill { .. } => Ok(Self(action)),
        }
    }

    pub fn into_action(self) -> Action {
        self.0
    }
}

/// What a request asks for. Which [`Way`] that is also depends on its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::api) enum Intent {
    Edit,
    /// An undo or a rollback.
    GoBack,
    Restore,
}

/// An action, with the site that its preview on `state` has given.
pub(in crate::api) struct Candidate {
    pub(in crate::api) intent: Intent,
    pub(in crate::api) action: Action,
    pub(in crate::api) author: Author,
    pub(in crate::api) state: Arc<Replicated>,
    pub(in crate::api) site: Arc<Topology>,
}

impl Candidate {
    fn way(&self) -> Way {
        match self.intent {
            Intent::Restore => Way::Restore,
            Intent::GoBack if matches!(self.action, Action::Revert { .. }) => Way::Revert,
            // An undo that keeps later changes, or a rollback of one owner's objects, can make a new site.
            Intent::GoBack if self.state.has_stored(&self.site) => Way::Return,
            Intent::Edit if self.author.force && self.may_recover() => Way::Recovery,
            Intent::GoBack | Intent::Edit => Way::Change,
        }
    }

    fn may_recover(&self) -> bool {
        let Replicated { topology, pending_confirm, .. } = &*self.state;
        let is_bare = topology.trunks.is_empty()
            && topology.access_ports.is_empty()
            && pending_confirm.is_none();
        self.intent == Intent::Edit && !self.author.scope.is_limited() && is_bare
    }

    fn pass(self, gate: &mut Gate, host: &dyn LocalHost) -> Result<Admitted, Failure> {
        let way = self.way();
        let mut check = |before: &Topology, after: &Topology| {
            gate.check(way, (before, after), || host.lints(before, after))
        };
        let reverted = self.state.reverted_beside(&self.site, &self.author);
        if let Err(objection) = check(&self.state.topology, &self.site) {
            let mut failure = objected(&objection);
            if matches!(objection, Objection::Tags(_)) && self.may_recover() {
                failure.message.push_str(". To restore an earlier site as it was, add --force");
            }
            return Err(failure);
        }
        if let (Some(pending), Some([before, after])) = (self.state.pending_confirm, &reverted)
            && let Err(objection) = check(before, after)
        {
            let mut failure = Failure::from(&Refusal::TrialPending(pending));
            failure.message =
                format!("{}. If it is rolled back after this one: {objection}", failure.message);
            return Err(failure);
        }
        Ok(Admitted(self.action))
    }
}

/// A member's gate. A clone is another handle to the same one.
#[derive(Clone, Debug, Default)]
pub(in crate::api) struct Gatekeeper(Arc<Mutex<Gate>>);

impl Gatekeeper {
    /// Checks a candidate. Call this before any host is asked to compile its site.
    pub(in crate::api) async fn admit(
        &self,
        host: &Arc<dyn LocalHost>,
        candidate: Candidate,
    ) -> Result<Admitted, Failure> {
        let (gate, host) = (Arc::clone(&self.0), Arc::clone(host));
        in_background(move || candidate.pass(&mut gate.lock(), &*host)).await?
    }
}

/// Returns the error for a site that may not pass the gate.
pub fn objected(objection: &Objection) -> Failure {
    match objection {
        Objection::Tags(errors) => Failure::from(&Refusal::Limits(errors.clone())),
        Objection::Site(excess) => exceeded(excess),
        Objection::Host(_) => Failure::new(ErrorReason::LimitExceeded, objection.to_string()),
    }
}
