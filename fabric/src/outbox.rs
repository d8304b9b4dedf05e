//! Events queued for a controller. There is at most one per MAC or address, so a slow reader cannot make the queue grow.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use bridge_model::types::{IndividualMac, Vni};

use crate::{Event, MacKey, Owner, Site};

/// Maximum number of MACs in one batch of events.
const BATCH: usize = 4000;

#[derive(Debug)]
pub(crate) struct Outbox {
    pub(crate) is_site_due: bool,
    is_synced_due: bool,
    macs: BTreeMap<MacKey, MacChange>,
    pub(crate) addresses: BTreeMap<(Vni, IpAddr), Option<Owner>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MacChange {
    Added,
    Removed,
    Readded,
}

impl Outbox {
    pub(crate) fn new(local: &BTreeSet<MacKey>) -> Self {
        let macs = local.iter().map(|key| (*key, MacChange::Added)).collect();
        Self { is_site_due: true, is_synced_due: true, macs, addresses: BTreeMap::new() }
    }

    /// Records that a MAC has become local, or is no longer local.
    pub(crate) fn record(&mut self, key: MacKey, is_local: bool) {
        match (self.macs.get(&key), is_local) {
            (None, true) => self.macs.insert(key, MacChange::Added),
            (Some(_), true) => self.macs.insert(key, MacChange::Readded),
            (Some(MacChange::Added), false) => self.macs.remove(&key),
            (_, false) => self.macs.insert(key, MacChange::Removed),
        };
    }

    /// Whether any event is pending. `is_complete` says whether all local MACs are known.
    pub(crate) fn has_events(&self, is_complete: bool) -> bool {
        self.is_site_due
            || !self.macs.is_empty()
            || !self.addresses.is_empty()
            || self.is_synced_due && is_complete
    }

    pub(crate) fn take(&mut self, site: &Site, is_complete: bool) -> Vec<Event> {
        let mut events = Vec::new();
        if std::mem::take(&mut self.is_site_due) {
            events.push(Event::Site(site.clone()));
        }
        for ((vni, mac), change) in std::iter::from_fn(|| self.macs.pop_first()).take(BATCH) {
            let event = if change == MacChange::Removed { Event::MacGone } else { Event::Mac };
            events.extend(IndividualMac::try_from(mac).map(|mac| event(vni, mac)));
        }
        let addresses = std::iter::from_fn(|| self.addresses.pop_first()).take(BATCH);
        events.extend(addresses.map(|((vni, ip), owner)| Event::Address(vni, ip, owner)));
        if is_complete && self.macs.is_empty() && std::mem::take(&mut self.is_synced_due) {
            events.push(Event::Synced);
        }
        events
    }
}
