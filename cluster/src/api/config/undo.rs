//! Chooses the change that `undo` reverts. It never passes over a newer one that the user may mean.

use std::sync::Arc;

use bridge_model::replicated::{Author, Cause, Record, Replicated};
use bridge_model::types::Revision;
use proto::failure::Failure;
use proto::v1::ErrorReason;

/// Returns the record of the revision `named`, or else that of the last change.
pub(super) fn target(
    state: &Replicated,
    named: Option<Revision>,
    author: &Author,
) -> Result<Arc<Record>, Failure> {
    let not_found = |what: String| {
        let message = format!("the history has no {what}: see `sluice history`");
        Failure::new(ErrorReason::ResourceNotFound, message)
    };
    if let Some(revision) = named {
        return state
            .history
            .record(revision)
            .cloned()
            .ok_or_else(|| not_found(format!("revision {revision}")));
    }
    // Undoing the end of an unconfirmed change would bring back what has just been found harmful.
    let changes = || {
        let records = state.history.records().rev();
        records.filter(|it| !matches!(it.cause, Cause::Expired(_) | Cause::Reverted(_)))
    };
    // An owner is one tool, whichever credential it uses.
    if let Some(owner) = author.owner() {
        let last = changes().find(|it| it.author.owner() == Some(owner));
        return last.cloned().ok_or_else(|| not_found(format!("change of {owner}")));
    }
    let is_own = |record: &Record| record.author.is_same_user(author);
    let last = changes().find(|it| is_own(it) || it.author.owner().is_none());
    let last = last.ok_or_else(|| not_found("change without an owner".to_owned()))?;
    let (revision, by) = (last.revision, &last.author.name);
    let drain = state.drained.iter().find(|(_, it)| it.by == author.name && it.since > last.at);
    let doubt = match (
        drain.and_then(|(member, _)| state.members.get(*member)),
        last.author.owner(),
    ) {
        (Some(member), _) => {
            let host = &member.name;
            format!(
                "you have drained {host} since the last change: `sluice undrain {host}` ends that"
            )
        }
        (None, Some(owner)) => format!(
            "your last change was made as the owner {owner}: `sluice undo --owner {owner} {revision}` undoes it"
        ),
        (None, None) if is_own(last) => return Ok(Arc::clone(last)),
        (None, None) => {
            format!("the last change was made by {by}: `sluice undo {revision}` undoes it")
        }
    };
    let own = changes().find(|it| is_own(it) && it.author.owner().is_none());
    let other = own.map(|it| {
        format!(". `sluice undo {}` undoes your last change without an owner", it.revision)
    });
    Err(Failure::new(ErrorReason::RevisionMismatch, doubt + &other.unwrap_or_default()))
}
