//! The warning for a document that resets keys by leaving them out.
//!
//! On a switch, `shutdown` changes one setting. A document that names a port and `admin: down` replaces the port.

use std::fmt::Write as _;

use bridge_model::site;
use proto::v1::difference::Kind;
use proto::v1::{ApplyResponse, FieldDifference};

/// How many objects the warning names.
const NAMED: usize = 10;

/// What a plan changes although its document does not say so.
#[derive(Debug)]
pub(super) struct Omissions {
    /// Lines for stderr.
    pub(super) warning: String,
    /// A port loses its interface or LAG, and gets no other.
    pub(super) unbinds: bool,
}

/// `None` if the document writes every key that the plan changes.
pub(super) fn find(plan: &ApplyResponse, document: &str) -> Option<Omissions> {
    let changed = || plan.differences.iter().filter(|found| found.kind() == Kind::Changed);
    changed().next()?;
    let written = site::written_keys(document);
    let (mut lines, mut unbinds) = (Vec::new(), false);
    for difference in changed() {
        let object = proto::resource::object("object", &difference.object).ok();
        let Some(keys) = object.and_then(|object| written.get(&object)) else { continue };
        let (meant, mut reset): (Vec<_>, Vec<_>) =
            difference.fields.iter().partition(|field| keys.contains(&field.field));
        let is_binding = |key: &str| matches!(key, "host" | "interface" | "lag");
        if keys.iter().any(|key| is_binding(key)) {
            // A trunk that moves between an interface and a LAG has to lose the other.
            reset.retain(|field| !is_binding(&field.field));
        }
        if !reset.is_empty() {
            unbinds |= reset.iter().any(|field| is_binding(&field.field));
            lines.push(line(&difference.object, &meant, &reset));
        }
    }
    if lines.is_empty() {
        return None;
    }
    let mut warning = "warning: `apply` replaces whole objects, so keys that the document leaves \
                       out return to their defaults:"
        .to_owned();
    warning.extend(lines.iter().take(NAMED).map(String::as_str));
    if lines.len() > NAMED {
        _ = write!(warning, "\n  and {} more objects", lines.len() - NAMED);
    }
    Some(Omissions { warning, unbinds })
}

fn line(object: &str, meant: &[&FieldDifference], reset: &[&FieldDifference]) -> String {
    let change =
        |it: &&FieldDifference| format!("{} {} -> {}", it.field, it.old_value, it.new_value);
    let mut line =
        format!("\n  {object}: {}", reset.iter().map(change).collect::<Vec<_>>().join(", "));
    if !meant.is_empty() {
        let assignment = |it: &&FieldDifference| {
            let is_word =
                it.new_value.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
            format!("{}={}", it.field, if is_word { it.new_value.as_str() } else { "VALUE" })
        };
        let assignments = meant.iter().map(assignment).collect::<Vec<_>>().join(" ");
        _ = write!(line, "\n    to change nothing else: sluice set {object} {assignments}");
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(keys: &str) -> Option<Omissions> {
        let trunk = |keys: &str| format!("trunks: [{{name: t, gatewayBridge: gw, {keys}}}]");
        let site = |keys: &str| site::parse_objects("test", &trunk(keys)).unwrap();
        let differences = site("host: h, interface: e, native: 5").diff(&site(keys));
        let differences = differences.iter().map(Into::into).collect();
        find(&ApplyResponse { differences, ..ApplyResponse::default() }, &trunk(keys))
    }

    #[test]
    fn shutting_a_port_by_habit_names_what_else_changes_and_the_better_command() {
        let Omissions { warning, unbinds } = found("admin: down").unwrap();

        let expected = "\n  trunks/t: host h -> none, interface e -> none, native 5 -> none\n    \
                        to change nothing else: sluice set trunks/t admin=down";
        assert!(unbinds && warning.ends_with(expected), "{warning}");
    }

    #[test]
    fn what_the_document_says_is_no_omission() {
        assert!(found("host: h, interface: e, native: null, admin: down").is_none());
        assert!(found("lag: bond0, native: 5").is_none());
        assert!(!found("host: h, interface: e").unwrap().unbinds);
    }
}
