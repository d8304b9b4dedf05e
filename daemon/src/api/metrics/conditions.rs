//! Metrics of the conditions that the control thread found within the last second.

use std::collections::BTreeMap;

use bridge_model::topology::Kind;

use crate::state::Shared;
use crate::state::conditions::{Reason, Severity};

type Family = cluster::metrics::Family<Sample>;

/// Maximum number of objects labelled individually per condition code. The rest are counted in one series.
const OBJECTS_PER_CODE: usize = 100;
/// The `object` label of the series that counts objects beyond the limit.
const OTHERS: &str = "others";

/// Number of conditions, keyed by condition code and then by label set.
#[derive(Debug)]
pub(super) struct Sample(BTreeMap<Reason, BTreeMap<Labels, u64>>);

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Labels {
    object: String,
    cause: &'static str,
    severity: Severity,
}

impl Sample {
    pub(super) fn take(shared: &Shared) -> Self {
        let seen = shared.observed.lock().since.seen();
        // Sorted, so that every scrape labels the same objects.
        let sorted: BTreeMap<_, _> = seen.iter().collect();
        let mut by_code: BTreeMap<Reason, BTreeMap<Labels, u64>> = BTreeMap::new();
        for ((reason, object), one) in sorted {
            let objects = by_code.entry(*reason).or_default();
            let cause = one.cause.map_or("", Reason::word);
            let mut labels =
                Labels { object: without_mac(object).to_owned(), cause, severity: one.severity };
            if objects.len() >= OBJECTS_PER_CODE && !objects.contains_key(&labels) {
                OTHERS.clone_into(&mut labels.object);
            }
            *objects.entry(labels).or_default() += 1;
        }
        Self(by_code)
    }

    fn count(&self, severity: Severity) -> u64 {
        let all = self.0.values().flatten();
        all.filter(|(labels, _)| labels.severity == severity).map(|(_, count)| count).sum()
    }
}

/// Shortens a static MAC's name to `staticMacs/BRIDGE`, so that no label contains a MAC.
fn without_mac(object: &str) -> &str {
    match object.match_indices('/').nth(1) {
        Some((end, _)) if object.starts_with(Kind::StaticMac.collection()) => &object[..end],
        _ => object,
    }
}

pub(super) const FAMILIES: &[Family] = &[
    Family::gauge(
        "sluice_conditions",
        &["severity"],
        "Conditions of this host with the severity `error`, `warning` or `info`.",
        |sample, out| {
            let mut severities = [Severity::Error, Severity::Warning, Severity::Info].into_iter();
            severities.try_for_each(|severity| out.put(&[severity.name()], sample.count(severity)))
        },
    ),
    Family::gauge(
        "sluice_condition",
        &["code", "severity", "object", "cause"],
        "1 for each condition that `sluice status` shows. `cause` is the code of the condition that explains it, if any. Static MACs are counted by bridge, and objects past the first 100 of a code as `others`.",
        |sample, out| {
            for (reason, objects) in &sample.0 {
                for (labels, count) in objects {
                    let (code, severity) = (reason.word(), labels.severity.name());
                    out.put(&[code, severity, labels.object.as_str(), labels.cause], *count)?;
                }
            }
            Ok(())
        },
    ),
];
