//! A host as the state machines see it: its site, its links and the faults of its trunks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{HostView, Link};
use bridge_model::topology::{Binding, GatewayBridge, Topology, TrunkPort, VlanSet};
use bridge_model::types::{InterfaceId, Name};

/// The inputs from which a host's tables are compiled.
#[derive(Clone, Copy, Debug)]
pub struct Host<'a> {
    /// The site configuration.
    pub topology: &'a Topology,
    /// The host's links and leases.
    pub view: &'a HostView,
}

impl Host<'_> {
    /// Whether the host must keep a gateway bridge's servers on their segment, or else not know them. Behind a sibling
    /// they would pass for VMs, which it announces to the switch when it becomes the forwarder.
    pub fn needs_segment(self, gateway: &Name) -> bool {
        let has_segments =
            self.topology.gateway_bridges.get(gateway).is_some_and(GatewayBridge::has_segments);
        let trunks = self.topology.trunks.values().filter(|trunk| trunk.gateway_bridge == *gateway);
        let mut links = trunks.flat_map(|trunk| self.topology.links_of_trunk(trunk));
        (has_segments || self.view.leases.is_some())
            && links.any(|link| link.host == self.view.host)
    }
}

/// The trunk faults of this host and its siblings, by gateway bridge and host. A host without a fault has
/// no entry.
pub type Faults = BTreeMap<(Name, Name), HostFault>;

/// The fault of one host's trunks on one gateway bridge.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostFault {
    /// The VLANs that the host has withdrawn on one trunk and can use on no other.
    pub withdrawn: VlanSet,
    /// For how long no signal has passed between this host and the sibling.
    pub silence: Option<Duration>,
    /// For how long a VLAN may have been missing on the sibling's switch port before it was withdrawn.
    pub detection: Duration,
}

/// The hosts that have a trunk.
pub fn trunk_hosts(site: &Topology) -> BTreeSet<&Name> {
    let links = site.trunks.values().flat_map(|trunk| site.links_of_trunk(trunk));
    links.map(|link| &link.host).collect()
}

/// Whether a trunk is up, has carrier on this host, and is not err-disabled as a whole by BPDU guard or root guard.
pub(crate) fn is_connected(Host { topology, view }: Host<'_>, trunk: &TrunkPort) -> bool {
    let has_carrier = |link: &Binding| {
        let interface = view.interface_id(&link.interface).and_then(|id| view.interface(id));
        link.host == view.host && interface.is_some_and(|one| one.link == Link::Up)
    };
    let blocked = view.blocked.get(&trunk.name).and_then(|port_blocks| port_blocks.port);
    trunk.admin.is_up()
        && topology.links_of_trunk(trunk).iter().any(has_carrier)
        && topology.lag_of_trunk(trunk).is_none_or(|lag| view.lags_up.contains(&lag.name))
        && blocked != Some(DropReason::GuardShut)
}

/// The interface of a trunk on this host, or the members of its LAG.
pub(crate) fn interfaces_of(
    Host { topology, view }: Host<'_>,
    trunk: &TrunkPort,
) -> Vec<InterfaceId> {
    let here = topology.links_of_trunk(trunk).iter().filter(|link| link.host == view.host);
    here.filter_map(|link| view.interface_id(&link.interface)).collect()
}
