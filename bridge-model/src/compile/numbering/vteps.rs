//! The IDs of the bridge ports that lead to external VTEPs.
//!
//! A gateway can have a million of these, and no assignment or failure of a gateway changes one. So they are arrays
//! beside a list of keys that learning domains share, and an unchanged list is recognised by its address.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use super::keys::BridgePortKey;
use crate::types::{BridgePortId, Name};

/// The keys of the external VTEPs of a learning domain, ascending.
pub(crate) type VtepKeys = Arc<Vec<BridgePortKey>>;

/// In place of an ID that is retired or not assigned yet. No bridge port has it.
const NONE: BridgePortId = BridgePortId(0);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct VtepIds {
    /// The number of keys that have an ID. After a compile all have one.
    assigned: usize,
    /// Whether learning was disabled at the last compile.
    is_unlearned: bool,
    keys: VtepKeys,
    /// The ID of each key.
    ids: Vec<BridgePortId>,
    /// By ID, the position of its key. An element counts only if `ids` agrees.
    positions: Vec<u16>,
}

impl VtepIds {
    /// The IDs, in the order of their keys.
    pub(crate) fn ids(&self) -> &[BridgePortId] {
        &self.ids
    }

    /// One more than the highest ID; 0 without VTEPs.
    pub(crate) const fn id_limit(&self) -> usize {
        self.positions.len()
    }

    pub(super) const fn assigned(&self) -> usize {
        self.assigned
    }

    pub(super) fn keys(&self) -> &[BridgePortKey] {
        &self.keys
    }

    pub(super) fn id(&self, key: &BridgePortKey) -> Option<BridgePortId> {
        self.ids.get(self.keys.binary_search(key).ok()?).copied().filter(|id| *id != NONE)
    }

    pub(super) fn key(&self, id: BridgePortId) -> Option<&BridgePortKey> {
        let at = usize::from(*self.positions.get(id.index())?);
        self.keys.get(at).filter(|_| id != NONE && self.ids[at] == id)
    }

    /// The position of the VTEP with this port name; empty if it is not here.
    pub(super) fn position_of(&self, port: &Name) -> Range<usize> {
        let at = self.keys.binary_search(&BridgePortKey::Peer(port.clone()));
        at.map_or(0..0, |at| at..at + 1)
    }

    /// Takes the IDs of the keys at `positions` away, and returns them.
    pub(super) fn retire(&mut self, positions: Range<usize>) -> Vec<BridgePortId> {
        let taken = self.ids[positions].iter_mut().map(|id| std::mem::replace(id, NONE));
        let retired: Vec<BridgePortId> = taken.filter(|id| *id != NONE).collect();
        self.assigned -= retired.len();
        retired
    }

    /// Whether [`follow`](Self::follow) and [`assign`](Self::assign) are known to change nothing.
    pub(super) fn matches(&self, wanted: WantedVteps<'_>, moved: &BTreeSet<Name>) -> bool {
        self.keys.is_empty() && wanted.keys.is_empty()
            || Arc::ptr_eq(&self.keys, wanted.keys)
                && (self.assigned, self.is_unlearned) == (self.keys.len(), wanted.is_unlearned)
                && moved.iter().all(|port| self.position_of(port).is_empty())
    }

    /// Switches to the `wanted` keys, and returns the IDs that they do not keep.
    pub(super) fn follow(
        &mut self,
        wanted: WantedVteps<'_>,
        moved: &BTreeSet<Name>,
    ) -> Vec<BridgePortId> {
        let WantedVteps { keys, is_unlearned } = wanted;
        let mut ids = vec![NONE; keys.len()];
        if self.is_unlearned == is_unlearned {
            let mut old = self.keys.iter().zip(&mut self.ids).peekable();
            for (key, id) in keys.iter().zip(&mut ids) {
                while old.next_if(|(known, _)| *known < key).is_some() {}
                if let Some((_, kept)) = old.next_if(|(known, _)| *known == key)
                    && !key.port().is_some_and(|port| moved.contains(port))
                {
                    std::mem::swap(id, kept);
                }
            }
        }
        self.assigned = ids.iter().filter(|id| **id != NONE).count();
        (self.keys, self.is_unlearned) = (Arc::clone(keys), is_unlearned);
        let mut retired = std::mem::replace(&mut self.ids, ids);
        retired.retain(|id| *id != NONE);
        retired
    }

    /// Gives an ID to each key at `positions` that has none. Call [`index`](Self::index) after the last.
    pub(super) fn assign<E>(
        &mut self,
        positions: Range<usize>,
        mut take: impl FnMut() -> Result<BridgePortId, E>,
    ) -> Result<(), E> {
        for id in self.ids[positions].iter_mut().filter(|id| **id == NONE) {
            *id = take()?;
            self.assigned += 1;
        }
        Ok(())
    }

    /// Rebuilds the look-up by ID.
    pub(super) fn index(&mut self) {
        self.positions = vec![0; self.ids.iter().max().map_or(0, |id| id.index() + 1)];
        for (id, at) in self.ids.iter().zip(0..) {
            self.positions[id.index()] = at;
        }
    }
}

/// The external VTEPs that a compile gives a learning domain.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WantedVteps<'a> {
    pub(crate) keys: &'a VtepKeys,
    /// Whether learning is disabled on them.
    pub(crate) is_unlearned: bool,
}

/// Merges the keys of `vteps` with the ascending `others`. Yields the positions of the VTEPs before each of `others`,
/// and at last those after all of them.
pub(crate) fn interleave<'k, T>(
    vteps: &[BridgePortKey],
    others: impl IntoIterator<Item = (&'k BridgePortKey, T)>,
) -> impl Iterator<Item = (Range<usize>, Option<(&'k BridgePortKey, T)>)> {
    let mut start = 0;
    others.into_iter().map(Some).chain([None]).map(move |other| {
        let end = match &other {
            Some((key @ BridgePortKey::Peer(_), _)) => vteps.partition_point(|vtep| vtep < *key),
            Some((BridgePortKey::Standby(..), _)) | None => vteps.len(),
            Some(_) => 0,
        };
        (std::mem::replace(&mut start, end)..end, other)
    })
}
