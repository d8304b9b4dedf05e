//! The native VLAN of a trunk: how its frames leave, and when transit carries it.

use super::{GatewayBridge, Topology, TrunkPort};
use crate::types::VlanId;

/// How frames of a trunk's native VLAN leave. They are accepted with or without a tag either way.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NativeEgress {
    /// Frames leave tagged, like those of any other VLAN.
    #[default]
    Tagged,
    /// Frames leave untagged, unless their payload begins with a tag, which the switch would mistake for the VLAN.
    Untagged,
}

impl NativeEgress {
    /// The word used in site files.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Tagged => "tagged",
            Self::Untagged => "untagged",
        }
    }
}

impl TrunkPort {
    /// The VLAN whose frames leave untagged, if there is one.
    pub fn untagged_vid(&self) -> Option<VlanId> {
        self.native.filter(|_| self.native_egress == Some(NativeEgress::Untagged))
    }
}

impl Topology {
    /// The native VLAN of a trunk, if it leaves untagged and the gateway bridge has transit. A trunk without an allowed
    /// list carries this VLAN even if it has no VLAN link.
    pub(crate) fn native_in_transit(&self, trunk: &TrunkPort) -> Option<VlanId> {
        let gateway = self.gateway_bridges.get(&trunk.gateway_bridge);
        trunk.untagged_vid().filter(|_| gateway.is_some_and(GatewayBridge::transits))
    }
}
