//! Who forwards a VLAN when the cluster assigns it (redundancy rule 2). A switchover is not modelled.

use bridge_model::assignment::Line;
use bridge_model::topology::{GatewayBridge, LinkKey};
use bridge_model::types::Name;

use super::site::Site;

impl Site {
    /// The hosts that floods for a VLAN go to, beginning with the one that forwards it: this host if it says so, and
    /// then the DF and the backup, of which a failed one comes last. `None` without leases.
    pub(super) fn assigned(&self, key: &LinkKey) -> Option<Vec<&Name>> {
        let (leases, here, gateway) =
            (self.view.leases.as_ref()?, &self.view.host, &key.gateway_bridge);
        let table = leases.assignments.current().segments.get(gateway);
        let members =
            table.and_then(|table| table.line(key.vid)).into_iter().flat_map(Line::holders);
        let mut hosts: Vec<&Name> =
            members.filter_map(|member| leases.hosts.get(&member)).collect();
        hosts.retain(|host| *host != here);
        hosts.sort_by_key(|host| leases.has_failed(gateway, host));
        if leases.open.get(gateway).is_some_and(|open| open.contains(key.vid)) {
            hosts.insert(0, here);
        }
        Some(hosts)
    }

    /// The same, or without leases the elected host.
    pub(super) fn receivers(&self, key: &LinkKey) -> Vec<&Name> {
        self.assigned(key).unwrap_or_else(|| self.holder(key).into_iter().collect())
    }

    /// Whether a VLAN is one bridge port here. With leases that is so in every mode while another host forwards it.
    pub(super) fn is_one_port(&self, key: &LinkKey) -> bool {
        let gateway = self.topology.gateway_bridges.get(&key.gateway_bridge);
        gateway.is_some_and(GatewayBridge::has_segments)
            || self.view.leases.is_some() && self.trunk_places(key).is_empty()
    }
}
