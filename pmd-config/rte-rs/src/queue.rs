//! Receive and transmit queues.

use crate::device::Lease;
use crate::mbuf::{Mbuf, adopt, give_up};
use crate::memif::driver as memif;
use crate::{packet, vhost};
use arrayvec::ArrayVec;
use dpdk_sys::{rte_eth_fp_ops as FastPath, rte_mbuf};
use std::ffi::c_void;
use std::mem::MaybeUninit;
use std::sync::Arc;

/// The most frames of a burst. Some drivers give no more than 32 at once.
pub const BURST: usize = 64;

/// A receive queue of a started device: movable to another thread, never shared between two.
#[derive(Debug)]
pub struct RxQueue(Receive);

#[derive(Debug)]
enum Receive {
    Ethdev(RawQueue),
    Memif(memif::Queue),
    Vhost(vhost::Receiver),
    Packet(Box<packet::Receiver>),
    Xdp(Box<packet::xdp::Receiver>),
}

/// A transmit queue of a started device: movable to another thread, never shared between two.
#[derive(Debug)]
pub struct TxQueue(Transmit);

#[derive(Debug)]
enum Transmit {
    Ethdev(RawQueue),
    Memif(memif::Queue),
    Vhost(vhost::Sender),
    Packet(packet::Sender),
    Xdp(Box<packet::xdp::Sender>),
}

/// One index of one ethdev. Whoever holds it is the only one to.
#[derive(Debug)]
struct RawQueue {
    fast_path: *const FastPath,
    index: u16,
    lease: Arc<Lease>,
    /// The driver chains frames that fit into one buffer.
    joins_frames: bool,
    verifies_checksums: bool,
    computes_checksums: bool,
    /// A second transmit queue, for control frames.
    express: Option<Box<TxQueue>>,
}

// SAFETY: DPDK's rule is one thread at a time per queue, and the owner of this value is that thread
// (not `Sync`, not `Clone`, bursts take `&mut`). `fast_path` points into a static table.
unsafe impl Send for RawQueue {}

impl RawQueue {
    /// The queue `index` of the device that `lease` keeps started.
    fn new(lease: &Arc<Lease>, index: u16) -> Self {
        let table = (&raw const dpdk_sys::rte_eth_fp_ops).cast::<FastPath>();
        // SAFETY: the table has an entry for every device number that DPDK gives out.
        let fast_path = unsafe { table.add(usize::from(lease.device().0)) };
        Self {
            fast_path,
            index,
            lease: Arc::clone(lease),
            joins_frames: lease.chains_frames(),
            verifies_checksums: lease.verifies_checksums(),
            computes_checksums: lease.computes_checksums(),
            express: None,
        }
    }

    /// Fills `places` from the front with buffers that are the caller's then, and says how many.
    #[inline]
    fn receive(&mut self, places: &mut [MaybeUninit<*mut rte_mbuf>]) -> usize {
        let fast_path = self.fast_path;
        // SAFETY: the entry is part of a static table. DPDK rewrites it when the device stops, which
        // `lease` prevents, and when it is removed, with functions that do nothing.
        let function = unsafe { (*fast_path).rx_pkt_burst };
        let Some(function) = function else { return 0 };
        // SAFETY: as above.
        let queues = unsafe { (*fast_path).rxq.data };
        let queue = queues.wrapping_add(usize::from(self.index));
        // SAFETY: the device is started (`lease`), so its table of queues has this index.
        let queue: *mut c_void = unsafe { *queue };
        #[expect(clippy::cast_possible_truncation, reason = "at most BURST")]
        let room = places.len().min(BURST) as u16;
        let places = places.as_mut_ptr().cast();
        // SAFETY: the queue is set up and started, no other thread polls it (`&mut self`), and there
        // are `room` places. Receive callbacks are skipped: nothing here installs any.
        let count = unsafe { function(queue, places, room) }.min(room);
        if count > 0 && self.joins_frames {
            // SAFETY: the driver has filled `count` places with buffers that are ours alone.
            unsafe { dpdk_sys::sluice_mbuf_join_bulk(places, count.into()) };
        }
        if count > 0 && self.verifies_checksums {
            let flag = dpdk_sys::SLUICE_CHECKSUM_VERIFIED;
            // SAFETY: as above.
            unsafe { dpdk_sys::sluice_mbuf_mark_verified(places, count.into(), flag) };
        }
        usize::from(count)
    }

