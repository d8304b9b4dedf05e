//! Converts the warnings of `sluice check` about the running site to conditions.

use std::collections::HashSet;

use bridge_model::preflight::lint::{Findings, Line};
use bridge_model::topology::ObjectRef;

use crate::state::conditions::{Condition, Reason};

/// Adds a few warnings of each kind and a count of the rest, skipping those that `list` already reports.
pub(super) fn folded(warnings: &Findings, list: &mut Vec<Condition>) {
    let lines = warnings.fold(warnings, reported(list));
    list.extend(lines.into_iter().map(condition));
}

/// Adds every warning about `objects` that `list` does not report.
pub(super) fn about(warnings: &Findings, objects: &[ObjectRef], list: &mut Vec<Condition>) {
    let reported = reported(list);
    let fresh = objects.iter().flat_map(|object| warnings.about(object)).filter(|warning| {
        !(warning.problem.is_also_compiler_note()
            && reported.contains(warning.object.to_string().as_str()))
    });
    let mut found = fresh.map(Line::from).map(condition).collect();
    list.append(&mut found);
}

fn reported(list: &[Condition]) -> HashSet<&str> {
    list.iter()
        .filter(|found| matches!(found.reason, Reason::BridgeSplit | Reason::UnderlayMissing))
        .map(|found| found.object.as_str())
        .collect()
}

fn condition(Line { object, message, remedy }: Line) -> Condition {
    Condition { remedy: Some(remedy), ..Condition::new(Reason::ConfigWarning, object, message) }
}
