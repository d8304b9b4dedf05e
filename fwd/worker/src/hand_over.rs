//! Rings that carry frames to the worker that owns a device's TX queue.
//!
//! Each ordered pair of workers has one ring for all devices, so the rings and the mbufs in them do not grow with the
//! number of VMs. The owner never leaves a frame in a ring for a full device, which would hold up the frames behind it.
//!
//! A flood to the owner's VMs would take a slot and an mbuf for each of them. So a flooding worker collects its frames
//! in a *group*, in which equal frames share one mbuf. A second ring lists their *repeats*, which the owner copies.

#[cfg(test)]
mod tests;

use crate::frame::MbufFrame;
use arrayvec::ArrayVec;
use bridge_model::types::InterfaceId;
use fwd::counters::TxMeta;
use fwd::{BURST, FrameBurst};
use rte_rs::{Mempool, Offload, Parker, free_bulk};
use rtrb::{Consumer, Producer, RingBuffer};
use std::sync::Arc;

/// Frames to VMs leave one in this many slots free, so that a flood to VMs displaces no frame of a trunk or a tunnel.
const RESERVED_SHARE: usize = 8;
/// Number of mbufs in the longest chained TSO frame, rounded down to a power of two.
const CHAIN: usize = 32;
/// Number of repeats that the rings of one worker hold together: two bursts to each of 1,024 VMs.
const REPEATS: usize = 2 * BURST * 1024;
/// Maximum number of frames and repeats in a group, which the owner sends without polling its RX queues.
const GROUP_LEN: u16 = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    Single,
    InGroup,
    EndOfGroup,
}

#[derive(Debug)]
struct HandedOver {
    frame: MbufFrame,
    tx_meta: TxMeta,
    interface: InterfaceId,
    position: Position,
    /// Number of repeats to send between this frame and the next.
    repeats: u16,
}

impl HandedOver {
    const fn new(frame: MbufFrame, tx_meta: TxMeta, interface: InterfaceId, at: Position) -> Self {
        Self { frame, tx_meta, interface, position: at, repeats: 0 }
    }
}

/// A frame that equals an earlier one of its group.
#[derive(Clone, Copy, Debug)]
struct Repeat {
    tx_meta: TxMeta,
    interface: InterfaceId,
    /// The earlier frame's index in the group.
    original: u8,
}

/// The path to a TX queue that another worker owns.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Route {
    /// The owner's worker index.
    pub(crate) owner: usize,
    pub(crate) is_vm: bool,
}

/// Consecutive frames of one ring for one device, with their metadata at the same index.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    pub(crate) frames: FrameBurst<MbufFrame>,
    pub(crate) tx_metas: ArrayVec<TxMeta, BURST>,
}

