//! Buffers that hold a whole super-frame, which copies faster than a chain of ordinary buffers.
//!
//! Large buffers are only an optimization; without them, chains are used. Other frames never stay in a large buffer, so
//! no NIC sees one.

use crate::log::{self, LogLevel};
use crate::mbuf::HEADROOM;
use crate::mempool::{Mempool, PoolOptions};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// Bytes of packet memory for super-frames, on each NUMA node that has a VM with TSO.
pub const SUPER_FRAME_MEMORY: u64 = 20 << 20;

/// The pool of each NUMA node; `None` if creating it failed.
static POOLS: Mutex<BTreeMap<Option<u16>, Option<Mempool>>> = Mutex::new(BTreeMap::new());

/// Returns the pool of large buffers on the NUMA node of `ordinary`, and creates it on first use.
pub(super) fn pool_for(ordinary: &Mempool) -> Option<Mempool> {
    let mut pools = POOLS.lock().unwrap_or_else(PoisonError::into_inner);
    let (name, numa_node) = (format!("super-frames-{}", pools.len()), ordinary.numa_node());
    let options =
        PoolOptions { name, mbufs: 255, data_room: u16::MAX - HEADROOM, cache: 8, numa_node };
    let warn = |error| log::note(LogLevel::Warning, &format!("TSO will be slower: {error}"));
    pools.entry(numa_node).or_insert_with(|| Mempool::create(&options).map_err(warn).ok()).clone()
}
