//! Rule M1: whose `learning`, `floodUnknownUnicast` and `staticMacsOnly` hold at a bridge port.

use bridge_model::compile::{Domain, Place};
use bridge_model::topology::MacPolicy;

use super::site::Site;

impl Site {
    /// The keys of the bridge and those of the port; of a segment, those of every trunk that may lead to it.
    fn policies(&self, domain: &Domain, place: &Place) -> Vec<MacPolicy> {
        let topology = &self.topology;
        let mut policies = Vec::new();
        if let Domain::Bridge(bridge) | Domain::Transparent(bridge) = domain {
            policies.extend(self.bridge(bridge).map(|bridge| bridge.mac_policy));
        }
        match place {
            Place::Access(port) => {
                policies.extend(topology.access_ports.get(port).map(|port| port.mac_policy));
            }
            Place::Trunk { trunk, .. } => {
                policies.extend(topology.trunks.get(trunk).map(|trunk| trunk.mac_policy));
            }
            Place::Segment { gateway_bridge, vid, .. } => {
                let trunks = topology.trunks.values().filter(|trunk| {
                    trunk.gateway_bridge == *gateway_bridge && self.carries(trunk, *vid)
                });
                policies.extend(trunks.map(|trunk| trunk.mac_policy));
            }
            Place::Peer(_) | Place::Standby(..) => {}
        }
        policies
    }

    /// Rule M2.
    pub(super) fn learns(&self, domain: &Domain, place: &Place) -> bool {
        self.policies(domain, place).iter().all(|policy| policy.learning)
            && !self.takes_only_static_macs(domain, place)
    }

    /// Rule M3.
    pub(super) fn takes_unknown_unicast(&self, domain: &Domain, place: &Place) -> bool {
        self.policies(domain, place).iter().all(|policy| policy.flood_unknown_unicast)
    }

    /// Rule M4.
    pub(super) fn takes_only_static_macs(&self, domain: &Domain, place: &Place) -> bool {
        !matches!(domain, Domain::Transit(..))
            && self.policies(domain, place).iter().any(|policy| policy.static_macs_only)
    }
}
