//! The timed machines of a port: periodic transmission (clauses 6.4.13 and 6.4.16) and churn
//! detection (clause 6.4.17).

use std::time::Duration;

use wire::lacpdu::Participant;

use super::{CHURN_DETECTION, RETRY_AFTER};

/// The window of a rate limit.
const SECOND: Duration = Duration::from_secs(1);

/// A limit of `N` events in any second.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limit<const N: usize> {
    /// The times of the last `N` events, oldest first.
    times: [Option<Duration>; N],
}

impl<const N: usize> Limit<N> {
    pub(super) const fn new() -> Self {
        Self { times: [None; N] }
    }

    /// Returns when the next event is allowed; `None` if it is allowed at once.
    pub(super) fn free(&self) -> Option<Duration> {
        self.times.first().copied().flatten().map(|oldest| oldest + SECOND)
    }

    /// Counts an event, if the limit allows it.
    pub(super) fn take(&mut self, now: Duration) -> bool {
        let is_free = self.free().is_none_or(|free| free <= now);
        if is_free {
            self.times.rotate_left(1);
            if let Some(last) = self.times.last_mut() {
                *last = Some(now);
            }
        }
        is_free
    }
}

/// The transmit machine. A PDU stays pending until it has been sent, and is built only then.
#[derive(Clone, Debug)]
pub(super) struct Transmitter {
    limit: Limit<3>,
    /// The actor information in the last PDU sent.
    last_sent: Option<Participant>,
    /// `NTT`: a PDU is needed even if nothing has changed.
    pub(super) is_needed: bool,
    /// The earliest retry after a failed send.
    blocked: Option<Duration>,
    /// The longest time between two PDUs; `None` sends none.
    period: Option<Duration>,
    /// The time of the next periodic PDU.
    next: Option<Duration>,
}

impl Transmitter {
    pub(super) const fn new() -> Self {
        Self {
            limit: Limit::new(),
            last_sent: None,
            is_needed: false,
            blocked: None,
            period: None,
            next: None,
        }
    }

    /// Resets the transmit machine, except that recent PDUs still count towards the rate limit.
    pub(super) fn reset(&mut self) {
        *self = Self { limit: self.limit, ..Self::new() };
    }

    /// Sets the interval of periodic PDUs (the periodic machine). A change to the fast rate takes effect at once.
    pub(super) fn set_period(&mut self, now: Duration, period: Option<Duration>) {
        if self.period == period {
            return;
        }
        if self.period.zip(period).is_some_and(|(before, after)| after < before) {
            self.is_needed = true;
        }
        self.period = period;
        self.next = period.map(|period| now + period);
    }

    fn wants(&self, now: Duration, actor: &Participant) -> bool {
        let has_changed = self.last_sent.is_none_or(|last_sent| last_sent != *actor);
        self.period.is_some()
            && (self.is_needed || has_changed || self.next.is_some_and(|next| next <= now))
    }

    /// Whether to send now.
    pub(super) fn run(&mut self, now: Duration, actor: &Participant) -> bool {
        if !self.wants(now, actor) {
            return false;
        }
        self.is_needed = true;
        if self.blocked.is_some_and(|until| now < until) || !self.limit.take(now) {
            return false;
        }
        self.is_needed = false;
        self.blocked = None;
        self.last_sent = Some(*actor);
        self.next = self.period.map(|period| now + period);
        true
    }

    /// Schedules a retry after the last PDU could not be sent.
    pub(super) fn record_send_failure(&mut self, now: Duration) {
        self.is_needed = true;
        self.blocked = Some(now + RETRY_AFTER);
    }

    /// Returns when the next PDU is due if no event comes first.
    pub(super) fn due(&self) -> Option<Duration> {
        self.period?;
        if self.is_needed { self.blocked.max(self.limit.free()) } else { self.next }
    }
}

/// The churn detection machine for the actor or the partner of a port.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Churn {
    state: ChurnState,
    /// The number of times that churn was detected.
    pub(super) count: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ChurnState {
    /// In sync, or not expected to be.
    #[default]
    Quiet,
    /// Out of sync; churn is detected at this time.
    Monitor(Duration),
    /// Out of sync for too long.
    Churn,
}

impl Churn {
    /// Advances churn detection. `lacks_sync` says that the actor or partner is out of sync although it should be in
    /// sync.
    pub(super) fn run(&mut self, now: Duration, lacks_sync: bool) {
        self.state = match self.state {
            _ if !lacks_sync => ChurnState::Quiet,
            ChurnState::Quiet => ChurnState::Monitor(now + CHURN_DETECTION),
            ChurnState::Monitor(until) if until <= now => {
                self.count += 1;
                ChurnState::Churn
            }
            state => state,
        };
    }

    pub(super) fn is_found(&self) -> bool {
        self.state == ChurnState::Churn
    }

    pub(super) fn due(&self) -> Option<Duration> {
        match self.state {
            ChurnState::Monitor(until) => Some(until),
            ChurnState::Quiet | ChurnState::Churn => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn rate_limit_applies_to_a_sliding_one_second_window() {
        let mut limit = Limit::<3>::new();
        for at in [0, 400, 800] {
            assert!(limit.take(at * MS));
        }
        assert!(!limit.take(999 * MS));
        assert!(limit.take(1000 * MS));
        assert!(!limit.take(1399 * MS));
        assert!(limit.take(1400 * MS));
    }

    #[test]
    fn case_20_churn_is_detected_after_a_minute_out_of_sync_and_clears_on_sync() {
        let mut churn = Churn::default();
        churn.run(Duration::ZERO, true);
        churn.run(Duration::from_millis(59_999), true);
        assert!(!churn.is_found());
        churn.run(CHURN_DETECTION, true);
        churn.run(CHURN_DETECTION * 3, true);
        assert!(churn.is_found() && churn.count == 1);
        churn.run(CHURN_DETECTION * 3, false);
        assert!(!churn.is_found() && churn.due().is_none());
    }
}
