//! The single writer that inserts, removes and ages entries, and grows the table.

mod growth;
mod sweep;

use std::ops::Range;
use std::sync::Arc;

use bridge_model::types::{BridgePortId, Fid, PortId};

use self::growth::Growth;
pub use self::growth::GrowthStage;
pub use self::sweep::{SweepProgress, Verdict};
use super::age::{AgeEpoch, AgeTable};
use super::bucket::LANES;
use super::counts::Counts;
use super::store::{Full, Store};
use super::table::{Hashed, MacTable};
use super::word::Word;

/// A worker's report of a source MAC that is not in the table, or that the worker has just moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LearnEvent {
    /// The MAC in the low 48 bits.
    pub mac: u64,
    pub fid: Fid,
    /// The ingress bridge port.
    pub bridge_port: BridgePortId,
    /// The previous bridge port, if the worker moved the entry ([`Hit::move_to`](super::Hit::move_to) returned true);
    /// `None` if it found no entry.
    pub moved_from: Option<BridgePortId>,
}

const _: () = assert!(size_of::<LearnEvent>() == 16);

/// The result of applying a [`LearnEvent`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Learned {
    /// A new entry was inserted.
    New,
    /// The MAC was known on another bridge port. Also returned for a move that a worker already made.
    Moved {
        /// The previous bridge port.
        from: BridgePortId,
    },
    /// The entry already existed on this bridge port.
    Same,
    /// The MAC was not learned.
    Refused(Refusal),
}

/// The reason why a MAC is not inserted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The MAC has a static entry on another bridge port.
    #[error("a static entry places this MAC on another port")]
    Static,
    /// The table is full.
    #[error("the MAC table is full: let it grow, or lower the number of MACs")]
    Full,
    /// The port, or the learning domain, holds more than its share of a table that fills up.
    #[error("the MAC table is filling up and this port or bridge has the most entries")]
    Share,
    /// The MAC is a group address or zero, or the bridge port number is out of range.
    #[error("not a unicast MAC address, or not a bridge port")]
    Invalid,
}

/// A decoded MAC table entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryView {
    pub fid: Fid,
    /// The address in the low 48 bits.
    pub mac: u64,
    pub bridge_port: BridgePortId,
    /// Configured by an administrator; does not age.
    pub is_static: bool,
    /// Idle time in steps of a sixth of the ageing time, 0..=7; 0 if static.
    pub idle_steps: u8,
}

impl EntryView {
    /// Whether the entry has been idle for longer than its domain's ageing time.
    pub fn is_expired(&self) -> bool {
        self.idle_steps == AgeEpoch::EXPIRED
    }
}

/// Occupancy statistics of the MAC table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Statistics {
    /// Number of entries, including static ones.
    pub entries: u64,
    /// Number of static entries.
    pub statics: u64,
    /// The number of entries at which learning stops.
    pub capacity: u64,
    /// Number of entries outside their home bucket. Looking one up reads two cache lines.
    pub alternates: u64,
    /// Total number of entries moved to make room.
    pub displacements: u64,
    /// Saturated overflow counters (three keys of one home bucket and class were displaced at once). Misses of that
    /// class cost a second cache line until the table is rebuilt.
    pub saturated: u64,
    /// Events refused because the table was full.
    pub refused_full: u64,
    /// Events refused because the port or domain had the most entries.
    pub refused_share: u64,
    /// Memory of the table, in bytes.
    pub size_bytes: u64,
    /// The stage of a growth in progress.
    pub growth: Option<GrowthStage>,
}

impl Statistics {
    /// Returns the bytes per entry, or `None` if the table is empty.
    pub fn bytes_per_entry(&self) -> Option<f64> {
        #[expect(clippy::cast_precision_loss, reason = "a figure to show")]
        (self.entries > 0).then(|| self.size_bytes as f64 / self.entries as f64)
    }
}

/// The only inserter and remover of a [`MacTable`]; lives on a control thread.
///
/// During growth there are two tables (see [`MacWriter::grow`]), and every change is made in both.
#[derive(Debug)]
pub struct MacWriter {
    ages: Arc<AgeTable>,
    live: Store,
    growth: Option<Growth>,
    counts: Counts,
    statics: u64,
    refused_full: u64,
    refused_share: u64,
}

