//! Finds the bridge ports on which the unicast that an external VTEP floods could leave once per host of an MLAG.

use crate::compile::numbering::{BridgePortKey, Domain, Numbering};
use crate::compile::resolve::Local;
use crate::topology::{Bridge, SendsTo};
use crate::types::{BridgePortId, Name};

/// Returns the [`mlag_ports`](crate::compile::FidTable::mlag_ports) of a bridge.
pub(super) fn of(
    local: &Local<'_>,
    numbering: &Numbering,
    domain: &Domain,
    bridge: &Bridge,
) -> Vec<(BridgePortId, Option<BridgePortId>)> {
    let Local { topology, df_roles, view, .. } = local;
    let floods_unmarked = |name: &Name| {
        let tunnel = &topology.tunnels[name];
        tunnel.sends_to == SendsTo::One && !topology.joins_group(tunnel, bridge)
    };
    let shared = local.links_of_bridge(&bridge.name).map(|link| &link.key).filter(|key| {
        df_roles.sharing(&key.gateway_bridge, key.vid).any(|host| *host != view.host)
            && local.forwards(key)
            && local.index.tunnels_of_bridge(&bridge.name).any(floods_unmarked)
    });
    let id = |port_key| numbering.bridge_port_id(domain, &port_key);
    let ports = shared.filter_map(|key| {
        let df = df_roles.forwarder(&key.gateway_bridge, key.vid);
        let tunnel = df.and_then(|df| id(BridgePortKey::Peer(Name::of_peer(df))));
        Some((id(BridgePortKey::segment(key))?, tunnel))
    });
    ports.collect()
}
