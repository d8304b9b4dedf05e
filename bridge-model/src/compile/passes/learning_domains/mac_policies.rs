//! The effective MAC policy of each bridge port (forwarding rule M1).

use crate::compile::numbering::{BridgePortKey, Domain};
use crate::topology::{GatewayBridge, MacPolicy, Topology, TrunkPort};

/// The policies of a site, looked up by bridge port.
#[derive(Debug)]
pub(super) struct Policies<'a> {
    topology: &'a Topology,
    /// The trunks, on any host, whose MAC policy restricts their segments. Most sites have none.
    strict_trunks: Vec<&'a TrunkPort>,
}

impl<'a> Policies<'a> {
    pub(super) fn new(topology: &'a Topology) -> Self {
        let is_strict = |trunk: &&TrunkPort| {
            let gateway = topology.gateway_bridges.get(&trunk.gateway_bridge);
            trunk.mac_policy != MacPolicy::OPEN && gateway.is_some_and(GatewayBridge::has_segments)
        };
        Self { topology, strict_trunks: topology.trunks.values().filter(is_strict).collect() }
    }

    pub(super) fn policy_for(&self, domain: &Domain, port_key: &BridgePortKey) -> MacPolicy {
        let own = self.port_policy(port_key).unwrap_or_default();
        match domain {
            Domain::Bridge(name) | Domain::Transparent(name) => {
                self.topology.bridges.get(name).map_or(own, |bridge| own.and(bridge.mac_policy))
            }
            // Ignore `static_macs_only`: static MACs belong to bridges, so a transit VLAN would accept no source at
            // all.
            Domain::Transit(..) => MacPolicy { static_macs_only: false, ..own },
        }
    }

    fn port_policy(&self, port_key: &BridgePortKey) -> Option<MacPolicy> {
        match port_key {
            BridgePortKey::Access(port) => Some(self.topology.access_ports.get(port)?.mac_policy),
            BridgePortKey::Trunk { trunk, .. } => Some(self.topology.trunks.get(trunk)?.mac_policy),
            // A segment's MAC entries outlive its trunks, so its policy must not change in a fail-over.
            BridgePortKey::Segment { gateway_bridge, vid, .. } => self
                .strict_trunks
                .iter()
                .filter(|trunk| trunk.gateway_bridge == *gateway_bridge && trunk.allows(*vid))
                .map(|trunk| trunk.mac_policy)
                .reduce(MacPolicy::and),
            BridgePortKey::Peer(_) | BridgePortKey::Standby(..) => None,
        }
    }
}
