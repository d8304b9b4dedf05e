//! Derives from the site the endpoints of a host, their peers, and the VLANs to check.

use bridge_model::topology::{GatewayBridge, RedundancyMode, Topology, TrunkPort, VlanSet};
use bridge_model::types::Name;

use super::Signal;
use crate::host::{Host, is_connected};

/// An endpoint of this host that has carrier and shares a linked VLAN with another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Plan {
    /// The endpoint's first trunk, with or without carrier.
    pub(super) name: Name,
    pub(super) all_trunks: Vec<Name>,
    /// The endpoint's trunks that have carrier, each with its linked VLANs.
    pub(super) trunks: Vec<(Name, VlanSet)>,
    pub(super) gateway_bridge: Name,
    pub(super) signal: Signal,
    /// The mode is `stp-transparent`.
    pub(super) has_tree: bool,
    /// The trunk has a pseudowire, which requires its switch port to send BPDUs.
    pub(super) expects_bpdus: bool,
    /// The VLANs that the endpoint shares with any peer.
    pub(super) vids: VlanSet,
    /// The endpoint carries a linked VLAN that no peer does, so it cannot be withdrawn as a whole.
    pub(super) is_irreplaceable: bool,
    pub(super) peers: Vec<Peer>,
}

/// Another endpoint of the same gateway bridge, on any host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Peer {
    pub(super) name: Name,
    pub(super) host: Name,
    /// The linked VLANs that both endpoints carry.
    pub(super) shared: VlanSet,
    /// The number of linked VLANs that the peer carries, which bounds its lap.
    pub(super) vlan_count: usize,
}

/// The trunks of one endpoint.
struct Group<'a> {
    name: &'a Name,
    host: &'a Name,
    trunks: Vec<(&'a TrunkPort, VlanSet)>,
    vids: VlanSet,
}

/// Groups the trunks of a gateway bridge into endpoints.
fn groups<'a>(topology: &'a Topology, gateway: &GatewayBridge) -> Vec<Group<'a>> {
    // A switch returns nothing into a LAG.
    if gateway.mode == RedundancyMode::Mlag || !gateway.admin.is_up() {
        return Vec::new();
    }
    let (linked, has_tree) = (topology.linked_vids(&gateway.name), has_tree(gateway));
    let mut groups: Vec<Group<'a>> = Vec::new();
    let trunks = topology.trunks.values().filter(|trunk| trunk.gateway_bridge == gateway.name);
    for trunk in trunks.filter(|trunk| trunk.admin.is_up()) {
        let Some(host) = topology.links_of_trunk(trunk).first().map(|link| &link.host) else {
            continue;
        };
        let vids = linked.intersection(trunk.allowed.as_ref().unwrap_or(&linked));
        match groups.iter_mut().find(|group| group.host == host) {
            Some(group) if has_tree || !gateway.trunk_probes => {
                group.vids.add(&vids);
                group.trunks.push((trunk, vids));
            }
            _ => groups.push(Group {
                name: &trunk.name,
                host,
                trunks: vec![(trunk, vids.clone())],
                vids,
            }),
        }
    }
    // A claim names only its host, so it cannot vouch for the one trunk that forwards in mode `lease`.
    groups.retain(|group| has_tree || group.trunks.len() == 1);
    groups
}

fn has_tree(gateway: &GatewayBridge) -> bool {
    gateway.mode == RedundancyMode::StpTransparent
}

fn peers(own: &Group<'_>, all: &[Group<'_>]) -> Vec<Peer> {
    let peers = all.iter().filter(|other| other.name != own.name).map(|other| Peer {
        name: other.name.clone(),
        host: other.host.clone(),
        shared: own.vids.intersection(&other.vids),
        vlan_count: other.vids.len(),
    });
    peers.filter(|peer| !peer.shared.is_empty()).collect()
}

/// Whether continuity checks cover a trunk of `gateway`.
pub fn is_checked(topology: &Topology, gateway: &GatewayBridge, trunk: &Name) -> bool {
    let all = groups(topology, gateway);
    let own = all.iter().find(|group| group.trunks.iter().any(|(one, _)| one.name == *trunk));
    own.is_some_and(|own| !peers(own, &all).is_empty())
}

pub(super) fn plans(host: Host<'_>) -> Vec<Plan> {
    let mut plans = Vec::new();
    for gateway in host.topology.gateway_bridges.values() {
        let all = groups(host.topology, gateway);
        for own in all.iter().filter(|group| *group.host == host.view.host) {
            let connected = own.trunks.iter().filter(|(trunk, _)| is_connected(host, trunk));
            let peers = peers(own, &all);
            let vids = peers.iter().fold(VlanSet::default(), |all, peer| all.union(&peer.shared));
            plans.push(Plan {
                name: own.name.clone(),
                all_trunks: own.trunks.iter().map(|(trunk, _)| trunk.name.clone()).collect(),
                trunks: connected.map(|(trunk, vids)| (trunk.name.clone(), vids.clone())).collect(),
                gateway_bridge: gateway.name.clone(),
                signal: if gateway.trunk_probes { Signal::Probes } else { Signal::Claims },
                has_tree: has_tree(gateway),
                expects_bpdus: gateway.pseudowire,
                is_irreplaceable: vids != own.vids,
                vids,
                peers,
            });
        }
    }
    plans.retain(|plan| !plan.trunks.is_empty() && !plan.peers.is_empty());
    plans
}
