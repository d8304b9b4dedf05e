//! Resolves static MACs to bridge ports.

use crate::compile::numbering::{BridgePortKey, Numbering};
use crate::compile::output::{Note, StaticMacs};
use crate::compile::resolve::{Local, bridge_domain};
use crate::topology::{Kind, LinkKey, ObjectRef, StaticMac};
use crate::types::Name;

/// Adds a bridge's static MACs that are in effect on this host. Returns notes on those that are not, if their port or
/// bridge is on this host.
pub(crate) fn add(
    local: &Local<'_>,
    numbering: &Numbering,
    bridge: &Name,
    in_force: &mut StaticMacs,
) -> Vec<Note> {
    let mut notes = Vec::new();
    for entry in local.topology.statics_of(bridge) {
        let key = &entry.key;
        let port_key = static_mac_port_key(local, entry);
        let fid = numbering.fid_of_bridge(&key.bridge, key.payload_vid);
        let domain = bridge_domain(local, &key.bridge);
        let bridge_port =
            port_key.as_ref().and_then(|port_key| numbering.bridge_port_id(&domain, port_key));
        if let (Some(fid), Some(bridge_port)) = (fid, bridge_port) {
            in_force.insert((fid, key.mac), bridge_port);
        } else if numbering.port_id(&entry.port).is_some()
            || fid.is_some() && !matches!(port_key, Some(BridgePortKey::Access(_)))
        {
            let (entry, port) = (ObjectRef::new(Kind::StaticMac, key), entry.port.clone());
            notes.push(Note::StaticNotInForce { entry, port });
        }
    }
    notes
}

/// Resolves a static MAC to its bridge port. Another host's access port resolves to the tunnel to that host. A VLAN of
/// a trunk resolves to its segment or, if each trunk is a separate bridge port, to the trunk or host that forwards the
/// VLAN. Returns `None` if the VLAN has no forwarder.
fn static_mac_port_key(local: &Local<'_>, entry: &StaticMac) -> Option<BridgePortKey> {
    let topology = local.topology;
    let here = &local.view.host;
    if topology.tunnels.contains_key(&entry.port) {
        return Some(BridgePortKey::Peer(Name::of_peer(&entry.port)));
    }
    if let (Some(trunk), Some((vid, inner_vid))) = (topology.trunks.get(&entry.port), entry.vid) {
        let gateway = &trunk.gateway_bridge;
        let key = LinkKey { gateway_bridge: gateway.clone(), vid, inner_vid };
        if local.is_single_bridge_port(&key) {
            return Some(BridgePortKey::segment(&key));
        }
        let df = local.df_roles.rows(gateway, &[vid].into_iter().collect()).pop()?.forwarder;
        if df != here {
            return Some(BridgePortKey::Peer(Name::of_peer(df)));
        }
        let trunk = local.forwarder(gateway, vid, &trunk.name)?.clone();
        return Some(BridgePortKey::Trunk { trunk, vid, inner_vid });
    }
    let port = topology.access_ports.get(&entry.port);
    Some(match port.and_then(|port| port.binding.as_ref()) {
        Some(binding) if binding.host != *here => BridgePortKey::Peer(Name::of_peer(&binding.host)),
        _ => BridgePortKey::Access(entry.port.clone()),
    })
}
