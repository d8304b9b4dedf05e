//! Mutable state that workers read between images: reached MAC limits and forwarding deadlines.
//!
//! An image is immutable, so the learner's frequent decisions are kept here: one byte per learning domain and per port,
//! written only by the learner. (Age clocks are in [`crate::mac::AgeTable`].) A worker reads them only for a new or
//! moved MAC. Lease deadlines are written by the thread that hears from the arbiters, and are read once per burst and
//! per egress device.

use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64, Ordering};

use bridge_model::topology::Pseudowire;
use bridge_model::types::{Fid, InterfaceId};

use crate::counters::{CounterLayout, PortSlot};
use crate::duplicates::DuplicateFilter;
use crate::image::BridgePortImage;
use crate::lag::LagRegistry;
use crate::neighbors::NeighborTable;
use crate::pending::PendingMacs;
use crate::pins::PinTable;
use crate::policer::PolicerRegistry;
use crate::standby_trunk::StandbyListener;
use crate::strays::Strays;
use crate::takeover_monitor::TakeoverMonitor;
use crate::underlay::UnderlayRegistry;

const FULL: u8 = 1;
const PAUSED: u8 = 2;
/// The deadline used where no lease is required.
pub(crate) const NO_LEASE: u64 = u64::MAX;

/// Whether this host may forward now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lease {
    /// The lease is valid, or none is required.
    Valid,
    /// The lease has expired, so another host may be forwarding.
    Expired,
}

/// Packs a fid and a MAC into one word.
pub(crate) fn mac_key(fid: Fid, mac: u64) -> u64 {
    u64::from(fid.0) << 48 | mac
}

/// Hashes a word to 16 bits.
pub(crate) const fn hash16(word: u64) -> usize {
    (word.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 48) as usize
}

/// One flag per MAC limit, which any thread sets and the learner collects.
#[derive(Debug)]
pub(crate) struct Refusals(Box<[AtomicBool]>);

impl Refusals {
    fn record(&self, index: usize) {
        if let Some(flag) = self.0.get(index).filter(|flag| !flag.load(Ordering::Relaxed)) {
            flag.store(true, Ordering::Relaxed);
        }
    }

    pub(crate) fn take(&self, index: usize) -> bool {
        let flag = self.0.get(index).filter(|flag| flag.load(Ordering::Relaxed));
        flag.is_some_and(|flag| flag.swap(false, Ordering::Relaxed))
    }
}

/// The mutable state that the learner and all workers share for the life of the process.
#[derive(Debug)]
pub struct LiveState {
    /// Per learning domain, indexed by fid: the `FULL` flag, set when its MAC limit is reached.
    fids: Box<[AtomicU8]>,
    /// By port slot: the `FULL` and `PAUSED` flags.
    ports: Box<[AtomicU8]>,
    /// The lease deadline of each interface, in ticks.
    leases: Box<[AtomicU64]>,
    /// The earliest deadline of any lease, including those of LAGs; 0 until it is set.
    earliest_deadline: AtomicU64,
    /// By label: the deadlines until which a pseudowire passes BPDUs and data, in ticks.
    gates: Box<[[AtomicU64; 2]]>,
    /// Flapping MACs, which workers do not move.
    pub(crate) pins: PinTable,
    pub(crate) pending: PendingMacs,
    /// The learning domains, by fid, whose limit has refused a MAC.
    pub(crate) fid_refusals: Refusals,
    /// The ports, by slot, whose limit has refused a MAC.
    pub(crate) port_refusals: Refusals,
    /// Number of learner iterations so far.
    iteration: AtomicU32,
    /// Next hops and peers.
    pub(crate) underlay: UnderlayRegistry,
    /// The ARP/ND suppression table.
    pub(crate) neighbors: NeighborTable,
    /// The state of LAGs and their members.
    pub(crate) lags: LagRegistry,
    /// The token buckets of rate limits.
    policers: PolicerRegistry,
    standby_listener: StandbyListener,
    pub(crate) takeover_monitor: TakeoverMonitor,
    pub(crate) strays: Strays,
    pub(crate) duplicates: DuplicateFilter,
}

impl LiveState {
    /// Allocates the state for workers with this counter layout, about 4 MiB.
    pub fn new(layout: CounterLayout) -> Self {
        Self {
            fids: (0..=u16::MAX).map(|_| AtomicU8::new(0)).collect(),
            ports: (0..layout.ports.max(1)).map(|_| AtomicU8::new(0)).collect(),
            leases: (0..BridgePortImage::MAX_INTERFACES)
                .map(|_| AtomicU64::new(NO_LEASE))
                .collect(),
            earliest_deadline: AtomicU64::new(0),
            gates: (0..=Pseudowire::LABELS).map(|_| Default::default()).collect(),
            pins: PinTable::default(),
            pending: PendingMacs::new(),
            fid_refusals: Refusals((0..=u16::MAX).map(|_| false.into()).collect()),
            port_refusals: Refusals((0..layout.ports).map(|_| false.into()).collect()),
            iteration: AtomicU32::new(0),
            underlay: UnderlayRegistry::default(),
            neighbors: NeighborTable::new(),
            lags: LagRegistry::default(),
            policers: PolicerRegistry::default(),
            standby_listener: StandbyListener::default(),
            takeover_monitor: TakeoverMonitor::default(),
            strays: Strays::default(),
            duplicates: DuplicateFilter::default(),
        }
    }

