//! What a cluster agrees on: the site with its history, the members, and the tokens, as a pure state
//! machine.
//!
//! Every member applies the same commands in the same order, so everything here is a function of the
//! commands alone: the time is that of the command (it goes back only by [`Action::RewindClock`]), a number is
//! the index of the command. Whether a change keeps the limits of the site ([`Topology::check`]) is
//! decided here and nowhere else, so that two changes that were asked for at the same moment on two
//! hosts cannot both be right on their own and wrong together.
//!
//! It must not know how commands come to be ordered, stored or sent.

mod addresses;
mod annotated;
mod blocks;
mod clock;
mod command;
mod drain;
mod edit;
mod excerpt;
mod history;
mod limits;
mod members;
mod object;
mod requests;
mod rotation;
mod site;
mod tokens;
mod version;
mod waiting;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use addresses::MAX_ADDRESSES;
pub use annotated::Annotated;
pub use command::{
    Action, Answer, Author, Change, Changed, Command, Edit, Etag, Guards, Presence, Refusal,
    RequestId,
};
pub use drain::{Drain, Drill, Vlans, Way};
pub use history::{Cause, Forgotten, History, ObjectChange, Record};
pub use members::{ClusterId, Member, MemberRole, Members, NodeId};
pub use object::Object;
pub use requests::{Outcome, Remembered, Requests};
pub use rotation::{
    Authorities, CaId, Replacement, Rotation, RotationPhase, RotationProgress, RotationRefusal,
    RotationStep,
};
pub use tokens::{ApiRole, BadToken, Purpose, Token, TokenDigest, Tokens};
pub use version::LogVersion;
pub use waiting::Waiting;

use crate::assignment::{Assignment, Assignments, Generation};
use crate::topology::{ObjectRef, Topology};
use crate::types::{Revision, SharedMap};

/// Milliseconds since 1970, by the clock of whoever led the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WallTime(pub u64);

/// The revisions that made an object and changed it last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// Made by.
    pub created: Revision,
    /// Changed last by. The object's etag.
    pub changed: Revision,
}

/// A change that is undone unless somebody confirms it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trial {
    /// Its revision.
    pub revision: Revision,
    /// From when on it may be undone.
    pub deadline: WallTime,
}

/// The replicated state. A clone is cheap: what is large is shared.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replicated {
    /// The cluster's identity; all zero before the first command.
    pub cluster: ClusterId,
    /// The newest time of any command since `rewound`.
    pub clock: WallTime,
    /// The index of the last [`Action::RewindClock`]; 0 if there was none.
    pub rewound: u64,
    /// The index of the command that changed the site last.
    pub revision: Revision,
    /// The site. It keeps the limits.
    pub topology: Arc<Topology>,
    /// One for each object of the site.
    pub stamps: SharedMap<ObjectRef, Stamp>,
    /// How the site came to be what it is.
    pub history: History,
    /// Requests that were answered.
    pub requests: Requests,
    /// The change on trial.
    pub trial: Option<Trial>,
    /// The revision that was confirmed last: who repeats its [`Action::Confirm`] is told again that
    /// it stays.
    pub confirmed: Option<Revision>,
    /// Members.
    pub members: Members,
    /// The cluster addresses after [`Member::address`], of the members that have several.
    pub further_addresses: SharedMap<NodeId, Vec<String>>,
    /// Tokens.
    pub tokens: Tokens,
    /// Who may forward what (redundancy rule 2); `None` before the first term.
    pub assignments: Option<Arc<Assignments>>,
    /// Members that forward nothing for a while, because somebody wants it so.
    pub drained: BTreeMap<NodeId, Drain>,
    /// The newest failure on purpose.
    pub drill: Option<Drill>,
    /// The rotation of the CAs, and those that are retired.
    pub authorities: Arc<Authorities>,
    /// The newest version of any command in the log, even a refused one. It never goes down, and every
    /// member supports it.
    pub log_version: LogVersion,
}

impl Replicated {
    /// Applies a command; `index` is its place in the log, higher than that of any before it.
    ///
    /// A request that is repeated is answered as it was the first time; one that was refused stays so.
    /// While a change is on trial, the site changes only by [`Action::Revert`] and [`Action::Rollback`], which end the trial.
    pub fn apply(&mut self, index: u64, command: &Command) -> Answer {
        self.clock = self.clock.max(command.at);
        self.log_version = self.log_version.max(command.action.log_version());
        self.decide(index, command).unwrap_or_else(Answer::Refused)
    }

    fn decide(&mut self, index: u64, command: &Command) -> Result<Answer, Refusal> {
        match &command.action {
            Action::Change(_)
            | Action::Revert { .. }
            | Action::Rollback { .. }
            | Action::Restore(_) => return self.change_once(index, command),
            Action::Confirm(revision) => self.confirm(*revision)?,
            Action::Found { cluster, member } => self.found(*cluster, member)?,
            Action::Admit { member, token, .. } => return self.admit(index, member, *token),
            Action::Amend(member) => self.members.amend(member)?,
            Action::Advertise { member, further } => self.advertise(*member, further)?,
            Action::Expel(id) => {
                self.members.expel(*id)?;
                self.further_addresses.remove(id);
                self.drained.remove(id);
                self.advance_rotation();
            }
            Action::RewindClock => self.rewind_clock(index, command.at),
            Action::Mint(token) => self.tokens.mint(token, self.clock)?,
            Action::Revoke(name) => self.tokens.revoke(name)?,
            Action::Begin(id) => self.members.begin(*id, index)?,
            Action::Grant(term) => self.grant(term),
            Action::Drain { member, forced } => {
                self.drain(*member, *forced, &command.author.name)?;
            }
            Action::Rotate(step) => self.rotate(index, step).map_err(Refusal::Rotation)?,
            Action::Undrain(id) => self.undrain(*id)?,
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

    /// Several members may propose what they see at the same time: the first to be ordered is the next
    /// term, and what was seen before that says nothing any more.
    fn grant(&mut self, term: &Assignment) {
        let present = self.assignments.as_deref().map(Assignments::current);
        let next = present.map_or(Generation(0), |present| present.generation).next();
        let votes = |guard| self.members.get(guard).is_some_and(|member| member.role.may_vote());
        if term.generation == next && term.arbiters.iter().all(votes) {
            self.assignments = Some(Arc::new(Assignments::new(term.clone(), present.cloned())));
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
        self.tokens.use_up(token);
        Ok(Answer::Numbered(id))
    }
}
