//! Finds the DF of a VLAN that the cluster assigns (redundancy rule 2). Switchovers are not modelled.

use bridge_model::assignment::DfPair;
use bridge_model::topology::{GatewayBridge, LinkKey};
use bridge_model::types::Name;

use super::site::Site;

impl Site {
    /// Returns the hosts that get a VLAN's floods, forwarder first: this host if it forwards the VLAN, then the DF and
    /// the backup, with failed hosts last. Returns `None` without leases.
    pub(super) fn assigned(&self, key: &LinkKey) -> Option<Vec<&Name>> {
        let (leases, here, gateway) =
            (self.view.leases.as_ref()?, &self.view.host, &key.gateway_bridge);
        let table = leases.assignments.current().segments.get(gateway);
        let members =
            table.and_then(|table| table.pair(key.vid)).into_iter().flat_map(DfPair::holders);
        let mut hosts: Vec<&Name> =
            members.filter_map(|member| leases.hosts.get(&member)).collect();
        hosts.retain(|host| *host != here);
        hosts.sort_by_key(|host| leases.has_failed(gateway, host));
        if leases.open.get(gateway).is_some_and(|open| open.contains(key.vid)) {
            hosts.insert(0, here);
        }
        Some(hosts)
    }

    /// Returns the [assigned](Self::assigned) hosts or, without leases, the elected host.
    pub(super) fn receivers(&self, key: &LinkKey) -> Vec<&Name> {
        self.assigned(key).unwrap_or_else(|| self.df_host(key).into_iter().collect())
    }

    /// Whether a VLAN is represented by a single bridge port on this host. That is true in every mode
    /// while another host forwards the VLAN, except without leases for a bridge with static MACs on the trunks.
    pub(super) fn is_one_port(&self, key: &LinkKey) -> bool {
        let bridge = self.topology.vlan_links.get(key).map(|link| &link.bridge);
        let has_static_macs = self.topology.static_macs.iter().any(|(at, entry)| {
            let trunk = self.topology.trunks.get(&entry.port);
            Some(&at.bridge) == bridge
                && trunk.is_some_and(|trunk| trunk.gateway_bridge == key.gateway_bridge)
        });
        let gateway = self.topology.gateway_bridges.get(&key.gateway_bridge);
        gateway.is_some_and(GatewayBridge::has_segments)
            || self.trunk_bridge_ports(key).is_empty()
                && (self.view.leases.is_some() || !has_static_macs)
    }
}
