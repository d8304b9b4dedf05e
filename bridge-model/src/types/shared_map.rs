//! An ordered map whose clones share their entries and can be diffed quickly.

use std::borrow::Borrow;
use std::collections::BTreeSet;
use std::ops::{Index, RangeBounds};
use std::sync::Arc;
use std::{fmt, iter, ptr, vec};

use rpds::{ListSync, RedBlackTreeMapSync};

/// Maximum number of writes in a map's journal. A full journal is discarded, and the next comparison with an earlier
/// clone then visits every entry.
const JOURNAL_CAPACITY: usize = 4096;

/// A persistent ordered map with the interface of `BTreeMap`. A clone is O(1), and a write O(log n).
///
/// If two maps descend from one clone, [`diff`](Self::diff) and `==` take time proportional to the number of writes
/// since that clone.
pub struct SharedMap<K: Ord, V> {
    entries: RedBlackTreeMapSync<K, V>,
    /// An identity token, shared by all maps whose journals start from the same entries.
    origin: Arc<()>,
    /// The keys written since the origin, newest first. Clones share the tail of the list.
    journal: ListSync<K>,
}

impl<K: Ord, V> SharedMap<K, V> {
    /// An empty map.
    pub fn new() -> Self {
        let entries = RedBlackTreeMapSync::new_sync();
        Self { entries, origin: Arc::new(()), journal: ListSync::new_sync() }
    }

    /// The number of entries.
    pub fn len(&self) -> usize {
        self.entries.size()
    }

    /// Whether there is no entry.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The value of `key`.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.entries.get(key)
    }

    /// The stored key that equals `key`, and its value.
    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        self.entries.get_key_value(key)
    }

    /// Whether `key` has a value.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.entries.contains_key(key)
    }

    /// The entries, ascending.
    pub fn iter(&self) -> <&Self as IntoIterator>::IntoIter {
        self.entries.iter()
    }

    /// The keys, ascending.
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> + ExactSizeIterator {
        self.entries.keys()
    }

    /// The values, by ascending key.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> + ExactSizeIterator {
        self.entries.values()
    }

    /// The entries whose keys are in `range`, ascending.
    pub fn range(&self, range: impl RangeBounds<K>) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        self.entries.range(range)
    }

    /// Whether `other` is a clone of this map, and neither was written since.
    pub fn is_clone_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.origin, &other.origin)
            && self.journal.first().map(ptr::from_ref) == other.journal.first().map(ptr::from_ref)
    }

    /// The keys whose values differ, ascending, each with its value here and in `newer`.
    pub fn diff<'a>(&'a self, newer: &'a Self) -> Vec<(&'a K, Option<&'a V>, Option<&'a V>)>
    where
        V: PartialEq,
    {
        let differs = |(_, old, new): &(_, Option<&V>, Option<&V>)| !same(*old, *new);
        match self.written_since_fork(newer) {
            Some(keys) => {
                let pairs = keys.into_iter().map(|key| (key, self.get(key), newer.get(key)));
                pairs.filter(differs).collect()
            }
            None => self.side_by_side(newer).filter(differs).collect(),
        }
    }

    /// The keys written in either map since their last common state, or `None` if their journals have no common origin.
    fn written_since_fork<'a>(&'a self, other: &'a Self) -> Option<BTreeSet<&'a K>> {
        if !Arc::ptr_eq(&self.origin, &other.origin) {
            return None;
        }
        let (mut ours, mut theirs) = (self.journal.iter(), other.journal.iter());
        let shorter = self.journal.len().min(other.journal.len());
        let mut keys: BTreeSet<_> = ours.by_ref().take(self.journal.len() - shorter).collect();
        keys.extend(theirs.by_ref().take(other.journal.len() - shorter));
        let forked = ours.zip(theirs).take_while(|(a, b)| !ptr::eq(*a, *b));
        keys.extend(forked.flat_map(|(a, b)| [a, b]));
        Some(keys)
    }

    fn side_by_side<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = (&'a K, Option<&'a V>, Option<&'a V>)> {
        let (mut ours, mut theirs) = (self.iter().peekable(), other.iter().peekable());
        iter::from_fn(move || {
            let key = ours.peek().into_iter().chain(theirs.peek()).map(|entry| entry.0).min()?;
            let old = ours.next_if(|entry| entry.0 == key).map(|entry| entry.1);
            let new = theirs.next_if(|entry| entry.0 == key).map(|entry| entry.1);
            Some((key, old, new))
        })
    }
}

