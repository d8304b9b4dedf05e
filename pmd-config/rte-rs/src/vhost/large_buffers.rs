//! Buffers that hold a whole super-frame, which copies faster than a chain of ordinary buffers.
//!
//! Large buffers are only an optimization; without them, chains are used. Other frames never stay in a large buffer, so
//! no NIC sees one.

use crate::log::{self, LogLevel};
use crate::mbuf::HEADROOM;
use crate::mempool::{Mempool, PoolOptions};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// Buffers that one worker may hold: up to 12 in its cache, and those of frames in transit.
const PER_WORKER: u32 = 32;
/// Buffers that must be free for a burst to use any (`vhost.c`).
const KEPT_FREE: u32 = 64;

/// The pool of each NUMA node; `None` if creating it failed.
static POOLS: Mutex<BTreeMap<Option<u16>, Option<Mempool>>> = Mutex::new(BTreeMap::new());

/// The number of large buffers on each NUMA node that has a VM with TSO.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SuperFrames(u32);

impl SuperFrames {
    /// The smallest pool, which suffices for six workers.
    pub const MIN: Self = Self(255);

    pub fn for_workers(workers: u32) -> Self {
        Self((KEPT_FREE + PER_WORKER * workers - 1).max(Self::MIN.0))
    }

    /// Bytes of packet memory that the pool takes: 64 KiB for each buffer, and a quarter more for overhead.
    pub const fn bytes(self) -> u64 {
        (self.0 as u64 + 1) * (80 << 10)
    }

    /// Returns the pool on the NUMA node of `ordinary`, and creates it on first use.
    pub(super) fn pool_beside(self, ordinary: &Mempool) -> Option<Mempool> {
        let mut pools = POOLS.lock().unwrap_or_else(PoisonError::into_inner);
        let (name, numa_node) = (format!("super-frames-{}", pools.len()), ordinary.numa_node());
        let options = PoolOptions {
            name,
            mbufs: self.0,
            data_room: u16::MAX - HEADROOM,
            cache: 8,
            numa_node,
        };
        let warn = |error| log::note(LogLevel::Warning, &format!("TSO will be slower: {error}"));
        let create = || Mempool::create(&options).map_err(warn).ok();
        pools.entry(numa_node).or_insert_with(create).clone()
    }
}
