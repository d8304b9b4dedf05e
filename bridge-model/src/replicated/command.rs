//! What can be asked of the state machine, and what it answers.

use std::fmt;
use std::time::Duration;

use super::{
    BadToken, ClusterId, LogVersion, Member, NodeId, Object, Record, RotationRefusal, RotationStep,
    Token, TokenDigest, Trial, WallTime,
};
use crate::assignment::Assignment;
use crate::topology::{ObjectRef, Topology, TopologyError};
use crate::types::{Name, Revision};

/// The version of an object: the revision that changed it last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Etag(pub Revision);

/// Who asked for a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Author {
    /// Name of a certificate or token, or `local:<user>`.
    pub name: String,
    /// Where the request came in: a member, and the remote address if there was one.
    pub origin: String,
}

/// Makes a repeated request harmless.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId {
    /// As the client chose it: 1 to 64 characters.
    pub id: String,
    /// What was asked, to tell a repetition from another request with the same id.
    pub digest: u64,
}

/// What is asked, by whom and when.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// The clock of the leader that took it.
    pub at: WallTime,
    /// Who asked.
    pub author: Author,
    /// The id of the request, if it has one.
    pub request: Option<RequestId>,
    /// What to do.
    pub action: Action,
}

/// What to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Change the site.
    Change(Change),
    /// Keep the change on trial.
    Confirm(Revision),
    /// Undo the change on trial.
    Revert {
        /// Its revision.
        revision: Revision,
        /// Only if its time is over: what a leader's timer asks.
        expired: bool,
    },
    /// Make the site what it was at a revision.
    Rollback {
        /// The revision.
        to: Revision,
        /// Only if the site is at this one.
        expected: Option<Revision>,
    },
    /// The first command of a cluster.
    Found {
        /// Its identity.
        cluster: ClusterId,
        /// Its first member, with its number.
        member: Member,
    },
    /// A new member, by a token that is used up. Its number is the index of the command.
    Admit {
        /// The member; its number is ignored.
        member: Member,
        /// The token it presents.
        token: TokenDigest,
        /// The newest log version that its release supports. For the leader's checks before the
        /// proposal; the state machine ignores it, so an older member may drop it.
        supported: LogVersion,
    },
    /// A member's new name, address or key. Role and number stay.
    Amend(Member),
    /// Replaces the cluster addresses of a member after its first.
    Advertise {
        /// Which.
        member: NodeId,
        /// Each `host:port`.
        further: Vec<String>,
    },
    /// A member goes, for good.
    Expel(NodeId),
    /// Sets the clock of the log back to the time of this command.
    RewindClock,
    /// A new token.
    Mint(Token),
    /// A token goes.
    Revoke(String),
    /// A member begins to announce stations: the index becomes its incarnation.
    Begin(NodeId),
    /// Replace the site.
    Restore(Box<Topology>),
    /// Another term of the right to forward, if it is the next one.
    Grant(Box<Assignment>),
    /// A member forwards nothing until it is called back.
    Drain {
        /// Which.
        member: NodeId,
        /// Also what no other host has a trunk for.
        forced: bool,
    },
    /// It may forward again.
    Undrain(NodeId),
    /// A member is to fail, to see what becomes of its VLANs.
    Drill {
        /// Which.
        member: NodeId,
        /// Only its trunks of this gateway bridge.
        gateway: Option<Name>,
    },
    /// A step of a CA rotation.
    Rotate(Box<RotationStep>),
}

/// A change of the site: all of it or none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Change {
    /// What to do, in order.
    pub edits: Vec<Edit>,
    /// What must be the case before.
    pub guards: Guards,
    /// Undo it after this time unless it is confirmed.
    pub trial: Option<Duration>,
}

/// What must be the case for a change to be made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Guards {
    /// The site is at this revision.
    pub revision: Option<Revision>,
    /// These objects have not changed since.
    pub etags: Vec<(ObjectRef, Etag)>,
}

/// Whether an object must exist before it is put.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Presence {
    /// Either.
    #[default]
    Any,
    /// It must not.
    Absent,
    /// It must.
    Present,
}

/// One step of a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Edit {
    /// Adds or replaces an object.
    Put(Object, Presence),
    /// Removes an object.
    Remove {
        /// Which.
        object: ObjectRef,
        /// That it does not exist is no error.
        allow_missing: bool,
    },
    /// Replaces the whole site.
    Replace(Box<Topology>),
}

/// What the state machine says to a command. A refused command has changed nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The site changed.
    Changed(Changed),
    /// The site is as it was, at this revision.
    Unchanged(Revision),
    /// A number was given.
    Numbered(NodeId),
    /// It is done.
    Done,
    /// It was refused.
    Refused(Refusal),
}

/// How the site changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changed {
    /// What changed; its revision is that of the site now.
    pub record: std::sync::Arc<Record>,
    /// When it will be undone unless confirmed.
    pub deadline: Option<WallTime>,
}

/// Why a command was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The site would break limits.
    #[error("{}", limits(.0))]
    Limits(Vec<TopologyError>),
    /// The site is at another revision.
    #[error("the site is at revision {actual}, not at {expected}: read it again, then retry")]
    RevisionMismatch {
        /// Asked for.
        expected: Revision,
        /// What it is.
        actual: Revision,
    },
    /// The object has changed.
    #[error("{object} has changed since it was read: read it again, then retry")]
    EtagMismatch {
        /// Which.
        object: ObjectRef,
        /// Its version now.
        actual: Etag,
    },
    /// The object exists.
    #[error("{0} exists already: update it, or choose another name")]
    Exists(ObjectRef),
    /// The object does not exist.
    #[error("{0} does not exist")]
    Missing(ObjectRef),
    /// The request id was used for something else.
    #[error("the request id {0:?} was used for another request: use a new id for each")]
    RequestIdReused(String),
    /// The request was refused before.
    #[error("the request with the id {0:?} was refused before: to try again, use a new id")]
    RequestRefused(String),
    /// Another change is on trial.
    #[error("revision {} is awaiting confirmation: confirm it (sluice confirm) or roll it back (sluice rollback) first", .0.revision)]
    TrialPending(Trial),
    /// That change is not on trial.
    #[error(
        "revision {0} is not awaiting confirmation: it was confirmed, rolled back, or not a commit-confirmed change"
    )]
    NothingOnTrial(Revision),
    /// The trial is not over.
    #[error("the confirmation timeout of revision {} has not expired", .0.revision)]
    TrialNotOver(Trial),
    /// The revision is not in the history.
    #[error(
        "revision {revision} is not in the history, which holds revisions {oldest} to {newest}"
    )]
    RevisionUnknown {
        /// Asked for.
        revision: Revision,
        /// The oldest that is.
        oldest: Revision,
        /// The newest that is.
        newest: Revision,
    },
    /// The cluster has been founded.
    #[error("the cluster exists already")]
    Founded,
    /// No member has this number.
    #[error("there is no member {0}")]
    NoSuchMember(NodeId),
    /// Another member has this name.
    #[error(
        "{0} is the name of another member: choose another, or remove that member first (sluice cluster remove {0})"
    )]
    MemberExists(Name),
    /// Nobody else votes.
    #[error("{0} is the only voter: removing it would end the cluster")]
    LastVoter(Name),
    /// The token is not good for this.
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

fn limits(errors: &[TopologyError]) -> String {
    use fmt::Write as _;
    let mut text = String::new();
    for (at, error) in errors.iter().enumerate() {
        let gap = if at == 0 { "" } else { "\n" };
        // Writing to a String does not fail.
        let _ = write!(text, "{gap}{error}; {}", error.help());
    }
    text
}
