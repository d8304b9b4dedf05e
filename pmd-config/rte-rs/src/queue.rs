//! Receive and transmit queues.

use crate::device::RunningDevice;
use crate::mbuf::{Mbuf, drain_raw, extend_from_raw};
use crate::memif::driver as memif;
use crate::{packet, vhost};
use arrayvec::ArrayVec;
use dpdk_sys::{rte_eth_fp_ops as FastPath, rte_mbuf};
use std::ffi::c_void;
use std::mem::{ManuallyDrop, MaybeUninit};
use std::os::fd::BorrowedFd;
use std::ptr::NonNull;
use std::sync::Arc;

/// Maximum number of frames in a burst.
pub const BURST: usize = 64;

/// Maximum number of frames asked of an ethdev in one call. The AVX2 code of i40e and iavf returns as many as it is
/// asked for but refills only 32 descriptors per call, so larger calls would use up the ring under a backlog.
const RECEIVE_CALL: u16 = 32;

/// Length in bytes of the shortest Ethernet frame, without FCS.
const MIN_FRAME_LEN: u16 = 60;

/// Length in bytes of an Ethernet header and an IPv4 header. A kernel driver pads frames itself, but not those of an
/// XDP socket, and no NIC objects to one of this length.
const MIN_SOCKET_FRAME_LEN: u16 = 34;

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
    Packet(Box<packet::Sender>),
    Xdp(Box<packet::xdp::Sender>),
    Tap(Arc<RunningDevice>, u16),
}

/// Exclusive handle to one queue of an ethdev.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent properties of the driver")]
struct RawQueue {
    fast_path: *const FastPath,
    index: u16,
    running: Arc<RunningDevice>,
    /// Whether to linearize received frames, because the driver chains frames that fit into one buffer.
    joins_frames: bool,
    /// Whether to pad short frames before they are sent, because the device may be a NIC.
    pads_frames: bool,
    verifies_checksums: bool,
    computes_checksums: bool,
    /// A second transmit queue, for control frames.
    express: Option<Box<TxQueue>>,
}

// SAFETY: DPDK's rule is one thread at a time per queue, and the owner of this value is that thread
// (not `Sync`, not `Clone`, bursts take `&mut`). `fast_path` points into a static table.
unsafe impl Send for RawQueue {}

impl RawQueue {
    /// The queue `index` of the device that `running` keeps started.
    fn new(running: &Arc<RunningDevice>, index: u16) -> Self {
        let table = (&raw const dpdk_sys::rte_eth_fp_ops).cast::<FastPath>();
        // SAFETY: the table has an entry for every device number that DPDK gives out.
        let fast_path = unsafe { table.add(usize::from(running.device().0)) };
        Self {
            fast_path,
            index,
            running: Arc::clone(running),
            joins_frames: running.chains_frames(),
            pads_frames: running.may_be_nic(),
            verifies_checksums: running.verifies_checksums(),
            computes_checksums: running.computes_checksums(),
            express: None,
        }
    }

