//! Reads from a host's tables which VLANs its workers forward.

use bridge_model::compile::{Class, FailedOver, FidTable, Link, Tables, TaggedClasses};
use bridge_model::topology::{RedundancyMode, TrunkPort, VlanSet};
use bridge_model::types::{InterfaceId, Name};

use crate::Vids;
use crate::gateway::{DeadlineSlot, Host};

/// The state of a host's workers.
#[derive(Clone, Copy, Debug)]
pub struct DataPlane<'a> {
    /// The site and host view that the tables were compiled from.
    pub host: Host<'a>,
    /// The running tables. They reflect carrier, withdrawn trunks and blocked VLANs.
    pub tables: &'a Tables,
    /// The standby entries that are in force.
    pub failed_over: &'a FailedOver,
    /// The interfaces whose worker has stalled.
    pub stalled: &'a [InterfaceId],
    /// Whether the host has lost its underlay; see [`Gateway::is_cut_off`](crate::gateway::Gateway::is_cut_off).
    pub is_cut_off: bool,
}

impl DataPlane<'_> {
    /// Returns the linked VLANs that pass between a trunk and their bridge in both directions, BUM included. `is_open`
    /// says whether a forwarding deadline is still running.
    pub fn forwarded(self, is_open: impl Fn(&DeadlineSlot) -> bool) -> Vids {
        let has_taken_over = !self.failed_over.taken.is_empty();
        let changed = has_taken_over.then(|| self.tables.failed_over(self.failed_over));
        let running = DataPlane { tables: changed.as_ref().unwrap_or(self.tables), ..self };
        let Host { topology, view } = self.host;
        let mut forwarded = Vids::new();
        for trunk in topology.trunks.values() {
            let here = topology.links_of_trunk(trunk).iter().filter(|link| link.host == view.host);
            let mut interfaces = here.filter_map(|link| view.interface_id(&link.interface));
            // All members of a LAG classify VLANs alike, so one working member is enough.
            if let Some(id) = interfaces
                .find(|id| self.is_working(*id) && is_open(&self.deadline_slot(trunk, *id)))
            {
                let gateway = &trunk.gateway_bridge;
                forwarded.entry(gateway.clone()).or_default().add(&running.bridged(gateway, id));
            }
        }
        forwarded.retain(|_, vids| !vids.is_empty());
        forwarded
    }

    pub(crate) fn is_working(self, id: InterfaceId) -> bool {
        let has_carrier = self.host.view.interface(id).is_some_and(|one| one.link == Link::Up);
        has_carrier && !self.stalled.contains(&id)
    }

    pub(crate) fn deadline_slot(self, trunk: &TrunkPort, id: InterfaceId) -> DeadlineSlot {
        let gateway = self.host.topology.gateway_bridges.get(&trunk.gateway_bridge);
        let is_mlag = gateway.is_some_and(|gateway| gateway.mode == RedundancyMode::Mlag);
        let lag = self.host.topology.lag_of_trunk(trunk).filter(|_| is_mlag);
        lag.map_or(DeadlineSlot::Trunk(id), |lag| DeadlineSlot::Bum(lag.name.clone()))
    }

    /// The VLANs of a gateway bridge that the tables join to a bridge on this interface.
    fn bridged(self, gateway: &Name, id: InterfaceId) -> VlanSet {
        let tagged = self.tables.interfaces.get(id.index()).map(|table| &table.tagged);
        let Some(TaggedClasses::Trunk { classes, .. }) = tagged else { return VlanSet::default() };
        let has_lost_underlay = self.has_lost_underlay();
        let is_bridged = |class: &Class| {
            let Class::Forward { fid, bridge_port } = class else { return false };
            self.tables.fids.get(fid.index()).is_some_and(|domain| {
                let is_unreachable = has_lost_underlay && self.is_tunnelled(domain);
                !domain.is_transit && domain.takes_floods(*bridge_port) && !is_unreachable
            })
        };
        let mut vids = self.host.topology.linked_vids(gateway);
        vids.retain(|vid| match classes.get(vid) {
            Class::Stacked(pairs) => pairs.0.iter().any(is_bridged),
            class => is_bridged(class),
        });
        vids
    }

    pub(crate) fn has_lost_underlay(self) -> bool {
        let links = &self.tables.underlay.links;
        let is_up = |id: InterfaceId| {
            let lag = self.tables.lag_of(id);
            self.is_working(id) && lag.is_none_or(|lag| self.host.view.lags_up.contains(&lag.name))
        };
        let mut interfaces = links.iter().flat_map(|link| self.tables.interfaces_of_link(link));
        self.is_cut_off || !links.is_empty() && !interfaces.any(is_up)
    }

    fn is_tunnelled(self, domain: &FidTable) -> bool {
        let Host { topology, view } = self.host;
        let bridge = domain.owner.as_ref().and_then(|name| topology.bridges.get(name));
        bridge.is_some_and(|one| one.vni.is_some() || view.fabric.vnis.contains_key(&one.name))
    }
}
