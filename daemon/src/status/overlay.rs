//! Conditions of tunnels and the underlay.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::compile::{BridgePortRoute, PathTable, PeerTable};
use bridge_model::reach::Sign;
use bridge_model::text::abridge;
use bridge_model::types::Name;
use failover::comparison::Findings;
use protocols::underlay::{Hops, NeighborState, NeighborView, PathView};

use super::{HOST, lags};
use crate::state::conditions::{Condition, Reason};
use crate::state::interface::{Interface, Presence};
use crate::state::peers::{self, link_name};
use crate::state::protocols::{ProtocolView, diagnostic_text};
use crate::state::{Shared, SiteView};

/// Time that a new neighbour has to answer before it is reported as unresolved.
const FIRST_ANSWER: Duration = Duration::from_secs(3);
/// The MTU assumed for the end hosts of a port that shares its interface with the underlay.
const STANDARD_MTU: u16 = 1500;
/// FRR drops multihop BFD packets with a TTL below 254 by default, and no sender can start above 255.
const TTL_HINT: &str =
    "; if it runs FRR behind more than one router, lower `minimum-ttl` of its BFD peer";

/// Adds the conditions of peers and their paths. Omits the lack of response from `dead` hosts, which is reported
/// elsewhere, and from tunnels that are set down.
pub(super) fn conditions(
    shared: &Shared,
    site: &SiteView,
    dead: &BTreeSet<&Name>,
    now: Duration,
    list: &mut Vec<Condition>,
) {
    let seen = shared.protocols.get();
    let resting = site.topology.tunnels.values().filter(|tunnel| !tunnel.admin.is_up());
    let dead = &resting.map(|tunnel| &tunnel.name).chain(dead.iter().copied()).collect();
    down(site, dead, &seen, list);
    unreachable(site, dead, &seen, list);
    unresolved(site, dead, &seen, now, list);
    conflicts(&seen, list);
    lost_paths(site, dead, &seen, list);
    path_mtus(site, &seen, list);
    narrow_paths(site, &seen, list);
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

fn down(site: &SiteView, dead: &BTreeSet<&Name>, seen: &ProtocolView, list: &mut Vec<Condition>) {
    for peer in &site.tables.underlay.peers {
        if !site.view.peers_down.contains(&peer.name) || dead.contains(&peer.name) {
            continue;
        }
        let session = seen.peer(&peer.name).and_then(|seen| seen.bfd.as_ref());
        let why = session.map_or("", |session| diagnostic_text(session.diagnostic));
        let why = if why.is_empty() { "the peer has never answered" } else { why };
        let is_routed = session.is_some_and(|session| session.hops == Hops::Multi);
        let is_external = !site.topology.hosts.contains_key(&peer.name);
        let hint = if is_routed && is_external { TTL_HINT } else { "" };
        let message = format!("BFD with {}: {why}{hint}", peer.remote);
        let object = peers::object(&site.topology, &peer.name).to_string();
        let name = &peer.name;
        let remedy = if is_external {
            format!(
                "Check that {name} is up, reachable and runs BFD with this host. If it has no BFD, remove `bfd` from its tunnel."
            )
        } else {
            format!(
                "Check the underlay between this host and {name}: `sluice tunnels {name} -o wide` shows each path."
            )
        };
        list.push(Condition {
            remedy: Some(remedy),
            ..Condition::new(Reason::TunnelDown, object, message)
        });
    }
}

/// Adds conditions for the peers to which a router has no way.
fn unreachable(
    site: &SiteView,
    dead: &BTreeSet<&Name>,
    seen: &ProtocolView,
    list: &mut Vec<Condition>,
) {
    for peer in site.tables.underlay.peers.iter().filter(|peer| !dead.contains(&peer.name)) {
        if peers::underlay_sign(site, seen, peer) == Sign::Unreachable {
            let object = peers::object(&site.topology, &peer.name).to_string();
            let message = format!("a router reports {} as unreachable", peer.remote);
            let remedy = Some(remedy_for_absence(site, peer));
            list.push(Condition { remedy, ..Condition::new(Reason::TunnelDown, object, message) });
        }
    }
}

fn remedy_for_absence(site: &SiteView, peer: &PeerTable) -> String {
    let PeerTable { name, remote, .. } = peer;
    let check = format!("Check that {name} is on, and has the address {remote} on the underlay.");
    if site.topology.tunnels.contains_key(name) {
        format!("{check} For maintenance, run `sluice set tunnels/{name} admin=down`.")
    } else {
        check
    }
}

/// Adds a condition for each gateway bridge on which a sibling has peers that this host lacks.
pub(super) fn missing_vteps(findings: &Findings, list: &mut Vec<Condition>) {
    for (gateway, vids) in &findings.lacking {
        let what = match findings.missed.values().next() {
            Some(sibling) => format!(
                "{sibling} reaches {}, and this host does not",
                abridge(findings.missed.keys(), 3)
            ),
            None => {
                "the controller names more VTEPs to another gateway than to this host".to_owned()
            }
        };
        let noun = if vids.len() == 1 { "VLAN" } else { "VLANs" };
        let object = format!("gatewayBridges/{gateway}");
        list.push(Condition::new(Reason::VtepsMissing, object, format!("{what}: {noun} {vids}")));
    }
}

fn is_silent(neighbor: &NeighborView, now: Duration) -> bool {
    let is_overdue = now.saturating_sub(neighbor.since) >= FIRST_ANSWER;
    neighbor.is_silent || neighbor.state == NeighborState::Incomplete && is_overdue
}

/// Adds conditions for next hops that do not answer, with the number of peers that use each.
fn unresolved(
    site: &SiteView,
    dead: &BTreeSet<&Name>,
    seen: &ProtocolView,
    now: Duration,
    list: &mut Vec<Condition>,
) {
    let mut used: BTreeMap<&PathTable, (usize, usize)> = BTreeMap::new();
    for peer in &site.tables.underlay.peers {
        let mut next_hops =
            peer.paths.iter().filter_map(|path| seen.neighbor(path.link, path.next_hop));
        let is_cut_off = !next_hops.any(|next_hop| next_hop.mac.is_some() && !next_hop.is_silent);
        let is_dead_host =
            |path: &PathTable| path.next_hop == peer.remote && dead.contains(&peer.name);
        for path in peer.paths.iter().filter(|path| !is_dead_host(path)) {
            let (users, cut_off) = used.entry(path).or_default();
            *users += 1;
            *cut_off += usize::from(is_cut_off);
        }
    }
    let by_address: BTreeMap<IpAddr, &PeerTable> =
        site.tables.underlay.peers.iter().map(|peer| (peer.remote, peer)).collect();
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
        let (address, peer) = (path.next_hop, by_address.get(&path.next_hop));
        let message = match peer {
            Some(peer) => format!("{} ({address}) does not answer {requests} on {link}", peer.name),
            None => format!(
                "{address} does not answer {requests} on {link}; tunnels that use it: {users}, without another path: {cut_off}"
            ),
        };
        let Some(object) = next_hop_object(site, path) else { continue };
        let remedy = peer.map(|peer| remedy_for_absence(site, peer));
        list.push(Condition {
            remedy,
            ..Condition::new(Reason::NeighborUnresolved, object, message)
        });
    }
}