    /// Fills `slots` from the front with buffers that the caller then owns, and returns their number.
    #[inline]
    fn receive(&mut self, slots: &mut [MaybeUninit<*mut rte_mbuf>]) -> usize {
        let fast_path = self.fast_path;
        // SAFETY: the entry is part of a static table. DPDK rewrites it only when the device stops, which `running`
        // prevents, and on removal, with no-op functions.
        let function = unsafe { (*fast_path).rx_pkt_burst };
        let Some(function) = function else { return 0 };
        // SAFETY: `fast_path` points into a static table, and `running` keeps the device started, so the entry is valid.
        let queues = unsafe { (*fast_path).rxq.data };
        let queue = queues.wrapping_add(usize::from(self.index));
        // SAFETY: the device is started (`running`), so its table of queues has this index.
        let queue: *mut c_void = unsafe { *queue };
        #[expect(clippy::cast_possible_truncation, reason = "at most BURST")]
        let room = slots.len().min(BURST) as u16;
        let slots = slots.as_mut_ptr().cast::<*mut rte_mbuf>();
        let mut count = 0;
        while count < room {
            let (free, asked) = (slots.wrapping_add(count.into()), RECEIVE_CALL.min(room - count));
            // SAFETY: the queue is set up and started, no other thread polls it (`&mut self`), and `free` has `asked`
            // elements. Receive callbacks are skipped, because none is installed.
            let received = unsafe { function(queue, free, asked) }.min(asked);
            // SAFETY: the driver has filled `received` slots.
            let frames = unsafe { std::slice::from_raw_parts(free, received.into()) };
            // SAFETY: the driver has handed these buffers over.
            unsafe { prepare_received(frames) };
            count += received;
            if received < asked {
                break;
            }
        }
        if count > 0 && self.joins_frames {
            // SAFETY: the driver has filled `count` slots with buffers that we own exclusively.
            unsafe { dpdk_sys::sluice_mbuf_join_bulk(slots, count.into()) };
        }
        if count > 0 && self.verifies_checksums {
            let flag = dpdk_sys::SLUICE_CHECKSUM_VERIFIED;
            // SAFETY: the driver has filled `count` slots with buffers that we own exclusively.
            unsafe { dpdk_sys::sluice_mbuf_mark_verified(slots, count.into(), flag) };
        }
        usize::from(count)
    }

    /// Passes at most [`BURST`] buffers from the front to the driver, and returns how many it took.
    ///
    /// # Safety
    /// The caller owns the buffers, and does not use those that this call takes.
    #[inline]
    unsafe fn transmit(&mut self, frames: &mut [*mut rte_mbuf]) -> usize {
        let fast_path = self.fast_path;
        // SAFETY: the entry is part of a static table. DPDK rewrites it only when the device stops, which `running`
        // prevents, and on removal, with no-op functions.
        let function = unsafe { (*fast_path).tx_pkt_burst };
        let Some(function) = function else { return 0 };
        // SAFETY: `fast_path` points into a static table, and `running` keeps the device started, so the entry is valid.
        let queues = unsafe { (*fast_path).txq.data };
        let queue = queues.wrapping_add(usize::from(self.index));
        // SAFETY: the device is started (`running`), so its table of queues has this index.
        let queue: *mut c_void = unsafe { *queue };
        #[expect(clippy::cast_possible_truncation, reason = "at most BURST")]
        let count = frames.len().min(BURST) as u16;
        if self.pads_frames {
            // SAFETY: the caller owns the buffers.
            unsafe { pad_frames_below(MIN_FRAME_LEN, frames) };
        }
        let frames = frames.as_mut_ptr();
        // SAFETY: the queue is set up and started, no other thread uses it (`&mut self`), and the caller gives up the
        // `count` buffers.
        usize::from(unsafe { function(queue, frames, count) }.min(count))
    }
}

/// Starts to fetch the frames' headers, which the device has written, so that they arrive during the driver's next call.
/// Also clears the verdict on the checksum of each buffer's previous frame, which the vector code of virtio leaves.
///
/// # Safety
/// The caller owns the buffers.
#[inline]
unsafe fn prepare_received(frames: &[*mut rte_mbuf]) {
    for raw in frames.iter().copied().filter_map(NonNull::new) {
        // SAFETY: the caller owns the buffer and does not use it meanwhile, and it is not freed here.
        let mut frame = ManuallyDrop::new(unsafe { Mbuf::from_raw(raw) });
        frame.prefetch_headers();
        frame.head_mut().ol_flags &= !dpdk_sys::SLUICE_CHECKSUM_VERIFIED;
    }
}

