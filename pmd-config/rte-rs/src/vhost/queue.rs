//! Receive and transmit queues that serve all rings of a VM.

use super::library::Socket;
use super::offloaded::{AcceptedOffloads, features_for};
use super::port::Port;
use super::rings::{self, Rings};
use super::{VhostSpec, batches};
use crate::mbuf::Mbuf;
use crate::mempool::Mempool;
use crate::queue::BURST;
use arrayvec::ArrayVec;
use dpdk_sys::{
    rte_mbuf, sluice_vhost_buffers, sluice_vhost_receive, sluice_vhost_receive_offloaded,
};
use std::ffi::c_int;
use std::mem::MaybeUninit;
use std::sync::Arc;

/// Minimum number of frames to request from a ring. After a migration the library inserts a RARP frame first, and then
/// reads a frame from a packed ring even if no slot is left for it.
const MIN_REQUEST: usize = 2;
/// Maximum number of frames that the library sends in one call (`MAX_PKT_BURST`).
const LIBRARY_BURST: usize = 32;

/// Target maximum size in bytes of a burst of super-frames, so that they are still in the core's cache when they are
/// copied out.
const CACHED_LEN: usize = 256 << 10;

/// Number of bursts after a super-frame during which large buffers are used.
const EXPECTED_BURSTS: u8 = 8;

/// Creates the only receiver and sender of a newly opened socket.
pub(super) fn pair(
    socket: &Arc<Socket>,
    spec: &VhostSpec,
    pool: &Mempool,
    large: Option<Mempool>,
    max_frame_len: u32,
) -> (Receiver, Sender) {
    let share = || Share {
        port: Arc::clone(socket.port()),
        has_offloads: spec.tso,
        _socket: Arc::clone(socket),
    };
    let receiver = Receiver {
        share: share(),
        pool: pool.clone(),
        large,
        large_bursts: 0,
        first: 0,
        per_ring: MIN_REQUEST,
    };
    (receiver, Sender { share: share(), max_frame_len })
}

/// Keeps a socket open, and holds a direct reference to its port.
#[derive(Debug)]
struct Share {
    port: Arc<Port>,
    has_offloads: bool,
    _socket: Arc<Socket>,
}

/// Receives the frames that a VM sends.
#[derive(Debug)]
pub(crate) struct Receiver {
    share: Share,
    pool: Mempool,
    large: Option<Mempool>,
    /// Number of remaining bursts to receive into large buffers.
    large_bursts: u8,
    /// The queue pair at which the next poll starts, so that a full ring does not starve the others.
    first: u16,
    /// Number of frames to request from each ring. Small after an empty poll: for a packed ring, the library allocates
    /// that many buffers before it checks for frames.
    per_ring: usize,
}

impl Receiver {
    /// Fills `slots` from the front with buffers that the caller then owns, and returns their number.
    #[inline(never)]
    pub(crate) fn receive(&mut self, slots: &mut [MaybeUninit<*mut rte_mbuf>]) -> usize {
        let port = &*self.share.port;
        let most = std::mem::replace(&mut self.per_ring, MIN_REQUEST);
        let (pool, first) = (self.pool.as_raw(), &mut self.first);
        let large = self.large.as_ref().filter(|_| self.large_bursts > 0);
        let large = large.map_or(std::ptr::null_mut(), Mempool::as_raw);
        let mut buffers = sluice_vhost_buffers { ordinary: pool, large, lost: 0 };
        let count = port.burst(&port.receiving, |vid| {
            if port.take_new_rings() {
                disable_kicks(vid, port.rings());
            }
            let mut count = 0;
            for (index, pair) in port.rings().from_vm.starting_at(*first).enumerate() {
                let free = slots.get_mut(count..).unwrap_or_default();
                if free.len() < MIN_REQUEST {
                    break;
                }
                if index == 0 {
                    *first = pair + 1;
                }
                #[expect(clippy::cast_possible_truncation, reason = "at most BURST")]
                let room = free.len().min(most) as u16;
                let (ring, free) = (rings::from_vm(pair), free.as_mut_ptr().cast());
                let got = if self.share.has_offloads {
                    // SAFETY: the device exists during a burst, only this queue reads its rings (`&mut self`), pools
                    // are never freed, and `free` has `room` slots.
                    unsafe {
                        sluice_vhost_receive_offloaded(vid, ring, &raw mut buffers, free, room)
                    }
                } else {
                    // SAFETY: the device exists during a burst, only this queue reads its rings (`&mut self`), the pool
                    // is never freed, and `free` has `room` slots.
                    unsafe { sluice_vhost_receive(vid, ring, pool, free, room) }
                };
                count += usize::from(got.min(room));
            }
            count
        });
        if buffers.lost > 0 {
            port.receiving.count_lost(buffers.lost);
        }
        if count > 0 {
            // SAFETY: the first `count` slots hold buffers that we own, and `Mbuf` is a transparent wrapper of a buffer
            // pointer.
            let frames = unsafe { std::slice::from_raw_parts(slots.as_ptr().cast(), count) };
            port.receiving.count(frames);
            self.per_ring = BURST;
            if self.share.has_offloads {
                self.adapt_to_frame_size(frames);
            }
        }
        count
    }

    fn adapt_to_frame_size(&mut self, frames: &[Mbuf]) {
        let longest = frames.iter().map(Mbuf::frame_len).fold(0, u32::max);
        if longest > self.pool.data_room().into() {
            self.per_ring = (CACHED_LEN / longest as usize).clamp(MIN_REQUEST, BURST);
            self.large_bursts = EXPECTED_BURSTS;
        } else {
            self.large_bursts = self.large_bursts.saturating_sub(1);
        }
    }
}

