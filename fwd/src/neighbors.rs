//! The IP-to-MAC table from which bridges with `neighborSuppression` answer ARP and ND requests.
//!
//! The protocol thread is the only writer, and workers read without a lock. Each 32-byte entry is a sequence lock: a
//! worker that reads the same meta word before and after has a consistent entry. An inconsistent read counts as a miss
//! and the request is flooded, so no worker ever waits.
//!
//! The size is fixed. An address is stored in one of two buckets of eight entries, chosen by a keyed hash, and never
//! moves. If both buckets are full, the insert is refused. Refusals begin at three quarters load, and cost only a
//! flooded request.

mod answered;

use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher as _, Hasher as _};
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::types::{Fid, MacAddr};
use parking_lot::Mutex;

use self::answered::Answered;
pub(crate) use self::answered::Ticket;
use crate::sync::{AtomicU64, Ordering, fence};

/// Entries of one bucket: four cache lines.
const WIDTH: usize = 8;

/// Meta word: the entry is in use.
const USED: u64 = 1;
/// Meta word: the neighbour is a router.
const ROUTER: u64 = 2;
/// Meta word: the entry is being changed.
const BUSY: u64 = 4;
/// Meta word: one increment of the sequence number.
const CHANGE: u64 = 8;

const MAC: u64 = (1 << 48) - 1;

/// The binding of an IP address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Neighbor {
    /// The MAC that owns the address.
    pub mac: MacAddr,
    /// The neighbour is a router (flag R of an IPv6 advertisement).
    pub is_router: bool,
}

/// The lookup key: a learning domain and an IP address. In an entry, the fid shares a word with the MAC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Key {
    high: u64,
    low: u64,
    fid: Fid,
}

impl Key {
    fn new(fid: Fid, address: IpAddr) -> Self {
        match address {
            // Mark IPv4 keys with an upper half of all ones. As IPv6, that would be a multicast address, which no
            // neighbour has.
            IpAddr::V4(v4) => Self { high: u64::MAX, low: u64::from(v4.to_bits()), fid },
            IpAddr::V6(v6) => {
                let bits = v6.to_bits();
                #[expect(clippy::cast_possible_truncation, reason = "both halves")]
                Self { high: (bits >> 64) as u64, low: bits as u64, fid }
            }
        }
    }

    fn hash(&self, seed: u64) -> u64 {
        [self.high, self.low, u64::from(self.fid.0)].into_iter().fold(seed, mix)
    }
}

/// Multiply and fold, as wyhash does.
fn mix(hash: u64, word: u64) -> u64 {
    let product = u128::from(hash ^ word) * 0xd6e8_feb8_6659_fd93_u128;
    #[expect(clippy::cast_possible_truncation, reason = "both halves of the product")]
    {
        product as u64 ^ (product >> 64) as u64
    }
}

/// The result of a lookup for one requester.
#[derive(Debug)]
pub(crate) struct NeighborMatch<'t> {
    pub(crate) neighbor: Neighbor,
    /// Permission to answer the request, or `None` if it is a repeat and must be flooded.
    pub(crate) ticket: Option<Ticket<'t>>,
}

#[derive(Debug, Default)]
#[repr(align(32))]
struct Entry {
    /// `changes:61 | BUSY | ROUTER | USED`.
    meta: AtomicU64,
    high: AtomicU64,
    low: AtomicU64,
    /// `fid:16 | MAC:48`.
    fid_mac: AtomicU64,
}

impl Entry {
    /// Returns the binding if the entry holds `key`; `None` also during a concurrent write.
    fn get(&self, key: Key) -> Option<Neighbor> {
        let meta = self.meta.load(Ordering::Acquire);
        if meta & (USED | BUSY) != USED || self.low.load(Ordering::Relaxed) != key.low {
            return None;
        }
        let high = self.high.load(Ordering::Relaxed);
        let fid_mac = self.fid_mac.load(Ordering::Relaxed);
        fence(Ordering::Acquire);
        let is_consistent = self.meta.load(Ordering::Relaxed) == meta;
        let is_match = high == key.high && fid_mac >> 48 == u64::from(key.fid.0);
        (is_consistent && is_match).then(|| Neighbor {
            mac: MacAddr::from_u64(fid_mac & MAC),
            is_router: meta & ROUTER != 0,
        })
    }

    /// Overwrites the entry. Only the writer may call this.
    fn set(&self, key: Key, neighbor: Neighbor) {
        let changes = self.begin();
        self.high.store(key.high, Ordering::Relaxed);
        self.low.store(key.low, Ordering::Relaxed);
        let fid_mac = u64::from(key.fid.0) << 48 | neighbor.mac.to_u64();
        self.fid_mac.store(fid_mac, Ordering::Relaxed);
        let flags = USED | if neighbor.is_router { ROUTER } else { 0 };
        self.meta.store(changes.wrapping_add(CHANGE) | flags, Ordering::Release);
    }

    fn clear(&self) {
        let changes = self.begin();
        self.meta.store(changes.wrapping_add(CHANGE), Ordering::Release);
    }

