//! The notes about a change: the warnings of the whole site, including those of other hosts.

use bridge_model::preflight::lint::vlan_moves;
use bridge_model::topology::Topology;

use crate::state::Shared;

/// Returns the notes for the response to a change that results in `site`: this host's compiler notes, the VLANs that
/// may move to another trunk, the warnings and hints of `sluice check`, and the members that are not following changes.
pub(super) fn notes(shared: &Shared, site: &Topology, mut notes: Vec<String>) -> Vec<String> {
    let (before, after) = shared.lint.of_change(&shared.site().topology, site);
    // Each compiler note starts with the name of the object that it concerns.
    let noted = notes.iter().filter_map(|note| note.split(' ').next());
    let warnings = after.warnings.fold(&before.warnings, noted);
    let hints = after.hints.fold(&before.hints, []);
    let moves = vlan_moves(before.site(), site);
    notes.extend(moves.iter().chain(&warnings).chain(&hints).map(ToString::to_string));
    let observed = shared.observed.lock();
    notes.extend(observed.cluster.refusals.iter().map(ToString::to_string));
    notes
}
