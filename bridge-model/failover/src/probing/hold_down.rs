//! The hold-down of what an endpoint has withdrawn.

use std::time::Duration;

use crate::timing::Timing;

/// Maximum number of times that the hold-down doubles with repeated withdrawals.
pub(super) const DOUBLINGS: u32 = 5;

/// Lengthens the hold-downs of an endpoint that fails again and again.
#[derive(Debug, Default)]
pub(crate) struct BackOff {
    /// The time of the last withdrawal, and how many times its hold-down was doubled.
    last: Option<(Duration, u32)>,
}

impl BackOff {
    /// Records a withdrawal, and returns its hold-down.
    pub(crate) fn begin(&mut self, now: Duration, timing: &Timing) -> HoldDown {
        let recent = self.last.filter(|(at, _)| now < *at + Timing::PROBE_RECORD);
        let doublings = recent.map_or(0, |(_, doublings)| DOUBLINGS.min(doublings + 1));
        self.last = Some((now, doublings));
        HoldDown { time: timing.probe_hold_down() * (1 << doublings), passing_since: None }
    }
}

/// The time for which frames must pass without a break before a withdrawal ends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HoldDown {
    time: Duration,
    passing_since: Option<Duration>,
}

impl HoldDown {
    pub(crate) const fn time(self) -> Duration {
        self.time
    }

    /// Records whether frames pass now, and returns whether the hold-down is over.
    pub(super) fn advance(&mut self, now: Duration, is_passing: bool) -> bool {
        self.passing_since = is_passing.then(|| self.passing_since.unwrap_or(now));
        self.passing_since.is_some_and(|since| now >= since + self.time)
    }

    /// The length of the hold-down, if it is running.
    pub(super) fn running(self) -> Option<Duration> {
        self.passing_since.map(|_| self.time)
    }
}
