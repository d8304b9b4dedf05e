//! Shares learned MACs between hosts, as versioned announcements outside the Raft log (ADR 20).
//!
//! Sans-IO: events and messages go in, messages and effects come out, and time is an argument. Each MAC has one owner,
//! the host that learned it last, and a version `(epoch, sequence, owner)`. The higher version wins, regardless of
//! arrival order. A MAC that moved a thousand times is still one entry.
//!
//! ```text
//!   learned, gone, port_gone --> own: a log of changes for each port --> send --> Macs
//!                                        |
//!                                     records: who announces what --> effects
//!                                        |
//!   Macs --> receive: a set for each member, checked by its digest
//! ```
//!
//! A member gets only the MACs of the bridges that are [shared](Registry::share) with it. Gateways also
//! [share](Registry::share_vteps) the MACs behind external VTEPs, whose ports are named by [`Name::of_peer`]. Several
//! gateways can announce such a MAC at once. Where they disagree, the newer frame wins.
//!
//! Every member's announcement is kept, not only the winning one. When the winner is withdrawn the next one takes over
//! at once, and each member's set can be checked against its digest.
//!
//! Messages to a member are numbered in ascending order within the sender's incarnation, whether or not they arrive. A
//! receiver ignores messages older than the newest that it applied, and requests a full set when one is missing.
#![forbid(unsafe_code)]

mod names;
mod own;
mod receive;
mod records;
mod release;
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
use self::release::LastScan;
use self::send::Outbound;

/// A learning domain that hosts have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MacDomain {
    /// The bridge that the learning domain belongs to.
    pub bridge: Name,
    /// For a transparent bridge, the VID of the payload's outer tag, if there is one.
    pub payload_vid: Option<VlanId>,
}

/// The host-local ID of a learning domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DomainId(pub u32);

/// The host-local ID of a port name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PortId(pub u32);

/// An update to apply to the FDB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The MAC is behind the host `owner` or an external VTEP, and this is newer than anything learned locally.
    Install {
        /// The MAC's learning domain.
        domain: DomainId,
        /// The MAC address, in the low 48 bits.
        mac: u64,
        /// The host that announces the MAC.
        owner: NodeId,
        /// The owner's port or tunnel that the MAC is behind.
        port: PortId,
    },
    /// The host `owner` has withdrawn the MAC.
    Remove {
        /// The MAC's learning domain.
        domain: DomainId,
        /// The MAC address, in the low 48 bits.
        mac: u64,
        /// The host whose announcement ended.
        owner: NodeId,
    },
}

/// A receiver's acknowledgement of a sender's messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Receipt {
    /// The sender's incarnation.
    pub incarnation: u64,
    /// The number of the sender's last message that was applied.
    pub upto: u64,
    /// Whether the receiver requests a full set.
    pub resync: bool,
}

/// Limits on the size and rate of MAC sync.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum number of MACs in one message.
    pub batch: usize,
    /// Maximum announcements of one MAC per second. Further ones are held back, and only the last is sent.
    pub moves_per_second: u32,
    /// Maximum number of MACs accepted from one member.
    pub macs_per_peer: u64,
    /// Maximum number of MACs accepted from all members together.
    pub macs_of_peers: u64,
    /// Maximum number of domains, and likewise of ports, that have an ID because one member announced MACs in them.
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

/// How far an epoch may exceed this host's applied index. Epochs are log indices, and this host may lag behind the log.
const EPOCHS_AHEAD: u64 = 1_000_000;

/// A member with which MACs are exchanged.
#[derive(Debug)]
struct Peer {
    /// The member's index in the owner table.
    owner: u16,
    outbound: Outbound,
    inbound: Inbound,
}

