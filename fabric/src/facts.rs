//! A bounded map of controller state. Entries survive a controller restart, until a resync ends without repeating them.

use std::collections::BTreeMap;
use std::ops::RangeBounds;

#[derive(Debug)]
pub(crate) struct Facts<K, V, const LIMIT: usize> {
    /// Each value, with the resync round in which it was last set.
    entries: BTreeMap<K, (V, u32)>,
    round: u32,
    /// Whether an insert was refused in this round because the map was full.
    pub(crate) has_overflowed: bool,
}

impl<K, V, const LIMIT: usize> Default for Facts<K, V, LIMIT> {
    fn default() -> Self {
        Self { entries: BTreeMap::new(), round: 0, has_overflowed: false }
    }
}

impl<K: Ord + Clone, V: PartialEq, const LIMIT: usize> Facts<K, V, LIMIT> {
    /// Sets or removes a value. True if that changed anything.
    pub(crate) fn set(&mut self, key: K, value: Option<V>) -> bool {
        let Some(value) = value else { return self.entries.remove(&key).is_some() };
        if let Some(known) = self.entries.get_mut(&key) {
            return std::mem::replace(known, (value, self.round)).0 != known.0;
        }
        if self.entries.len() >= LIMIT {
            self.has_overflowed = true;
            return false;
        }
        self.entries.insert(key, (value, self.round));
        true
    }

    pub(crate) fn begin_round(&mut self) {
        self.round = self.round.wrapping_add(1);
        self.has_overflowed = false;
    }

    /// Removes the entries that were not set in this round, and returns their keys.
    pub(crate) fn sweep(&mut self) -> Vec<K> {
        let stale = self.entries.extract_if(.., |_, (_, round)| *round != self.round);
        stale.map(|(key, _)| key).collect()
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        self.entries.get(key).map(|(value, _)| value)
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn range(&self, keys: impl RangeBounds<K>) -> impl Iterator<Item = (&K, &V)> {
        self.entries.range(keys).map(|(key, (value, _))| (key, value))
    }
}
