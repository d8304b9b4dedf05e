//! Translates between loop probes in tunnels and the site's peers and bridges.

use std::sync::Arc;

use bridge_model::compile::{BridgePortRoute, NameHash, PeerTable};
use bridge_model::types::{BridgePortId, Fid, Name};
use protocols::loop_detect::{Onward, Recipients};

use crate::drivers::protocols::{Announcement, Content};
use crate::state::SiteView;
use crate::state::tunnel_packet::Outer;

/// The peer and the bridge of a tunnel packet.
pub(super) fn ends<'a>(site: &'a SiteView, outer: &Outer) -> Option<(&'a PeerTable, Name)> {
    let peer = site.tables.underlay.peers.iter().find(|peer| peer.remote == outer.source)?;
    let in_site = site.topology.index().bridges_with_vni(outer.vni).next().cloned();
    let chosen = || site.view.fabric.vnis.iter().find(|(_, vni)| **vni == outer.vni);
    Some((peer, in_site.or_else(|| Some(chosen()?.0.clone()))?))
}

/// The copies of a probe, one for each tunnel that it is to take.
pub(super) fn copies(site: &SiteView, onward: Onward) -> Vec<Announcement> {
    let (Some(fid), frame) = (fid_of(site, onward.bridge), Arc::<[u8]>::from(onward.frame)) else {
        return Vec::new();
    };
    let is_recipient = |peer: &PeerTable| match onward.to {
        Recipients::Host(host) => NameHash::of(&peer.name) == host,
        Recipients::ExternalVteps => !peer.is_host,
    };
    let ports = site.tables.fids.get(fid.index()).into_iter().flat_map(|it| &it.bridge_ports);
    let tunnels = ports.zip(0..).filter(|(port, _)| {
        let BridgePortRoute::Tunnel { peer, .. } = port.route else { return false };
        site.tables.underlay.peers.get(peer.index()).is_some_and(is_recipient)
    });
    tunnels.map(|(_, id)| (fid, BridgePortId(id), Content::Probe(Arc::clone(&frame)))).collect()
}

fn fid_of(site: &SiteView, bridge: NameHash) -> Option<Fid> {
    let name = site.topology.bridges.keys().find(|name| NameHash::of(name) == bridge)?;
    site.numbering.fid_of_bridge(name, None)
}
