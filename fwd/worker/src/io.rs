//! Implements the pipeline's `Io` trait on DPDK queues and mempools.

use crate::frame::MbufFrame;
use crate::hand_over::{Batch, HandOver, Taken};
use crate::links::Links;
use crate::ports::{Attachment, Transmit};
use arrayvec::ArrayVec;
use bridge_model::catalog::reason::DropReason;
use bridge_model::types::InterfaceId;
use fwd::counters::TxMeta;
use fwd::{BURST, FrameBurst, Io, Worker};
use rte_rs::{AcceptedOffloads, Lookahead, Mbuf, Mempool, Offload, TxQueue, free_bulk};
use wire::inner::flow_hash;

/// Number of frames taken from one hand-over ring per iteration, so that a backlog does not starve RX queues.
const HAND_OVER_BURST: usize = 4 * BURST;

/// Number of bursts of copies after which a worker sends its TX buffers, if other workers share its pool. The pool is
/// planned for this many per worker, whereas flooding one burst to a thousand VMs would take a thousand.
const COPY_BURSTS: u32 = 32;
/// Prefetch distance for the buffers of copies.
const SPARES_AHEAD: usize = 6;

/// A worker's transmit side: a TX queue or a route to its owner per interface, and mbufs for copies.
#[derive(Debug)]
pub(crate) struct DpdkIo {
    transmit: Box<[Option<Transmit>]>,
    offloads: Box<[Option<AcceptedOffloads>]>,
    hand_over: HandOver,
    links: Links,
    pool: Mempool,
    /// Empty buffers for copies, allocated a burst at a time.
    spares: FrameBurst<MbufFrame>,
    /// Number of times that `spares` was refilled since a copy was last refused. Stays 0 on a sole worker.
    refills: u32,
    /// Whether `spares` was refilled in this iteration. A second refill shows a flood.
    has_refilled: bool,
    /// The next burst of the queue whose frames are being processed.
    pub(crate) lookahead: Lookahead,
    /// Frames that were handed over by others and could not be sent. Each is counted as dropped.
    pub(crate) hand_over_lost: u64,
}

impl Batch {
    /// Sends frames until none is left or `queue` takes no more.
    fn send(&mut self, worker: &mut Worker<MbufFrame>, queue: &mut TxQueue) {
        while !self.frames.is_empty() {
            let sent = queue.transmit_by_flow(&mut self.frames, &mut self.tx_metas, flow_hash);
            let sent = sent.min(self.tx_metas.len());
            if sent == 0 {
                return;
            }
            worker.count_handover_sent(&self.tx_metas[..sent]);
            drop(self.tx_metas.drain(..sent));
        }
    }

