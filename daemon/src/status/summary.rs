//! What this host tells the other members of its conditions, with every report.

use proto::v1;

use crate::state::conditions::{Condition, Severity};

/// How many findings are told.
const FINDINGS: usize = 3;

/// How much of a message is told, in characters.
const MESSAGE_CHARS: usize = 160;

/// A severity on the wire.
pub fn wire_severity(severity: Severity) -> v1::condition::Severity {
    match severity {
        Severity::Info => v1::condition::Severity::Info,
        Severity::Warning => v1::condition::Severity::Warning,
        Severity::Error => v1::condition::Severity::Error,
    }
}

/// The worst findings among sorted `conditions`, each as severe as its worst consequence.
pub fn summary(conditions: &[Condition]) -> Vec<v1::Condition> {
    let mut findings: Vec<(Severity, &Condition)> = Vec::new();
    for condition in conditions.iter().filter(|one| one.reason.severity() > Severity::Info) {
        let root = condition.cause.as_ref().map(|cause| (cause.reason, &cause.object));
        let root = root.unwrap_or((condition.reason, &condition.object));
        let is_root = |one: &Condition| (one.reason, &one.object) == root;
        if !findings.iter().any(|(_, known)| is_root(known)) {
            let root = conditions.iter().find(|one| is_root(one));
            findings.extend(root.map(|root| (condition.reason.severity(), root)));
        }
        if findings.len() == FINDINGS {
            break;
        }
    }
    let told = findings.into_iter().map(|(severity, root)| v1::Condition {
        severity: wire_severity(severity).into(),
        reason: root.reason.word().to_owned(),
        object: root.object.clone(),
        message: first_line(&root.message),
        ..v1::Condition::default()
    });
    told.collect()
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
    use crate::state::conditions::{Cause, Reason};

    #[test]
    fn the_worst_causes_are_told_briefly_with_the_severity_of_their_consequences() {
        let cause = Some(Cause { reason: Reason::LagMemberOut, object: "lag".to_owned() });
        let conditions = [
            Condition { cause: cause.clone(), ..Condition::new(Reason::VlansWaiting, "gw", "") },
            Condition { cause, ..Condition::new(Reason::LinkDown, "trunk", "") },
            Condition::new(Reason::PortWaiting, "p1", "ü".repeat(161)),
            Condition::new(Reason::PortWaiting, "p2", "one\ntwo"),
            Condition::new(Reason::PortWaiting, "p3", ""),
            Condition::new(Reason::LagMemberOut, "lag", "why"),
        ];

        let told = summary(&conditions);

        let told: Vec<_> = told.iter().map(|c| (c.severity(), &*c.object, &*c.message)).collect();
        let (error, warning) = (v1::condition::Severity::Error, v1::condition::Severity::Warning);
        let cut = "ü".repeat(160) + "...";
        assert_eq!(told, [(error, "lag", "why"), (warning, "p1", &*cut), (warning, "p2", "one")]);
        assert_eq!(summary(&[Condition::new(Reason::Standby, "trunk", "")]), []);
    }
}
