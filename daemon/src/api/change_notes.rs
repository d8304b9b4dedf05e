//! What a change means for the site as a whole, and so for other hosts.

use bridge_model::preflight::lint::Line;
use bridge_model::topology::Topology;
use proto::failure::Failure;
use proto::v1::ErrorReason;

use crate::state::Shared;

/// The notes in the answer to a change that leads to `site`: those of this host's compiler, the
/// warnings and hints of `sluice check`, and the members that do not follow changes at present.
///
/// # Errors
/// The change takes a host over a limit.
pub(super) fn notes(
    shared: &Shared,
    site: &Topology,
    mut notes: Vec<String>,
) -> Result<Vec<String>, Failure> {
    let (before, after) = shared.lint.of_change(&shared.site().topology, site);
    // Also for this host: its compiler does not count the ports that wait for an interface.
    if let Some(warning) = after.worsened(&before).first() {
        return Err(Failure::new(ErrorReason::LimitExceeded, Line::from(warning).to_string()));
    }
    // A note of the compiler begins with the name of its object.
    let noted = notes.iter().filter_map(|note| note.split(' ').next());
    let warnings = after.warnings.fold(&before.warnings, noted);
    let hints = after.hints.fold(&before.hints, []);
    notes.extend(warnings.iter().chain(&hints).map(ToString::to_string));
    let observed = shared.observed.lock();
    notes.extend(observed.cluster.refusals.iter().map(ToString::to_string));
    Ok(notes)
}
