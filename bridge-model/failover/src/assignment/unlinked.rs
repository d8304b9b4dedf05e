//! Places the VIDs that have no VLAN link yet, so that new VLANs spread over the trunks.
//!
//! An assignment covers these VIDs so that a new link needs no new generation. They carry no frames, so unlike linked
//! VIDs they return to the host that the election picks.

use bridge_model::assignment::{Assignment, DfPair, DfTable};
use bridge_model::topology::Topology;
use bridge_model::types::VlanId;

use super::forwarders::{Candidate, Inputs, elect, is_eligible};
use crate::lease::PeerView;

/// Returns the assignment to propose after `old`: the `needed` one, with unlinked VIDs at their elected hosts.
///
/// If none is needed, only a preference justifies a new generation. Members may disagree on who is eligible, and would
/// otherwise move VIDs back and forth. A generation that changes a DF is left as it is, because a host that both gains
/// and loses VIDs cannot keep the order of a switchover.
pub(super) fn place(
    site: &Topology,
    wanted: &Inputs,
    old: &Assignment,
    needed: Option<Assignment>,
) -> Option<Assignment> {
    let is_due = match &needed {
        Some(next) => !changes_a_df(old, next),
        None => wanted.segments.values().flatten().any(|one| !one.preferred.is_empty()),
    };
    if !is_due || !old.has_arbiters() || wanted.view.values().any(PeerView::is_detached) {
        return needed;
    }
    let is_needed = needed.is_some();
    let mut next =
        needed.unwrap_or_else(|| Assignment { generation: old.generation.next(), ..old.clone() });
    for (gateway, table) in &mut next.segments {
        let (linked, index) = (site.linked_vids(gateway), old.segment_index(gateway));
        let candidates = wanted.segments.get(gateway).into_iter().flatten();
        let eligible: Vec<&Candidate> = candidates
            .filter(|one| wanted.view.get(&one.host).is_some_and(|view| is_eligible(view, index)))
            .collect();
        let line = |(vid, pair): (VlanId, DfPair)| {
            let is_free = !linked.contains(vid) && pair.backup.is_some() && !pair.is_alone();
            let placed = if is_free { elected_pair(vid, pair, &eligible, is_needed) } else { None };
            (vid, placed.unwrap_or(pair))
        };
        let placed = DfTable::new(table.iter().map(line));
        if let Ok(placed) = placed {
            *table = placed;
        }
    }
    (is_needed || next.segments != old.segments).then_some(next)
}

fn changes_a_df(old: &Assignment, next: &Assignment) -> bool {
    next.segments.iter().any(|(gateway, table)| {
        let before = |vid| old.segments.get(gateway)?.pair(vid);
        table
            .iter()
            .any(|(vid, pair)| before(vid).is_some_and(|was| was.designated != pair.designated))
    })
}

/// Returns the pair that makes the elected host the DF of `vid`, if that is a change. Unless `follows_hash` is set, the
/// VID moves only for a preference. A DF that is not eligible keeps the VID, because it may be only briefly unsteady.
fn elected_pair(
    vid: VlanId,
    pair: DfPair,
    eligible: &[&Candidate],
    follows_hash: bool,
) -> Option<DfPair> {
    let carriers = || eligible.iter().copied().filter(|one| one.vids.contains(vid));
    let current = elect(vid, carriers().filter(|one| one.host == pair.designated))?;
    let winner = elect(vid, carriers())?;
    let is_preferred = winner.preferred.contains(vid) && !current.preferred.contains(vid);
    (winner.host != current.host && (follows_hash || is_preferred))
        .then_some(DfPair { designated: winner.host, backup: Some(current.host) })
}
