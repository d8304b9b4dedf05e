//! The safeguards of `apply --prune` against removing too much.

use bridge_model::preflight::capacity;
use proto::v1::ApplyResponse;
use proto::v1::difference::Kind;

use super::super::Document;
use super::super::confirm::MANY;
use super::count;
use crate::failure::Failure;

/// Refuses a plan that removes more than `most` objects.
pub(super) fn check_limit(plan: &ApplyResponse, most: Option<usize>) -> Result<(), Failure> {
    let removed = count(plan, Kind::Removed);
    let Some(most) = most.filter(|most| removed > *most) else { return Ok(()) };
    Err(Failure::Site(format!(
        "the document lacks {removed} of your objects, and --max-prune is {most}\n  \
         nothing was changed; `sluice diff --prune -f FILE` lists them"
    )))
}

/// Describes the removal of at least half of the site, unless its size alone makes it a risk.
pub(super) fn risk(plan: &ApplyResponse, document: &Document) -> Option<String> {
    let removed = Some(count(plan, Kind::Removed)).filter(|removed| (1..MANY).contains(removed))?;
    let after = document.site().unwrap_or_default();
    let staying = capacity::object_count(&after).saturating_sub(count(plan, Kind::Added));
    let total = removed + staying;
    (removed >= staying).then(|| format!("removes {removed} of the site's {total} objects"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bridges(count: usize) -> Document {
        let names: Vec<String> = (0..count).map(|at| format!("{{name: b{at:02}}}")).collect();
        Document::new("test".to_owned(), format!("bridges: [{}]", names.join(", ")))
    }

    fn risk_of((before, after): (usize, usize)) -> Option<String> {
        let site = |count| bridges(count).site().unwrap();
        let differences = site(before).diff(&site(after)).iter().map(Into::into).collect();
        risk(&ApplyResponse { differences, ..ApplyResponse::default() }, &bridges(after))
    }

    #[test]
    fn prune_stops_at_its_limit() {
        let omitted = Some(proto::v1::OmittedDifferences { removed: 3, ..Default::default() });
        let plan = ApplyResponse { omitted, ..ApplyResponse::default() };

        assert_eq!(
            [None, Some(3), Some(2)].map(|most| check_limit(&plan, most).is_ok()),
            [true, true, false]
        );
    }

    #[test]
    fn pruning_half_of_a_small_site_is_a_risk() {
        assert_eq!(risk_of((6, 3)).unwrap(), "removes 3 of the site's 6 objects");
        assert!(risk_of((1, 0)).is_some());
        assert_eq!([(50, 41), (7, 4), (0, 0), (3, 30)].into_iter().find_map(risk_of), None);
    }
}
