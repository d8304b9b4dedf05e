//! The pipeline's devices and buffers, over DPDK.

use crate::frame::MbufFrame;
use crate::links::Links;
use crate::ports::{Attachment, HAND_OVER, HandedOver, Inbound, Transmit};
use crate::schedule::{Polling, Schedule, Turn};
use arrayvec::ArrayVec;
use bridge_model::catalog::reason::DropReason;
use bridge_model::types::InterfaceId;
use fwd::counters::Note;
use fwd::{BURST, FrameBurst, Io, Worker};
use rte_rs::{AcceptedOffloads, Mempool, Offload, free_bulk};
use wire::inner::flow_hash;

/// A worker's transmit side: a queue or a way to one for each interface, and buffers for copies.
#[derive(Debug)]
pub(crate) struct DpdkIo {
    transmit: Box<[Option<Transmit>]>,
    offloads: Box<[Option<AcceptedOffloads>]>,
    inbound: Schedule<Inbound>,
    /// Frames of others that a queue of ours did not take yet, by interface.
    stuck: Box<[Stuck]>,
    links: Links,
    pool: Mempool,
    /// Empty buffers for copies, allocated a burst at a time.
    spares: FrameBurst<MbufFrame>,
    /// Frames that were handed over by others and could not be sent. Each is counted as dropped.
    pub(crate) hand_over_lost: u64,
}

/// Frames of others for one device, with their notes at the same index.
#[derive(Debug, Default)]
struct Stuck {
    frames: FrameBurst<MbufFrame>,
    notes: ArrayVec<Note, BURST>,
}

impl Stuck {
    /// Takes what there is room for.
    fn fill(&mut self, inbound: &mut Inbound) {
        while !self.frames.is_full() {
            let Ok(HandedOver { frame, note }) = inbound.ring.pop() else { return };
            self.frames.push(frame);
            self.notes.push(note);
        }
    }

    /// Drops everything and says how many that were.
    fn drop_all(
        &mut self,
        worker: &mut Worker<MbufFrame>,
        interface: InterfaceId,
        reason: DropReason,
    ) -> u64 {
        let dropped = self.frames.len() as u64;
        let notes = self.notes.drain(..);
        worker.dropped_for_others(interface, self.frames.iter().zip(notes), reason);
        free_bulk(&mut self.frames);
        dropped
    }

    /// Drops what needs a lease and says how much that was.
    #[cold]
    fn stand_by(&mut self, worker: &mut Worker<MbufFrame>, interface: InterfaceId) -> u64 {
        let mut standby = Self::default();
        let mut at = 0;
        while let Some(note) = self.notes.get(at) {
            if !note.needs_lease() {
                at += 1;
                continue;
            }
            standby.notes.extend(self.notes.pop_at(at));
            standby.frames.extend(self.frames.pop_at(at));
        }
        standby.drop_all(worker, interface, DropReason::TrunkStandby)
    }
}

/// Hand-over rings per worker that never need memory, beside two for each interface: 32 ethdevs of as many other workers.
const INBOUND: usize = 1024;

/// Idle hand-over rings that are polled for each idle VM: a ring is one cache line of our own memory, and
/// what waits in it holds buffers.
const RINGS_PER_VM: usize = 8;

/// Chained super-frames that hold as many buffers as a full hand-over ring does.
const HAND_OVER_CHAINS: usize = HAND_OVER / 32;

impl DpdkIo {
    pub(crate) fn new(links: Links, pool: Mempool) -> Self {
        let interfaces = links.len();
        Self {
            transmit: (0..interfaces).map(|_| None).collect(),
            offloads: vec![None; interfaces].into(),
            inbound: Schedule::new(2 * interfaces + INBOUND).cheaper_by(RINGS_PER_VM),
            stuck: (0..interfaces).map(|_| Stuck::default()).collect(),
            links,
            pool,
            spares: ArrayVec::new(),
            hand_over_lost: 0,
        }
    }