    /// Marks the entry as busy, so that readers discard what they read. Returns the sequence number.
    fn begin(&self) -> u64 {
        let changes = self.meta.load(Ordering::Relaxed) & !(CHANGE - 1);
        self.meta.store(changes | BUSY, Ordering::Relaxed);
        fence(Ordering::Release);
        changes
    }

    fn is_used(&self) -> bool {
        self.meta.load(Ordering::Relaxed) & USED != 0
    }
}

/// The ARP/ND suppression table, part of [`LiveState`](crate::LiveState).
#[derive(Debug)]
pub struct NeighborTable {
    entries: Box<[Entry]>,
    answered: Answered,
    seed: u64,
    /// The writer's lock, which guards the number of entries in use. Only the control plane takes it.
    writer: Mutex<usize>,
}

impl NeighborTable {
    /// Number of entries.
    pub const SIZE: usize = 65_536;

    /// Returns an empty table with room for [`SIZE`](Self::SIZE) entries and as many answered requests: 2.5 MiB.
    pub(crate) fn new() -> Self {
        Self::with_buckets(Self::SIZE / WIDTH, RandomState::new().build_hasher().finish())
    }

    /// Returns an empty table with `buckets` buckets, which must be a power of two.
    fn with_buckets(buckets: usize, seed: u64) -> Self {
        let entries = (0..buckets * WIDTH).map(|_| Entry::default()).collect();
        Self { entries, answered: Answered::new(buckets * WIDTH), seed, writer: Mutex::new(0) }
    }

    /// Returns the two buckets in which a key may be stored.
    fn buckets(&self, key: Key) -> [&[Entry]; 2] {
        let hash = key.hash(self.seed);
        let buckets = (self.entries.len() / WIDTH) as u64;
        // Each bucket number takes 32 bits of the hash, more than any table needs.
        [hash >> 32, hash & 0xffff_ffff].map(|hash| {
            let first = usize::try_from(hash & (buckets - 1)).unwrap_or(0) * WIDTH;
            self.entries.get(first..first + WIDTH).unwrap_or_default()
        })
    }

    fn candidates(&self, key: Key) -> impl Iterator<Item = &Entry> {
        self.buckets(key).into_iter().flatten()
    }

    /// Looks up an address in a learning domain.
    pub fn lookup(&self, fid: Fid, address: IpAddr) -> Option<Neighbor> {
        let key = Key::new(fid, address);
        self.candidates(key).find_map(|entry| entry.get(key))
    }

    /// Looks up an address for a request from the MAC `requester`.
    pub(crate) fn lookup_for_request(
        &self,
        fid: Fid,
        address: IpAddr,
        requester: u64,
    ) -> Option<NeighborMatch<'_>> {
        let key = Key::new(fid, address);
        let (entry, neighbor) =
            self.candidates(key).find_map(|entry| Some((entry, entry.get(key)?)))?;
        // Hash the entry's memory address and sequence number into the request's identity, so that after the binding
        // changes no request counts as a repeat.
        let answer = [std::ptr::from_ref(entry).addr() as u64, entry.meta.load(Ordering::Relaxed)];
        let request = answer.into_iter().chain([requester]).fold(self.seed, mix);
        Some(NeighborMatch { neighbor, ticket: self.answered.ticket(request) })
    }

    /// Sets the clock that expires answered requests, with a resolution of one second.
    pub fn set_time(&self, now: Duration) {
        self.answered.set_second(now.as_secs());
    }

    /// Binds an address to a MAC, replacing any previous binding. Returns false and changes nothing if there is no free
    /// slot. Takes effect with the next frame.
    pub fn insert(&self, fid: Fid, address: IpAddr, mac: MacAddr, is_router: bool) -> bool {
        let (key, neighbor) = (Key::new(fid, address), Neighbor { mac, is_router });
        let mut count = self.writer.lock();
        if let Some((entry, known)) =
            self.candidates(key).find_map(|entry| entry.get(key).map(|known| (entry, known)))
        {
            if known != neighbor {
                entry.set(key, neighbor);
            }
            return true;
        }
        // Use the emptier bucket, so that buckets fill evenly.
        let used = |bucket: &[Entry]| bucket.iter().filter(|entry| entry.is_used()).count();
        let [one, other] = self.buckets(key);
        let bucket = if used(one) <= used(other) { one } else { other };
        let Some(entry) = bucket.iter().find(|entry| !entry.is_used()) else { return false };
        entry.set(key, neighbor);
        *count += 1;
        true
    }

    /// Removes an address. Returns false if it was unknown.
    pub fn remove(&self, fid: Fid, address: IpAddr) -> bool {
        let key = Key::new(fid, address);
        let mut count = self.writer.lock();
        let Some(entry) = self.candidates(key).find(|entry| entry.get(key).is_some()) else {
            return false;
        };
        entry.clear();
        *count -= 1;
        true
    }

    /// Returns the number of known addresses.
    pub fn len(&self) -> usize {
        *self.writer.lock()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

#[cfg(test)]
#[cfg(loom)]
mod loom_tests;
#[cfg(test)]
#[cfg(not(loom))]
mod tests;
