//! The worker's side of the counters.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering, fence};

use bridge_model::catalog::reason::{DropReason, PuntReason};

use super::journal::Journal;
use super::shared::{ReasonBlock, TrafficBlock, WorkerCounters};
use super::slots::{CounterLayout, PortSlot};
use super::snapshot::Lost;
use crate::storm::StormDirection;

/// Creates one worker's counters: the writer and the shared block that other threads read.
pub fn counters(layout: CounterLayout) -> (CounterWriter, Arc<WorkerCounters>) {
    let shared = Arc::new(WorkerCounters::new(layout));
    let ports = shared.ports.len();
    let writer = CounterWriter {
        pending: (0..ports).map(|_| Pending::default()).collect(),
        changed: Vec::with_capacity(ports),
        received: Journal::new(),
        sent: Journal::new(),
        totals_changed: false,
        originated: 0,
        copied: 0,
        handed_over: 0,
        taken_over: 0,
        lost: Lost::default(),
        shared: Arc::clone(&shared),
    };
    (writer, shared)
}

/// A port's counts that are not yet published.
#[derive(Debug)]
struct Pending {
    rx_frames: u64,
    rx_bytes: u64,
    tx_frames: u64,
    tx_bytes: u64,
    drops: [u32; DropReason::COUNT],
    consumed: [u32; PuntReason::COUNT],
    /// Whether the port is in the writer's `changed` list.
    is_listed: bool,
    /// `drops` or `consumed` changed, not only the traffic counts.
    has_drops_or_punts: bool,
}

impl Default for Pending {
    fn default() -> Self {
        Self {
            rx_frames: 0,
            rx_bytes: 0,
            tx_frames: 0,
            tx_bytes: 0,
            drops: [0; DropReason::COUNT],
            consumed: [0; PuntReason::COUNT],
            is_listed: false,
            has_drops_or_punts: false,
        }
    }
}

/// The only writer of one [`WorkerCounters`].
#[derive(Debug)]
pub struct CounterWriter {
    pending: Box<[Pending]>,
    /// Ports with unpublished counts, each listed once, so never longer than `pending`.
    changed: Vec<u16>,
    received: Journal,
    sent: Journal,
    totals_changed: bool,
    originated: u64,
    copied: u64,
    handed_over: u64,
    taken_over: u64,
    lost: Lost,
    shared: Arc<WorkerCounters>,
}

/// Clears a bit, and returns whether it was set. Only then does it need a locked instruction.
#[inline]
fn take_bit(mask: Option<&AtomicU64>, bit: u64) -> bool {
    mask.is_some_and(|mask| {
        mask.load(Ordering::Relaxed) & bit != 0
            && mask.fetch_and(!bit, Ordering::Relaxed) & bit != 0
    })
}

impl CounterWriter {
    #[inline]
    fn port(&mut self, slot: PortSlot) -> &mut Pending {
        // Assigned slots are always within the layout. If the layouts differ anyway, count the frame as unattributed
        // rather than lose it.
        let index = if slot.index() < self.pending.len() { slot.index() } else { 0 };
        let pending = &mut self.pending[index];
        if !pending.is_listed {
            pending.is_listed = true;
            self.changed.push(u16::try_from(index).unwrap_or(0));
        }
        pending
    }

    /// Counts frames received by a port.
    #[inline]
    pub(crate) fn count_rx(&mut self, slot: PortSlot, frames: u64, bytes: u64) {
        let port = self.port(slot);
        port.rx_frames += frames;
        port.rx_bytes += bytes;
    }

    /// Counts frames that a device accepted for a port.
    #[inline]
    pub(crate) fn count_tx(&mut self, slot: PortSlot, frames: u64, bytes: u64) {
        let port = self.port(slot);
        port.tx_frames += frames;
        port.tx_bytes += bytes;
    }

    /// Counts received frames of several ports. `describe` returns a frame's port and length.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
    pub(crate) fn count_rx_each<T: Copy>(
        &mut self,
        frames: &[T],
        describe: impl Fn(T) -> (PortSlot, u64),
    ) {
        if !self.received.record(frames, &describe) {
            std::hint::cold_path();
            for (slot, len) in frames.iter().copied().map(describe) {
                self.count_rx(slot, 1, len);
            }
        }
    }

