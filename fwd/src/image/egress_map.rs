//! Resolves the numbers of ports, interfaces, peers and flood groups. A bridge port's encoding depends only on this map
//! and its learning domain.

use std::collections::BTreeMap;

use bridge_model::compile::{BridgePort, BridgePortRoute, FidTable, PushTags, TUNNEL_GROUP};
use bridge_model::types::{InterfaceId, Vni};

use super::error::{ImageError, dangling};
use super::{BridgePortImage, Push};
use crate::counters::PortSlot;

/// The egress data behind each port, interface, peer and flood group number.
#[derive(Debug, Default)]
pub(super) struct EgressMap {
    /// Indexed by port ID: the port's counter slot, and the index of its counter for VID 0.
    pub(super) ports: Vec<(PortSlot, u32)>,
    /// Indexed by interface ID: the interface or LAG number to store in a bridge port, and the MTU.
    pub(super) interfaces: Vec<(InterfaceId, u16)>,
    /// Each peer's counter slot, indexed by peer ID.
    pub(super) peers: Vec<PortSlot>,
    /// Each flood group's index among the image's peers and its counter slot, keyed by VNI.
    pub(super) groups: BTreeMap<Vni, (u16, PortSlot)>,
}

impl EgressMap {
    /// Whether every port, interface, peer and flood group ID in `before` maps to the same egress data here.
    pub(super) fn extends(&self, before: &Self) -> bool {
        self.ports.starts_with(&before.ports)
            && self.interfaces.starts_with(&before.interfaces)
            && self.peers.starts_with(&before.peers)
            && self.groups == before.groups
    }

    /// Whether `fid` uses a port, interface, peer or flood group whose egress data differs from `before`.
    pub(super) fn differ_for(&self, before: &Self, fid: &FidTable) -> bool {
        let differs = |bridge_port: &BridgePort| match bridge_port.route {
            BridgePortRoute::Retired => false,
            BridgePortRoute::Tunnel { peer, .. } => {
                self.peers.get(peer.index()) != before.peers.get(peer.index())
            }
            BridgePortRoute::Port { interface, port, .. } => {
                self.ports.get(port.index()) != before.ports.get(port.index())
                    || self.interfaces.get(interface.index())
                        != before.interfaces.get(interface.index())
            }
        };
        let group = fid.flood_group.map(|group| group.vni);
        fid.bridge_ports.iter().any(differs)
            || group.is_some_and(|vni| self.groups.get(&vni) != before.groups.get(&vni))
    }

    /// Encodes a bridge port of `fid`, with flooding enabled.
    pub(super) fn encode_bridge_port(
        &self,
        fid: &FidTable,
        bridge_port: &BridgePort,
    ) -> Result<BridgePortImage, ImageError> {
        Ok(match bridge_port.route {
            BridgePortRoute::Retired => BridgePortImage::UNUSED,
            BridgePortRoute::Tunnel { peer, vni } => {
                let slot = self.peers.get(peer.index());
                let slot = *slot.ok_or_else(|| dangling("a member", "peer", peer))?;
                BridgePortImage::tunnel(peer.0, vni, slot, bridge_port.split_horizon, clamps(fid))
                    .with_redirect(bridge_port.redirect)
            }
            BridgePortRoute::Port { interface, port, vid, push } => {
                let egress = self.interfaces.get(interface.index());
                let (interface, mtu) =
                    *egress.ok_or_else(|| dangling("a member", "interface", interface))?;
                let counters = self.ports.get(port.index());
                let (slot, vid_base) =
                    *counters.ok_or_else(|| dangling("a member", "port", port))?;
                let push = match push {
                    PushTags::None => Push::NONE,
                    PushTags::One(tpid, vid) => Push::one(tpid, vid),
                    PushTags::Native(tpid, vid) => Push::native(tpid, vid),
                    PushTags::Two(tpid, outer, inner) => Push::two(tpid, outer, inner),
                };
                let vid_counter = vid.map_or(0, |vid| vid_base | u32::from(vid.get()));
                let image = BridgePortImage::new(
                    interface,
                    mtu,
                    slot,
                    vid_counter,
                    push,
                    bridge_port.split_horizon,
                );
                let image = if fid.is_transit { image.in_transit() } else { image };
                if bridge_port.split_horizon == 0 {
                    image.in_segment(bridge_port.segment)
                } else {
                    image
                }
            }
        })
    }

    /// Encodes a bridge's flood group. It has no bridge port number, so no MAC is learned on it.
    pub(super) fn encode_flood_group(
        &self,
        fid: &FidTable,
        vni: Vni,
    ) -> Result<BridgePortImage, ImageError> {
        let group = self.groups.get(&vni);
        let (peer, slot) = *group.ok_or_else(|| dangling("a flood list", "flood group", vni))?;
        Ok(BridgePortImage::tunnel(peer, vni, slot, TUNNEL_GROUP, clamps(fid)))
    }
}

const fn clamps(fid: &FidTable) -> bool {
    fid.clamp_mss && fid.tunnel_mtu.is_some()
}
