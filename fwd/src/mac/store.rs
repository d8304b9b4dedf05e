//! Inserting and removing in one table, while others read it.
//!
//! An entry goes to its home bucket if there is room, else to its alternate bucket. If both are full, a breadth-first
//! search finds the shortest chain of entries that can each move to their other bucket, and the chain is executed from
//! its end.
//!
//! A displacement is safe for readers: the copy is written first, then the home bucket's meta word changes, then the
//! original is cleared. A reader that finds neither original nor copy has seen the cleared word, therefore (release and
//! acquire) sees the new meta word, and retries. Workers may refresh or move the original until it is cleared: clearing
//! is a compare-and-exchange, and any change is carried over to the copy first.

use std::sync::Arc;

use bridge_model::types::BridgePortId;

use super::age::AgeEpoch;
use super::bucket::LANES;
use super::table::{Hashed, MacTable};
use super::word::{ALTERNATE, Word};
use crate::sync::Ordering;

/// Maximum number of buckets searched for a cuckoo displacement chain before the table counts as full. At the
/// documented load, chains are one or two steps long.
const SEARCH_BUCKETS: usize = 512;

/// No room: no chain within the search bound leads to a free slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Full;

/// A worker's move that lost against another worker's concurrent move of the same entry.
#[derive(Clone, Copy, Debug)]
pub(super) struct LostMove {
    pub(super) key: Hashed,
    pub(super) from: BridgePortId,
    pub(super) to: BridgePortId,
}

/// The bucket and lane of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Location {
    pub(super) bucket: u64,
    pub(super) lane: usize,
}

/// A table together with the writer's private bookkeeping.
#[derive(Debug)]
pub(super) struct Store {
    pub(super) table: Arc<MacTable>,
    /// Occupied slots.
    pub(super) entries: u64,
    /// Entries outside of their home bucket.
    pub(super) alternates: u64,
    /// Total number of displacements.
    pub(super) displacements: u64,
    /// Number of saturated overflow counters.
    pub(super) saturated: u64,
    /// Moves that lost a race with another worker's move, and must be subtracted from the MAC counts.
    pub(super) lost_moves: Vec<LostMove>,
    /// The bucket that the sweep visits next. `skipped` holds the entries that were displaced from ahead of the cursor
    /// to behind it.
    pub(super) cursor: u64,
    pub(super) skipped: Vec<Hashed>,
    /// Scratch memory of the chain search.
    search: Vec<Node>,
}

#[derive(Clone, Copy, Debug)]
struct Node {
    bucket: u64,
    /// The node and lane whose entry would move into this bucket.
    parent: Option<(usize, usize)>,
}

impl Store {
    pub(super) fn new(table: Arc<MacTable>) -> Self {
        Self {
            table,
            entries: 0,
            alternates: 0,
            displacements: 0,
            saturated: 0,
            lost_moves: Vec::new(),
            cursor: 0,
            skipped: Vec::new(),
            search: Vec::new(),
        }
    }

    /// Returns the location and current word of an entry.
    pub(super) fn get(&self, key: Hashed) -> Option<(Location, Word)> {
        let identity = self.table.identity(key);
        let at = |bucket, identity| {
            let (lane, word) = self.table.bucket(bucket).position(identity)?;
            Some((Location { bucket, lane }, word))
        };
        at(self.table.home_index(key), identity).or_else(|| {
            // Check the overflow counter first, or every new MAC would cost a second cache miss.
            let overflows = self.table.home(key).meta().overflows(key.class());
            overflows.then(|| at(self.table.alternate_index(key), identity | ALTERNATE))?
        })
    }

    /// Replaces the word of an entry if it is still `seen`; otherwise returns its current word.
    pub(super) fn replace(
        &self,
        location: Location,
        seen: Word,
        word: Word,
    ) -> Result<(), Option<Word>> {
        let slot = self.table.bucket(location.bucket).slot(location.lane);
        match slot.compare_exchange(seen.0, word.0, Ordering::AcqRel, Ordering::Acquire) {
            Ok(_) => Ok(()),
            Err(now) => Err((now != 0).then_some(Word(now))),
        }
    }

    /// Moves a learned entry to another bridge port if `condition` holds. Returns the previous bridge port.
    pub(super) fn move_if(
        &self,
        key: Hashed,
        condition: impl Fn(Word) -> bool,
        bridge_port: BridgePortId,
        age: AgeEpoch,
    ) -> Option<BridgePortId> {
        let (location, mut seen) = self.get(key)?;
        while !seen.is_static() && condition(seen) {
            match self.replace(location, seen, seen.with_bridge_port(bridge_port).with_age(age)) {
                Ok(()) => return Some(seen.bridge_port()),
                Err(now) => seen = now?,
            }
        }
        None
    }

    /// Inserts an entry that is not present. `word` must have the alternate bit clear.
    pub(super) fn insert(&mut self, key: Hashed, word: Word) -> Result<(), Full> {
        let location = self.make_room(key)?;
        let slot = self.table.bucket(location.bucket).slot(location.lane);
        if location.bucket == self.table.home_index(key) {
            slot.store(word.0, Ordering::Release);
        } else {
            slot.store(word.0 | ALTERNATE, Ordering::Release);
            self.count_overflow(key);
        }
        self.entries += 1;
        Ok(())
    }

