//! The counter block that one worker writes and any thread reads.

use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering, fence};

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::types::VlanId;

use super::slots::{CounterLayout, PortSlot, TrunkBlock};
use super::snapshot::{Lost, PortSnapshot, Snapshot, Traffic, VidSnapshot};
use crate::storm::StormDirection;

/// VIDs per trunk block.
pub(super) const VIDS: usize = 4096;

/// A counter with one writer: load and store, never a locked instruction.
#[derive(Debug, Default)]
pub(super) struct Counter(AtomicU64);

impl Counter {
    #[inline]
    pub(super) fn set(&self, value: u64) {
        self.0.store(value, Ordering::Relaxed);
    }

    #[inline]
    pub(super) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    #[inline]
    pub(super) fn add(&self, amount: u64) {
        self.set(self.get().wrapping_add(amount));
    }
}

/// The drop and punt counters of one port. Kept apart, so that the traffic counters of a thousand peers fit 32 KiB.
#[derive(Debug)]
#[repr(align(64))]
pub(super) struct ReasonBlock {
    pub(super) drops: [Counter; DropReason::COUNT],
    pub(super) consumed: [Counter; PuntReason::COUNT],
}

impl Default for ReasonBlock {
    fn default() -> Self {
        Self {
            drops: std::array::from_fn(|_| Counter::default()),
            consumed: std::array::from_fn(|_| Counter::default()),
        }
    }
}

/// The traffic counters of one port or VID. Two blocks fill a cache line.
#[derive(Debug, Default)]
#[repr(align(32))]
pub(super) struct TrafficBlock {
    pub(super) rx_frames: Counter,
    pub(super) rx_bytes: Counter,
    pub(super) tx_frames: Counter,
    pub(super) tx_bytes: Counter,
}

/// Storm control drops of one VID, by [`StormDirection`]. Kept apart from the other counters because it is rarely
/// touched.
#[derive(Debug, Default)]
pub(super) struct StormBlock(pub(super) [Counter; 2]);

/// One worker's counters, as other threads see them.
#[derive(Debug)]
pub struct WorkerCounters {
    pub(super) sequence: AtomicU64,
    /// Number of active readers. The writer postpones publication while it is not 0.
    pub(super) readers: AtomicU32,
    pub(super) originated: Counter,
    pub(super) copied: Counter,
    pub(super) handed_over: Counter,
    pub(super) taken_over: Counter,
    pub(super) learn_events_lost: Counter,
    pub(super) snoops_lost: Counter,
    pub(super) samples_lost: Counter,
    /// Number of leading `ports` blocks that have ever counted a frame. Readers skip the rest.
    pub(super) ports_in_use: AtomicUsize,
    pub(super) ports: Box<[TrafficBlock]>,
    /// Indexed like `ports`.
    pub(super) reasons: Box<[ReasonBlock]>,
    pub(super) vids: Box<[TrafficBlock]>,
    pub(super) storms: Box<[StormBlock]>,
    /// Frames dropped as `vlan_unknown`, indexed like `vids`.
    pub(super) unknown: Box<[Counter]>,
    /// Per port slot, a mask with one bit per drop reason. A set bit requests a sample of the next frame dropped for
    /// that reason.
    pub(super) armed: Box<[AtomicU64]>,
    /// One bit per outer VID, which requests a sample of the next frame that any trunk drops as `trunk_standby`.
    pub(super) armed_vids: Box<[AtomicU64]>,
}

const _: () = assert!(DropReason::COUNT <= 64, "the reasons must fit the sampling mask");

/// Decrements the reader count when dropped.
struct ReadGuard<'a>(&'a AtomicU32);

impl Drop for ReadGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Release);
    }
}

impl WorkerCounters {
    pub(super) fn new(layout: CounterLayout) -> Self {
        let ports = usize::from(layout.ports.max(1));
        let vids = (usize::from(layout.trunks) + 1) * VIDS;
        Self {
            sequence: AtomicU64::new(0),
            readers: AtomicU32::new(0),
            originated: Counter::default(),
            copied: Counter::default(),
            handed_over: Counter::default(),
            taken_over: Counter::default(),
            learn_events_lost: Counter::default(),
            snoops_lost: Counter::default(),
            samples_lost: Counter::default(),
            ports_in_use: AtomicUsize::new(0),
            ports: (0..ports).map(|_| TrafficBlock::default()).collect(),
            reasons: (0..ports).map(|_| ReasonBlock::default()).collect(),
            vids: (0..vids).map(|_| TrafficBlock::default()).collect(),
            storms: (0..vids).map(|_| StormBlock::default()).collect(),
            unknown: (0..vids).map(|_| Counter::default()).collect(),
            armed_vids: (0..VIDS / 64).map(|_| AtomicU64::new(0)).collect(),
            armed: (0..ports).map(|_| AtomicU64::new(u64::MAX)).collect(),
        }
    }

