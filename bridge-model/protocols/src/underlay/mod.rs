//! The protocols that a host speaks on its underlay, without I/O: ARP, neighbour discovery, IGMP,
//! MLD, ping, BFD, host messages, path liveness, and the search for the path MTU.
//!
//! [`Machine`] runs them all for one host. It takes frames and the time, and returns [`Action`]s:
//!
//! ```text
//!   configure(now, table)  frame(now, link, bytes)  tick(now)
//!             \                   |                  /        ^
//!              v                  v                 v         | due()
//!            neighbours      BFD sessions      probes of paths
//!                                 |
//!                              poll() -> Send, Resolved, PeerDown, ...
//! ```
//!
//! **Architecture invariant:** no clock and no random numbers of its own. The caller supplies the time, and all
//! randomness comes from the seed: the same calls give the same actions.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::PathTable;
use bridge_model::topology::IpFamily;
use bridge_model::types::{MacAddr, Name, UnderlayId};
use wire::bfd::{Control, Diagnostic, Trailer};

mod announce;
mod bfd;
mod configure;
mod discovery;
mod echo;
mod idle;
mod liveness;
mod membership;
mod messages;
mod multipath;
mod neighbor;
mod net;
mod next_hop_watch;
mod path_health;
mod path_mtu;
mod peer;
mod ping;
mod quote;
mod random;
mod reach;
mod receive;
mod schedule;
mod view;

pub use echo::ping_header_len;
pub use messages::Spread;
pub use ping::{PingOutcome, PingRefusal, PingRequest, PingRound};
pub use view::{
    BfdView, Hops, NeighborState, NeighborView, PathMtuState, PathMtuView, PathState, PathView,
    PeerView,
};

use announce::Announcer;
use configure::Leaving;
use echo::Responders;
use liveness::Verdict;
use membership::Membership;
use messages::Messages;
use net::{LinkAddress, Net};
use peer::Peer;
use ping::Pings;
use random::Random;
use reach::Reach;
use schedule::Schedule;

/// Minimum interval between two expiries of one timer, so that a caller that sleeps until [`Machine::due`] never spins,
/// whatever is configured or received.
const STEP: Duration = Duration::from_micros(100);

/// An action that the caller must perform. Actions are performed in the order returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send an untagged frame on a link. The caller pushes the link's VLAN tag, if it has one.
    Send {
        /// The link to send on.
        link: UnderlayId,
        /// The frame, starting at the destination MAC; at least 60 bytes.
        frame: Vec<u8>,
    },
    /// The MAC of a next hop is resolved, or has changed. Repeated for all next hops after each [`Machine::configure`].
    Resolved {
        /// The next hop's link.
        link: UnderlayId,
        /// The next hop's IP address.
        next_hop: IpAddr,
        /// The next hop's MAC.
        mac: MacAddr,
    },
    /// The MAC of a next hop is not known any more.
    Unresolved {
        /// The next hop's link.
        link: UnderlayId,
        /// The next hop's IP address.
        next_hop: IpAddr,
    },
    /// Frames may be sent to a peer: its BFD session came up, or it is no longer monitored.
    PeerUp {
        /// The name of the host or tunnel.
        name: Name,
    },
    /// A peer is out of reach: its session went down or could not be established.
    PeerDown {
        /// The name of the host or tunnel.
        name: Name,
        /// The BFD diagnostic code.
        diagnostic: Diagnostic,
    },
    /// The trailer that a peer host appends to its BFD packets has changed. [`Action::PeerDown`] resets it to `None`.
    Trailer {
        /// The name of the peer host.
        name: Name,
        /// The new trailer.
        trailer: Option<Trailer>,
    },
    /// The paths that carry a peer's flows have changed. Repeated for all peers with several paths after each
    /// [`Machine::configure`].
    Paths {
        /// The name of the host or tunnel.
        name: Name,
        /// The paths to use; not empty if the peer has a path.
        used: Vec<PathTable>,
        /// The other paths.
        avoided: Vec<PathTable>,
    },
    /// The path MTU to a peer has changed.
    PathMtu {
        /// The name of the host or tunnel.
        name: Name,
        /// The largest IP packet that reaches the peer by all its paths, in bytes.
        mtu: u16,
    },
    /// A host message has arrived. Neither its source nor its payload is authenticated.
    Message {
        /// The source address.
        from: IpAddr,
        /// The payload that the sender passed to [`Machine::send_message`].
        payload: Vec<u8>,
    },
    /// A round of [`Machine::ping`] has ended.
    Pinged {
        /// The ID of the round.
        id: u64,
        /// The outcome on each of its paths, in their order.
        outcomes: Vec<PingOutcome>,
    },
    /// Another host uses one of our addresses. Reported at most every ten seconds per address.
    Conflict {
        /// The link on which the conflict was seen.
        link: UnderlayId,
        /// The duplicate address.
        address: IpAddr,
        /// The MAC of the other host.
        mac: MacAddr,
    },
}

