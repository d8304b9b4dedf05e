//! Parses site documents, and refuses those that are too large or look truncated.

use bridge_model::preflight::capacity::{self, Excess};
use bridge_model::preflight::truncation::{Baseline, Tolerance, Truncation};
use bridge_model::replicated::{Author, Replicated};
use bridge_model::site;
use bridge_model::text::Escaped;
use bridge_model::topology::Topology;
use proto::failure::Failure;
use proto::v1::ErrorReason;

use super::super::failures;

/// The circumstances in which a document replaces its author's objects.
#[derive(Clone, Copy, Debug)]
pub struct Replacing<'a> {
    pub state: &'a Replicated,
    pub author: &'a Author,
    /// See [`Baseline::last_document`].
    pub last_document: Option<&'a str>,
    pub tolerance: Tolerance,
}

/// Parses a document that replaces all objects of its author. Unedited copies of other owners' objects are left out,
/// so that an outdated export neither undoes their changes nor is refused for them. Objects beyond the author's limits
/// count as the rest of the site.
pub fn read_whole(source: &str, text: &str, how: &Replacing<'_>) -> Result<Topology, Failure> {
    let Replacing { state, author, last_document, tolerance } = *how;
    capacity::check_entries(&state.topology, text).map_err(|excess| exceeded(&excess))?;
    let (mut own, mut others) = state.topology.split(author.owner());
    for object in author.scope.out_of_reach(&state.topology) {
        own.take(&object.reference());
        others.put(object);
    }
    let parsed = site::parse_beside(source, text, &others, state.foreign_copies(author));
    Baseline { site: &own, last_document, tolerance }
        .check(text, parsed.as_ref().ok())
        .map_err(|truncation| truncated(source, &truncation, tolerance))?;
    parsed.map_err(|errors| failures::site(&errors))
}

/// Adds the objects to a pruning document that it lacks and that its author may not remove.
pub(super) fn spare(document: &mut Topology, current: &Topology, author: &Author) {
    for object in author.scope.out_of_reach(current) {
        if document.object(&object.reference()).is_none() {
            document.put(object);
        }
    }
}

/// Parses a document whose objects are merged into `base`.
pub(super) fn read_part(source: &str, text: &str, base: &Topology) -> Result<Topology, Failure> {
    capacity::check_entries(base, text).map_err(|excess| exceeded(&excess))?;
    site::parse_over(source, text, base).map_err(|errors| failures::site(&errors))
}

/// Returns the error for an empty or truncated document named `source`.
pub fn truncated(source: &str, truncation: &Truncation, tolerance: Tolerance) -> Failure {
    let repair = match tolerance {
        Tolerance::OneObject => {
            "Correct and reload the file, or delete it to have it written again from the cluster's store"
        }
        Tolerance::HalfOfSite => "Check how the document was made",
    };
    let (name, help) = (Escaped(source), truncation.help());
    let message = format!("{name} {truncation}; the site stays as it is. {repair}; {help}");
    Failure::new(ErrorReason::SiteInvalid, message)
        .with("source", &source)
        .with("truncation", &truncation.code())
}

/// Returns the error for a site that would exceed a capacity limit.
pub(super) fn exceeded(excess: &Excess) -> Failure {
    Failure::new(ErrorReason::LimitExceeded, excess.to_string()).with("limit", &excess.limit())
}
