//! Replaces both CAs of a running cluster in three phases.
//!
//! ```text
//!   Start -> Trust --all done--> Reissue --all done, Finish--> Retire --all done--> no rotation
//!              `-- Abort --> no rotation
//! ```
//!
//! A phase ends only when every member has confirmed it, so members are at most one phase apart, and members in
//! adjacent phases accept each other's certificates. The log holds the certificates, never the keys.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use super::{NodeId, Purpose, Replicated};
use crate::text::abridge;
use crate::types::Name;

/// Maximum number of members that a message names.
const MAX_NAMED: usize = 10;

/// Identifies a CA: SHA-256 of its subject name, which its certificates carry as their issuer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CaId(pub [u8; 32]);

/// The replacement of one CA.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replacement {
    /// The CA being retired.
    pub old: CaId,
    /// The CA being introduced.
    pub new: CaId,
    /// The certificate of `new`, DER.
    pub certificate: Vec<u8>,
}

/// The phase of a CA rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RotationPhase {
    /// Members accept certificates and heartbeats of both CAs, and still present the old certificates.
    Trust,
    /// Members present new certificates to each other and issue from the new CAs. API servers keep their old
    /// certificate, because only the operator knows when all clients trust the new CA.
    Reissue,
    /// API servers switch to the new CA too, and members drop the old CAs.
    Retire,
}

impl fmt::Display for RotationPhase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Trust => "trust",
            Self::Reissue => "reissue",
            Self::Retire => "retire",
        })
    }
}

/// A rotation in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rotation {
    /// The ID of the rotation: the log index of the command that started it.
    pub id: u64,
    /// The current phase.
    pub phase: RotationPhase,
    /// The CA for members.
    pub peer: Replacement,
    /// The CA for API clients and servers.
    pub client: Replacement,
    /// Members that have completed the phase.
    pub done: BTreeSet<NodeId>,
}

/// The replicated state of the cluster's CAs. Empty until the first rotation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CaState {
    /// The rotation in progress.
    pub rotation: Option<Rotation>,
    /// CAs that must no longer be trusted.
    pub retired: BTreeSet<CaId>,
}

/// A command of a rotation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RotationStep {
    /// Introduces new CAs.
    Start {
        /// The CA for members.
        peer: Replacement,
        /// The CA for API clients and servers.
        client: Replacement,
    },
    /// A member has persisted and applied a phase. Ignored if that phase is over.
    Done {
        /// The member that completed the phase.
        member: NodeId,
        /// The ID of the rotation.
        id: u64,
        /// The completed phase.
        phase: RotationPhase,
    },
    /// Retires the old CAs.
    Finish,
    /// Aborts the rotation and retires the new CAs. Allowed only before they have issued a certificate.
    Abort,
}

/// The progress of a rotation. Displays as the next step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RotationProgress {
    /// The current phase.
    pub phase: RotationPhase,
    /// Members that have not completed the phase.
    pub waiting: Vec<Name>,
}

/// The reason that a rotation step is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RotationRefusal {
    /// There is nothing to finish or abort.
    #[error("no CA rotation is in progress: `sluice cluster rotate-ca start` begins one")]
    NotStarted,
    /// Another rotation is in progress.
    #[error("a CA rotation is in progress: {0}")]
    InProgress(RotationProgress),
    /// The old CAs cannot be retired yet, because some member would be locked out.
    #[error("the old CAs are still needed: {0}")]
    TooEarly(RotationProgress),
    /// The rotation cannot be aborted, because some member may already use the new CAs.
    #[error("the new CAs are in use, so the rotation can only be completed: {0}")]
    TooLate(RotationProgress),
}

impl fmt::Display for RotationProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.waiting.is_empty() {
            return f.write_str(
                "all members use the new CAs; update your API clients, then run `sluice cluster rotate-ca finish`",
            );
        }
        write!(f, "waiting for {}", abridge(&self.waiting, MAX_NAMED))?;
        let task = match self.phase {
            RotationPhase::Trust => "trust the new CAs",
            RotationPhase::Reissue => "get a certificate from the new CA",
            RotationPhase::Retire => "drop the old CAs",
        };
        write!(f, " to {task}; start or remove members that are down")
    }
}

impl Replicated {
    /// The progress of the CA rotation, if there is one.
    pub fn rotation_progress(&self) -> Option<RotationProgress> {
        let rotation = self.ca_state.rotation.as_ref()?;
        let waiting = self.members.iter().filter(|member| !rotation.done.contains(&member.id));
        let waiting = waiting.map(|member| member.name.clone()).collect();
        Some(RotationProgress { phase: rotation.phase, waiting })
    }

    pub(super) fn rotate(
        &mut self,
        index: u64,
        step: &RotationStep,
    ) -> Result<(), RotationRefusal> {
        let progress = self.rotation_progress();
        let CaState { rotation, retired } = Arc::make_mut(&mut self.ca_state);
        match (step, rotation.as_mut().zip(progress)) {
            (RotationStep::Start { peer, client }, None) => {
                let (phase, done) = (RotationPhase::Trust, BTreeSet::new());
                let (peer, client) = (peer.clone(), client.clone());
                *rotation = Some(Rotation { id: index, phase, peer, client, done });
            }
            (RotationStep::Start { peer, .. }, Some((current, progress))) => {
                // Starting the same rotation again is a retry after a lost response.
                if current.peer != *peer {
                    return Err(RotationRefusal::InProgress(progress));
                }
            }
            (RotationStep::Done { member, id, phase }, Some((current, _))) => {
                if current.id == *id && current.phase == *phase {
                    current.done.insert(*member);
                }
            }
            (RotationStep::Done { .. }, None) => {}
            (RotationStep::Finish | RotationStep::Abort, None) => {
                return Err(RotationRefusal::NotStarted);
            }
            (RotationStep::Finish, Some((current, progress))) => match current.phase {
                RotationPhase::Reissue if progress.waiting.is_empty() => {
                    retired.extend([current.peer.old, current.client.old]);
                    current.enter(RotationPhase::Retire);
                }
                RotationPhase::Trust | RotationPhase::Reissue => {
                    return Err(RotationRefusal::TooEarly(progress));
                }
                RotationPhase::Retire => {}
            },
            (RotationStep::Abort, Some((current, progress))) => {
                if current.phase != RotationPhase::Trust {
                    return Err(RotationRefusal::TooLate(progress));
                }
                retired.extend([current.peer.new, current.client.new]);
                *rotation = None;
            }
        }
        self.advance_rotation();
        Ok(())
    }

    /// Ends the current phase if every member has completed it.
    pub(super) fn advance_rotation(&mut self) {
        if self.rotation_progress().is_none_or(|progress| !progress.waiting.is_empty()) {
            return;
        }
        let rotation = &mut Arc::make_mut(&mut self.ca_state).rotation;
        match rotation {
            Some(current) if current.phase == RotationPhase::Trust => {
                current.enter(RotationPhase::Reissue);
                // Join tokens pin the old CA, which members stop presenting in this phase.
                let joins = self.tokens.iter().filter(|it| matches!(it.purpose, Purpose::Join(_)));
                for digest in joins.map(|token| token.digest).collect::<Vec<_>>() {
                    self.tokens.consume(digest);
                }
            }
            Some(Rotation { phase: RotationPhase::Retire, .. }) => *rotation = None,
            _ => {}
        }
    }
}

impl Rotation {
    fn enter(&mut self, phase: RotationPhase) {
        self.phase = phase;
        self.done.clear();
    }
}

#[cfg(test)]
mod tests;