/// Pads each frame that is shorter than `least` to the shortest Ethernet frame.
///
/// Drivers leave the shortest length to `rte_eth_tx_prepare`, which would cost every frame a call. i40e, ice and iavf
/// hang below 17 bytes, mlx5 ends its burst below 19, and bnxt needs 52. The pipeline keeps the other limits of that
/// function: see "Frames that leave for a NIC" in `docs/reference/nic-drivers.md`.
///
/// # Safety
/// The caller owns the buffers.
#[inline]
unsafe fn pad_frames_below(least: u16, frames: &mut [*mut rte_mbuf]) {
    for raw in frames.iter().copied().filter_map(NonNull::new) {
        // SAFETY: the caller owns the buffer and does not use it meanwhile, and it is not freed here.
        let mut frame = ManuallyDrop::new(unsafe { Mbuf::from_raw(raw) });
        let len = frame.head().data_len;
        if len < least {
            std::hint::cold_path();
            // A short frame leaves nearly all of its buffer free.
            let _ = frame.append_zeros(MIN_FRAME_LEN - len);
        }
    }
}

impl RxQueue {
    /// # Safety
    /// Queue `index` is set up, the device is started and stays so while `running` exists, and no
    /// other receive queue object has this index.
    pub(crate) unsafe fn new(running: &Arc<RunningDevice>, index: u16) -> Self {
        Self(Receive::Ethdev(RawQueue::new(running, index)))
    }

    pub(crate) const fn from_vhost(receiver: vhost::Receiver) -> Self {
        Self(Receive::Vhost(receiver))
    }

    pub(crate) const fn from_memif(queue: memif::Queue) -> Self {
        Self(Receive::Memif(queue))
    }

    pub(crate) fn from_xdp(receiver: packet::xdp::Receiver) -> Self {
        Self(Receive::Xdp(Box::new(receiver)))
    }

    pub(crate) fn from_socket(receiver: packet::Receiver) -> Self {
        Self(Receive::Packet(Box::new(receiver)))
    }

    /// The index of the queue on its device.
    pub const fn index(&self) -> u16 {
        match &self.0 {
            Receive::Ethdev(queue) => queue.index,
            Receive::Memif(queue) => queue.index,
            Receive::Xdp(receiver) => receiver.index,
            Receive::Vhost(_) | Receive::Packet(_) => 0,
        }
    }

    /// Whether this is a VM's vhost-user queue. A host may have a thousand of them, most of them idle.
    ///
    /// Its frames may carry a pending [`Offload`](crate::Offload). Such a frame must be finished, or sent on a queue
    /// that [accepts it](TxQueue::accepted_offloads).
    #[inline]
    pub const fn is_vhost(&self) -> bool {
        matches!(self.0, Receive::Vhost(_))
    }

    /// Calls `watch` with each descriptor that becomes readable when the queue has frames. Returns `false` if the queue
    /// has none, and so cannot be waited for.
    pub(crate) fn descriptors<'q>(&'q self, watch: impl FnMut(BorrowedFd<'q>)) -> bool {
        match &self.0 {
            Receive::Packet(receiver) => receiver.descriptors().into_iter().for_each(watch),
            Receive::Xdp(receiver) => receiver.descriptors().for_each(watch),
            Receive::Ethdev(queue) => {
                return queue.running.tap_descriptor(queue.index).map(watch).is_some();
            }
            Receive::Memif(_) | Receive::Vhost(_) => return false,
        }
        true
    }

    /// Whether the queue has work that its [descriptors](Self::descriptors) may not show.
    pub(crate) fn has_work(&self) -> bool {
        match &self.0 {
            Receive::Packet(receiver) => !receiver.is_idle(),
            Receive::Xdp(receiver) => receiver.has_backlog(),
            Receive::Ethdev(_) | Receive::Memif(_) | Receive::Vhost(_) => false,
        }
    }

