//! Applies new tables without disturbing the state that the old and new ones share.
//!
//! Links, peers and paths are matched by their identity, not by their index in the tables.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::compile::{PathTable, PeerTable, UnderlayTable};
use bridge_model::types::{MacAddr, Name, UnderlayId};
use wire::inner::FIRST_SOURCE_PORT;

use super::announce::{Address, Announcer};
use super::liveness::Watch;
use super::multipath::min_ping_interval;
use super::neighbor::Neighbor;
use super::net::{Link, LinkAddress, LinkKey, Owner};
use super::peer::Peer;
use super::{Action, Machine, Timer};

/// A removed session. It signals `AdminDown` to its last next hop for the peer's detection time
/// (RFC 5880 section 6.8.16).
#[derive(Clone, Debug)]
pub(super) struct Leaving {
    watch: Watch,
    addresses: (IpAddr, IpAddr),
    link: LinkKey,
    mac: MacAddr,
    until: Duration,
}

impl Machine {
    /// Applies new tables. `links_up` says for each link whether it has carrier. Neighbours and sessions that both
    /// tables have continue undisturbed, even if their IDs change.
    ///
    /// Any new work is left to [`Self::tick`]. Pass in the received frames before calling it.
    pub fn configure(&mut self, now: Duration, table: &UnderlayTable, links_up: &[bool]) {
        self.remove_old_peers(now, table);
        let link = |(index, link)| {
            let has_carrier = links_up.get(index).copied().unwrap_or(false);
            Some(Link::new(UnderlayId(u16::try_from(index).ok()?), link, has_carrier))
        };
        let links = table.links.iter().enumerate().map_while(link).collect();
        let old: BTreeMap<LinkKey, Link> = std::mem::replace(&mut self.net.links, links)
            .into_iter()
            .map(|link| (link.key, link))
            .collect();
        self.local.clone_from(&table.local);
        self.messages.configure(table);
        self.adopt_neighbors(now, table, &old);
        self.watch_next_hops(now, table);
        self.adopt_addresses(now, &old);
        self.adopt_groups(now, table, &old);
        self.adopt_peers(now, table);
        self.schedule_all();
    }

    /// Announces the addresses and groups of a link again, after its frames have moved to another LAG member. Members
    /// that the switch does not bundle, as during LACP fallback, are different ports to it.
    pub fn announce_again(&mut self, now: Duration, id: UnderlayId) {
        let Some(link) = self.net.link(id).filter(|link| link.has_carrier) else { return };
        if link.owner == Owner::Us {
            for ip in link.addresses.iter().map(ipnet::IpNet::addr) {
                let key = LinkAddress { link: id, ip };
                self.announcer.insert(key, Address::new(now, ip));
                self.schedule.set(Timer::Announce(key), Some(now));
            }
        }
        self.rejoin_groups(now, id);
    }

    /// Returns the current ID of a link, if it has carrier.
    fn number(&self, key: LinkKey) -> Option<UnderlayId> {
        let link = self.net.links.iter().find(|link| link.key == key)?;
        link.has_carrier.then_some(link.id)
    }

    /// Shuts down the BFD sessions that the new table lacks, and withdraws the reported state of removed peers.
    fn remove_old_peers(&mut self, now: Duration, table: &UnderlayTable) {
        let tables: BTreeMap<&Name, &PeerTable> =
            table.peers.iter().map(|peer| (&peer.name, peer)).collect();
        for peer in &mut self.peers {
            let stays = tables.get(&peer.name).filter(|table| peer.is(table));
            if stays.is_none() && peer.reported_mtu < peer.link_mtu() {
                let (name, mtu) = (peer.name.clone(), peer.link_mtu());
                self.net.actions.push_back(Action::PathMtu { name, mtu });
            }
            if stays.is_some_and(|table| table.bfd.is_some()) {
                continue;
            }
            let Some(mut watch) = peer.watch.take() else { continue };
            if !watch.peer_is_up() {
                self.net.actions.push_back(Action::PeerUp { name: peer.name.clone() });
            }
            let resolved = peer
                .paths
                .iter()
                .filter(|path| path.is_used)
                .find_map(|path| Some((path.link, self.net.address(&path.table)?)));
            let Some((link, mac)) = resolved else { continue };
            watch.give_up(now, &mut self.random);
            let until = now + watch.session().admin_down_time();
            let addresses = (peer.local, peer.remote);
            if watch.due().is_some() {
                let leaving = Leaving { watch, addresses, link, mac, until };
                self.leaving.insert(peer.remote, leaving);
            }
        }
    }

