//! Pings for operators: one echo request from the VTEP on each path to an address, and the fate of each.
//!
//! The packets are those of the path probes, but their results change no path's state or MTU. Pinging a peer makes its
//! narrow paths probe for a larger MTU, so that an operator need not wait ten minutes after a repair.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::compile::PathTable;
use bridge_model::types::{MacAddr, UnderlayId};
use wire::ip::Packet;

use super::discovery::Recipient;
use super::echo;
use super::net::{LinkAddress, LinkKey, Net};
use super::path_mtu::Ping;
use super::quote::Quote;
use super::{Action, Machine, Timer};

/// Minimum average gap between echo requests: 100 per second. With the path probes, their replies stay below the 1,000
/// ICMP packets that a worker passes on.
const GAP: Duration = Duration::from_millis(10);
/// The burst allowance of the rate limit, as a time.
const BURST: Duration = Duration::from_millis(500);

/// A request for one round of pings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PingRequest {
    /// The destination: a unicast address of another host.
    pub to: IpAddr,
    /// The size of the IP packet in bytes. A size below that of the headers gives a packet without data.
    pub size: u16,
    /// How long to wait for the next hop's MAC and the reply together.
    pub timeout: Duration,
}

/// A round of pings that has begun. [`Action::Pinged`] ends it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PingRound {
    pub id: u64,
    /// The source address of the pings.
    pub source: IpAddr,
    /// Each path, and whether flows take it. Empty if there is no route.
    pub paths: Vec<(PathTable, bool)>,
}

/// The reason why a round of pings did not begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PingRefusal {
    /// This host has no VTEP address of the destination's IP version.
    NoVtep,
    /// The rate limit is exceeded.
    TooFast,
}

/// The fate of a ping on one path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PingOutcome {
    /// The reply came after this time.
    Reply(Duration),
    /// Not sent: the packet is larger than this MTU of the link.
    ExceedsLinkMtu(u16),
    /// Not sent: the next hop does not answer ARP or ND.
    Unresolved,
    /// A router reported that the packet exceeds `mtu`, which is 0 if it named none.
    TooBig { from: IpAddr, mtu: u32 },
    /// A router reported "destination unreachable" with this ICMP or ICMPv6 code.
    Unreachable { from: IpAddr, code: u8 },
    /// A router reported that the hop limit ran out.
    TimeExceeded { from: IpAddr },
    /// Nothing came back in time.
    Silence,
}

/// The rounds under way.
#[derive(Clone, Debug, Default)]
pub(super) struct Pings {
    rounds: BTreeMap<u64, Round>,
    last_id: u64,
    /// The virtual clock of the rate limit (GCRA).
    clock: Duration,
}

#[derive(Clone, Debug)]
struct Round {
    /// The source and the destination.
    addresses: (IpAddr, IpAddr),
    deadline: Duration,
    probes: Vec<Probe>,
}

#[derive(Clone, Debug)]
struct Probe {
    ping: Ping,
    /// The link, by a key that survives new tables, and the next hop.
    hop: (LinkKey, IpAddr),
    state: State,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Resolving,
    Sent { at: Duration },
    Done(PingOutcome),
}

impl Probe {
    fn send(
        &mut self,
        now: Duration,
        addresses: (IpAddr, IpAddr),
        (link, mac): (UnderlayId, MacAddr),
        net: &mut Net,
    ) {
        if let Some(packet) = echo::request(addresses, self.ping) {
            net.send_packet_to(link, mac, &packet);
        }
        self.state = State::Sent { at: now };
    }

    /// Returns the outcome, assuming that nothing more arrives.
    const fn outcome(&self) -> PingOutcome {
        match self.state {
            State::Resolving => PingOutcome::Unresolved,
            State::Sent { .. } => PingOutcome::Silence,
            State::Done(outcome) => outcome,
        }
    }
}

impl Pings {
    pub(super) fn due(&self) -> Option<Duration> {
        self.rounds.values().map(|round| round.deadline).min()
    }

    fn admit(&mut self, now: Duration, paths: usize) -> Result<(), PingRefusal> {
        let clock = self.clock.max(now) + GAP * u32::try_from(paths.max(1)).unwrap_or(u32::MAX);
        if clock > now + BURST {
            return Err(PingRefusal::TooFast);
        }
        self.clock = clock;
        Ok(())
    }

    /// Reports and removes the rounds that are complete, or whose deadline is no later than `expired`.
    fn finish(&mut self, expired: Option<Duration>, net: &mut Net) {
        self.rounds.retain(|&id, round| {
            let is_over = Some(round.deadline) <= expired
                || round.probes.iter().all(|probe| matches!(probe.state, State::Done(_)));
            if is_over {
                let outcomes = round.probes.iter().map(Probe::outcome).collect();
                net.actions.push_back(Action::Pinged { id, outcomes });
            }
            !is_over
        });
    }

    /// Ends the rounds whose time is over, and returns the next deadline.
    pub(super) fn tick(&mut self, now: Duration, net: &mut Net) -> Option<Duration> {
        self.finish(Some(now), net);
        self.due()
    }

