//! Sends and receives [host messages](wire::host_message), regardless of the BFD state, and also to addresses that are
//! not peers.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::compile::{Encapsulation, PathTable, UnderlayTable};
use bridge_model::topology::Route;
use bridge_model::types::MacAddr;
use wire::host_message::{self, Carrier, DEFAULT_PORT};
use wire::ip::{Datagram, Packet, is_host_address};

use super::discovery::Recipient;
use super::net::{LinkAddress, LinkKey};
use super::{Action, Machine};

/// Maximum number of next hops that are resolved for messages only.
const MAX_NEXT_HOPS: usize = 64;
/// Minimum time between two requests for an unresolved next hop.
const RETRY: Duration = Duration::from_millis(250);
/// Time after which a resolved next hop is requested again, or evicted.
const REFRESH: Duration = Duration::from_secs(5);

/// The paths by which a host message is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spread {
    /// One path that is in use, for a message that must not arrive twice.
    OnePath,
    /// Every path, so that a failure loses nothing even before it is detected. The receiver must discard the copies.
    AllPaths,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Messages {
    vteps: Vec<IpAddr>,
    routes: Vec<Route>,
    next_hops: BTreeMap<(LinkKey, IpAddr), NextHop>,
}

/// A next hop that no tunnel uses. It has no timer: only a message triggers a request.
#[derive(Clone, Debug, Default)]
struct NextHop {
    mac: Option<MacAddr>,
    next_request: Duration,
    /// The newest packet that waits for the MAC.
    queued: Option<Vec<u8>>,
}

impl Messages {
    pub(super) fn configure(&mut self, table: &UnderlayTable) {
        self.vteps.clone_from(&table.vteps);
        self.routes.clone_from(&table.routes);
    }

    /// Returns this host's VTEP address of the same IP version as `to`.
    pub(super) fn vtep_for(&self, to: IpAddr) -> Option<IpAddr> {
        self.vteps.iter().find(|vtep| vtep.is_ipv4() == to.is_ipv4()).copied()
    }
}

impl Machine {
    /// Sends a message from this host's VTEP address. Like any datagram it may be lost without notice.
    pub fn send_message(&mut self, now: Duration, to: IpAddr, payload: &[u8], spread: Spread) {
        if !is_host_address(to) || self.local.contains(&to) {
            return;
        }
        let peer = self.by_address.get(&to).and_then(|&index| self.peers.get(index));
        let carrier = match peer.map(|peer| peer.encapsulation) {
            Some(Encapsulation::Gre) => Carrier::Gre,
            Some(Encapsulation::Vxlan { port, .. }) => Carrier::Vxlan(port),
            None => Carrier::Vxlan(DEFAULT_PORT),
        };
        let mut paths: Vec<PathTable> = match peer {
            Some(peer) => {
                let paths =
                    peer.paths.iter().filter(|path| path.is_used || spread == Spread::AllPaths);
                paths.map(|path| path.table.clone()).collect()
            }
            None => self.route_or_routers(to),
        };
        paths.sort_by_key(|path| (!self.net.is_resolved(path), self.net.is_silent(path)));
        paths.truncate(if spread == Spread::OnePath { 1 } else { Route::MAX_NEXT_HOPS });
        let vtep = self.messages.vtep_for(to);
        for path in &paths {
            let from = vtep.or_else(|| self.net.link(path.link)?.source_for(to));
            let packet = from.and_then(|from| host_message::build((from, to), carrier, payload));
            let Some(packet) = packet else { continue };
            if self.net.neighbors.contains_key(&LinkAddress::of(path)) {
                self.net.send_packet(path, &packet);
            } else {
                self.resolve_and_send(now, path, packet);
            }
        }
    }

