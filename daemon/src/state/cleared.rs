//! What the counters stood at when somebody cleared them.
//!
//! No counter ever goes back: the API subtracts these baselines, and everything else reads past them.

use std::collections::BTreeMap;
use std::time::SystemTime;

use bridge_model::types::VlanId;
use fwd::counters::{PortSlot, PortSnapshot, Snapshot, VidSnapshot};
use rte_rs::Statistics;

/// The counters of a port when they were cleared.
#[derive(Debug)]
pub struct PortBaseline {
    /// When that was.
    pub time: SystemTime,
    /// Of the whole port.
    pub counts: PortSnapshot,
    /// Of those VIDs of a trunk that had counted anything.
    pub vids: BTreeMap<VlanId, VidSnapshot>,
}

/// The counters of a driver when they were cleared.
#[derive(Clone, Copy, Debug)]
pub struct DriverBaseline {
    /// When that was.
    pub time: SystemTime,
    /// What they stood at.
    pub counts: Statistics,
}

/// The baselines of the ports that were cleared.
#[derive(Debug, Default)]
pub struct Baselines(BTreeMap<PortSlot, PortBaseline>);

impl Baselines {
    /// The port of `slot` counts from here on.
    pub fn set(&mut self, slot: PortSlot, baseline: PortBaseline) {
        self.0.insert(slot, baseline);
    }

    /// These slots go to other ports.
    pub fn forget(&mut self, slots: &[PortSlot]) {
        for slot in slots {
            self.0.remove(slot);
        }
    }

    /// When the counters of `slot` were cleared last.
    pub fn time(&self, slot: PortSlot) -> Option<SystemTime> {
        self.0.get(&slot).map(|baseline| baseline.time)
    }

    /// What each port of `total` has counted since it was cleared. Its accounting no longer adds up.
    pub fn subtract(&self, total: &mut Snapshot) {
        for (slot, baseline) in &self.0 {
            if let Some(port) = total.ports.get_mut(slot.index()) {
                *port = port.since(&baseline.counts);
            }
        }
    }

    /// What a VID of the trunk of `slot` stood at.
    pub fn vid(&self, slot: PortSlot, vid: VlanId) -> VidSnapshot {
        self.0.get(&slot).and_then(|baseline| baseline.vids.get(&vid)).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_cleared_port_counts_from_zero_and_not_its_successor() {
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
