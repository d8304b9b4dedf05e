//! Shares learned MACs between hosts, as versioned announcements outside the Raft log (ADR 20).
//!
//! Sans-IO: events and messages go in, messages and effects come out, time is an argument. Each MAC
//! has one owner, the host that learned it last, and a version `(epoch, sequence, owner)`; the higher one wins,
//! whatever arrives last. A MAC that moved a thousand times is one entry.
//!
//! ```text
//!   learned, gone, port_gone --> own: a log of changes for each port --> send --> Macs
//!                                        |
//!                                     records: who announces what --> effects
//!                                        |
//!   Macs --> receive: a set for each member, checked by its digest
//! ```
//!
//! A member gets only the MACs of the bridges that are [shared](Registry::share) with it.
//!
//! What every member announces is kept, not only the winner: when the winner's announcement ends, the
//! next one is at hand, and the set of each member can be compared with its digest.
//!
//! Messages to one member have numbers, ascending as long as the sender's incarnation lasts, whether or not
//! they arrive: a receiver ignores what is older than the newest one that it took in, and asks for a full
//! set when one is missing.
#![forbid(unsafe_code)]

mod names;
mod own;
mod receive;
mod records;
mod scope;
mod send;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bridge_model::replicated::NodeId;
use bridge_model::types::{Name, VlanId};
use proto::cluster::Macs;

use self::names::Names;
use self::own::Own;
use self::receive::Inbound;
use self::records::{Key, Records};
use self::send::Outbound;

/// A learning domain that hosts have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MacDomain {
    /// The bridge.
    pub bridge: Name,
    /// Of a transparent bridge: the VID of the payload's outer tag, if there is one.
    pub payload_vid: Option<VlanId>,
}

/// A domain by number, on this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DomainId(pub u32);

/// A port by number, on this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PortId(pub u32);

/// What the MAC table should do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The MAC is behind this host: newer than anything that was learned here.
    Install {
        /// Where.
        domain: DomainId,
        /// 48 bits.
        mac: u64,
        /// Behind which host.
        owner: NodeId,
        /// Behind which of its ports.
        port: PortId,
    },
    /// The MAC is no longer announced by this host.
    Remove {
        /// Where.
        domain: DomainId,
        /// 48 bits.
        mac: u64,
        /// Which host's announcement ended.
        owner: NodeId,
    },
}

/// How far a receiver is with a sender's changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Receipt {
    /// The sender's incarnation.
    pub incarnation: u64,
    /// The number of its last message that was taken in.
    pub upto: u64,
    /// A full set is wanted.
    pub resync: bool,
}

/// Limits.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// MACs in one message.
    pub batch: usize,
    /// Announcements of one MAC in a second; more wait, and only the last one is sent.
    pub moves_per_second: u32,
    /// MACs that are taken in from one member.
    pub macs_per_peer: u64,
    /// MACs that are taken in from all members together.
    pub macs_of_peers: u64,
    /// Domains that were not known before, and as many ports, that one member may name.
    pub names_per_peer: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            batch: 16_384,
            moves_per_second: 5,
            macs_per_peer: 4 << 20,
            macs_of_peers: 8 << 20,
            names_per_peer: 65_536,
        }
    }
}

/// Epochs are log indexes, and this host may not have read the log to its end.
const EPOCHS_AHEAD: u64 = 1_000_000;

/// A member.
#[derive(Debug)]
struct Peer {
    /// Its number among the owners.
    owner: u16,
    outbound: Outbound,
    inbound: Inbound,
}

/// What one host knows of all MACs: its own, and those that others announced.
#[derive(Debug)]
pub struct Registry {
    identity: u64,
    limits: Limits,
    names: Names,
    records: Records,
    own: Own,
    peers: BTreeMap<NodeId, Peer>,
    /// Messages that were made, for whomever.
    messages: u64,
    /// Full sets that have become due, and changes of scope.
    restarts: u64,
    /// MACs that were taken in, from all members.
    of_peers: u64,
    /// The highest epoch that can be; `None`: nobody has said.
    last_epoch: Option<u64>,
}

