//! Counts left behind by the previous owners of released counter slots.
//!
//! A worker's counters are never reset, so a reader subtracts these counts instead.

use std::collections::BTreeMap;

use super::{CounterLayout, PortSlot, PortSnapshot, Snapshot};

/// The counts of each released slot at the moment of its release.
#[derive(Debug, Default)]
pub struct ReleasedCounts(BTreeMap<PortSlot, PortSnapshot>);

impl ReleasedCounts {
    /// Records the counts of `slots` at their release. `raw` is the sum of the workers' counters at that time.
    pub fn record(&mut self, slots: &[PortSlot], raw: &Snapshot) {
        self.0.extend(slots.iter().map(|slot| (*slot, raw.port(*slot))));
    }

    /// Moves the released counts in `total` to an extra entry after the last slot, so that no port shows them and the
    /// accounting still adds up.
    pub fn set_aside(&self, total: &mut Snapshot, layout: CounterLayout) {
        if self.0.is_empty() {
            return;
        }
        total.ports.resize_with(usize::from(layout.ports), PortSnapshot::default);
        let mut aside = PortSnapshot::default();
        for (slot, past) in &self.0 {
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
