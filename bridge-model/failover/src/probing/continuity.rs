//! The observed state of each VLAN on one trunk.

use bridge_model::topology::VlanSet;

/// Whether frames are seen to pass on a trunk, for each linked VLAN. The sets are disjoint, and nothing is known of a
/// VLAN that is in none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Continuity {
    /// Frames pass in both directions.
    pub passing: VlanSet,
    /// The switch port does not carry these VLANs, although it carries others.
    pub missing: VlanSet,
    /// The switch port passes nothing, in one direction or both.
    pub silent: VlanSet,
    /// Spanning tree forwards on none of the host's trunks. In its mode they count as one, so a blocked trunk beside
    /// an open one has the continuity of that.
    pub blocked: VlanSet,
    /// Frames are lost between this trunk and another, and nothing shows which is at fault.
    pub doubtful: VlanSet,
    /// Spanning tree may be holding these VLANs back, here or between the switches. Overlaps the other sets.
    pub converging: VlanSet,
    /// BPDUs cross the trunk's pseudowire, so the tree may have blocked either trunk. Overlaps the other sets.
    pub joined: VlanSet,
    /// The `joined` VLANs in which both trunks deliver data.
    pub interconnecting: VlanSet,
}

impl Continuity {
    /// Records that spanning tree keeps the switch port closed for `vids`, whatever else was known of them.
    pub(crate) fn block(&mut self, vids: &VlanSet) {
        for other in [&mut self.passing, &mut self.missing, &mut self.silent, &mut self.doubtful] {
            *other = other.difference(vids);
        }
        self.blocked.add(vids);
    }

    /// The VLANs in which this trunk is known to pass no frames.
    pub fn failing(&self) -> VlanSet {
        self.missing.union(&self.silent).union(&self.blocked)
    }
}
