//! Finds the rate limit of a bridge port (forwarding rule 2.7).

use std::fmt::Display;

use crate::compile::numbering::BridgePortKey;
use crate::compile::output::RateLimitTable;
use crate::topology::{Kind, LinkKey, ObjectRef, RateLimit, Topology};
use crate::types::{BridgePortId, Name};

/// Returns the limit of the access port or VLAN link behind a bridge port of a bridge, if it has one.
pub(super) fn table(
    topology: &Topology,
    port_key: &BridgePortKey,
    bridge_port: BridgePortId,
) -> Option<RateLimitTable> {
    let limited = |kind, id: &dyn Display, limit: RateLimit| {
        (limit != RateLimit::NONE).then(|| RateLimitTable {
            bridge_port,
            object: ObjectRef::new(kind, id),
            limit,
        })
    };
    let of_link = |gateway_bridge: &Name, vid, inner_vid| {
        let key = LinkKey { gateway_bridge: gateway_bridge.clone(), vid, inner_vid };
        limited(Kind::VlanLink, &key, topology.vlan_links.get(&key)?.rate_limit)
    };
    match port_key {
        BridgePortKey::Access(port) => {
            limited(Kind::AccessPort, port, topology.access_ports.get(port)?.rate_limit)
        }
        BridgePortKey::Segment { gateway_bridge, vid, inner_vid } => {
            of_link(gateway_bridge, *vid, *inner_vid)
        }
        BridgePortKey::Trunk { trunk, vid, inner_vid }
        | BridgePortKey::Standby(trunk, vid, inner_vid) => {
            of_link(&topology.trunks.get(trunk)?.gateway_bridge, *vid, *inner_vid)
        }
        BridgePortKey::Peer(_) => None,
    }
}