    /// Drops all frames, and returns their number.
    fn drop_all(
        &mut self,
        worker: &mut Worker<MbufFrame>,
        interface: InterfaceId,
        reason: DropReason,
    ) -> u64 {
        if self.frames.is_empty() {
            return 0;
        }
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

impl DpdkIo {
    pub(crate) fn new(links: Links, pool: Mempool, hand_over: HandOver) -> Self {
        let interfaces = links.len();
        Self {
            transmit: (0..interfaces).map(|_| None).collect(),
            offloads: vec![None; interfaces].into(),
            hand_over,
            links,
            pool,
            spares: ArrayVec::new(),
            refills: 0,
            lookahead: Lookahead::EMPTY,
            has_refilled: false,
            hand_over_lost: 0,
        }
    }

    /// Takes the transmit half of an attachment.
    pub(crate) fn attach(&mut self, attachment: &mut Attachment) {
        if let Some(slot) = self.transmit.get_mut(attachment.interface.index()) {
            *slot = attachment.transmit.take();
        }
        if let Some(slot) = self.offloads.get_mut(attachment.interface.index()) {
            *slot = attachment.offloads.take();
        }
    }

    /// Returns the transmit half of a device. Frames that are handed over for it later are dropped.
    pub(crate) fn detach(&mut self, attachment: &mut Attachment) {
        let index = attachment.interface.index();
        attachment.transmit = self.transmit.get_mut(index).and_then(Option::take);
        attachment.offloads = self.offloads.get_mut(index).and_then(Option::take);
    }

    /// Ends an iteration, after the flush: completes this worker's hand-overs, and sends frames that other workers
    /// handed over. Returns true if there were any.
    #[inline]
    pub(crate) fn send_handed_over(&mut self, worker: &mut Worker<MbufFrame>) -> bool {
        if !self.hand_over.has_peers() {
            return false;
        }
        self.has_refilled = false;
        self.hand_over.end_flood();
        self.take_over(worker, HAND_OVER_BURST, None)
    }

    /// Sends or drops every frame that was handed over before the call.
    pub(crate) fn drain_handed_over(&mut self, worker: &mut Worker<MbufFrame>) {
        self.take_over(worker, usize::MAX, None);
    }

    /// Sends about `limit` frames of each ring, or drops them for the reason `refusal`. Like this worker's own frames,
    /// those that a device does not accept are dropped.
    ///
    /// For frames from a trunk to another kind of port, only the receiving worker checks the lease. If this worker
    /// stalls for the length of a lease, such frames may be sent late.
    fn take_over(
        &mut self,
        worker: &mut Worker<MbufFrame>,
        limit: usize,
        refusal: Option<DropReason>,
    ) -> bool {
        self.hand_over.receive(limit, &self.pool, |interface, taken| {
            let batch = match taken {
                Taken::Batch(batch) => batch,
                Taken::Uncopied(frame, meta) => {
                    worker.count_handover_drops(interface, [(frame, meta)], DropReason::NoBuffer);
                    self.hand_over_lost += 1;
                    return;
                }
            };
            if worker.is_standby(interface, rte_rs::ticks()) {
                self.hand_over_lost += batch.drop_leased(worker, interface);
            }
            let reason = match (refusal, self.transmit.get_mut(interface.index())) {
                (Some(reason), _) => reason,
                (None, Some(Some(Transmit::Own(queue)))) if self.links.is_up(interface) => {
                    batch.send(worker, queue);
                    DropReason::TxFull
                }
                _ => DropReason::TxLinkDown,
            };
            self.hand_over_lost += batch.drop_all(worker, interface, reason);
        })
    }

    /// Closes the outgoing hand-over rings, and counts the frames that workers which have exited left in them.
    pub(crate) fn close_hand_over(&mut self, worker: &mut Worker<MbufFrame>) {
        worker.count_handover_lost(self.hand_over.close_outbound() as u64);
    }

    /// Whether every other worker would unpark this one for frames that it hands over.
    pub(crate) fn can_peers_unpark(&self) -> bool {
        self.hand_over.can_peers_unpark()
    }

    /// Whether all incoming hand-over rings are closed and empty.
    pub(crate) fn is_hand_over_done(&self) -> bool {
        self.hand_over.is_done()
    }

    /// Returns the interfaces that this worker can send on.
    pub(crate) fn interfaces(&self) -> impl Iterator<Item = InterfaceId> {
        let attached = self.transmit.iter().zip(0..).filter(|(slot, _)| slot.is_some());
        attached.map(|(_, index)| InterfaceId(index))
    }

    /// Frees all held mbufs when the worker stops. A worker that still hands frames over then sees its ring abandoned.
    pub(crate) fn clear(&mut self, worker: &mut Worker<MbufFrame>) {
        self.take_over(worker, usize::MAX, Some(DropReason::Shutdown));
        self.hand_over.close_inbound();
        free_bulk(&mut self.spares);
    }

    /// Whether a frame with this pending offload can be sent on `interface`.
    #[inline]
    pub(crate) fn supports_offload(&self, interface: InterfaceId, offload: &Offload) -> bool {
        let Some(Some(accepted)) = self.offloads.get(interface.index()) else { return false };
        let has_room = match self.transmit.get(interface.index()) {
            Some(Some(Transmit::HandOver(route))) if offload.is_chained() => {
                self.hand_over.has_room_for_chain(*route)
            }
            _ => true,
        };
        has_room && accepted.accepts(offload)
    }

    pub(crate) const fn pool(&self) -> &Mempool {
        &self.pool
    }

    fn spare(&mut self) -> Option<MbufFrame> {
        if self.spares.is_empty() {
            if !self.pool.allocate_bulk(&mut self.spares, BURST) {
                // Less than a burst is left in the pool, so allocate singly.
                return self.pool.allocate().map(MbufFrame::from);
            }
            for spare in self.spares.iter().rev().take(SPARES_AHEAD) {
                spare.as_ref().prefetch_to_fill();
            }
            if self.hand_over.has_peers() {
                self.refills = self.refills.saturating_add(1);
                if std::mem::replace(&mut self.has_refilled, true) {
                    self.hand_over.begin_flood();
                }
            }
        }
        if let Some(later) = self.spares.iter().nth_back(SPARES_AHEAD) {
            later.as_ref().prefetch_to_fill();
        }
        self.spares.pop()
    }
}

impl Io for DpdkIo {
    type Frame = MbufFrame;

    #[inline]
    fn prefetch_next_burst(&self, index: usize) {
        self.lookahead.prefetch(index);
    }

    #[inline]
    fn now(&self, _: u64) -> u64 {
        rte_rs::ticks()
    }

    #[inline]
    fn allocate(&mut self, content: &[u8]) -> Option<MbufFrame> {
        let mut mbuf = Mbuf::from(self.spare()?);
        mbuf.append(content).then(|| mbuf.into())
    }

    #[inline]
    fn copy_within_share(&mut self, frame: &MbufFrame) -> Option<MbufFrame> {
        if self.spares.is_empty() && self.refills >= COPY_BURSTS {
            self.refills = 0;
            return None;
        }
        self.copy(frame)
    }

    #[inline]
    fn transmit(&mut self, interface: InterfaceId, frames: &mut FrameBurst<MbufFrame>) {
        self.transmit_data(interface, frames, &mut []);
    }

    #[inline]
    fn transmit_data(
        &mut self,
        interface: InterfaceId,
        frames: &mut FrameBurst<MbufFrame>,
        tx_metas: &mut [TxMeta],
    ) {
        if !self.links.is_up(interface) {
            return;
        }
        match self.transmit.get_mut(interface.index()) {
            Some(Some(Transmit::Own(queue))) => {
                queue.transmit_by_flow(frames, tx_metas, flow_hash);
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
        match self.transmit.get(interface.index()) {
            Some(Some(Transmit::HandOver(route))) if self.links.is_up(interface) => {
                self.hand_over.push(*route, interface, frames, tx_metas)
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
