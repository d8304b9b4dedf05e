//! Recovers a link whose driver brings it back up without autonegotiation.
//!
//! Optics do not need autonegotiation, but twisted pair and most 25G and 40G cables do. The driver turns it on again
//! only when the device is configured. So a NIC whose link stays down is reopened, and if that helps, its link is not
//! taken down again. Times are in TSC ticks.

use std::time::Duration;

/// Time that a link gets to come up. 10GBASE-T trains for several seconds.
pub(crate) const LINK_TIMEOUT: Duration = Duration::from_secs(10);

/// The state of one NIC, which outlives a reopening.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Recovery {
    #[default]
    Idle,
    /// The link was brought up without autonegotiation, and is checked at this time.
    Restored(u64),
    Reopening,
    /// The NIC was reopened, and its link is checked at this time.
    Reopened(u64),
    /// The link came up only after a reopening.
    NeedsAutoneg,
}

impl Recovery {
    pub(crate) const fn may_take_down(self) -> bool {
        matches!(self, Self::Idle | Self::Restored(_))
    }

    pub(crate) const fn record_start(&mut self, deadline: u64) {
        *self = match *self {
            Self::Idle | Self::Restored(_) => Self::Idle,
            // After any later reopening the cable may be another, so the link is checked again.
            Self::Reopening | Self::Reopened(_) | Self::NeedsAutoneg => Self::Reopened(deadline),
        };
    }

    /// Records a poll of the link. Returns true if the NIC has to be reopened.
    pub(crate) const fn poll(&mut self, is_up: bool, now: u64) -> bool {
        *self = match *self {
            Self::Restored(deadline) | Self::Reopened(deadline) if now < deadline => return false,
            Self::Restored(_) if !is_up => Self::Reopening,
            Self::Reopened(_) if is_up => Self::NeedsAutoneg,
            Self::Restored(_) | Self::Reopened(_) => Self::Idle,
            Self::Idle | Self::Reopening | Self::NeedsAutoneg => return false,
        };
        matches!(self, Self::Reopening)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_that_returns_is_left_alone() {
        let mut recovery = Recovery::Restored(10);
        assert!(!recovery.poll(false, 9) && !recovery.poll(true, 10));
        assert!(!recovery.poll(false, 99) && recovery.may_take_down());
    }

    #[test]
    fn link_that_stays_down_is_reopened_once_and_protected_if_that_helps() {
        for helps in [true, false] {
            let mut recovery = Recovery::Restored(10);
            // Just after a short stall the NIC may still report the old link.
            assert!(!recovery.poll(true, 0));
            assert!(recovery.poll(false, 10) && !recovery.poll(false, 11));
            recovery.record_start(30);
            // Transit takes the link of a reopened NIC down, which would repeat all this without end.
            assert!(!recovery.poll(false, 29) && !recovery.may_take_down());
            assert!(!recovery.poll(helps, 30) && !recovery.poll(false, 99));
            assert_eq!(recovery.may_take_down(), !helps);
        }
    }
}
