//! What the numbers of ports, interfaces, peers and flood groups stand for: all that a member is encoded with besides
//! its learning domain.

use std::collections::BTreeMap;

use bridge_model::compile::{FidTable, Member, MemberRoute, PushTags, TUNNEL_GROUP};
use bridge_model::types::{InterfaceId, Vni};

use super::error::{ImageError, dangling};
use super::{MemberImage, Push};
use crate::counters::PortSlot;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Exits {
    /// By port: its slot, and the index of the per-VID counter of VID 0.
    pub(super) ports: Vec<(PortSlot, u32)>,
    /// By interface: what a member has for it and its MTU.
    pub(super) interfaces: Vec<(InterfaceId, u16)>,
    /// By peer.
    pub(super) peers: Vec<PortSlot>,
    /// The index of each flood group among the image's peers, and its slot.
    pub(super) groups: BTreeMap<Vni, (u16, PortSlot)>,
}

impl Exits {
    /// Whether every number of `before` still stands for the same.
    pub(super) fn extends(&self, before: &Self) -> bool {
        self.ports.starts_with(&before.ports)
            && self.interfaces.starts_with(&before.interfaces)
            && self.peers.starts_with(&before.peers)
            && self.groups == before.groups
    }

    /// Whether `fid` uses a number that stood for something else in `before`.
    pub(super) fn differ_for(&self, before: &Self, fid: &FidTable) -> bool {
        let differs = |member: &Member| match member.route {
            MemberRoute::Retired => false,
            MemberRoute::Tunnel { peer, .. } => {
                self.peers.get(peer.index()) != before.peers.get(peer.index())
            }
            MemberRoute::Port { interface, port, .. } => {
                self.ports.get(port.index()) != before.ports.get(port.index())
                    || self.interfaces.get(interface.index())
                        != before.interfaces.get(interface.index())
            }
        };
        let group = fid.flood_group.map(|group| group.vni);
        fid.members.iter().any(differs)
            || group.is_some_and(|vni| self.groups.get(&vni) != before.groups.get(&vni))
    }

    /// A member of `fid` that is flooded to.
    pub(super) fn member(
        &self,
        fid: &FidTable,
        member: &Member,
    ) -> Result<MemberImage, ImageError> {
        Ok(match member.route {
            MemberRoute::Retired => MemberImage::UNUSED,
            MemberRoute::Tunnel { peer, vni } => {
                let slot = self.peers.get(peer.index());
                let slot = *slot.ok_or_else(|| dangling("a member", "peer", peer))?;
                MemberImage::tunnel(peer.0, vni, slot, member.split_horizon, clamps(fid))
                    .with_redirect(member.redirect)
            }
            MemberRoute::Port { interface, port, vid, push } => {
                let place = self.interfaces.get(interface.index());
                let place = *place.ok_or_else(|| dangling("a member", "interface", interface))?;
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
                let image =
                    MemberImage::new(place, (slot, vid_counter), push, member.split_horizon);
                let image = if fid.is_transit { image.in_transit() } else { image };
                if member.split_horizon == 0 { image.in_segment(member.segment) } else { image }
            }
        })
    }

    /// The place of a bridge's flood group. It has no member number, so no MAC is behind it.
    pub(super) fn group(&self, fid: &FidTable, vni: Vni) -> Result<MemberImage, ImageError> {
        let group = self.groups.get(&vni);
        let (peer, slot) = *group.ok_or_else(|| dangling("a flood list", "flood group", vni))?;
        Ok(MemberImage::tunnel(peer, vni, slot, TUNNEL_GROUP, clamps(fid)))
    }
}

const fn clamps(fid: &FidTable) -> bool {
    fid.clamp_mss && fid.tunnel_mtu.is_some()
}
