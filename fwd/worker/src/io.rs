//! Implements the pipeline's `Io` trait on DPDK queues and mempools.

use crate::frame::MbufFrame;
use crate::links::Links;
use crate::ports::{Attachment, HAND_OVER, HandedOver, Inbound, Transmit};
use crate::schedule::{Iteration, Polling, Schedule};
use arrayvec::ArrayVec;
use bridge_model::catalog::reason::DropReason;
use bridge_model::types::InterfaceId;
use fwd::counters::TxMeta;
use fwd::{BURST, FrameBurst, Io, Worker};
use rte_rs::{AcceptedOffloads, Mempool, Offload, free_bulk};
use wire::inner::flow_hash;

/// A worker's transmit side: a TX queue or hand-over ring per interface, and mbufs for copies.
#[derive(Debug)]
pub(crate) struct DpdkIo {
    transmit: Box<[Option<Transmit>]>,
    offloads: Box<[Option<AcceptedOffloads>]>,
    inbound: Schedule<Inbound>,
    /// Handed-over frames that a TX queue has not accepted yet, by interface.
    unsent: Box<[Unsent]>,
    links: Links,
    pool: Mempool,
    /// Empty buffers for copies, allocated a burst at a time.
    spares: FrameBurst<MbufFrame>,
    /// Frames that were handed over by others and could not be sent. Each is counted as dropped.
    pub(crate) hand_over_lost: u64,
}

/// Handed-over frames for one device, with their metadata at the same index.
#[derive(Debug, Default)]
struct Unsent {
    frames: FrameBurst<MbufFrame>,
    tx_metas: ArrayVec<TxMeta, BURST>,
}

impl Unsent {
    /// Takes frames from the ring until the burst is full.
    fn fill(&mut self, inbound: &mut Inbound) {
        while !self.frames.is_full() {
            let Ok(HandedOver { frame, tx_meta }) = inbound.ring.pop() else { return };
            self.frames.push(frame);
            self.tx_metas.push(tx_meta);
        }
    }

    /// Drops all frames, and returns their number.
    fn drop_all(
        &mut self,
        worker: &mut Worker<MbufFrame>,
        interface: InterfaceId,
        reason: DropReason,
    ) -> u64 {
        let dropped = self.frames.len() as u64;
        let tx_metas = self.tx_metas.drain(..);
        worker.count_handover_drops(interface, self.frames.iter().zip(tx_metas), reason);
        free_bulk(&mut self.frames);
        dropped
    }

    /// Drops the frames that need a lease, and returns their number.
    #[cold]
    fn drop_leased(&mut self, worker: &mut Worker<MbufFrame>, interface: InterfaceId) -> u64 {
        let mut standby = Self::default();
        let mut at = 0;
        while let Some(tx_meta) = self.tx_metas.get(at) {
            if !tx_meta.needs_lease() {
                at += 1;
                continue;
            }
            standby.tx_metas.extend(self.tx_metas.pop_at(at));
            standby.frames.extend(self.frames.pop_at(at));
        }
        standby.drop_all(worker, interface, DropReason::TrunkStandby)
    }
}

/// Number of hand-over rings for which each worker preallocates room, in addition to two per interface: 32 ethdevs
/// times 32 other workers.
const INBOUND: usize = 1024;

/// Number of idle hand-over rings polled in the interval in which one idle VM is polled. Polling a ring costs only one
/// cache line of local memory, and frames waiting in it hold mbufs.
const RINGS_PER_VM: usize = 8;

/// Ring occupancy above which no chained TSO frame is handed over. This many chains hold as many mbufs as a full ring.
const HAND_OVER_CHAINS: usize = HAND_OVER / 32;

impl DpdkIo {
    pub(crate) fn new(links: Links, pool: Mempool) -> Self {
        let interfaces = links.len();
        Self {
            transmit: (0..interfaces).map(|_| None).collect(),
            offloads: vec![None; interfaces].into(),
            inbound: Schedule::new(2 * interfaces + INBOUND).cheaper_by(RINGS_PER_VM),
            unsent: (0..interfaces).map(|_| Unsent::default()).collect(),
            links,
            pool,
            spares: ArrayVec::new(),
            hand_over_lost: 0,
        }
    }

    /// Takes the transmit half of an attachment. The control thread frees whatever remains in it.
    pub(crate) fn attach(&mut self, attachment: &mut Attachment) {
        let is_vm = matches!(&attachment.transmit, Some(Transmit::Own(queue)) if queue.is_vhost());
        if let Some(slot) = self.transmit.get_mut(attachment.interface.index()) {
            *slot = attachment.transmit.take();
        }
        if let Some(slot) = self.offloads.get_mut(attachment.interface.index()) {
            *slot = attachment.offloads.take();
        }
        for inbound in attachment.inbound.drain(..) {
            self.inbound.add(inbound, Polling::paced_if(is_vm));
        }
        self.retire(attachment);
    }

