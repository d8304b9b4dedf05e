//! MAC moves that suggest a loop.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Origin;

/// The number of moves between the same two bridge ports within [`SPAN`] that suggests a loop rather than a migration.
const MANY: u32 = 5;
const SPAN: Duration = Duration::from_secs(1);

/// The start time and count of recent MAC moves, keyed by the sorted pair of bridge ports.
#[derive(Debug, Default)]
pub(super) struct MacMoves(BTreeMap<[Option<Origin>; 2], (Duration, u32)>);

impl MacMoves {
    /// Records a move, and returns whether it is a reason to probe.
    pub(super) fn record_move(
        &mut self,
        now: Duration,
        from: Option<Origin>,
        to: Option<Origin>,
    ) -> bool {
        // A move from the overlay to a trunk suggests that the physical network sent the MAC's frames back.
        let is_trunk = |origin: Option<Origin>| origin.is_some_and(|origin| !origin.is_access);
        let is_returned = is_trunk(to) && !is_trunk(from);
        let mut pair = [from, to];
        pair.sort_unstable();
        let (since, count) = self.0.entry(pair).or_insert((now, 0));
        if now.saturating_sub(*since) >= SPAN {
            (*since, *count) = (now, 0);
        }
        *count = count.saturating_add(1);
        is_returned || *count >= MANY
    }

    pub(super) fn expire(&mut self, now: Duration) {
        self.0.retain(|_, (since, _)| now.saturating_sub(*since) < SPAN);
    }
}
