//! Lists the ports and bridge ports that take part in loop detection.

use crate::compile::output::{BridgePorts, NameHash, ProbedBridgePort, ProbedPort, probe_source};
use crate::compile::resolve::{Local, LocalTrunk};
use crate::types::{InterfaceId, MacAddr, Tpid};

/// The ports of this host that are up, each with its bridge ports that forward or are blocked. VLANs that only pass
/// from trunk to trunk are not probed: the physical network must prevent their loops.
pub(crate) fn build(local: &Local<'_>, previous: &[ProbedPort]) -> Vec<ProbedPort> {
    let mac = |interface: InterfaceId| {
        local.interface(interface).map_or(MacAddr::ZERO, |interface| probe_source(interface.mac))
    };
    let trunks = local.trunks.iter().filter(|trunk| trunk.is_up).map(|trunk| ProbedPort {
        port: trunk.trunk.name.clone(),
        is_access: false,
        interfaces: trunk.interfaces.clone(),
        mac: mac(trunk.interface),
        tpid: trunk.trunk.tpid,
        native: trunk.trunk.native,
        untagged_vid: trunk.trunk.untagged_vid(),
        is_usable: trunk.is_usable,
        sends_probes: trunk.trunk.loop_probes,
        bridge_ports: bridge_ports(local, trunk, previous),
    });
    let accesses = local.accesses.iter().filter(|access| access.is_up).map(|access| ProbedPort {
        port: access.port.name.clone(),
        is_access: true,
        interfaces: vec![access.interface],
        mac: mac(access.interface),
        tpid: Tpid::default(),
        native: None,
        untagged_vid: None,
        is_usable: local.has_carrier(access.interface),
        sends_probes: access.port.loop_probes,
        bridge_ports: [(
            (None, None),
            ProbedBridgePort {
                vid: None,
                inner_vid: None,
                bridge: NameHash::of(&access.bridge.name),
                segment: None,
                transits: false,
                takes_tags: access.bridge.dot1q_tunnel,
                is_open: access.is_usable,
            },
        )]
        .into(),
    });
    trunks.chain(accesses).collect()
}

fn bridge_ports(local: &Local<'_>, trunk: &LocalTrunk<'_>, previous: &[ProbedPort]) -> BridgePorts {
    let previous = previous.iter().find(|one| one.port == trunk.trunk.name);
    let mut bridge_ports = previous.map_or_default(|one| one.bridge_ports.clone());
    for key in local.extent.removed_from(&trunk.gateway.name) {
        bridge_ports.remove(&(Some(key.vid), key.inner_vid));
    }
    let allowed = local.topology.carried_vids(trunk.trunk);
    for link in local.links_of_gateway(&trunk.gateway.name) {
        let vid = link.key.vid;
        let is_open = trunk.forwards.contains(vid);
        let is_blocked = || trunk.blocked.is_some_and(|blocked| blocked.reason_for(vid).is_some());
        let is_watched = is_open || allowed.contains(vid) && is_blocked();
        let watch = ProbedBridgePort {
            vid: Some(vid),
            inner_vid: link.key.inner_vid,
            bridge: NameHash::of(&link.bridge),
            segment: Some(NameHash::of_segment(&link.key)),
            // A ring through a pseudowire stops the pseudowire, which leaves each host its trunk.
            transits: trunk.gateway.transits() && !trunk.gateway.pseudowire,
            takes_tags: false,
            is_open,
        };
        let key = (watch.vid, watch.inner_vid);
        if is_watched {
            bridge_ports.insert(key, watch);
        } else {
            bridge_ports.remove(&key);
        }
    }
    bridge_ports
}
