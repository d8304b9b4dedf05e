//! Pools of packet buffers.

use crate::eal::Eal;
use crate::errno::Errno;
use crate::log::{self, LogLevel};
use crate::mbuf::{HEADROOM, Mbuf, extend_from_raw};
use crate::remedy::Diagnosis;
use arrayvec::ArrayVec;
use dpdk_sys::{rte_mbuf, rte_mempool};
use std::ffi::CString;
use std::ptr::NonNull;
use std::sync::LazyLock;

/// Parameters of a new pool.
#[derive(Clone, Debug)]
pub struct PoolOptions {
    /// Name, unique in the process, at most 25 bytes.
    pub name: String,
    /// Number of buffers. One less than a power of two wastes no memory.
    pub mbufs: u32,
    /// Bytes of frame data per buffer, excluding [`HEADROOM`]: see [`data_room_for_mtu`].
    pub data_room: u16,
    /// Size of each lcore's cache in buffers, at most 512 and two thirds of `mbufs`.
    pub cache: u16,
    /// NUMA node to allocate the memory on, or `None` for any node.
    pub numa_node: Option<u16>,
}

/// Errors from creating a pool.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PoolError {
    /// DPDK does not accept the name.
    #[error("\"{}\" cannot name a pool: expected 1 to 25 bytes without NUL", .name.escape_debug())]
    Name { name: String },
    /// Data room plus headroom does not fit into 16 bits.
    #[error("a data room of {data_room} bytes is too large: at most {max}", max = u16::MAX - HEADROOM)]
    DataRoom { data_room: u16 },
    /// DPDK failed to create the pool, usually for lack of memory.
    #[error("cannot make pool \"{}\" of {mbufs} buffers, {mebibytes} MiB ({errno}): {diagnosis}", .name.escape_debug())]
    Create {
        name: String,
        /// Number of buffers requested.
        mbufs: u32,
        /// Memory that the buffers would need, rounded up.
        mebibytes: u64,
        errno: Errno,
        /// DPDK's log lines and a suggested remedy.
        diagnosis: Diagnosis,
    },
}

/// A pool of equal-sized packet buffers, usable from any thread. Threads with an [`LcoreThread`](crate::LcoreThread)
/// get a per-thread cache. The pool lives as long as the process.
#[derive(Clone, Debug)]
pub struct Mempool {
    raw: NonNull<rte_mempool>,
    data_room: u16,
    numa_node: Option<u16>,
    mbufs: u32,
}

// SAFETY: the pool is created with a multi-producer, multi-consumer ring, each cache belongs to one thread, and the
// pool is never freed.
unsafe impl Send for Mempool {}
// SAFETY: the pool's ring allows concurrent producers and consumers and its caches are per thread, so no method needs
// exclusive access.
unsafe impl Sync for Mempool {}

/// Bytes that a frame adds to its layer-3 packet: addresses, length or type, and two tags.
pub(crate) const FRAME_OVERHEAD: u16 = 14 + 8;

/// Returns the buffer data size that every supported driver needs to receive a double-tagged frame of this MTU in one
/// buffer. The result is a multiple of 512: 2048 for an MTU of 1500, 9728 for 9600.
pub const fn data_room_for_mtu(mtu: u16) -> u16 {
    // Some drivers also store a header or the FCS in the buffer.
    let wanted = mtu as u32 + FRAME_OVERHEAD as u32 + 80;
    let rounded = wanted.next_multiple_of(512);
    let least = if rounded < 2048 { 2048 } else { rounded };
    let most = (u16::MAX - HEADROOM) as u32 / 512 * 512;
    #[expect(clippy::cast_possible_truncation, reason = "limited by `most`")]
    if least < most { least as u16 } else { most as u16 }
}

impl Mempool {
    /// The most buffers that a worker keeps in its [stash](Self::with_stashes).
    pub const STASH: u32 = dpdk_sys::SLUICE_STASH;

    /// Creates a pool.
    pub fn new(_eal: &Eal, options: &PoolOptions) -> Result<Self, PoolError> {
        Self::create(options)
    }

    /// Creates a pool in which the first `workers` lcore threads each keep a stack of the buffers that overflow their
    /// cache, and so reuse the warmest ones after a backlog. No other thread can allocate those, so `options` must
    /// include [`STASH`](Self::STASH) buffers for each.
    pub fn with_stashes(eal: &Eal, options: &PoolOptions, workers: u32) -> Result<Self, PoolError> {
        static OPERATIONS: LazyLock<i32> = LazyLock::new(|| {
            // SAFETY: the function has no preconditions.
            unsafe { dpdk_sys::sluice_stash_register() }
        });
        let pool = Self::new(eal, options)?;
        let add = |operations| {
            // SAFETY: no other thread has the new pool, and `operations` is the index that DPDK has returned.
            Errno::check(unsafe { dpdk_sys::sluice_stash_add(pool.as_raw(), operations, workers) })
        };
        // DPDK's table of pool operations has 16 entries, which its own drivers nearly fill.
        if workers > 0
            && let Err(errno) = Errno::check(*OPERATIONS).and_then(add)
        {
            let text = format!(
                "pool {} has no stashes ({errno}), and is slower after a backlog: remove unused \
                 librte-mempool-* packages",
                options.name
            );
            log::note(LogLevel::Warning, &text);
        }
        Ok(pool)
    }

