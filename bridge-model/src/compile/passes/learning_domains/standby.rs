//! Plans the [`Standby`] entries of a learning domain.
//!
//! [`Standby`]: crate::compile::Standby

use std::collections::BTreeMap;

use super::mac_policies::Policies;
use super::planned_port::{Egress, PlannedPort, PlannedStandby};
use crate::compile::numbering::{BridgePortKey, Domain, trunk_port_key};
use crate::compile::output::TUNNEL_GROUP;
use crate::compile::resolve::{Local, LocalTrunk};
use crate::topology::{Bridge, LinkKey, MacPolicy, RedundancyMode};
use crate::types::Name;

/// Adds standby entries to the fully planned bridge ports of a domain.
pub(super) fn plan(
    local: &Local<'_>,
    policies: &Policies<'_>,
    domain: &Domain,
    bridge_ports: &mut BTreeMap<BridgePortKey, PlannedPort>,
) {
    let (Domain::Bridge(bridge), Some(leases)) = (domain, &local.view.leases) else { return };
    let Some(bridge) = local.topology.bridges.get(bridge).filter(|bridge| bridge.admin.is_up())
    else {
        return;
    };
    let (index, mut group) = (local.topology.index(), 0);
    for key in index.links_of_bridge(&bridge.name) {
        group = (group + 1).min(TUNNEL_GROUP - 1);
        let backup = leases.backup(&local.view.host, key);
        let Some(backup) =
            backup.filter(|_| !local.df_roles.is_overruled(&key.gateway_bridge, key.vid))
        else {
            continue;
        };
        if *backup != local.view.host {
            reroute(local, bridge, key, backup, bridge_ports);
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
                if let Some(remote) = bridge_ports.get_mut(&BridgePortKey::segment(key)) {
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

/// Plans the tunnel to `backup` in place of each other way into a link's VLAN: a tunnel to the DF, or the DF's trunks.
fn reroute(
    local: &Local<'_>,
    bridge: &Bridge,
    key: &LinkKey,
    backup: &Name,
    bridge_ports: &mut BTreeMap<BridgePortKey, PlannedPort>,
) {
    let vni = bridge.vni.filter(|_| !local.view.fabric.assigns_vni(bridge));
    let Some((peer, vni)) = local.usable_peer(backup, &bridge.name).zip(vni) else { return };
    let tunnel = &local.underlay.peers.list[peer.index()].port;
    let trunks = local.trunks.iter().filter(|trunk| trunk.gateway.name == key.gateway_bridge);
    // An MLAG takes known unicast from all its hosts, whichever is the DF.
    let is_mlag = trunks.clone().any(|trunk| trunk.gateway.mode == RedundancyMode::Mlag);
    let separate = trunks.filter(|trunk| !trunk.gateway.has_segments());
    let separate = separate.map(|trunk| trunk_port_key(trunk.gateway, &trunk.trunk.name, key));
    for port_key in separate.chain([BridgePortKey::segment(key)]) {
        let Some(planned) = bridge_ports.get_mut(&port_key) else { continue };
        let moves = match planned.egress {
            Egress::Tunnel { peer: before, .. } => before != peer,
            Egress::Port { .. } => !is_mlag,
            Egress::None => false,
        };
        if moves {
            let becomes = PlannedPort {
                segment: planned.segment,
                redirect: planned.redirect,
                ..PlannedPort::new(Egress::Tunnel { peer, vni }, tunnel)
            };
            planned.standby = Some(PlannedStandby::new(key, becomes).into());
        }
    }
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