    /// Like [`count_rx_each`](Self::count_rx_each), for frames that a device accepted.
    #[inline]
    pub(crate) fn count_tx_each<T: Copy>(
        &mut self,
        frames: &[T],
        describe: impl Fn(T) -> (PortSlot, u64),
    ) {
        if !self.sent.record(frames, &describe) {
            for (slot, len) in frames.iter().copied().map(describe) {
                self.count_tx(slot, 1, len);
            }
        }
    }

    /// Counts one dropped frame. Returns whether the control plane wants a sample of it.
    #[inline]
    pub(crate) fn count_drop(&mut self, slot: PortSlot, reason: DropReason) -> bool {
        self.count_drops_unsampled(slot, reason, 1);
        self.disarm(slot, reason)
    }

    /// Returns whether the control plane wants a sample for this port and reason.
    #[inline]
    pub(crate) fn disarm(&self, slot: PortSlot, reason: DropReason) -> bool {
        take_bit(self.shared.armed.get(slot.index()), 1 << reason.index())
    }

    /// Returns whether the control plane wants a sample of a standby trunk's frame with this outer VID.
    #[inline]
    pub(crate) fn disarm_vid(&self, vid: u16) -> bool {
        take_bit(self.shared.armed_vids.get(usize::from(vid / 64)), 1 << (vid % 64))
    }

    /// Counts dropped frames without sampling them.
    #[inline]
    pub(crate) fn count_drops_unsampled(
        &mut self,
        slot: PortSlot,
        reason: DropReason,
        frames: u32,
    ) {
        let port = self.port(slot);
        port.has_drops_or_punts = true;
        port.drops[reason.index()] += frames;
    }

    /// Counts one frame that the control plane took.
    #[inline]
    pub(crate) fn count_consumed(&mut self, slot: PortSlot, reason: PuntReason) {
        let port = self.port(slot);
        port.has_drops_or_punts = true;
        port.consumed[reason.index()] += 1;
    }

    /// Counts one frame that the control plane originated.
    pub(crate) fn count_originated(&mut self) {
        self.originated += 1;
        self.totals_changed = true;
    }

    /// Counts extra copies for flooding or relaying.
    #[inline]
    pub(crate) fn count_copies(&mut self, copies: u64) {
        self.copied += copies;
        self.totals_changed = true;
    }

    /// Counts frames handed to another worker.
    #[inline]
    pub(crate) fn count_handed_over(&mut self, frames: u64) {
        self.handed_over += frames;
        self.totals_changed = true;
    }

    /// Counts frames from another worker that are sent or dropped here.
    pub(crate) fn count_taken_over(&mut self, frames: u64) {
        self.taken_over += frames;
        self.totals_changed = true;
    }

    /// Returns the counters of messages that did not reach the control plane.
    #[inline]
    pub(crate) fn lost(&mut self) -> &mut Lost {
        self.totals_changed = true;
        &mut self.lost
    }

    /// Counts received frames for a VID.
    #[inline]
    pub(crate) fn count_vid_rx(&self, index: u32, frames: u64, bytes: u64) {
        self.vids().count_rx(index, frames, bytes);
    }