    /// Gives the driver at most [`BURST`] buffers from the front, and says how many it took.
    ///
    /// # Safety
    /// The buffers are the caller's to give away.
    #[inline]
    unsafe fn transmit(&mut self, frames: &mut [*mut rte_mbuf]) -> usize {
        let fast_path = self.fast_path;
        // SAFETY: the entry is part of a static table. DPDK rewrites it when the device stops, which
        // `lease` prevents, and when it is removed, with functions that do nothing.
        let function = unsafe { (*fast_path).tx_pkt_burst };
        let Some(function) = function else { return 0 };
        // SAFETY: as above.
        let queues = unsafe { (*fast_path).txq.data };
        let queue = queues.wrapping_add(usize::from(self.index));
        // SAFETY: the device is started (`lease`), so its table of queues has this index.
        let queue: *mut c_void = unsafe { *queue };
        #[expect(clippy::cast_possible_truncation, reason = "at most BURST")]
        let count = frames.len().min(BURST) as u16;
        let frames = frames.as_mut_ptr();
        // SAFETY: the queue is set up and started, no other thread uses it (`&mut self`), and there
        // are `count` buffers to give away.
        usize::from(unsafe { function(queue, frames, count) }.min(count))
    }
}

impl RxQueue {
    /// # Safety
    /// Queue `index` is set up, the device is started and stays so while `lease` exists, and no
    /// other receive queue object has this index.
    pub(crate) unsafe fn new(lease: &Arc<Lease>, index: u16) -> Self {
        Self(Receive::Ethdev(RawQueue::new(lease, index)))
    }

    pub(crate) const fn of_vm(receiver: vhost::Receiver) -> Self {
        Self(Receive::Vhost(receiver))
    }

    pub(crate) const fn of_memif(queue: memif::Queue) -> Self {
        Self(Receive::Memif(queue))
    }

    pub(crate) fn of_xdp(receiver: packet::xdp::Receiver) -> Self {
        Self(Receive::Xdp(Box::new(receiver)))
    }

    pub(crate) fn of_socket(receiver: packet::Receiver) -> Self {
        Self(Receive::Packet(Box::new(receiver)))
    }

    /// The number of the queue on its device.
    pub const fn index(&self) -> u16 {
        match &self.0 {
            Receive::Ethdev(queue) => queue.index,
            Receive::Memif(queue) => queue.index,
            Receive::Xdp(receiver) => receiver.index,
            Receive::Vhost(_) | Receive::Packet(_) => 0,
        }
    }

    /// Whether a VM sends into it: one of perhaps a thousand queues, most of them idle.
    pub const fn is_of_vm(&self) -> bool {
        matches!(self.0, Receive::Vhost(_))
    }

    /// Whether its frames may have an [`Offload`](crate::Offload) in them. Such a frame must be
    /// finished, or go to a queue that [accepts it](TxQueue::accepted_offloads).
    #[inline]
    pub const fn has_offloads(&self) -> bool {
        matches!(&self.0, Receive::Vhost(receiver) if receiver.has_offloads())
    }

    /// Appends what has arrived, at most [`BURST`] frames and the room in `burst`, and says how many.
    /// Does not wait. Some drivers give nothing while there is room for only a few.
    #[inline]
    pub fn receive<F: From<Mbuf>, const N: usize>(&mut self, burst: &mut ArrayVec<F, N>) -> usize {
        let mut raw = [MaybeUninit::<*mut rte_mbuf>::uninit(); BURST];
        let places = &mut raw[..burst.remaining_capacity().min(BURST)];
        let count = match &mut self.0 {
            Receive::Ethdev(queue) => queue.receive(places),
            Receive::Memif(queue) => queue.receive(places),
            Receive::Vhost(receiver) => receiver.receive(places),
            Receive::Packet(receiver) => receiver.receive(places),
            Receive::Xdp(receiver) => receiver.receive(places),
        };
        // SAFETY: the driver has filled so many places.
        let raw = unsafe { std::slice::from_raw_parts(places.as_ptr().cast(), count) };
        // SAFETY: the driver gives the buffers away, each with a reference count of one.
        unsafe { adopt(burst, raw) };
        count
    }
}

impl TxQueue {
    /// # Safety
    /// The queues `index` and `express` are set up, the device is started and stays so while `lease`
    /// exists, and no other transmit queue object has either index.
    pub(crate) unsafe fn new(lease: &Arc<Lease>, index: u16, express: Option<u16>) -> Self {
        let express =
            express.map(|index| Box::new(Self(Transmit::Ethdev(RawQueue::new(lease, index)))));
        Self(Transmit::Ethdev(RawQueue { express, ..RawQueue::new(lease, index) }))
    }

    pub(crate) const fn of_vm(sender: vhost::Sender) -> Self {
        Self(Transmit::Vhost(sender))
    }