/// Learning stops at this load, in tenths of the slots.
const LOAD_TENTHS: u64 = 9;

/// A port or domain may hold up to this many times the number of free slots. Alone it can take 20/21 of the capacity;
/// two that compete get 20/41 each, and so on. The largest holder is refused first.
const SHARE_OF_FREE: u64 = 20;

impl MacWriter {
    /// The writer of `table`, which must be empty and have no other writer.
    pub fn new(table: Arc<MacTable>, ages: Arc<AgeTable>) -> Self {
        Self {
            ages,
            live: Store::new(table),
            growth: None,
            counts: Counts::default(),
            statics: 0,
            refused_full: 0,
            refused_share: 0,
        }
    }

    /// The table to compile into the next image: the new one once it is [`GrowthStage::Ready`].
    pub fn table(&self) -> &Arc<MacTable> {
        &self.newest().table
    }

    /// Sets the port that a bridge port's current and future entries are counted for. Call it for every bridge port of
    /// a new image. A bridge port without a port is limited only by its domain's share.
    pub fn assign_port(&mut self, fid: Fid, bridge_port: BridgePortId, port: PortId) {
        self.counts.assign(fid, bridge_port, port);
    }

    /// Prefetches the bucket that [`learn`](Self::learn) will need. Call it for a batch of events first if the table is
    /// larger than the caches.
    #[inline]
    pub fn prefetch(&self, event: &LearnEvent) {
        self.newest().table.homes().of(self.live.table.hash(event.fid, event.mac)).prefetch();
    }

    /// Applies a worker's learn event.
    #[inline]
    pub fn learn(&mut self, event: &LearnEvent) -> Learned {
        self.learn_idle(event, 0)
    }

    /// Like [`learn`](Self::learn), as if the MAC had then been idle for so many ageing steps.
    pub fn learn_idle(&mut self, event: &LearnEvent, idle_steps: u8) -> Learned {
        if !is_unicast_mac(event.mac) || !is_valid_bridge_port(event.bridge_port) {
            return Learned::Refused(Refusal::Invalid);
        }
        if let Some(from) = event.moved_from {
            self.replay_move(event, from);
            return Learned::Moved { from };
        }
        let key = self.live.table.hash(event.fid, event.mac);
        let age = AgeEpoch::new(self.ages.epoch(event.fid, key).number().wrapping_sub(idle_steps));
        if let Some((_, seen)) = self.newest().get(key) {
            return self.learn_known(event, key, seen, age);
        }
        if let Err(refusal) = self.admit(event.fid, event.bridge_port) {
            return Learned::Refused(refusal);
        }
        if self.insert(key, |identity| Word::learned(identity, event.bridge_port, age)).is_ok() {
            self.counts.add(event.fid, event.bridge_port, 1);
            Learned::New
        } else {
            self.refused_full += 1;
            Learned::Refused(Refusal::Full)
        }
    }

    /// Handles an "unknown MAC" event for a MAC that has been learned meanwhile.
    fn learn_known(
        &mut self,
        event: &LearnEvent,
        key: Hashed,
        seen: Word,
        age: AgeEpoch,
    ) -> Learned {
        if seen.bridge_port() == event.bridge_port {
            return Learned::Same;
        }
        if seen.is_static() {
            return Learned::Refused(Refusal::Static);
        }
        let (newest, other) = self.pair_mut();
        let Some(from) = newest.move_if(key, |_| true, event.bridge_port, age) else {
            return Learned::Same;
        };
        if let Some(other) = other {
            other.move_if(key, |_| true, event.bridge_port, age);
        }
        self.counts.transfer(event.fid, from, event.bridge_port);
        Learned::Moved { from }
    }

    /// Counts a worker's move. During growth, replays it in the other table unless the entry has moved again there.
    fn replay_move(&mut self, event: &LearnEvent, from: BridgePortId) {
        self.counts.transfer(event.fid, from, event.bridge_port);
        let Some(growth) = &self.growth else { return };
        let key = self.live.table.hash(event.fid, event.mac);
        let age = self.ages.epoch(event.fid, key);
        growth.store.move_if(key, |word| word.bridge_port() == from, event.bridge_port, age);
        if growth.stage == GrowthStage::Ready {
            self.live.move_if(key, |word| word.bridge_port() == from, event.bridge_port, age);
        }
    }