/// One host's view of all MACs: its own, and those that other members announce.
#[derive(Debug)]
pub struct Registry {
    identity: u64,
    limits: Limits,
    names: Names,
    records: Records,
    own: Own,
    peers: BTreeMap<NodeId, Peer>,
    /// Number of messages built, for all peers together.
    messages: u64,
    /// Number of times that a full set of MACs became due or a bridge was unshared. Part of the registry's generation
    /// counter.
    restarts: u64,
    /// Number of MACs accepted from all members.
    of_peers: u64,
    /// The highest plausible epoch. `None` until the applied index is known.
    last_epoch: Option<u64>,
    last_scan: LastScan,
}

impl Registry {
    /// Creates an empty registry for the member `node`.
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
            last_scan: LastScan::default(),
        }
    }

    /// The member that this registry belongs to.
    pub fn node(&self) -> NodeId {
        self.records.node()
    }

    /// An ID that is unique among the registries of this process. If it changes, all domain and port IDs are invalid,
    /// and the new registry knows no MACs.
    pub fn identity(&self) -> u64 {
        self.identity
    }

    /// Sets this host's member ID after it has joined another cluster. Drops other members' announcements and resets
    /// versions. Keeps the host's own MACs and the IDs of domains and ports. Call [`Registry::begin`] afterwards.
    pub fn set_node(&mut self, node: NodeId) {
        while let Some((_, peer)) = self.peers.pop_first() {
            self.forget_owner(peer.owner);
        }
        self.records.set_node(node);
        self.last_epoch = None;
        self.own.start_over(&self.names, &mut self.records);
    }

    /// Returns the ID of a domain, which is valid until it is [released](Registry::release_ids).
    pub fn domain(&mut self, domain: &MacDomain) -> DomainId {
        self.names.domain(domain, None)
    }

    /// Returns the domain with this ID.
    pub fn domain_of(&self, id: DomainId) -> Option<&MacDomain> {
        self.names.domain_of(id)
    }

    /// Returns the ID of a local port.
    pub fn port(&mut self, port: &Name) -> PortId {
        self.names.port(port, None)
    }

    /// Returns the name of the port with this ID, which may be on any host.
    pub fn port_of(&self, id: PortId) -> Option<&Name> {
        self.names.port_of(id.0)
    }

    /// Starts announcing under `incarnation`, and announces all local MACs again.
    pub fn begin(&mut self, incarnation: u64) {
        self.own.begin(&self.names, &mut self.records, incarnation);
        for peer in self.peers.values_mut() {
            peer.outbound.restart();
        }
        self.restarts += 1;
    }

    /// Records that this host has applied the log up to `index`. Announcements with an epoch far beyond `index` are
    /// refused: no member can have started at that log index, and no later version could ever supersede them.
    pub fn set_applied(&mut self, index: u64) {
        let epoch = index.saturating_add(EPOCHS_AHEAD);
        self.last_epoch = Some(self.last_epoch.map_or(epoch, |last| last.max(epoch)));
    }

    /// Starts exchanging MACs with a member, and shares these bridges with it.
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

    /// Stops exchanging MACs with a member, and drops its announcements.
    pub fn remove_peer(&mut self, node: NodeId) {
        if let Some(peer) = self.peers.remove(&node) {
            self.forget_owner(peer.owner);
            self.purge_tombstones();
        }
    }

    /// Starts sending a bridge's MACs to a peer. If the bridge already has MACs, the peer is sent this host's full set
    /// of MACs again.
    pub fn share(&mut self, peer: NodeId, bridge: &Name) {
        let Some(peer) = self.peers.get_mut(&peer) else { return };
        let bridge = self.names.bridge(bridge);
        let scope = &mut peer.outbound.scope;
        if scope.add(bridge) && self.own.tally([bridge], scope.has_vteps).count > 0 {
            peer.outbound.restart();
            self.restarts += 1;
        }
    }

    /// Sets whether a peer gets the MACs behind external VTEPs.
    pub fn share_vteps(&mut self, peer: NodeId, shares: bool) {
        let Some(Peer { outbound, .. }) = self.peers.get_mut(&peer) else { return };
        if std::mem::replace(&mut outbound.scope.has_vteps, shares) == shares {
            return;
        }
        let count = |has_vteps| self.own.tally(outbound.scope.iter(), has_vteps).count;
        // When the sharing ends, the peer may still lack withdrawals.
        if !shares || count(true) > count(false) {
            outbound.restart();
            self.restarts += 1;
        }
    }

    /// Stops sending a bridge's MACs to a peer, which loses them within seconds.
    pub fn unshare(&mut self, now: Duration, peer: NodeId, bridge: &Name) {
        let Some(peer) = self.peers.get_mut(&peer) else { return };
        peer.outbound.scope.remove_later(now, self.names.bridge(bridge));
        self.restarts += 1;
    }

    /// Returns a counter that changes whenever [`Registry::next`] or [`Registry::due`] may have a new result for an
    /// idle peer.
    pub fn generation(&self) -> u64 {
        self.own.index + self.restarts
    }

    /// Records that a MAC was learned on a local port or a shared tunnel, or has moved there.
    pub fn learned(&mut self, now: Duration, domain: DomainId, mac: u64, port: PortId) {
        let key = Key::new(domain.0, mac);
        self.own.learned(&self.names, &mut self.records, now, key, port.0);
    }

    /// Records that the FDB has a MAC behind a shared tunnel, since an unknown time. This overrules no announcement.
    pub fn holds(&mut self, now: Duration, domain: DomainId, mac: u64, tunnel: PortId) {
        self.own.holds(&self.names, &mut self.records, now, Key::new(domain.0, mac), tunnel.0);
    }

    /// Withdraws a MAC that aged out or was flushed. If another gateway has it behind a VTEP, it is installed again.
    pub fn gone(&mut self, now: Duration, domain: DomainId, mac: u64) {
        if let Some(record) = self.records.find(Key::new(domain.0, mac)) {
            self.own.gone(&self.names, &mut self.records, now, record);
            if self.records.winner(record).is_some_and(|(_, port)| self.names.is_vtep(port.0)) {
                self.records.touch(record, true);
            }
            self.purge_if_no_peers();
        }
    }

    /// Withdraws a MAC that was deleted, or seen behind another host. Announcements that have it behind a VTEP are
    /// ignored until they change.
    pub fn left(&mut self, now: Duration, domain: DomainId, mac: u64) {
        if let Some(record) = self.records.find(Key::new(domain.0, mac)) {
            self.records.outdate(record, |old| self.names.is_vtep(old.port));
            self.gone(now, domain, mac);
        }
    }

    /// Records that a MAC was learned in a place that no member announces, such as a VTEP that is not shared. No
    /// version outranks those of the members then, so their announcements are ignored until they change.
    pub fn learned_externally(&mut self, now: Duration, domain: DomainId, mac: u64) {
        if let Some(record) = self.records.find(Key::new(domain.0, mac)) {
            self.records.outdate(record, |_| true);
            self.gone(now, domain, mac);
        }
    }

    /// Withdraws every MAC behind a local port.
    pub fn port_gone(&mut self, port: PortId) {
        self.own.port_gone(&self.names, &mut self.records, port.0);
        self.purge_if_no_peers();
    }

    /// Withdraws every MAC in learning domains that this host no longer has.
    pub fn domains_gone(&mut self, now: Duration, domains: &[MacDomain]) {
        let ids: BTreeSet<u32> = domains.iter().map(|domain| self.domain(domain).0).collect();
        let bridges = ids.iter().map(|id| self.names.bridge_of(*id));
        if self.own.tally(bridges, true).count == 0 {
            return;
        }
        let records = &self.records;
        let own = records.of_owner(records::OWN, |one| ids.contains(&records.key_of(one).domain()));
        let own: Vec<u32> = own.into_iter().map(|id| records.announcement(id).record).collect();
        for record in own {
            self.own.gone(&self.names, &mut self.records, now, record);
        }
        self.purge_if_no_peers();
    }

    fn purge_if_no_peers(&mut self) {
        if self.peers.is_empty() {
            self.purge_tombstones();
        }
    }

    /// Returns a slice of this host's announced MACs and the cursor to continue from, so that they can be compared with
    /// the FDB without blocking for long. Start with `from` = 0.
    pub fn own_macs_from(&self, from: u32) -> (Vec<(DomainId, u64)>, Option<u32>) {
        let (ids, next) = self.records.own_slice(from);
        let key = |id: u32| self.records.key_of(self.records.announcement(id));
        (ids.map(key).map(|key| (DomainId(key.domain()), key.mac())).collect(), next)
    }

    /// Returns all MACs that this host announces.
    pub fn own_macs(&self) -> Vec<(DomainId, u64, PortId)> {
        let ids = self.records.of_owner(records::OWN, |entry| entry.has(records::LIVE));
        let port = |id: u32| {
            let entry = self.records.announcement(id);
            let key = self.records.key_of(entry);
            (DomainId(key.domain()), key.mac(), PortId(entry.port))
        };
        ids.into_iter().map(port).collect()
    }

    /// Returns the next message for a member, if one is due. Returns `None` while one is in flight: see
    /// [`Registry::acknowledged`] and [`Registry::failed`].
    pub fn next(&mut self, now: Duration, peer: NodeId) -> Option<Macs> {
        self.next_for(now, peer)
    }

    /// The time at which [`Registry::next`] may have a new message for this member. `None` means not before the next
    /// event.
    pub fn due(&self, peer: NodeId) -> Option<Duration> {
        self.due_for(peer)
    }

    /// Records that a member has applied the message in flight.
    pub fn acknowledged(&mut self, peer: NodeId, receipt: Receipt) {
        self.handle_receipt(peer, receipt);
    }

    /// Records that the message in flight may have been lost.
    pub fn failed(&mut self, peer: NodeId) {
        self.handle_loss(peer);
    }

    /// Applies a message from a member, and returns the acknowledgement.
    pub fn receive(&mut self, now: Duration, from: NodeId, macs: &Macs) -> Receipt {
        self.apply_message(now, from, macs)
    }

    /// Whether [`Registry::effects`] has pending work.
    pub fn has_effects(&self) -> bool {
        self.records.has_effects()
    }

    /// Returns up to `limit` FDB updates, in order. The result may be empty although more are pending: see
    /// [`Registry::has_effects`].
    pub fn effects(&mut self, limit: usize) -> Vec<Effect> {
        self.records.effects(limit)
    }

    /// Emits the FDB updates for these domains again, because the FDB has lost their entries or could not hold them
    /// earlier.
    pub fn replay(&mut self, wanted: BTreeSet<DomainId>) {
        self.records.replay(wanted);
    }

    /// Treats a silent member's announcements as withdrawn. They are kept with their versions until the member is
    /// [heard](Registry::unsilence) again.
    pub fn silence(&mut self, peer: NodeId) {
        self.hide(peer, true);
    }

    /// Restores the announcements of a member that was silenced.
    pub fn unsilence(&mut self, peer: NodeId) {
        self.hide(peer, false);
    }

    fn hide(&mut self, peer: NodeId, hides: bool) {
        if let Some(peer) = self.peers.get(&peer) {
            self.records.hide(peer.owner, hides);
        }
    }

    /// Number of MACs that `owner` announces to this host. For this host itself, the number that it announces to any
    /// member.
    pub fn announced(&self, owner: NodeId) -> u64 {
        if owner == self.node() {
            return self.own.count;
        }
        self.peers.get(&owner).map_or(0, |peer| peer.inbound.count)
    }

    /// Number of a member's announcements that were refused as excessive or implausible.
    pub fn refused(&self, owner: NodeId) -> u64 {
        self.peers.get(&owner).map_or(0, |peer| peer.inbound.refused)
    }

    /// The members of whose current MACs this host lacks some, because they exceed a limit.
    pub fn incomplete(&self) -> impl Iterator<Item = NodeId> {
        self.peers.iter().filter(|(_, peer)| peer.inbound.incomplete).map(|(node, _)| *node)
    }
}
