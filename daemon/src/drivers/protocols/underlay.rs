//! Runs the underlay's state machine (ARP, ND, BFD, path liveness and MTU) and carries out its actions.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use bridge_model::compile::{PathTable, UnderlayTable};
use bridge_model::replicated::ClusterId;
use bridge_model::types::{InterfaceId, Name, Revision, UnderlayId, VlanId};
use fwd::LiveState;
use fwd::underlay::{AtomicPeer, NextHop, NextHopKey, PathAddress};
use fwd_worker::Links;
use protocols::underlay::{Action, Machine};
use wire::ethernet::ADDRESSES_LEN;

use super::lags::Lags;
use super::ping::Pings;
use super::transmitter::Transmitter;
use super::{Facts, Report};
use crate::drivers::failover::LeaseKeeper;
use crate::state::protocols::Conflict;

/// How long an address conflict is reported after it was last seen.
const CONFLICT_SHOWN: Duration = Duration::from_secs(60);
/// The TPID of underlay VLANs.
const TPID: [u8; 2] = [0x81, 0x00];

pub(super) struct Underlay {
    pub(super) machine: Machine,
    /// The interface or LAG member by which each underlay link sends; `None` if the link is down.
    egress: Vec<Option<InterfaceId>>,
    /// The shared slots of the table's next hops. Holding them keeps them from being pruned between two images.
    next_hops: BTreeMap<(UnderlayId, IpAddr), (NextHopKey, Arc<NextHop>)>,
    /// The addresses of the table's paths, held for the same reason.
    paths: Vec<Arc<PathAddress>>,
    /// The shared slots of the table's peers.
    pub(super) peers: BTreeMap<Name, Arc<AtomicPeer>>,
    idle_hosts: Arc<BTreeSet<Name>>,
    pub(super) conflicts: Vec<Conflict>,
    reports: mpsc::Sender<Report>,
    pub(super) pings: Pings,
}

impl Underlay {
    pub(super) fn new(seed: u64, reports: mpsc::Sender<Report>, pings: Pings) -> Self {
        Self {
            machine: Machine::new(seed),
            egress: Vec::new(),
            next_hops: BTreeMap::new(),
            paths: Vec::new(),
            peers: BTreeMap::new(),
            idle_hosts: Arc::default(),
            conflicts: Vec::new(),
            reports,
            pings,
        }
    }

    /// Looks up the shared slots of the next hops and peers of a new table.
    pub(super) fn bind_slots(&mut self, table: &UnderlayTable, live: &LiveState) {
        let slots = live.underlay();
        let before: BTreeSet<NextHopKey> =
            std::mem::take(&mut self.next_hops).into_values().map(|(key, _)| key).collect();
        let mut addresses = Vec::new();
        let paths =
            table.peers.iter().flat_map(|peer| peer.paths.iter().map(move |path| (peer, path)));
        for (peer, path) in paths {
            let Some(link) = table.links.get(path.link.index()) else { continue };
            let key = (link.interface, link.vlan, path.next_hop);
            let shared_slot = slots.next_hop(key);
            // A re-added next hop may reuse an old slot, whose MAC is stale.
            if !before.contains(&key) {
                shared_slot.set(None);
            }
            addresses.push(shared_slot.path(peer));
            self.next_hops.insert((path.link, path.next_hop), (key, shared_slot));
        }
        self.paths = addresses;
        let before = std::mem::take(&mut self.peers);
        for peer in &table.peers {
            let shared_slot = slots.peer(&peer.name);
            // A re-added peer may reuse an old slot that was left down.
            if !before.contains_key(&peer.name) {
                shared_slot.set_up(true);
            }
            self.peers.insert(peer.name.clone(), shared_slot);
        }
    }

    /// Gives the state machine the table and the carrier of its links.
    pub(super) fn configure(
        &mut self,
        now: Duration,
        table: &UnderlayTable,
        lags: &Lags,
        links: &Links,
    ) {
        self.egress =
            table.links.iter().map(|link| lags.egress_if_up(link.interface, links)).collect();
        let links_up: Vec<bool> = self.egress.iter().map(Option::is_some).collect();
        self.machine.configure(now, table, &links_up);
    }

    /// Follows links that have gone up or down, or have moved to another LAG member. Returns whether any has.
    pub(super) fn follow_links(
        &mut self,
        now: Duration,
        table: &UnderlayTable,
        lags: &Lags,
        links: &Links,
    ) -> bool {
        let (mut has_moved, mut has_carrier_changed) = (false, false);
        for ((link, egress), id) in table.links.iter().zip(&mut self.egress).zip(0_u16..) {
            let before = std::mem::replace(egress, lags.egress_if_up(link.interface, links));
            if before.is_some() != egress.is_some() {
                has_carrier_changed = true;
            } else if before != *egress {
                has_moved = true;
                self.machine.announce_again(now, UnderlayId(id));
            }
        }
        if has_carrier_changed {
            self.configure(now, table, lags, links);
        }
        has_moved || has_carrier_changed
    }

    /// Sets the hosts that need no BFD. Returns whether the state machine must be reconfigured.
    pub(super) fn set_idle_hosts(&mut self, hosts: Arc<BTreeSet<Name>>) -> bool {
        let has_changed = !Arc::ptr_eq(&self.idle_hosts, &hosts);
        if has_changed {
            self.machine.set_idle(BTreeSet::clone(&hosts));
            self.idle_hosts = hosts;
        }
        has_changed
    }

