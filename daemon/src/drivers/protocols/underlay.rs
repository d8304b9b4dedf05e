//! Runs the underlay's state machine (ARP, ND, BFD, path MTU) and carries out its actions.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use bridge_model::compile::UnderlayTable;
use bridge_model::replicated::ClusterId;
use bridge_model::types::{Name, Revision, UnderlayId, VlanId};
use fwd::Live;
use fwd::underlay::{NextHop, NextHopKey, PeerCell};
use fwd_worker::Links;
use protocols::underlay::{Action, Machine};
use wire::ethernet::ADDRESSES_LEN;

use super::transmitter::Transmitter;
use super::{Facts, Report};
use crate::drivers::failover::Keeper;
use crate::state::protocols::Conflict;

/// For how long a conflict is shown after it was last seen.
const CONFLICT_SHOWN: Duration = Duration::from_secs(60);
/// The TPID of underlay VLANs.
const TPID: [u8; 2] = [0x81, 0x00];

pub(super) struct Underlay {
    pub(super) machine: Machine,
    /// The carrier of each underlay link, as the machine knows it.
    links_up: Vec<bool>,
    /// The cells of the next hops in the table: held, so that none is forgotten between two images.
    next_hops: BTreeMap<(UnderlayId, IpAddr), (NextHopKey, Arc<NextHop>)>,
    /// The cells of the peers in the table.
    pub(super) peers: BTreeMap<Name, Arc<PeerCell>>,
    idle_hosts: Arc<BTreeSet<Name>>,
    pub(super) conflicts: Vec<Conflict>,
    reports: mpsc::Sender<Report>,
}

impl Underlay {
    pub(super) fn new(seed: u64, reports: mpsc::Sender<Report>) -> Self {
        Self {
            machine: Machine::new(seed),
            links_up: Vec::new(),
            next_hops: BTreeMap::new(),
            peers: BTreeMap::new(),
            idle_hosts: Arc::default(),
            conflicts: Vec::new(),
            reports,
        }
    }

    /// Finds the cells of the next hops and peers of a new table.
    pub(super) fn bind_cells(&mut self, table: &UnderlayTable, live: &Live) {
        let cells = live.underlay();
        let before: BTreeSet<NextHopKey> =
            std::mem::take(&mut self.next_hops).into_values().map(|(key, _)| key).collect();
        for path in table.peers.iter().flat_map(|peer| &peer.paths) {
            let Some(link) = table.links.get(path.link.index()) else { continue };
            let key = (link.interface, link.vlan, path.next_hop);
            let cell = cells.next_hop(key);
            // A new one may have been here before: what it was then is not known to hold.
            if !before.contains(&key) {
                cell.set(None);
            }
            self.next_hops.insert((path.link, path.next_hop), (key, cell));
        }
        let before = std::mem::take(&mut self.peers);
        for peer in &table.peers {
            let cell = cells.peer(&peer.name);
            // A new one may have been here before and been down when it went.
            if !before.contains_key(&peer.name) {
                cell.set_up(true);
            }
            self.peers.insert(peer.name.clone(), cell);
        }
    }

    /// Gives the machine the table, and the carrier of its links.
    pub(super) fn configure(&mut self, now: Duration, table: &UnderlayTable, links: &Links) {
        self.links_up = table.links.iter().map(|link| links.is_up(link.interface)).collect();
        self.machine.configure(now, table, &self.links_up);
    }

    /// Returns whether the machine has to be configured again.
    pub(super) fn set_idle_hosts(&mut self, hosts: Arc<BTreeSet<Name>>) -> bool {
        let are_others = !Arc::ptr_eq(&self.idle_hosts, &hosts);
        if are_others {
            self.machine.set_idle(BTreeSet::clone(&hosts));
            self.idle_hosts = hosts;
        }
        are_others
    }

    pub(super) fn has_carrier_changed(&self, table: &UnderlayTable, links: &Links) -> bool {
        table.links.iter().zip(&self.links_up).any(|(link, up)| links.is_up(link.interface) != *up)
    }

    pub(super) fn expire_conflicts(&mut self, now: Duration) {
        self.conflicts.retain(|conflict| now.saturating_sub(conflict.at) < CONFLICT_SHOWN);
    }

    /// Does what the machine wants done.
    pub(super) fn act(
        &mut self,
        now: Duration,
        facts: &Facts,
        transmitter: &mut Transmitter,
        keeper: &Keeper,
    ) {
        while let Some(action) = self.machine.poll() {
            match action {
                Action::Send { link, frame } => send(transmitter, facts, link, &frame),
                Action::Resolved { link, next_hop, mac } => {
                    if let Some((_, cell)) = self.next_hops.get(&(link, next_hop)) {
                        cell.set(Some(mac));
                    }
                }
                Action::Unresolved { link, next_hop } => {
                    if let Some((_, cell)) = self.next_hops.get(&(link, next_hop)) {
                        cell.set(None);
                    }
                }
                Action::PeerUp { name } => self.peer(Report::PeerUp { name: name.clone() }, &name),
                Action::PeerDown { name, diagnostic } => {
                    self.peer(Report::PeerDown { name: name.clone(), diagnostic }, &name);
                }
                Action::Trailer { name, trailer } => {
                    let runs = trailer.map(|one| (ClusterId(one.cluster), Revision(one.revision)));
                    self.report(Report::PeerRevision { name, runs });
                }
                Action::PathMtu { name, mtu } => self.report(Report::PathMtu { name, mtu }),
                Action::Message { from, payload } => keeper.receive_underlay(from, &payload),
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

    /// A peer is up or down: at once for the workers, then for the control thread.
    fn peer(&self, report: Report, name: &Name) {
        if let Some(cell) = self.peers.get(name) {
            cell.set_up(matches!(report, Report::PeerUp { .. }));
        }
        self.report(report);
    }

    fn report(&self, report: Report) {
        // If the control thread is gone, so are we soon.
        let _ = self.reports.send(report);
    }
}

fn send(transmitter: &mut Transmitter, facts: &Facts, link: UnderlayId, frame: &[u8]) {
    let at = link.index();
    let table = facts.table.links.get(at);
    let (Some(link), Some(Some((slot, _)))) = (table, facts.ports.get(at)) else { return };
    let tagged = link.vlan.map(|vlan| tagged(frame, vlan));
    let frame = tagged.as_deref().unwrap_or(frame);
    transmitter.send(at, link.interface, *slot, frame);
}

/// `frame` with the tag of an underlay VLAN, priority 0.
fn tagged(frame: &[u8], vlan: VlanId) -> Vec<u8> {
    let (addresses, rest) = frame.split_at(frame.len().min(ADDRESSES_LEN));
    [addresses, &TPID, &vlan.get().to_be_bytes(), rest].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tag_of_an_underlay_vlan_stands_behind_the_addresses_with_priority_0() {
        let frame: Vec<u8> = (0..20).collect();

        let tagged = tagged(&frame, VlanId::new(0x123).unwrap());

        assert_eq!(tagged[..12], frame[..12]);
        assert_eq!(tagged[12..16], [0x81, 0x00, 0x01, 0x23]);
        assert_eq!(tagged[16..], frame[12..]);
    }
}
