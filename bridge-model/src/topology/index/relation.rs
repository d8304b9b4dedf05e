//! A persistent one-to-many relation.

use std::collections::BTreeSet;

use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

/// A set of values for each key. No set is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Relation<K: Ord, V: Ord>(RedBlackTreeMapSync<K, RedBlackTreeSetSync<V>>);

impl<K: Ord, V: Ord> Default for Relation<K, V> {
    fn default() -> Self {
        Self(RedBlackTreeMapSync::new_sync())
    }
}

impl<K: Ord + Clone, V: Ord + Clone> Relation<K, V> {
    /// The values of `key`, ascending.
    pub(super) fn of(&self, key: &K) -> impl Iterator<Item = &V> + use<'_, K, V> {
        self.0.get(key).into_iter().flatten()
    }

    /// The values of `key` from `first` on, ascending.
    pub(super) fn starting_at(
        &self,
        key: &K,
        first: V,
    ) -> impl Iterator<Item = &V> + use<'_, K, V> {
        self.0.get(key).map(|values| values.range(first..)).into_iter().flatten()
    }

    /// The values of the keys from `first` on, each with its key, ascending.
    pub(super) fn pairs_from(&self, first: K) -> impl Iterator<Item = (&K, &V)> + use<'_, K, V> {
        self.0.range(first..).flat_map(|(key, values)| values.iter().map(move |value| (key, value)))
    }

    pub(super) fn count(&self, key: &K) -> usize {
        self.0.get(key).map_or(0, RedBlackTreeSetSync::size)
    }

    /// Replaces the (key, value) pairs of an object's old version with those of its new version. `pairs` lists the
    /// pairs of a version. No two objects may share a pair.
    pub(super) fn update<'a, T, I: IntoIterator<Item = (&'a K, V)>>(
        &mut self,
        (old, new): (Option<&'a T>, Option<&'a T>),
        pairs: impl Fn(&'a T) -> I,
    ) where
        K: 'a,
    {
        let mut gone: BTreeSet<_> = old.into_iter().flat_map(&pairs).collect();
        for pair in new.into_iter().flat_map(&pairs) {
            if !gone.remove(&pair) {
                self.insert(pair.0, pair.1);
            }
        }
        for (key, value) in gone {
            self.remove(key, &value);
        }
    }

    fn insert(&mut self, key: &K, value: V) {
        match self.0.get_mut(key) {
            Some(values) => values.insert_mut(value),
            None => self.0.insert_mut(key.clone(), std::iter::once(value).collect()),
        }
    }

    fn remove(&mut self, key: &K, value: &V) {
        let Some(values) = self.0.get_mut(key) else { return };
        values.remove_mut(value);
        if values.is_empty() {
            self.0.remove_mut(key);
        }
    }
}