impl Registry {
    /// An empty one, of the host with this number.
    pub fn new(node: NodeId, limits: Limits) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        Self {
            identity: NEXT.fetch_add(1, Ordering::Relaxed),
            limits,
            names: Names::default(),
            records: Records::new(node),
            own: Own::new(limits.moves_per_second),
            peers: BTreeMap::new(),
            messages: 0,
            restarts: 0,
            of_peers: 0,
            last_epoch: None,
        }
    }

    /// The host whose registry it is.
    pub fn node(&self) -> NodeId {
        self.records.node()
    }

    /// Another one for every registry of this process: with another registry every number that was got
    /// from the one before is void, and it knows none of the MACs.
    pub fn identity(&self) -> u64 {
        self.identity
    }

    /// This host has joined another cluster, where this is its number: what others announced is void, and
    /// versions are not compared with those that it gave before. Its own MACs stay, and so do the
    /// numbers of domains and ports. To be followed by [`Registry::begin`].
    pub fn set_node(&mut self, node: NodeId) {
        while let Some((_, peer)) = self.peers.pop_first() {
            self.forget_owner(peer.owner);
        }
        self.records.set_node(node);
        self.last_epoch = None;
        self.own.start_over((&self.names, &mut self.records));
    }

    /// The number of a domain; the same until the registry ends.
    pub fn domain(&mut self, domain: &MacDomain) -> DomainId {
        self.names.domain(domain)
    }

    /// The domain with this number.
    pub fn domain_of(&self, id: DomainId) -> Option<&MacDomain> {
        self.names.domain_of(id)
    }

    /// The number of a port of this host.
    pub fn port(&mut self, port: &Name) -> PortId {
        self.names.port(port)
    }

    /// The port with this number, on whichever host.
    pub fn port_of(&self, id: PortId) -> Option<&Name> {
        self.names.port_of(id.0)
    }

    /// From now on this host announces under `incarnation`. What it has announced is announced anew.
    pub fn begin(&mut self, incarnation: u64) {
        self.own.begin((&self.names, &mut self.records), incarnation);
        for peer in self.peers.values_mut() {
            peer.outbound.restart();
        }
        self.restarts += 1;
    }

    /// This host has applied the log up to here. What others announce under an epoch that is far beyond
    /// it is not taken in: nobody can have begun there, and nothing would ever be newer.
    pub fn set_applied(&mut self, index: u64) {
        let epoch = index.saturating_add(EPOCHS_AHEAD);
        self.last_epoch = Some(self.last_epoch.map_or(epoch, |last| last.max(epoch)));
    }

    /// Exchanges MACs with a member from now on, and shares these bridges with it.
    pub fn add_peer<'a>(&mut self, node: NodeId, bridges: impl IntoIterator<Item = &'a Name>) {
        if node != self.node()
            && !self.peers.contains_key(&node)
            && let Some(owner) = self.records.add_owner(node)
        {
            let (outbound, inbound) = (Outbound::new(), Inbound::default());
            self.peers.insert(node, Peer { owner, outbound, inbound });
            self.restarts += 1;
        }
        for bridge in bridges {
            self.share(node, bridge);
        }
    }

    /// Ends the exchange with a member. What it has announced is void.
    pub fn remove_peer(&mut self, node: NodeId) {
        if let Some(peer) = self.peers.remove(&node) {
            self.forget_owner(peer.owner);
            self.bury();
        }
    }

    /// A peer gets the MACs of a bridge. If there are any already, that takes a full set.
    pub fn share(&mut self, peer: NodeId, bridge: &Name) {
        let Some(peer) = self.peers.get_mut(&peer) else { return };
        let bridge = self.names.bridge(bridge);
        if peer.outbound.scope.add(bridge) && self.own.tally([bridge]).count > 0 {
            peer.outbound.restart();
            self.restarts += 1;
        }
    }

    /// A peer loses the MACs of a bridge, within seconds.
    pub fn unshare(&mut self, now: Duration, peer: NodeId, bridge: &Name) {
        let Some(peer) = self.peers.get_mut(&peer) else { return };
        peer.outbound.scope.remove_later(now, self.names.bridge(bridge));
        self.restarts += 1;
    }

    /// Changes whenever [`Registry::next`] or [`Registry::due`] may have something new for an idle peer.
    pub fn generation(&self) -> u64 {
        self.own.index + self.restarts
    }

    /// A MAC was learned behind a port of this host, or has moved there.
    pub fn learned(&mut self, now: Duration, domain: DomainId, mac: u64, port: PortId) {
        let key = Key::new(domain.0, mac);
        self.own.learned((&self.names, &mut self.records), now, key, port.0);
    }

    /// A MAC is no longer behind a port of this host: it aged, was forgotten, or was seen
    /// elsewhere.
    pub fn gone(&mut self, now: Duration, domain: DomainId, mac: u64) {
        if let Some(record) = self.records.find(Key::new(domain.0, mac)) {
            self.own.gone((&self.names, &mut self.records), now, record);
            self.bury_if_alone();
        }
    }

    /// Every MAC behind a port of this host is gone.
    pub fn port_gone(&mut self, port: PortId) {
        self.own.port_gone((&self.names, &mut self.records), port.0);
        self.bury_if_alone();
    }

    fn bury_if_alone(&mut self) {
        if self.peers.is_empty() {
            self.bury();
        }
    }

    /// A few of the MACs that this host announces, and where to go on: for a comparison with the MAC
    /// table that keeps nobody waiting. It begins at 0.
    pub fn own_macs_from(&self, from: u32) -> (Vec<(DomainId, u64)>, Option<u32>) {
        let (ids, next) = self.records.own_slice(from);
        let key = |id: u32| self.records.key_of(self.records.announcement(id));
        (ids.map(key).map(|key| (DomainId(key.domain()), key.mac())).collect(), next)
    }

    /// The MACs that this host announces, all at once.
    pub fn own_macs(&self) -> Vec<(DomainId, u64, PortId)> {
        let ids = self.records.of_owner(records::OWN, |said| said.has(records::LIVE));
        let port = |id: u32| {
            let said = self.records.announcement(id);
            let key = self.records.key_of(said);
            (DomainId(key.domain()), key.mac(), PortId(said.port))
        };
        ids.into_iter().map(port).collect()
    }

    /// The next message for a member, if anything is due. None while one is in flight: see
    /// [`Registry::acknowledged`] and [`Registry::failed`].
    pub fn next(&mut self, now: Duration, peer: NodeId) -> Option<Macs> {
        self.next_for(now, peer)
    }

    /// When [`Registry::next`] may have something for this member that it has not now; `None`: after the
    /// next event.
    pub fn due(&self, peer: NodeId) -> Option<Duration> {
        self.due_for(peer)
    }

    /// A member has taken in the message that was in flight.
    pub fn acknowledged(&mut self, peer: NodeId, receipt: Receipt) {
        self.taken_in(peer, receipt);
    }

    /// The message that was in flight may be lost.
    pub fn failed(&mut self, peer: NodeId) {
        self.lost(peer);
    }

    /// Takes in a message of a member.
    pub fn receive(&mut self, now: Duration, from: NodeId, macs: &Macs) -> Receipt {
        self.take_in(now, from, macs)
    }

    /// Whether [`Registry::effects`] has something.
    pub fn has_effects(&self) -> bool {
        self.records.has_effects()
    }

    /// What the MAC table should do, in order; at most `limit` at once. It may be nothing although
    /// there will be more: see [`Registry::has_effects`].
    pub fn effects(&mut self, limit: usize) -> Vec<Effect> {
        self.records.effects(limit)
    }

    /// The MAC table has lost what it had in these domains, or can only now have it: effects tell it
    /// again.
    pub fn replay(&mut self, wanted: BTreeSet<DomainId>) {
        self.records.replay(wanted);
    }

    /// A member was not heard for so long that it may be gone: what it announces does not count, as if
    /// it had withdrawn it. But it is kept, with its versions, until it is [heard](Registry::heard) again.
    pub fn silence(&mut self, peer: NodeId) {
        self.hide(peer, true);
    }

    /// A member is there after all: what it announces counts again.
    pub fn heard(&mut self, peer: NodeId) {
        self.hide(peer, false);
    }

    fn hide(&mut self, peer: NodeId, hides: bool) {
        if let Some(peer) = self.peers.get(&peer) {
            self.records.hide(peer.owner, hides);
        }
    }

    /// How many MACs a host announces to this one; of this host itself, to anyone.
    pub fn announced(&self, owner: NodeId) -> u64 {
        if owner == self.node() {
            return self.own.count;
        }
        self.peers.get(&owner).map_or(0, |peer| peer.inbound.count)
    }

    /// How many announcements of a member were not taken in: it has too many, or they cannot be.
    pub fn refused(&self, owner: NodeId) -> u64 {
        self.peers.get(&owner).map_or(0, |peer| peer.inbound.refused)
    }
}
