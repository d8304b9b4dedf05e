//! What a flush covers.

use std::fmt;

use super::{Domain, Place};
use crate::topology::Topology;
use crate::types::{Name, VlanId};

/// A set of places whose learned stations are forgotten together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// One access port, one trunk with all its VIDs, or one peer by the name of its port
    /// ([`Name::of_peer`]). What is behind a trunk is so for every host with a trunk into the same fabric.
    Port(Name),
    /// Everything behind the trunks of a gateway bridge. In mode `stp-transparent` what was learned behind
    /// peers stays, even if they reach it by such trunks: they alone know which stations these are.
    GatewayBridge {
        /// The gateway bridge.
        name: Name,
        /// Only this VID (outer, of pairs), or all.
        vid: Option<VlanId>,
    },
    /// All places of a bridge.
    Bridge(Name),
    /// Everything.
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
    /// Whether `place`, as part of `domain`, is covered.
    pub fn covers(&self, topology: &Topology, domain: &Domain, place: &Place) -> bool {
        match self {
            Self::All => true,
            Self::Port(port) => match place {
                Place::Segment { gateway_bridge, vid, .. } => {
                    let trunk = topology.trunks.get(port);
                    trunk.is_some_and(|trunk| {
                        trunk.gateway_bridge == *gateway_bridge && trunk.allows(*vid)
                    })
                }
                _ => place.port() == Some(port),
            },
            Self::Bridge(bridge) => match domain {
                Domain::Bridge(name) | Domain::Transparent(name) => name == bridge,
                Domain::Transit(..) => false,
            },
            Self::GatewayBridge { name, vid: wanted } => match place {
                Place::Access(_) | Place::Peer(_) | Place::Standby(..) => false,
                Place::Segment { gateway_bridge, vid, .. } => {
                    gateway_bridge == name && wanted.is_none_or(|wanted| wanted == *vid)
                }
                Place::Trunk { trunk, vid, .. } => {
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
