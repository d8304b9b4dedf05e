//! A lap through a trunk's VLANs, as claims and trunk probes make it.

use bridge_model::topology::VlanSet;

/// The VLANs that a lap has still to visit. A VLAN that is added meanwhile waits for the next lap, so changes can
/// neither prolong a lap nor make it skip a VLAN.
#[derive(Debug, Default)]
pub(crate) struct Lap(VlanSet);

impl Lap {
    /// Visits up to `count` VLANs that are still among `vids`. Returns none once the lap is over.
    pub(crate) fn advance(&mut self, vids: &VlanSet, count: usize) -> VlanSet {
        let next: VlanSet = self.0.intersection(vids).iter().take(count).collect();
        self.0 = self.0.intersection(vids).difference(&next);
        next
    }

    /// Begins a new lap through `vids`, and visits the first `count`.
    pub(crate) fn begin(&mut self, vids: &VlanSet, count: usize) -> VlanSet {
        self.0.clone_from(vids);
        self.advance(vids, count)
    }
}
