//! Brings the compiler's view of this host in line with what the protocol thread reports about tunnels and LAGs.

use std::collections::BTreeSet;

use bridge_model::compile::{HostView, Link, Scope, UnderlayTable};
use bridge_model::types::{MacAddr, Name};
use failover::gateway::{Event, Host};

use crate::drivers::failover::Keeper;
use crate::drivers::protocols::Report;
use crate::state::SiteView;
use crate::state::interfaces::Interfaces;

/// Applies one report to `view`. True if the site has to be compiled again.
pub(super) fn apply(report: Report, site: &SiteView, view: &mut HostView, leases: &Keeper) -> bool {
    let tables = &site.tables;
    let is_there = |name: &Name| tables.underlay.peers.iter().any(|peer| peer.name == *name);
    match report {
        Report::PeerDown { name, .. } if is_there(&name) => view.peers_down.insert(name),
        Report::PeerUp { name } => view.peers_down.remove(&name),
        Report::PathMtu { name, mtu } if is_there(&name) => {
            let before = view.path_mtus.insert(name.clone(), mtu);
            if before != Some(mtu) {
                tracing::info!(peer = %name, bytes = mtu, "path MTU measured");
            }
            before != Some(mtu) && would_change(&tables.underlay, &name, mtu)
        }
        Report::Lag { name, link: Link::Up } => view.lags_up.insert(name),
        Report::Lag { name, link: Link::Down } => view.lags_up.remove(&name),
        Report::Uplink(link) => {
            leases.handle(Event::Uplink(link, Host { topology: &site.topology, view }));
            false
        }
        // The peer was removed from the site meanwhile; the members of a LAG need no compile.
        Report::PeerDown { .. }
        | Report::PathMtu { .. }
        | Report::PeerRevision { .. }
        | Report::LagMember { .. } => false,
        Report::Conflict(conflict) => {
            let (link, address, mac) = (conflict.link, conflict.address, conflict.mac);
            tracing::error!(%link, %address, %mac, "another device uses an address of this host");
            false
        }
    }
}

/// What is known of peers that the tables do not have any more is forgotten: should they come
/// back, they begin anew.
pub(super) fn forget_removed(view: &mut HostView, table: &UnderlayTable) {
    let names: BTreeSet<&Name> = table.peers.iter().map(|peer| &peer.name).collect();
    view.peers_down.retain(|name| names.contains(name));
    view.path_mtus.retain(|name, _| names.contains(name));
}

/// The kernel takes only frames to its interface's own address: a tap that leads to the kernel
/// gets that of the link.
pub(super) fn share_addresses(interfaces: &Interfaces, table: &UnderlayTable) {
    for link in &table.links {
        let Some(kernel) = link.kernel else { continue };
        let Some(interface) = interfaces.get(kernel) else { continue };
        if interface.mac() == link.mac || link.mac == MacAddr::ZERO {
            continue;
        }
        match interface.share_mac(link.mac) {
            Ok(true) => {
                let (name, mac) = (&interface.name, link.mac);
                tracing::info!(interface = %name, %mac, "tap has the address of its underlay link");
            }
            Ok(false) => {}
            Err(error) => {
                let name = &interface.name;
                tracing::error!(interface = %name, %error, "cannot share the address of the underlay link");
            }
        }
    }
}

/// What was learned behind the peers that went down. It is void even if a peer is back before the site
/// is compiled: without this the peer would keep its numbers, and with them its MACs.
pub(super) fn lost(reports: &[Report]) -> Vec<Scope> {
    let down = reports.iter().filter_map(|report| match report {
        Report::PeerDown { name, .. } => Some(name),
        Report::PeerUp { .. }
        | Report::PathMtu { .. }
        | Report::PeerRevision { .. }
        | Report::Conflict(_)
        | Report::Lag { .. }
        | Report::LagMember { .. }
        | Report::Uplink(_) => None,
    });
    down.map(|name| Scope::Port(Name::of_peer(name))).collect()
}

/// Whether compiling with this path MTU makes other tables.
fn would_change(table: &UnderlayTable, name: &Name, mtu: u16) -> bool {
    let links = |peer: &bridge_model::compile::PeerTable| {
        let links = peer.paths.iter().filter_map(|path| table.links.get(path.link.index()));
        links.map(|link| link.mtu).min()
    };
    let peer = table.peers.iter().find(|peer| peer.name == *name);
    peer.is_some_and(|peer| links(peer).is_some_and(|most| most.min(mtu) != peer.mtu))
}
