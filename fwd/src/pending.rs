//! New MACs that wait for the learner, on bridge ports that get no unknown unicast (rule M3).
//!
//! Elsewhere, flooding delivers the reply to a MAC's first frame. Here the worker that reports the MAC notes its bridge
//! port, so that any worker can add that port to the flood.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bridge_model::types::{BridgePortId, Fid, InterfaceId};

use crate::live::{hash16, mac_key};

const BUCKETS: usize = 1024;
const WAYS: usize = 8;

/// Identifies a burst by its ingress interface and its time in ticks.
pub(crate) type BurstId = (InterfaceId, u64);

#[derive(Debug, Default)]
struct Slot {
    /// The learner's iteration, the interface and the bridge port; 0 if the slot was never used.
    value: AtomicU64,
    /// The key mixed with `value`, so that words from two writers match no key.
    seal: AtomicU64,
    ticks: AtomicU64,
}

const fn seal(key: u64, value: u64) -> u64 {
    key ^ value.wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

impl Slot {
    /// Returns the value until the learner has had two iterations, in which it handles an event.
    fn current(&self, iteration: u32) -> Option<u64> {
        let value = self.value.load(Relaxed);
        (value != 0 && iteration.wrapping_sub((value >> 32) as u32) < 2).then_some(value)
    }
}

/// The table that all workers share. Its entries lapse by themselves.
#[derive(Debug)]
pub(crate) struct PendingMacs(Box<[[Slot; WAYS]]>);

impl PendingMacs {
    pub(crate) fn new() -> Self {
        Self((0..BUCKETS).map(|_| Default::default()).collect())
    }

    fn slots(&self, key: u64) -> impl Iterator<Item = &Slot> {
        self.0.get(hash16(key) / ((1 << 16) / BUCKETS)).into_iter().flatten()
    }

    /// Notes a MAC that was reported in the learner's `iteration`, unless its bucket is full.
    #[cold]
    pub(crate) fn insert(
        &self,
        fid: Fid,
        mac: u64,
        bridge_port: BridgePortId,
        burst: BurstId,
        iteration: u32,
    ) {
        let (key, (interface, ticks)) = (mac_key(fid, mac), burst);
        if let Some(slot) = self.slots(key).find(|slot| slot.current(iteration).is_none()) {
            let value = u64::from(iteration) << 32
                | u64::from(interface.0) << 16
                | u64::from(bridge_port.0);
            slot.value.store(value, Relaxed);
            slot.seal.store(seal(key, value), Relaxed);
            slot.ticks.store(ticks, Relaxed);
        }
    }

    /// Returns the bridge port of a MAC that another burst has reported. A frame of the same burst is no reply, and may
    /// have arrived before the MAC's own.
    pub(crate) fn get(
        &self,
        fid: Fid,
        mac: u64,
        burst: BurstId,
        iteration: u32,
    ) -> Option<BridgePortId> {
        let key = mac_key(fid, mac);
        self.slots(key).find_map(|slot| {
            let value = slot.current(iteration)?;
            let reported_by =
                (InterfaceId((value >> 16 & 0xffff) as u16), slot.ticks.load(Relaxed));
            (slot.seal.load(Relaxed) == seal(key, value) && reported_by != burst)
                .then_some(BridgePortId((value & 0xffff) as u16))
        })
    }
}
