//! Conditions of tunnels and the underlay.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::compile::{BridgePortRoute, PathTable};
use bridge_model::text::abridge;
use bridge_model::types::{Name, UnderlayId};
use protocols::underlay::{NeighborState, NeighborView};

use super::{HOST, lags};
use crate::state::conditions::{Condition, Reason};
use crate::state::interface::{Interface, Presence};
use crate::state::peers;
use crate::state::protocols::{ProtocolView, diagnostic_text};
use crate::state::{Shared, SiteView};

/// Time that a new neighbour has to answer before it is reported as unresolved.
const FIRST_ANSWER: Duration = Duration::from_secs(3);

/// Adds the conditions of peers and their paths. Omits the lack of response from `dead` hosts, which is reported
/// elsewhere.
pub(super) fn conditions(
    shared: &Shared,
    (site, dead): (&SiteView, &BTreeSet<&Name>),
    now: Duration,
    list: &mut Vec<Condition>,
) {
    let seen = shared.protocols.get();
    down((site, dead), &seen, list);
    unresolved((site, dead), &seen, now, list);
    conflicts(&seen, list);
    path_mtus(site, list);
}

fn link_name(site: &SiteView, link: UnderlayId) -> Option<Name> {
    site.tables.link_name(site.tables.underlay.links.get(link.index())?).cloned()
}

/// Returns the object name used in a next hop's conditions: `underlay/LINK/ADDRESS`.
pub(super) fn next_hop_object(site: &SiteView, path: &PathTable) -> Option<String> {
    Some(format!("underlay/{}/{}", link_name(site, path.link)?, path.next_hop))
}

/// Adds conditions for underlay links without carrier, or whose LAG is down.
pub(super) fn links(shared: &Shared, site: &SiteView, list: &mut Vec<Condition>) {
    let interfaces = shared.interfaces.all();
    for link in &site.tables.underlay.links {
        let Some(name) = site.tables.link_name(link) else { continue };
        if let Some(lag) = site.tables.lag_of(link.interface) {
            if !site.view.lags_up.contains(&lag.name) {
                let message = lags::down_message(&lag.name);
                list.push(Condition::new(Reason::LinkDown, name.as_str(), message));
            }
            continue;
        }
        let Some(interface) = interfaces.get(link.interface) else { continue };
        // A missing device has its own condition.
        if interface.presence() != Presence::Present || Interface::is_up(interface) {
            continue;
        }
        let message = format!("underlay interface {} has no carrier", interface.name);
        let remedy = interface
            .peer_remedy()
            .or_else(|| Some("Plug in the cable, or bring up the switch port.".to_owned()));
        list.push(Condition { remedy, ..Condition::new(Reason::LinkDown, name.as_str(), message) });
    }
}

fn down(
    (site, dead): (&SiteView, &BTreeSet<&Name>),
    seen: &ProtocolView,
    list: &mut Vec<Condition>,
) {
    for peer in &site.tables.underlay.peers {
        if !site.view.peers_down.contains(&peer.name) || dead.contains(&peer.name) {
            continue;
        }
        let session = seen.peer(&peer.name).and_then(|seen| seen.bfd.as_ref());
        let why = session.map_or("", |session| diagnostic_text(session.diagnostic));
        let why = if why.is_empty() { "the peer has never answered" } else { why };
        let message = format!("BFD with {}: {why}", peer.remote);
        let object = peers::object(&site.topology, &peer.name).to_string();
        list.push(Condition::new(Reason::TunnelDown, object, message));
    }
}

fn is_silent(neighbor: &NeighborView, now: Duration) -> bool {
    match neighbor.state {
        NeighborState::Failed => true,
        NeighborState::Incomplete => now.saturating_sub(neighbor.since) >= FIRST_ANSWER,
        NeighborState::Reachable | NeighborState::Stale | NeighborState::Probe => false,
    }
}

/// Adds conditions for next hops that do not answer, with the number of peers that use each.
fn unresolved(
    (site, dead): (&SiteView, &BTreeSet<&Name>),
    seen: &ProtocolView,
    now: Duration,
    list: &mut Vec<Condition>,
) {
    let mut used: BTreeMap<&PathTable, (usize, usize)> = BTreeMap::new();
    for peer in &site.tables.underlay.peers {
        let is_cut_off = !peer.paths.iter().any(|path| peers::is_resolved(seen, path));
        let is_dead_host =
            |path: &PathTable| path.next_hop == peer.remote && dead.contains(&peer.name);
        for path in peer.paths.iter().filter(|path| !is_dead_host(path)) {
            let (users, cut_off) = used.entry(path).or_default();
            *users += 1;
            *cut_off += usize::from(is_cut_off);
        }
    }
    for (path, (users, cut_off)) in used {
        let neighbor = seen.neighbor(path.link, path.next_hop);
        if !neighbor.is_some_and(|neighbor| is_silent(neighbor, now)) {
            continue;
        }
        let Some(link) = link_name(site, path.link) else { continue };
        let requests = match path.next_hop {
            IpAddr::V4(_) => "ARP requests",
            IpAddr::V6(_) => "neighbour solicitations",
        };
        let message = format!(
            "{} does not answer {requests} on {link}; tunnels that use it: {users}, without another \
             path: {cut_off}",
            path.next_hop
        );
        let Some(object) = next_hop_object(site, path) else { continue };
        list.push(Condition::new(Reason::NeighborUnresolved, object, message));
    }
}

fn conflicts(seen: &ProtocolView, list: &mut Vec<Condition>) {
    for conflict in &seen.conflicts {
        let message =
            format!("{} on {} uses {} as well", conflict.mac, conflict.link, conflict.address);
        let object = format!("underlay/{}/{}", conflict.link, conflict.address);
        list.push(Condition::new(Reason::AddressConflict, object, message));
    }
}

/// Reports local ports whose MTU exceeds that of their bridges' tunnels. This is one condition for all bridges, since
/// the fix is in the underlay or the end hosts.
fn path_mtus(site: &SiteView, list: &mut Vec<Condition>) {
    let (mut ports, mut bridges) = (BTreeMap::new(), BTreeMap::new());
    for fid in &site.tables.fids {
        let (Some(owner), Some(tunnels)) = (&fid.owner, fid.tunnel_mtu) else { continue };
        for bridge_port in &fid.bridge_ports {
            let BridgePortRoute::Port { interface, port, .. } = bridge_port.route else { continue };
            let table = site.tables.interfaces.get(interface.index());
            let port = site.tables.ports.get(port.index());
            if let (Some(table), Some(port)) = (table, port)
                && table.mtu > tunnels
            {
                ports.insert(&port.name, table.mtu);
                bridges.insert(owner, tunnels);
            }
        }
    }
    let (Some(most), Some(least)) = (ports.values().max(), bridges.values().min()) else { return };
    let message = format!(
        "port {} can take packets of up to {most} bytes, but the tunnels of {} carry only {least}; the \
         underlay needs an MTU of {}",
        abridge(ports.keys(), 1),
        abridge(bridges.keys(), 1),
        u32::from(*most) + u32::from(overhead(site)),
    );
    list.push(Condition::new(Reason::PathMtu, HOST, message));
}

/// Returns the largest encapsulation overhead of this host's tunnels, in bytes.
fn overhead(site: &SiteView) -> u16 {
    const ETHERNET: u16 = 14;
    let peers = site.tables.underlay.peers.iter();
    peers.map(|peer| peer.overhead() + ETHERNET).max().unwrap_or_default()
}

#[cfg(test)]
mod tests;
