//! Counts left behind by the previous owners of released counter slots.
//!
//! A worker's counters are never reset, so a reader subtracts these counts instead.

use std::collections::BTreeMap;

use bridge_model::types::VlanId;

use super::{CounterLayout, PortSlot, PortSnapshot, Snapshot, TrunkBlock, VidSnapshot};

/// The counts of each released slot and trunk block at the moment of its release.
#[derive(Debug, Default)]
pub struct ReleasedCounts {
    ports: BTreeMap<PortSlot, PortSnapshot>,
    vids: BTreeMap<(TrunkBlock, VlanId), VidSnapshot>,
}

impl ReleasedCounts {
    /// Records the counts of `slots` at their release. `raw` is the sum of the workers' counters at that time.
    pub fn record(&mut self, slots: &[PortSlot], raw: &Snapshot) {
        self.ports.extend(slots.iter().map(|slot| (*slot, raw.port(*slot))));
    }

    /// Records the counts of a trunk block at its release. `raw` gives the sum of the workers' counters for a VID.
    pub fn record_trunk(&mut self, block: TrunkBlock, raw: impl Fn(VlanId) -> VidSnapshot) {
        let counts = VlanId::all().map(|vid| ((block, vid), raw(vid)));
        self.vids.extend(counts.filter(|(_, counts)| *counts != VidSnapshot::default()));
    }

    /// The counts of a VID that belong to the earlier trunks of a block.
    pub fn vid(&self, block: TrunkBlock, vid: VlanId) -> VidSnapshot {
        self.vids.get(&(block, vid)).copied().unwrap_or_default()
    }

    /// Moves the released counts in `total` to an extra entry after the last slot, so that no port shows them and the
    /// accounting still adds up.
    pub fn set_aside(&self, total: &mut Snapshot, layout: CounterLayout) {
        if self.ports.is_empty() {
            return;
        }
        total.ports.resize_with(usize::from(layout.ports), PortSnapshot::default);
        let mut aside = PortSnapshot::default();
        for (slot, past) in &self.ports {
            let Some(port) = total.ports.get_mut(slot.index()) else { continue };
            let mut past = *past;
            for ((count, past), aside) in
                counts(port).zip(counts(&mut past)).zip(counts(&mut aside))
            {
                // `total` may have been read before the release.
                let moved = (*past).min(*count);
                *count -= moved;
                *aside += moved;
            }
        }
        total.ports.push(aside);
    }
}

fn counts(port: &mut PortSnapshot) -> impl Iterator<Item = &mut u64> {
    let PortSnapshot { rx, tx, drops, consumed } = port;
    let traffic = [&mut rx.frames, &mut rx.bytes, &mut tx.frames, &mut tx.bytes];
    traffic.into_iter().chain(drops).chain(consumed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::counters::{CounterSlots, Owner};

    #[test]
    fn trunks_go_through_ten_times_their_blocks_and_each_starts_at_zero() {
        let mut slots = CounterSlots::new(CounterLayout { ports: 3, trunks: 4 });
        let (mut past, mut raw) = (ReleasedCounts::default(), [VidSnapshot::default(); 5]);
        let (kept, vid) = ("kept".parse().unwrap(), VlanId::new(7).unwrap());
        let first = slots.trunk(&kept);
        for number in 0..40 {
            let block = slots.trunk(&format!("t{number}").parse().unwrap());
            assert!(block != first && !slots.exhausted());
            let counts = &mut raw[usize::from(block.0)];
            counts.rx.frames += 3;
            assert_eq!(counts.since(past.vid(block, vid)).rx.frames, 3);
            for (_, block) in slots.release_trunks(|name| *name != kept) {
                past.record_trunk(block, |_| raw[usize::from(block.0)]);
            }
        }
        assert_eq!(slots.find_trunk(&kept), Some(first));
    }

    #[test]
    fn reused_slot_starts_at_zero_and_totals_are_kept() {
        let layout = CounterLayout { ports: 3, trunks: 1 };
        let owner = |name: &str| Owner::Port(name.parse().unwrap());
        let mut slots = CounterSlots::new(layout);
        let (old, kept) = (slots.port(owner("old")), slots.port(owner("kept")));
        let mut raw = Snapshot::default();
        raw.ports.resize_with(3, PortSnapshot::default);
        raw.ports[old.index()].rx.frames = 70;
        raw.ports[old.index()].drops[0] = 70;
        raw.ports[kept.index()].rx.frames = 5;
        assert_eq!(slots.spare(), 0);

        let mut past = ReleasedCounts::default();
        past.record(&slots.release(|one, _| *one == owner("old")), &raw);
        let new = slots.port(owner("new"));
        raw.ports[new.index()].rx.frames += 2;
        let mut total = raw.clone();
        past.set_aside(&mut total, layout);

        assert_eq!((new, slots.find(&owner("old")), slots.exhausted()), (old, None, false));
        assert_eq!((total.port(new).rx.frames, total.port(new).dropped()), (2, 0));
        assert_eq!(total.port(kept).rx.frames, 5);
        assert_eq!(total.accounting(), raw.accounting());
    }
}
