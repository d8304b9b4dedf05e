//! The errors that members report of themselves, as notes of the cluster's status.

use std::collections::BTreeMap;

use bridge_model::catalog::condition::Reason;
use bridge_model::text::Escaped;
use proto::v1;
use proto::v1::condition::Severity;

/// How many errors get a note.
const NOTES: usize = 10;

/// How many members a note names.
const NAMED: usize = 3;

/// One note for each error, however many members report it. Errors with a reason in `said` have a note
/// already.
pub(super) fn notes(members: &[v1::ClusterMember], said: &[Reason]) -> Vec<String> {
    let mut errors: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for member in members {
        for finding in member.findings.iter().filter(|one| one.severity() == Severity::Error) {
            if !said.iter().any(|reason| reason.word() == finding.reason) {
                let key = (&finding.reason, &finding.object, &finding.message);
                errors.entry(key).or_default().push(&member.name);
            }
        }
    }
    let more = errors.len().saturating_sub(NOTES);
    let notes = errors.into_iter().take(NOTES).map(|((reason, object, message), mut members)| {
        let others = members.split_off(members.len().min(NAMED)).len();
        let others = if others == 0 { String::new() } else { format!(" and {others} more") };
        let error = format!("{object}: {message} [{reason}]");
        format!("error on {}{others}: {}", members.join(", "), Escaped(&error))
    });
    let mut notes: Vec<String> = notes.collect();
    if !notes.is_empty() {
        let more = if more == 0 { String::new() } else { format!("{more} more errors; ") };
        notes.push(format!("{more}`sluice status --all-hosts` says what to do"));
    }
    notes
}
