//! Notes when MACs last sent a broadcast or multicast frame: on standby trunks, and into bridges (redundancy rule 6).
//! A new forwarder reads both, to find the VMs that have moved to the physical network.
//!
//! Times are milliseconds of the workers' clock. A collision can hide a move, but never invents one.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bridge_model::types::Fid;

use crate::counters::PortSlot;
use crate::live::{hash16, mac_key};

const BUCKETS: usize = 4096;
const WAYS: usize = 4;
const BRIDGE_SLOTS: usize = 1 << 15;
const TIME_BITS: u32 = 40;
const TIME: u64 = (1 << TIME_BITS) - 1;
const MIX: u64 = 0xbf58_476d_1ce4_e5b9;

/// The sender of a frame on a standby trunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TrunkSource {
    pub port: PortSlot,
    /// The VIDs of the outer and the inner tag; 0 for a missing one.
    pub vids: [u16; 2],
    /// The address in the low 48 bits.
    pub mac: u64,
}

#[derive(Debug, Default)]
struct Slot {
    /// `port:16 | MAC:48`.
    source: AtomicU64,
    /// `outer VID:12 | inner VID:12 | time:40`; 0 if the slot is free.
    value: AtomicU64,
    /// Both words mixed, so that the words of two writers do not match.
    seal: AtomicU64,
}

const fn seal(source: u64, value: u64) -> u64 {
    source ^ value.wrapping_mul(MIX)
}

/// The tables that all workers share, 640 KiB. Only flooded frames and those of standby trunks touch them.
#[derive(Debug)]
pub struct StandbyListener {
    is_on: AtomicBool,
    trunks: Box<[[Slot; WAYS]]>,
    /// Times without keys. A MAC writes two slots, and the older of them is an upper bound on its own time.
    bridges: Box<[AtomicU64]>,
}

impl Default for StandbyListener {
    fn default() -> Self {
        Self {
            is_on: AtomicBool::new(false),
            trunks: (0..BUCKETS).map(|_| Default::default()).collect(),
            bridges: (0..BRIDGE_SLOTS).map(|_| AtomicU64::new(0)).collect(),
        }
    }
}

impl StandbyListener {
    /// Starts or stops the notes. They are off at first.
    pub fn set_on(&self, is_on: bool) {
        if self.is_on() != is_on {
            self.is_on.store(is_on, Relaxed);
        }
    }

    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    /// Notes a frame on a standby trunk. In a full bucket it replaces the oldest.
    pub(crate) fn record_on_trunk(
        &self,
        TrunkSource { port, vids, mac }: TrunkSource,
        now_ms: u64,
    ) {
        let source = u64::from(port.0) << 48 | mac;
        let tags = u64::from(vids[0]) << 12 | u64::from(vids[1]);
        let Some(bucket) = self.trunks.get(hash16(seal(source, tags)) % BUCKETS) else { return };
        let rank = |slot: &&Slot| {
            let value = slot.value.load(Relaxed);
            ((slot.source.load(Relaxed), value >> TIME_BITS) != (source, tags), value & TIME)
        };
        let value = tags << TIME_BITS | now_ms & TIME;
        if let Some(slot) = bucket.iter().min_by_key(rank) {
            slot.source.store(source, Relaxed);
            slot.value.store(value, Relaxed);
            slot.seal.store(seal(source, value), Relaxed);
        }
    }

    /// Notes a frame that has entered a bridge.
    pub(crate) fn record_in_bridge(&self, fid: Fid, mac: u64, now_ms: u64) {
        for slot in self.bridge_slots(fid, mac).filter(|slot| slot.load(Relaxed) < now_ms) {
            slot.store(now_ms, Relaxed);
        }
    }

    fn bridge_slots(&self, fid: Fid, mac: u64) -> impl Iterator<Item = &AtomicU64> {
        let key = mac_key(fid, mac);
        let slots = [key, key.wrapping_mul(MIX).rotate_left(32)].map(hash16);
        slots.into_iter().filter_map(|at| self.bridges.get(at / ((1 << 16) / BRIDGE_SLOTS)))
    }

    /// Removes the sources for which `select` returns something. Returns that, with the age of each one's last frame.
    pub fn take<T>(
        &self,
        now: Duration,
        mut select: impl FnMut(TrunkSource) -> Option<T>,
    ) -> Vec<(T, Duration)> {
        let taken = self.trunks.iter().flatten().filter_map(|slot| {
            let (source, value) = (slot.source.load(Relaxed), slot.value.load(Relaxed));
            if value == 0 || slot.seal.load(Relaxed) != seal(source, value) {
                return None;
            }
            let selected = select(TrunkSource {
                port: PortSlot((source >> 48) as u16),
                vids: [(value >> 52) as u16, (value >> TIME_BITS & 0xfff) as u16],
                mac: source & 0xffff_ffff_ffff,
            })?;
            slot.value.store(0, Relaxed);
            Some((selected, now.saturating_sub(Duration::from_millis(value & TIME))))
        });
        taken.collect()
    }

    /// Returns a lower bound on the age of a MAC's last frame in a bridge, or `None` if there was none.
    pub fn in_bridge(&self, now: Duration, fid: Fid, mac: u64) -> Option<Duration> {
        let at = self.bridge_slots(fid, mac).map(|slot| slot.load(Relaxed)).min()?;
        (at != 0).then(|| now.saturating_sub(Duration::from_millis(at)))
    }
}
