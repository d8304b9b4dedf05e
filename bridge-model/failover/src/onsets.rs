//! Times how long each VLAN has been in some state.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::vids::{self, Vids};

/// VLANs, keyed by the time at which they entered the state. Each VLAN is timed separately, so a stream of new VLAN links
/// neither raises an alarm nor delays one.
#[derive(Debug, Default)]
pub(crate) struct Onsets(BTreeMap<Duration, Vids>);

impl Onsets {
    /// Records the VLANs that are in the state now, and returns those that have been for at least `hold`.
    pub(crate) fn lasting(&mut self, now: Duration, hold: Duration, mut current: Vids) -> Vids {
        let mut lasting = Vids::new();
        self.0.retain(|since, known| {
            vids::keep(known, &current);
            current = vids::without(&current, known);
            if now >= *since + hold {
                vids::add(&mut lasting, known);
            }
            !known.is_empty()
        });
        vids::add(self.0.entry(now).or_default(), &current);
        lasting
    }
}
