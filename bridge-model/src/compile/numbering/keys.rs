//! The names under which learning domains and bridge ports keep their IDs.

use std::ops::Range;

use crate::topology::{GatewayBridge, LinkKey, Topology};
use crate::types::{Fid, Name, VlanId};

/// Number of fids that one transparent bridge occupies.
pub(super) const TRANSPARENT_WIDTH: u16 = 4096;

/// Identifies a learning domain by name. A transparent bridge's domain has one [`Fid`] for each VID, including 0
/// (untagged).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Domain {
    /// A bridge.
    Bridge(Name),
    /// A transparent bridge.
    Transparent(Name),
    /// A VID of a gateway bridge that passes from trunk to trunk without a link.
    Transit(Name, VlanId),
}

impl Domain {
    /// The bridge, or the gateway bridge of a transit VID.
    pub fn owner(&self) -> &Name {
        match self {
            Self::Bridge(name) | Self::Transparent(name) | Self::Transit(name, _) => name,
        }
    }

    /// The range of fid table indices that the domain occupies, given its first fid.
    pub(in crate::compile) fn indices(&self, first: Fid) -> Range<usize> {
        first.index()..first.index() + usize::from(self.width())
    }

    /// Number of fids that the domain occupies.
    pub(super) const fn width(&self) -> u16 {
        match self {
            Self::Transparent(_) => TRANSPARENT_WIDTH,
            Self::Bridge(_) | Self::Transit(..) => 1,
        }
    }
}

/// Identifies a bridge port by name, independently of its ID.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum BridgePortKey {
    /// An access port.
    Access(Name),
    /// One VID or QinQ pair of a trunk.
    Trunk {
        trunk: Name,
        /// The VID of the outer tag.
        vid: VlanId,
        /// The inner VID of a QinQ pair.
        inner_vid: Option<VlanId>,
    },
    /// One VID or QinQ pair of a gateway bridge's Ethernet segment, whichever local or remote trunk reaches it. Its
    /// MACs survive a change of trunk.
    Segment {
        gateway_bridge: Name,
        /// The VID of the outer tag.
        vid: VlanId,
        /// The inner VID of a QinQ pair.
        inner_vid: Option<VlanId>,
    },
    /// Another host or an external VTEP, by the name of its port ([`Name::of_peer`]).
    Peer(Name),
    /// An ID reserved for a VLAN of this trunk, used from a takeover until the next compile. No MACs are learned on it.
    Standby(Name, VlanId, Option<VlanId>),
}

impl BridgePortKey {
    /// The segment that a VLAN link leads to.
    pub fn segment(key: &LinkKey) -> Self {
        let LinkKey { gateway_bridge, vid, inner_vid } = key.clone();
        Self::Segment { gateway_bridge, vid, inner_vid }
    }

    /// The per-trunk bridge ports that a link's VLAN can have on a host that forwards it.
    pub fn trunks_of(topology: &Topology, key: &LinkKey) -> impl Iterator<Item = Self> {
        let trunks = topology.trunks.values();
        let of_gateway = trunks.filter(|trunk| trunk.gateway_bridge == key.gateway_bridge);
        of_gateway.map(|trunk| Self::Trunk {
            trunk: trunk.name.clone(),
            vid: key.vid,
            inner_vid: key.inner_vid,
        })
    }

    /// The port's name, or `None` for a segment, whose port can change.
    pub fn port(&self) -> Option<&Name> {
        match self {
            Self::Access(port)
            | Self::Trunk { trunk: port, .. }
            | Self::Peer(port)
            | Self::Standby(port, ..) => Some(port),
            Self::Segment { .. } => None,
        }
    }
}

/// The bridge port key for a VID or QinQ pair on a trunk that forwards it.
pub(crate) fn trunk_port_key(
    gateway: &GatewayBridge,
    trunk: &Name,
    key: &LinkKey,
) -> BridgePortKey {
    if gateway.has_segments() {
        BridgePortKey::segment(key)
    } else {
        BridgePortKey::Trunk { trunk: trunk.clone(), vid: key.vid, inner_vid: key.inner_vid }
    }
}
