//! Baselines that record the counters' values when they were last cleared.
//!
//! Counters are never reset. The API subtracts these baselines, and all other readers ignore them.

use std::collections::BTreeMap;
use std::time::SystemTime;

use bridge_model::types::VlanId;
use fwd::counters::{PortSlot, PortSnapshot, Snapshot, VidSnapshot};
use rte_rs::Statistics;

/// The counters of a port when they were cleared.
#[derive(Debug)]
pub struct PortBaseline {
    /// Time at which the counters were cleared.
    pub time: SystemTime,
    /// The totals of the port.
    pub counts: PortSnapshot,
    /// The counters of a trunk's VIDs, omitting those that were zero.
    pub vids: BTreeMap<VlanId, VidSnapshot>,
}

/// The counters of a driver when they were cleared.
#[derive(Clone, Copy, Debug)]
pub struct DriverBaseline {
    /// Time at which the counters were cleared.
    pub time: SystemTime,
    pub counts: Statistics,
}

/// The baselines of the ports that were cleared.
#[derive(Debug, Default)]
pub struct Baselines(BTreeMap<PortSlot, PortBaseline>);

impl Baselines {
    /// Sets the baseline of the port in `slot`.
    pub fn set(&mut self, slot: PortSlot, baseline: PortBaseline) {
        self.0.insert(slot, baseline);
    }

    /// Removes the baselines of slots that are about to be reused.
    pub fn forget(&mut self, slots: &[PortSlot]) {
        for slot in slots {
            self.0.remove(slot);
        }
    }

    /// Returns when the counters of `slot` were last cleared.
    pub fn time(&self, slot: PortSlot) -> Option<SystemTime> {
        self.0.get(&slot).map(|baseline| baseline.time)
    }

    /// Subtracts each port's baseline from `total`. Frame accounting no longer balances afterwards.
    pub fn subtract(&self, total: &mut Snapshot) {
        for (slot, baseline) in &self.0 {
            if let Some(port) = total.ports.get_mut(slot.index()) {
                *port = port.since(&baseline.counts);
            }
        }
    }

    /// Returns the baseline of one VID of the trunk in `slot`.
    pub fn vid(&self, slot: PortSlot, vid: VlanId) -> VidSnapshot {
        self.0.get(&slot).and_then(|baseline| baseline.vids.get(&vid)).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn baseline_applies_only_to_the_cleared_port_until_its_slot_is_freed() {
        let counted = |frames| {
            let mut port = PortSnapshot::default();
            (port.rx.frames, port.drops[0]) = (frames, frames);
            port
        };
        let shown = |baselines: &Baselines, frames| {
            let mut total = Snapshot { ports: vec![counted(frames); 2], ..Snapshot::default() };
            baselines.subtract(&mut total);
            total.ports
        };
        let (slot, mut baselines) = (PortSlot::from_index(1).unwrap(), Baselines::default());
        let time = SystemTime::UNIX_EPOCH;

        baselines.set(slot, PortBaseline { time, counts: counted(70), vids: BTreeMap::new() });

        assert_eq!(shown(&baselines, 72), [counted(72), counted(2)]);
        assert_eq!(shown(&baselines, 69), [counted(69), counted(0)], "read just before");
        assert_eq!(baselines.time(slot), Some(time));
        baselines.forget(&[slot]);
        assert_eq!((shown(&baselines, 5)[1], baselines.time(slot)), (counted(5), None));
    }
}