    /// Takes the sending half of an attachment. What it leaves there is the control thread's to
    /// free.
    pub(crate) fn attach(&mut self, attachment: &mut Attachment) {
        let is_of_vm =
            matches!(&attachment.transmit, Some(Transmit::Own(queue)) if queue.is_of_vm());
        if let Some(slot) = self.transmit.get_mut(attachment.interface.index()) {
            *slot = attachment.transmit.take();
        }
        if let Some(slot) = self.offloads.get_mut(attachment.interface.index()) {
            *slot = attachment.offloads.take();
        }
        for inbound in attachment.inbound.drain(..) {
            self.inbound.add(inbound, Polling::paced_if(is_of_vm));
        }
        self.retire(attachment);
    }

    /// Gives the sending half back, without what waited in it. Rings from other workers stay until
    /// those have given their ends back, so that a frame on its way is counted.
    pub(crate) fn detach(&mut self, attachment: &mut Attachment, worker: &mut Worker<MbufFrame>) {
        let interface = attachment.interface;
        self.settle(interface, worker);
        if let Some(slot) = self.transmit.get_mut(interface.index()) {
            attachment.transmit = slot.take();
        }
        attachment.offloads = self.offloads.get_mut(interface.index()).and_then(Option::take);
        if let Some(stuck) = self.stuck.get_mut(interface.index()) {
            self.hand_over_lost += stuck.drop_all(worker, interface, DropReason::TxLinkDown);
        }
        self.retire(attachment);
    }

    /// Moves rings that nobody fills any more into the attachment, as far as it has room.
    fn retire(&mut self, attachment: &mut Attachment) {
        let is_done = |Inbound { ring, .. }: &Inbound| ring.is_abandoned() && ring.is_empty();
        while attachment.inbound.len() < attachment.inbound.capacity()
            && let Some(inbound) = self.inbound.take(is_done)
        {
            attachment.inbound.push(inbound);
        }
    }

    /// Counts what the worker that sends by an interface has left in the ring, if it has ended. True
    /// if it has.
    fn settle(&self, interface: InterfaceId, worker: &mut Worker<MbufFrame>) -> bool {
        match self.transmit.get(interface.index()) {
            Some(Some(Transmit::HandOver(ring))) if ring.is_abandoned() => {
                worker.dropped_by_others((HAND_OVER - ring.slots().min(HAND_OVER)) as u64);
                true
            }
            _ => false,
        }
    }

    /// Sends what other workers have handed over. True if there was anything.
    ///
    /// What came from a trunk and leaves by another kind of port was last looked at by the worker that
    /// took it: if this one does not run for as long as a lease, such frames may be late.
    #[inline]
    pub(crate) fn send_for_others(&mut self, worker: &mut Worker<MbufFrame>, turn: &Turn) -> bool {
        self.inbound.poll(turn, |inbound| {
            let interface = inbound.interface;
            let Some(stuck) = self.stuck.get_mut(interface.index()) else { return false };
            // What the device does not take stays, and behind it the ring: its producer sees that
            // there is no room and counts what it cannot send.
            stuck.fill(inbound);
            if stuck.frames.is_empty() {
                return false;
            }
            if worker.is_standby(interface, rte_rs::ticks()) {
                self.hand_over_lost += stuck.stand_by(worker, interface);
            }
            match self.transmit.get_mut(interface.index()) {
                Some(Some(Transmit::Own(queue))) if self.links.is_up(interface) => {
                    let sent = queue.transmit_by_flow(&mut stuck.frames, flow_hash);
                    let sent = sent.min(stuck.notes.len());
                    worker.sent_for_others(&stuck.notes[..sent]);
                    drop(stuck.notes.drain(..sent));
                    // VMs that hang would keep all buffers of the host.
                    if sent == 0 && queue.is_of_vm() {
                        self.hand_over_lost +=
                            stuck.drop_all(worker, interface, DropReason::TxFull);
                    }
                }
                _ => {
                    let reason = DropReason::TxLinkDown;
                    self.hand_over_lost += stuck.drop_all(worker, interface, reason);
                }
            }
            true
        })
    }