fn same<V: PartialEq>(a: Option<&V>, b: Option<&V>) -> bool {
    a.map(ptr::from_ref) == b.map(ptr::from_ref) || a == b
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    /// Sets the value of `key`, and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let previous = self.get(&key).cloned();
        self.record(&key);
        self.entries.insert_mut(key, value);
        previous
    }

    /// Removes `key`, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (stored, value) = self.get_key_value(key).map(|(k, v)| (k.clone(), v.clone()))?;
        self.record(&stored);
        self.entries.remove_mut(key);
        Some(value)
    }

    /// The value of `key`, which is copied first if another map shares it.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let stored = self.get_key_value(key)?.0.clone();
        self.record(&stored);
        self.entries.get_mut(key)
    }

    /// Keeps the entries that `keep` accepts.
    pub fn retain(&mut self, mut keep: impl FnMut(&K, &V) -> bool) {
        let refused = self.iter().filter(|(key, value)| !keep(key, value));
        for key in refused.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.remove(&key);
        }
    }

    /// Changes every value.
    pub fn update_all(&mut self, mut update: impl FnMut(&mut V)) {
        for key in self.keys().cloned().collect::<Vec<_>>() {
            if let Some(value) = self.get_mut(&key) {
                update(value);
            }
        }
    }

    /// Removes every entry.
    pub fn clear(&mut self) {
        *self = Self::new();
    }

    fn record(&mut self, key: &K) {
        if self.journal.len() == JOURNAL_CAPACITY {
            self.origin = Arc::new(());
        }
        if Arc::get_mut(&mut self.origin).is_some() {
            // No clone is left to compare with, so the journal can be discarded.
            self.journal = ListSync::new_sync();
        } else {
            self.journal.push_front_mut(key.clone());
        }
    }
}

impl<K: Ord, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Ord, V> Clone for SharedMap<K, V> {
    fn clone(&self) -> Self {
        let (entries, journal) = (self.entries.clone(), self.journal.clone());
        Self { entries, origin: Arc::clone(&self.origin), journal }
    }
}

impl<K: Ord, V: PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.diff(other).is_empty()
    }
}

impl<K: Ord, V: Eq> Eq for SharedMap<K, V> {}

impl<K: Ord + fmt::Debug, V: fmt::Debug> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl<K: Ord + Borrow<Q>, Q: Ord + ?Sized, V> Index<&Q> for SharedMap<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        &self.entries[key]
    }
}

impl<'a, K: Ord, V> IntoIterator for &'a SharedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = <&'a RedBlackTreeMapSync<K, V> as IntoIterator>::IntoIter;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// Yields copies, since other maps may share the entries.
impl<K: Ord + Clone, V: Clone> IntoIterator for SharedMap<K, V> {
    type Item = (K, V);
    type IntoIter = vec::IntoIter<(K, V)>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter().map(|(key, value)| (key.clone(), value.clone())).collect::<Vec<_>>().into_iter()
    }
}

impl<K: Ord + Clone, V: Clone> Extend<(K, V)> for SharedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.record(&key);
            self.entries.insert_mut(key, value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SharedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        Self { entries: entries.into_iter().collect(), ..Self::new() }
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for SharedMap<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        entries.into_iter().collect()
    }
}

#[cfg(test)]
mod tests;
