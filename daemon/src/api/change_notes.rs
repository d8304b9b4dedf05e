//! Site-wide checks of a change: limits and warnings, including those of other hosts.

use bridge_model::preflight::lint::{Line, Lint, Warning, vlan_moves};
use bridge_model::topology::Topology;
use proto::failure::Failure;
use proto::v1::ErrorReason;

use crate::state::Shared;

/// Returns the notes for the response to a change that results in `site`: this host's compiler notes, the VLANs that
/// may move to another trunk, the warnings and hints of `sluice check`, and the members that are not following changes.
///
/// # Errors
/// The change takes a host over a limit.
pub(super) fn notes(
    shared: &Shared,
    site: &Topology,
    mut notes: Vec<String>,
) -> Result<Vec<String>, Failure> {
    let (before, after) = shared.lint.of_change(&shared.site().topology, site);
    // Check this host too: its compiler does not count ports that wait for an interface.
    refuse_any(&after.worsened(&before))?;
    // Each compiler note starts with the name of the object that it concerns.
    let noted = notes.iter().filter_map(|note| note.split(' ').next());
    let warnings = after.warnings.fold(&before.warnings, noted);
    let hints = after.hints.fold(&before.hints, []);
    let moves = vlan_moves(before.site(), site);
    notes.extend(moves.iter().chain(&warnings).chain(&hints).map(ToString::to_string));
    let observed = shared.observed.lock();
    notes.extend(observed.cluster.refusals.iter().map(ToString::to_string));
    Ok(notes)
}

/// Refuses an offline edit of the site file, found at startup, that takes a host over a limit. The first site file is
/// exempt, because there is no stored site to fall back on.
pub(super) fn check_offline_edit(stored: &Topology, edited: &Topology) -> Result<(), Failure> {
    if *stored == Topology::default() || stored == edited {
        return Ok(());
    }
    let before = Lint::of(stored);
    refuse_any(&before.follow(edited).warnings.worsened(&before.warnings))
}

fn refuse_any(excesses: &[Warning]) -> Result<(), Failure> {
    let Some(first) = excesses.first() else { return Ok(()) };
    Err(Failure::new(ErrorReason::LimitExceeded, Line::from(first).to_string()))
}
