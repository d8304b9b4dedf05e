//! Applies the protocol thread's tunnel and LAG reports to the host view that the compiler reads.

use std::collections::BTreeSet;

use bridge_model::compile::{HostView, Link, Scope, UnderlayTable};
use bridge_model::types::{MacAddr, Name};
use pmd_config::node::Kind;

use crate::drivers::kernel_taps::link_local::{self, Identifier};
use crate::drivers::protocols::Report;
use crate::state::SiteView;
use crate::state::interface::Interface;
use crate::state::interfaces::Interfaces;

/// Applies one report to `view`. Returns true if the site must be recompiled.
pub(super) fn apply(report: Report, site: &SiteView, view: &mut HostView) -> bool {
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
        // Only flood groups depend on this; the workers have moved all other flows already.
        Report::AvoidedLinks { name, links } if site.tunnel(name.as_str()).is_some() => {
            let has_changed = if links.is_empty() {
                view.avoided_links.remove(&name).is_some()
            } else {
                view.avoided_links.insert(name, links.clone()) != Some(links)
            };
            has_changed && !tables.underlay.groups.by_vni.is_empty()
        }
        Report::Lag { name, link: Link::Up } => view.lags_up.insert(name),
        Report::Lag { name, link: Link::Down } => view.lags_up.remove(&name),
        // No recompile: the peer has been removed from the site, or the report does not affect the tables.
        Report::PeerDown { .. }
        | Report::AvoidedLinks { .. }
        | Report::PathMtu { .. }
        | Report::PeerRevision { .. }
        | Report::Uplink(..)
        | Report::LagMember { .. } => false,
        Report::Conflict(conflict) => {
            let (link, address, mac) = (conflict.link, conflict.address, conflict.mac);
            tracing::error!(%link, %address, %mac, "another device uses an address of this host");
            false
        }
    }
}

/// Drops the state of peers that are no longer in the tables, so that a re-added peer starts fresh.
pub(super) fn forget_removed(view: &mut HostView, table: &UnderlayTable) {
    let names: BTreeSet<&Name> = table.peers.iter().map(|peer| &peer.name).collect();
    view.peers_down.retain(|name| names.contains(name));
    view.path_mtus.retain(|name, _| names.contains(name));
    view.avoided_links.retain(|name, _| names.contains(name));
}

/// Gives each kernel tap the MAC of its underlay link, because the kernel accepts only frames addressed to the
/// interface's own MAC. The tap's link-local address follows.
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
                renew_link_local(interface, interfaces.get(link.interface));
            }
            Ok(false) => {}
            Err(error) => {
                let name = &interface.name;
                tracing::error!(interface = %name, %error, "cannot share the address of the underlay link");
            }
        }
    }
}

/// Replaces the link-local address of `tap`, now that it has the MAC of the link on `uplink`.
fn renew_link_local(tap: &Interface, uplink: Option<&Interface>) {
    let Some(index) = tap.kernel_index() else { return };
    // A LAG has a MAC of its own, which no kernel interface of its members answers to.
    let is_shared = uplink.is_some_and(|one| {
        matches!(one.config.kind, Kind::AfPacket { .. }) && one.mac() == tap.mac()
    });
    let identifier = if is_shared { Identifier::Alternate } else { Identifier::Standard };
    if let Err(error) = link_local::replace(index, tap.mac(), identifier) {
        tracing::error!(interface = %tap.name, %error, "cannot give the tap its link-local address");
    }
}

/// Returns flush scopes for the peers that went down. Their MACs must be flushed even if a peer is back before the next
/// compile, which would otherwise keep its bridge port IDs and MACs.
pub(super) fn flushes_for_lost_peers(reports: &[Report]) -> Vec<Scope> {
    let down = reports.iter().filter_map(|report| match report {
        Report::PeerDown { name, .. } => Some(name),
        Report::PeerUp { .. }
        | Report::AvoidedLinks { .. }
        | Report::PathMtu { .. }
        | Report::PeerRevision { .. }
        | Report::Conflict(_)
        | Report::Lag { .. }
        | Report::LagMember { .. }
        | Report::Uplink(..) => None,
    });
    down.map(|name| Scope::Port(Name::of_peer(name))).collect()
}

/// Whether this path MTU would change the compiled tables.
fn would_change(table: &UnderlayTable, name: &Name, mtu: u16) -> bool {
    let links = |peer: &bridge_model::compile::PeerTable| {
        let links = peer.paths.iter().filter_map(|path| table.links.get(path.link.index()));
        links.map(|link| link.mtu).min()
    };
    let peer = table.peers.iter().find(|peer| peer.name == *name);
    peer.is_some_and(|peer| links(peer).is_some_and(|most| most.min(mtu) != peer.mtu))
}
