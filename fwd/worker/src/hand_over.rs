//! Rings that carry frames to the worker that owns a device's TX queue.
//!
//! Each ordered pair of workers has one ring for all devices, so the rings and the mbufs in them do not grow with the
//! number of VMs. The owner never leaves a frame in a ring for a full device, which would hold up the frames behind it.

use crate::frame::MbufFrame;
use arrayvec::ArrayVec;
use bridge_model::types::InterfaceId;
use fwd::counters::TxMeta;
use fwd::{BURST, FrameBurst};
use rte_rs::Parker;
use rtrb::{Consumer, Producer, RingBuffer};
use std::sync::Arc;

/// Frames to VMs leave one in this many slots free, so that a flood to VMs displaces no frame of a trunk or a tunnel.
const RESERVED_SHARE: usize = 8;
/// Number of mbufs in the longest chained TSO frame, rounded down to a power of two.
const CHAIN: usize = 32;

#[derive(Debug)]
struct HandedOver {
    frame: MbufFrame,
    tx_meta: TxMeta,
    interface: InterfaceId,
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

/// One worker's ends of the rings.
#[derive(Debug, Default)]
pub(crate) struct HandOver {
    /// The rings to the other workers, by worker index.
    outbound: Vec<Option<Producer<HandedOver>>>,
    inbound: Vec<Consumer<HandedOver>>,
    /// This worker's parker.
    pub(crate) parker: Arc<Parker>,
    /// The parkers of all workers, by worker index.
    parkers: Vec<Arc<Parker>>,
}

impl HandOver {
    /// Connects each of `workers` workers to every other by a ring of `capacity` frames.
    pub(crate) fn mesh(workers: usize, capacity: usize) -> Vec<Self> {
        let mut mesh: Vec<Self> = (0..workers).map(|_| Self::default()).collect();
        for from in 0..workers {
            for to in 0..workers {
                let (producer, consumer) = (from != to).then(|| RingBuffer::new(capacity)).unzip();
                mesh[from].outbound.push(producer);
                mesh[to].inbound.extend(consumer);
                let parker = Arc::clone(&mesh[to].parker);
                mesh[from].parkers.push(parker);
            }
        }
        mesh
    }

    /// Whether there are other workers.
    #[inline]
    pub(crate) const fn has_peers(&self) -> bool {
        !self.inbound.is_empty()
    }

    /// Whether no worker has a dedicated core, where it must not make the system call that ends a park.
    pub(crate) fn can_peers_unpark(&self) -> bool {
        self.parkers.iter().all(|parker| parker.is_enabled())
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
        if ring.is_abandoned() {
            return 0;
        }
        let reserved = if route.is_vm { ring.buffer().capacity() / RESERVED_SHARE } else { 0 };
        let count = ring.slots().saturating_sub(reserved).min(frames.len()).min(tx_metas.len());
        let Ok(chunk) = ring.write_chunk_uninit(count) else { return 0 };
        let entries = frames.drain(..count).zip(tx_metas);
        let pushed = chunk.fill_from_iter(entries.map(|(frame, &tx_meta)| HandedOver {
            frame,
            tx_meta,
            interface,
        }));
        if let Some(owner) = self.parkers.get(route.owner) {
            owner.unpark();
        }
        pushed
    }

    /// Whether the ring of `route` may take a chained TSO frame. The chains in a ring hold no more mbufs than a full
    /// ring of plain frames.
    pub(crate) fn has_room_for_chain(&self, route: Route) -> bool {
        let Some(Some(ring)) = self.outbound.get(route.owner) else { return false };
        occupancy(ring) < ring.buffer().capacity() / CHAIN
    }

    /// Takes at most `limit` frames from each ring, and passes them in batches to `deliver`, which must empty the
    /// batch. Returns whether there were any frames.
    #[inline(never)]
    pub(crate) fn receive(
        &mut self,
        limit: usize,
        mut deliver: impl FnMut(InterfaceId, &mut Batch),
    ) -> bool {
        let mut batch = Batch::default();
        let mut current = None;
        for ring in self.inbound.iter_mut().filter(|ring| !ring.is_empty()) {
            let count = ring.slots().min(limit);
            let Ok(chunk) = ring.read_chunk(count) else { continue };
            for HandedOver { frame, tx_meta, interface } in chunk {
                if let Some(previous) = current.replace(interface)
                    && (previous != interface || batch.frames.is_full())
                {
                    deliver(previous, &mut batch);
                }
                batch.frames.push(frame);
                batch.tx_metas.push(tx_meta);
            }
        }
        let Some(last) = current else { return false };
        deliver(last, &mut batch);
        true
    }

    /// Closes the outgoing rings, so that their consumers know that no more frames come. Returns the number of frames
    /// left in the rings of workers that have exited.
    pub(crate) fn close_outbound(&mut self) -> usize {
        let abandoned = self.outbound.drain(..).flatten().filter(Producer::is_abandoned);
        abandoned.map(|ring| occupancy(&ring)).sum()
    }

    /// Closes the incoming rings. A worker that still hands frames over then sees its ring abandoned.
    pub(crate) fn close_inbound(&mut self) {
        self.inbound.clear();
    }

    /// Whether all incoming rings are closed and empty.
    pub(crate) fn is_done(&self) -> bool {
        self.inbound.iter().all(|ring| ring.is_abandoned() && ring.is_empty())
    }
}

fn occupancy(ring: &Producer<HandedOver>) -> usize {
    ring.buffer().capacity().saturating_sub(ring.slots())
}
