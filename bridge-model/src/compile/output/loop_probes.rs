//! The input of loop detection: the bridge ports that face other networks.

use crate::election;
use crate::topology::LinkKey;
use crate::types::{InterfaceId, MacAddr, Name, SharedMap, Tpid, VlanId};

/// A port of this host that takes part in loop detection.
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

pub(crate) type BridgePorts = SharedMap<(Option<VlanId>, Option<VlanId>), ProbedBridgePort>;

/// A bridge port: one VLAN of a trunk, or an access port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProbedBridgePort {
    /// The outer VID; `None` for an access port.
    pub vid: Option<VlanId>,
    /// The inner VID, of a QinQ pair.
    pub inner_vid: Option<VlanId>,
    /// The hash of the bridge's name.
    pub bridge: NameHash,
    /// The hash of the Ethernet segment. Trunks of one segment receive each other's probes, and do not forward to each
    /// other.
    pub segment: Option<NameHash>,
    /// Whether the trunk has transit, and so forwards to the other trunks of its host.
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

/// Derives a locally administered source MAC for probes from an interface's own MAC. Some NICs (i40e, ice) drop a frame
/// that arrives with their own MAC as its source, which would hide a loop back into the same port. A kernel bridge logs
/// such a frame from a tap.
pub fn probe_source(own: MacAddr) -> MacAddr {
    let [first, b, c, d, e, f] = own.octets();
    MacAddr::new([(first | 0x02) ^ 0x80, b, c, d, e, f])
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
