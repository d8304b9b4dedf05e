//! The conditions, as the control thread found them within the last second.

use std::collections::{BTreeMap, BTreeSet};

use bridge_model::topology::Kind;

use crate::state::Shared;
use crate::state::conditions::{Reason, Severity};

type Family = cluster::metrics::Family<Sample>;

/// Objects that are named for one code. The rest of a mass failure is counted in one series.
const OBJECTS_PER_CODE: usize = 100;
/// The object of that series.
const OTHERS: &str = "others";

/// For each code, how many conditions each object has.
#[derive(Debug)]
pub(super) struct Sample(BTreeMap<Reason, BTreeMap<String, u64>>);

impl Sample {
    pub(super) fn take(shared: &Shared) -> Self {
        let seen = shared.observed.lock().since.seen();
        // In order, so that the same objects are named in every scrape.
        let sorted: BTreeSet<&(Reason, String)> = seen.keys().collect();
        let mut by_code: BTreeMap<Reason, BTreeMap<String, u64>> = BTreeMap::new();
        for (reason, object) in sorted {
            let (objects, object) = (by_code.entry(*reason).or_default(), without_mac(object));
            let is_named = objects.len() < OBJECTS_PER_CODE || objects.contains_key(object);
            let object = if is_named { object } else { OTHERS };
            *objects.entry(object.to_owned()).or_default() += 1;
        }
        Self(by_code)
    }

    fn count(&self, severity: Severity) -> u64 {
        let codes = self.0.iter().filter(|(reason, _)| reason.severity() == severity);
        codes.flat_map(|(_, objects)| objects.values()).sum()
    }
}

/// `staticMacs/BRIDGE` of a static MAC's name: no label holds a MAC.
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
        &["code", "severity", "object"],
        "1 for each condition that `sluice status` shows. Static MACs are counted by bridge, and objects past the first 100 of a code as `others`.",
        |sample, out| {
            for (reason, objects) in &sample.0 {
                for (object, count) in objects {
                    out.put(&[reason.word(), reason.severity().name(), object.as_str()], *count)?;
                }
            }
            Ok(())
        },
    ),
];
