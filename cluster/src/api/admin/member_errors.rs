//! Turns the errors that members report about themselves into notes in the cluster status.

use std::collections::BTreeMap;

use bridge_model::catalog::condition::Reason;
use bridge_model::text::{Escaped, abridge};
use proto::v1;
use proto::v1::condition::Severity;

/// Maximum number of member errors listed as notes in the cluster status.
const MAX_NOTES: usize = 10;

/// Maximum number of members named in one note.
const MAX_NAMED_MEMBERS: usize = 3;

/// Returns one note per error, however many members report it. Skips errors whose reason is in `covered`, which already
/// have a note.
pub(super) fn notes(members: &[v1::ClusterMember], covered: &[Reason]) -> Vec<String> {
    let mut errors: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for member in members {
        for finding in member.findings.iter().filter(|one| one.severity() == Severity::Error) {
            if !covered.iter().any(|reason| reason.word() == finding.reason) {
                let key = (&finding.reason, &finding.object, &finding.message);
                errors.entry(key).or_default().push(&member.name);
            }
        }
    }
    let more = errors.len().saturating_sub(MAX_NOTES);
    let notes = errors.into_iter().take(MAX_NOTES).map(|((reason, object, message), members)| {
        let error = format!("{object}: {message} [{reason}]");
        format!("error on {}: {}", abridge(members, MAX_NAMED_MEMBERS), Escaped(&error))
    });
    let mut notes: Vec<String> = notes.collect();
    if !notes.is_empty() {
        let more = if more == 0 { String::new() } else { format!("{more} more errors; ") };
        notes.push(format!("{more}`sluice status --all-hosts` says what to do"));
    }
    notes
}