    /// Creates a pool without an `Eal` token, for callers that already have a pool and so know that the EAL is running.
    pub(crate) fn create(options: &PoolOptions) -> Result<Self, PoolError> {
        let name = CString::new(options.name.as_str())
            .ok()
            .filter(|name| (1..26).contains(&name.as_bytes().len()))
            .ok_or_else(|| PoolError::Name { name: options.name.clone() })?;
        let room = options
            .data_room
            .checked_add(HEADROOM)
            .ok_or(PoolError::DataRoom { data_room: options.data_room })?;
        let cache = u32::from(options.cache).min(512).min(options.mbufs * 2 / 3);
        let node = options.numa_node.map_or(-1, i32::from);
        let mark = log::mark();
        // SAFETY: the EAL runs and `name` is a C string that DPDK copies.
        let raw = unsafe {
            dpdk_sys::rte_pktmbuf_pool_create(name.as_ptr(), options.mbufs, cache, 0, room, node)
        };
        let raw = NonNull::new(raw).ok_or_else(|| {
            let bytes = u64::from(options.mbufs) * (u64::from(room) + 192);
            let mut diagnosis = Diagnosis::of(log::since(mark));
            diagnosis.remedy.get_or_insert("give DPDK more memory, or use fewer buffers or queues");
            PoolError::Create {
                name: options.name.clone(),
                mbufs: options.mbufs,
                mebibytes: bytes.div_ceil(1 << 20),
                errno: Errno::last_rte_errno(),
                diagnosis,
            }
        })?;
        Ok(Self {
            raw,
            data_room: options.data_room,
            numa_node: options.numa_node,
            mbufs: options.mbufs,
        })
    }

    /// Bytes of frame data that a buffer holds.
    pub const fn data_room(&self) -> u16 {
        self.data_room
    }

    /// Total number of buffers in the pool.
    pub const fn capacity(&self) -> u32 {
        self.mbufs
    }

    /// Number of free buffers, including cached ones. Walks all caches, so it is too slow for the packet path.
    pub fn available(&self) -> u32 {
        // SAFETY: the pool is never freed.
        unsafe { dpdk_sys::rte_mempool_avail_count(self.raw.as_ptr()) }
    }

    pub(crate) const fn numa_node(&self) -> Option<u16> {
        self.numa_node
    }

    pub(crate) const fn as_raw(&self) -> *mut rte_mempool {
        self.raw.as_ptr()
    }

    /// Allocates one empty buffer, or returns `None` if the pool is exhausted.
    #[inline]
    pub fn allocate(&self) -> Option<Mbuf> {
        let mut raw = std::ptr::null_mut();
        // SAFETY: the pool is never freed and `raw` has room for one pointer.
        let code = unsafe { dpdk_sys::sluice_mbuf_alloc_bulk(self.as_raw(), &raw mut raw, 1) };
        let raw = NonNull::new(raw).filter(|_| code == 0)?;
        // SAFETY: the buffer was just allocated from the pool, with a reference count of one.
        Some(unsafe { Mbuf::from_raw(raw) })
    }

    /// Appends `count` empty buffers, limited by the room in `burst`, with one call: all or none.
    #[inline]
    #[must_use = "false when the pool has run dry"]
    pub fn allocate_bulk<F: From<Mbuf>, const N: usize>(
        &self,
        burst: &mut ArrayVec<F, N>,
        count: usize,
    ) -> bool {
        let count = count.min(burst.remaining_capacity());
        let mut raw = [std::ptr::null_mut::<rte_mbuf>(); N];
        #[expect(clippy::cast_possible_truncation, reason = "at most N, a burst")]
        let wanted = count as u32;
        // SAFETY: the pool is never freed and `raw` has room for `count` <= N pointers.
        let code =
            unsafe { dpdk_sys::sluice_mbuf_alloc_bulk(self.as_raw(), raw.as_mut_ptr(), wanted) };
        if code != 0 {
            return false;
        }
        // SAFETY: the buffers were just allocated from the pool, each with a reference count of one.
        unsafe { extend_from_raw(burst, &raw[..count]) };
        true
    }

    /// Copies a frame into a single buffer with full headroom. Returns `None` if the pool is exhausted or the frame
    /// does not fit.
    #[inline]
    pub fn copy(&self, frame: &Mbuf) -> Option<Mbuf> {
        if frame.frame_len() > u32::from(self.data_room) {
            return None;
        }
        let mut copy = self.allocate()?;
        frame.parts().all(|part| copy.append(part)).then_some(copy)
    }

    /// Copies `frame` into a new buffer. Returns `None` if the pool is exhausted or the frame does not fit.
    pub fn frame(&self, frame: &[u8]) -> Option<Mbuf> {
        let mut mbuf = self.allocate()?;
        mbuf.append(frame).then_some(mbuf)
    }
}
