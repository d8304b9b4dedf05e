//! Releases the IDs of the domains, bridges, ports and members to which nothing refers any more.
//!
//! One scan marks the IDs in use, so that announcements need no reference counts.

use std::time::Duration;

use super::own::PortLog;
use super::{DomainId, Registry};

/// Minimum time between two scans.
const INTERVAL: Duration = Duration::from_secs(1);
/// A scan is due once the IDs have grown by `names_per_peer` divided by this.
const SCANS_PER_LIMIT: u32 = 16;

/// The time of the last scan, and the number of IDs that it left.
#[derive(Debug, Default)]
pub(super) struct LastScan {
    at: Duration,
    ids: usize,
}

/// The IDs in use, each list indexed by ID.
pub(super) struct Used {
    pub(super) domains: Vec<bool>,
    pub(super) ports: Vec<bool>,
    pub(super) owners: Vec<bool>,
}

/// Marks an ID as used. A sentinel, which is beyond every list, marks nothing.
pub(super) fn mark(used: &mut [bool], id: impl Into<u32>) {
    if let Some(is_used) = used.get_mut(id.into() as usize) {
        *is_used = true;
    }
}

impl Registry {
    /// Releases unused IDs for reuse, if enough have been assigned since the last time. Call it periodically.
    ///
    /// If it returns true, the caller must forget all port IDs, and each domain ID for which [`Registry::domain_of`]
    /// now returns `None`. The domains in `kept` stay.
    pub fn release_ids(&mut self, now: Duration, kept: impl IntoIterator<Item = DomainId>) -> bool {
        let step = (self.limits.names_per_peer / SCANS_PER_LIMIT).max(1) as usize;
        let is_due = self.id_count() >= self.last_scan.ids + step
            || self.peers.keys().any(|peer| !self.has_room_for_names(*peer));
        if !is_due || now < self.last_scan.at + INTERVAL {
            return false;
        }
        let mut used = self.records.used(self.names.domains.range(), self.names.ports.range());
        let mut bridges = vec![false; self.names.bridges.range()];
        for domain in kept {
            mark(&mut used.domains, domain.0);
        }
        for (domain, _) in (0..).zip(&used.domains).filter(|(_, is_used)| **is_used) {
            mark(&mut bridges, self.names.bridge_of(domain));
        }
        for peer in self.peers.values_mut() {
            mark(&mut used.owners, peer.owner);
            for bridge in peer.outbound.scope.iter() {
                mark(&mut bridges, bridge);
            }
            let gone = peer.outbound.untold_gone_ports(&self.own);
            // A member that stays away would keep every name alive. It gets a full set when it returns.
            if gone.len() > self.limits.names_per_peer as usize {
                peer.outbound.wants_full = true;
                continue;
            }
            for port in gone {
                mark(&mut used.ports, port);
            }
        }
        for (log, _) in self.own.logs.iter_mut().zip(&used.ports).filter(|(_, is_used)| !**is_used)
        {
            *log = PortLog::default();
        }
        self.names.domains.retain(&used.domains);
        self.names.bridges.retain(&bridges);
        self.names.ports.retain(&used.ports);
        self.records.retain_owners(&used.owners);
        self.last_scan = LastScan { at: now, ids: self.id_count() };
        true
    }

    fn id_count(&self) -> usize {
        self.names.count() + self.records.owner_count()
    }
}