/// All underlay protocols of one host.
#[derive(Clone, Debug)]
pub struct Machine {
    random: Random,
    net: Net,
    announcer: Announcer,
    /// The multicast memberships of the links with carrier.
    memberships: BTreeMap<(UnderlayId, IpFamily), Membership>,
    /// Pings from peers have their own rate limit, so that other senders cannot disturb their path MTU discovery.
    responders: Responders,
    /// Every address of this host.
    local: Vec<IpAddr>,
    /// The peers, in the order of the table.
    peers: Vec<Peer>,
    /// Indices into `peers`, by remote address.
    by_address: BTreeMap<IpAddr, usize>,
    /// Removed sessions that still signal `AdminDown`, by remote address.
    leaving: BTreeMap<IpAddr, Leaving>,
    /// The hosts with which no frames are exchanged; see [`Self::set_idle`].
    idle: BTreeSet<Name>,
    /// The shortest interval between two rounds of pings on the paths of a peer.
    min_ping_interval: Duration,
    messages: Messages,
    pings: Pings,
    reach: Reach,
    schedule: Schedule<Timer>,
}

/// Identifies a timer. Indices refer to the current configuration; each new configuration reschedules all timers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    /// The next IGMP or MLD report. This variant sorts first, so that groups are joined before an announcement causes
    /// solicitations to them.
    Membership(UnderlayId, IpFamily),
    /// The next announcement of an address.
    Announce(LinkAddress),
    /// The next solicitation of a neighbour.
    Neighbor(LinkAddress),
    /// The next check of a watched next hop.
    NextHop(LinkAddress),
    /// The BFD session of a peer.
    Watch(usize),
    /// The next pings on the paths of a peer, or the end of a path's hold-down.
    Probe(usize),
    /// The path MTU probes of one path of a peer.
    Path(usize, usize),
    /// A removed session that still signals `AdminDown`.
    Leaving(IpAddr),
    /// The test whether any next hop replies.
    Reach,
    /// The earliest deadline of an operator's pings.
    Ping,
}

impl Machine {
    /// Creates an unconfigured machine. The seed should differ from start to start: it determines the discriminators,
    /// which make a restart visible to BFD peers.
    pub fn new(seed: u64) -> Self {
        Self {
            random: Random::new(seed),
            net: Net::default(),
            announcer: Announcer::default(),
            memberships: BTreeMap::new(),
            responders: Responders::default(),
            local: Vec::new(),
            peers: Vec::new(),
            by_address: BTreeMap::new(),
            leaving: BTreeMap::new(),
            idle: BTreeSet::new(),
            min_ping_interval: Duration::ZERO,
            messages: Messages::default(),
            pings: Pings::default(),
            reach: Reach::default(),
            schedule: Schedule::default(),
        }
    }

    /// Sets the trailer of the BFD packets to the hosts in `audience`. Other peers get none.
    pub fn set_trailer(&mut self, trailer: Option<Trailer>, audience: Arc<BTreeSet<Name>>) {
        (self.net.trailer, self.net.audience) = (trailer, audience);
    }

    /// Runs all expired timers. [`Self::due`] is later than `now` afterwards.
    pub fn tick(&mut self, now: Duration) {
        while let Some(timer) = self.schedule.pop(now) {
            let next = match timer {
                Timer::Membership(link, family) => self.membership_tick(now, link, family),
                Timer::Announce(key) => self.announce(now, key),
                Timer::Neighbor(key) => self.change_next_hop(now, key, |machine| {
                    machine.net.neighbor_tick(now, key, &mut machine.random)
                }),
                Timer::NextHop(key) => {
                    self.change_next_hop(now, key, |machine| machine.check_next_hop(now, key))
                }
                Timer::Watch(peer) => self.watch_tick(now, peer),
                Timer::Probe(peer) => self.probe_tick(now, peer),
                Timer::Path(peer, path) => self.path_tick(now, peer, path),
                Timer::Leaving(remote) => self.leaving_tick(now, remote),
                Timer::Reach => self.reach_tick(now),
                Timer::Ping => self.pings.tick(now, &mut self.net),
            };
            self.schedule.set(timer, next.map(|next| next.max(now + STEP)));
        }
    }

    /// Returns when [`Self::tick`] is next due.
    pub fn due(&self) -> Option<Duration> {
        self.schedule.due()
    }

    /// Returns the next action. Call it until it returns `None` after every other call.
    pub fn poll(&mut self) -> Option<Action> {
        self.net.actions.pop_front()
    }