    /// Appends received frames to `burst`, at most [`BURST`] and as many as fit, and returns their number. Does not
    /// block. Some drivers return nothing if only a few slots are free.
    #[inline]
    pub fn receive<F: From<Mbuf>, const N: usize>(&mut self, burst: &mut ArrayVec<F, N>) -> usize {
        let mut raw = [MaybeUninit::<*mut rte_mbuf>::uninit(); BURST];
        let slots = &mut raw[..burst.remaining_capacity().min(BURST)];
        let count = match &mut self.0 {
            Receive::Ethdev(queue) => queue.receive(slots),
            Receive::Memif(queue) => queue.receive(slots),
            Receive::Vhost(receiver) => receiver.receive(slots),
            Receive::Packet(receiver) => receiver.receive(slots),
            Receive::Xdp(receiver) => receiver.receive(slots),
        };
        // SAFETY: the driver has initialized the first `count` slots.
        let raw = unsafe { std::slice::from_raw_parts(slots.as_ptr().cast(), count) };
        // SAFETY: the driver hands over ownership of the buffers, each with a reference count of one.
        unsafe { extend_from_raw(burst, raw) };
        count
    }

    /// Sets `lookahead` to the frames that the next [`receive`](Self::receive) is known to return. Only memif with
    /// zero copy names any.
    #[inline]
    pub fn look_ahead(&mut self, lookahead: &mut memif::Lookahead) {
        lookahead.clear();
        if let Receive::Memif(queue) = &mut self.0 {
            queue.look_ahead(lookahead);
        }
    }
}

impl TxQueue {
    /// # Safety
    /// The queues `index` and `express` are set up, the device is started and stays so while `running`
    /// exists, and no other transmit queue object has either index.
    pub(crate) unsafe fn new(
        running: &Arc<RunningDevice>,
        index: u16,
        express: Option<u16>,
    ) -> Self {
        if running.tap().is_some() {
            return Self(Transmit::Tap(Arc::clone(running), index));
        }
        let express =
            express.map(|index| Box::new(Self(Transmit::Ethdev(RawQueue::new(running, index)))));
        Self(Transmit::Ethdev(RawQueue { express, ..RawQueue::new(running, index) }))
    }

    pub(crate) const fn from_vhost(sender: vhost::Sender) -> Self {
        Self(Transmit::Vhost(sender))
    }

    pub(crate) const fn from_memif(queue: memif::Queue) -> Self {
        Self(Transmit::Memif(queue))
    }

    pub(crate) fn from_xdp(sender: packet::xdp::Sender) -> Self {
        Self(Transmit::Xdp(Box::new(sender)))
    }

    pub(crate) fn from_socket(sender: packet::Sender) -> Self {
        Self(Transmit::Packet(Box::new(sender)))
    }

    /// The index of the queue on its device.
    pub const fn index(&self) -> u16 {
        match &self.0 {
            Transmit::Ethdev(queue) => queue.index,
            Transmit::Memif(queue) => queue.index,
            Transmit::Xdp(sender) => sender.index,
            Transmit::Tap(_, index) => *index,
            Transmit::Vhost(_) | Transmit::Packet(_) => 0,
        }
    }

    /// Whether this is a VM's vhost-user queue, whose rings may stay full indefinitely.
    pub const fn is_vhost(&self) -> bool {
        matches!(self.0, Transmit::Vhost(_))
    }

    /// Whether the queue supports [UDP checksum offload](Mbuf::offload_udp_checksum).
    #[inline]
    pub const fn computes_checksums(&self) -> bool {
        matches!(&self.0, Transmit::Ethdev(queue) if queue.computes_checksums)
    }

    /// The pending [`Offload`](crate::Offload)s that this queue can pass on; `None` if it never accepts any.
    pub fn accepted_offloads(&self) -> Option<vhost::AcceptedOffloads> {
        let Transmit::Vhost(sender) = &self.0 else { return None };
        sender.accepted_offloads()
    }

    /// Length in bytes of the longest frame that the device sends, without FCS. Some drivers silently discard longer
    /// ones.
    #[inline]
    pub fn max_frame_len(&self) -> u32 {
        match &self.0 {
            Transmit::Ethdev(queue) => queue.running.max_frame_len(),
            Transmit::Memif(queue) => queue.max_frame_len,
            Transmit::Vhost(sender) => sender.max_frame_len(),
            Transmit::Packet(sender) => sender.max_frame_len(),
            Transmit::Xdp(sender) => sender.max_frame_len(),
            Transmit::Tap(running, _) => running.max_frame_len(),
        }
    }

