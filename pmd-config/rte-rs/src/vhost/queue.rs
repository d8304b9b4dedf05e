//! Bursts from and to all rings of a VM.

use super::library::Socket;
use super::offloaded::{AcceptedOffloads, features_for};
use super::port::Port;
use super::rings::{self, Rings};
use super::{VhostSpec, large_buffers};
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

/// The fewest frames to ask a ring for. After a migration the library puts a RARP frame first, and
/// then reads a frame from a packed ring even if there is no place left for it.
const FEWEST: usize = 2;
/// The most frames that the library sends in one call (`MAX_PKT_BURST`).
const LIBRARY_BURST: usize = 32;

/// Bytes that a burst of super-frames should have at most, so that they are still in the core's own
/// cache when they are copied out.
const CACHED_LEN: usize = 256 << 10;

/// For how many bursts after a super-frame more of them are expected.
const EXPECTED_BURSTS: u8 = 8;

/// The only two queues of a socket that has just been opened.
pub(super) fn pair(
    socket: &Arc<Socket>,
    spec: &VhostSpec,
    pool: &Mempool,
    frame_octets_max: u32,
) -> (Receiver, Sender) {
    let share = || Share {
        port: Arc::clone(socket.port()),
        has_offloads: spec.tso,
        _socket: Arc::clone(socket),
    };
    let receiver = Receiver {
        share: share(),
        pool: pool.clone(),
        large: spec.tso.then(|| large_buffers::beside(pool)).flatten(),
        large_bursts: 0,
        first: 0,
        per_ring: FEWEST,
    };
    (receiver, Sender { share: share(), frame_octets_max })
}

/// What keeps a socket open, with the short way to its port.
#[derive(Debug)]
struct Share {
    port: Arc<Port>,
    has_offloads: bool,
    _socket: Arc<Socket>,
}

/// Takes what a VM sends.
#[derive(Debug)]
pub(crate) struct Receiver {
    share: Share,
    pool: Mempool,
    large: Option<Mempool>,
    /// How many more bursts are received into large buffers.
    large_bursts: u8,
    /// Where the next round over the rings starts, so that a full ring does not starve the others.
    first: u16,
    /// How many frames to ask a ring for. Few after an empty round: for a packed ring the library
    /// takes as many buffers from the pool as it is asked for, before it looks.
    per_ring: usize,
}

impl Receiver {
    pub(crate) const fn has_offloads(&self) -> bool {
        self.share.has_offloads
    }

