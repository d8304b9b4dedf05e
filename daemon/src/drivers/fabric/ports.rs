//! The bridge ports of one image, by VNI and VTEP.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use bridge_model::compile::MemberRoute;
use bridge_model::types::{Fid, MemberId, Vni};

use crate::state::SiteView;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Bridge {
    pub(super) fid: Fid,
    pub(super) suppresses: bool,
    /// The external VTEPs to which a route leads.
    pub(super) vteps: BTreeMap<IpAddr, MemberId>,
    /// The ports of all external VTEPs.
    pub(super) external: BTreeSet<MemberId>,
    /// The ports whose MACs this host advertises.
    pub(super) local: BTreeSet<MemberId>,
}

#[derive(Debug, Default)]
pub(super) struct Ports {
    pub(super) bridges: BTreeMap<Vni, Bridge>,
    pub(super) vnis: BTreeMap<Fid, Vni>,
    /// This host has a port of its own, or reaches a sibling.
    pub(super) can_deliver: bool,
}

impl Ports {
    /// A VLAN's MACs are advertised by its DF alone, or the fabric would see them move back and forth. Siblings have
    /// one address, so all of them advertise, and the MACs outlive any one.
    pub(super) fn of(site: &SiteView) -> Self {
        let underlay = &site.tables.underlay;
        let has_sibling = underlay.peers.iter().any(|peer| peer.is_sibling);
        let mut ports = Self::default();
        for (vni, entry) in &underlay.vnis {
            let fid = entry.fid;
            let Some(table) = site.tables.fids.get(fid.index()) else { continue };
            let (mut vteps, mut external, mut local) =
                (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
            for (id, member) in (0..).map(MemberId).zip(table.members.iter()) {
                let is_local = match member.route {
                    MemberRoute::Retired => false,
                    MemberRoute::Port { .. } => {
                        ports.can_deliver = true;
                        has_sibling || table.takes_floods(id)
                    }
                    MemberRoute::Tunnel { peer, .. } => {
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
