//! Decides which MACs moved from the overlay to the physical network while nobody forwarded their VLAN (redundancy
//! rule 6).
//!
//! A standby trunk hears the broadcasts of such a VM. It also hears those that the forwarder floods for VMs that have
//! not moved, but then the same broadcast reaches this host from the overlay too. What came before the gap is left
//! out: the forwarder has reported it, and this host may have missed the overlay's copy.

use std::time::Duration;

use bridge_model::types::VlanId;

use crate::announce::MacSide;
use crate::gateway::Gap;

/// What the new forwarder does about a MAC before its first announcements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Correction {
    /// Learn the MAC on the segment.
    ToSegment,
    /// Remove the MAC, so that it is announced to neither side.
    Forget,
}

impl Correction {
    /// The side that the list of recent MACs gets, which would otherwise announce the MAC at its old place.
    pub const fn side(self, vid: VlanId) -> MacSide {
        match self {
            Self::ToSegment => MacSide::Vlan(vid),
            Self::Forget => MacSide::Uncertain,
        }
    }
}

/// The last broadcast or multicast frame of a MAC on a standby trunk, other than a gateway's announcement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StandbySighting {
    /// How long ago the trunk received it.
    pub on_trunk: Duration,
    /// How long ago the bridge last received such a frame of the MAC, from a tunnel or another port.
    pub in_bridge: Option<Duration>,
}

impl StandbySighting {
    /// Whether the old forwarder may not have seen the frame.
    pub fn is_unreported(self, now: Duration, gap: &Gap) -> bool {
        self.on_trunk <= now.saturating_sub(gap.began)
            && self.in_bridge.is_none_or(|ago| ago > self.on_trunk + gap.copy_skew)
    }

    /// Returns the correction at a takeover after `gap`, for a MAC that this host believes to be on `side`.
    pub fn correction(self, now: Duration, gap: &Gap, side: MacSide) -> Option<Correction> {
        let correction = match side {
            MacSide::Overlay => Correction::ToSegment,
            MacSide::SiblingVm | MacSide::Uncertain if gap.is_of_trunk => Correction::ToSegment,
            // A forwarder that is cut off floods its own VMs' frames until its lease ends, and no copy arrives.
            MacSide::SiblingVm | MacSide::Uncertain => Correction::Forget,
            MacSide::Vlan(_) | MacSide::LeftVlan => return None,
        };
        self.is_unreported(now, gap).then_some(correction)
    }
}

#[cfg(test)]
mod tests {
    use bridge_model::topology::VlanSet;

    use super::*;

    /// Judges a sighting after a gap of one second.
    fn correction(
        (on_trunk, in_bridge): (u64, Option<u64>),
        side: MacSide,
        is_of_trunk: bool,
    ) -> Option<Correction> {
        let ms = Duration::from_millis;
        let (gateway, vids) = ("gw".parse().unwrap(), VlanSet::default());
        let gap = Gap { gateway, vids, began: ms(9000), is_of_trunk, copy_skew: ms(100) };
        StandbySighting { on_trunk: ms(on_trunk), in_bridge: in_bridge.map(ms) }.correction(
            ms(10_000),
            &gap,
            side,
        )
    }

    #[test]
    fn only_a_frame_of_the_gap_without_a_copy_from_the_overlay_moves_a_vm() {
        let moves = |on_trunk, in_bridge| {
            correction((on_trunk, in_bridge), MacSide::Overlay, false)
                == Some(Correction::ToSegment)
        };
        assert!(moves(1000, None) && !moves(1001, None));
        assert!(moves(500, Some(601)) && !moves(500, Some(600)));
        assert!(!moves(500, Some(10)), "it has moved back");
    }

    #[test]
    fn mac_behind_a_gateway_moves_only_after_a_trunk_fault_and_a_server_is_left_alone() {
        let corrections =
            |side| [false, true].map(|of_trunk| correction((0, None), side, of_trunk));
        let expected = [Correction::Forget, Correction::ToSegment].map(Some);
        assert_eq!(corrections(MacSide::Uncertain), expected);
        assert_eq!(corrections(MacSide::Vlan(VlanId::MIN)), [None; 2]);
    }
}
