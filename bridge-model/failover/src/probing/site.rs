//! Derives from the site which trunks of a host probe, their peers, and the VLANs to probe.

use bridge_model::topology::{GatewayBridge, TrunkPort, VlanSet};
use bridge_model::types::Name;

use crate::gateway::{Host, is_connected};

/// A trunk of this host that has carrier and shares a linked VLAN with another trunk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) name: Name,
    pub(super) gateway_bridge: Name,
    /// The VLANs that the trunk shares with any peer.
    pub(super) vids: VlanSet,
    /// The trunk carries a linked VLAN that no peer does, which a withdrawal would leave without a forwarder.
    pub(super) is_irreplaceable: bool,
    /// The number of linked VLANs of the gateway bridge: an upper bound on the VLANs that a peer probes.
    pub(super) linked_count: usize,
    pub(super) peers: Vec<Peer>,
}

/// Another trunk of the same gateway bridge, on any host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Peer {
    pub(super) name: Name,
    pub(super) host: Name,
    /// The linked VLANs that both trunks carry.
    pub(super) shared: VlanSet,
}

pub(super) fn plans(host: Host<'_>) -> Vec<Plan> {
    let gateways = host.topology.gateway_bridges.values();
    let probed = gateways.filter(|gateway| gateway.trunk_probes && gateway.admin.is_up());
    probed.flat_map(|gateway| plans_of(host, gateway)).collect()
}

fn plans_of(host: Host<'_>, gateway: &GatewayBridge) -> Vec<Plan> {
    let topology = host.topology;
    let linked = topology.linked_vids(&gateway.name);
    let vids_of =
        |trunk: &TrunkPort| linked.intersection(trunk.allowed.as_ref().unwrap_or(&linked));
    let trunks = topology.trunks.values().filter(|trunk| trunk.gateway_bridge == gateway.name);
    let trunks: Vec<&TrunkPort> = trunks.filter(|trunk| trunk.admin.is_up()).collect();
    let mut plans = Vec::new();
    for own in trunks.iter().filter(|trunk| is_connected(host, trunk)) {
        let others = trunks.iter().filter(|other| other.name != own.name);
        let peers = others.filter_map(|other| {
            let host = topology.links_of_trunk(other).first()?.host.clone();
            let shared = vids_of(own).intersection(&vids_of(other));
            (!shared.is_empty()).then(|| Peer { name: other.name.clone(), host, shared })
        });
        let peers: Vec<Peer> = peers.collect();
        if !peers.is_empty() {
            let mut vids = VlanSet::default();
            for peer in &peers {
                vids.add(&peer.shared);
            }
            plans.push(Plan {
                name: own.name.clone(),
                gateway_bridge: gateway.name.clone(),
                is_irreplaceable: vids != vids_of(own),
                vids,
                linked_count: linked.len(),
                peers,
            });
        }
    }
    plans
}