    /// Repeats `AdminDown` for a removed session, or drops the session when its time is over. Returns the next
    /// deadline.
    pub(super) fn leaving_tick(&mut self, now: Duration, remote: IpAddr) -> Option<Duration> {
        let leaving = self.leaving.get_mut(&remote)?;
        let (control, _) = leaving.watch.tick(now, &mut self.random);
        let packet = control
            .and_then(|control| leaving.watch.packet(leaving.addresses, &control.build(), 0));
        let (key, mac) = (leaving.link, leaving.mac);
        let due = leaving.watch.due().filter(|due| *due <= leaving.until);
        if let (Some(packet), Some(link)) = (packet, self.number(key)) {
            self.net.send_packet_to(link, mac, &packet);
        }
        if due.is_none() {
            self.leaving.remove(&remote);
        }
        due
    }

    fn adopt_neighbors(
        &mut self,
        now: Duration,
        table: &UnderlayTable,
        old_links: &BTreeMap<LinkKey, Link>,
    ) {
        let mut old = std::mem::take(&mut self.net.neighbors);
        let paths = table.peers.iter().flat_map(|peer| peer.paths.iter().map(move |p| (peer, p)));
        let routed = paths.filter(|(peer, path)| path.next_hop != peer.remote);
        self.net.routers = routed.map(|(_, path)| LinkAddress::of(path)).collect();
        for path in table.peers.iter().flat_map(|peer| &peer.paths) {
            let key = LinkAddress::of(path);
            let Some(link) = self.net.link(path.link) else { continue };
            if self.net.neighbors.contains_key(&key) {
                continue;
            }
            let has_carrier = link.has_carrier;
            let old_link = old_links.get(&link.key);
            let known =
                old_link.and_then(|old_link| old.remove(&LinkAddress { link: old_link.id, ..key }));
            let stays = old_link.is_some_and(|old| old.has_carrier == has_carrier);
            let neighbor = match known {
                Some(neighbor) if stays => neighbor,
                known => {
                    // Discard the known MAC, because a link that was down may now lead to another network.
                    if known.is_some_and(|known| known.mac().is_some()) {
                        let PathTable { link, next_hop } = *path;
                        self.net.actions.push_back(Action::Unresolved { link, next_hop });
                    }
                    if has_carrier { Neighbor::new(now) } else { Neighbor::unplugged(now) }
                }
            };
            if let Some(mac) = neighbor.mac() {
                let PathTable { link, next_hop } = *path;
                self.net.actions.push_back(Action::Resolved { link, next_hop, mac });
            }
            self.net.neighbors.insert(key, neighbor);
        }
    }

    /// Announces the addresses that are new on their link, or whose link has changed its MAC, owner or carrier.
    fn adopt_addresses(&mut self, now: Duration, old_links: &BTreeMap<LinkKey, Link>) {
        let mut old = std::mem::take(&mut self.announcer);
        let mut new = Announcer::default();
        for link in &self.net.links {
            let old_link = old_links.get(&link.key);
            let stays = old_link.is_some_and(|old| {
                old.mac == link.mac
                    && old.owner == link.owner
                    && old.has_carrier == link.has_carrier
            });
            for ip in link.addresses.iter().map(ipnet::IpNet::addr) {
                let known =
                    old_link.and_then(|old_link| old.take(LinkAddress { link: old_link.id, ip }));
                let address = match known {
                    Some(address) if stays => address,
                    _ if link.owner == Owner::Us && link.has_carrier => Address::new(now, ip),
                    _ => Address::default(),
                };
                new.insert(LinkAddress { link: link.id, ip }, address);
            }
        }
        self.announcer = new;
    }