    /// Begins the pings that the API has requested.
    pub(super) fn begin_pings(&mut self, now: Duration, facts: &Facts) {
        self.pings.begin(now, &mut self.machine, facts, &self.egress);
    }

    pub(super) fn expire_conflicts(&mut self, now: Duration) {
        self.conflicts.retain(|conflict| now.saturating_sub(conflict.at) < CONFLICT_SHOWN);
    }

    /// Executes the state machine's pending actions.
    pub(super) fn act(
        &mut self,
        now: Duration,
        facts: &Facts,
        lags: &Lags,
        transmitter: &mut Transmitter,
        keeper: &LeaseKeeper,
    ) {
        while let Some(action) = self.machine.poll() {
            match action {
                Action::Send { link, frame } => send(transmitter, facts, lags, link, &frame),
                Action::Resolved { link, next_hop, mac } => {
                    if let Some((_, shared_slot)) = self.next_hops.get(&(link, next_hop)) {
                        shared_slot.set(Some(mac));
                    }
                }
                Action::Unresolved { link, next_hop } => {
                    if let Some((_, shared_slot)) = self.next_hops.get(&(link, next_hop)) {
                        shared_slot.set(None);
                    }
                }
                Action::PeerUp { name } => {
                    self.update_peer(Report::PeerUp { name: name.clone() }, &name);
                }
                Action::PeerDown { name, diagnostic } => {
                    self.update_peer(Report::PeerDown { name: name.clone(), diagnostic }, &name);
                }
                Action::Trailer { name, trailer } => {
                    let runs = trailer.map(|one| (ClusterId(one.cluster), Revision(one.revision)));
                    self.report(Report::PeerRevision { name, runs });
                }
                Action::Paths { name, used, avoided } => {
                    self.update_paths(facts, name, &used, &avoided);
                }
                Action::PathMtu { name, mtu } => self.report(Report::PathMtu { name, mtu }),
                Action::Message { from, payload } => keeper.receive_underlay(from, &payload),
                Action::Pinged { id, outcomes } => self.pings.finish(id, outcomes),
                Action::Conflict { link, address, mac } => {
                    let Some(Some((_, link))) = facts.ports.get(link.index()) else {
                        continue;
                    };
                    let conflict = Conflict { link: link.clone(), address, mac, at: now };
                    self.conflicts.retain(|old| (&old.link, old.address) != (link, address));
                    self.conflicts.push(conflict.clone());
                    self.report(Report::Conflict(conflict));
                }
            }
        }
    }

    /// Applies a peer's up or down state to the workers at once, and then reports it to the control thread.
    fn update_peer(&self, report: Report, name: &Name) {
        if let Some(shared_slot) = self.peers.get(name) {
            shared_slot.set_up(matches!(report, Report::PeerUp { .. }));
        }
        self.report(report);
    }

    /// Moves a peer's flows in the workers at once, and then reports the links that they avoid to the control thread.
    fn update_paths(&self, facts: &Facts, name: Name, used: &[PathTable], avoided: &[PathTable]) {
        // Restore paths first, so that the peer is never without one.
        for (paths, avoid) in [(used, false), (avoided, true)] {
            for path in paths {
                if let Some((_, shared_slot)) = self.next_hops.get(&(path.link, path.next_hop)) {
                    shared_slot.set_avoided(&name, avoid);
                }
            }
        }
        let unused = avoided.iter().filter(|path| used.iter().all(|other| other.link != path.link));
        let ports = unused.filter_map(|path| facts.ports.get(path.link.index())?.as_ref());
        let links = ports.map(|(_, port)| port.clone()).collect();
        self.report(Report::AvoidedLinks { name, links });
    }

    fn report(&self, report: Report) {
        // The send fails only if the control thread has exited, during shutdown.
        let _ = self.reports.send(report);
    }
}

fn send(transmitter: &mut Transmitter, facts: &Facts, lags: &Lags, link: UnderlayId, frame: &[u8]) {
    let at = link.index();
    let table = facts.table.links.get(at);
    let (Some(link), Some(Some((slot, _)))) = (table, facts.ports.get(at)) else { return };
    let tagged = link.vlan.map(|vlan| tagged(frame, vlan));
    let frame = tagged.as_deref().unwrap_or(frame);
    match lags.egress(link.interface) {
        Some(interface) => _ = transmitter.send(interface.index(), interface, *slot, frame),
        None => transmitter.count_sent(false),
    }
}

/// Returns `frame` with the tag of an underlay VLAN, priority 0.
fn tagged(frame: &[u8], vlan: VlanId) -> Vec<u8> {
    let (addresses, rest) = frame.split_at(frame.len().min(ADDRESSES_LEN));
    [addresses, &TPID, &vlan.get().to_be_bytes(), rest].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn underlay_vlan_tag_follows_the_addresses_with_priority_0() {
        let frame: Vec<u8> = (0..20).collect();

        let tagged = tagged(&frame, VlanId::new(0x123).unwrap());

        assert_eq!(tagged[..12], frame[..12]);
        assert_eq!(tagged[12..16], [0x81, 0x00, 0x01, 0x23]);
        assert_eq!(tagged[16..], frame[12..]);
    }
}
