//! The input of loop detection: the bridge ports that face other networks.

use super::local::{Local, LocalTrunk};
use crate::election;
use crate::topology::LinkKey;
use crate::types::{InterfaceId, MacAddr, Name, SharedMap, Tpid, VlanId};

/// A port of this host on which loop detection probes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbedPort {
    pub port: Name,
    /// Whether it is an access port rather than a trunk.
    pub is_access: bool,
    /// The interfaces that frames arrive on. Probes are sent on the first.
    pub interfaces: Vec<InterfaceId>,
    /// The address that probes are sent from.
    pub mac: MacAddr,
    /// The TPID of outer tags.
    pub tpid: Tpid,
    /// The VID of untagged frames on a trunk.
    pub native: Option<VlanId>,
    /// The VID whose frames leave a trunk untagged.
    pub untagged_vid: Option<VlanId>,
    /// Whether the port has carrier.
    pub is_usable: bool,
    /// Whether the port sends probes without having received one.
    pub sends_probes: bool,
    /// The port's bridge ports, by outer and inner VID.
    pub bridge_ports: BridgePorts,
}

type BridgePorts = SharedMap<(Option<VlanId>, Option<VlanId>), ProbedBridgePort>;

/// A bridge port: one VLAN of a trunk, or an access port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProbedBridgePort {
    /// The outer VID; `None` for an access port.
    pub vid: Option<VlanId>,
    /// The inner VID, of a QinQ pair.
    pub inner_vid: Option<VlanId>,
    /// The hash of the bridge's name.
    pub bridge: NameHash,
    /// The Ethernet segment. Its trunks receive each other's probes, and do not forward to each
    /// other.
    pub segment: Option<NameHash>,
    /// Whether the trunk has transit, and so does forward to the other trunks of its host.
    pub transits: bool,
    /// Whether tagged frames enter the bridge here as untagged ones do (`dot1qTunnel`).
    pub takes_tags: bool,
    /// Whether data passes; otherwise the bridge port is blocked.
    pub is_open: bool,
}

/// The hash of a name, as probes carry it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NameHash(pub u64);

impl NameHash {
    /// The hash of an object's name.
    pub fn of(name: &Name) -> Self {
        Self(election::weight([], name))
    }

    /// The hash of an Ethernet segment.
    pub fn of_segment(key: &LinkKey) -> Self {
        let inner = key.inner_vid.map_or(0, VlanId::get);
        let vids = key.vid.get().to_be_bytes().into_iter().chain(inner.to_be_bytes());
        Self(election::weight(vids, &key.gateway_bridge))
    }
}

/// Derives a locally administered probe source MAC from an interface's own. Some NICs (i40e, ice) drop a frame that
/// arrives with their own MAC as its source, which would hide a loop back into the same port. A kernel bridge logs such
/// a frame from a tap.
pub fn probe_source(own: MacAddr) -> MacAddr {
    let [first, b, c, d, e, f] = own.octets();
    MacAddr::new([(first | 0x02) ^ 0x80, b, c, d, e, f])
}

/// The ports of this host that are up, each with its bridge ports that forward or are blocked.
/// Loops in VLANs that only pass from trunk to trunk are left to the fabric.
pub(super) fn build(local: &Local<'_>, previous: &[ProbedPort]) -> Vec<ProbedPort> {
    let mac = |interface: InterfaceId| {
        local
            .view
            .interface(interface)
            .map_or(MacAddr::ZERO, |interface| probe_source(interface.mac))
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
    let mut bridge_ports = previous.map(|one| one.bridge_ports.clone()).unwrap_or_default();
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
            transits: trunk.gateway.transits(),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probe_source_differs_from_interface_mac() {
        for first in (0..=u8::MAX).step_by(2) {
            let own = MacAddr::new([first, 0x96, 0x91, 0, 0, 1]);
            let source = probe_source(own);
            assert_ne!(source, own);
            assert_eq!(source.octets()[0] & 0x03, 0x02, "individual, locally administered");
        }
    }
}
