//! A memif device in either role, implemented without an ethdev.
//!
//! DPDK's `net_memif` is not used: it trusts the peer's descriptors, unmaps memory during a burst, connects only once
//! as a client, and in zero-copy mode leaks its buffers with every connection.

mod buffers;
mod copier;
mod copying;
mod cursor;
mod handoff;
mod lookahead;
mod port;
mod sockets;
mod zero_copy;

use super::Layout;
use crate::devargs::Role;
use crate::device::{DeviceConfig, DeviceError, DeviceInfo, Queues};
use crate::errno::Errno;
use crate::kernel::LinkState;
use crate::mempool::{FRAME_OVERHEAD, Mempool};
use crate::queue::{RxQueue, TxQueue};
use crate::remedy::Diagnosis;
use crate::stats::{ExtendedStatistic, Statistics};
use buffers::{MbufSlot, PoolFile};
use dpdk_sys::rte_mbuf;
pub use lookahead::Lookahead;
use port::{Port, RingEnd, SharedQueue};
use std::hash::{BuildHasher, RandomState};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

const QUEUES_MAX: u16 = 255;

/// Identifies a memif link and this device's role in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemifSpec {
    pub(crate) socket: PathBuf,
    pub(crate) id: u32,
    pub(crate) role: Role,
    /// Log2 of the number of slots in a client's rings.
    pub(crate) log2_slots: u8,
    /// Size of a client's buffers in bytes; `None` for a zero-copy client, which uses the pool's buffers.
    pub(crate) buffer_len: Option<u32>,
}

/// The control thread's handle to a memif device.
#[derive(Debug)]
pub(crate) struct MemifDevice {
    name: String,
    spec: MemifSpec,
    mac: [u8; 6],
    open: Option<Arc<Open>>,
}

/// Keeps a device started. Each queue holds a reference.
#[derive(Debug)]
struct Open(Arc<Port>);

impl Drop for Open {
    fn drop(&mut self) {
        if self.0.spec.role == Role::Server {
            sockets::stop_listening(&self.0);
        }
        self.0.close();
    }
}

impl MemifDevice {
    pub(crate) fn new(name: &str, spec: MemifSpec) -> Self {
        let [a, b, c, d, e, ..] = RandomState::new().hash_one(name).to_le_bytes();
        Self { name: name.to_owned(), spec, mac: [2, a, b, c, d, e], open: None }
    }

    pub(crate) fn start(
        &mut self,
        config: &DeviceConfig,
        pool: &Mempool,
    ) -> Result<Queues, DeviceError> {
        let (device, mtu, pairs) = (self.name.clone(), config.mtu, config.queues);
        if self.open.is_some() {
            return Err(DeviceError::Started { device });
        }
        if !(1..=QUEUES_MAX).contains(&pairs) {
            return Err(DeviceError::Queues { device, asked: pairs, most: QUEUES_MAX });
        }
        let (needed, room) = (mtu.saturating_add(FRAME_OVERHEAD), pool.data_room());
        if room < needed {
            return Err(DeviceError::DataRoom { device, mtu, needed, room });
        }
        let MemifSpec { role, log2_slots, buffer_len, .. } = self.spec;
        let shared = || {
            PoolFile::of(pool).ok_or_else(|| {
            let remedy = "they must lie within 4 GiB of one size of page: lower `memory`, or remove `zero_copy`";
            self.step_error("share the packet buffers of", Errno::NOT_SUPPORTED, remedy)
        })
        };
        let file = buffer_len.is_none().then(shared).transpose()?;
        let port = Arc::new(Port::new(self.spec.clone(), pairs, pool.clone(), file));
        let layout = Layout { pairs, log2_slots, buffer_len: buffer_len.unwrap_or(0) };
        match role {
            Role::Server => sockets::listen(Arc::clone(&port)).map_err(|error| {
                let remedy =
                    "the socket's path is in use or its folder is missing: remove a stale socket";
                self.step_error("make the socket of", Errno::from_io(&error), remedy)
            }),
            Role::Client => sockets::keep_connecting(Arc::clone(&port), layout).map_err(|error| {
                self.step_error(
                    "start the thread of",
                    Errno::from_io(&error),
                    "raise TasksMax= of the service",
                )
            }),
        }?;
        let open = &*self.open.insert(Arc::new(Open(port)));
        let queue = |(index, shared_queue)| Queue {
            index,
            max_frame_len: needed.into(),
            shared_queue: Arc::clone(shared_queue),
            _open: Arc::clone(open),
        };
        Ok(Queues {
            receive: (0..).zip(&open.0.receive).map(queue).map(RxQueue::from_memif).collect(),
            transmit: (0..).zip(&open.0.transmit).map(queue).map(TxQueue::from_memif).collect(),
        })
    }

    pub(crate) fn stop(&mut self) -> Result<(), DeviceError> {
        self.open.take_if(|open| Arc::strong_count(open) == 1);
        match self.open {
            Some(_) => Err(DeviceError::QueuesInUse { device: self.name.clone() }),
            None => Ok(()),
        }
    }

