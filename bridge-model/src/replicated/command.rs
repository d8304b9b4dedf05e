//! The commands of the replicated state machine, and its responses.

use std::fmt;
use std::time::Duration;

use super::{
    BadToken, ClusterId, LogVersion, MacBatch, Member, NodeId, Object, PendingConfirm, Record,
    RotationRefusal, RotationStep, Scope, Token, TokenDigest, WallTime,
};
use crate::assignment::Assignment;
use crate::topology::{ObjectRef, Topology, TopologyError};
use crate::types::{Name, Revision};

/// The version of an object: the revision that changed it last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Etag(pub Revision);

/// The originator of a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Author {
    /// Name of a certificate or token, or `local:<user>`.
    pub name: String,
    /// The member that received the request, and the remote address if there was one.
    pub origin: String,
    /// The owner that the author acts as, and the limits of the author's credential.
    pub scope: Scope,
    /// Whether the author may change other owners' objects.
    pub force: bool,
}

impl Author {
    /// The name under which a host loads its site file.
    pub const SITE_FILE: &str = "site file";

    /// Whether `user` may have made a change of this author. Only a user of a host can edit its site file.
    pub fn is_same_user(&self, user: &Self) -> bool {
        self.name == user.name || self.name == Self::SITE_FILE && user.name.starts_with("local:")
    }

    /// An author without an owner, limits or force.
    pub fn new(name: impl Into<String>, origin: impl Into<String>) -> Self {
        Self { name: name.into(), origin: origin.into(), ..Self::default() }
    }

    /// The owner that the author acts as.
    pub const fn owner(&self) -> Option<&Name> {
        self.scope.owner.as_ref()
    }
}

/// An idempotency key, which makes a retried request harmless.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId {
    /// The client-chosen ID, 1 to 64 characters.
    pub id: String,
    /// Digest of the request, to distinguish a retry from a different request with the same ID.
    pub digest: u64,
}

/// A log entry: an action with its author and time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// The leader's wall time when it accepted the command.
    pub at: WallTime,
    pub author: Author,
    /// The id of the request, if it has one.
    pub request: Option<RequestId>,
    pub action: Action,
}

/// An operation on the replicated state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Change the site.
    Change(Change),
    /// Confirm the pending commit-confirmed change.
    Confirm(Revision),
    /// Roll back the pending commit-confirmed change.
    Revert {
        /// The revision of the pending change.
        revision: Revision,
        /// Revert only if the confirmation timeout has expired. Set by the leader's timer.
        expired: bool,
    },
    /// Restore the author's objects, or with force all objects, to an earlier revision.
    Rollback {
        to: Revision,
        /// Refuse unless the site is at this revision.
        expected: Option<Revision>,
    },
    /// The first command of a cluster.
    Found {
        /// The ID of the new cluster.
        cluster: ClusterId,
        /// The first member, including its ID.
        member: Member,
    },
    /// Add a member, consuming its join token. The member's ID is the log index of the command.
    Admit {
        /// The new member. Its ID is ignored.
        member: Member,
        /// Digest of the join token.
        token: TokenDigest,
        /// The newest log version that the member's release supports. Only the leader reads it, before proposing, so an
        /// older member may drop the field.
        supported: LogVersion,
    },
    /// Update a member's name, address or key. Its role and ID stay.
    Amend(Member),
    /// Replace a member's additional cluster addresses (all but the first).
    Advertise {
        member: NodeId,
        /// The additional addresses, each `host:port`.
        further: Vec<String>,
    },
    /// Remove a member permanently.
    Expel(NodeId),
    /// Sets the clock of the log back to the time of this command.
    RewindClock,
    /// Add a token.
    Mint(Token),
    /// Revoke a token by name.
    Revoke(String),
    /// Start a member's MAC announcements. The command's log index becomes the member's incarnation number.
    Begin(NodeId),
    /// Change a member's stored MACs. Older releases read it as a change without edits, so it needs no log version.
    StoreMacs(MacBatch),
    /// Replace the site.
    Restore(Box<Topology>),
    /// Install a new DF assignment, if its generation is the next one.
    Grant(Box<Assignment>),
    /// Stop a member from forwarding until it is undrained.
    Drain {
        member: NodeId,
        /// Also give up VLANs that no other host has a trunk for.
        forced: bool,
    },
    /// Let a drained member forward again.
    Undrain(NodeId),
    /// Asks a member to cut its pseudowires for a while, so that spanning tree opens the other trunk before a drain.
    PrepareDrain(NodeId),
    /// Make a member fail on purpose, to measure the fail-over.
    Drill {
        member: NodeId,
        /// Fail only the member's trunks of this gateway bridge.
        gateway: Option<Name>,
    },
    /// A step of a CA rotation.
    Rotate(Box<RotationStep>),
}

/// An atomic change of the site.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Change {
    /// The edits, applied in order.
    pub edits: Vec<Edit>,
    /// Preconditions for the change.
    pub preconditions: Preconditions,
    /// For commit-confirmed: roll back after this time unless confirmed.
    pub confirm_timeout: Option<Duration>,
}

/// The preconditions of a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Preconditions {
    /// The site must be at this revision, apart from changes to objects that the author may not touch.
    pub revision: Option<Revision>,
    /// These objects must still have these etags.
    pub etags: Vec<(ObjectRef, Etag)>,
}

/// Whether an object must exist before it is put.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Presence {
    /// The object may or may not exist.
    #[default]
    Any,
    /// The object must not exist.
    Absent,
    /// The object must exist.
    Present,
}

