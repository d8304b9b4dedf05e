//! Buffers that hold a whole super-frame, which is then copied faster than in a chain of ordinary ones.
//!
//! They are only for speed: without them, chains serve. No other frame stays in one, so no NIC sees them.

use crate::log::{self, LogLevel};
use crate::mbuf::HEADROOM;
use crate::mempool::{Mempool, PoolOptions};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// Bytes of packet memory for super-frames, on each NUMA node that has a VM with TSO.
pub const SUPER_FRAME_MEMORY: u64 = 20 << 20;

/// By NUMA node. `None` where there was no memory.
static POOLS: Mutex<BTreeMap<Option<u16>, Option<Mempool>>> = Mutex::new(BTreeMap::new());

/// The pool of large buffers on the NUMA node of `ordinary`, which the first call makes.
pub(super) fn beside(ordinary: &Mempool) -> Option<Mempool> {
    let mut pools = POOLS.lock().unwrap_or_else(PoisonError::into_inner);
    let (name, numa_node) = (format!("super-frames-{}", pools.len()), ordinary.numa_node());
    let options =
        PoolOptions { name, mbufs: 255, data_room: u16::MAX - HEADROOM, cache: 8, numa_node };
    let warn = |error| log::note(LogLevel::Warning, &format!("TSO will be slower: {error}"));
    pools.entry(numa_node).or_insert_with(|| Mempool::create(&options).map_err(warn).ok()).clone()
}
