//! The object changes of one history record.
//!
//! An [`ObjectChange`] takes ten or more times the memory of its encoding, and a history holds 200,000 of them. They are
//! therefore kept in packed blocks, and a reader unpacks only the blocks that it needs.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use super::{Object, ObjectChange};
use crate::topology::{Bridge, Kind, ObjectRef};
use crate::types::{Name, Vni};

/// Number of changes in each block but the last.
const BLOCK: usize = 64;

/// Converts changes to bytes and back. The format is not this crate's concern.
pub trait Packing: Sync {
    fn pack(&self, changes: &[ObjectChange]) -> Box<[u8]>;
    /// Reverses [`Packing::pack`].
    fn unpack(&self, bytes: &[u8]) -> Vec<ObjectChange>;
}

enum Content {
    Plain(Vec<ObjectChange>),
    Packed(Box<[u8]>, &'static dyn Packing),
}

struct Block {
    first: ObjectRef,
    /// The kinds of the objects, one bit each.
    kinds: u32,
    content: Content,
}

impl Block {
    fn changes(&self) -> Vec<ObjectChange> {
        match &self.content {
            Content::Plain(changes) => changes.clone(),
            Content::Packed(bytes, packing) => packing.unpack(bytes),
        }
    }
}

fn bits(kinds: impl IntoIterator<Item = Kind>) -> u32 {
    kinds.into_iter().fold(0, |bits, kind| bits | 1 << kind as u32)
}

/// A list of object changes, in the order of [`ObjectRef`]. Equality ignores whether it is packed.
#[derive(Clone, Default)]
pub struct Changes {
    blocks: Arc<[Block]>,
    count: usize,
    released_vnis: Arc<[(Vni, Name)]>,
}

impl Changes {
    /// Packs the changes as they come, so that they are never all in memory.
    pub fn packed(
        changes: impl IntoIterator<Item = ObjectChange>,
        packing: &'static dyn Packing,
    ) -> Self {
        Self::new(changes, |block| Content::Packed(packing.pack(&block), packing))
    }

    fn new(
        changes: impl IntoIterator<Item = ObjectChange>,
        keep: impl Fn(Vec<ObjectChange>) -> Content,
    ) -> Self {
        let mut changes = changes.into_iter().fuse();
        let (mut blocks, mut count, mut released_vnis) = (Vec::new(), 0, Vec::new());
        loop {
            let block: Vec<_> = changes.by_ref().take(BLOCK).collect();
            let Some(first) = block.first().map(|change| change.object.clone()) else { break };
            count += block.len();
            released_vnis.extend(block.iter().filter_map(released_vni));
            let kinds = bits(block.iter().map(|change| change.object.kind));
            blocks.push(Block { first, kinds, content: keep(block) });
        }
        Self { blocks: blocks.into(), count, released_vnis: released_vnis.into() }
    }

    pub fn len(&self) -> usize {
        self.count
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub fn iter(&self) -> impl Iterator<Item = ObjectChange> {
        self.iter_from(0)
    }

    pub fn to_vec(&self) -> Vec<ObjectChange> {
        self.iter().collect()
    }

    /// The changes from this index on.
    pub fn iter_from(&self, index: usize) -> impl Iterator<Item = ObjectChange> {
        self.blocks.iter().skip(index / BLOCK).flat_map(Block::changes).skip(index % BLOCK)
    }

    /// The changes of the objects that sort after `object`, or all if it is `None`.
    pub fn after(&self, object: Option<&ObjectRef>) -> impl Iterator<Item = ObjectChange> {
        let begun = self.blocks.partition_point(|block| Some(&block.first) <= object);
        let changes = self.iter_from(begun.saturating_sub(1) * BLOCK);
        changes.skip_while(move |change| Some(&change.object) <= object)
    }

    /// The changes of the objects of these kinds.
    pub fn of_kinds(&self, kinds: &[Kind]) -> impl Iterator<Item = ObjectChange> {
        let wanted = bits(kinds.iter().copied());
        let blocks = self.blocks.iter().filter(move |block| block.kinds & wanted != 0);
        blocks.flat_map(Block::changes).filter(|change| kinds.contains(&change.object.kind))
    }

    /// The change of one object. To look for many, use [`Changes::names`].
    pub fn get(&self, object: &ObjectRef) -> Option<ObjectChange> {
        let begun = self.blocks.partition_point(|block| block.first <= *object);
        let block = self.blocks.get(begun.checked_sub(1)?)?;
        let changes = (block.kinds & bits([object.kind]) != 0).then(|| block.changes())?;
        changes.into_iter().find(|change| change.object == *object)
    }

    /// The changed objects.
    pub fn names(&self) -> BTreeSet<ObjectRef> {
        self.iter().map(|change| change.object).collect()
    }

    /// The VNIs that bridges have given up, each with its bridge. They are kept unpacked, because the verdicts read
    /// those of the whole history after each change.
    pub fn released_vnis(&self) -> &[(Vni, Name)] {
        &self.released_vnis
    }

    /// Each block in the form of `packing`, which must be the only packing in use.
    pub fn blocks(&self, packing: &dyn Packing) -> impl Iterator<Item = Box<[u8]>> {
        self.blocks.iter().map(move |block| match &block.content {
            Content::Plain(changes) => packing.pack(changes),
            Content::Packed(bytes, _) => bytes.clone(),
        })
    }

    /// The approximate memory in use, in bytes.
    pub fn memory(&self) -> usize {
        let content = |block: &Block| match &block.content {
            Content::Plain(changes) => size_of_val(changes.as_slice()),
            Content::Packed(bytes, _) => bytes.len(),
        };
        let blocks = self.blocks.iter().map(|block| block.first.id.len() + content(block));
        size_of_val(&*self.blocks) + size_of_val(&*self.released_vnis) + blocks.sum::<usize>()
    }
}

fn released_vni(change: &ObjectChange) -> Option<(Vni, Name)> {
    let [before, after] = [&change.before, &change.after].map(|side| match side.as_ref()?.bare() {
        Object::Bridge(Bridge { name, vni, .. }) => Some(((*vni)?, name)),
        _ => None,
    });
    before.filter(|_| before != after).map(|(vni, name)| (vni, name.clone()))
}

impl From<Vec<ObjectChange>> for Changes {
    fn from(changes: Vec<ObjectChange>) -> Self {
        Self::new(changes, Content::Plain)
    }
}

impl PartialEq for Changes {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.blocks, &other.blocks)
            || (self.count == other.count && self.iter().eq(other.iter()))
    }
}

impl Eq for Changes {}

impl fmt::Debug for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}
