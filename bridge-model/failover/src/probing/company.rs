//! The evidence that an endpoint's other peers give about the path to one peer.
//!
//! A peer that is still heard may be on the same side of a cut, such as behind a switch that has lost its uplink. Its
//! frames therefore never stand for those of an end host. It is only a *third party* against a peer that is lost alone.

use bridge_model::topology::VlanSet;

use super::Readings;
use super::path::Path;

#[derive(Debug, Default)]
pub(super) struct Company {
    /// Some other peer is heard, and may have sent any frame.
    pub(super) is_heard: bool,
    /// The VLANs in which such a peer sends data, or may do so before the next round.
    pub(super) forwarded: VlanSet,
    /// Signals pass between this endpoint and all other peers in use, of which there is at least one.
    pub(super) has_third_party: bool,
    /// The VLANs in which they do.
    pub(super) vouched: VlanSet,
}

impl Company {
    /// Sums up all `paths` but the one at `at`.
    pub(super) fn of(paths: &[Path], at: usize, readings: &Readings) -> Self {
        let (mut company, mut is_any_lost, mut lost) = (Self::default(), false, VlanSet::default());
        for (_, other) in paths.iter().enumerate().filter(|(index, _)| *index != at) {
            let Some(report) = other.report() else { continue };
            if other.is_heard() {
                company.is_heard = true;
                let forwarded = other.forwarded(readings).difference(other.vlans.suspect());
                company.forwarded.add(&forwarded);
            }
            if other.is_exchanging() {
                let common = other.peer.shared.intersection(&paths[at].peer.shared);
                company.has_third_party |= !common.is_empty();
                company.vouched.add(&other.passing());
                let overdue = other.vlans.suspect().union(&report.vlans.lost());
                lost.add(&overdue.difference(&report.vlans.withdrawn));
            } else {
                is_any_lost |= !report.is_withdrawn;
            }
        }
        if company.is_heard {
            // A VLAN that changes hands can stay with a neighbour for less than a round.
            let without = |vids: VlanSet, path: &Path| vids.difference(&path.forwarded(readings));
            company.forwarded.add(&paths.iter().fold(paths[at].peer.shared.clone(), without));
        }
        company.has_third_party &= !is_any_lost;
        company.vouched = company.vouched.difference(&lost);
        company
    }

    /// Drops the third parties for what this endpoint has withdrawn. They would turn the finding once the end hosts on the
    /// other side are quiet.
    pub(super) fn without(self, is_withdrawn: bool, vids: &VlanSet) -> Self {
        let has_third_party = self.has_third_party && !is_withdrawn;
        Self { has_third_party, vouched: self.vouched.difference(vids), ..self }
    }
}
