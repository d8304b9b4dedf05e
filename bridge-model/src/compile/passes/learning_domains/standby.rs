//! Plans the [`Standby`] entries of a learning domain.
//!
//! [`Standby`]: crate::compile::Standby

use std::collections::BTreeMap;

use super::mac_policies::Policies;
use super::planned_port::{Egress, PlannedPort, PlannedStandby};
use crate::compile::numbering::{BridgePortKey, Domain, trunk_port_key};
use crate::compile::output::TUNNEL_GROUP;
use crate::compile::resolve::{Local, LocalTrunk};
use crate::topology::{LinkKey, MacPolicy, RedundancyMode};
use crate::types::Name;

/// Adds standby entries to the fully planned bridge ports of a domain.
pub(super) fn plan(
    local: &Local<'_>,
    policies: &Policies<'_>,
    domain: &Domain,
    bridge_ports: &mut BTreeMap<BridgePortKey, PlannedPort>,
) {
    let (Domain::Bridge(bridge), Some(leases)) = (domain, &local.view.leases) else { return };
    if !local.topology.bridges.get(bridge).is_some_and(|bridge| bridge.admin.is_up()) {
        return;
    }
    let (index, mut group) = (local.topology.index(), 0);
    for key in index.links_of_bridge(bridge) {
        group = (group + 1).min(TUNNEL_GROUP - 1);
        let backup = leases.backup(&local.view.host, key);
        let Some(backup) =
            backup.filter(|_| !local.df_roles.is_overruled(&key.gateway_bridge, key.vid))
        else {
            continue;
        };
        let segment = BridgePortKey::segment(key);
        if *backup != local.view.host {
            if let Some(planned) = bridge_ports.get_mut(&segment) {
                planned.standby = rerouted(local, planned, backup, bridge)
                    .map(|to| PlannedStandby::new(key, to).into());
            }
            continue;
        }
        for trunk in takeover_trunks(local, key) {
            let name = &trunk.trunk.name;
            let mut port_key = trunk_port_key(trunk.gateway, name, key);
            let policy = MacPolicy { learning: false, ..policies.policy_for(domain, &port_key) };
            if !bridge_ports.contains_key(&port_key) {
                // There is no bridge port to replace, so reserve one. Either each trunk is a separate bridge port, or
                // the segment is unreachable.
                port_key = BridgePortKey::Standby(name.clone(), key.vid, key.inner_vid);
                if let Some(remote) = bridge_ports.get_mut(&segment) {
                    remote.standby =
                        Some(PlannedStandby::new(key, PlannedPort::new(Egress::None, name)).into());
                }
            }
            let reserved = || PlannedPort {
                is_flooded_to: false,
                policy,
                ..PlannedPort::new(Egress::None, name)
            };
            let becomes = PlannedPort::by_trunk(local, trunk, key, group);
            let is_native = trunk.trunk.native == Some(key.vid) && key.inner_vid.is_none();
            bridge_ports.entry(port_key).or_insert_with(reserved).standby =
                Some(PlannedStandby { is_native, ..PlannedStandby::new(key, becomes) }.into());
        }
    }
}

/// Plans a segment behind the tunnel to `backup`, if it is currently behind a different tunnel.
fn rerouted(
    local: &Local<'_>,
    planned: &PlannedPort,
    backup: &Name,
    bridge: &Name,
) -> Option<PlannedPort> {
    let Egress::Tunnel { peer: before, vni } = planned.egress else { return None };
    let peer = local.usable_peer(backup, bridge).filter(|peer| *peer != before)?;
    let (egress, port) = (Egress::Tunnel { peer, vni }, Name::of_peer(backup));
    Some(PlannedPort { egress, port, standby: None, ..*planned })
}

/// The trunks that would flood to a VLAN if this host were its DF, as [`Local`] elects them.
fn takeover_trunks<'l, 'a>(local: &'l Local<'a>, key: &LinkKey) -> Vec<&'l LocalTrunk<'a>> {
    let is_eligible = |trunk: &&LocalTrunk<'_>| {
        trunk.is_usable && trunk.gateway.name == key.gateway_bridge && trunk.trunk.allows(key.vid)
    };
    let mut trunks: Vec<_> = local.trunks.iter().filter(is_eligible).collect();
    let winner = local.view.elect_trunk(key.vid, trunks.iter().map(|trunk| trunk.trunk));
    trunks.retain(|trunk| {
        let is_elected = match trunk.gateway.mode {
            RedundancyMode::Lease => winner == Some(&trunk.trunk.name),
            RedundancyMode::Mlag => trunk.forwards.contains(key.vid),
            RedundancyMode::StpTransparent => true,
        };
        // A blocked VID is not in `carried`.
        is_elected && trunk.carried.contains(key.vid)
    });
    trunks
}
