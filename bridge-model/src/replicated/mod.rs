//! The replicated state of a cluster, as a pure state machine: the site with its history, the members and the tokens.
//!
//! Every member applies the same commands in the same order, so the state depends on the commands alone: time comes
//! from the command (and goes back only by [`Action::RewindClock`]), and IDs come from its log index. A change is
//! validated ([`Topology::check`]) here and nowhere else, so two concurrent changes that are each valid cannot combine
//! into an invalid site.
//!
//! This module must not depend on how commands are ordered, stored or sent.

mod addresses;
mod blocks;
mod changes;
mod clock;
mod command;
mod drain;
mod edit;
mod history;
mod macs;
mod members;
mod owners;
mod pending;
mod reach;
mod requests;
mod rotation;
mod scope;
mod site;
mod tokens;
mod version;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use addresses::MAX_ADDRESSES;
pub use changes::{Changes, Packing};
pub use command::{
    Action, Answer, Author, Change, Changed, Command, Edit, Etag, Preconditions, Presence, Refusal,
    RequestId,
};
pub use drain::{Drain, Drill, Vlans};
pub use history::{Cause, History, HistoryTruncated, Record};
pub use macs::{MacBatch, MacPlace, MacPort, MacScan, StoredMacs};
pub use members::{ClusterId, Member, MemberRole, Members};
pub use requests::{AnsweredRequest, Outcome, Requests};
pub use rotation::{
    CaId, CaState, Replacement, Rotation, RotationPhase, RotationProgress, RotationRefusal,
    RotationStep,
};
pub use scope::Scope;
pub use tokens::{ApiRole, BadToken, Purpose, Token, TokenDigest, Tokens};
pub use version::LogVersion;

// The types that commands are made of.
pub use crate::topology::{Annotated, Object, ObjectChange};
pub use crate::types::NodeId;

use crate::assignment::{Assignment, Assignments, Generation};
use crate::topology::{ObjectRef, Topology};
use crate::types::{Revision, SharedMap};

/// Milliseconds since the Unix epoch, by the leader's clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WallTime(pub u64);

/// The revisions that created an object and last changed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The revision that created the object.
    pub created: Revision,
    /// The revision that last changed the object, used as its etag.
    pub changed: Revision,
}

/// A commit-confirmed change, which is rolled back unless it is confirmed in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingConfirm {
    /// The revision of the change.
    pub revision: Revision,
    /// The time from which the change may be rolled back automatically.
    pub deadline: WallTime,
}

/// The replicated state. A clone is cheap, because the large parts are shared.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replicated {
    /// The cluster's identity; all zero before the first command.
    pub cluster: ClusterId,
    /// The log's clock: the latest timestamp of any command since the last clock rewind.
    pub clock: WallTime,
    /// The index of the last [`Action::RewindClock`]; 0 if there was none.
    pub rewound: u64,
    /// The index of the command that changed the site last.
    pub revision: Revision,
    /// The site, which is always valid.
    pub topology: Arc<Topology>,
    /// The revision stamps of each object of the site.
    pub stamps: SharedMap<ObjectRef, Stamp>,
    /// The recent changes of the site.
    pub history: History,
    /// Recently answered requests, for detecting retries.
    pub requests: Requests,
    /// The commit-confirmed change that is pending, if any.
    pub pending_confirm: Option<PendingConfirm>,
    /// The last confirmed revision, so that a retried [`Action::Confirm`] succeeds again.
    pub confirmed: Option<Revision>,
    pub members: Members,
    /// The additional cluster addresses besides [`Member::address`], keyed by member. Members with one address have no
    /// entry.
    pub further_addresses: SharedMap<NodeId, Vec<String>>,
    pub tokens: Tokens,
    /// The DF assignment (redundancy rule 2), or `None` before the first one.
    pub assignments: Option<Arc<Assignments>>,
    /// Members that an operator has drained.
    pub drained: BTreeMap<NodeId, Drain>,
    /// The latest drill.
    pub drill: Option<Drill>,
    /// The member whose drain is being prepared, and the log index of the latest request for that.
    pub preparing_drain: Option<(NodeId, u64)>,
    /// Members may differ in this part, because a release before 0.4.0 does not keep it.
    pub stored_macs: StoredMacs,
    /// The CA rotation in progress, and the retired CAs.
    pub ca_state: Arc<CaState>,
    /// The highest log version of any command in the log, even a refused one. It never decreases, and every member
    /// supports it.
    pub log_version: LogVersion,
}

