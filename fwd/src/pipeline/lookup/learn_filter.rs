//! Suppresses duplicate learn events.
//!
//! Until the learner's next iteration, every frame from a new MAC would be reported again. A small direct-mapped cache
//! of recent events keeps the ring free for other MACs. An event is handled within two learner iterations, so a MAC
//! that is still unknown then is reported again.

use bridge_model::types::{BridgePortId, Fid};

const SLOTS: usize = 4096;

/// One worker's filter: 64 KiB, touched only by frames from unknown MACs.
#[derive(Debug)]
pub(super) struct LearnFilter(Box<[Report; SLOTS]>);

#[derive(Clone, Copy, Debug, Default)]
struct Report {
    key: u64,
    bridge_port: u16,
    iteration: u32,
}

impl LearnFilter {
    pub(super) fn new() -> Self {
        let reports = vec![Report::default(); SLOTS].try_into();
        Self(reports.unwrap_or_else(|_| unreachable!("the length is SLOTS")))
    }

    #[inline]
    fn slot(&mut self, key: u64) -> &mut Report {
        // Fibonacci hashing. A collision causes a duplicate event, never a missing one.
        let index = key.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (u64::BITS - SLOTS.ilog2());
        &mut self.0[usize::try_from(index).unwrap_or(0)]
    }

    /// Whether this exact event is still pending at the learner.
    #[inline]
    pub(super) fn contains(
        &mut self,
        fid: Fid,
        mac: u64,
        bridge_port: BridgePortId,
        iteration: u32,
    ) -> bool {
        let key = u64::from(fid.0) << 48 | mac;
        let report = self.slot(key);
        report.key == key
            && report.bridge_port == bridge_port.0
            && iteration.wrapping_sub(report.iteration) < 2
    }

    /// Records a sent event.
    #[inline]
    pub(super) fn insert(&mut self, fid: Fid, mac: u64, bridge_port: BridgePortId, iteration: u32) {
        let key = u64::from(fid.0) << 48 | mac;
        *self.slot(key) = Report { key, bridge_port: bridge_port.0, iteration };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn learn_event_is_filtered_per_bridge_port_for_two_iterations() {
        let mut recent = LearnFilter::new();
        let (fid, mac) = (Fid(3), 0x5254_0000_0001);
        assert!(!recent.contains(fid, mac, BridgePortId(1), u32::MAX));
        recent.insert(fid, mac, BridgePortId(1), u32::MAX);
        assert!(recent.contains(fid, mac, BridgePortId(1), u32::MAX));
        assert!(recent.contains(fid, mac, BridgePortId(1), 0));
        assert!(!recent.contains(fid, mac, BridgePortId(1), 1));
        assert!(!recent.contains(fid, mac, BridgePortId(2), 0));
        assert!(!recent.contains(Fid(4), mac, BridgePortId(1), 0));
    }
}
