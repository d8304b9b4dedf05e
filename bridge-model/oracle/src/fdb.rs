//! MAC tables.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::compile::BridgePortKey;
use bridge_model::types::IndividualMac;

/// The bridge port and time at which a MAC was last seen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) bridge_port: BridgePortKey,
    pub(super) seen: Duration,
}

/// The MACs that one learning domain knows.
#[derive(Clone, Debug, Default)]
pub(super) struct Fdb(BTreeMap<IndividualMac, Entry>);

impl Fdb {
    pub(super) fn get(&self, mac: IndividualMac) -> Option<&BridgePortKey> {
        self.0.get(&mac).map(|entry| &entry.bridge_port)
    }

    pub(super) fn learn(&mut self, now: Duration, mac: IndividualMac, bridge_port: &BridgePortKey) {
        self.0.insert(mac, Entry { bridge_port: bridge_port.clone(), seen: now });
    }

    pub(super) fn forget(&mut self, mac: IndividualMac) {
        self.0.remove(&mac);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (IndividualMac, &Entry)> {
        self.0.iter().map(|(mac, entry)| (*mac, entry))
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Removes the entries that were idle for longer than `ageing`.
    pub(super) fn expire(&mut self, now: Duration, ageing: Duration) {
        self.0.retain(|_, entry| now.saturating_sub(entry.seen) <= ageing);
    }

    pub(super) fn retain(&mut self, mut keeps: impl FnMut(&BridgePortKey) -> bool) {
        self.0.retain(|_, entry| keeps(&entry.bridge_port));
    }

    pub(super) fn count(&self, is_selected: impl Fn(&BridgePortKey) -> bool) -> usize {
        self.0.values().filter(|entry| is_selected(&entry.bridge_port)).count()
    }
}