/// Disables the VM's notifications for its rings, which are polled. This saves a VM exit per frame.
///
/// The library's thread cannot do this: it reports a ring while holding the lock that this call takes.
#[cold]
fn disable_kicks(vid: c_int, rings: Rings) {
    for ring in rings.numbers() {
        // SAFETY: the call takes only integers, and the device exists during the caller's burst.
        unsafe { dpdk_sys::rte_vhost_enable_guest_notification(vid, ring, 0) };
    }
}

/// Copies frames into a VM.
#[derive(Debug)]
pub(crate) struct Sender {
    share: Share,
    max_frame_len: u32,
}

impl Sender {
    pub(crate) fn accepted_offloads(&self) -> Option<AcceptedOffloads> {
        self.share.has_offloads.then(|| AcceptedOffloads(Arc::clone(&self.share.port)))
    }

    pub(crate) const fn max_frame_len(&self) -> u32 {
        self.max_frame_len
    }

    /// Copies at most [`BURST`] frames, each into the ring of its flow. Moves the sent frames to the front of `raw`, and
    /// their entries to the front of `tags`. Frees their buffers, and returns their number.
    ///
    /// # Safety
    /// The caller owns the buffers, and does not use those that this call takes.
    #[inline(never)]
    pub(crate) unsafe fn transmit<T>(
        &mut self,
        raw: &mut [*mut rte_mbuf],
        tags: &mut [T],
        flow_hash: impl Fn(&[u8]) -> u16,
    ) -> usize {
        let (share, port, offered) = (&self.share, &*self.share.port, raw.len().min(BURST));
        let sent = port.burst(&port.sending, |vid| {
            let enabled = port.rings().to_vm;
            let Some(first) = enabled.for_flow(0) else { return 0 };
            // SAFETY: the caller owns these buffers.
            let frames = unsafe { as_frames(&raw[..offered]) };
            if enabled.count() == 1 {
                // SAFETY: the device exists during a burst, and only this queue fills its rings.
                return unsafe { enqueue_all(share, vid, first, frames) };
            }
            let pair_of =
                |frame: &Mbuf| enabled.for_flow(flow_hash(frame.bytes())).unwrap_or(first);
            let pairs: ArrayVec<u16, BURST> = frames.iter().map(pair_of).collect();
            let taken = batches::send_by_ring(&pairs, raw, |pair, batch| {
                // SAFETY: the caller owns these buffers.
                let batch = unsafe { as_frames(batch) };
                // SAFETY: the device exists during a burst, and only this queue fills its rings.
                unsafe { enqueue_all(share, vid, pair, batch) }
            });
            batches::move_to_front(raw, taken);
            batches::move_to_front(tags, taken);
            taken.count_ones() as usize
        });
        // SAFETY: the caller owns these buffers, and they are freed only afterwards.
        port.sending.count(unsafe { as_frames(&raw[..sent]) });
        #[expect(clippy::cast_possible_truncation, reason = "at most BURST")]
        let count = sent as u32;
        // SAFETY: the first `count` frames were copied to the VM, and nothing refers to their buffers any more.
        unsafe { dpdk_sys::rte_pktmbuf_free_bulk(raw.as_mut_ptr(), count) };
        sent
    }
}

/// # Safety
/// The caller owns the buffers.
#[inline]
const unsafe fn as_frames(raw: &[*mut rte_mbuf]) -> &[Mbuf] {
    // SAFETY: `Mbuf` is a transparent wrapper of a buffer pointer, and the buffers are only borrowed.
    unsafe { std::slice::from_raw_parts(raw.as_ptr().cast(), raw.len()) }
}

/// Copies frames into one ring until it is full, and returns how many fitted.
///
/// # Safety
/// The library's device `vid` exists, and no other thread fills its rings.
#[inline]
unsafe fn enqueue_all(share: &Share, vid: c_int, pair: u16, frames: &[Mbuf]) -> usize {
    let mut sent = 0;
    for part in frames.chunks(LIBRARY_BURST) {
        // SAFETY: the caller guarantees that the device exists and that no other thread fills its rings.
        let taken = unsafe { enqueue(share, vid, pair, part) };
        sent += taken;
        if taken < part.len() {
            break;
        }
    }
    sent
}

/// Copies at most [`BURST`] frames into one ring, and returns how many fitted.
///
/// # Safety
/// The library's device `vid` exists, and no other thread fills its rings.
#[inline]
unsafe fn enqueue(share: &Share, vid: c_int, pair: u16, frames: &[Mbuf]) -> usize {
    let (send, count): (unsafe extern "C" fn(_, _, _, _) -> _, _) = if share.has_offloads {
        // Recheck the features: another guest driver may have started since the caller checked the frames.
        let suits = |frame: &&Mbuf| share.port.has_features(features_for(frame));
        (dpdk_sys::sluice_vhost_send_offloaded, frames.iter().take_while(suits).count())
    } else {
        (dpdk_sys::rte_vhost_enqueue_burst, frames.len())
    };
    #[expect(clippy::cast_possible_truncation, reason = "at most BURST")]
    let count = count.min(BURST) as u16;
    let raw = frames.as_ptr().cast::<*mut rte_mbuf>().cast_mut();
    // SAFETY: `Mbuf` is a transparent wrapper of a buffer pointer. The library only reads the list and the frames, and
    // keeps neither.
    let taken = unsafe { send(vid, rings::to_vm(pair), raw, count) };
    usize::from(taken.min(count))
}
