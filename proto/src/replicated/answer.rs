//! Converts the state machine's answers to and from protobuf.

use std::sync::Arc;

use bridge_model::replicated::{Answer, Changed, NodeId, WallTime};
use bridge_model::types::Revision;

use super::{Read, VERSION, failure, ms, newer, record};
use crate::cluster;
use crate::cluster::answer::Outcome;
use crate::failure::Failure;

impl cluster::Answer {
    /// Encodes the answer to the command at `index`.
    pub fn new(index: u64, answer: &Answer) -> Self {
        let deadline = match answer {
            Answer::Changed(changed) => changed.deadline,
            _ => None,
        };
        let outcome = match answer {
            Answer::Changed(changed) => Outcome::Changed((&*changed.record).into()),
            Answer::Unchanged(revision) => Outcome::Unchanged(revision.0),
            Answer::Numbered(id) => Outcome::Id(id.0),
            Answer::Done => Outcome::Done(cluster::Blank {}),
            Answer::Refused(refusal) => Outcome::Refused((&Failure::from(refusal)).into()),
        };
        Self { index, outcome: Some(outcome), trial_deadline_ms: deadline.map(ms) }
    }

    /// Encodes the answer to a command that was refused before it reached the state machine.
    pub fn refused(failure: &Failure) -> Self {
        let outcome = Some(Outcome::Refused(failure.into()));
        Self { index: 0, outcome, trial_deadline_ms: None }
    }
}

/// Decodes an answer message to its log index and answer, or to the failure that it carries.
///
/// # Errors
/// A field is invalid, or a newer version wrote the answer.
pub fn answer(path: &str, message: &cluster::Answer) -> Read<Result<(u64, Answer), Failure>> {
    let answer = match &message.outcome {
        None => return Err(newer(&format!("{path}.outcome"), VERSION)),
        Some(Outcome::Refused(refused)) => return Ok(Err(failure(refused))),
        Some(Outcome::Changed(changed)) => Answer::Changed(Changed {
            record: Arc::new(record(&format!("{path}.changed"), changed)?),
            deadline: message.trial_deadline_ms.map(WallTime),
        }),
        Some(Outcome::Unchanged(revision)) => Answer::Unchanged(Revision(*revision)),
        Some(Outcome::Id(id)) => Answer::Numbered(NodeId(*id)),
        Some(Outcome::Done(cluster::Blank {})) => Answer::Done,
    };
    Ok(Ok((message.index, answer)))
}