    fn adopt_peers(&mut self, now: Duration, table: &UnderlayTable) {
        let mut old: BTreeMap<Name, Peer> = std::mem::take(&mut self.peers)
            .into_iter()
            .map(|peer| (peer.name.clone(), peer))
            .collect();
        let mut identities = self.identities(old.values());
        self.by_address.clear();
        self.min_ping_interval = min_ping_interval(table);
        let vteps = &table.vteps;
        for (index, table) in table.peers.iter().enumerate() {
            let was_multipath = old.get(&table.name).is_some_and(Peer::is_multipath);
            let known = old.remove(&table.name).filter(|peer| peer.is(table));
            let is_new = known.is_none();
            let mut peer = known.unwrap_or_else(|| Peer::new(table));
            peer.encapsulation = table.encapsulation;
            let vtep = vteps.iter().find(|vtep| vtep.is_ipv4() == table.remote.is_ipv4());
            peer.ping_source = vtep.copied().unwrap_or(table.local);
            peer.set_paths(now, table, &self.net, &mut self.random);
            let hops = peer.hops(&self.net);
            let is_idle = peer.is_host && self.idle.contains(&peer.name);
            peer.idle_since = is_idle.then(|| peer.idle_since.unwrap_or(now));
            let was_down = peer.watch.as_ref().is_some_and(|watch| !watch.peer_is_up());
            if peer.end_idle_session(now, &mut self.net, &mut self.random) && was_down {
                self.net.actions.push_back(Action::PeerUp { name: peer.name.clone() });
            }
            match (&mut peer.watch, table.bfd.filter(|_| !is_idle)) {
                (_, None) => {}
                (Some(watch), Some(timers)) => {
                    watch.set_timers(now, timers, &mut self.random);
                    if !peer.paths.is_empty() {
                        watch.hops = hops;
                    }
                }
                (None, Some(timers)) => {
                    let (discriminator, port) = identities.take(&mut self.random);
                    let random = &mut self.random;
                    let watch = Watch::new(now, timers, hops, (discriminator, port), random);
                    peer.watch = Some(watch);
                    self.leaving.remove(&peer.remote);
                }
            }
            peer.plan_probes(now, self.min_ping_interval, &mut self.random);
            peer.select_paths(now, &self.net);
            if was_multipath || peer.is_multipath() {
                self.net.actions.push_back(peer.selection());
            }
            if is_new {
                peer.reported_mtu = peer.mtu();
            }
            self.by_address.insert(peer.remote, index);
            self.peers.push(peer);
            self.report_mtu(index);
        }
    }

    fn identities<'p>(&'p self, peers: impl Iterator<Item = &'p Peer>) -> Identities {
        let leaving = self.leaving.values().map(|leaving| &leaving.watch);
        let watches = || peers.filter_map(|peer| peer.watch.as_ref()).chain(leaving);
        let taken =
            watches().map(|watch| (watch.session().discriminators().0, watch.source_port()));
        let (discriminators, ports) = taken.unzip();
        Identities { discriminators, ports }
    }

    fn schedule_all(&mut self) {
        self.schedule.clear();
        self.schedule.set(Timer::Reach, self.reach.due);
        self.schedule.set(Timer::Ping, self.pings.due());
        self.schedule_memberships();
        for (key, address) in self.announcer.iter() {
            self.schedule.set(Timer::Announce(*key), address.due());
        }
        for (key, neighbor) in &self.net.neighbors {
            self.schedule.set(Timer::Neighbor(*key), neighbor.due());
            self.schedule.set(Timer::NextHop(*key), neighbor.watch.map(|watch| watch.due()));
        }
        for (index, peer) in self.peers.iter().enumerate() {
            let due = peer.watch.as_ref().and_then(Watch::due);
            self.schedule.set(Timer::Watch(index), due);
            self.schedule.set(Timer::Probe(index), peer.probe_due());
            for (number, path) in peer.paths.iter().enumerate() {
                self.schedule.set(Timer::Path(index, number), Some(path.mtu.due()));
            }
        }
        for (remote, leaving) in &self.leaving {
            self.schedule.set(Timer::Leaving(*remote), leaving.watch.due());
        }
    }
}

/// The session identifiers in use: discriminators (RFC 5880 section 6.3) and UDP source ports (RFC 5881 section 4).
struct Identities {
    discriminators: BTreeSet<u32>,
    ports: BTreeSet<u16>,
}

impl Identities {
    /// The number of available source ports.
    const PORTS: u16 = u16::MAX - FIRST_SOURCE_PORT + 1;

    fn take(&mut self, random: &mut super::random::Random) -> (u32, u16) {
        let discriminator = loop {
            let number = random.number();
            if self.discriminators.insert(number) {
                break number;
            }
        };
        // With more sessions than ports, two have to share one.
        let first = u16::try_from(random.next() % u64::from(Self::PORTS)).unwrap_or(0);
        let mut port = FIRST_SOURCE_PORT + first;
        for step in 0..Self::PORTS {
            port = FIRST_SOURCE_PORT + (first + step) % Self::PORTS;
            if self.ports.insert(port) {
                break;
            }
        }
        (discriminator, port)
    }
}