    /// Sends at most [`BURST`] frames from the front of `burst`, removes them from it and returns their number. Frames
    /// that did not fit stay in `burst`. Frames to a VM use its first ring.
    ///
    /// `F` is [`Mbuf`] or an owning wrapper that converts to and from it. A reference does not qualify, so only owned
    /// buffers are sent.
    #[inline]
    pub fn transmit<F: Into<Mbuf> + From<Mbuf>, const N: usize>(
        &mut self,
        burst: &mut ArrayVec<F, N>,
    ) -> usize {
        self.transmit_by_flow(burst, &mut [(); 0], |_| 0)
    }

    /// Like [`transmit`](Self::transmit), but for control frames: uses the device's separate control queue if it has
    /// one.
    pub fn transmit_ahead<F: Into<Mbuf> + From<Mbuf>, const N: usize>(
        &mut self,
        burst: &mut ArrayVec<F, N>,
    ) -> usize {
        let express = match &mut self.0 {
            Transmit::Ethdev(queue) => queue.express.as_deref_mut(),
            Transmit::Packet(sender) => sender.express.as_mut(),
            _ => None,
        };
        match express {
            Some(express) => express.transmit(burst),
            None => self.transmit(burst),
        }
    }

    /// Like [`transmit`](Self::transmit), but for a VM with several rings, `flow_hash` selects each frame's ring. A full
    /// ring does not hold up the others, so the sent frames need not be the first. `tags` has the caller's entry for
    /// each frame, and those of the sent frames move to its front. Other devices use neither argument.
    #[inline]
    pub fn transmit_by_flow<F: Into<Mbuf> + From<Mbuf>, T, const N: usize>(
        &mut self,
        burst: &mut ArrayVec<F, N>,
        tags: &mut [T],
        flow_hash: impl Fn(&[u8]) -> u16,
    ) -> usize {
        if burst.is_empty() {
            return 0;
        }
        let mut slots = [MaybeUninit::uninit(); N];
        let raw = drain_raw(burst, &mut slots);
        if matches!(self.0, Transmit::Packet(_) | Transmit::Xdp(_)) {
            // SAFETY: `burst` owned the buffers exclusively, and `drain_raw` has released them.
            unsafe { pad_frames_below(MIN_SOCKET_FRAME_LEN, raw) };
        }
        let sent = match &mut self.0 {
            // SAFETY: `burst` owned the buffers exclusively, and `drain_raw` has released them.
            Transmit::Ethdev(queue) => unsafe { queue.transmit(raw) },
            // SAFETY: `burst` owned the buffers exclusively, and `drain_raw` has released them.
            Transmit::Memif(queue) => unsafe { queue.transmit(raw) },
            // SAFETY: `burst` owned the buffers exclusively, and `drain_raw` has released them.
            Transmit::Vhost(sender) => unsafe { sender.transmit(raw, tags, flow_hash) },
            // SAFETY: `burst` owned the buffers exclusively, and `drain_raw` has released them.
            Transmit::Packet(sender) => unsafe { sender.transmit(raw) },
            // SAFETY: `burst` owned the buffers exclusively, and `drain_raw` has released them.
            Transmit::Xdp(sender) => unsafe { sender.transmit(raw) },
            Transmit::Tap(running, _) => {
                // SAFETY: `burst` owned the buffers exclusively, and `drain_raw` has released them.
                running.tap().map_or(0, |tap| unsafe { tap.transmit(raw) })
            }
        };
        // SAFETY: the driver owns and frees the first `sent` buffers; we still own the others.
        unsafe { extend_from_raw(burst, raw.get(sent..).unwrap_or_default()) };
        sent
    }
}

#[cfg(test)]
mod tests;
