//! Sends each member the changes that it has not acknowledged, port by port.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::replicated::NodeId;
use proto::cluster::Macs;
use proto::cluster::macs::Group;

use super::own::{Own, PORT_GONE, Tally};
use super::records::{LIVE, MOVED, Records, SENT};
use super::scope::Scope;
use super::{Receipt, Registry};

/// Interval at which an up-to-date member's set is verified by its digest.
const VERIFY_INTERVAL: Duration = Duration::from_secs(30);
/// Delay after a lost message, and the initial backoff for a member that keeps requesting full sets.
const BACKOFF: Duration = Duration::from_millis(100);
/// Maximum number of times that `BACKOFF` is doubled.
const MAX_DOUBLINGS: u32 = 6;
/// Minimum number of tombstones kept for an unresponsive member. With more live MACs than this, the limit is their
/// count.
const TOMBSTONES_MIN: u64 = 65_536;

/// The message that is in flight.
#[derive(Debug)]
struct Flight {
    incarnation: u64,
    upto: u64,
    cursors: Vec<(u32, u64)>,
    complete: bool,
    settled: bool,
}

/// The send state for one member.
#[derive(Debug, Default)]
pub(super) struct Outbound {
    pub(super) scope: Scope,
    /// Whether a bridge was unshared, possibly before the member received its last withdrawals. If so, the member's set
    /// must be verified by a digest.
    is_in_doubt: bool,
    pub(super) wants_full: bool,
    /// The change number at which the full set being sent began, if one is in progress. Withdrawals up to this change
    /// are omitted.
    full_from: Option<u64>,
    /// The number of the last acknowledged message. 0 before the first message of a full set.
    acknowledged: u64,
    /// The number of the last message.
    number: u64,
    /// The last acknowledged change of each port.
    cursors: Vec<u64>,
    /// All changes up to this one are acknowledged.
    floor: u64,
    flight: Option<Flight>,
    /// The port that the next message starts with.
    first_port: usize,
    not_before: Duration,
    asked: Duration,
    verified: Option<Duration>,
    resyncs: u32,
}

impl Outbound {
    pub(super) fn new() -> Self {
        Self { wants_full: true, ..Self::default() }
    }

    fn cursor(&self, port: usize) -> u64 {
        self.cursors.get(port).copied().unwrap_or(0)
    }

    fn advance(&mut self, cursors: impl IntoIterator<Item = (u32, u64)>) {
        for (port, at) in cursors {
            let port = port as usize;
            if self.cursors.len() <= port {
                self.cursors.resize(port + 1, 0);
            }
            self.cursors[port] = at;
        }
    }

    /// Returns the ports whose withdrawal this member has yet to acknowledge. A full set makes withdrawals needless.
    pub(super) fn untold_gone_ports(&self, own: &Own) -> Vec<u32> {
        let told = |port: u32| self.cursor(port as usize).max(self.full_from.unwrap_or(0));
        let logs = (0..).zip(&own.logs).filter(|(port, log)| log.gone > told(*port));
        logs.filter(|_| !self.wants_full).map(|(port, _)| port).collect()
    }

    /// Schedules a full set for immediate sending.
    pub(super) fn restart(&mut self) {
        self.wants_full = true;
        (self.not_before, self.resyncs) = (Duration::ZERO, 0);
    }

    fn resync(&mut self) {
        self.wants_full = true;
        if self.resyncs > 0 {
            let doublings = (self.resyncs - 1).min(MAX_DOUBLINGS);
            self.not_before = self.asked + BACKOFF * 2_u32.pow(doublings);
        }
        self.resyncs = self.resyncs.saturating_add(1);
    }

    fn due(&self, held: Option<Duration>) -> Option<Duration> {
        if self.flight.is_some() {
            return None;
        }
        let verify = self.verified.map(|at| at + VERIFY_INTERVAL);
        let pause = (self.not_before > self.asked).then_some(self.not_before);
        if pause.is_some() {
            return pause;
        }
        held.into_iter().chain(verify).chain(self.scope.due()).min()
    }

