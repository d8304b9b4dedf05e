//! Reads from a host's tables which VLANs its workers forward, and the state of its trunks.

use std::collections::BTreeMap;

use bridge_model::compile::{Class, FailedOver, FidTable, Link, Tables, TaggedClasses};
use bridge_model::topology::{RedundancyMode, TrunkPort, VlanSet};
use bridge_model::types::{InterfaceId, Name};

use super::leg::mark;
use super::{LegState, TrunkReport, TrunkReports};
use crate::comparison::Findings;
use crate::gateway::DeadlineSlot;
use crate::host::{Host, is_connected};
use crate::probing::Continuity;
use crate::vids::Vids;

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
        self.forwarded_on(&self.trunks(&BTreeMap::new(), is_open))
    }

    /// Returns the VLANs that any of these trunks forwards.
    pub fn forwarded_on(self, trunks: &TrunkReports) -> Vids {
        let mut forwarded = Vids::new();
        for (name, report) in trunks.iter().filter(|(_, report)| !report.forwarded.is_empty()) {
            if let Some(trunk) = self.host.topology.trunks.get(name) {
                forwarded.entry(trunk.gateway_bridge.clone()).or_default().add(&report.forwarded);
            }
        }
        forwarded
    }

    /// Returns the report on each trunk of this host, given what probes show of them.
    pub fn trunks(
        self,
        continuity: &BTreeMap<Name, Continuity>,
        is_open: impl Fn(&DeadlineSlot) -> bool,
    ) -> TrunkReports {
        let has_taken_over = !self.failed_over.taken.is_empty();
        let changed = has_taken_over.then(|| self.tables.failed_over(self.failed_over));
        let running = DataPlane { tables: changed.as_ref().unwrap_or(self.tables), ..self };
        let Host { topology, view } = self.host;
        let (mut reports, has_lost_underlay) = (TrunkReports::new(), self.has_lost_underlay());
        for trunk in topology.trunks.values() {
            if topology.links_of_trunk(trunk).iter().all(|link| link.host != view.host) {
                continue;
            }
            let gateway = &trunk.gateway_bridge;
            // All members of a LAG classify VLANs alike, so one working member is enough.
            let mut working = self.working_interfaces(trunk).into_iter();
            let open = working.find(|id| is_open(&self.deadline_slot(trunk, *id)));
            let forwarded = open.map_or_default(|id| running.bridged(gateway, id));
            let mut states = self.states(trunk, continuity.get(&trunk.name));
            if has_lost_underlay {
                let links = topology.links_of(gateway).filter(|link| self.has_vni(&link.bridge));
                states.insert(LegState::NoUnderlay, links.map(|link| link.key.vid).collect());
            }
            states.retain(|_, vids| !vids.is_empty());
            let report = TrunkReport { forwarded, states, ..TrunkReport::default() };
            reports.insert(trunk.name.clone(), report);
        }
        reports
    }

    /// Adds to the reports what the comparison has found of the VLANs' peers.
    pub fn mark_peers(self, findings: &Findings, trunks: &mut TrunkReports) {
        let site = self.host.topology;
        mark(site, trunks, LegState::NoTunnel, &findings.gone);
        mark(site, trunks, LegState::Lacking, &findings.lacking);
        mark(site, trunks, LegState::CutOff, &findings.cut_off);
        for (name, report) in trunks {
            let bare = site.trunks.get(name).and_then(|it| findings.bare.get(&it.gateway_bridge));
            report.without_vteps = bare.cloned().unwrap_or_default();
        }
    }

    /// Adds to the reports that a VTEP still sends the former VNI of these `bridges`.
    pub fn mark_stale_vnis(self, bridges: &[Name], trunks: &mut TrunkReports) {
        let (site, index) = (self.host.topology, self.host.topology.index());
        for key in bridges.iter().flat_map(|bridge| index.links_of_bridge(bridge)) {
            for (name, report) in &mut *trunks {
                if site.trunks.get(name).is_some_and(|it| it.gateway_bridge == key.gateway_bridge) {
                    report.states.entry(LegState::StaleVni).or_default().insert(key.vid);
                }
            }
        }
    }

    fn states(self, trunk: &TrunkPort, seen: Option<&Continuity>) -> BTreeMap<LegState, VlanSet> {
        let Host { topology, view } = self.host;
        let mut linked = topology.linked_vids(&trunk.gateway_bridge);
        let mut states = BTreeMap::new();
        if self.working_interfaces(trunk).is_empty() || !is_connected(self.host, trunk) {
            states.insert(LegState::Down, linked.clone());
        } else if let Some(seen) = seen.cloned() {
            states.extend([
                (LegState::Silent, seen.silent),
                (LegState::Missing, seen.missing),
                (LegState::TreeBlocked, seen.blocked),
                (LegState::Converging, seen.converging),
                (LegState::Doubtful, seen.doubtful),
                (LegState::Interconnecting, seen.interconnecting),
                (LegState::Joined, seen.joined),
                (LegState::Passing, seen.passing),
            ]);
        }
        if let Some(blocks) = view.blocked.get(&trunk.name) {
            linked.retain(|vid| blocks.reason_for(vid).is_some());
            states.insert(LegState::Blocked, linked);
        }
        states
    }

    pub(crate) fn working_interfaces(self, trunk: &TrunkPort) -> Vec<InterfaceId> {
        let Host { topology, view } = self.host;
        let here = topology.links_of_trunk(trunk).iter().filter(|link| link.host == view.host);
        let interfaces = here.filter_map(|link| view.interface_id(&link.interface));
        interfaces.filter(|id| self.is_working(*id)).collect()
    }

    fn is_working(self, id: InterfaceId) -> bool {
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
        domain.owner.as_ref().is_some_and(|bridge| self.has_vni(bridge))
    }

    fn has_vni(self, bridge: &Name) -> bool {
        let Host { topology, view } = self.host;
        let bridge = topology.bridges.get(bridge);
        bridge.is_some_and(|one| one.vni.is_some() || view.fabric.vnis.contains_key(&one.name))
    }
}