    /// Sends the pings that wait for the MAC of this next hop.
    pub(super) fn hop_resolved(
        &mut self,
        now: Duration,
        LinkAddress { link, ip }: LinkAddress,
        mac: MacAddr,
        net: &mut Net,
    ) {
        let hop = net.link(link).map(|link| (link.key, ip));
        for round in self.rounds.values_mut() {
            for probe in &mut round.probes {
                if matches!(probe.state, State::Resolving) && Some(probe.hop) == hop {
                    probe.send(now, round.addresses, (link, mac), net);
                }
            }
        }
    }

    /// Handles an echo reply with the identifier `id`.
    pub(super) fn reply(&mut self, now: Duration, packet: &Packet<'_>, id: u32, net: &mut Net) {
        let addresses = (packet.destination, packet.source);
        self.settle(addresses, id, |sent| PingOutcome::Reply(now.saturating_sub(sent)), net);
    }

    /// Handles an ICMP error. It counts only if it quotes a ping with its unguessable identifier.
    pub(super) fn error(&mut self, packet: &Packet<'_>, outcome: PingOutcome, net: &mut Net) {
        if let Some(quote) = packet.payload.get(8..).and_then(Quote::parse)
            && let Some(id) = quote.ping_id()
        {
            self.settle((quote.source, quote.destination), id, |_| outcome, net);
        }
    }

    /// Gives a ping its outcome, which is a function of the time at which it was sent.
    fn settle(
        &mut self,
        addresses: (IpAddr, IpAddr),
        id: u32,
        outcome: impl FnOnce(Duration) -> PingOutcome,
        net: &mut Net,
    ) {
        let rounds = self.rounds.values_mut().filter(|round| round.addresses == addresses);
        let probe = rounds.flat_map(|round| &mut round.probes).find(|probe| probe.ping.id == id);
        if let Some(probe) = probe
            && let State::Sent { at } = probe.state
        {
            probe.state = State::Done(outcome(at));
            self.finish(None, net);
        }
    }
}

impl Machine {
    /// Sends a ping that may not be fragmented on every path to an address, also on those that flows avoid. `learned`
    /// has the controller's routes that contain the address, each with its prefix length.
    pub fn ping(
        &mut self,
        now: Duration,
        PingRequest { to, size, timeout }: PingRequest,
        learned: &[(u8, Vec<PathTable>)],
    ) -> Result<PingRound, PingRefusal> {
        let peer = self.by_address.get(&to).and_then(|&index| self.peers.get(index));
        let source = peer.map(|peer| peer.ping_source).or_else(|| self.messages.vtep_for(to));
        let source = source.ok_or(PingRefusal::NoVtep)?;
        let paths: Vec<(PathTable, bool)> = match peer {
            Some(peer) => peer.paths.iter().map(|one| (one.table.clone(), one.is_used)).collect(),
            None => self.route(to, learned).into_iter().map(|path| (path, false)).collect(),
        };
        self.pings.admit(now, paths.len())?;
        self.retry_narrow_paths(now, to);
        let probes = paths.iter().filter_map(|(path, _)| self.probe(now, (source, to), size, path));
        let round =
            Round { addresses: (source, to), deadline: now + timeout, probes: probes.collect() };
        self.pings.last_id += 1;
        let id = self.pings.last_id;
        self.pings.rounds.insert(id, round);
        self.pings.finish(None, &mut self.net);
        self.schedule.set(Timer::Ping, self.pings.due());
        Ok(PingRound { id, source, paths })
    }

    fn retry_narrow_paths(&mut self, now: Duration, to: IpAddr) {
        let Some(&index) = self.by_address.get(&to) else { return };
        let Some(peer) = self.peers.get_mut(index) else { return };
        for (number, path) in peer.paths.iter_mut().enumerate() {
            path.mtu.retry(now);
            self.schedule.set(Timer::Path(index, number), Some(path.mtu.due()));
        }
    }

    /// Sends a ping on one path, or solicits its next hop first. Nothing is cached for a next hop that no tunnel uses,
    /// so every round tests its ARP or ND.
    fn probe(
        &mut self,
        now: Duration,
        addresses: (IpAddr, IpAddr),
        size: u16,
        path: &PathTable,
    ) -> Option<Probe> {
        let (key, mtu) = self.net.link(path.link).map(|link| (link.key, link.mtu))?;
        let ping = Ping { id: self.random.number(), size };
        let mut probe = Probe { ping, hop: (key, path.next_hop), state: State::Resolving };
        if size > mtu {
            probe.state = State::Done(PingOutcome::ExceedsLinkMtu(mtu));
        } else if let Some(mac) = self.net.address(path).filter(|_| !self.net.is_silent(path)) {
            probe.send(now, addresses, (path.link, mac), &mut self.net);
        } else {
            self.net.solicit(path.link, path.next_hop, Recipient::Multicast);
        }
        Some(probe)
    }
}
