//! A memif device, in either role. It is no ethdev.
//!
//! DPDK's `net_memif` is not used. It believes the peer's descriptors, unmaps memory under a burst,
//! connects only once as a client, and with zero copy loses its buffers with every connection.

mod buffers;
mod copying;
mod cursor;
mod gate;
mod lending;
mod port;
mod sockets;

use super::Layout;
use crate::devargs::Role;
use crate::device::{DeviceConfig, DeviceError, DeviceInfo, Queues};
use crate::errno::Errno;
use crate::kernel::LinkState;
use crate::mempool::{FRAME_OVERHEAD, Mempool};
use crate::queue::{RxQueue, TxQueue};
use crate::remedy::Diagnosis;
use crate::stats::{ExtendedStatistic, Statistics};
use buffers::{Place, PoolFile};
use dpdk_sys::rte_mbuf;
use port::{End, Lane, Port};
use std::hash::{BuildHasher, RandomState};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

const QUEUES_MAX: u16 = 255;

/// Which link a device is an end of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemifSpec {
    pub(crate) socket: PathBuf,
    pub(crate) id: u32,
    pub(crate) role: Role,
    /// The slots of a client's rings, as a power of two.
    pub(crate) log2_slots: u8,
    /// Bytes of a client's buffers; `None` for one that lends those of the pool.
    pub(crate) buffer_len: Option<u32>,
}

/// The device, for the thread that controls it.
#[derive(Debug)]
pub(crate) struct MemifDevice {
    name: String,
    spec: MemifSpec,
    mac: [u8; 6],
    open: Option<Arc<Open>>,
}

/// Keeps a device started. Each queue holds a share.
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
            self.failed("share the packet buffers of", Errno::NOT_SUPPORTED, remedy)
        })
        };
        let file = buffer_len.is_none().then(shared).transpose()?;
        let port = Arc::new(Port::new(self.spec.clone(), pairs, pool.clone(), file));
        let layout = Layout { pairs, log2_slots, buffer_len: buffer_len.unwrap_or(0) };
        match role {
            Role::Server => sockets::listen(Arc::clone(&port)).map_err(|error| {
                let remedy =
                    "the socket's path is in use or its folder is missing: remove a stale socket";
                self.failed("make the socket of", Errno::of_io(&error), remedy)
            }),
            Role::Client => sockets::keep_connecting(Arc::clone(&port), layout).map_err(|error| {
                self.failed(
                    "start the thread of",
                    Errno::of_io(&error),
                    "raise TasksMax= of the service",
                )
            }),
        }?;
        let open = &*self.open.insert(Arc::new(Open(port)));
        let queue = |(index, lane)| Queue {
            index,
            frame_octets_max: needed.into(),
            lane: Arc::clone(lane),
            _open: Arc::clone(open),
        };
        Ok(Queues {
            receive: (0..).zip(&open.0.receive).map(queue).map(RxQueue::of_memif).collect(),
            transmit: (0..).zip(&open.0.transmit).map(queue).map(TxQueue::of_memif).collect(),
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
            // What operators know this kind of device by.
            driver: "net_memif".to_owned(),
            mac: self.mac,
            queues_max: QUEUES_MAX,
            numa_node: None,
        }
    }

    fn failed(&self, step: &'static str, errno: Errno, remedy: &'static str) -> DeviceError {
        DeviceError::Memif { step, socket: self.spec.socket.clone(), errno, remedy }
    }

    /// The error of a step that memif has no message for.
    pub(crate) fn cannot(&self, step: &'static str) -> DeviceError {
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

    fn pairs(&self) -> impl Iterator<Item = (&Arc<Lane>, &Arc<Lane>)> {
        self.open.iter().flat_map(|open| open.0.receive.iter().zip(&open.0.transmit))
    }

    /// A frame that finds no buffer or no room stays where it is, so none is missed.
    pub(crate) fn statistics(&self) -> Statistics {
        let mut all = Statistics::default();
        for (receive, transmit) in self.pairs() {
            all.received_frames += receive.tally.frames.load(Relaxed);
            all.received_octets += receive.tally.octets.load(Relaxed);
            all.receive_errors += receive.tally.errors.load(Relaxed);
            all.sent_frames += transmit.tally.frames.load(Relaxed);
            all.sent_octets += transmit.tally.octets.load(Relaxed);
        }
        all
    }

    /// Under the names that an ethdev has.
    pub(crate) fn extended_statistics(&self) -> Vec<ExtendedStatistic> {
        let mut all = self.statistics().extended();
        for (index, (receive, transmit)) in self.pairs().enumerate() {
            let counters = [
                ("rx", "packets", &receive.tally.frames),
                ("rx", "bytes", &receive.tally.octets),
                ("rx", "errors", &receive.tally.errors),
                ("tx", "packets", &transmit.tally.frames),
                ("tx", "bytes", &transmit.tally.octets),
            ];
            all.extend(counters.map(|(way, what, counter)| ExtendedStatistic {
                name: format!("{way}_q{index}_{what}"),
                value: counter.load(Relaxed),
            }));
        }
        all
    }
}

/// A queue of either direction, and the only one of its lane.
#[derive(Debug)]
pub(crate) struct Queue {
    pub(crate) index: u16,
    pub(crate) frame_octets_max: u32,
    lane: Arc<Lane>,
    _open: Arc<Open>,
}

impl Queue {
    /// Fills `places` from the front with buffers that are the caller's then, and says how many.
    #[inline]
    pub(crate) fn receive(&mut self, places: &mut [Place]) -> usize {
        let Lane { gate, tally } = &*self.lane;
        let burst = |end: &mut End| match end {
            End::Copying(end) => end.receive(places, tally),
            End::Lending(end) => end.receive(places, tally),
        };
        // SAFETY: only this queue passes the gate (`&mut self`).
        unsafe { gate.pass(burst) }
    }

    /// Takes buffers from the front, and says how many.
    ///
    /// # Safety
    /// The buffers are the caller's to give away.
    #[inline]
    pub(crate) unsafe fn transmit(&mut self, frames: &mut [*mut rte_mbuf]) -> usize {
        let Lane { gate, tally } = &*self.lane;
        let burst = |end: &mut End| match end {
            // SAFETY: as the caller says.
            End::Copying(end) => unsafe { end.transmit(frames, tally) },
            // SAFETY: as above.
            End::Lending(end) => unsafe { end.transmit(frames, tally) },
        };
        // SAFETY: only this queue passes the gate (`&mut self`).
        unsafe { gate.pass(burst) }
    }
}
