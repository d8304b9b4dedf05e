//! What a controller has yet to hear. It holds one state for each MAC, so a slow reader cannot make it grow.

use std::collections::{BTreeMap, BTreeSet};

use bridge_model::types::IndividualMac;

use crate::{Event, MacKey, Site};

/// The most MACs in one batch of events.
const BATCH: usize = 4000;

#[derive(Debug)]
pub(crate) struct Outbox {
    pub(crate) is_site_due: bool,
    is_synced_due: bool,
    macs: BTreeMap<MacKey, News>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum News {
    Came,
    Went,
    Returned,
}

impl Outbox {
    pub(crate) fn new(local: &BTreeSet<MacKey>) -> Self {
        let macs = local.iter().map(|key| (*key, News::Came)).collect();
        Self { is_site_due: true, is_synced_due: true, macs }
    }

    /// A MAC has become local, or has ceased to be.
    pub(crate) fn note(&mut self, key: MacKey, is_local: bool) {
        match (self.macs.get(&key), is_local) {
            (None, true) => self.macs.insert(key, News::Came),
            (Some(_), true) => self.macs.insert(key, News::Returned),
            (Some(News::Came), false) => self.macs.remove(&key),
            (_, false) => self.macs.insert(key, News::Went),
        };
    }

    /// `is_complete`: all local MACs are known.
    pub(crate) fn has_events(&self, is_complete: bool) -> bool {
        self.is_site_due || !self.macs.is_empty() || self.is_synced_due && is_complete
    }

    pub(crate) fn take(&mut self, site: &Site, is_complete: bool) -> Vec<Event> {
        let mut events = Vec::new();
        if std::mem::take(&mut self.is_site_due) {
            events.push(Event::Site(site.clone()));
        }
        for ((vni, mac), news) in std::iter::from_fn(|| self.macs.pop_first()).take(BATCH) {
            let event = if news == News::Went { Event::MacGone } else { Event::Mac };
            events.extend(IndividualMac::try_from(mac).map(|mac| event(vni, mac)));
        }
        if is_complete && self.macs.is_empty() && std::mem::take(&mut self.is_synced_due) {
            events.push(Event::Synced);
        }
        events
    }
}
