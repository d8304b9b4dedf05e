//! Flood groups. On egress a group is one more peer in a flood list, so the packet path has no special code for it.
//! Packets received for a group always take the slow path and are looked up here.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use bridge_model::compile::FloodGroups;
use bridge_model::types::UnderlayId;
use wire::membership::group_mac;

use super::PeerImage;

/// The multicast groups that this host receives.
#[derive(Debug)]
pub(crate) struct GroupsImage {
    by_vni: BTreeMap<u32, (UnderlayId, IpAddr)>,
    joined: BTreeSet<(UnderlayId, IpAddr)>,
    hosts: BTreeSet<IpAddr>,
}

impl GroupsImage {
    pub(super) fn new(groups: &FloodGroups) -> Self {
        let by_vni = groups.by_vni.iter().filter_map(|(vni, group)| {
            Some((vni.get(), (group.paths.first()?.link, group.remote)))
        });
        Self {
            by_vni: by_vni.collect(),
            joined: groups.joined.clone(),
            hosts: groups.hosts.clone(),
        }
    }

    /// Returns the underlay link and multicast address of the flood group for this VNI.
    pub(crate) fn by_vni(&self, vni: u32) -> Option<(UnderlayId, IpAddr)> {
        self.by_vni.get(&vni).copied()
    }

    /// Whether some bridge has this group on this link.
    pub(crate) fn is_joined(&self, link: UnderlayId, group: IpAddr) -> bool {
        self.joined.contains(&(link, group))
    }

    /// Whether a host of the site sends from this address.
    pub(crate) fn is_host(&self, address: IpAddr) -> bool {
        self.hosts.contains(&address)
    }
}

/// Completes the peer that encodes the flood group `address`. No protocol updates this peer's state: it is always up,
/// and its MAC is derived from the multicast address.
pub(super) fn resolve(peer: &PeerImage, address: IpAddr) {
    for path in &peer.paths {
        path.next_hop.set(Some(group_mac(address)));
    }
}
