//! The far end of a tunnel: its paths, BFD session and path MTU.

use std::net::IpAddr;
use std::time::Duration;

use bridge_model::compile::{Encapsulation, PathTable, PeerTable};
use bridge_model::types::Name;
use wire::bfd::{Control, PathTrailer, Trailer};

use super::echo;
use super::liveness::Watch;
use super::multipath::Probing;
use super::neighbor::Neighbor;
use super::net::{LinkAddress, LinkKey, Net};
use super::path_health::PathHealth;
use super::path_mtu::{self, PathMtu, Ping};
use super::random::Random;
use super::view::{Hops, PathMtuState, PathMtuView, PathState, PathView, PeerView};

/// One path to a peer.
#[derive(Clone, Debug)]
pub(super) struct Path {
    pub(super) table: PathTable,
    pub(super) link: LinkKey,
    pub(super) mtu: PathMtu,
    pub(super) health: PathHealth,
    /// Whether flows take the path, provided that its next hop is resolved.
    pub(super) is_used: bool,
}

impl Path {
    /// Identifies the path independently of its link's index in a table.
    const fn key(&self) -> (LinkKey, IpAddr) {
        (self.link, self.table.next_hop)
    }

    const fn view(&self) -> PathView {
        PathView {
            link: self.table.link,
            next_hop: self.table.next_hop,
            state: self.health.state(),
            since: self.health.since(),
            is_used: self.is_used,
            failures: self.health.failures(),
            mtu: self.mtu.mtu(),
            mtu_checked: self.mtu.checked(),
        }
    }
}

/// A host or external VTEP at the far end of a tunnel.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub(super) name: Name,
    pub(super) is_host: bool,
    pub(super) local: IpAddr,
    pub(super) remote: IpAddr,
    /// The source address of pings. It is never the anycast address, whose replies may reach a sibling.
    pub(super) ping_source: IpAddr,
    pub(super) encapsulation: Encapsulation,
    pub(super) paths: Vec<Path>,
    pub(super) probing: Probing,
    pub(super) watch: Option<Watch>,
    /// The position, among the paths in use, of the one that carried the last BFD packet.
    turn: usize,
    /// Since when no frames have been exchanged with the peer.
    pub(super) idle_since: Option<Duration>,
    /// The path MTU last reported to the caller; the link MTU if none has been reported yet.
    pub(super) reported_mtu: u16,
}

impl Peer {
    /// Creates a peer without paths or a session.
    pub(super) fn new(table: &PeerTable) -> Self {
        Self {
            name: table.name.clone(),
            is_host: table.is_host,
            local: table.local,
            remote: table.remote,
            ping_source: table.local,
            encapsulation: table.encapsulation,
            paths: Vec::new(),
            probing: Probing::default(),
            watch: None,
            turn: 0,
            idle_since: None,
            reported_mtu: 0,
        }
    }

    /// Whether `table` describes the same peer with the same two addresses.
    pub(super) fn is(&self, table: &PeerTable) -> bool {
        (&self.name, self.is_host, self.local, self.remote)
            == (&table.name, table.is_host, table.local, table.remote)
    }

    /// Sets the paths from a table, keeping the state of those that the peer already had.
    pub(super) fn set_paths(
        &mut self,
        now: Duration,
        table: &PeerTable,
        net: &Net,
        random: &mut Random,
    ) {
        let mut old = std::mem::take(&mut self.paths);
        let order: Vec<_> = old.iter().map(Path::key).collect();
        let paths = table.paths.iter().take(PathTrailer::MAX_PATHS);
        let paths = paths.filter_map(|path| Some((path, net.link(path.link)?)));
        // A new path must prove itself if flows have another to stay on.
        let has_other = paths.clone().any(|(path, link)| {
            order.contains(&(link.key, path.next_hop)) && net.is_resolved(path)
        });
        let first_state = if has_other { PathState::HoldDown } else { PathState::Up };
        for (path, link) in paths {
            let known = old.iter().position(|old| old.key() == (link.key, path.next_hop));
            self.paths.push(match known {
                Some(index) => {
                    let mut known = old.swap_remove(index);
                    known.mtu.set_link_mtu(now, link.mtu);
                    Path { table: path.clone(), ..known }
                }
                None => Path {
                    table: path.clone(),
                    link: link.key,
                    mtu: PathMtu::new(now, link.mtu, self.remote.is_ipv4(), random),
                    health: PathHealth::new(now, first_state),
                    is_used: true,
                },
            });
        }
        if !self.paths.iter().map(Path::key).eq(order) {
            self.restart_rounds();
        }
    }

