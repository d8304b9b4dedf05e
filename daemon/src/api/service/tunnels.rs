//! Lists tunnel peers and this host's underlay links.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::{Encapsulation, PathTable, PeerTable, UnderlayLinkTable};
use bridge_model::reach::Sign;
use bridge_model::topology::{Kind, Topology};
use bridge_model::types::{Name, UnderlayId};
use failover::comparison::PeerReport;
use fwd::counters::{Owner, PortSnapshot, Snapshot};
use proto::failure::Failure;
use proto::{field, v1};
use protocols::underlay::{BfdView, Hops, NeighborState, NeighborView, PathState};

use super::counters::{clear_time, since_clear};
use super::duration;
use super::ports::{counters, rates};
use crate::state::interface::Interface;
use crate::state::peers::{self, PeerState};
use crate::state::protocols::{ProtocolView, diagnostic_text};
use crate::state::{Shared, SiteView};

/// Length of an untagged Ethernet header, in bytes.
const ETHERNET_HEADER_LEN: u16 = 14;

/// State snapshot shared by all entries of one response.
struct Sources<'s> {
    shared: &'s Shared,
    site: &'s SiteView,
    seen: &'s ProtocolView,
    total: Snapshot,
    now: Duration,
}

/// The counters of one port.
struct Counted {
    clear_time: Option<pbjson_types::Timestamp>,
    port: PortSnapshot,
    rates: v1::Rates,
    mac_entries: u64,
}

/// The signs of all peers, here and on the other gateways.
struct GatewaySigns {
    own: BTreeMap<Name, Sign>,
    others: BTreeMap<Name, Arc<PeerReport>>,
}

impl GatewaySigns {
    fn read(shared: &Shared, site: &SiteView, seen: &ProtocolView) -> Self {
        let observed = shared.observed.lock();
        let own = peers::all_signs(shared, site, seen, &peers::senders(site, &observed));
        Self { own, others: observed.coverage.evidence.peer_reports(&site.view.host) }
    }

    fn of_others(&self, site: &Topology, peer: &Name) -> Vec<v1::PeerReach> {
        let others = self.others.iter().filter(|(host, _)| *host != peer);
        let state = |(host, report): (&Name, &Arc<PeerReport>)| {
            let mut state = reach(host, report.sign(site, peer).unwrap_or(Sign::NoRoute));
            if !report.signs.contains_key(peer) {
                state.evidence.clear();
            }
            state
        };
        others.map(state).collect()
    }
}

fn reach(host: &Name, sign: Sign) -> v1::PeerReach {
    let (state, evidence) = (sign.reach().word().to_owned(), sign.word().to_owned());
    v1::PeerReach { host: host.to_string(), state, evidence }
}

