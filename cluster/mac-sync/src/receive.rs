//! Receives the announcements of other members.

use std::collections::BTreeSet;
use std::time::Duration;

use bridge_model::replicated::NodeId;
use bridge_model::types::{Name, VlanId};
use proto::cluster::Macs;
use proto::cluster::macs::Group;

use super::own::print_of;
use super::records::{Key, LAST_SEQUENCE, LIVE, OWN, Version};
use super::{MacDomain, Receipt, Registry};

/// What one member announces.
#[derive(Debug, Default)]
pub(super) struct Inbound {
    incarnation: u64,
    /// The number of its last message that was taken in.
    have: u64,
    /// The number of the full set that came last.
    mark: u64,
    /// It is under way.
    filling: bool,
    pub(super) count: u64,
    digest: u64,
    /// MACs that were not taken in: there were too many, or they cannot be.
    pub(super) refused: u64,
    /// Domains and ports that nobody had named before.
    domains: u32,
    ports: u32,
    /// Some are missing, so the digest cannot be right.
    incomplete: bool,
}

impl Inbound {
    /// No message was taken in yet.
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

impl Registry {
    pub(super) fn take_in(&mut self, now: Duration, from: NodeId, macs: &Macs) -> Receipt {
        let is_credible = self.is_credible(macs);
        let Some(peer) = self.peers.get_mut(&from) else {
            return Receipt { resync: true, ..Receipt::default() };
        };
        // All of it is said again, later and later: perhaps it is this host that lags behind.
        if !is_credible {
            let records = macs.groups.iter().map(|group| group.macs.len() as u64);
            peer.inbound.refused += records.sum::<u64>();
            return peer.inbound.receipt(true);
        }
        let (owner, inbound) = (peer.owner, &mut peer.inbound);
        // Late, from before its restart.
        if macs.incarnation < inbound.incarnation || macs.incarnation == 0 {
            return inbound.receipt(false);
        }
        if macs.incarnation > inbound.incarnation {
            // It has restarted and knows nothing, or has told us for the first time.
            peer.outbound.restart();
            self.restarts += 1;
            (inbound.incarnation, inbound.have, inbound.filling) = (macs.incarnation, 0, false);
        }
        if macs.after != 0 && (inbound.have == 0 || macs.after > inbound.have) {
            inbound.have = 0;
            return inbound.receipt(true);
        }
        // Late, or twice.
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
        self.take_in_gone_ports(owner, &mut inbound, &macs.gone_ports);
        for group in &macs.groups {
            self.take_in_group(now, owner, &mut inbound, group);
        }
        inbound.have = macs.upto;
        if macs.complete && inbound.filling {
            let mark = inbound.mark;
            self.drop_of(owner, &mut inbound, |_, said_in| said_in != mark);
            inbound.filling = false;
        }
        let differs = inbound.count != macs.count || inbound.digest != macs.digest;
        let wrong = macs.verifiable && !inbound.filling && !inbound.incomplete && differs;
        if wrong {
            inbound.have = 0;
        }
        let receipt = inbound.receipt(wrong);
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.inbound = inbound;
        }
        self.bury();
        receipt
    }

    /// Whether its versions are such as members give.
    fn is_credible(&self, macs: &Macs) -> bool {
        let last = self.last_epoch.unwrap_or(u64::MAX);
        let versions = |group: &Group| {
            group.epochs.iter().all(|epoch| *epoch <= last)
                && group.sequences.iter().all(|sequence| *sequence <= LAST_SEQUENCE)
        };
        macs.incarnation <= last && macs.groups.iter().all(versions)
    }

    fn take_in_gone_ports(&mut self, owner: u16, inbound: &mut Inbound, ports: &[String]) {
        let ports: BTreeSet<u32> = ports
            .iter()
            .filter_map(|port| self.names.known_port(&port.parse().ok()?).map(|port| port.0))
            .collect();
        if !ports.is_empty() {
            self.drop_of(owner, inbound, |port, _| ports.contains(&port));
        }
    }