    /// Returns whether BFD is single-hop (both addresses on one link, RFC 5881 section 1) or multihop. If our address
    /// is not on the link, the neighbour sees us behind a next hop, so both ends choose multihop.
    pub(super) fn hops(&self, net: &Net) -> Hops {
        let is_near = self.paths.iter().any(|path| {
            path.table.next_hop == self.remote
                && net.link(path.table.link).is_some_and(|link| link.joins(self.local, self.remote))
        });
        if is_near { Hops::Single } else { Hops::Multi }
    }

    /// Returns the smallest MTU of all paths; 0 without a path.
    pub(super) fn mtu(&self) -> u16 {
        self.paths.iter().map(|path| path.mtu.mtu()).min().unwrap_or(0)
    }

    /// Returns the smallest link MTU of all paths; 0 without a path.
    pub(super) fn link_mtu(&self) -> u16 {
        self.paths.iter().map(|path| path.mtu.link_mtu()).min().unwrap_or(0)
    }

    /// Sends a control packet so that the session survives the loss of a path. A peer that acknowledges probes gets a
    /// copy by every path. For any other the paths in use take turns, which keeps to the negotiated rate (RFC 5880
    /// section 6.8.7).
    pub(super) fn send_control(&mut self, now: Duration, control: &Control, net: &mut Net) {
        let Some(watch) = &self.watch else { return };
        let is_copied = self.is_probed_by_bfd();
        let mut paths: Vec<(usize, &Path)> = self.paths.iter().enumerate().collect();
        paths.retain(|(_, path)| net.is_resolved(&path.table) && (is_copied || path.is_used));
        if !is_copied && !paths.is_empty() {
            self.turn = (self.turn + 1) % paths.len();
            paths.swap(0, self.turn);
            paths.truncate(1);
        }
        let mut has_left = false;
        for (index, path) in paths {
            let mut payload = control.build();
            let trailer = net.trailer.filter(|_| self.is_host && net.audience.contains(&self.name));
            payload.extend(trailer.into_iter().flat_map(Trailer::build));
            payload.extend(self.path_trailer(index).iter().flat_map(PathTrailer::build));
            let copy = u16::try_from(index).ok().filter(|_| is_copied).unwrap_or(0);
            let packet = watch.packet((self.local, self.remote), &payload, copy);
            has_left |= packet.is_some_and(|packet| net.send_packet(&path.table, &packet));
        }
        if let Some(watch) = &mut self.watch {
            watch.record_send(now, has_left);
        }
    }

    /// Builds a ping of the given IP packet size, with zeros as data.
    pub(super) fn ping(&self, ping: Ping) -> Option<Vec<u8>> {
        echo::request((self.ping_source, self.remote), ping)
    }

    /// See [`PeerView::lag`].
    fn lag(&self, net: &Net) -> Duration {
        let lags = self.paths.iter().map(|path| {
            let neighbor = net.neighbors.get(&LinkAddress::of(&path.table));
            let to_return = neighbor.map_or_default(Neighbor::time_to_find);
            to_return.max(match (&self.watch, neighbor) {
                (Some(watch), _) => watch.lag(),
                (None, Some(one)) if path.table.next_hop == self.remote => one.time_to_miss(),
                (None, _) => path_mtu::ECHO_LAG,
            })
        });
        lags.max().unwrap_or_default()
    }

    pub(super) fn view(&self, net: &Net) -> PeerView {
        let states = self.paths.iter().map(|path| path.mtu.state());
        let state = if states.clone().any(|state| state == PathMtuState::Searching) {
            PathMtuState::Searching
        } else if states.clone().all(|state| state == PathMtuState::Confirmed)
            && !self.paths.is_empty()
        {
            PathMtuState::Confirmed
        } else {
            PathMtuState::Unknown
        };
        PeerView {
            name: self.name.clone(),
            bfd: self.watch.as_ref().map(Watch::view),
            path_mtu: PathMtuView { mtu: self.mtu(), link_mtu: self.link_mtu(), state },
            paths: self.paths.iter().map(Path::view).collect(),
            echo: self.paths.iter().map(|path| path.mtu.echo()).max().unwrap_or_default(),
            lag: self.lag(net),
        }
    }
}