/// One step of a change.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "most edits are `Put`, so a box would save nothing")]
pub enum Edit {
    /// Adds or replaces an object.
    Put(Object, Presence),
    /// Removes an object.
    Remove {
        object: ObjectRef,
        /// Do not fail if the object does not exist.
        allow_missing: bool,
    },
    /// Puts all these objects, and removes the author's other objects.
    Replace(Box<Topology>),
}

/// The state machine's response to a command. A refused command has changed nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The site changed.
    Changed(Changed),
    /// The site is unchanged, at this revision.
    Unchanged(Revision),
    /// A new member was admitted with this ID.
    Numbered(NodeId),
    /// The command succeeded.
    Done,
    /// The command was refused.
    Refused(Refusal),
}

/// The result of a command that changed the site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changed {
    /// The history record, whose revision is the site's new one.
    pub record: std::sync::Arc<Record>,
    /// The time at which the change is rolled back unless confirmed.
    pub deadline: Option<WallTime>,
}

/// The reason that a command was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The site would break limits.
    #[error("{}", format_errors(.0))]
    Limits(Vec<TopologyError>),
    /// The site is at another revision.
    #[error("the site is at revision {actual}, not at {expected}: read it again, then retry")]
    RevisionMismatch {
        /// The revision that the request expected.
        expected: Revision,
        /// The site's current revision.
        actual: Revision,
    },
    /// The object has changed.
    #[error("{object} has changed since it was read: read it again, then retry")]
    EtagMismatch {
        object: ObjectRef,
        /// The object's current etag.
        actual: Etag,
    },
    /// The object exists.
    #[error("{0} exists already: update it, or choose another name")]
    Exists(ObjectRef),
    /// The object does not exist.
    #[error("{0} does not exist")]
    Missing(ObjectRef),
    /// The object belongs to another owner.
    #[error(
        "{object} belongs to the owner {owner}: leave it alone, act as that owner (--owner {owner}), or use --force"
    )]
    OtherOwner { object: ObjectRef, owner: Name },
    /// The limits of the credential exclude the object.
    #[error("{object} is outside the scope of this credential ({scope}): use another credential")]
    OutOfScope { object: ObjectRef, scope: Box<Scope> },
    /// Changing the object would affect something that the limits of the credential exclude.
    #[error(
        "{object} reaches {beyond}, which is outside the scope of this credential ({scope}): keep the two apart, or use another credential"
    )]
    ReachesBeyondScope { object: ObjectRef, beyond: ObjectRef, scope: Box<Scope> },
    /// The request id was used for something else.
    #[error("the request id {0:?} was used for another request: use a new id for each")]
    RequestIdReused(String),
    /// The request was refused before.
    #[error("the request with the id {0:?} was refused before: to try again, use a new id")]
    RequestRefused(String),
    /// A commit-confirmed change is pending.
    #[error("revision {} is awaiting confirmation: confirm it (sluice confirm) or roll it back (sluice rollback) first", .0.revision)]
    TrialPending(PendingConfirm),
    /// The pending change is another owner's.
    #[error(
        "revision {0} is the change of another owner: leave it to that owner, or roll it back with --force"
    )]
    TrialOfOtherOwner(Revision),
    /// The revision is not pending confirmation.
    #[error(
        "revision {0} is not awaiting confirmation: it was confirmed, rolled back, or not a commit-confirmed change"
    )]
    NothingOnTrial(Revision),
    /// The confirmation timeout has not expired.
    #[error("the confirmation timeout of revision {} has not expired", .0.revision)]
    TrialNotOver(PendingConfirm),
    /// The revision is not in the history.
    #[error(
        "revision {revision} is not in the history, which runs from {oldest} to {newest} with gaps: see `sluice history`"
    )]
    RevisionUnknown {
        /// The requested revision.
        revision: Revision,
        /// The oldest revision in the history.
        oldest: Revision,
        /// The newest revision in the history.
        newest: Revision,
    },
    /// The number falls into a gap between two revisions.
    #[error(
        "{revision} changed nothing in the site, so it is no revision: use {earlier}, the last one before it"
    )]
    RevisionSkipped { revision: Revision, earlier: Revision, oldest: Revision, newest: Revision },
    /// The cluster already exists.
    #[error("the cluster exists already")]
    Founded,
    /// No member has this ID.
    #[error("there is no member {0}")]
    NoSuchMember(NodeId),
    /// Another member has this name.
    #[error(
        "{0} is the name of another member: choose another, or remove that member first (sluice cluster remove {0})"
    )]
    MemberExists(Name),
    /// The member is the only voter.
    #[error("{0} is the only voter: removing it would end the cluster")]
    LastVoter(Name),
    /// The token is not valid for this command.
    #[error("the token is {0}: create a new one on a member (sluice cluster token)")]
    Token(BadToken),
    /// A token has this name.
    #[error("there is a token {0:?} already: choose another name")]
    TokenExists(String),
    /// No token has this name.
    #[error("there is no token {0:?}")]
    NoSuchToken(String),
    /// The CA rotation is not at that step.
    #[error(transparent)]
    Rotation(RotationRefusal),
}

fn format_errors(errors: &[TopologyError]) -> String {
    use fmt::Write as _;
    let mut text = String::new();
    for (at, error) in errors.iter().enumerate() {
        let gap = if at == 0 { "" } else { "\n" };
        // Writing to a String does not fail.
        let _ = write!(text, "{gap}{error}; {}", error.help());
    }
    text
}
