//! Receives the announcements of other members.

use std::collections::BTreeSet;
use std::time::Duration;

use bridge_model::replicated::NodeId;
use bridge_model::types::{Name, VlanId};
use proto::cluster::Macs;
use proto::cluster::macs::Group;

use super::own::announcement_fingerprint;
use super::records::{Announcement, Key, LAST_SEQUENCE, OUTDATED, Version};
use super::{MacDomain, Receipt, Registry};

/// The receive state for one member's announcements.
#[derive(Debug, Default)]
pub(super) struct Inbound {
    incarnation: u64,
    /// The number of the member's last message that was applied.
    have: u64,
    /// The number of the latest full set (complete resend of the member's MACs).
    mark: u64,
    /// Whether a full set is being received.
    filling: bool,
    pub(super) count: u64,
    digest: u64,
    /// Number of MACs that were refused as excessive or implausible.
    pub(super) refused: u64,
    /// Whether some MACs were refused, so that the digest cannot match.
    pub(super) incomplete: bool,
}

impl Inbound {
    /// Whether no message has been applied yet.
    pub(super) fn is_blank(&self) -> bool {
        self.incarnation == 0
    }

    fn receipt(&self, resync: bool) -> Receipt {
        Receipt { incarnation: self.incarnation, upto: self.have, resync }
    }
}

/// Only a non-zero unicast address of 48 bits can be learned.
fn is_individual(mac: u64) -> bool {
    mac != 0 && mac >> 40 & 1 == 0 && mac >> 48 == 0
}

/// Parses a member's own port, or its tunnel to an external VTEP.
fn parse_port(text: &str) -> Option<Name> {
    match text.strip_prefix('@') {
        Some(tunnel) => Some(Name::of_peer(&tunnel.parse().ok()?)),
        None => text.parse().ok(),
    }
}