/// Frames for one device that the owner has taken from a ring.
#[derive(Debug)]
pub(crate) enum Taken<'a> {
    /// Frames to send. The batch must be empty afterwards.
    Batch(&'a mut Batch),
    /// A frame of a group that is lost, because there was no mbuf for its copy.
    Uncopied(&'a MbufFrame, TxMeta),
}

/// The sender's end of the rings to one worker.
#[derive(Debug)]
struct Outbound {
    frames: Producer<HandedOver>,
    repeats: Producer<Repeat>,
    owner: Arc<Parker>,
    /// The distinct frames of the unfinished group. `frames` has room for them.
    group: ArrayVec<HandedOver, BURST>,
    /// Number of frames and repeats in that group.
    group_len: u16,
    /// The index in `group` of the likely next match: a flood gives every VM the same frames in the same order.
    expected: usize,
}

impl Outbound {
    fn room(&self, is_vm: bool) -> usize {
        let reserved = if is_vm { self.frames.buffer().capacity() / RESERVED_SHARE } else { 0 };
        self.frames.slots().saturating_sub(reserved + self.group.len())
    }

    fn push_singles(
        &mut self,
        interface: InterfaceId,
        is_vm: bool,
        frames: &mut FrameBurst<MbufFrame>,
        tx_metas: &[TxMeta],
    ) -> usize {
        self.end_group();
        let count = self.room(is_vm).min(frames.len()).min(tx_metas.len());
        let Ok(chunk) = self.frames.write_chunk_uninit(count) else { return 0 };
        let single = |(frame, &meta)| HandedOver::new(frame, meta, interface, Position::Single);
        chunk.fill_from_iter(frames.drain(..count).zip(tx_metas).map(single));
        self.owner.unpark();
        count
    }

    #[inline(never)]
    fn push_grouped(
        &mut self,
        interface: InterfaceId,
        frames: &mut FrameBurst<MbufFrame>,
        tx_metas: &[TxMeta],
    ) -> usize {
        let (mut offered, mut repeated) = (frames.take().into_iter(), FrameBurst::new());
        let mut count = 0;
        for (&tx_meta, frame) in tx_metas.iter().zip(&mut offered) {
            if self.push_repeat(&frame, tx_meta, interface) {
                repeated.push(frame);
            } else if self.room(true) > 0 {
                if self.group.is_full() {
                    self.end_group();
                }
                self.group.push(HandedOver::new(frame, tx_meta, interface, Position::InGroup));
            } else {
                frames.push(frame);
                break;
            }
            count += 1;
            self.group_len += 1;
            if self.group_len == GROUP_LEN {
                self.end_group();
            }
        }
        frames.extend(offered);
        free_bulk(&mut repeated);
        count
    }

    /// Returns false if the group has no equal frame, or the ring of repeats is full.
    fn push_repeat(&mut self, frame: &MbufFrame, tx_meta: TxMeta, interface: InterfaceId) -> bool {
        let bytes = frame.as_ref().bytes();
        let is_equal =
            |at: &usize| self.group.get(*at).is_some_and(|one| one.frame.as_ref().bytes() == bytes);
        let mut candidates = std::iter::once(self.expected).chain((0..self.group.len()).rev());
        let found = candidates.find(is_equal).and_then(|at| u8::try_from(at).ok());
        let (Some(original), Some(last)) = (found, self.group.last_mut()) else { return false };
        if self.repeats.push(Repeat { tx_meta, interface, original }).is_err() {
            return false;
        }
        last.repeats += 1;
        self.expected = usize::from(original) + 1;
        true
    }

    /// Puts the group into the ring in one step, so that the owner never sees a part of it.
    #[inline]
    fn end_group(&mut self) {
        let Some(last) = self.group.last_mut() else { return };
        last.position = Position::EndOfGroup;
        if let Ok(chunk) = self.frames.write_chunk_uninit(self.group.len()) {
            chunk.fill_from_iter(self.group.drain(..));
        }
        self.group_len = 0;
        self.owner.unpark();
    }
}

/// The owner's end of the rings from one worker.
#[derive(Debug)]
struct Inbound {
    frames: Consumer<HandedOver>,
    repeats: Consumer<Repeat>,
}

/// Collects consecutive frames for one device, and passes them to `deliver`.
struct Batcher<D> {
    batch: Batch,
    interface: Option<InterfaceId>,
    deliver: D,
}

impl<D: FnMut(InterfaceId, Taken<'_>)> Batcher<D> {
    #[inline]
    fn push(&mut self, frame: MbufFrame, tx_meta: TxMeta, interface: InterfaceId) {
        if let Some(previous) = self.interface.replace(interface)
            && (previous != interface || self.batch.frames.is_full())
        {
            (self.deliver)(previous, Taken::Batch(&mut self.batch));
        }
        self.batch.frames.push(frame);
        self.batch.tx_metas.push(tx_meta);
    }

    fn push_copy(
        &mut self,
        pool: &Mempool,
        frame: &MbufFrame,
        tx_meta: TxMeta,
        interface: InterfaceId,
    ) {
        let empty = pool.allocate().map(MbufFrame::from);
        match empty.and_then(|mut copy| copy.fill_from(frame).then_some(copy)) {
            Some(copy) => self.push(copy, tx_meta, interface),
            None => (self.deliver)(interface, Taken::Uncopied(frame, tx_meta)),
        }
    }
}

impl Inbound {
    /// Takes frames until it has `limit`, and then the rest of their group.
    fn take(
        &mut self,
        limit: usize,
        pool: &Mempool,
        batcher: &mut Batcher<impl FnMut(InterfaceId, Taken<'_>)>,
    ) {
        let Ok(chunk) = self.frames.read_chunk(self.frames.slots()) else { return };
        let (mut group, mut taken) = (FrameBurst::<MbufFrame>::new(), 0);
        for HandedOver { frame, tx_meta, interface, position, repeats } in chunk {
            if position == Position::Single {
                batcher.push(frame, tx_meta, interface);
            } else {
                batcher.push_copy(pool, &frame, tx_meta, interface);
                group.push(frame);
                for repeat in self.repeats.read_chunk(repeats.into()).into_iter().flatten() {
                    let Some(frame) = group.get(usize::from(repeat.original)) else { continue };
                    batcher.push_copy(pool, frame, repeat.tx_meta, repeat.interface);
                }
                if position == Position::EndOfGroup {
                    free_bulk(&mut group);
                }
            }
            taken += 1 + usize::from(repeats);
            if taken >= limit && group.is_empty() {
                break;
            }
        }
    }
}

/// One worker's ends of the rings.
#[derive(Debug, Default)]
pub(crate) struct HandOver {
    /// The rings to the other workers, by worker index.
    outbound: Vec<Option<Outbound>>,
    inbound: Vec<Inbound>,
    /// This worker's parker.
    pub(crate) parker: Arc<Parker>,
    /// Whether frames to VMs are collected in groups.
    is_flooding: bool,
}

impl HandOver {
    /// Connects each of `workers` workers to every other by a ring of `capacity` frames.
    pub(crate) fn mesh(workers: usize, capacity: usize) -> Vec<Self> {
        let connect = |owner| {
            let (frames, repeats) = (RingBuffer::new(capacity), RingBuffer::new(REPEATS / workers));
            let inbound = Inbound { frames: frames.1, repeats: repeats.1 };
            let (frames, repeats, group) = (frames.0, repeats.0, ArrayVec::new());
            (Outbound { frames, repeats, owner, group, group_len: 0, expected: 0 }, inbound)
        };
        let mut mesh: Vec<Self> = (0..workers).map(|_| Self::default()).collect();
        for from in 0..workers {
            for to in 0..workers {
                let owner = Arc::clone(&mesh[to].parker);
                let (outbound, inbound) = (from != to).then(|| connect(owner)).unzip();
                mesh[from].outbound.push(outbound);
                mesh[to].inbound.extend(inbound);
            }
        }
        mesh
    }

    /// Whether there are other workers.
    #[inline]
    pub(crate) const fn has_peers(&self) -> bool {
        !self.inbound.is_empty()
    }

    /// Whether no other worker has a dedicated core, where it must not make the system call that ends a park.
    pub(crate) fn can_peers_unpark(&self) -> bool {
        self.outbound.iter().flatten().all(|ring| ring.owner.is_enabled())
    }

    /// Collects the frames to VMs in groups, until [`end_flood`](Self::end_flood).
    pub(crate) const fn begin_flood(&mut self) {
        self.is_flooding = true;
    }

    /// Puts the unfinished groups into their rings.
    #[inline]
    pub(crate) fn end_flood(&mut self) {
        if std::mem::take(&mut self.is_flooding) {
            self.outbound.iter_mut().flatten().for_each(Outbound::end_group);
        }
    }

    /// Moves frames from the front of `frames` into the ring of `route`, and returns how many fitted.
    pub(crate) fn push(
        &mut self,
        route: Route,
        interface: InterfaceId,
        frames: &mut FrameBurst<MbufFrame>,
        tx_metas: &[TxMeta],
    ) -> usize {
        let Some(Some(ring)) = self.outbound.get_mut(route.owner) else { return 0 };
        if ring.frames.is_abandoned() {
            0
        } else if self.is_flooding && route.is_vm && frames.iter().all(is_plain) {
            ring.push_grouped(interface, frames, tx_metas)
        } else {
            ring.push_singles(interface, route.is_vm, frames, tx_metas)
        }
    }

    /// Whether the ring of `route` may take a chained TSO frame. The chains in a ring hold no more mbufs than a full
    /// ring of plain frames.
    pub(crate) fn has_room_for_chain(&self, route: Route) -> bool {
        let Some(Some(ring)) = self.outbound.get(route.owner) else { return false };
        occupancy(&ring.frames) < ring.frames.buffer().capacity() / CHAIN
    }

    /// Takes `limit` frames and the rest of their group from each ring, and passes them to `deliver`. Copies come from
    /// `pool`. Returns whether there were any frames.
    #[inline(never)]
    pub(crate) fn receive(
        &mut self,
        limit: usize,
        pool: &Mempool,
        deliver: impl FnMut(InterfaceId, Taken<'_>),
    ) -> bool {
        let mut batcher = Batcher { batch: Batch::default(), interface: None, deliver };
        let mut has_frames = false;
        for ring in self.inbound.iter_mut().filter(|ring| !ring.frames.is_empty()) {
            ring.take(limit, pool, &mut batcher);
            has_frames = true;
        }
        if let Some(last) = batcher.interface {
            (batcher.deliver)(last, Taken::Batch(&mut batcher.batch));
        }
        has_frames
    }

    /// Closes the outgoing rings, so that their consumers know that no more frames come. Returns the number of frames
    /// left in the rings of workers that have exited.
    pub(crate) fn close_outbound(&mut self) -> usize {
        self.end_flood();
        let abandoned = self.outbound.drain(..).flatten().filter(|ring| ring.frames.is_abandoned());
        abandoned.map(|ring| occupancy(&ring.frames) + occupancy(&ring.repeats)).sum()
    }

    /// Closes the incoming rings. A worker that still hands frames over then sees its ring abandoned.
    pub(crate) fn close_inbound(&mut self) {
        self.inbound.clear();
    }

    /// Whether all incoming rings are closed and empty.
    pub(crate) fn is_done(&self) -> bool {
        self.inbound.iter().all(|ring| ring.frames.is_abandoned() && ring.frames.is_empty())
    }
}

/// Whether a copy of the frame's bytes can stand for the frame.
fn is_plain(frame: &MbufFrame) -> bool {
    let mbuf = frame.as_ref();
    mbuf.segments() == 1 && !mbuf.exceeds_buffer() && !Offload::is_pending(mbuf)
}

fn occupancy<T>(ring: &Producer<T>) -> usize {
    ring.buffer().capacity().saturating_sub(ring.slots())
}