impl Sources<'_> {
    fn counted(&self, port: &Name) -> Counted {
        let slot = self.site.slots.find(&Owner::Port(port.clone()));
        let learned = |slot| self.shared.learning.lock().learner.learned_by_port(slot);
        Counted {
            clear_time: clear_time(self.shared, slot),
            port: slot.map_or_else(PortSnapshot::default, |slot| self.total.port(slot)),
            mac_entries: slot.map_or(0, learned),
            rates: rates(&self.shared.observed.lock(), slot),
        }
    }

    fn link_name(&self, link: UnderlayId) -> String {
        peers::link_name(self.site, link).map_or_default(|name| name.to_string())
    }

    fn next_hop(&self, peer: &Name, path: &PathTable) -> v1::NextHop {
        let mac = self.seen.neighbor(path.link, path.next_hop).and_then(|known| known.mac);
        let seen = self.seen.path(peer, path);
        let state = match seen.map(|seen| seen.state) {
            None => v1::next_hop::State::Unspecified,
            Some(PathState::Up) => v1::next_hop::State::Up,
            Some(PathState::HoldDown) => v1::next_hop::State::HoldDown,
            Some(PathState::NextHopSilent) => v1::next_hop::State::Silent,
            Some(PathState::Lost) => v1::next_hop::State::Lost,
        };
        let age = |since: Duration| duration(self.now.saturating_sub(since));
        v1::NextHop {
            address: path.next_hop.to_string(),
            link: self.link_name(path.link),
            mac: mac.map_or_default(|mac| mac.to_string()),
            state: state.into(),
            duration: seen.map(|seen| age(seen.since)),
            in_use: mac.is_some() && seen.is_some_and(|seen| seen.is_used),
            failures: seen.map_or(0, |seen| seen.failures),
            mtu: seen.map_or(0, |seen| seen.mtu.into()),
            mtu_age: seen.and_then(|seen| seen.mtu_checked).map(age),
        }
    }

    fn session(&self, session: &BfdView) -> v1::Bfd {
        v1::Bfd {
            state: session.state.name().to_owned(),
            remote_state: session.remote_state.name().to_owned(),
            diagnostic: diagnostic_text(session.diagnostic).to_owned(),
            remote_diagnostic: diagnostic_text(session.remote_diagnostic).to_owned(),
            tx_interval: Some(duration(session.transmit_interval)),
            detection_time: session.detection_time.map(duration),
            ups: session.ups,
            duration: Some(duration(self.now.saturating_sub(session.last_change))),
            multihop: session.hops == Hops::Multi,
            local_discriminator: session.local_discriminator,
            remote_discriminator: session.remote_discriminator,
        }
    }

    fn peer(&self, peer: &PeerTable, bridges: &BTreeSet<Name>, signs: &GatewaySigns) -> v1::Peer {
        let topology = &self.site.topology;
        let tunnel = self.site.tunnel(peer.name.as_str());
        let object = peers::object(topology, &peer.name);
        let zone = match tunnel {
            Some(tunnel) => Some(&tunnel.zone),
            None => topology
                .tunnel_zones
                .values()
                .find(|zone| {
                    zone.hosts.contains(&peer.name) && zone.hosts.contains(&self.site.view.host)
                })
                .map(|zone| &zone.name),
        };
        let role = match object.kind {
            Kind::Tunnel => v1::peer::Role::Foreign,
            _ => v1::peer::Role::Host,
        };
        let state = match peers::state(self.site, self.seen, peer) {
            PeerState::Up => v1::peer::State::Up,
            PeerState::Down => v1::peer::State::Down,
            PeerState::Unresolved => v1::peer::State::Unresolved,
            PeerState::NoRoute => v1::peer::State::NoRoute,
        };
        let kind = match peer.encapsulation {
            Encapsulation::Vxlan { .. } => v1::tunnel_zone::Kind::Vxlan,
            Encapsulation::Gre => v1::tunnel_zone::Kind::Gre,
        };
        let port = Name::of_peer(&peer.name);
        let Counted { port: counted, rates, mac_entries, clear_time } = self.counted(&port);
        let seen = self.seen.peer(&peer.name);
        v1::Peer {
            name: object.to_string(),
            port: port.to_string(),
            role: role.into(),
            zone: zone.map_or_default(ToString::to_string),
            kind: kind.into(),
            local: peer.local.to_string(),
            remote: peer.remote.to_string(),
            state: state.into(),
            next_hops: peer.paths.iter().map(|path| self.next_hop(&peer.name, path)).collect(),
            mtu: peer.mtu.into(),
            path_mtu: seen.map(|seen| v1::PathMtu {
                mtu: seen.path_mtu.mtu.into(),
                link_mtu: seen.path_mtu.link_mtu.into(),
                state: seen.path_mtu.state.name().to_owned(),
            }),
            inner_mtu: peer.max_frame().saturating_sub(ETHERNET_HEADER_LEN).into(),
            bfd: seen.and_then(|seen| seen.bfd.as_ref()).map(|session| self.session(session)),
            bridges: bridges.iter().map(ToString::to_string).collect(),
            counters: Some(counters(counted.rx, counted.tx)),
            dropped_packets: counted.dropped(),
            mac_entries,
            clear_time,
            rates: Some(rates),
            reach: signs.own.get(&peer.name).map(|sign| reach(&self.site.view.host, *sign)),
            gateways: signs.of_others(topology, &peer.name),
        }
    }

    fn neighbor(&self, neighbor: &NeighborView) -> v1::UnderlayNeighbor {
        let state = match neighbor.state {
            NeighborState::Incomplete => v1::underlay_neighbor::State::Incomplete,
            NeighborState::Reachable => v1::underlay_neighbor::State::Reachable,
            NeighborState::Stale => v1::underlay_neighbor::State::Stale,
            NeighborState::Probe => v1::underlay_neighbor::State::Probe,
            NeighborState::Failed => v1::underlay_neighbor::State::Failed,
        };
        v1::UnderlayNeighbor {
            address: neighbor.ip.to_string(),
            mac: neighbor.mac.map_or_default(|mac| mac.to_string()),
            state: state.into(),
            duration: Some(duration(self.now.saturating_sub(neighbor.since))),
            silent: neighbor.is_silent,
        }
    }

    fn link(&self, (id, link): (UnderlayId, &UnderlayLinkTable)) -> v1::UnderlayLink {
        let name_of = |id: bridge_model::types::InterfaceId| {
            self.site.view.interface(id).map(|interface| interface.name.to_string())
        };
        let interfaces = self.shared.interfaces.all();
        let (interface, link_up) = match self.site.tables.lag_of(link.interface) {
            Some(lag) => (lag.name.to_string(), self.site.view.lags_up.contains(&lag.name)),
            None => (
                name_of(link.interface).unwrap_or_default(),
                interfaces.get(link.interface).is_some_and(Interface::is_up),
            ),
        };
        let name = self.link_name(id);
        let counted =
            self.site.tables.ports.get(link.port.index()).map(|port| self.counted(&port.name));
        let neighbors = self.seen.neighbors.iter().filter(|neighbor| neighbor.link == id);
        v1::UnderlayLink {
            name,
            interface,
            vlan: link.vlan.map(|vlan| vlan.get().into()),
            addresses: link.addresses.iter().map(ToString::to_string).collect(),
            mac: link.mac.to_string(),
            mtu: link.mtu.into(),
            link_up,
            kernel: link.kernel.and_then(name_of).unwrap_or_default(),
            neighbors: neighbors.map(|neighbor| self.neighbor(neighbor)).collect(),
            counters: counted.as_ref().map(|counted| counters(counted.port.rx, counted.port.tx)),
            dropped_packets: counted.as_ref().map_or(0, |counted| counted.port.dropped()),
            clear_time: counted.as_ref().and_then(|counted| counted.clear_time),
            rates: counted.map(|counted| counted.rates),
        }
    }
}