/// Adds a condition for each next hop with a failed path to peers that have several.
fn lost_paths(
    site: &SiteView,
    dead: &BTreeSet<&Name>,
    seen: &ProtocolView,
    list: &mut Vec<Condition>,
) {
    let mut lost: BTreeMap<&PathTable, BTreeSet<&Name>> = BTreeMap::new();
    let multipath = site.tables.underlay.peers.iter().filter(|peer| peer.paths.len() > 1);
    for peer in multipath.filter(|peer| !dead.contains(&peer.name)) {
        for path in &peer.paths {
            if seen.path(&peer.name, path).is_some_and(|path| path.state.is_failed()) {
                lost.entry(path).or_default().insert(&peer.name);
            }
        }
    }
    for (path, peers) in lost {
        let Some((link, object)) = link_name(site, path.link).zip(next_hop_object(site, path))
        else {
            continue;
        };
        let peers = abridge(peers, 3);
        let message = format!("the path by {} on {link} does not reach {peers}", path.next_hop);
        list.push(Condition::new(Reason::PathLost, object, message));
    }
}

/// Reports the narrowest of the paths that carry less than the links to their peers.
fn narrow_paths(site: &SiteView, seen: &ProtocolView, list: &mut Vec<Condition>) {
    let narrow = |peer: &PeerTable| -> Option<(Name, PathView, u16)> {
        let view =
            seen.peer(&peer.name).filter(|view| view.path_mtu.mtu < view.path_mtu.link_mtu)?;
        let path = view.paths.iter().min_by_key(|path| path.mtu)?;
        Some((peer.name.clone(), *path, view.path_mtu.link_mtu))
    };
    let all: Vec<_> = site.tables.underlay.peers.iter().filter_map(narrow).collect();
    let Some((peer, path, link_mtu)) = all.iter().min_by_key(|(_, path, _)| path.mtu) else {
        return;
    };
    let Some(link) = link_name(site, path.link) else { return };
    let message = format!(
        "the path to {peer} by {} on {link} carries only {} of {link_mtu} bytes; peers with a narrow \
         path: {}",
        path.next_hop,
        path.mtu,
        all.len(),
    );
    list.push(Condition::new(Reason::PathNarrow, HOST, message));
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
fn path_mtus(site: &SiteView, seen: &ProtocolView, list: &mut Vec<Condition>) {
    let links = &site.tables.underlay.links;
    let (mut ports, mut bridges) = (BTreeMap::new(), BTreeMap::new());
    for fid in &site.tables.fids {
        let (Some(owner), Some(tunnels)) = (&fid.owner, fid.tunnel_mtu) else { continue };
        for bridge_port in &fid.bridge_ports {
            let BridgePortRoute::Port { interface, port, .. } = bridge_port.route else { continue };
            let table = site.tables.interfaces.get(interface.index());
            let port = site.tables.ports.get(port.index());
            let (Some(table), Some(port)) = (table, port) else { continue };
            // The MTU of a shared interface is raised for the tunnel headers, so it always exceeds that of the tunnels.
            let is_shared = links.iter().any(|link| link.interface == interface);
            let mtu = if is_shared { table.mtu.min(STANDARD_MTU) } else { table.mtu };
            if mtu > tunnels {
                ports.insert(&port.name, mtu);
                bridges.insert(owner, tunnels);
            }
        }
    }
    let (Some(most), Some(least)) = (ports.values().max(), bridges.values().min()) else { return };
    let is_narrow = |name: &&Name| {
        seen.peer(name).is_some_and(|view| view.path_mtu.mtu < view.path_mtu.link_mtu)
    };
    let peers = site.tables.underlay.peers.iter().map(|peer| &peer.name);
    let narrow: Vec<&Name> = peers.filter(is_narrow).collect();
    let whereabouts = narrow.first().map_or_else(String::new, |first| {
        let all = abridge(narrow.iter(), 3);
        format!(" on the way to {all}; after a repair, `sluice ping {first}` on this host measures again")
    });
    let message = format!(
        "port {} can take packets of up to {most} bytes, but the tunnels of {} carry only {least}; the \
         underlay needs an MTU of {}{whereabouts}",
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