    /// Returns the transmit half of a device, and drops its unsent frames. Rings from other workers stay until their
    /// producers are gone, so that frames in flight are counted.
    pub(crate) fn detach(&mut self, attachment: &mut Attachment, worker: &mut Worker<MbufFrame>) {
        let interface = attachment.interface;
        self.count_abandoned(interface, worker);
        if let Some(slot) = self.transmit.get_mut(interface.index()) {
            attachment.transmit = slot.take();
        }
        attachment.offloads = self.offloads.get_mut(interface.index()).and_then(Option::take);
        if let Some(unsent) = self.unsent.get_mut(interface.index()) {
            self.hand_over_lost += unsent.drop_all(worker, interface, DropReason::TxLinkDown);
        }
        self.retire(attachment);
    }

    /// Moves abandoned, empty rings into the attachment, as far as its capacity allows.
    fn retire(&mut self, attachment: &mut Attachment) {
        let is_done = |Inbound { ring, .. }: &Inbound| ring.is_abandoned() && ring.is_empty();
        while attachment.inbound.len() < attachment.inbound.capacity()
            && let Some(inbound) = self.inbound.take(is_done)
        {
            attachment.inbound.push(inbound);
        }
    }

    /// If the worker that owns an interface's TX queue has exited, counts the frames left in the hand-over ring as lost
    /// and returns true.
    fn count_abandoned(&self, interface: InterfaceId, worker: &mut Worker<MbufFrame>) -> bool {
        match self.transmit.get(interface.index()) {
            Some(Some(Transmit::HandOver(ring))) if ring.is_abandoned() => {
                worker.count_handover_lost((HAND_OVER - ring.slots().min(HAND_OVER)) as u64);
                true
            }
            _ => false,
        }
    }

    /// Sends the frames that other workers handed over. Returns true if there were any.
    ///
    /// For frames from a trunk to another kind of port, only the receiving worker checks the lease. If this worker
    /// stalls for the length of a lease, such frames may be sent late.
    #[inline]
    pub(crate) fn send_handed_over(
        &mut self,
        worker: &mut Worker<MbufFrame>,
        iteration: &Iteration,
    ) -> bool {
        self.inbound.poll(iteration, |inbound| {
            let interface = inbound.interface;
            let Some(unsent) = self.unsent.get_mut(interface.index()) else { return false };
            // Frames that the device does not accept stay in `unsent`. The hand-over ring then fills up, and the
            // sending worker counts the drops.
            unsent.fill(inbound);
            if unsent.frames.is_empty() {
                return false;
            }
            if worker.is_standby(interface, rte_rs::ticks()) {
                self.hand_over_lost += unsent.drop_leased(worker, interface);
            }
            match self.transmit.get_mut(interface.index()) {
                Some(Some(Transmit::Own(queue))) if self.links.is_up(interface) => {
                    let sent = queue.transmit_by_flow(&mut unsent.frames, flow_hash);
                    let sent = sent.min(unsent.tx_metas.len());
                    worker.count_handover_sent(&unsent.tx_metas[..sent]);
                    drop(unsent.tx_metas.drain(..sent));
                    // Drop instead of queueing, or hung VMs would hold all of the host's mbufs.
                    if sent == 0 && queue.is_vhost() {
                        self.hand_over_lost +=
                            unsent.drop_all(worker, interface, DropReason::TxFull);
                    }
                }
                _ => {
                    let reason = DropReason::TxLinkDown;
                    self.hand_over_lost += unsent.drop_all(worker, interface, reason);
                }
            }
            true
        })
    }

    /// Closes the outgoing hand-over rings, so that the queue owners know that no more frames come.
    pub(crate) fn close_hand_over(&mut self, worker: &mut Worker<MbufFrame>) {
        for interface in (0..).map(InterfaceId).take(self.transmit.len()) {
            self.count_abandoned(interface, worker);
            if let Some(slot @ Some(Transmit::HandOver(_))) =
                self.transmit.get_mut(interface.index())
            {
                *slot = None;
            }
        }
    }

    /// Whether all incoming hand-over rings are closed and empty.
    pub(crate) fn is_hand_over_done(&self) -> bool {
        self.inbound.iter().all(|inbound| inbound.ring.is_abandoned() && inbound.ring.is_empty())
    }

    /// Returns the interfaces that this worker can send on.
    pub(crate) fn interfaces(&self) -> impl Iterator<Item = InterfaceId> {
        let attached = self.transmit.iter().zip(0..).filter(|(slot, _)| slot.is_some());
        attached.map(|(_, index)| InterfaceId(index))
    }

