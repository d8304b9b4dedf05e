//! Detects a learner that falls behind the workers. This runs on another thread, since a starved learner cannot detect
//! it itself.

use std::time::Duration;

use fwd::Backlog;

/// How long the condition outlasts its cause, so that intermittent lag is reported as one condition.
const LINGER: Duration = Duration::from_secs(3);

/// Detects MAC learning lag. The learner is behind if a learn event that was queued at one sample is still queued at
/// the next.
#[derive(Debug, Default)]
pub struct LearningLag {
    last: Backlog,
    /// The last time that the learner was behind, and its backlog then.
    behind: Option<(Duration, u64)>,
}

impl LearningLag {
    /// Records one sample of the learner's backlog.
    pub fn sample(&mut self, now: Duration, backlog: Backlog) {
        if backlog.taken < self.last.taken + self.last.waiting {
            self.behind = Some((now, backlog.waiting));
        }
        self.behind.take_if(|(at, _)| now.saturating_sub(*at) >= LINGER);
        self.last = backlog;
    }

    /// Returns the number of queued events, if the learner is behind.
    pub fn waiting(&self) -> Option<u64> {
        self.behind.map(|(_, waiting)| waiting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds one `(taken, waiting)` sample per second, and checks the reported backlog.
    fn check(samples: &[(u64, u64)], expected: Option<u64>) {
        let mut lag = LearningLag::default();
        for (second, &(taken, waiting)) in (0..).zip(samples) {
            lag.sample(Duration::from_secs(second), Backlog { taken, waiting });
        }
        assert_eq!(lag.waiting(), expected, "{samples:?}");
    }

    #[test]
    fn learner_lags_only_if_an_event_stays_queued_across_samples() {
        check(&[(0, 0), (0, 0), (0, 900)], None);
        check(&[(0, 900), (900, 5000)], None);
        check(&[(0, 900), (899, 5000)], Some(5000));
    }

    #[test]
    fn learning_lag_clears_three_seconds_after_catching_up() {
        check(&[(0, 1), (0, 1), (1, 0), (1, 0)], Some(1));
        check(&[(0, 1), (0, 1), (1, 0), (1, 0), (1, 0)], None);
    }
}
