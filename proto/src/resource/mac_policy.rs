//! The three MAC policy fields that bridges, trunks and access ports share.

use bridge_model::topology::MacPolicy;

/// The protobuf form of a MAC policy. A field is set only where it differs from the default, so an object without a
/// policy is encoded as in log version 1.
#[derive(Clone, Copy, Debug)]
pub(super) struct PolicyFields {
    pub(super) learning: Option<bool>,
    pub(super) flood_unknown_unicast: Option<bool>,
    pub(super) static_macs_only: Option<bool>,
}

impl From<MacPolicy> for PolicyFields {
    fn from(policy: MacPolicy) -> Self {
        Self {
            learning: (!policy.learning).then_some(false),
            flood_unknown_unicast: (!policy.flood_unknown_unicast).then_some(false),
            static_macs_only: policy.static_macs_only.then_some(true),
        }
    }
}

impl PolicyFields {
    pub(super) fn read(self) -> MacPolicy {
        MacPolicy {
            learning: self.learning.unwrap_or(true),
            flood_unknown_unicast: self.flood_unknown_unicast.unwrap_or(true),
            static_macs_only: self.static_macs_only.unwrap_or(false),
        }
    }
}
