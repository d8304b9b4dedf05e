//! The scope of a MAC flush.

use std::fmt;

use super::keys::{BridgePortKey, Domain};
use crate::topology::Topology;
use crate::types::{Name, VlanId};

/// A set of bridge ports whose learned MACs are flushed together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// One access port, one trunk with all its VIDs, or one peer by the name of its port ([`Name::of_peer`]). A trunk's
    /// scope also covers its segments on every other host with a trunk into the same physical network.
    Port(Name),
    /// All MACs behind the trunks of a gateway bridge. In mode `stp-transparent`, MACs learned on tunnel peers are kept
    /// even if they are behind a peer's trunks, because only that peer knows which MACs those are.
    GatewayBridge {
        name: Name,
        /// Limits the flush to one VID (the outer VID of QinQ pairs).
        vid: Option<VlanId>,
    },
    /// All bridge ports of a bridge.
    Bridge(Name),
    /// All bridge ports of this host.
    All,
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Port(name) => write!(f, "port {name}"),
            Self::GatewayBridge { name, vid: None } => write!(f, "gatewayBridges/{name}"),
            Self::GatewayBridge { name, vid: Some(vid) } => {
                write!(f, "VLAN {vid} of gatewayBridges/{name}")
            }
            Self::Bridge(name) => write!(f, "bridges/{name}"),
            Self::All => f.write_str("all"),
        }
    }
}

impl Scope {
    /// Whether the scope covers a bridge port of `domain`.
    pub fn covers(&self, topology: &Topology, domain: &Domain, port_key: &BridgePortKey) -> bool {
        match self {
            Self::All => true,
            Self::Port(port) => match port_key {
                BridgePortKey::Segment { gateway_bridge, vid, .. } => {
                    let trunk = topology.trunks.get(port);
                    trunk.is_some_and(|trunk| {
                        trunk.gateway_bridge == *gateway_bridge && trunk.allows(*vid)
                    })
                }
                _ => port_key.port() == Some(port),
            },
            Self::Bridge(bridge) => match domain {
                Domain::Bridge(name) | Domain::Transparent(name) => name == bridge,
                Domain::Transit(..) => false,
            },
            Self::GatewayBridge { name, vid: wanted } => match port_key {
                BridgePortKey::Access(_) | BridgePortKey::Peer(_) | BridgePortKey::Standby(..) => {
                    false
                }
                BridgePortKey::Segment { gateway_bridge, vid, .. } => {
                    gateway_bridge == name && wanted.is_none_or(|wanted| wanted == *vid)
                }
                BridgePortKey::Trunk { trunk, vid, .. } => {
                    wanted.is_none_or(|wanted| wanted == *vid)
                        && topology
                            .trunks
                            .get(trunk)
                            .is_some_and(|trunk| trunk.gateway_bridge == *name)
                }
            },
        }
    }
}