    /// Returns the change number up to which this member needs nothing more.
    fn covered(&self, own: &Own, records: &Records) -> u64 {
        if self.wants_full {
            return own.index;
        }
        let mut covered = own.index;
        for (port, log) in own.logs.iter().enumerate() {
            let from = self.cursor(port).max(self.full_from.unwrap_or(0));
            if log.last() <= from {
                continue;
            }
            let next = log.entries.range(log.after(from)..).copied();
            if let Some((at, _)) =
                next.into_iter().find(|entry| Own::is_current(records, log, *entry))
            {
                covered = covered.min(at - 1);
            }
        }
        covered
    }
}

/// A message under construction.
#[derive(Debug, Default)]
struct Draft {
    macs: Macs,
    groups: BTreeMap<(u32, u32, bool), usize>,
    last: Option<((u32, u32, bool), usize)>,
    cursors: BTreeMap<u32, u64>,
}

impl Draft {
    fn group(&mut self, registry: &Registry, key: (u32, u32, bool)) -> &mut Group {
        let at = match self.last {
            Some((last, at)) if last == key => at,
            _ => {
                let groups = &mut self.macs.groups;
                *self.groups.entry(key).or_insert_with(|| {
                    groups.push(registry.empty_group(key));
                    groups.len() - 1
                })
            }
        };
        self.last = Some((key, at));
        &mut self.macs.groups[at]
    }

    fn is_empty(&self) -> bool {
        self.macs.groups.is_empty() && self.macs.gone_ports.is_empty()
    }
}

impl Registry {
    fn empty_group(&self, (domain, port, gone): (u32, u32, bool)) -> Group {
        let domain = self.names.domain_of(super::DomainId(domain));
        let port = self.names.port_of(port);
        let port = port.map(|port| port.peer().filter(|_| gone).unwrap_or(port.as_str()));
        Group {
            bridge: domain.map_or_default(|domain| domain.bridge.to_string()),
            payload_vid: domain
                .and_then(|domain| domain.payload_vid)
                .map_or(0, |vid| u32::from(vid.get())),
            port: port.unwrap_or_default().to_owned(),
            gone,
            ..Group::default()
        }
    }

    pub(super) fn next_for(&mut self, now: Duration, peer: NodeId) -> Option<Macs> {
        if self.own.incarnation == 0 {
            return None;
        }
        self.own.release_held(&mut self.records, now);
        let mut outbound = std::mem::take(&mut self.peers.get_mut(&peer)?.outbound);
        let floor = outbound.floor;
        let macs = self.draft(now, &mut outbound);
        let has_advanced = outbound.floor != floor;
        let peer = self.peers.get_mut(&peer)?;
        peer.outbound = outbound;
        let is_blank = peer.inbound.is_blank();
        if has_advanced {
            self.purge_tombstones();
        }
        macs.map(|macs| Macs { wants_full: is_blank && macs.after == 0, ..macs })
    }

