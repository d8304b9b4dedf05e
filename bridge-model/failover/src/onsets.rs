//! Times how long each VLAN has been in some state.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::vids::{self, Vids};

/// VLANs, keyed by the time at which they entered the state. Each VLAN is timed separately, so a stream of new VLAN links
/// neither raises an alarm nor delays one.
#[derive(Debug, Default)]
pub(crate) struct Onsets(BTreeMap<Duration, Vids>);

impl Onsets {
    /// Records that these VLANs entered the state at `since`, unless they are in it already.
    pub(crate) fn enter(&mut self, since: Duration, entered: Vids) {
        let new = self.0.values().fold(entered, |rest, known| vids::without(&rest, known));
        if !new.is_empty() {
            vids::add(self.0.entry(since).or_default(), &new);
        }
    }

    /// Records the VLANs that are in the state now.
    pub(crate) fn follow(&mut self, now: Duration, current: Vids) {
        self.0.retain(|_, known| {
            vids::keep(known, &current);
            !known.is_empty()
        });
        self.enter(now, current);
    }

    /// Like [`follow`](Self::follow), and returns the VLANs that have been in the state for at least `hold`.
    pub(crate) fn lasting(&mut self, now: Duration, hold: Duration, current: Vids) -> Vids {
        let mut lasting = Vids::new();
        for (_, known) in self.0.iter().filter(|(since, _)| now >= **since + hold) {
            vids::add(&mut lasting, known);
        }
        vids::keep(&mut lasting, &current);
        self.follow(now, current);
        lasting
    }
}
