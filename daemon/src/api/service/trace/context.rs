//! A finished trace, with helpers that resolve its IDs to names.

use bridge_model::compile::{Location, PeerTable, UnderlayLinkTable};
use bridge_model::topology::TrunkPort;
use bridge_model::types::{BridgePortId, Fid, InterfaceId, UnderlayId, Vni};
use fwd::counters::{Owner, PortSlot};
use fwd::trace::{Route, Step, Trace};
use wire::ethernet::Header;

use super::outer::Outer;
use crate::state::ports::PortView;
use crate::state::{Shared, SiteView};
use crate::status::owner_text;

/// A trace and its inputs.
#[derive(Clone, Copy, Debug)]
pub(super) struct TraceContext<'c> {
    pub(super) shared: &'c Shared,
    pub(super) site: &'c SiteView,
    pub(super) interface: InterfaceId,
    /// The frame as received, or its first fragment.
    pub(super) frame: &'c [u8],
    pub(super) trace: &'c Trace,
}

/// Returns the name of an underlay link, such as `%up0` or `%up0:40`.
pub(super) fn link_name(site: &SiteView, link: &UnderlayLinkTable) -> String {
    site.tables.link_name(link).map_or_default(ToString::to_string)
}

/// Formats up to `count` tags of a frame: `VLAN 100`, `VLAN 100.20` or `untagged`.
pub(super) fn tags(frame: &[u8], count: usize) -> String {
    let tags = Header::parse(frame).map_or_default(|header| [header.outer, header.inner]);
    let vids = tags.into_iter().flatten().take(count).map(|tag| tag.vid_raw().to_string());
    let vids: Vec<String> = vids.collect();
    if vids.is_empty() { "untagged".to_owned() } else { format!("VLAN {}", vids.join(".")) }
}

impl<'c> TraceContext<'c> {
    /// Returns the frame that enters the bridge: the inner frame, if it arrived in a tunnel.
    pub(super) fn inner(&self) -> &'c [u8] {
        let inner = self.trace.steps.iter().find_map(|step| match step {
            Step::Tunnelled { inner, .. } | Step::Pseudowire { inner } => Some(inner.as_slice()),
            _ => None,
        });
        inner.unwrap_or(self.frame)
    }

    /// Returns the Ethernet header of the frame that enters the bridge.
    pub(super) fn header(&self) -> Option<Header> {
        Header::parse(self.inner()).ok()
    }

    /// Returns the outer headers, if the frame arrived in a tunnel.
    pub(super) fn outer(&self) -> Option<Outer> {
        Outer::parse(self.frame, &self.site.tables.underlay)
    }

    fn class(&self) -> Option<(Fid, BridgePortId)> {
        self.trace.steps.iter().find_map(|step| match step {
            Step::Classified { fid, bridge_port, .. } => Some((*fid, *bridge_port)),
            _ => None,
        })
    }

    /// Returns the frame's bridge and ingress bridge port.
    pub(super) fn origin(&self) -> Option<Location> {
        self.class().and_then(|(fid, bridge_port)| self.site.numbering.locate(fid, bridge_port))
    }

    /// Formats a bridge port of the frame's learning domain, with its VLAN.
    pub(super) fn bridge_port(&self, bridge_port: BridgePortId) -> String {
        let found = self.class().and_then(|(fid, _)| self.site.numbering.locate(fid, bridge_port));
        let Some(Location { port, vid, inner_vid, .. }) = found else {
            return "a port that is gone".to_owned();
        };
        let port = owner_text(self.site, &Owner::Port(port));
        match (vid, inner_vid) {
            (None, _) => port,
            (Some(vid), None) => format!("{port} (VLAN {vid})"),
            (Some(vid), Some(inner)) => format!("{port} (VLAN {vid}.{inner})"),
        }
    }

    /// Returns a port's name as `sluice drops` shows it.
    pub(super) fn port(&self, slot: PortSlot) -> String {
        let owner = self.site.slots.owners().get(slot.index());
        owner_text(self.site, owner.unwrap_or(&Owner::Unattributed))
    }

    /// Returns the trunk or access port that owns counter `slot`.
    pub(super) fn view(&self, slot: PortSlot) -> Option<&'c PortView> {
        let Owner::Port(name) = self.site.slots.owners().get(slot.index())? else { return None };
        self.site.ports.iter().find(|port| port.name == *name)
    }

    pub(super) fn trunk(&self, slot: PortSlot) -> Option<&'c TrunkPort> {
        let Owner::Port(name) = self.site.slots.owners().get(slot.index())? else { return None };
        self.site.topology.trunks.get(name)
    }

    pub(super) fn interface(&self, id: InterfaceId) -> String {
        self.site.view.interface(id).map_or_default(|it| it.name.to_string())
    }

    pub(super) fn link(&self, id: UnderlayId) -> String {
        let link = self.site.tables.underlay.links.get(id.index());
        link.map_or_default(|link| link_name(self.site, link))
    }

    /// The peer or the flood group at the far end of a tunnel.
    pub(super) fn peer(&self, egress: Route) -> Option<&'c PeerTable> {
        let Route::Tunnel { peer, vni } = egress else { return None };
        let underlay = &self.site.tables.underlay;
        underlay
            .peers
            .get(peer.index())
            .or_else(|| underlay.groups.by_vni.get(&Vni::new(vni).ok()?))
    }
}
