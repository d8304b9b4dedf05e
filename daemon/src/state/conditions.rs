//! The conditions that hold on this host. Their catalogue is [`bridge_model::catalog::condition`].
//!
//! Conditions are derived from the current state on every request. Only the time at which each was first seen is stored
//! ([`ConditionTracker`]), so a condition can neither be lost nor outlive its cause.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

pub use bridge_model::catalog::condition::{Reason, Severity};
use bridge_model::types::Name;

/// A fault or remark that `sluice status` reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    pub reason: Reason,
    /// The reason's severity, or a lower one if this fault costs no frames.
    pub severity: Severity,
    /// The resource name of the object concerned; `host` for the host as a whole.
    pub object: String,
    /// Description of the problem.
    pub message: String,
    /// The condition's age, if its source knows it. Otherwise it is measured from the first sighting.
    pub age: Option<Duration>,
    /// An effect that is more specific than the reason's default.
    pub effect: Option<&'static str>,
    /// A remedy that is more specific than the reason's default.
    pub remedy: Option<String>,
    /// The root-cause condition that explains this one.
    pub cause: Option<Cause>,
    /// The other host whose fault this condition follows from.
    pub cause_host: Option<Name>,
}

/// A reference to the condition that causes another.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Cause {
    pub reason: Reason,
    pub object: String,
}

impl Condition {
    pub fn new(reason: Reason, object: impl Into<String>, message: impl Into<String>) -> Self {
        let (object, message) = (object.into(), message.into());
        Self {
            reason,
            severity: reason.severity(),
            object,
            message,
            age: None,
            effect: None,
            remedy: None,
            cause: None,
            cause_host: None,
        }
    }
}

/// Sorts conditions by descending severity, then by reason and object. Site warnings keep their order, so that the
/// count of omitted warnings stays after the listed ones.
pub fn sort(conditions: &mut [Condition]) {
    conditions.sort_by(|a, b| {
        let severity = b.severity.cmp(&a.severity);
        severity.then(a.reason.cmp(&b.reason)).then_with(|| match a.reason {
            Reason::ConfigWarning => Ordering::Equal,
            _ => a.object.cmp(&b.object),
        })
    });
}

/// Tracks since when each condition has been continuously present.
#[derive(Debug, Default)]
pub struct ConditionTracker {
    seen: Arc<HashMap<(Reason, String), Seen>>,
}

/// The stored state of one condition.
#[derive(Clone, Copy, Debug)]
pub struct Seen {
    began: Duration,
    pub severity: Severity,
    /// The reason code of the root cause that explains this condition, if any.
    pub cause: Option<Reason>,
}

/// The difference between two evaluations of the conditions.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Changes {
    pub appeared: Vec<Condition>,
    pub ended: Vec<Ended>,
}

/// A condition that has cleared.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ended {
    pub reason: Reason,
    pub object: String,
    /// How long the condition was present.
    pub lasted: Duration,
}

impl ConditionTracker {
    /// Records the conditions at `now`, and returns the changes since the last update.
    pub fn update(&mut self, now: Duration, conditions: &[Condition]) -> Changes {
        let mut seen = HashMap::with_capacity(conditions.len());
        let mut appeared = Vec::new();
        for condition in conditions {
            let key = (condition.reason, condition.object.clone());
            // One object can have several conditions with the same reason.
            if seen.contains_key(&key) {
                continue;
            }
            let before = self.seen.get(&key);
            // A warning that becomes an error is news.
            if before.is_none_or(|before| before.severity < condition.severity) {
                appeared.push(condition.clone());
            }
            let began = before.map_or(now, |before| before.began);
            let cause = condition.cause.as_ref().map(|cause| cause.reason);
            seen.insert(key, Seen { began, severity: condition.severity, cause });
        }
        let over = self.seen.iter().filter(|(key, _)| !seen.contains_key(*key));
        let mut ended: Vec<Ended> = over
            .map(|((reason, object), seen)| Ended {
                reason: *reason,
                object: object.clone(),
                lasted: now.saturating_sub(seen.began),
            })
            .collect();
        ended.sort();
        self.seen = Arc::new(seen);
        Changes { appeared, ended }
    }

    /// Returns a shared handle to the conditions of the last update, keyed by reason and object.
    pub fn seen(&self) -> Arc<HashMap<(Reason, String), Seen>> {
        Arc::clone(&self.seen)
    }

    /// Returns the age of `condition` at `now`.
    pub fn age(&self, now: Duration, condition: &Condition) -> Duration {
        let key = (condition.reason, condition.object.clone());
        let seen =
            || self.seen.get(&key).map_or(Duration::ZERO, |one| now.saturating_sub(one.began));
        condition.age.unwrap_or_else(seen)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn condition(reason: Reason, object: &str) -> Condition {
        Condition::new(reason, object, "")
    }

    #[test]
    fn conditions_sort_most_severe_first() {
        let mut conditions = vec![
            condition(Reason::Standby, "trunks/a"),
            condition(Reason::PortWaiting, "trunks/b"),
            condition(Reason::LinkDown, "trunks/z"),
            condition(Reason::LinkDown, "trunks/c"),
            condition(Reason::WorkerStalled, "host"),
        ];

        sort(&mut conditions);

        let order: Vec<_> = conditions.iter().map(|c| (c.reason.word(), &*c.object)).collect();
        assert_eq!(
            order,
            [
                ("WORKER_STALLED", "host"),
                ("LINK_DOWN", "trunks/c"),
                ("LINK_DOWN", "trunks/z"),
                ("PORT_WAITING", "trunks/b"),
                ("STANDBY", "trunks/a"),
            ]
        );
    }

    #[test]
    fn condition_keeps_its_start_time_until_it_clears() {
        let at = Duration::from_secs;
        let down = condition(Reason::LinkDown, "trunks/a");
        let mut since = ConditionTracker::default();

        assert_eq!(since.update(at(1), std::slice::from_ref(&down)).appeared.len(), 1);
        assert_eq!(since.update(at(5), std::slice::from_ref(&down)), Changes::default());
        assert_eq!(since.update(at(5), &[down.clone(), down.clone()]), Changes::default());
        assert_eq!(since.age(at(6), &down), at(5));
        let known = Condition { age: Some(at(60)), ..down.clone() };
        assert_eq!(since.age(at(6), &known), at(60));

        let ended = since.update(at(7), &[]).ended;
        assert_eq!(
            ended,
            [Ended { reason: down.reason, object: down.object.clone(), lasted: at(6) }]
        );
        assert_eq!(since.age(at(8), &down), at(0));
    }
}
