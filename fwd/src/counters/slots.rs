//! Assigns counter slots to ports and trunks by name.
//!
//! Port numbers change from one image to the next; counters must not. A slot is assigned to a name, so counts survive a
//! port's removal and return. When slots run short, those of unused names can be [released](CounterSlots::release).
//! Ports beyond [`CounterLayout::ports`] share one slot, which [`CounterSlots::exhausted`] reports.

use std::collections::BTreeMap;
use std::sync::Arc;

use bridge_model::types::{Name, SharedMap};

/// The index of a port's counters. It is the same in every image and on every worker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(transparent)]
pub struct PortSlot(pub(crate) u16);

impl PortSlot {
    /// The slot for frames without a port, and for ports added after all slots were taken.
    pub const UNATTRIBUTED: Self = Self(0);

    /// Returns the slot as an array index.
    #[inline]
    pub const fn index(self) -> usize {
        self.0 as usize
    }

    /// The slot of this index, as in [`Snapshot::ports`](super::Snapshot::ports).
    pub fn from_index(index: usize) -> Option<Self> {
        u16::try_from(index).ok().map(Self)
    }
}

/// The index of a trunk's block of 4096 per-VID counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(transparent)]
pub struct TrunkBlock(pub(crate) u16);

impl TrunkBlock {
    /// The block shared by ports without VIDs and by trunks added after all blocks were taken.
    pub const UNATTRIBUTED: Self = Self(0);
}

/// The number of counters per worker. Fixed for the worker's life: nothing is allocated later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CounterLayout {
    /// Port slots, 2..=65535, including the unattributed one. Each takes about 600 bytes per worker.
    pub ports: u16,
    /// Trunks with per-VID counters, 1..; each takes 224 KiB per worker.
    pub trunks: u16,
}

impl Default for CounterLayout {
    fn default() -> Self {
        Self { ports: 4096, trunks: 32 }
    }
}

/// The owner of a port slot.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Owner {
    /// No owner: [`PortSlot::UNATTRIBUTED`].
    Unattributed,
    /// A bridge port.
    Port(Name),
    /// Frames on an interface that no port is bound to.
    Interface(Name),
}

/// The control plane's registry of counter slots. There is one per process, and every image is built with it. Clones
/// share the large parts.
#[derive(Clone, Debug)]
pub struct CounterSlots {
    layout: CounterLayout,
    owners: Arc<Vec<Owner>>,
    by_owner: SharedMap<Owner, PortSlot>,
    released: Vec<PortSlot>,
    trunks: BTreeMap<Name, TrunkBlock>,
    released_blocks: Vec<TrunkBlock>,
    exhausted: bool,
}

impl CounterSlots {
    /// Returns an empty registry for workers with this counter layout.
    pub fn new(layout: CounterLayout) -> Self {
        Self {
            layout,
            owners: Arc::new(vec![Owner::Unattributed]),
            by_owner: SharedMap::new(),
            released: Vec::new(),
            trunks: BTreeMap::new(),
            released_blocks: Vec::new(),
            exhausted: false,
        }
    }

    /// The layout that workers' counters must have.
    pub fn layout(&self) -> CounterLayout {
        self.layout
    }

    /// Returns the slot of `owner`, assigning one if needed, or [`PortSlot::UNATTRIBUTED`] if none is left.
    pub fn port(&mut self, owner: Owner) -> PortSlot {
        if owner == Owner::Unattributed {
            return PortSlot::UNATTRIBUTED;
        }
        if let Some(slot) = self.by_owner.get(&owner) {
            return *slot;
        }
        if let Some(slot) = self.released.pop() {
            Arc::make_mut(&mut self.owners)[slot.index()] = owner.clone();
            self.by_owner.insert(owner, slot);
            return slot;
        }
        let next = PortSlot::from_index(self.owners.len());
        let Some(slot) = next.filter(|slot| slot.0 < self.layout.ports) else {
            self.exhausted = true;
            return PortSlot::UNATTRIBUTED;
        };
        Arc::make_mut(&mut self.owners).push(owner.clone());
        self.by_owner.insert(owner, slot);
        slot
    }

    /// Whether `slot` belongs to this port. Faster than a [lookup by name](Self::find).
    pub(crate) fn belongs_to_port(&self, slot: PortSlot, port: &Name) -> bool {
        matches!(self.owners.get(slot.index()), Some(Owner::Port(name)) if name == port)
    }

    /// Returns the number of free slots.
    pub fn spare(&self) -> usize {
        usize::from(self.layout.ports).saturating_sub(self.owners.len()) + self.released.len()
    }

    /// Frees and returns the slots for which `is_unused` holds. No current or future image may use them, and their
    /// counts must be [set aside](super::ReleasedCounts).
    pub fn release(&mut self, is_unused: impl Fn(&Owner, PortSlot) -> bool) -> Vec<PortSlot> {
        let mut released = Vec::new();
        self.by_owner.retain(|owner, slot| {
            let is_released = is_unused(owner, *slot);
            released.extend(is_released.then_some(*slot));
            !is_released
        });
        for slot in &released {
            Arc::make_mut(&mut self.owners)[slot.index()] = Owner::Unattributed;
        }
        self.released.extend(&released);
        released
    }

    /// Returns a trunk's block of per-VID counters, assigning one if needed.
    pub fn trunk(&mut self, name: &Name) -> TrunkBlock {
        if let Some(block) = self.trunks.get(name) {
            return *block;
        }
        let next = TrunkBlock(u16::try_from(self.trunks.len() + 1).unwrap_or(u16::MAX));
        let block = self.released_blocks.pop().unwrap_or(next);
        if block.0 > self.layout.trunks {
            self.exhausted = true;
            return TrunkBlock::UNATTRIBUTED;
        }
        self.trunks.insert(name.clone(), block);
        block
    }

    /// Like [`Self::release`], for the blocks of trunks. Frees none while half of the blocks are free.
    pub fn release_trunks(&mut self, is_unused: impl Fn(&Name) -> bool) -> Vec<(Name, TrunkBlock)> {
        if self.trunks.len() * 2 <= usize::from(self.layout.trunks) {
            return Vec::new();
        }
        let released: Vec<_> = self.trunks.extract_if(.., |name, _| is_unused(name)).collect();
        self.released_blocks.extend(released.iter().map(|(_, block)| *block));
        released
    }

    /// Whether slots or trunk blocks have run out. A port without a slot is counted under [`PortSlot::UNATTRIBUTED`],
    /// and its MAC limit is not enforced. Trunks without a block share their per-VID counters. Forwarding is not
    /// affected.
    ///
    /// Names that [have a slot](Self::find) keep it. The flag stays set until the process restarts, possibly with a
    /// larger layout.
    pub fn exhausted(&self) -> bool {
        self.exhausted
    }

    /// The slot of a port, if it was ever in an image.
    pub fn find(&self, owner: &Owner) -> Option<PortSlot> {
        self.by_owner.get(owner).copied()
    }

    /// The block of a trunk, if it has one.
    pub fn find_trunk(&self, name: &Name) -> Option<TrunkBlock> {
        self.trunks.get(name).copied()
    }

    /// Returns the owners, indexed by slot.
    pub fn owners(&self) -> &[Owner] {
        &self.owners
    }
}
