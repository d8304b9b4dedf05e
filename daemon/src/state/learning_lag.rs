//! Whether the learner keeps up with the workers, judged by another thread: a learner without a CPU cannot tell.

use std::time::Duration;

use fwd::Backlog;

/// How long the finding outlasts its cause, so that a learner that runs in fits is one finding.
const LINGER: Duration = Duration::from_secs(3);

/// The learner is behind if an event that waited at one look still waits at the next.
#[derive(Debug, Default)]
pub struct LearningLag {
    last: Backlog,
    /// When it was last behind, and how many events waited.
    behind: Option<(Duration, u64)>,
}

impl LearningLag {
    /// One look.
    pub fn look(&mut self, now: Duration, backlog: Backlog) {
        if backlog.taken < self.last.taken + self.last.waiting {
            self.behind = Some((now, backlog.waiting));
        }
        self.behind.take_if(|(at, _)| now.saturating_sub(*at) >= LINGER);
        self.last = backlog;
    }

    /// The events that waited, if the learner is behind.
    pub fn waiting(&self) -> Option<u64> {
        self.behind.map(|(_, waiting)| waiting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Looks once a second at events taken and waiting.
    fn check(looks: &[(u64, u64)], expected: Option<u64>) {
        let mut lag = LearningLag::default();
        for (second, &(taken, waiting)) in (0..).zip(looks) {
            lag.look(Duration::from_secs(second), Backlog { taken, waiting });
        }
        assert_eq!(lag.waiting(), expected, "{looks:?}");
    }

    #[test]
    fn only_an_event_that_waits_from_one_look_to_the_next_counts() {
        check(&[(0, 0), (0, 0), (0, 900)], None);
        check(&[(0, 900), (900, 5000)], None);
        check(&[(0, 900), (899, 5000)], Some(5000));
    }

    #[test]
    fn the_finding_ends_three_seconds_after_its_cause() {
        check(&[(0, 1), (0, 1), (1, 0), (1, 0)], Some(1));
        check(&[(0, 1), (0, 1), (1, 0), (1, 0), (1, 0)], None);
    }
}
