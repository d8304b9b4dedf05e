//! The conditions that hold on this host. Their catalogue is [`bridge_model::catalog::condition`].
//!
//! A condition is derived from the facts each time it is asked for; only the moment it was first
//! seen is remembered ([`Since`]), so a condition can neither be forgotten nor outlive its cause.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

pub use bridge_model::catalog::condition::{Reason, Severity};

/// One condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// Which.
    pub reason: Reason,
    /// The resource name of the object concerned; `host` for the host as a whole.
    pub object: String,
    /// What is the case.
    pub message: String,
    /// How long it has been so, if that is known from elsewhere; else it counts from when it was seen first.
    pub age: Option<Duration>,
    /// What to do, if that is known more precisely than for the reason in general.
    pub remedy: Option<String>,
    /// The condition that explains this one, and has no cause itself.
    pub cause: Option<Cause>,
}

/// A condition, as another one refers to it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Cause {
    /// Its reason.
    pub reason: Reason,
    /// Its object.
    pub object: String,
}

impl Condition {
    /// The condition `reason` of `object`.
    pub fn new(reason: Reason, object: impl Into<String>, message: impl Into<String>) -> Self {
        let (object, message) = (object.into(), message.into());
        Self { reason, object, message, age: None, remedy: None, cause: None }
    }
}

/// Sorts conditions: worst first, and equal ones by object. Warnings about the site keep their order,
/// in which a count follows the objects that are named.
pub fn sort(conditions: &mut [Condition]) {
    conditions.sort_by(|a, b| {
        let severity = b.reason.severity().cmp(&a.reason.severity());
        severity.then(a.reason.cmp(&b.reason)).then_with(|| match a.reason {
            Reason::ConfigWarning => Ordering::Equal,
            _ => a.object.cmp(&b.object),
        })
    });
}

/// Since when each condition has been seen without a break.
#[derive(Debug, Default)]
pub struct Since {
    seen: Arc<HashMap<(Reason, String), Seen>>,
}

/// What is remembered of one condition.
#[derive(Clone, Copy, Debug)]
pub struct Seen {
    began: Duration,
    /// The reason of the condition that explains it.
    pub cause: Option<Reason>,
}

/// What changed between two looks at the conditions.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// New ones.
    pub appeared: Vec<Condition>,
    /// Those that are over.
    pub ended: Vec<Ended>,
}

/// A condition that is over.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ended {
    /// Which.
    pub reason: Reason,
    /// Its object.
    pub object: String,
    /// For how long it was seen.
    pub lasted: Duration,
}

impl Since {
    /// Takes note of the conditions at `now`, and says what changed.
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
            if before.is_none() {
                appeared.push(condition.clone());
            }
            let began = before.map_or(now, |before| before.began);
            let cause = condition.cause.as_ref().map(|cause| cause.reason);
            seen.insert(key, Seen { began, cause });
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

    /// The conditions of the last update, by reason and object. Nothing is copied.
    pub fn seen(&self) -> Arc<HashMap<(Reason, String), Seen>> {
        Arc::clone(&self.seen)
    }

    /// How long `condition` has been so at `now`.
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
    fn the_worst_condition_comes_first() {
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
    fn a_condition_keeps_its_beginning_until_it_ends() {
        let at = Duration::from_secs;
        let down = condition(Reason::LinkDown, "trunks/a");
        let mut since = Since::default();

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