    fn draft(&mut self, now: Duration, outbound: &mut Outbound) -> Option<Macs> {
        outbound.asked = now;
        if outbound.flight.is_some() || now < outbound.not_before {
            return None;
        }
        while let Some(bridge) = outbound.scope.pop_expired(now) {
            outbound.wants_full |= self.own.tally([bridge], outbound.scope.has_vteps).count > 0;
            outbound.is_in_doubt = true;
        }
        if outbound.wants_full {
            outbound.wants_full = false;
            outbound.full_from = Some(self.own.index);
            outbound.acknowledged = 0;
            outbound.cursors.clear();
        }
        let is_old = outbound.verified.is_some_and(|at| now >= at + VERIFY_INTERVAL);
        // Verify the member's set by digest only when no announcement is held back by the rate limit, because the
        // digests would not match.
        let verify = (is_old || outbound.is_in_doubt) && self.own.held.is_empty();
        let begins = outbound.acknowledged == 0;
        if outbound.floor == self.own.index && outbound.full_from.is_none() && !verify {
            return None;
        }
        let mut draft = Draft::default();
        let rest = self.gather(now, outbound, &mut draft);
        let complete = outbound.full_from.is_some_and(|from| rest.is_none_or(|next| next > from));
        if draft.is_empty() && rest.is_none() && !begins && !complete && !verify {
            outbound.advance(draft.cursors);
            outbound.floor = self.own.index;
            return None;
        }
        // Take the message number from the registry-wide counter, because a peer that was removed and added again still
        // remembers the earlier message numbers.
        self.messages += 1;
        outbound.number = self.messages;
        let settled = rest.is_none() && self.own.held.is_empty();
        let Draft { mut macs, cursors, .. } = draft;
        macs.incarnation = self.own.incarnation;
        macs.after = outbound.acknowledged;
        macs.upto = outbound.number;
        macs.complete = complete;
        macs.verifiable = settled;
        if settled {
            Tally { count: macs.count, digest: macs.digest } =
                self.own.tally(outbound.scope.iter(), outbound.scope.has_vteps);
        }
        outbound.flight = Some(Flight {
            incarnation: self.own.incarnation,
            upto: outbound.number,
            cursors: cursors.into_iter().collect(),
            complete,
            settled,
        });
        Some(macs)
    }

    /// Fills a message from the ports in round-robin order. Returns the lowest change number that did not fit.
    fn gather(&mut self, now: Duration, outbound: &mut Outbound, draft: &mut Draft) -> Option<u64> {
        let ports = self.own.logs.len();
        let mut waiting: Vec<usize> = (0..ports)
            .map(|step| (outbound.first_port + step) % ports)
            .filter(|port| self.own.logs[*port].last() > outbound.cursor(*port))
            .collect();
        outbound.first_port = waiting.first().map_or(0, |port| port + 1);
        let mut room = self.limits.batch.max(1);
        while room > 0 && !waiting.is_empty() {
            let share = (room / waiting.len()).max(1);
            waiting.retain(|port| {
                let quota = share.min(room);
                let (taken, exhausted) = self.gather_port(now, outbound, draft, *port, quota);
                room -= taken;
                !exhausted
            });
        }
        let next = |port: &usize| {
            let number = u32::try_from(*port).unwrap_or(u32::MAX);
            let at = draft.cursors.get(&number).copied();
            let at = at.unwrap_or_else(|| outbound.cursor(*port));
            let log = &self.own.logs[*port];
            log.entries.get(log.after(at)).map(|(index, _)| *index)
        };
        waiting.iter().filter_map(next).min()
    }