    /// Checks that the learning domain, and the port that `bridge_port` belongs to, may learn one more MAC.
    fn admit(&mut self, fid: Fid, bridge_port: BridgePortId) -> Result<(), Refusal> {
        let free = self.capacity().saturating_sub(self.newest().entries);
        if free == 0 {
            self.refused_full += 1;
            return Err(Refusal::Full);
        }
        let held = self.counts.of_owning_port(fid, bridge_port).max(self.counts.of_fid(fid));
        if held >= free * SHARE_OF_FREE {
            self.refused_share += 1;
            return Err(Refusal::Share);
        }
        Ok(())
    }

    /// Inserts a static entry, replacing any learned one.
    pub fn set_static(
        &mut self,
        fid: Fid,
        mac: u64,
        bridge_port: BridgePortId,
    ) -> Result<(), Refusal> {
        if !is_unicast_mac(mac) || !is_valid_bridge_port(bridge_port) {
            return Err(Refusal::Invalid);
        }
        let key = self.live.table.hash(fid, mac);
        let before = self.make_static(key, bridge_port);
        match before {
            Some(before) if before.is_static() => return Ok(()),
            Some(before) => self.counts.add(fid, before.bridge_port(), -1),
            None => self
                .insert(key, |identity| Word::new_static(identity, bridge_port))
                .map_err(|Full| Refusal::Full)?,
        }
        self.statics += 1;
        Ok(())
    }

    /// Makes an existing entry static, and returns its previous word.
    fn make_static(&mut self, key: Hashed, bridge_port: BridgePortId) -> Option<Word> {
        let fix = |store: &mut Store| {
            let (location, mut seen) = store.get(key)?;
            while let Err(Some(now)) = store.replace(location, seen, seen.made_static(bridge_port))
            {
                seen = now;
            }
            Some(seen)
        };
        let (newest, other) = self.pair_mut();
        other.and_then(fix);
        fix(newest)
    }

    /// Removes and returns an entry, learned or static.
    pub fn remove(&mut self, fid: Fid, mac: u64) -> Option<EntryView> {
        let key = self.live.table.hash(fid, mac);
        let take = |store: &mut Store| {
            let (location, mut seen) = store.get(key)?;
            while let Err(now) = store.remove(key, location, seen) {
                seen = now;
            }
            Some(seen)
        };
        let (newest, other) = self.pair_mut();
        other.and_then(take);
        let word = take(newest)?;
        let view = self.view(key, word);
        self.uncount(&view);
        Some(view)
    }

    fn uncount(&mut self, view: &EntryView) {
        if view.is_static {
            self.statics -= 1;
        } else {
            self.counts.add(view.fid, view.bridge_port, -1);
        }
    }

    /// Returns the entry of a MAC.
    pub fn get(&self, fid: Fid, mac: u64) -> Option<EntryView> {
        let key = self.live.table.hash(fid, mac);
        let (_, word) = self.newest().get(key)?;
        Some(self.view(key, word))
    }

    /// All entries, in no particular order.
    pub fn entries(&self) -> impl Iterator<Item = EntryView> {
        self.entries_in(0..u64::MAX)
    }

    /// Returns the number of buckets.
    pub fn buckets(&self) -> u64 {
        self.newest().table.buckets()
    }

    /// The entries in some of the buckets.
    pub fn entries_in(&self, buckets: Range<u64>) -> impl Iterator<Item = EntryView> {
        let table = &self.newest().table;
        (buckets.start..buckets.end.min(table.buckets())).flat_map(move |index| {
            (1..LANES).filter_map(move |lane| {
                let word = table.bucket(index).word(lane)?;
                Some(self.view(table.key_of(index, word), word))
            })
        })
    }

    fn view(&self, key: Hashed, word: Word) -> EntryView {
        let (fid, mac) = self.live.table.restore(key);
        let is_static = word.is_static();
        let idle_steps =
            if is_static { 0 } else { self.ages.epoch(fid, key).steps_since(word.age()) };
        EntryView { fid, mac, bridge_port: word.bridge_port(), is_static, idle_steps }
    }

    /// Learned entries of a domain, static ones not counted. Always exact.
    pub fn learned_in_fid(&self, fid: Fid) -> u64 {
        self.counts.of_fid(fid)
    }