    /// Notifies BFD peers that the daemon is stopping (RFC 5880 section 6.8.16), so that they need not wait for the
    /// detection time, and leaves the flood groups. Afterwards only [`Self::poll`] may be called.
    pub fn shutdown(&mut self, now: Duration) {
        for peer in &mut self.peers {
            let Some(watch) = &mut peer.watch else { continue };
            let control = watch.admin_down(now, &mut self.random);
            peer.send_control(now, &control, &mut self.net);
        }
        self.leave_groups(now);
    }

    /// All next hops, by link and address.
    pub fn neighbors(&self) -> impl Iterator<Item = NeighborView> {
        self.net.neighbors.iter().map(|(key, neighbor)| neighbor.view(key.link, key.ip))
    }

    /// All peers, in the order of the table.
    pub fn peers(&self) -> impl Iterator<Item = PeerView> {
        self.peers.iter().map(|peer| peer.view(&self.net))
    }

    fn announce(&mut self, now: Duration, key: LinkAddress) -> Option<Duration> {
        let announcement = discovery::announcement(self.net.link(key.link)?, key.ip);
        self.net.send(key.link, announcement);
        self.announcer.tick(now, key)
    }

    /// Runs `change`. If the next hop has been resolved or lost, or has fallen silent or recovered, its peers select
    /// their paths again.
    fn change_next_hop<T>(
        &mut self,
        now: Duration,
        next_hop: LinkAddress,
        change: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let table = PathTable { link: next_hop.link, next_hop: next_hop.ip };
        let status = |net: &Net| (net.is_resolved(&table), net.is_silent(&table));
        let before = status(&self.net);
        let result = change(self);
        if status(&self.net) != before {
            for index in 0..self.peers.len() {
                if self.peers[index].paths.iter().any(|path| path.table == table) {
                    self.update_paths(now, index);
                }
            }
        }
        result
    }

    fn watch_tick(&mut self, now: Duration, index: usize) -> Option<Duration> {
        let peer = self.peers.get_mut(index)?;
        let (send, verdict) = peer.watch.as_mut()?.tick(now, &mut self.random);
        // Only periodic packets begin a round, so that rounds are an interval apart.
        if send.is_some() && peer.is_probed_by_bfd() {
            peer.begin_round(&self.net);
        }
        self.apply_bfd_result(now, index, send.as_ref(), verdict);
        self.peers.get(index)?.watch.as_ref()?.due()
    }

    /// Sends a BFD session's control packet and reports its verdict after an event.
    fn apply_bfd_result(
        &mut self,
        now: Duration,
        index: usize,
        send: Option<&Control>,
        verdict: Option<Verdict>,
    ) {
        let Some(peer) = self.peers.get_mut(index) else { return };
        if peer.end_idle_session(now, &mut self.net, &mut self.random) {
            return;
        }
        if let Some(control) = send {
            peer.send_control(now, control, &mut self.net);
        }
        let name = peer.name.clone();
        match verdict {
            None => {}
            Some(Verdict::Up) => self.net.actions.push_back(Action::PeerUp { name }),
            Some(Verdict::Down(diagnostic)) => {
                self.net.actions.push_back(Action::PeerDown { name, diagnostic });
                if let Some(watch) = &mut peer.watch {
                    watch.trailer = None;
                }
                // The path may be at fault, so its next hops are probed.
                for path in &peer.paths {
                    let key = LinkAddress::of(&path.table);
                    let Some(neighbor) = self.net.neighbors.get_mut(&key) else { continue };
                    neighbor.suspect(now);
                    self.schedule.set(Timer::Neighbor(key), neighbor.due());
                }
            }
        }
    }

    fn path_tick(&mut self, now: Duration, index: usize, number: usize) -> Option<Duration> {
        let peer = self.peers.get_mut(index)?;
        let path = peer.paths.get_mut(number)?;
        if peer.idle_since.is_some() && path.mtu.state() == PathMtuState::Confirmed {
            return None;
        }
        if self.net.is_resolved(&path.table) {
            let pings = path.mtu.tick(now, &mut self.random);
            let table = path.table.clone();
            for packet in pings.into_iter().filter_map(|ping| peer.ping(ping)) {
                self.net.send_packet(&table, &packet);
            }
        } else {
            path.mtu.wait(now);
        }
        self.report_mtu(index);
        self.peers.get(index)?.paths.get(number).map(|path| path.mtu.due())
    }

    /// Reports a peer's path MTU to the caller if it has changed.
    fn report_mtu(&mut self, index: usize) {
        let Some(peer) = self.peers.get_mut(index) else { return };
        let mtu = peer.mtu();
        // An MTU of 0 means that the peer has no path.
        if mtu != peer.reported_mtu && mtu != 0 {
            peer.reported_mtu = mtu;
            self.net.actions.push_back(Action::PathMtu { name: peer.name.clone(), mtu });
        }
    }
}
