//! The bridge ports of one image, by VNI and VTEP.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use bridge_model::compile::BridgePortRoute;
use bridge_model::types::{BridgePortId, Fid, Vni};

use crate::state::SiteView;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Bridge {
    pub(super) fid: Fid,
    pub(super) suppresses: bool,
    /// Bridge ports of the external VTEPs that have a route.
    pub(super) vteps: BTreeMap<IpAddr, BridgePortId>,
    /// The ports of all external VTEPs.
    pub(super) external: BTreeSet<BridgePortId>,
    /// The ports whose MACs this host advertises.
    pub(super) local: BTreeSet<BridgePortId>,
}

#[derive(Debug, Default)]
pub(super) struct Ports {
    pub(super) bridges: BTreeMap<Vni, Bridge>,
    pub(super) vnis: BTreeMap<Fid, Vni>,
    /// Whether this host can deliver frames from external VTEPs: it has a local port, or a tunnel to a sibling gateway.
    pub(super) can_deliver: bool,
}

impl Ports {
    /// Collects the bridge ports of `site`. Only a VLAN's DF advertises its MACs, or the fabric would see them flap.
    /// Siblings share one VTEP address, so all of them advertise, and the MACs survive the loss of one.
    pub(super) fn of(site: &SiteView) -> Self {
        let underlay = &site.tables.underlay;
        let has_sibling = underlay.peers.iter().any(|peer| peer.is_sibling);
        let mut ports = Self::default();
        for (vni, entry) in &underlay.vnis {
            let fid = entry.fid;
            let Some(table) = site.tables.fids.get(fid.index()) else { continue };
            let (mut vteps, mut external, mut local) =
                (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
            for (id, bridge_port) in (0..).map(BridgePortId).zip(table.bridge_ports.iter()) {
                let is_local = match bridge_port.route {
                    BridgePortRoute::Retired => false,
                    BridgePortRoute::Port { .. } => {
                        ports.can_deliver = true;
                        has_sibling || table.takes_floods(id)
                    }
                    BridgePortRoute::Tunnel { peer, .. } => {
                        let Some(peer) = underlay.peers.get(peer.index()) else { continue };
                        if !peer.is_host {
                            external.insert(id);
                            vteps.extend((!peer.paths.is_empty()).then_some((peer.remote, id)));
                        }
                        ports.can_deliver |= peer.is_sibling;
                        peer.is_sibling && site.numbering.segment_of(fid, id).is_some()
                    }
                };
                local.extend(is_local.then_some(id));
            }
            ports.vnis.insert(fid, *vni);
            ports
                .bridges
                .insert(*vni, Bridge { fid, suppresses: table.suppress, vteps, external, local });
        }
        ports
    }
}