    /// Extends the ports that readers copy to include `slot`. Only the writer may call this.
    #[inline]
    pub(super) fn mark_in_use(&self, slot: usize) {
        if slot >= self.ports_in_use.load(Ordering::Relaxed) {
            self.ports_in_use.store(slot + 1, Ordering::Relaxed);
        }
    }

    /// Returns all counters as of the end of one worker iteration. Waits at most for a publication in progress (a few
    /// thousand stores), never for the worker's next iteration.
    pub fn snapshot(&self) -> Snapshot {
        let mut snapshot = Snapshot::default();
        self.snapshot_into(&mut snapshot);
        snapshot
    }

    fn snapshot_into(&self, snapshot: &mut Snapshot) {
        self.readers.fetch_add(1, Ordering::Acquire);
        let _reading = ReadGuard(&self.readers);
        loop {
            let before = self.sequence.load(Ordering::Acquire);
            if before.is_multiple_of(2) {
                self.read(snapshot);
                fence(Ordering::Acquire);
                if self.sequence.load(Ordering::Relaxed) == before {
                    return;
                }
            }
            std::hint::spin_loop();
        }
    }

    fn read(&self, snapshot: &mut Snapshot) {
        snapshot.originated = self.originated.get();
        snapshot.copied = self.copied.get();
        snapshot.handed_over = self.handed_over.get();
        snapshot.taken_over = self.taken_over.get();
        snapshot.lost = Lost {
            learn_events: self.learn_events_lost.get(),
            snoops: self.snoops_lost.get(),
            samples: self.samples_lost.get(),
        };
        snapshot.ports.clear();
        let in_use = self.ports.iter().take(self.ports_in_use.load(Ordering::Relaxed));
        snapshot.ports.extend(in_use.zip(&self.reasons).map(|(port, reasons)| PortSnapshot {
            rx: Traffic { frames: port.rx_frames.get(), bytes: port.rx_bytes.get() },
            tx: Traffic { frames: port.tx_frames.get(), bytes: port.tx_bytes.get() },
            drops: std::array::from_fn(|reason| reasons.drops[reason].get()),
            consumed: std::array::from_fn(|reason| reasons.consumed[reason].get()),
        }));
    }

    /// The counters of one VID of a trunk.
    pub fn vid(&self, trunk: TrunkBlock, vid: VlanId) -> VidSnapshot {
        let index = usize::from(trunk.0) * VIDS + usize::from(vid.get());
        let counters = self.vids.get(index).zip(self.storms.get(index));
        counters.map_or_else(VidSnapshot::default, |(vid, StormBlock(storm))| VidSnapshot {
            rx: Traffic { frames: vid.rx_frames.get(), bytes: vid.rx_bytes.get() },
            tx: Traffic { frames: vid.tx_frames.get(), bytes: vid.tx_bytes.get() },
            storm_rx: storm[StormDirection::In as usize].get(),
            storm_tx: storm[StormDirection::Out as usize].get(),
            unknown: self.unknown.get(index).map_or(0, Counter::get),
        })
    }

    /// Requests a sample of the next frame that this port drops for this reason.
    pub fn arm(&self, slot: PortSlot, reason: DropReason) {
        if let Some(mask) = self.armed.get(slot.index()) {
            mask.fetch_or(1 << reason.index(), Ordering::Relaxed);
        }
    }

    /// Requests a sample of the next frame with this outer VID, or without one, that is dropped as `trunk_standby`.
    pub fn arm_vid(&self, vid: Option<VlanId>) {
        let vid = vid.map_or(0, VlanId::get);
        if let Some(mask) = self.armed_vids.get(usize::from(vid / 64)) {
            mask.fetch_or(1 << (vid % 64), Ordering::Relaxed);
        }
    }

    /// Requests one more drop sample for every port and reason.
    pub fn arm_all(&self) {
        self.armed.iter().for_each(|mask| mask.store(u64::MAX, Ordering::Relaxed));
    }
}