    /// Fills `places` from the front with buffers that are the caller's then, and says how many.
    #[inline(never)]
    pub(crate) fn receive(&mut self, places: &mut [MaybeUninit<*mut rte_mbuf>]) -> usize {
        let port = &*self.share.port;
        let most = std::mem::replace(&mut self.per_ring, FEWEST);
        let (pool, first) = (self.pool.as_raw(), &mut self.first);
        let large = self.large.as_ref().filter(|_| self.large_bursts > 0);
        let large = large.map_or(std::ptr::null_mut(), Mempool::as_raw);
        let mut buffers = sluice_vhost_buffers { ordinary: pool, large, lost: 0 };
        let count = port.burst(&port.receiving, |vid| {
            if port.take_new_rings() {
                decline_kicks(vid, port.rings());
            }
            let mut count = 0;
            for (turn, pair) in port.rings().from_vm.starting_at(*first).enumerate() {
                let free = places.get_mut(count..).unwrap_or_default();
                if free.len() < FEWEST {
                    break;
                }
                if turn == 0 {
                    *first = pair + 1;
                }
                #[expect(clippy::cast_possible_truncation, reason = "at most BURST")]
                let room = free.len().min(most) as u16;
                let (ring, free) = (rings::from_vm(pair), free.as_mut_ptr().cast());
                let got = if self.share.has_offloads {
                    // SAFETY: the device lives during a burst, only this queue reads its rings (`&mut
                    // self`), pools are never freed, and `free` has `room` places.
                    unsafe {
                        sluice_vhost_receive_offloaded(vid, ring, &raw mut buffers, free, room)
                    }
                } else {
                    // SAFETY: as above.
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
            // SAFETY: so many places hold a pointer to a buffer that is ours, which an `Mbuf` is.
            let frames = unsafe { std::slice::from_raw_parts(places.as_ptr().cast(), count) };
            port.receiving.count(frames);
            self.per_ring = BURST;
            if self.share.has_offloads {
                self.expect_more_like(frames);
            }
        }
        count
    }

    fn expect_more_like(&mut self, frames: &[Mbuf]) {
        let longest = frames.iter().map(Mbuf::frame_len).fold(0, u32::max);
        if longest > self.pool.data_room().into() {
            self.per_ring = (CACHED_LEN / longest as usize).clamp(FEWEST, BURST);
            self.large_bursts = EXPECTED_BURSTS;
        } else {
            self.large_bursts = self.large_bursts.saturating_sub(1);
        }
    }
}

/// Tells the VM that its rings are polled, which saves it an exit to the host for every frame.
///
/// The library announces a ring while it holds the lock that this takes, so its own thread cannot.
#[cold]
fn decline_kicks(vid: c_int, rings: Rings) {
    for ring in rings.numbers() {
        // SAFETY: takes integers, and the device lives during the caller's burst.
        unsafe { dpdk_sys::rte_vhost_enable_guest_notification(vid, ring, 0) };
    }
}

/// Copies frames into a VM.
#[derive(Debug)]
pub(crate) struct Sender {
    share: Share,
    frame_octets_max: u32,
}

impl Sender {
    pub(crate) fn accepted_offloads(&self) -> Option<AcceptedOffloads> {
        self.share.has_offloads.then(|| AcceptedOffloads(Arc::clone(&self.share.port)))
    }

    pub(crate) const fn frame_octets_max(&self) -> u32 {
        self.frame_octets_max
    }

    /// Sends at most [`BURST`] frames from the front, frees their buffers, and says how many.
    ///
    /// # Safety
    /// The buffers are the caller's to give away.
    #[inline(never)]
    pub(crate) unsafe fn transmit(
        &mut self,
        raw: &mut [*mut rte_mbuf],
        flow_hash: impl Fn(&[u8]) -> u16,
    ) -> usize {
        // SAFETY: each is a pointer to a buffer that is ours, which an `Mbuf` is.
        let frames: &[Mbuf] = unsafe { std::slice::from_raw_parts(raw.as_ptr().cast(), raw.len()) };
        let mut sent = 0;
        for part in frames[..raw.len().min(BURST)].chunks(LIBRARY_BURST) {
            let taken = self.copy(part, &flow_hash);
            sent += taken;
            if taken < part.len() {
                break;
            }
        }
        #[expect(clippy::cast_possible_truncation, reason = "at most BURST")]
        let count = sent as u32;
        // SAFETY: the VM has copies of these, and nothing refers to them any more.
        unsafe { dpdk_sys::rte_pktmbuf_free_bulk(raw.as_mut_ptr(), count) };
        sent
    }

    /// Copies each frame into the ring of its flow. It ends at the first whose ring is full, since
    /// callers count frames by their position.
    #[inline]
    fn copy(&mut self, frames: &[Mbuf], flow_hash: impl Fn(&[u8]) -> u16) -> usize {
        let port = &*self.share.port;
        let count = port.burst(&port.sending, |vid| {
            let enabled = port.rings().to_vm;
            let Some(first) = enabled.of_flow(0) else { return 0 };
            let frames = &frames[..frames.len().min(BURST)];
            if enabled.count() == 1 {
                // SAFETY: the device lives during a burst, and only this queue fills its rings.
                return unsafe { enqueue(&self.share, vid, first, frames) };
            }
            let pair_of = |frame: &Mbuf| enabled.of_flow(flow_hash(frame.bytes())).unwrap_or(first);
            let pairs: ArrayVec<u16, BURST> = frames.iter().map(pair_of).collect();
            let mut count = 0;
            for run in pairs.chunk_by(|a, b| a == b) {
                let frames = &frames[count..count + run.len()];
                // SAFETY: as above.
                let taken = unsafe { enqueue(&self.share, vid, run[0], frames) };
                count += taken;
                if taken < run.len() {
                    break;
                }
            }
            count
        });
        port.sending.count(&frames[..count]);
        count
    }
}

/// Copies at most [`BURST`] frames into one ring, and says how many had room.
///
/// # Safety
/// The library's device `vid` lives, and no other thread fills its rings.
#[inline]
unsafe fn enqueue(share: &Share, vid: c_int, pair: u16, frames: &[Mbuf]) -> usize {
    let (send, count): (unsafe extern "C" fn(_, _, _, _) -> _, _) = if share.has_offloads {
        // Another driver may have started since the frames were found to suit the VM.
        let suits = |frame: &&Mbuf| share.port.has_features(features_for(frame));
        (dpdk_sys::sluice_vhost_send_offloaded, frames.iter().take_while(suits).count())
    } else {
        (dpdk_sys::rte_vhost_enqueue_burst, frames.len())
    };
    #[expect(clippy::cast_possible_truncation, reason = "at most BURST")]
    let count = count.min(BURST) as u16;
    let raw = frames.as_ptr().cast::<*mut rte_mbuf>().cast_mut();
    // SAFETY: an `Mbuf` is a pointer to its buffer. The library reads the list and the frames, and
    // keeps neither.
    let taken = unsafe { send(vid, rings::to_vm(pair), raw, count) };
    usize::from(taken.min(count))
}