impl Registry {
    pub(super) fn apply_message(&mut self, now: Duration, from: NodeId, macs: &Macs) -> Receipt {
        let is_credible = self.is_credible(macs);
        let Some(peer) = self.peers.get_mut(&from) else {
            return Receipt { resync: true, ..Receipt::default() };
        };
        // Refuse an implausible message by requesting a resync, because this host may just be lagging behind the Raft
        // log. The sender retries with growing backoff.
        if !is_credible {
            let records = macs.groups.iter().map(|group| group.macs.len() as u64);
            peer.inbound.refused += records.sum::<u64>();
            return peer.inbound.receipt(true);
        }
        let (owner, inbound) = (peer.owner, &mut peer.inbound);
        // Ignore a delayed message from before the sender's restart.
        if macs.incarnation < inbound.incarnation || macs.incarnation == 0 {
            return inbound.receipt(false);
        }
        if macs.incarnation > inbound.incarnation {
            // The sender has restarted and lost its state, or this is its first message. Either way, send it the full
            // set of this host's MACs.
            peer.outbound.restart();
            self.restarts += 1;
            (inbound.incarnation, inbound.have, inbound.filling) = (macs.incarnation, 0, false);
        }
        if macs.after != 0 && (inbound.have == 0 || macs.after > inbound.have) {
            inbound.have = 0;
            return inbound.receipt(true);
        }
        // Ignore a delayed or duplicate message.
        if macs.upto <= inbound.have {
            return inbound.receipt(false);
        }
        if macs.wants_full {
            peer.outbound.restart();
            self.restarts += 1;
        }
        if macs.after == 0 {
            inbound.mark += 1;
            (inbound.filling, inbound.incomplete) = (true, false);
        }
        let mut inbound = std::mem::take(inbound);
        self.apply_gone_ports(owner, &mut inbound, &macs.gone_ports);
        for group in &macs.groups {
            self.apply_group(now, owner, &mut inbound, group);
        }
        inbound.have = macs.upto;
        if macs.complete && inbound.filling {
            let mark = inbound.mark;
            self.drop_matching(owner, &mut inbound, |_, set_number| set_number != mark);
            inbound.filling = false;
        }
        let differs = inbound.count != macs.count || inbound.digest != macs.digest;
        let is_comparable = macs.verifiable && !inbound.filling;
        inbound.incomplete &= differs || !is_comparable;
        // Refused MACs are not sent again, so ask for a full set once they would fit.
        let wrong = is_comparable
            && differs
            && (!inbound.incomplete || self.has_room(from, &inbound, macs.count));
        if wrong {
            inbound.have = 0;
        }
        let receipt = inbound.receipt(wrong);
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.inbound = inbound;
        }
        self.purge_tombstones();
        receipt
    }

    /// Whether the limits would admit a set of `count` MACs from a member, in place of its present set.
    fn has_room(&self, member: NodeId, inbound: &Inbound, count: u64) -> bool {
        let of_others = self.of_peers.saturating_sub(inbound.count);
        count <= self.limits.macs_per_peer
            && of_others.saturating_add(count) <= self.limits.macs_of_peers
            && self.has_room_for_names(member)
    }

    /// Whether a member may introduce another domain and another port.
    pub(super) fn has_room_for_names(&self, member: NodeId) -> bool {
        let (domains, ports) = (&self.names.domains, &self.names.ports);
        domains.introduced_by(member).max(ports.introduced_by(member)) < self.limits.names_per_peer
    }

    /// Whether the message's epochs and sequence numbers are within the range that a member can produce.
    fn is_credible(&self, macs: &Macs) -> bool {
        let last = self.last_epoch.unwrap_or(u64::MAX);
        let versions = |group: &Group| {
            group.epochs.iter().all(|epoch| *epoch <= last)
                && group.sequences.iter().all(|sequence| *sequence <= LAST_SEQUENCE)
        };
        macs.incarnation <= last && macs.groups.iter().all(versions)
    }

    fn apply_gone_ports(&mut self, owner: u16, inbound: &mut Inbound, ports: &[String]) {
        let ports: BTreeSet<u32> = ports
            .iter()
            .filter_map(|port| self.names.known_port(&port.parse().ok()?).map(|port| port.0))
            .collect();
        if !ports.is_empty() {
            self.drop_matching(owner, inbound, |port, _| ports.contains(&port));
        }
    }

    /// Drops an owner's announcements for which `matches` holds, given their port and full-set number.
    fn drop_matching(
        &mut self,
        owner: u16,
        inbound: &mut Inbound,
        matches: impl Fn(u32, u64) -> bool,
    ) {
        for id in self.records.of_owner(owner, |entry| matches(entry.port, entry.index)) {
            self.drop(inbound, id);
        }
    }

    fn drop(&mut self, inbound: &mut Inbound, id: u32) {
        let entry = *self.records.announcement(id);
        inbound.digest ^=
            announcement_fingerprint(&self.names, self.records.key_of(&entry), &entry);
        inbound.count = inbound.count.saturating_sub(1);
        self.of_peers = self.of_peers.saturating_sub(1);
        self.records.touch(entry.record, false);
        self.records.remove(id);
    }

    fn apply_group(&mut self, now: Duration, owner: u16, inbound: &mut Inbound, group: &Group) {
        let (Ok(bridge), Some(port)) = (group.bridge.parse::<Name>(), parse_port(&group.port))
        else {
            return;
        };
        let vid = u16::try_from(group.payload_vid).ok().and_then(|vid| VlanId::new(vid).ok());
        let named = MacDomain { bridge, payload_vid: vid };
        if group.gone {
            let Some(domain) = self.names.known_domain(&named) else { return };
            for mac in group.macs.iter().copied().filter(|mac| is_individual(*mac)) {
                let record = self.records.find(Key::new(domain.0, mac));
                if let Some(id) = record.and_then(|id| self.records.by_owner(id, owner)) {
                    self.drop(inbound, id);
                }
            }
            return;
        }
        let Some((domain, port)) = self.intern_names(owner, &named, &port) else {
            inbound.refused += group.macs.len() as u64;
            inbound.incomplete = true;
            return;
        };
        let entry = group.macs.iter().zip(&group.epochs).zip(&group.sequences);
        let ages = group.ages_ms.iter().copied().chain(std::iter::repeat(0));
        for (((mac, epoch), sequence), age) in entry.zip(ages) {
            let (key, version) =
                (Key::new(domain, *mac), Version { epoch: *epoch, sequence: *sequence });
            if is_individual(*mac)
                && let Some(news) = self.store(owner, inbound, key, version, port)
            {
                self.weigh(now, &news, age);
            }
        }
    }

    /// Returns the IDs of a member's domain and port, or `None` if it has introduced too many names.
    fn intern_names(&mut self, owner: u16, domain: &MacDomain, port: &Name) -> Option<(u32, u32)> {
        let (from, limit) = (self.records.node_of(owner), self.limits.names_per_peer);
        let names = &mut self.names;
        let fits = (names.known_domain(domain).is_some()
            || names.domains.introduced_by(from) < limit)
            && (names.known_port(port).is_some() || names.ports.introduced_by(from) < limit);
        fits.then(|| (names.domain(domain, Some(from)).0, names.port(port, Some(from)).0))
    }

    /// Stores a member's announcement of one MAC, and returns it unless it is known or refused.
    fn store(
        &mut self,
        owner: u16,
        inbound: &mut Inbound,
        key: Key,
        version: Version,
        port: u32,
    ) -> Option<Announcement> {
        let known = self.records.find(key);
        let known = known.and_then(|record| self.records.by_owner(record, owner));
        let id = if let Some(id) = known {
            let entry = *self.records.announcement(id);
            self.records.announcement_mut(id).index = inbound.mark;
            if entry.version == version && entry.port == port {
                return None;
            }
            inbound.digest ^= announcement_fingerprint(&self.names, key, &entry);
            let entry = self.records.announcement_mut(id);
            (entry.version, entry.port) = (version, port);
            entry.set(OUTDATED, false);
            id
        } else {
            if inbound.count >= self.limits.macs_per_peer
                || self.of_peers >= self.limits.macs_of_peers
            {
                inbound.refused += 1;
                inbound.incomplete = true;
                return None;
            }
            let record = self.records.find_or_add(key);
            inbound.count += 1;
            self.of_peers += 1;
            self.records.add(record, owner, version, port, inbound.mark)
        };
        let entry = *self.records.announcement(id);
        inbound.digest ^= announcement_fingerprint(&self.names, key, &entry);
        Some(entry)
    }

    /// Decides between this host's announcement of a MAC and a member's, which the member learned `age` milliseconds
    /// before it sent it.
    fn weigh(&mut self, now: Duration, news: &Announcement, age: u32) {
        let Self { names, records, .. } = self;
        let is_at_vtep = names.is_vtep(news.port);
        if let Some(own) = records.own(news.record) {
            let was_at_vtep = names.is_vtep(own.port);
            // Gateways that hear a MAC behind the same VTEP all announce it, each for as long as it hears it.
            if is_at_vtep && own.port == news.port {
                return records.touch(news.record, true);
            }
            // Delay makes news seem younger, never older. With a margin for rounding and drift, two hosts therefore
            // cannot both find their own frame newer.
            let own_age = records.age(now, &own);
            if (is_at_vtep || was_at_vtep) && own_age.saturating_add(2 + own_age / 256) < age {
                return self.own.prevail(names, records, now, news.record, own.port);
            }
            // A host may not know the version of a MAC behind a VTEP, and so cannot outrank it.
            let is_comparable = is_at_vtep || !was_at_vtep;
            if is_comparable && records.outranks(&own, news) {
                return;
            }
            self.own.gone(names, records, now, news.record);
        }
        if is_at_vtep {
            records.outdate(news.record, |old| old.port != news.port && old.version < news.version);
        }
        records.touch(news.record, true);
    }

    /// Drops all announcements of a former peer.
    pub(super) fn forget_owner(&mut self, owner: u16) {
        self.drop_matching(owner, &mut Inbound::default(), |_, _| true);
        self.records.hide(owner, false);
    }
}
