//! Compiles the VNI table of a bridge, which classifies frames from tunnels.

use crate::compile::numbering::{BridgePortKey, Numbering};
use crate::compile::output::{BridgePortRoute, FidTable, SegmentSources, SegmentTable, VniTable};
use crate::compile::resolve::{Local, bridge_domain};
use crate::topology::{Bridge, LinkKey};
use crate::types::{Name, SegmentId, Vni};

/// Builds the VNI table of a bridge. The flood list of `table` must still include every peer.
pub(super) fn build(
    local: &Local<'_>,
    numbering: &Numbering,
    bridge: &Bridge,
    table: &FidTable,
) -> Option<(Vni, VniTable)> {
    local.underlay.joined_host()?;
    let domain = bridge_domain(local, &bridge.name);
    let (vni, fid) = bridge.vni.zip(numbering.fid_of(&domain))?;
    let mut peers = Vec::with_capacity(table.flood.len());
    for &id in &table.flood {
        if let BridgePortRoute::Tunnel { peer, .. } = table.bridge_ports[id.index()].route {
            peers.push((peer, id));
        }
    }
    let segments = local.index.links_of_bridge(&bridge.name).filter_map(|key| {
        let segment = Some(local.segment_id(key)).filter(|id| *id != SegmentId::NONE)?;
        let bridge_port = numbering.bridge_port_id(&domain, &BridgePortKey::segment(key))?;
        Some((
            segment,
            SegmentTable { bridge_port, sources: segment_sources(local, key, &bridge.name) },
        ))
    });
    let table = VniTable {
        fid,
        transparent: bridge.transparent,
        dot1q_tunnel: bridge.dot1q_tunnel,
        is_up: bridge.admin.is_up(),
        bridge_ports: peers.into(),
        segments: segments.collect(),
    };
    Some((vni, table))
}

/// The hosts whose marked frames are attributed to a VLAN link's segment. If this host does not forward the segment,
/// they are its DF (old and new during a switchover) and the hosts that share its LAG.
fn segment_sources(local: &Local<'_>, key: &LinkKey, bridge: &Name) -> SegmentSources {
    // Exclude quarantined hosts here, because a source host's marked frames are accepted even if that host has no
    // bridge port.
    let quarantine = &local.view.quarantine;
    let peer =
        |host: &Name| local.underlay.peer_id(host).filter(|_| !quarantine.excludes(host, bridge));
    if local.forwards(key) {
        if !quarantine.excludes_a_gateway(bridge) {
            return SegmentSources::All;
        }
        let candidates = local.df_roles.candidates(&key.gateway_bridge, key.vid);
        return SegmentSources::Only(candidates.filter_map(peer).collect());
    }
    let path = local.hosts_of_segment(key).next();
    let sharing = local.df_roles.sharing(&key.gateway_bridge, key.vid);
    let former = local.df_roles.previous_df(&key.gateway_bridge, key.vid);
    let deferred = local.df_roles.deferred_df(&key.gateway_bridge, key.vid);
    let sharing = sharing.chain(former).chain(deferred).filter_map(peer);
    SegmentSources::Only(path.into_iter().chain(sharing).collect())
}
