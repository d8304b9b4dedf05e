//! The bridge ports of one image, by VNI and VTEP.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::compile::{BridgePortRoute, Numbering};
use bridge_model::topology::SourceGuard;
use bridge_model::types::{BridgePortId, Fid, Vni};

use crate::state::SiteView;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Bridge {
    pub(super) fid: Fid,
    pub(super) suppresses: bool,
    pub(super) ageing: Duration,
    /// Bridge ports of the external VTEPs that have a route.
    pub(super) vteps: BTreeMap<IpAddr, BridgePortId>,
    /// The ports of all external VTEPs.
    pub(super) external: BTreeSet<BridgePortId>,
    /// The ports whose MACs this host advertises.
    pub(super) local: BTreeSet<BridgePortId>,
    /// Those of `local` that are on this host, and not reached through a sibling.
    pub(super) own: BTreeSet<BridgePortId>,
    /// The tunnels to the other hosts that have a trunk.
    pub(super) gateways: Vec<BridgePortId>,
    pub(super) guards: BTreeMap<BridgePortId, SourceGuard>,
}

#[derive(Debug, Default)]
pub(super) struct Ports {
    pub(super) bridges: BTreeMap<Vni, Bridge>,
    pub(super) vnis: BTreeMap<Fid, Vni>,
    pub(super) numbering: Numbering,
    /// Whether this host can deliver frames from external VTEPs: it has a local port, or a tunnel to a sibling gateway.
    pub(super) can_deliver: bool,
    /// Whether this host has a trunk.
    pub(super) is_gateway: bool,
}

impl Ports {
    /// Collects the bridge ports of `site`. Only a VLAN's DF advertises its MACs, or the fabric would see them flap.
    /// Siblings share one VTEP address, so all of them advertise, and the MACs survive the loss of one.
    pub(super) fn of(site: &SiteView) -> Self {
        let underlay = &site.tables.underlay;
        let has_sibling = underlay.peers.iter().any(|peer| peer.is_sibling);
        let trunk_hosts = failover::trunk_hosts(&site.topology);
        let is_gateway = trunk_hosts.contains(&site.view.host);
        let mut ports = Self { is_gateway, numbering: site.numbering.clone(), ..Self::default() };
        for (vni, entry) in &underlay.vnis {
            let fid = entry.fid;
            let Some(table) = site.tables.fids.get(fid.index()) else { continue };
            let (mut vteps, mut external, mut local) =
                (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
            let (mut own, mut gateways) = (BTreeSet::new(), Vec::new());
            for (id, bridge_port) in (0..).map(BridgePortId).zip(table.bridge_ports.iter()) {
                let is_local = match bridge_port.route {
                    BridgePortRoute::Retired => false,
                    BridgePortRoute::Port { .. } => {
                        ports.can_deliver = true;
                        let is_local = has_sibling || table.takes_floods(id);
                        own.extend(is_local.then_some(id));
                        is_local
                    }
                    BridgePortRoute::Tunnel { peer, .. } => {
                        let Some(peer) = underlay.peers.get(peer.index()) else { continue };
                        if !peer.is_host {
                            external.insert(id);
                            vteps.extend((!peer.paths.is_empty()).then_some((peer.remote, id)));
                        }
                        ports.can_deliver |= peer.is_sibling;
                        let is_segment = || site.numbering.segment_of(fid, id).is_some();
                        if peer.is_host && trunk_hosts.contains(&peer.name) && !is_segment() {
                            gateways.push(id);
                        }
                        peer.is_sibling && is_segment()
                    }
                };
                local.extend(is_local.then_some(id));
            }
            ports.vnis.insert(fid, *vni);
            let (suppresses, ageing) = (table.suppress, table.ageing);
            let guards = table.source_guards.iter().cloned().collect();
            ports.bridges.insert(
                *vni,
                Bridge { fid, suppresses, ageing, vteps, external, local, own, gateways, guards },
            );
        }
        ports
    }

    pub(super) fn of_fid(&self, fid: Fid) -> Option<&Bridge> {
        self.bridges.get(self.vnis.get(&fid)?)
    }
}