    /// Frees all held mbufs when the worker stops. A worker that still hands frames over then sees its ring abandoned.
    pub(crate) fn clear(&mut self, worker: &mut Worker<MbufFrame>) {
        for (unsent, interface) in self.unsent.iter_mut().zip((0..).map(InterfaceId)) {
            self.hand_over_lost += unsent.drop_all(worker, interface, DropReason::Shutdown);
        }
        while let Some(mut inbound) = self.inbound.take(|_| true) {
            let interface = inbound.interface;
            let Some(unsent) = self.unsent.get_mut(interface.index()) else { continue };
            while !inbound.ring.is_empty() {
                unsent.fill(&mut inbound);
                self.hand_over_lost += unsent.drop_all(worker, interface, DropReason::Shutdown);
            }
        }
        free_bulk(&mut self.spares);
    }

    /// Whether a frame with this pending offload can be sent on `interface`.
    #[inline]
    pub(crate) fn supports_offload(&self, interface: InterfaceId, offload: &Offload) -> bool {
        let Some(Some(accepted)) = self.offloads.get(interface.index()) else { return false };
        let waiting = match self.transmit.get(interface.index()) {
            Some(Some(Transmit::HandOver(ring))) if offload.is_chained() => {
                HAND_OVER.saturating_sub(ring.slots())
            }
            _ => 0,
        };
        waiting < HAND_OVER_CHAINS && accepted.accepts(offload)
    }

    pub(crate) const fn pool(&self) -> &Mempool {
        &self.pool
    }

    fn spare(&mut self) -> Option<MbufFrame> {
        if self.spares.is_empty() && !self.pool.allocate_bulk(&mut self.spares, BURST) {
            // Less than a burst is left in the pool, so allocate singly.
            return self.pool.allocate().map(MbufFrame::from);
        }
        self.spares.pop()
    }
}

impl Io for DpdkIo {
    type Frame = MbufFrame;

    #[inline]
    fn now(&self, _: u64) -> u64 {
        rte_rs::ticks()
    }

    #[inline]
    fn copy(&mut self, frame: &MbufFrame) -> Option<MbufFrame> {
        let mut copy = self.spare()?;
        copy.fill_from(frame).then_some(copy)
    }

    #[inline]
    fn transmit(&mut self, interface: InterfaceId, frames: &mut FrameBurst<MbufFrame>) {
        if !self.links.is_up(interface) {
            return;
        }
        match self.transmit.get_mut(interface.index()) {
            Some(Some(Transmit::Own(queue))) => {
                queue.transmit_by_flow(frames, flow_hash);
            }
            // Nothing to send without an own TX queue. Any frames left after `hand_over` did not fit in the ring.
            Some(Some(Transmit::HandOver(_)) | None) | None => {}
        }
    }

    fn transmit_priority(&mut self, interface: InterfaceId, frames: &mut FrameBurst<MbufFrame>) {
        if self.links.is_up(interface)
            && let Some(Some(Transmit::Own(queue))) = self.transmit.get_mut(interface.index())
        {
            queue.transmit_ahead(frames);
        }
    }

    #[inline]
    fn hand_over(
        &mut self,
        interface: InterfaceId,
        frames: &mut FrameBurst<MbufFrame>,
        tx_metas: &[TxMeta],
    ) -> usize {
        match self.transmit.get_mut(interface.index()) {
            Some(Some(Transmit::HandOver(ring)))
                if self.links.is_up(interface) && !ring.is_abandoned() =>
            {
                let room = ring.slots().min(frames.len()).min(tx_metas.len());
                for (frame, &tx_meta) in frames.drain(..room).zip(tx_metas) {
                    // Cannot fail: there was room, and this is the only producer.
                    drop(ring.push(HandedOver { frame, tx_meta }));
                }
                room
            }
            _ => 0,
        }
    }

    /// Whether this worker owns a TX queue with checksum offload. False if frames are handed over, because the device
    /// may be replaced while they wait in the ring.
    #[inline]
    fn has_checksum_offload(&self, interface: InterfaceId) -> bool {
        let transmit = self.transmit.get(interface.index());
        matches!(transmit, Some(Some(Transmit::Own(queue))) if queue.computes_checksums())
    }

    #[inline]
    fn link_up(&self, interface: InterfaceId) -> bool {
        let attached = self.transmit.get(interface.index()).is_some_and(Option::is_some);
        attached && self.links.is_up(interface)
    }

    #[inline]
    fn release(&mut self, frames: &mut FrameBurst<MbufFrame>) {
        free_bulk(frames);
    }
}