    /// Adds up to `quota` changes of one port. Returns their number, and whether the port has no more.
    fn gather_port(
        &mut self,
        now: Duration,
        outbound: &Outbound,
        draft: &mut Draft,
        port: usize,
        quota: usize,
    ) -> (usize, bool) {
        let number = u32::try_from(port).unwrap_or(u32::MAX);
        let from = draft.cursors.get(&number).copied();
        let mut at = from.unwrap_or_else(|| outbound.cursor(port));
        let silent_upto = outbound.full_from.unwrap_or(0);
        let log = std::mem::take(&mut self.own.logs[port]);
        let is_wanted = outbound.scope.has_vteps || !self.names.is_vtep(number);
        let mut taken = 0;
        let mut entries = log.entries.range(log.after(at)..);
        let mut exhausted = true;
        for &(index, id) in entries.by_ref() {
            if taken == quota {
                exhausted = false;
                break;
            }
            at = index;
            if !Own::is_current(&self.records, &log, (index, id)) {
                continue;
            }
            if id == PORT_GONE {
                if index > silent_upto {
                    let port = self.names.port_of(number).map(ToString::to_string);
                    draft.macs.gone_ports.extend(port);
                    taken += 1;
                }
                continue;
            }
            let entry = *self.records.announcement(id);
            if !entry.has(LIVE) && index <= silent_upto {
                continue;
            }
            let key = self.records.key_of(&entry);
            // Count skipped MACs too, to bound the time for which the registry is locked.
            taken += 1;
            // To a member that gets no MACs behind VTEPs, a move to one is a withdrawal.
            let is_news = is_wanted || entry.has(MOVED);
            if !is_news || !outbound.scope.contains(self.names.bridge_of(key.domain())) {
                continue;
            }
            let is_live = is_wanted && entry.has(LIVE);
            let group = draft.group(self, (key.domain(), entry.port, !is_live));
            group.macs.push(key.mac());
            if is_live {
                group.epochs.push(entry.version.epoch);
                group.ages_ms.push(self.records.age(now, &entry));
            }
            group.sequences.push(entry.version.sequence);
            self.records.announcement_mut(id).set(SENT, true);
            self.records.record_mut(entry.record).sent = true;
        }
        self.own.logs[port] = log;
        draft.cursors.insert(number, at);
        (taken, exhausted)
    }

    pub(super) fn due_for(&self, peer: NodeId) -> Option<Duration> {
        let held = self.own.held.front().map(|(until, ..)| *until);
        self.peers.get(&peer)?.outbound.due(held)
    }

    pub(super) fn handle_receipt(&mut self, peer: NodeId, receipt: Receipt) {
        let Some(peer) = self.peers.get_mut(&peer) else { return };
        let outbound = &mut peer.outbound;
        let Some(flight) = outbound.flight.take() else { return };
        if flight.incarnation != self.own.incarnation || outbound.wants_full {
            return;
        }
        if receipt.resync || receipt.incarnation != flight.incarnation || receipt.upto < flight.upto
        {
            outbound.resync();
            return;
        }
        outbound.acknowledged = flight.upto;
        outbound.advance(flight.cursors);
        if flight.complete {
            outbound.full_from = None;
        }
        if flight.settled {
            outbound.verified = Some(outbound.asked);
            (outbound.resyncs, outbound.is_in_doubt) = (0, false);
        }
        outbound.floor = outbound.covered(&self.own, &self.records);
        self.purge_tombstones();
    }

    pub(super) fn handle_loss(&mut self, peer: NodeId) {
        let Some(peer) = self.peers.get_mut(&peer) else { return };
        let outbound = &mut peer.outbound;
        if outbound.flight.take().is_some() {
            outbound.not_before = outbound.not_before.max(outbound.asked + BACKOFF);
        }
    }

    /// Removes the tombstones that every member has acknowledged. If an unresponsive member keeps more tombstones alive
    /// than there are live MACs, they are dropped anyway, and the member gets a full set when it returns.
    pub(super) fn purge_tombstones(&mut self) {
        while !self.own.tombstones.is_empty() {
            let floor = |outbound: &Outbound| {
                if outbound.wants_full { u64::MAX } else { outbound.floor }
            };
            let behind = self.peers.values_mut().map(|peer| &mut peer.outbound);
            let behind = behind.min_by_key(|outbound| floor(outbound));
            let upto = behind.as_ref().map_or(u64::MAX, |outbound| floor(outbound));
            self.own.purge_tombstones(&mut self.records, upto);
            let kept = self.own.tombstones.len() as u64;
            match behind {
                Some(outbound) if upto != u64::MAX && kept > TOMBSTONES_MIN.max(self.own.count) => {
                    outbound.wants_full = true;
                }
                _ => return,
            }
        }
    }

    /// Number of this host's announcements, including withdrawn ones. For tests.
    #[cfg(test)]
    pub(super) fn own_announcements(&self) -> usize {
        self.records.of_owner(super::records::OWN, |_| true).len()
    }
}