    /// Ends handing over: the owners of the queues see that nothing more comes.
    pub(crate) fn close_hand_over(&mut self, worker: &mut Worker<MbufFrame>) {
        for interface in (0..).map(InterfaceId).take(self.transmit.len()) {
            self.settle(interface, worker);
            if let Some(slot @ Some(Transmit::HandOver(_))) =
                self.transmit.get_mut(interface.index())
            {
                *slot = None;
            }
        }
    }

    /// Whether every worker that handed frames over has ended.
    pub(crate) fn nobody_hands_over(&self) -> bool {
        self.inbound.iter().all(|inbound| inbound.ring.is_abandoned() && inbound.ring.is_empty())
    }

    /// The interfaces that this can send by.
    pub(crate) fn interfaces(&self) -> impl Iterator<Item = InterfaceId> {
        let attached = self.transmit.iter().zip(0..).filter(|(slot, _)| slot.is_some());
        attached.map(|(_, index)| InterfaceId(index))
    }

    /// Gives back whatever this holds. Used when the worker ends. A worker that still hands frames
    /// over sees that their ring has no other end any more.
    pub(crate) fn clear(&mut self, worker: &mut Worker<MbufFrame>) {
        for (stuck, interface) in self.stuck.iter_mut().zip((0..).map(InterfaceId)) {
            self.hand_over_lost += stuck.drop_all(worker, interface, DropReason::Shutdown);
        }
        while let Some(mut inbound) = self.inbound.take(|_| true) {
            let interface = inbound.interface;
            let Some(stuck) = self.stuck.get_mut(interface.index()) else { continue };
            while !inbound.ring.is_empty() {
                stuck.fill(&mut inbound);
                self.hand_over_lost += stuck.drop_all(worker, interface, DropReason::Shutdown);
            }
        }
        free_bulk(&mut self.spares);
    }

    /// Whether a frame can leave by `interface` with this work left in it.
    #[inline]
    pub(crate) fn takes(&self, interface: InterfaceId, offload: &Offload) -> bool {
        let Some(Some(accepted)) = self.offloads.get(interface.index()) else { return false };
        let waiting = match self.transmit.get(interface.index()) {
            Some(Some(Transmit::HandOver(ring))) if offload.is_chained() => {
                HAND_OVER.saturating_sub(ring.slots())
            }
            _ => 0,
        };
        waiting < HAND_OVER_CHAINS && accepted.cover(offload)
    }

    pub(crate) const fn pool(&self) -> &Mempool {
        &self.pool
    }

    fn spare(&mut self) -> Option<MbufFrame> {
        if self.spares.is_empty() && !self.pool.allocate_bulk(&mut self.spares, BURST) {
            // Fewer than a burst are left: share out what there is.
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
            // What `hand_over` left does not fit.
            Some(Some(Transmit::HandOver(_)) | None) | None => {}
        }
    }

    fn transmit_ahead(&mut self, interface: InterfaceId, frames: &mut FrameBurst<MbufFrame>) {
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
        notes: &[Note],
    ) -> usize {
        match self.transmit.get_mut(interface.index()) {
            Some(Some(Transmit::HandOver(ring)))
                if self.links.is_up(interface) && !ring.is_abandoned() =>
            {
                let room = ring.slots().min(frames.len()).min(notes.len());
                for (frame, &note) in frames.drain(..room).zip(notes) {
                    // There is room: this end is the only one that pushes.
                    drop(ring.push(HandedOver { frame, note }));
                }
                room
            }
            _ => 0,
        }
    }

    /// Never for frames that are handed over: the device may be replaced while they wait in the ring.
    #[inline]
    fn computes_checksums(&self, interface: InterfaceId) -> bool {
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
