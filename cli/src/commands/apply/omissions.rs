//! The warning for a document that resets keys by leaving them out.
//!
//! On a switch, `shutdown` changes one setting. By contrast, a document with only a port's name and `admin: down`
//! replaces the whole port.

use std::fmt::Write as _;

use bridge_model::site;
use proto::v1::difference::Kind;
use proto::v1::{ApplyResponse, FieldDifference};

use super::super::Document;

/// Maximum number of objects listed in the warning.
const LISTED_MAX: usize = 10;

/// Keys that a plan resets because the document omits them.
#[derive(Debug)]
pub(super) struct Omissions {
    /// Lines for stderr.
    pub(super) warning: String,
    /// Whether the reset leaves a port without its interface or LAG.
    pub(super) unbinds: bool,
}

/// Finds the keys reset by omission. Returns `None` if the document sets every key that the plan changes.
pub(super) fn find(plan: &ApplyResponse, document: &Document) -> Option<Omissions> {
    let changed = || plan.differences.iter().filter(|found| found.kind() == Kind::Changed);
    changed().next()?;
    let written = site::written_keys(&document.text, &document.gateways);
    let (mut lines, mut unbinds) = (Vec::new(), false);
    for difference in changed() {
        let object = proto::resource::object("object", &difference.object).ok();
        let Some(keys) = object.and_then(|object| written.get(&object)) else { continue };
        let (explicit, mut reset): (Vec<_>, Vec<_>) =
            difference.fields.iter().partition(|field| keys.contains(&field.field));
        let is_binding = |key: &str| matches!(key, "host" | "interface" | "lag");
        if keys.iter().any(|key| is_binding(key)) {
            // Moving a trunk between an interface and a LAG necessarily clears the old binding.
            reset.retain(|field| !is_binding(&field.field));
        }
        if !reset.is_empty() {
            unbinds |= reset.iter().any(|field| is_binding(&field.field));
            lines.push(line(&difference.object, &explicit, &reset));
        }
    }
    if lines.is_empty() {
        return None;
    }
    let mut warning = "warning: `apply` replaces whole objects, so keys that the document leaves \
                       out return to their defaults:"
        .to_owned();
    warning.extend(lines.iter().take(LISTED_MAX).map(String::as_str));
    if lines.len() > LISTED_MAX {
        _ = write!(warning, "\n  and {} more objects", lines.len() - LISTED_MAX);
    }
    Some(Omissions { warning, unbinds })
}

fn line(object: &str, explicit: &[&FieldDifference], reset: &[&FieldDifference]) -> String {
    let change =
        |it: &&FieldDifference| format!("{} {} -> {}", it.field, it.old_value, it.new_value);
    let mut line =
        format!("\n  {object}: {}", reset.iter().map(change).collect::<Vec<_>>().join(", "));
    if !explicit.is_empty() {
        let assignment = |it: &&FieldDifference| {
            let is_word =
                it.new_value.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
            format!("{}={}", it.field, if is_word { it.new_value.as_str() } else { "VALUE" })
        };
        let assignments = explicit.iter().map(assignment).collect::<Vec<_>>().join(" ");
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
        find(
            &ApplyResponse { differences, ..ApplyResponse::default() },
            &Document::new(String::new(), trunk(keys)),
        )
    }

    #[test]
    fn partial_document_warns_of_reset_keys_and_suggests_set() {
        let Omissions { warning, unbinds } = found("admin: down").unwrap();

        let expected = "\n  trunks/t: host h -> none, interface e -> none, native 5 -> none\n    \
                        to change nothing else: sluice set trunks/t admin=down";
        assert!(unbinds && warning.ends_with(expected), "{warning}");
    }

    #[test]
    fn explicitly_set_keys_cause_no_reset_warning() {
        assert!(found("host: h, interface: e, native: null, admin: down").is_none());
        assert!(found("lag: bond0, native: 5").is_none());
        assert!(!found("host: h, interface: e").unwrap().unbinds);
    }
}