    /// Forgets what an owner announces behind ports, or said in full sets, for which `goes` holds.
    fn drop_of(&mut self, owner: u16, inbound: &mut Inbound, goes: impl Fn(u32, u64) -> bool) {
        for id in self.records.of_owner(owner, |said| goes(said.port, said.index)) {
            self.drop(inbound, id);
        }
    }

    fn drop(&mut self, inbound: &mut Inbound, id: u32) {
        let said = *self.records.announcement(id);
        inbound.digest ^= print_of(&self.names, self.records.key_of(&said), &said);
        inbound.count = inbound.count.saturating_sub(1);
        self.of_peers = self.of_peers.saturating_sub(1);
        self.records.touch(said.record, false);
        self.records.remove(id);
    }

    fn take_in_group(&mut self, now: Duration, owner: u16, inbound: &mut Inbound, group: &Group) {
        let (Ok(bridge), Ok(port)) = (group.bridge.parse::<Name>(), group.port.parse::<Name>())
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
        let Some((domain, port)) = self.number(inbound, &named, &port) else {
            inbound.refused += group.macs.len() as u64;
            inbound.incomplete = true;
            return;
        };
        let said = group.macs.iter().zip(&group.epochs).zip(&group.sequences);
        for ((mac, epoch), sequence) in said {
            if is_individual(*mac) {
                let version = Version { epoch: *epoch, sequence: *sequence };
                self.announce(now, (owner, inbound), Key::new(domain, *mac), (version, port));
            }
        }
    }

    /// The numbers of a domain and a port of a member, unless it names too many that nobody knows:
    /// numbers are never taken back.
    fn number(
        &mut self,
        inbound: &mut Inbound,
        domain: &MacDomain,
        port: &Name,
    ) -> Option<(u32, u32)> {
        let limit = self.limits.names_per_peer;
        let takes = |used: &mut u32| {
            let room = *used < limit;
            *used += u32::from(room);
            room
        };
        let domain = match self.names.known_domain(domain) {
            Some(id) => id,
            None => takes(&mut inbound.domains).then(|| self.names.domain(domain))?,
        };
        let port = match self.names.known_port(port) {
            Some(id) => id,
            None => takes(&mut inbound.ports).then(|| self.names.port(port))?,
        };
        Some((domain.0, port.0))
    }

    /// A member announces a MAC.
    fn announce(
        &mut self,
        now: Duration,
        (owner, inbound): (u16, &mut Inbound),
        key: Key,
        (version, port): (Version, u32),
    ) {
        let known = self.records.find(key);
        let known = known.and_then(|record| self.records.by_owner(record, owner));
        let id = if let Some(id) = known {
            let said = *self.records.announcement(id);
            self.records.announcement_mut(id).index = inbound.mark;
            if said.version == version && said.port == port {
                return;
            }
            inbound.digest ^= print_of(&self.names, key, &said);
            let said = self.records.announcement_mut(id);
            (said.version, said.port) = (version, port);
            id
        } else {
            if inbound.count >= self.limits.macs_per_peer
                || self.of_peers >= self.limits.macs_of_peers
            {
                inbound.refused += 1;
                inbound.incomplete = true;
                return;
            }
            let record = self.records.find_or_add(key);
            inbound.count += 1;
            self.of_peers += 1;
            self.records.add((record, owner), version, (port, inbound.mark))
        };
        let said = *self.records.announcement(id);
        inbound.digest ^= print_of(&self.names, key, &said);
        let own = self.records.by_owner(said.record, OWN);
        let own = own.map(|own| *self.records.announcement(own)).filter(|own| own.has(LIVE));
        if own.is_some_and(|own| self.records.outranks(&own, &said)) {
            return;
        }
        if own.is_some() {
            self.own.gone((&self.names, &mut self.records), now, said.record);
        }
        self.records.touch(said.record, true);
    }

    /// What a former member announced is void.
    pub(super) fn forget_owner(&mut self, owner: u16) {
        self.drop_of(owner, &mut Inbound::default(), |_, _| true);
        self.records.hide(owner, false);
    }
}
