//! The warnings of `sluice check`, about the site in force.

use std::collections::HashSet;
use std::sync::{Arc, Weak};

use bridge_model::lint::{self, Line, Warning};
use bridge_model::topology::Topology;
use parking_lot::Mutex;

use crate::condition::{Condition, Reason};

/// The warnings of the site that was asked about last: conditions are derived every second, and
/// sites change rarely.
#[derive(Debug, Default)]
pub struct LintCache(Mutex<(Weak<Topology>, Arc<[Warning]>)>);

impl LintCache {
    /// The warnings of `site`.
    pub fn of(&self, site: &Arc<Topology>) -> Arc<[Warning]> {
        let mut cached = self.0.lock();
        if cached.0.as_ptr() != Arc::as_ptr(site) {
            *cached = (Arc::downgrade(site), lint::warnings(site).into());
        }
        Arc::clone(&cached.1)
    }
}

/// How many of the site's warnings become conditions.
#[derive(Clone, Copy, Debug)]
pub(super) enum Detail {
    /// A few of each problem, and a count of the rest.
    Folded,
    /// Each one.
    Full,
}

/// Adds the warnings that `list` does not report yet.
pub(super) fn conditions(warnings: &[Warning], detail: Detail, list: &mut Vec<Condition>) {
    let reported: HashSet<&str> = list
        .iter()
        .filter(|found| matches!(found.reason, Reason::BridgeSplit | Reason::UnderlayMissing))
        .map(|found| found.object.as_str())
        .collect();
    let fresh = warnings.iter().filter(|warning| {
        !(warning.problem.is_also_compiler_note()
            && reported.contains(warning.object.to_string().as_str()))
    });
    let lines = match detail {
        Detail::Folded => lint::fold(fresh),
        Detail::Full => fresh.map(Line::from).collect(),
    };
    list.extend(lines.into_iter().map(|Line { object, message, remedy }| Condition {
        remedy: Some(remedy),
        ..Condition::new(Reason::ConfigWarning, object, message)
    }));
}