    /// Returns the state of next hops and peers.
    pub fn underlay(&self) -> &UnderlayRegistry {
        &self.underlay
    }

    /// Returns the IP-to-MAC table of bridges with `neighborSuppression`.
    pub fn neighbors(&self) -> &NeighborTable {
        &self.neighbors
    }

    /// Allows data between the bridges and the trunk on `interface` until `until`, in ticks of the clock [passed to
    /// workers](crate::Worker::burst). The initial value, `u64::MAX`, never expires. A shortened deadline applies to
    /// every iteration that a worker begins after this call.
    pub fn set_lease(&self, interface: InterfaceId, until: u64) {
        if let Some(lease) = self.leases.get(interface.index()) {
            lease.store(until, Ordering::Relaxed);
        }
    }

    /// Sets a lower bound on all lease deadlines of the images in use. A worker that stalled within an iteration checks
    /// this bound, because it does not record which leases it relied on.
    pub fn set_earliest_deadline(&self, until: u64) {
        self.earliest_deadline.store(until, Ordering::Relaxed);
    }

    /// Returns the lower bound on all lease deadlines, as set by `set_earliest_deadline`.
    pub fn earliest_deadline(&self) -> u64 {
        self.earliest_deadline.load(Ordering::Relaxed)
    }

    /// Returns the forwarding deadline of the trunk on `interface`, in ticks.
    #[inline]
    pub fn lease(&self, interface: InterfaceId) -> u64 {
        let lease = self.leases.get(interface.index());
        lease.map_or(NO_LEASE, |lease| lease.load(Ordering::Relaxed))
    }

    /// Lets the pseudowire behind `interface` pass BPDUs and data until these ticks. It starts closed.
    pub fn set_gate(&self, interface: InterfaceId, bpdus_until: u64, data_until: u64) {
        if let Some([bpdus, data]) = self.gate(interface) {
            data.store(data_until, Ordering::Relaxed);
            bpdus.store(bpdus_until, Ordering::Relaxed);
        }
    }

    /// Returns a pseudowire's deadlines for BPDUs and data.
    pub(crate) fn gate(&self, interface: InterfaceId) -> Option<&[AtomicU64; 2]> {
        self.gates.get(interface.index().checked_sub(Pseudowire::FIRST_INTERFACE.into())?)
    }

    /// Returns the state of LAGs.
    pub fn lags(&self) -> &LagRegistry {
        &self.lags
    }

    pub fn policers(&self) -> &PolicerRegistry {
        &self.policers
    }

    #[inline]
    pub fn standby_listener(&self) -> &StandbyListener {
        &self.standby_listener
    }

    pub fn takeover_monitor(&self) -> &TakeoverMonitor {
        &self.takeover_monitor
    }

    pub fn strays(&self) -> &Strays {
        &self.strays
    }

    /// The learning domain has reached its MAC limit.
    #[inline]
    pub fn fid_is_full(&self, fid: Fid) -> bool {
        self.fids.get(fid.index()).is_some_and(|flags| flags.load(Ordering::Relaxed) & FULL != 0)
    }

    /// The port has reached its MAC limit.
    #[inline]
    pub fn port_is_full(&self, slot: PortSlot) -> bool {
        self.port(slot) & FULL != 0
    }

    /// Records that the limits of this learning domain and port have refused a MAC.
    #[inline]
    pub(crate) fn record_refusal(&self, fid: Option<Fid>, port: Option<PortSlot>) {
        if let Some(fid) = fid {
            self.fid_refusals.record(fid.index());
        }
        if let Some(port) = port {
            self.port_refusals.record(port.index());
        }
    }

    /// Whether learning is paused on this port because the table is nearly full and the port has the most entries.
    #[inline]
    pub fn port_is_paused(&self, slot: PortSlot) -> bool {
        self.port(slot) & PAUSED != 0
    }

    #[inline]
    fn port(&self, slot: PortSlot) -> u8 {
        self.ports.get(slot.index()).map_or(0, |flags| flags.load(Ordering::Relaxed))
    }

    /// Returns the number of learner iterations so far, wrapping.
    #[inline]
    pub(crate) fn iteration(&self) -> u32 {
        self.iteration.load(Ordering::Relaxed)
    }

    pub(crate) fn end_iteration(&self) {
        self.iteration.fetch_add(1, Ordering::Release);
    }

    pub(crate) fn set_fid(&self, fid: Fid, full: bool) {
        if let Some(flags) = self.fids.get(fid.index()) {
            flags.store(if full { FULL } else { 0 }, Ordering::Relaxed);
        }
    }

    pub(crate) fn set_port(&self, slot: PortSlot, full: bool, paused: bool) {
        if let Some(flags) = self.ports.get(slot.index()) {
            let full = if full { FULL } else { 0 };
            let paused = if paused { PAUSED } else { 0 };
            flags.store(full | paused, Ordering::Relaxed);
        }
    }
}
