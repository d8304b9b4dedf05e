//! Passes the loss of a transit trunk on to the other one, as a cable would (redundancy rule 4).
//!
//! The switch port behind the other trunk keeps the last BPDU that it got until that ages out, and the tree recovers
//! only then. A bounce clears it at once, but also stops the port until it has listened again.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::types::InterfaceId;

use crate::timing::Timing;

/// What a trunk does besides transit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Duty {
    /// It carries no linked VLAN.
    None,
    /// Other gateways forward all its linked VLANs.
    Standby,
    /// The overlay depends on it.
    Needed,
}

/// One end of the cable that a host with two transit trunks stands for.
#[derive(Clone, Copy, Debug)]
pub(super) struct End<'a> {
    /// The trunk's interface, or the members of its LAG.
    pub(super) interfaces: &'a [InterfaceId],
    pub(super) is_up: bool,
}

/// The two transit trunks of a gateway bridge on this host.
#[derive(Debug, Default)]
pub(super) struct Cable {
    /// When a BPDU last arrived on each interface.
    bpdus: BTreeMap<InterfaceId, Duration>,
    lost_since: Option<Duration>,
}

impl Cable {
    pub(super) fn record_bpdu(&mut self, now: Duration, interface: InterfaceId) {
        self.bpdus.insert(interface, now);
    }

    /// Returns the interfaces to bounce now. `duty` is asked about the end that is still up.
    pub(super) fn follow<'a>(
        &mut self,
        now: Duration,
        timing: Timing,
        ends: [End<'a>; 2],
        duty: impl FnOnce(End<'a>) -> Duty,
    ) -> &'a [InterfaceId] {
        let [lost, left] = if ends[0].is_up { [ends[1], ends[0]] } else { ends };
        if !left.is_up {
            // Both switch ports start anew.
            self.bpdus.clear();
        }
        // A switch port that sends BPDUs itself waits for none.
        let heard =
            |end: End<'_>| end.interfaces.iter().filter_map(|id| self.bpdus.get(id).copied()).max();
        if lost.is_up || heard(lost) <= heard(left) {
            self.lost_since = None;
            return &[];
        }
        let since = *self.lost_since.get_or_insert(now);
        let is_due = match duty(left) {
            Duty::None => true,
            // The same failure may have hit the forwarder, whose VLANs then move here.
            Duty::Standby => now >= since + Timing::WATCHDOG_TRANSIT + timing.slack,
            Duty::Needed => false,
        };
        if !is_due {
            return &[];
        }
        *self = Self::default();
        left.interfaces
    }
}

#[cfg(test)]
mod tests {
    use bridge_model::topology::Topology;

    use super::*;

    const WEST: InterfaceId = InterfaceId(0);
    const EAST: InterfaceId = InterfaceId(1);

    /// BPDUs arrive on `bpdus` in turn, and then the west trunk is down. Each step is a second, with the east trunk's
    /// link and duty. Returns the seconds in which that is bounced.
    fn bounces(bpdus: &[InterfaceId], steps: &[(bool, Duty)]) -> Vec<u64> {
        let (mut cable, timing) =
            (Cable::default(), Timing::of(Topology::default().failover_timers()));
        for (at, interface) in (0..).zip(bpdus) {
            cable.record_bpdu(Duration::from_secs(at), *interface);
        }
        let bounced = (0..).zip(steps).filter_map(|(second, &(is_up, duty))| {
            let ends =
                [End { interfaces: &[WEST], is_up: false }, End { interfaces: &[EAST], is_up }];
            let now = Duration::from_secs(10 + second);
            (cable.follow(now, timing, ends, |_| duty) == [EAST]).then_some(second)
        });
        bounced.collect()
    }

    #[test]
    fn loss_is_passed_on_once_and_only_to_a_port_that_waits_for_bpdus() {
        let steps = [(true, Duty::None); 3];
        assert_eq!(bounces(&[EAST, WEST], &steps), [0]);
        assert_eq!(bounces(&[WEST, EAST], &steps), [0; 0]);
        assert_eq!(bounces(&[], &steps), [0; 0]);
        assert_eq!(bounces(&[WEST], &[(false, Duty::None), (true, Duty::None)]), [0; 0]);
    }

    #[test]
    fn trunk_that_the_overlay_needs_or_moves_to_is_not_bounced() {
        let (standby, needed) = ((true, Duty::Standby), (true, Duty::Needed));
        assert_eq!(bounces(&[WEST], &[standby; 4]), [2]);
        assert_eq!(bounces(&[WEST], &[standby, standby, needed, needed]), [0; 0]);
        assert_eq!(bounces(&[WEST], &[needed, needed, needed, standby]), [3]);
    }
}
