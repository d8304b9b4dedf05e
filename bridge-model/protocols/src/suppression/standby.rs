//! Finds the learning domain of a frame that a standby trunk has dropped (rule S11).

use std::collections::BTreeSet;
use std::sync::Arc;

use bridge_model::compile::{BridgePortRoute, FidTable, Tables};
use bridge_model::types::{
    BridgePortId, BridgePortRef, Fid, InterfaceId, PortId, SharedMap, SharedVec, VlanId, VlanTag,
};
use wire::ethernet::{ADDRESSES_LEN, Header, TAG_LEN};

/// A trunk, and the outer and inner VID of a frame on it; 0 for none.
type Vlan = (PortId, u16, u16);

/// The VLANs whose addresses a host learns while it is their backup.
#[derive(Clone, Debug, Default)]
pub struct StandbyVlans {
    /// The bridge port that each VLAN gets in a takeover.
    vlans: SharedMap<Vlan, BridgePortRef>,
    /// The trunk of each interface.
    trunks: Arc<[Option<PortId>]>,
}

impl StandbyVlans {
    /// Reloads the `stale` domains, whose former tables are in `before`.
    pub(super) fn update(
        &mut self,
        stale: &BTreeSet<Fid>,
        before: &SharedVec<FidTable>,
        tables: &Tables,
    ) {
        for (vlan, _) in stale.iter().filter_map(|fid| before.get(fid.index())).flat_map(vlans_of) {
            self.vlans.remove(&vlan);
        }
        for &fid in stale {
            for (vlan, id) in tables.fids.get(fid.index()).into_iter().flat_map(vlans_of) {
                self.vlans.insert(vlan, BridgePortRef::new(fid, id));
            }
        }
        self.trunks = tables.interfaces.iter().map(|interface| interface.tagged_port).collect();
    }

    /// Returns the bridge port that would have taken a frame, and the frame without its tags.
    pub fn classify(
        &self,
        interface: InterfaceId,
        frame: &[u8],
    ) -> Option<(BridgePortRef, Vec<u8>)> {
        let (trunk, header) = ((*self.trunks.get(interface.index())?)?, Header::parse(frame).ok()?);
        let [outer, inner] =
            [header.outer, header.inner].map(|tag| tag.map_or(0, VlanTag::vid_raw));
        let port = *self.vlans.get(&(trunk, outer, inner))?;
        let rest = frame.get(ADDRESSES_LEN + header.tag_count() * TAG_LEN..)?;
        Some((port, [frame.get(..ADDRESSES_LEN)?, rest].concat()))
    }
}

fn vlans_of(table: &FidTable) -> impl Iterator<Item = (Vlan, BridgePortId)> {
    // No source guard has checked what a standby trunk hears.
    let learns = (table.suppress || table.snoops) && table.source_guards.is_empty();
    let entries = table.standby.iter().filter(move |_| learns);
    let on_trunks = entries.filter_map(|standby| match standby.replacement.route {
        BridgePortRoute::Port { port, .. } => Some((port, standby)),
        BridgePortRoute::Retired | BridgePortRoute::Tunnel { .. } => None,
    });
    on_trunks.flat_map(|(trunk, standby)| {
        let tagged = (trunk, standby.link.vid.get(), standby.link.inner_vid.map_or(0, VlanId::get));
        let untagged = standby.is_native.then_some((trunk, 0, 0));
        untagged.into_iter().chain([tagged]).map(|vlan| (vlan, standby.id))
    })
}