impl Replicated {
    /// Whether this is a standalone host, which no other host can join yet. Members have keys only after
    /// `sluice cluster init`.
    pub fn is_standalone(&self) -> bool {
        self.members.iter().all(|member| member.key == [0; 32])
    }

    /// Applies a command. `index` is its log index, which must be higher than all previous ones.
    ///
    /// A retried request gets its original response, even if that was a refusal. While a commit-confirmed change is
    /// pending, its owner changes the site only by [`Action::Revert`] and [`Action::Rollback`], which end the pending
    /// state. Other owners may still change their own objects.
    pub fn apply(&mut self, index: u64, command: &Command) -> Answer {
        self.clock = self.clock.max(command.at);
        self.log_version = self.log_version.max(command.log_version());
        self.decide(index, command).unwrap_or_else(Answer::Refused)
    }

    fn decide(&mut self, index: u64, command: &Command) -> Result<Answer, Refusal> {
        match &command.action {
            Action::Change(_)
            | Action::Revert { .. }
            | Action::Rollback { .. }
            | Action::Restore(_) => return self.change_once(index, command),
            Action::Confirm(revision) => self.confirm(*revision, &command.author)?,
            Action::Found { cluster, member } => self.found(*cluster, member)?,
            Action::Admit { member, token, .. } => return self.admit(index, member, *token),
            Action::Amend(member) => self.members.amend(member)?,
            Action::Advertise { member, further } => self.advertise(*member, further)?,
            Action::Expel(id) => {
                self.members.expel(*id)?;
                self.further_addresses.remove(id);
                self.drained.remove(id);
                self.stored_macs.remove_member(*id);
                self.advance_rotation();
            }
            Action::RewindClock => self.rewind_clock(index, command.at),
            Action::Mint(token) => self.tokens.mint(token, self.clock)?,
            Action::Revoke(name) => self.tokens.revoke(name)?,
            Action::Begin(id) => self.members.begin(*id, index)?,
            Action::StoreMacs(batch) => {
                self.members.get(batch.member).ok_or(Refusal::NoSuchMember(batch.member))?;
                self.stored_macs.apply(batch);
            }
            Action::Grant(assignment) => self.grant(assignment),
            Action::Drain { member, forced } => {
                self.drain(*member, *forced, &command.author.name)?;
            }
            Action::Rotate(step) => self.rotate(index, step).map_err(Refusal::Rotation)?,
            Action::Undrain(id) => self.undrain(*id)?,
            Action::PrepareDrain(member) => self.prepare_drain(index, *member)?,
            Action::Drill { member, gateway } => self.drill(index, *member, gateway.clone())?,
        }
        Ok(Answer::Done)
    }

    fn found(&mut self, cluster: ClusterId, member: &Member) -> Result<(), Refusal> {
        let is_empty = self.cluster == ClusterId::default()
            && self.revision == Revision::default()
            && self.members == Members::default();
        if !is_empty {
            return Err(Refusal::Founded);
        }
        self.cluster = cluster;
        self.members.found(Member { joined: self.clock, ..member.clone() });
        Ok(())
    }

    /// Installs an assignment if it is the next generation. Of concurrent proposals the first in the log wins, and the
    /// others are stale and ignored.
    fn grant(&mut self, assignment: &Assignment) {
        let present = self.assignments.as_deref().map(Assignments::current);
        let next = present.map_or(Generation(0), |present| present.generation).next();
        let votes =
            |arbiter| self.members.get(arbiter).is_some_and(|member| member.role.may_vote());
        if assignment.generation == next && assignment.arbiters.iter().all(votes) {
            self.assignments =
                Some(Arc::new(Assignments::new(assignment.clone(), present.cloned())));
        }
    }

    fn admit(
        &mut self,
        index: u64,
        member: &Member,
        token: TokenDigest,
    ) -> Result<Answer, Refusal> {
        self.tokens.check_join(token, member.role, self.clock).map_err(Refusal::Token)?;
        let id = NodeId(index);
        self.members.admit(Member { id, joined: self.clock, incarnation: 0, ..member.clone() })?;
        self.tokens.consume(token);
        Ok(Answer::Numbered(id))
    }
}
