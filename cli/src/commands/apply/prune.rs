//! Confirmation prompt before `apply --prune` removes many objects.

use bridge_model::preflight::capacity;
use bridge_model::site;
use proto::v1::ApplyResponse;
use proto::v1::difference::Kind;

use super::super::Document;
use super::super::confirm::{MANY, confirm, is_interactive, listing};
use super::count;
use crate::failure::Failure;

/// Asks for confirmation if `plan` removes many objects and the session is interactive.
pub(super) fn confirm_large_removal(
    plan: &ApplyResponse,
    document: &Document,
) -> Result<(), Failure> {
    if !is_interactive() {
        return Ok(());
    }
    prompt(plan, document).map_or(Ok(()), |prompt| confirm(&prompt))
}

/// Returns the prompt if the plan removes many objects or at least half of the site.
fn prompt(plan: &ApplyResponse, document: &Document) -> Option<String> {
    let removed = Some(count(plan, Kind::Removed)).filter(|removed| *removed > 0)?;
    let after = site::parse_objects(&document.name, &document.text).unwrap_or_default();
    let staying = capacity::object_count(&after).saturating_sub(count(plan, Kind::Added));
    if removed < MANY && removed < staying {
        return None;
    }
    let removals = plan.differences.iter().filter(|found| found.kind() == Kind::Removed);
    let lines = listing(removals.map(|found| found.object.as_str()));
    let total = removed + staying;
    Some(format!("--prune removes {removed} of the site's {total} objects:\n{lines}Remove them?"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bridges(count: usize) -> String {
        let names: Vec<String> = (0..count).map(|at| format!("{{name: b{at:02}}}")).collect();
        format!("bridges: [{}]", names.join(", "))
    }

    fn prompt_for(before: usize, after: usize) -> Option<String> {
        let site = |count| site::parse("test", &bridges(count)).unwrap();
        let differences = site(before).diff(&site(after)).iter().map(Into::into).collect();
        let plan = ApplyResponse { differences, ..ApplyResponse::default() };
        prompt(&plan, &Document { name: "test".to_owned(), text: bridges(after) })
    }

    #[test]
    fn prune_prompts_at_ten_objects_or_half_the_site() {
        let cases = [(50, 41), (50, 40), (7, 4), (6, 3), (1, 0), (0, 0), (3, 30)];
        let asks = cases.map(|(before, after)| prompt_for(before, after).is_some());
        assert_eq!(asks, [false, true, false, true, true, false, false]);
    }

    #[test]
    fn prune_prompt_lists_removed_objects() {
        let expected = "--prune removes 7 of the site's 9 objects:\n  \
                        bridges: b02, b03, b04, b05, b06 and 2 more\nRemove them?";
        assert_eq!(prompt_for(9, 2).unwrap(), expected);
    }
}
