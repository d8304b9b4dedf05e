//! The summary of this host's conditions that each status report carries to the other members.

use cluster::host::Report;
use proto::v1;

use crate::state::conditions::{Condition, Reason, Severity};

/// Maximum length of a finding's message, in characters.
const MESSAGE_CHARS: usize = 160;

/// Converts a severity to its API value.
pub fn wire_severity(severity: Severity) -> v1::condition::Severity {
    match severity {
        Severity::Info => v1::condition::Severity::Info,
        Severity::Warning => v1::condition::Severity::Warning,
        Severity::Error => v1::condition::Severity::Error,
    }
}

/// Returns the root causes of the most severe of the sorted `conditions`. Each gets the severity of its worst
/// consequence. Other members derive the health from these, so an error that costs frames comes first, and a cause
/// stands for an error only if both cost frames or neither does.
pub fn summary(conditions: &[Condition]) -> Vec<v1::Condition> {
    let mut findings: Vec<(Severity, &Condition)> = Vec::new();
    let loses_frames = |one: &&Condition| {
        one.severity == Severity::Error && !Reason::LOSSLESS.contains(&one.reason)
    };
    let others =
        conditions.iter().filter(|one| one.severity > Severity::Info && !loses_frames(one));
    for condition in conditions.iter().filter(loses_frames).chain(others) {
        let root = condition.cause.as_ref().map(|cause| (cause.reason, &cause.object));
        let root = root.filter(|(reason, _)| {
            loses_frames(&condition) != Reason::LOSSLESS.contains(reason)
                || condition.severity < Severity::Error
        });
        let root = root.unwrap_or((condition.reason, &condition.object));
        let is_root = |one: &Condition| (one.reason, &one.object) == root;
        if !findings.iter().any(|(_, known)| is_root(known)) {
            let root = conditions.iter().find(|one| is_root(one));
            findings.extend(root.map(|root| (condition.severity, root)));
        }
        if findings.len() == Report::MAX_FINDINGS {
            break;
        }
    }
    let reported = findings.into_iter().map(|(severity, root)| v1::Condition {
        severity: wire_severity(severity).into(),
        reason: root.reason.word().to_owned(),
        object: root.object.clone(),
        message: first_line(&root.message),
        ..v1::Condition::default()
    });
    reported.collect()
}

fn first_line(message: &str) -> String {
    let line = message.lines().next().unwrap_or_default();
    match line.char_indices().nth(MESSAGE_CHARS) {
        Some((end, _)) => format!("{}...", &line[..end]),
        None => line.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::conditions::Cause;

    #[test]
    fn summary_lists_top_root_causes_with_their_worst_severity() {
        let cause = Some(Cause { reason: Reason::LagMemberOut, object: "lag".to_owned() });
        let conditions = [
            Condition { cause: cause.clone(), ..Condition::new(Reason::VlansWaiting, "gw", "") },
            Condition { cause, ..Condition::new(Reason::LinkDown, "trunk", "") },
            Condition::new(Reason::PortWaiting, "p1", "ü".repeat(161)),
            Condition::new(Reason::PortWaiting, "p2", "one\ntwo"),
            Condition::new(Reason::PortWaiting, "p3", ""),
            Condition::new(Reason::LagMemberOut, "lag", "why"),
        ];

        let reported = summary(&conditions);

        let reported: Vec<_> =
            reported.iter().map(|c| (c.severity(), &*c.object, &*c.message)).collect();
        let (error, warning) = (v1::condition::Severity::Error, v1::condition::Severity::Warning);
        let cut = "ü".repeat(160) + "...";
        assert_eq!(
            reported,
            [(error, "lag", "why"), (warning, "p1", &*cut), (warning, "p2", "one")]
        );
        assert_eq!(summary(&[Condition::new(Reason::Standby, "trunk", "")]), []);
    }
}
