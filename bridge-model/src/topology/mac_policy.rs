//! The learning and flooding policy of a port or bridge for MACs without a static entry.

use crate::site::keys::{Key, site_keys};
use crate::site::values::BOOL;

site_keys! {
    /// The switches for learning and flooding that bridges, trunks and access ports have in common.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct MacPolicy {
        /// Source MACs are learned. With false, frames still pass, and frames to those MACs are unknown
        /// unicast. False on a bridge holds for all its ports and tunnels.
        learning: bool = true => Key::new("learning", BOOL)
            .note("See [MAC learning](../setup/port-security.md#mac-learning).");
        /// Unicast to a MAC that is not in the MAC table is flooded out of the port. False on a bridge
        /// holds for all its ports and tunnels. Broadcast and multicast are always flooded.
        flood_unknown_unicast: bool = true => Key::new("floodUnknownUnicast", BOOL);
        /// A frame is accepted only if its source is a static MAC of the port; others are dropped as
        /// source_not_static. True on a bridge holds for all its ports and tunnels.
        static_macs_only: bool = false => Key::new("staticMacsOnly", BOOL);
    }
}

impl MacPolicy {
    /// The default policy, that of a plain learning bridge.
    pub const OPEN: Self =
        Self { learning: true, flood_unknown_unicast: true, static_macs_only: false };

    /// The stricter of two policies, key by key.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self {
            learning: self.learning && other.learning,
            flood_unknown_unicast: self.flood_unknown_unicast && other.flood_unknown_unicast,
            static_macs_only: self.static_macs_only || other.static_macs_only,
        }
    }

    /// Whether MACs are learned under this policy.
    pub const fn learns(self) -> bool {
        self.learning && !self.static_macs_only
    }
}

impl Default for MacPolicy {
    fn default() -> Self {
        Self::OPEN
    }
}