/// Implements `ListTunnels`.
pub(super) fn tunnels(
    shared: &Shared,
    request: &v1::ListTunnelsRequest,
) -> Result<v1::ListTunnelsResponse, Failure> {
    let wanted = match request.peer.as_str() {
        "" => None,
        text => Some(field::peer_name("peer", text)?),
    };
    let (site, seen) = (shared.site(), shared.protocols.get());
    let total = since_clear(shared);
    let sources = Sources { shared, site: &site, seen: &seen, total, now: shared.now() };
    let signs = GatewaySigns::read(shared, &site, &seen);
    let bridges = peers::bridges(&site.tables);
    let mut peers: Vec<_> = site
        .tables
        .underlay
        .peers
        .iter()
        .zip(&bridges)
        .filter(|(peer, _)| wanted.as_ref().is_none_or(|wanted| *wanted == peer.name))
        .collect();
    peers.sort_by_key(|&(peer, _)| &peer.name);
    let peers: Vec<_> =
        peers.into_iter().map(|(peer, bridges)| sources.peer(peer, bridges, &signs)).collect();
    match (wanted, peers.is_empty()) {
        (Some(name), true) => {
            Err(cluster::api::not_found(&format!("tunnel of this host to {name}")))
        }
        _ => Ok(v1::ListTunnelsResponse { peers, revision: site.revision.0, ..Default::default() }),
    }
}

/// Implements `ListUnderlay`.
pub(super) fn underlay(shared: &Shared) -> v1::ListUnderlayResponse {
    let (site, seen) = (shared.site(), shared.protocols.get());
    let total = since_clear(shared);
    let sources = Sources { shared, site: &site, seen: &seen, total, now: shared.now() };
    let links = &site.tables.underlay.links;
    let host = site.topology.hosts.get(&site.view.host);
    let statistics = seen.statistics;
    v1::ListUnderlayResponse {
        links: (0_u16..).map(UnderlayId).zip(links).map(|link| sources.link(link)).collect(),
        vtep: host
            .into_iter()
            .flat_map(|host| host.vtep.addresses())
            .map(|a| a.to_string())
            .collect(),
        protocols: Some(v1::ProtocolThread {
            lateness_max: Some(duration(statistics.lateness_max)),
            lateness_recent: Some(duration(statistics.lateness_recent)),
            frames_received: statistics.received,
            frames_sent: statistics.sent,
            frames_lost: statistics.lost,
            too_big_answers: statistics.too_big,
            known_neighbors: statistics.known_neighbors,
            scheduling: statistics.scheduling.name().to_owned(),
        }),
        revision: site.revision.0,
    }
}