    /// Returns the number of learned (non-static) entries on a bridge port. After the table grows, the count can be off
    /// by the MACs that moved during the switch, so use it only for limits and display. A retired bridge port is known
    /// to have no entries only after a complete sweep that began after its last event.
    pub fn learned_by_bridge_port(&self, fid: Fid, bridge_port: BridgePortId) -> u64 {
        self.counts.of_bridge_port(fid, bridge_port)
    }

    /// Returns the number of learned entries on a port (see [`assign_port`](Self::assign_port)). It has the same
    /// accuracy as `learned_by_bridge_port`.
    pub fn learned_by_port(&self, port: PortId) -> u64 {
        self.counts.of_port(port)
    }

    /// The number of entries at which learning stops: 90 % of the slots.
    pub fn capacity(&self) -> u64 {
        self.newest().table.slots() * LOAD_TENTHS / 10
    }

    /// Returns the base-2 logarithm of the smallest bucket count that can learn `macs` MACs, even on a single port.
    /// Capped at the largest table.
    pub fn log2_for(macs: u64) -> u32 {
        let slots = (macs + macs.div_ceil(SHARE_OF_FREE)) * 10 / LOAD_TENTHS + 1;
        let buckets = slots.div_ceil(super::table::SLOTS_PER_BUCKET as u64);
        buckets.next_power_of_two().ilog2().clamp(MacTable::LOG2_MIN, MacTable::LOG2_MAX)
    }

    /// Whether it is time to [`grow`](Self::grow): four fifths of the capacity are taken.
    pub fn is_crowded(&self) -> bool {
        self.growth.is_none() && self.live.entries * 5 >= self.capacity() * 4
    }

    /// Returns the occupancy statistics.
    pub fn statistics(&self) -> Statistics {
        let store = self.newest();
        Statistics {
            entries: store.entries,
            statics: self.statics,
            capacity: self.capacity(),
            alternates: store.alternates,
            displacements: store.displacements,
            saturated: store.saturated,
            refused_full: self.refused_full,
            refused_share: self.refused_share,
            size_bytes: store.table.size_bytes(),
            growth: self.stage(),
        }
    }

    /// Inserts an entry that is not present, into both tables while growing.
    fn insert(&mut self, key: Hashed, word: impl Fn(u64) -> Word) -> Result<(), Full> {
        let insert = |store: &mut Store| {
            let identity = store.table.identity(key);
            store.insert(key, word(identity))
        };
        let (newest, other) = self.pair_mut();
        insert(newest)?;
        let other = other.map_or(Ok(()), insert);
        if other == Err(Full) && self.stage() == Some(GrowthStage::Copying) {
            self.abandon_growth();
        }
        // If only the old table is full, frames to the MAC are flooded until the new table is published.
        self.uncount_lost_moves();
        Ok(())
    }

    fn uncount_lost_moves(&mut self) {
        let Self { live, growth, counts, .. } = self;
        for store in std::iter::once(live).chain(growth.as_mut().map(|growth| &mut growth.store)) {
            for lost in store.lost_moves.drain(..) {
                let (fid, _) = store.table.restore(lost.key);
                counts.transfer(fid, lost.to, lost.from);
            }
        }
    }

    fn stage(&self) -> Option<GrowthStage> {
        self.growth.as_ref().map(|growth| growth.stage)
    }

    /// The table that holds every entry: the old one while copying, then the new one.
    fn newest(&self) -> &Store {
        match &self.growth {
            Some(growth) if growth.stage != GrowthStage::Copying => &growth.store,
            _ => &self.live,
        }
    }

    /// Returns the [`newest`](Self::newest) table and, during growth, the other table if it must still receive changes.
    fn pair_mut(&mut self) -> (&mut Store, Option<&mut Store>) {
        match &mut self.growth {
            None => (&mut self.live, None),
            Some(growth) => match growth.stage {
                GrowthStage::Copying => (&mut self.live, Some(&mut growth.store)),
                GrowthStage::Ready => (&mut growth.store, Some(&mut self.live)),
                GrowthStage::Merging => (&mut growth.store, None),
            },
        }
    }
}

fn is_unicast_mac(mac: u64) -> bool {
    mac != 0 && mac >> 40 & 1 == 0 && mac >> 48 == 0
}

fn is_valid_bridge_port(bridge_port: BridgePortId) -> bool {
    (1..=BridgePortId::MAX.0).contains(&bridge_port.0)
}