    /// Returns the paths to an address that is not a peer. A controller supplies routes only for peers, so their
    /// routers are the last resort.
    fn route_or_routers(&self, to: IpAddr) -> Vec<PathTable> {
        let paths = self.route(to, &[]);
        let routers =
            self.net.routers.iter().map(|to| PathTable { link: to.link, next_hop: to.ip });
        if paths.is_empty() { routers.collect() } else { paths }
    }

    /// Returns the paths to an address, chosen as the compiler does for a peer: a link's prefix, or else the longest
    /// route with a usable next hop. A static route wins over one of the same length in `learned`.
    pub(super) fn route(&self, to: IpAddr, learned: &[(u8, Vec<PathTable>)]) -> Vec<PathTable> {
        if let Some(path) = self.connected(to) {
            return vec![path];
        }
        let configured = self.messages.routes.iter().filter(|route| route.to.contains(&to));
        let configured = configured.map(|route| {
            let paths: Vec<_> = route.via.iter().filter_map(|via| self.connected(*via)).collect();
            (route.to.prefix_len(), paths)
        });
        let has_carrier =
            |path: &&PathTable| self.net.link(path.link).is_some_and(|link| link.has_carrier);
        let learned = learned
            .iter()
            .map(|(len, paths)| (*len, paths.iter().filter(has_carrier).cloned().collect()));
        let usable = configured.chain(learned).filter(|(_, paths)| !paths.is_empty());
        usable.min_by_key(|(len, _)| Reverse(*len)).map_or_default(|(_, paths)| paths)
    }

    /// The path to an address in the prefix of a link with carrier.
    fn connected(&self, next_hop: IpAddr) -> Option<PathTable> {
        let links = self.net.links.iter().filter(|link| link.has_carrier);
        let prefixes = links.flat_map(|link| link.addresses.iter().map(|prefix| (link.id, prefix)));
        let covering = prefixes.filter(|(_, prefix)| prefix.contains(&next_hop));
        let (link, _) = covering.max_by_key(|(_, prefix)| prefix.prefix_len())?;
        Some(PathTable { link, next_hop })
    }

    fn resolve_and_send(&mut self, now: Duration, path: &PathTable, packet: Vec<u8>) {
        let Some(key) = self.net.link(path.link).map(|link| (link.key, path.next_hop)) else {
            return;
        };
        let next_hops = &mut self.messages.next_hops;
        if !next_hops.contains_key(&key) {
            next_hops.retain(|_, next_hop| now < next_hop.next_request);
            if next_hops.len() >= MAX_NEXT_HOPS {
                return;
            }
        }
        let next_hop = next_hops.entry(key).or_default();
        if now >= next_hop.next_request {
            next_hop.next_request = now + RETRY;
            self.net.solicit(path.link, path.next_hop, Recipient::Multicast);
        }
        match next_hop.mac {
            Some(mac) => self.net.send_packet_to(path.link, mac, &packet),
            None => next_hop.queued = Some(packet),
        }
    }

    /// Records the MAC that ARP or ND has resolved for `ip`, and sends the queued message.
    pub(super) fn message_hop_resolved(
        &mut self,
        now: Duration,
        LinkAddress { link, ip }: LinkAddress,
        mac: MacAddr,
    ) {
        let key = self.net.link(link).map(|link| (link.key, ip));
        let Some(next_hop) = key.and_then(|key| self.messages.next_hops.get_mut(&key)) else {
            return;
        };
        if let Some(packet) = next_hop.queued.take().filter(|_| now < next_hop.next_request) {
            self.net.send_packet_to(link, mac, &packet);
        }
        next_hop.mac = Some(mac);
        next_hop.next_request = now + REFRESH;
    }

    /// Delivers `packet` if it is an intact message.
    pub(super) fn receive_message(&mut self, packet: &Packet<'_>) {
        if let Some((carrier, payload)) = host_message::parse(packet)
            && (carrier == Carrier::Gre || Datagram::checksum_is_correct(packet))
        {
            let message = Action::Message { from: packet.source, payload: payload.to_vec() };
            self.net.actions.push_back(message);
        }
    }
}
