//! Measures how late the protocol thread runs its timers.

use std::time::Duration;

/// Length of one measurement window. The recent maximum covers between one and two windows.
const SPAN: Duration = Duration::from_secs(5);

/// The maximum timer lateness, overall and recently.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Lateness {
    max: Duration,
    this_span: Duration,
    last_span: Duration,
    span_begun: Duration,
}

impl Lateness {
    /// Records that a timer due at `due` ran at `now`.
    pub(super) fn record(&mut self, now: Duration, due: Duration) {
        let late = now.saturating_sub(due);
        self.max = self.max.max(late);
        self.this_span = self.this_span.max(late);
    }

    /// Starts a new window when the current one has ended. Call periodically.
    pub(super) fn advance(&mut self, now: Duration) {
        if now.saturating_sub(self.span_begun) >= SPAN {
            self.span_begun = now;
            self.last_span = std::mem::take(&mut self.this_span);
        }
    }

    /// Returns the maximum lateness since startup.
    pub(super) const fn max(&self) -> Duration {
        self.max
    }

    /// Returns the maximum lateness of the current and the previous window.
    pub(super) fn recent(&self) -> Duration {
        self.this_span.max(self.last_span)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recent_lateness_decays_while_the_overall_maximum_stays() {
        let at = Duration::from_millis;
        let mut lateness = Lateness::default();
        lateness.record(at(107), at(100));
        lateness.record(at(203), at(200));
        assert_eq!((lateness.max(), lateness.recent()), (at(7), at(7)));

        lateness.advance(at(5000));
        assert_eq!(lateness.recent(), at(7));
        lateness.record(at(5002), at(5000));
        lateness.advance(at(10_000));
        assert_eq!((lateness.max(), lateness.recent()), (at(7), at(2)));
    }

    #[test]
    fn early_timer_has_zero_lateness() {
        let mut lateness = Lateness::default();
        lateness.record(Duration::from_millis(1), Duration::from_millis(2));
        assert_eq!(lateness.max(), Duration::ZERO);
    }
}
