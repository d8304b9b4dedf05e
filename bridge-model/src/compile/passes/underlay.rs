//! Compiles the tables of this host's underlay links and tunnel peers.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::IpNet;

use super::reserved;
use crate::compile::numbering::Numbering;
use crate::compile::output::{PeerTable, UnderlayLinkTable, UnderlayTable};
use crate::compile::resolve::Local;
use crate::topology::TunnelKind;
use crate::types::Name;

/// Writes the parts of the underlay table that belong to no bridge. Does nothing on a host without an underlay.
pub(crate) fn update(local: &Local<'_>, numbering: &Numbering, table: &mut UnderlayTable) {
    let underlay = &local.underlay;
    let Some(host) = underlay.joined_host() else { return };
    let port_of = |port: &Name| numbering.port_id(port).unwrap_or_default();
    let peers = underlay.peers.list.iter().map(|peer| {
        let port = port_of(&peer.port);
        PeerTable { port, ..peer.table.clone() }
    });
    let links = underlay.links.iter().map(|link| UnderlayLinkTable {
        port: port_of(&link.port),
        interface: link.interface,
        vlan: link.link.vlan,
        mac: link.mac,
        mtu: link.mtu,
        addresses: link.link.addresses.clone(),
        kernel: link.kernel,
        kernel_mtu: link.kernel.and_then(|id| local.view.interface(id)).map_or(0, |tap| tap.mtu),
    });
    let link_addresses =
        underlay.links.iter().flat_map(|link| &link.link.addresses).map(IpNet::addr);
    let addresses: BTreeSet<IpAddr> =
        link_addresses.chain(host.vtep.addresses()).chain(host.anycast_vtep).collect();
    let vxlan = underlay.zones.iter().filter(|zone| zone.kind == TunnelKind::Vxlan);
    let ports: BTreeSet<u16> = vxlan.map(|zone| zone.udp_port).collect();
    table.links = links.collect();
    table.local = addresses.into_iter().collect();
    table.vteps = host.vtep.addresses().collect();
    table.routes.clone_from(&host.routes);
    table.peers = peers.collect();
    table.vxlan_ports = ports.into_iter().collect();
    table.reserved = Some(reserved::on_access());
}
