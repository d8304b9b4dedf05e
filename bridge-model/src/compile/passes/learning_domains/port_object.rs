//! Finds the access port or VLAN link behind a bridge port, for its rate limit and its source guard.

use crate::compile::numbering::BridgePortKey;
use crate::compile::output::RateLimitTable;
use crate::topology::{
    AccessPort, Kind, LinkKey, ObjectRef, RateLimit, SourceGuard, Topology, VlanLink,
};
use crate::types::{BridgePortId, Name};

/// The object that configures a bridge port of a bridge.
#[derive(Clone, Copy)]
pub(super) enum PortObject<'a> {
    Access(&'a AccessPort),
    Link(&'a VlanLink),
}

impl<'a> PortObject<'a> {
    /// Returns `None` for a peer.
    pub(super) fn of(topology: &'a Topology, port_key: &BridgePortKey) -> Option<Self> {
        let link = |gateway_bridge: &Name, vid, inner_vid| {
            let key = LinkKey { gateway_bridge: gateway_bridge.clone(), vid, inner_vid };
            topology.vlan_links.get(&key).map(Self::Link)
        };
        match port_key {
            BridgePortKey::Access(port) => topology.access_ports.get(port).map(Self::Access),
            BridgePortKey::Segment { gateway_bridge, vid, inner_vid } => {
                link(gateway_bridge, *vid, *inner_vid)
            }
            BridgePortKey::Trunk { trunk, vid, inner_vid }
            | BridgePortKey::Standby(trunk, vid, inner_vid) => {
                link(&topology.trunks.get(trunk)?.gateway_bridge, *vid, *inner_vid)
            }
            BridgePortKey::Peer(_) => None,
        }
    }

    pub(super) fn rate_limit(self, bridge_port: BridgePortId) -> Option<RateLimitTable> {
        let (kind, id, limit): (_, &dyn std::fmt::Display, _) = match self {
            Self::Access(port) => (Kind::AccessPort, &port.name, port.rate_limit),
            Self::Link(link) => (Kind::VlanLink, &link.key, link.rate_limit),
        };
        (limit != RateLimit::NONE).then(|| RateLimitTable {
            bridge_port,
            object: ObjectRef::new(kind, id),
            limit,
        })
    }

    pub(super) fn source_guard(self) -> Option<SourceGuard> {
        match self {
            Self::Access(port) => port.source_guard.clone(),
            Self::Link(link) => link.source_guard.clone(),
        }
    }
}