    pub(crate) fn info(&self) -> DeviceInfo {
        DeviceInfo {
            id: None,
            name: self.name.clone(),
            // Report the name of DPDK's driver, which operators know.
            driver: "net_memif".to_owned(),
            mac: self.mac,
            queues_max: QUEUES_MAX,
            numa_node: None,
        }
    }

    fn step_error(&self, step: &'static str, errno: Errno, remedy: &'static str) -> DeviceError {
        DeviceError::Memif { step, socket: self.spec.socket.clone(), errno, remedy }
    }

    /// Returns the error for an operation that memif does not support.
    pub(crate) fn unsupported(&self, step: &'static str) -> DeviceError {
        let diagnosis = Diagnosis { lines: Vec::new(), remedy: None };
        DeviceError::Step {
            step,
            device: self.name.clone(),
            errno: Errno::NOT_SUPPORTED,
            diagnosis,
        }
    }

    pub(crate) fn link(&self) -> LinkState {
        if self.open.as_ref().is_some_and(|open| open.0.is_up()) {
            LinkState::Up
        } else {
            LinkState::Down
        }
    }

    fn pairs(&self) -> impl Iterator<Item = (&Arc<SharedQueue>, &Arc<SharedQueue>)> {
        self.open.iter().flat_map(|open| open.0.receive.iter().zip(&open.0.transmit))
    }

    /// Returns the counters. No frame counts as missed: without a buffer or a free slot, a frame stays queued.
    pub(crate) fn statistics(&self) -> Statistics {
        let mut all = Statistics::default();
        for (receive, transmit) in self.pairs() {
            all.received_frames += receive.stats.frames.load(Relaxed);
            all.received_bytes += receive.stats.bytes.load(Relaxed);
            all.receive_errors += receive.stats.errors.load(Relaxed);
            all.sent_frames += transmit.stats.frames.load(Relaxed);
            all.sent_bytes += transmit.stats.bytes.load(Relaxed);
        }
        all
    }

    /// Returns the extended counters, under the names that an ethdev uses.
    pub(crate) fn extended_statistics(&self) -> Vec<ExtendedStatistic> {
        let mut all = self.statistics().extended();
        for (index, (receive, transmit)) in self.pairs().enumerate() {
            let counters = [
                ("rx", "packets", &receive.stats.frames),
                ("rx", "bytes", &receive.stats.bytes),
                ("rx", "errors", &receive.stats.errors),
                ("tx", "packets", &transmit.stats.frames),
                ("tx", "bytes", &transmit.stats.bytes),
            ];
            all.extend(counters.map(|(direction, what, counter)| ExtendedStatistic {
                name: format!("{direction}_q{index}_{what}"),
                value: counter.load(Relaxed),
            }));
        }
        all
    }
}

/// A receive or transmit queue: the only data-path user of its `SharedQueue`.
#[derive(Debug)]
pub(crate) struct Queue {
    pub(crate) index: u16,
    pub(crate) max_frame_len: u32,
    shared_queue: Arc<SharedQueue>,
    _open: Arc<Open>,
}

impl Queue {
    /// Fills `bufs` from the front with buffers that the caller then owns, and returns their number.
    #[inline]
    pub(crate) fn receive(&mut self, bufs: &mut [MbufSlot]) -> usize {
        let SharedQueue { handoff, stats } = &*self.shared_queue;
        let burst = |end: &mut RingEnd| match end {
            RingEnd::Copying(end) => end.receive(bufs, stats),
            RingEnd::ZeroCopy(end) => end.receive(bufs, stats),
        };
        // SAFETY: only this queue calls `access` on its handoff, and it is borrowed mutably.
        unsafe { handoff.access(burst) }
    }

    /// Sets `lookahead`, which must be empty, to the frames that are known to wait.
    #[inline]
    pub(crate) fn look_ahead(&mut self, lookahead: &mut Lookahead) {
        let look = |end: &mut RingEnd| {
            if let RingEnd::ZeroCopy(end) = end {
                end.look_ahead(lookahead);
            }
            0
        };
        // SAFETY: only this queue calls `access` on its handoff, and it is borrowed mutably.
        unsafe { self.shared_queue.handoff.access(look) };
    }

    /// Takes buffers from the front of `frames`, and returns their number.
    ///
    /// # Safety
    /// The caller owns the buffers, and does not use those that this call takes.
    #[inline]
    pub(crate) unsafe fn transmit(&mut self, frames: &mut [*mut rte_mbuf]) -> usize {
        let SharedQueue { handoff, stats } = &*self.shared_queue;
        let burst = |end: &mut RingEnd| match end {
            // SAFETY: the caller owns the buffers and gives them up.
            RingEnd::Copying(end) => unsafe { end.transmit(frames, stats) },
            // SAFETY: the caller owns the buffers and gives them up.
            RingEnd::ZeroCopy(end) => unsafe { end.transmit(frames, stats) },
        };
        // SAFETY: only this queue calls `access` on its handoff, and it is borrowed mutably.
        unsafe { handoff.access(burst) }
    }
}