    /// Removes an entry if its word is still `seen`; otherwise returns its current word.
    pub(super) fn remove(
        &mut self,
        key: Hashed,
        location: Location,
        seen: Word,
    ) -> Result<(), Word> {
        if let Err(Some(now)) = self.replace(location, seen, Word(0)) {
            return Err(now);
        }
        if seen.is_alternate() {
            self.uncount_overflow(key);
        }
        self.entries -= 1;
        Ok(())
    }

    /// Brings an entry back to its home bucket if there is room.
    pub(super) fn move_home(&mut self, key: Hashed, location: Location) {
        let bucket = self.table.home_index(key);
        if let Some(lane) = self.table.bucket(bucket).free_lane() {
            self.displace(location, Location { bucket, lane });
        }
    }

    fn count_overflow(&mut self, key: Hashed) {
        let home = self.table.home(key);
        let before = home.meta().is_saturated(key.class());
        home.count_overflow(key.class());
        self.saturated += u64::from(!before && home.meta().is_saturated(key.class()));
        self.alternates += 1;
    }

    fn uncount_overflow(&mut self, key: Hashed) {
        self.table.home(key).uncount_overflow(key.class());
        self.alternates -= 1;
    }

    /// Returns a free slot in one of the key's two buckets, preferring the home bucket. Displaces other entries if both
    /// are full.
    fn make_room(&mut self, key: Hashed) -> Result<Location, Full> {
        let buckets = [self.table.home_index(key), self.table.alternate_index(key)];
        for bucket in buckets {
            if let Some(lane) = self.table.bucket(bucket).free_lane() {
                return Ok(Location { bucket, lane });
            }
        }
        let mut search = std::mem::take(&mut self.search);
        search.clear();
        search.extend(buckets.map(|bucket| Node { bucket, parent: None }));
        let room = self
            .search_chain(&mut search)
            .map(|(free, from)| self.execute_chain(&search, free, from));
        self.search = search;
        room.ok_or(Full)
    }

    /// Returns the nearest free slot, and the node and lane whose entry can move into it.
    fn search_chain(&self, nodes: &mut Vec<Node>) -> Option<(Location, (usize, usize))> {
        let mut next = 0;
        while let Some(node) = nodes.get(next).copied() {
            for lane in 1..LANES {
                let Some(word) = self.table.bucket(node.bucket).word(lane) else { continue };
                let bucket = self.other_bucket(node.bucket, word);
                if let Some(free) = self.table.bucket(bucket).free_lane() {
                    return Some((Location { bucket, lane: free }, (next, lane)));
                }
                if nodes.len() < SEARCH_BUCKETS {
                    nodes.push(Node { bucket, parent: Some((next, lane)) });
                }
            }
            next += 1;
        }
        None
    }

    /// Moves the entries of a chain, last one first. Returns the freed slot in the first bucket.
    fn execute_chain(&mut self, nodes: &[Node], free: Location, from: (usize, usize)) -> Location {
        let (mut free, mut from) = (free, Some(from));
        while let Some((node, lane)) = from {
            let location = Location { bucket: nodes[node].bucket, lane };
            self.displace(location, free);
            self.displacements += 1;
            (free, from) = (location, nodes[node].parent);
        }
        free
    }

    /// The other bucket of an entry found in `bucket`.
    fn other_bucket(&self, bucket: u64, word: Word) -> u64 {
        let key = self.table.key_of(bucket, word);
        if word.is_alternate() {
            self.table.home_index(key)
        } else {
            self.table.alternate_index(key)
        }
    }

    /// Moves one entry to a free slot in its other bucket.
    pub(super) fn displace(&mut self, from: Location, to: Location) {
        let table = Arc::clone(&self.table);
        let original = table.bucket(from.bucket).slot(from.lane);
        let mut seen = Word(original.load(Ordering::Acquire));
        let key = table.key_of(from.bucket, seen);
        table.bucket(to.bucket).slot(to.lane).store(seen.flipped().0, Ordering::Release);
        let goes_home = seen.is_alternate();
        if goes_home {
            table.home(key).bump_version();
        } else {
            self.count_overflow(key);
        }
        while let Err(now) =
            original.compare_exchange(seen.0, 0, Ordering::AcqRel, Ordering::Acquire)
        {
            self.carry_over(key, to, seen.flipped(), Word(now).flipped());
            seen = Word(now);
        }
        if goes_home {
            self.uncount_overflow(key);
        }
        if from.bucket >= self.cursor && to.bucket < self.cursor {
            self.skipped.push(key);
        }
    }

    /// Applies a worker's change to a displaced entry (`before` -> `after`) to the entry's new copy, field by field. A
    /// field that another worker has concurrently changed in the copy keeps its value.
    fn carry_over(&mut self, key: Hashed, copy: Location, before: Word, after: Word) {
        let slot = self.table.bucket(copy.bucket).slot(copy.lane);
        let moved = after.bridge_port() != before.bridge_port();
        let mut now = Word(slot.load(Ordering::Acquire));
        loop {
            let mut word = now;
            let lost = moved && now.bridge_port() != before.bridge_port();
            if moved && !lost {
                word = word.with_bridge_port(after.bridge_port());
            }
            if now.age() == before.age() {
                word = word.with_age(after.age());
            }
            match slot.compare_exchange(now.0, word.0, Ordering::AcqRel, Ordering::Acquire) {
                Ok(_) if lost => {
                    let (from, to) = (before.bridge_port(), after.bridge_port());
                    self.lost_moves.push(LostMove { key, from, to });
                    return;
                }
                Ok(_) => return,
                Err(other) => now = Word(other),
            }
        }
    }
}