    pub(crate) const fn of_memif(queue: memif::Queue) -> Self {
        Self(Transmit::Memif(queue))
    }

    pub(crate) fn of_xdp(sender: packet::xdp::Sender) -> Self {
        Self(Transmit::Xdp(Box::new(sender)))
    }

    pub(crate) const fn of_socket(sender: packet::Sender) -> Self {
        Self(Transmit::Packet(sender))
    }

    /// The number of the queue on its device.
    pub const fn index(&self) -> u16 {
        match &self.0 {
            Transmit::Ethdev(queue) => queue.index,
            Transmit::Memif(queue) => queue.index,
            Transmit::Xdp(sender) => sender.index,
            Transmit::Vhost(_) | Transmit::Packet(_) => 0,
        }
    }

    /// Whether it leads to a VM, whose rings may stay full for any time.
    pub const fn is_of_vm(&self) -> bool {
        matches!(self.0, Transmit::Vhost(_))
    }

    /// Whether a UDP checksum may be [left](Mbuf::leave_udp_checksum) to it.
    #[inline]
    pub const fn computes_checksums(&self) -> bool {
        matches!(&self.0, Transmit::Ethdev(queue) if queue.computes_checksums)
    }

    /// Which frames it sends with an [`Offload`](crate::Offload) in them. `None`: never any.
    pub fn accepted_offloads(&self) -> Option<vhost::AcceptedOffloads> {
        let Transmit::Vhost(sender) = &self.0 else { return None };
        sender.accepted_offloads()
    }

    /// Octets of the longest frame that the device sends, without FCS. Some drivers discard longer
    /// ones in silence.
    #[inline]
    pub fn frame_octets_max(&self) -> u32 {
        match &self.0 {
            Transmit::Ethdev(queue) => queue.lease.frame_octets_max(),
            Transmit::Memif(queue) => queue.frame_octets_max,
            Transmit::Vhost(sender) => sender.frame_octets_max(),
            Transmit::Packet(sender) => sender.frame_octets_max(),
            Transmit::Xdp(sender) => sender.frame_octets_max(),
        }
    }

    /// Hands frames to the driver from the front of `burst`, removes them there and says how many.
    /// What stays did not fit now. At most [`BURST`] frames go at once, and to a VM by its first ring.
    ///
    /// `F` is [`Mbuf`] or a type around one that can be taken apart and put together again: what is
    /// sent was owned, which a reference is not.
    #[inline]
    pub fn transmit<F: Into<Mbuf> + From<Mbuf>, const N: usize>(
        &mut self,
        burst: &mut ArrayVec<F, N>,
    ) -> usize {
        self.transmit_by_flow(burst, |_| 0)
    }

    /// As [`transmit`](Self::transmit), for control frames: by a queue that data does not fill, if
    /// the device has one.
    pub fn transmit_ahead<F: Into<Mbuf> + From<Mbuf>, const N: usize>(
        &mut self,
        burst: &mut ArrayVec<F, N>,
    ) -> usize {
        match &mut self.0 {
            Transmit::Ethdev(RawQueue { express: Some(express), .. }) => express.transmit(burst),
            _ => self.transmit(burst),
        }
    }

    /// As [`transmit`](Self::transmit), but a VM with several rings gets each frame by the one that
    /// its hash picks. Other devices never call `flow_hash`.
    #[inline]
    pub fn transmit_by_flow<F: Into<Mbuf> + From<Mbuf>, const N: usize>(
        &mut self,
        burst: &mut ArrayVec<F, N>,
        flow_hash: impl Fn(&[u8]) -> u16,
    ) -> usize {
        if burst.is_empty() {
            return 0;
        }
        let mut places = [MaybeUninit::uninit(); N];
        let raw = give_up(burst, &mut places);
        let sent = match &mut self.0 {
            // SAFETY: the buffers were ours alone until they were given up.
            Transmit::Ethdev(queue) => unsafe { queue.transmit(raw) },
            // SAFETY: as above.
            Transmit::Memif(queue) => unsafe { queue.transmit(raw) },
            // SAFETY: as above.
            Transmit::Vhost(sender) => unsafe { sender.transmit(raw, flow_hash) },
            // SAFETY: as above.
            Transmit::Packet(sender) => unsafe { sender.transmit(raw) },
            // SAFETY: as above.
            Transmit::Xdp(sender) => unsafe { sender.transmit(raw) },
        };
        // SAFETY: the driver owns the first `sent` now and frees them; it did not take the others.
        unsafe { adopt(burst, raw.get(sent..).unwrap_or_default()) };
        sent
    }
}
