//! Recovers a link whose driver brings it back up without autonegotiation.
//!
//! Optics do not need autonegotiation, but twisted pair and most 25G and 40G cables do. The driver turns it on again
//! only when the device is configured. So a NIC whose link stays down is reopened, and if that helps twice in a row,
//! its link is not taken down again. Once proves little, since the switch port may just have come up late. Times are in TSC ticks.

use std::time::Duration;

/// Time that a link gets to come up. 10GBASE-T trains for several seconds.
pub(crate) const LINK_TIMEOUT: Duration = Duration::from_secs(10);

/// Number of reopenings in a row that must bring the link back before it counts as needing autonegotiation.
const PROOFS: u8 = 2;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Idle,
    /// The link was brought up without autonegotiation, and is checked at this time.
    Restored(u64),
    Reopening,
    /// The NIC was reopened, and its link is checked at this time.
    Reopened(u64),
}

/// The state of one NIC, which outlives a reopening.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Recovery {
    phase: Phase,
    /// Number of times in a row that the link came up only after a reopening.
    proofs: u8,
    /// The link came back without autonegotiation the last time, and has stayed up since.
    has_returned: bool,
}

impl Recovery {
    pub(crate) const fn needs_autoneg(self) -> bool {
        self.proofs >= PROOFS
    }

    pub(crate) const fn has_returned(self) -> bool {
        self.has_returned
    }

    pub(crate) const fn may_take_down(self) -> bool {
        matches!(self.phase, Phase::Idle | Phase::Restored(_)) && !self.needs_autoneg()
    }

    pub(crate) const fn record_restore(&mut self, deadline: u64) {
        self.phase = Phase::Restored(deadline);
    }

    pub(crate) const fn record_start(&mut self, deadline: u64) {
        // After any later reopening the cable may be another, so the link is checked again.
        self.has_returned = false;
        self.phase = if self.may_take_down() { Phase::Idle } else { Phase::Reopened(deadline) };
    }

    /// Records a poll of the link. Returns true if the NIC has to be reopened.
    pub(crate) const fn poll(&mut self, is_up: bool, now: u64) -> bool {
        // A link that goes down may come back with another cable.
        self.has_returned &= is_up;
        *self = match self.phase {
            Phase::Restored(deadline) | Phase::Reopened(deadline) if now < deadline => {
                return false;
            }
            Phase::Restored(_) if !is_up => Self { phase: Phase::Reopening, ..*self },
            Phase::Reopened(_) if is_up => {
                Self { phase: Phase::Idle, proofs: self.proofs.saturating_add(1), ..*self }
            }
            Phase::Restored(_) | Phase::Reopened(_) => {
                Self { phase: Phase::Idle, proofs: 0, has_returned: is_up }
            }
            Phase::Idle | Phase::Reopening => return false,
        };
        matches!(self.phase, Phase::Reopening)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn returns(recovery: &mut Recovery) {
        recovery.record_restore(10);
        assert!(!recovery.poll(false, 9) && !recovery.poll(true, 10) && !recovery.poll(false, 99));
    }

    fn stays_down(recovery: &mut Recovery, reopening_helps: bool) {
        recovery.record_restore(10);
        // Just after a short stall the NIC may still report the old link.
        assert!(!recovery.poll(true, 0));
        assert!(recovery.poll(false, 10) && !recovery.poll(false, 11));
        recovery.record_start(30);
        // Transit takes the link of a reopened NIC down, which would repeat all this without end.
        assert!(!recovery.poll(false, 29) && !recovery.may_take_down());
        assert!(!recovery.poll(reopening_helps, 30) && !recovery.poll(false, 99));
    }

    #[test]
    fn switch_port_that_is_late_now_and_then_does_not_cost_the_watchdog() {
        let mut recovery = Recovery::default();
        for _ in 0..3 {
            stays_down(&mut recovery, true);
            assert!(recovery.may_take_down());
            returns(&mut recovery);
        }
    }

    #[test]
    fn link_is_protected_if_reopening_helps_twice_in_a_row() {
        for helps in [true, false] {
            let mut recovery = Recovery::default();
            stays_down(&mut recovery, true);
            stays_down(&mut recovery, helps);
            assert_eq!((recovery.needs_autoneg(), recovery.may_take_down()), (helps, !helps));
        }
    }
}
