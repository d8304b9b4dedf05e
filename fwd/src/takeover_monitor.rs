//! Monitors traffic during and shortly after a takeover (redundancy rules 6 and 7): which MACs the fabric already sends
//! to this host, and which flooded frames arrive twice.
//!
//! The control thread starts and stops the monitor. While stopped, it costs one load per burst and per flooded frame,
//! from a cache line that is not written. This module does not depend on leases or hosts.

use std::num::NonZeroU64;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

use bridge_model::switchover::Side;
use bridge_model::types::Fid;
use wire::ethernet::ADDRESSES_LEN;

use crate::frame::TaggedBytes;
use crate::live::{hash16, mac_key};

/// Slots in the table of watched MACs. A lookup probes at most `PROBES` of them.
const MAC_SLOTS: usize = 1 << 16;
const PROBES: usize = 16;
/// Set in a watched MAC once a frame for it has arrived. This is the group bit, which is 0 in a unicast MAC.
const REACHED: u64 = 1 << 40;
/// Slots for fingerprints of flooded frames. On a collision the later frame wins.
const FLOOD_SLOTS: usize = 1 << 14;
/// Bytes of a frame that are fingerprinted. They include the IP, TCP and UDP checksums.
const FINGERPRINT_LEN: usize = 64;

/// Takeover observations, shared by all workers. About 900 KiB.
#[derive(Debug)]
pub struct TakeoverMonitor {
    /// Duplicate detection window in ticks; 0 while the monitor is stopped.
    period: AtomicU64,
    /// Watched MACs; 0 is a free slot. Filled by one thread at a time.
    macs: Box<[AtomicU64]>,
    /// Recently flooded frames, each packed as `fingerprint:47 | period number:16 | ingress side (fabric or bridge):1`.
    floods: Box<[AtomicU64]>,
    /// Duplicate flooded frames, by fid.
    duplicates: Box<[AtomicU32]>,
}

impl Default for TakeoverMonitor {
    fn default() -> Self {
        let slots = |count| (0..count).map(|_| AtomicU64::new(0)).collect();
        Self {
            period: AtomicU64::new(0),
            macs: slots(MAC_SLOTS),
            floods: slots(FLOOD_SLOTS),
            duplicates: (0..=u16::MAX).map(|_| AtomicU32::new(0)).collect(),
        }
    }
}

impl TakeoverMonitor {
    /// Starts monitoring. Two equal flooded frames, one from the fabric and one from the bridge side, always count as
    /// duplicates if they arrive within `period` ticks, and never if they are more than two periods apart.
    pub fn begin(&self, period: u64) {
        self.period.store(period, Relaxed);
    }

    /// Whether the monitor is running.
    #[inline]
    pub fn is_active(&self) -> bool {
        self.period().is_some()
    }

    /// Stops monitoring and clears all observations.
    pub fn end(&self) {
        self.period.store(0, Relaxed);
        self.macs.iter().chain(&self.floods).for_each(|slot| slot.store(0, Relaxed));
        self.duplicates.iter().for_each(|count| count.store(0, Relaxed));
    }

    /// Watches for a frame from the fabric to this MAC. If the table is full, the MAC is never reported as reached.
    pub fn watch_mac(&self, fid: Fid, mac: u64) {
        let key = mac_key(fid, mac);
        if let Some((slot, _)) = self.find_slot(key) {
            slot.store(key, Relaxed);
        }
    }

    /// Whether a frame for a watched MAC has arrived. Only the first frames of each burst are sampled.
    pub fn is_reached(&self, fid: Fid, mac: u64) -> bool {
        self.find_slot(mac_key(fid, mac)).is_some_and(|(_, word)| word & REACHED != 0)
    }

    /// Returns how many frames of a learning domain were flooded twice: once from the fabric and once from the bridge
    /// side.
    pub fn duplicates(&self, fid: Fid) -> u32 {
        self.duplicates.get(fid.index()).map_or(0, |count| count.load(Relaxed))
    }

    /// Returns the duplicate detection window, or `None` while the monitor is stopped.
    #[inline]
    pub(crate) fn period(&self) -> Option<NonZeroU64> {
        NonZeroU64::new(self.period.load(Relaxed))
    }

    /// Records a unicast frame from the fabric.
    pub(crate) fn record_unicast(&self, fid: Fid, mac: u64) {
        let key = mac_key(fid, mac);
        if let Some((slot, _)) = self.find_slot(key).filter(|(_, word)| *word == key) {
            // The exchange fails if the monitor was stopped meanwhile.
            let _ = slot.compare_exchange(key, key | REACHED, Relaxed, Relaxed);
        }
    }

    /// Records a frame flooded in period number `period`. Its classifying tags are ignored.
    pub(crate) fn record_flood(&self, fid: Fid, side: Side, frame: TaggedBytes<'_>, period: u64) {
        let hash = fingerprint(fid, frame);
        let Some(slot) = self.floods.get(hash16(hash) % FLOOD_SLOTS) else { return };
        let word = |period: u64, side: u64| hash << 17 | (period & 0xffff) << 1 | side;
        let (before, other) = (slot.swap(word(period, side as u64), Relaxed), side as u64 ^ 1);
        if before == word(period, other) || before == word(period.wrapping_sub(1), other) {
            slot.store(0, Relaxed);
            self.duplicates.get(fid.index()).map(|count| count.fetch_add(1, Relaxed));
        }
    }

    /// Returns the slot that holds `key`, or else the free slot for it, and the slot's contents.
    fn find_slot(&self, key: u64) -> Option<(&AtomicU64, u64)> {
        let slots = (hash16(key)..).take(PROBES).filter_map(|at| self.macs.get(at % MAC_SLOTS));
        let mut words = slots.map(|slot| (slot, slot.load(Relaxed)));
        words.find(|(_, word)| *word == 0 || word & !REACHED == key)
    }
}

/// Hashes the start of a frame, ignoring its popped tags and its padding.
fn fingerprint(fid: Fid, TaggedBytes { bytes: frame, pop }: TaggedBytes<'_>) -> u64 {
    let (addresses, rest) = frame.split_at(frame.len().min(ADDRESSES_LEN));
    let mut bytes = [0; FINGERPRINT_LEN];
    let untagged = addresses.iter().chain(rest.get(pop..).unwrap_or_default());
    bytes.iter_mut().zip(untagged).for_each(|(to, byte)| *to = *byte);
    let mix = |hash: u64, word: &[u8; 8]| {
        (hash ^ u64::from_le_bytes(*word)).wrapping_mul(0xbf58_476d_1ce4_e5b9).rotate_left(29)
    };
    bytes.as_chunks().0.iter().fold(u64::from(fid.0), mix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn monitor_tracks_the_maximum_number_of_macs_independently() {
        let monitor = TakeoverMonitor::default();
        let macs = || (0x0200_0000_0000..).take(MAC_SLOTS / 4);
        macs().for_each(|mac| monitor.watch_mac(Fid(7), mac));
        macs().for_each(|mac| monitor.record_unicast(Fid(7 + u16::from(mac % 3 != 0)), mac));
        assert!(macs().all(|mac| monitor.is_reached(Fid(7), mac) == (mac % 3 == 0)));
        monitor.end();
        assert!(!macs().any(|mac| monitor.is_reached(Fid(7), mac)));
    }
}
