//! The far end of a tunnel: its paths, BFD session and path MTU.

use std::net::IpAddr;
use std::time::Duration;

use bridge_model::compile::{Encapsulation, PathTable, PeerTable};
use bridge_model::types::Name;
use wire::bfd::Control;
use wire::icmp;
use wire::ip::{IPV4_HEADER_LEN, IPV6_HEADER_LEN};

use super::liveness::Watch;
use super::net::{LinkKey, Net};
use super::path_mtu::{PathMtu, Ping};
use super::random::Random;
use super::view::{Hops, PathMtuState, PathMtuView, PeerView};

/// The length of an ICMP echo header in bytes.
const ECHO_HEADER_LEN: usize = 8;

/// One path to a peer.
#[derive(Clone, Debug)]
pub(super) struct Path {
    pub(super) table: PathTable,
    pub(super) link: LinkKey,
    pub(super) mtu: PathMtu,
}

/// A host or external VTEP at the far end of a tunnel.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub(super) name: Name,
    pub(super) is_host: bool,
    pub(super) local: IpAddr,
    pub(super) remote: IpAddr,
    pub(super) encapsulation: Encapsulation,
    pub(super) paths: Vec<Path>,
    pub(super) watch: Option<Watch>,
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
            encapsulation: table.encapsulation,
            paths: Vec::new(),
            watch: None,
            idle_since: None,
            reported_mtu: 0,
        }
    }

    /// Whether `table` describes the same peer with the same two addresses.
    pub(super) fn is(&self, table: &PeerTable) -> bool {
        (&self.name, self.is_host, self.local, self.remote)
            == (&table.name, table.is_host, table.local, table.remote)
    }

    /// Sets the paths from a table, keeping the MTU state of those that the peer already had.
    pub(super) fn set_paths(
        &mut self,
        now: Duration,
        table: &PeerTable,
        net: &Net,
        random: &mut Random,
    ) {
        let mut old = std::mem::take(&mut self.paths);
        for path in &table.paths {
            let Some(link) = net.link(path.link) else { continue };
            let known = old
                .iter()
                .position(|old| old.link == link.key && old.table.next_hop == path.next_hop);
            let mtu = match known {
                Some(index) => {
                    let mut mtu = old.swap_remove(index).mtu;
                    mtu.set_link_mtu(now, link.mtu);
                    mtu
                }
                None => PathMtu::new(now, link.mtu, self.remote.is_ipv4(), random),
            };
            self.paths.push(Path { table: path.clone(), link: link.key, mtu });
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

    /// Sends a control packet by the first path whose next hop is known.
    pub(super) fn send_control(&mut self, now: Duration, control: &Control, net: &mut Net) {
        let Some(watch) = &mut self.watch else { return };
        let path = self.paths.iter().find(|path| net.is_resolved(&path.table));
        let has_left = path.is_some_and(|path| {
            watch
                .packet((self.local, self.remote), control, net.trailer.filter(|_| self.is_host))
                .is_some_and(|packet| net.send_packet(&path.table, &packet))
        });
        watch.record_send(now, has_left);
    }

    /// Builds a ping of the given IP packet size, with zeros as data.
    pub(super) fn ping(&self, ping: Ping) -> Option<Vec<u8>> {
        let ip = if self.remote.is_ipv4() { IPV4_HEADER_LEN } else { IPV6_HEADER_LEN };
        let data = vec![0; usize::from(ping.size).checked_sub(ip + ECHO_HEADER_LEN)?];
        icmp::echo((self.local, self.remote), false, ping.id, &data)
    }

    pub(super) fn view(&self) -> PeerView {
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
        }
    }
}