    #[inline]
    pub(crate) fn vids(&self) -> VidCounters<'_> {
        VidCounters(self.shared.vids.get(1..).unwrap_or_default())
    }

    /// Counts frames dropped by storm control for a VID. Ignores index 0, which stands for ports without VIDs.
    #[inline]
    pub(crate) fn count_storm_drops(&self, direction: StormDirection, index: u32, frames: u32) {
        if index != 0
            && let Some(storm) = self.shared.storms.get(index as usize)
        {
            storm.0[direction as usize].add(frames.into());
        }
    }

    /// Counts a frame of a VID that its trunk does not carry.
    pub(crate) fn count_unknown_vid(&self, index: u32) {
        if let Some(unknown) = self.shared.unknown.get(index as usize) {
            unknown.add(1);
        }
    }

    /// Publishes the changed counters. While a reader is active, publication is postponed to the next iteration.
    /// Returns whether everything is published.
    #[inline]
    pub(crate) fn publish(&mut self) -> bool {
        let has_journal = !(self.received.is_empty() && self.sent.is_empty());
        if self.changed.is_empty() && !self.totals_changed && !has_journal {
            return true;
        }
        if self.shared.readers.load(Ordering::Relaxed) != 0 {
            return false;
        }
        let sequence = self.shared.sequence.load(Ordering::Relaxed);
        self.shared.sequence.store(sequence.wrapping_add(1), Ordering::Relaxed);
        fence(Ordering::Release);
        self.publish_totals();
        if has_journal {
            self.publish_journals();
        }
        for slot in self.changed.drain(..) {
            let slot = usize::from(slot);
            if let (Some(pending), Some(traffic), Some(reasons)) = (
                self.pending.get_mut(slot),
                self.shared.ports.get(slot),
                self.shared.reasons.get(slot),
            ) {
                pending.publish(traffic, reasons);
                self.shared.mark_in_use(slot);
            }
        }
        self.shared.sequence.store(sequence.wrapping_add(2), Ordering::Release);
        true
    }

    #[inline(never)]
    fn publish_journals(&mut self) {
        self.received.publish(&self.shared, |port| (&port.rx_frames, &port.rx_bytes));
        self.sent.publish(&self.shared, |port| (&port.tx_frames, &port.tx_bytes));
    }

    fn publish_totals(&mut self) {
        if self.totals_changed {
            self.totals_changed = false;
            self.shared.originated.set(self.originated);
            self.shared.copied.set(self.copied);
            self.shared.handed_over.set(self.handed_over);
            self.shared.taken_over.set(self.taken_over);
            self.shared.learn_events_lost.set(self.lost.learn_events);
            self.shared.snoops_lost.set(self.lost.snoops);
            self.shared.samples_lost.set(self.lost.samples);
        }
    }
}

/// A reference to the per-VID counters, passed by value so that loops keep it in registers. Counting is a no-op for the
/// default value and for index 0 (ports without VIDs).
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct VidCounters<'w>(&'w [TrafficBlock]);

impl VidCounters<'_> {
    /// Counts received frames.
    #[inline]
    pub(crate) fn count_rx(self, index: u32, frames: u64, bytes: u64) {
        self.with(index, |vid| {
            vid.rx_frames.add(frames);
            vid.rx_bytes.add(bytes);
        });
    }

    /// Counts frames that a device accepted.
    #[inline]
    pub(crate) fn count_tx(self, index: u32, frames: u64, bytes: u64) {
        self.with(index, |vid| {
            vid.tx_frames.add(frames);
            vid.tx_bytes.add(bytes);
        });
    }

    #[inline]
    fn with(self, index: u32, count: impl FnOnce(&TrafficBlock)) {
        // The slice starts at index 1, so that one bounds check also excludes index 0.
        let at = (index as usize).wrapping_sub(1);
        if at < self.0.len() {
            count(&self.0[at]);
        }
    }
}

impl Pending {
    #[inline]
    fn publish(&mut self, traffic: &TrafficBlock, reasons: &ReasonBlock) {
        self.is_listed = false;
        traffic.rx_frames.add(std::mem::take(&mut self.rx_frames));
        traffic.rx_bytes.add(std::mem::take(&mut self.rx_bytes));
        traffic.tx_frames.add(std::mem::take(&mut self.tx_frames));
        traffic.tx_bytes.add(std::mem::take(&mut self.tx_bytes));
        if self.has_drops_or_punts {
            self.has_drops_or_punts = false;
            for (to, from) in reasons.drops.iter().zip(&mut self.drops) {
                to.add(u64::from(std::mem::take(from)));
            }
            for (to, from) in reasons.consumed.iter().zip(&mut self.consumed) {
                to.add(u64::from(std::mem::take(from)));
            }
        }
    }
}
