//! Rule M1: the `learning`, `floodUnknownUnicast` and `staticMacsOnly` settings that apply to a bridge port.

use bridge_model::compile::{BridgePortKey, Domain};
use bridge_model::topology::{GatewayBridge, MacPolicy};

use super::site::Site;

impl Site {
    /// Returns the policies of the bridge and of the port. For a segment, includes every trunk that may lead to it,
    /// except in mode `stp-transparent`: there the forwarding host alone knows the trunk, and applies its policy.
    fn policies(&self, domain: &Domain, bridge_port: &BridgePortKey) -> Vec<MacPolicy> {
        let topology = &self.topology;
        let mut policies = Vec::new();
        if let Domain::Bridge(bridge) | Domain::Transparent(bridge) = domain {
            policies.extend(self.bridge(bridge).map(|bridge| bridge.mac_policy));
        }
        match bridge_port {
            BridgePortKey::Access(port) => {
                policies.extend(topology.access_ports.get(port).map(|port| port.mac_policy));
            }
            BridgePortKey::Trunk { trunk, .. } => {
                policies.extend(topology.trunks.get(trunk).map(|trunk| trunk.mac_policy));
            }
            BridgePortKey::Segment { gateway_bridge, vid, .. } => {
                let trunks = topology.trunks.values().filter(|trunk| {
                    trunk.gateway_bridge == *gateway_bridge
                        && self.gateway_of(trunk).is_some_and(GatewayBridge::has_segments)
                        && self.carries(trunk, *vid)
                });
                policies.extend(trunks.map(|trunk| trunk.mac_policy));
            }
            BridgePortKey::Peer(_) | BridgePortKey::Standby(..) => {}
        }
        policies
    }

    /// Rule M2: whether MACs are learned on a bridge port.
    pub(super) fn learns(&self, domain: &Domain, bridge_port: &BridgePortKey) -> bool {
        self.policies(domain, bridge_port).iter().all(|policy| policy.learning)
            && !self.takes_only_static_macs(domain, bridge_port)
    }

    /// Rule M3: whether unknown unicast is flooded to a bridge port.
    pub(super) fn takes_unknown_unicast(
        &self,
        domain: &Domain,
        bridge_port: &BridgePortKey,
    ) -> bool {
        self.policies(domain, bridge_port).iter().all(|policy| policy.flood_unknown_unicast)
    }

    /// Rule M4: whether a bridge port accepts only static source MACs.
    pub(super) fn takes_only_static_macs(
        &self,
        domain: &Domain,
        bridge_port: &BridgePortKey,
    ) -> bool {
        !matches!(domain, Domain::Transit(..))
            && self.policies(domain, bridge_port).iter().any(|policy| policy.static_macs_only)
    }
}
