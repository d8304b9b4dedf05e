//! MAC table metrics, from the learner's existing counters.

use std::collections::BTreeMap;

use bridge_model::types::{Fid, Name};
use fwd::mac::Statistics;
use parking_lot::MutexGuard;

use crate::state::{Shared, SiteView};

type Family = cluster::metrics::Family<Sample>;

#[derive(Debug)]
pub(super) struct Sample {
    table: Statistics,
    learned: u64,
    moved: u64,
    refused: u64,
    flapping: usize,
    bridges: BTreeMap<Name, u64>,
}

impl Sample {
    pub(super) fn take(shared: &Shared, site: &SiteView) -> Self {
        let bridges = learned_by_bridge(shared, site);
        let learning = shared.learning.lock();
        Self {
            table: learning.learner.statistics(),
            learned: learning.learned,
            moved: learning.moved,
            refused: learning.refused,
            flapping: learning.learner.pinned().len(),
            bridges,
        }
    }
}

/// Sums learned MACs by bridge. A transparent bridge, or a gateway bridge with transit, has one learning domain per
/// VID.
fn learned_by_bridge(shared: &Shared, site: &SiteView) -> BTreeMap<Name, u64> {
    let domains = (0..=u16::MAX).map(Fid).zip(&site.tables.fids);
    let mut counts = Vec::with_capacity(site.tables.fids.len());
    let mut learning = shared.learning.lock();
    for (fid, table) in domains {
        if let Some(bridge) = &table.owner {
            counts.push((bridge, learning.learner.learned_in_fid(fid)));
        }
        MutexGuard::bump(&mut learning);
    }
    drop(learning);
    let mut bridges = BTreeMap::new();
    for (bridge, count) in counts {
        *bridges.entry(bridge.clone()).or_default() += count;
    }
    bridges
}

pub(super) const FAMILIES: &[Family] = &[
    Family::gauge(
        "sluice_mac_table_entries",
        &[],
        "Entries of the MAC table, static ones included.",
        |sample, out| out.put(&[], sample.table.entries),
    ),
    Family::gauge(
        "sluice_mac_table_static_entries",
        &[],
        "Static entries of the MAC table.",
        |sample, out| out.put(&[], sample.table.statics),
    ),
    Family::gauge(
        "sluice_mac_table_capacity_entries",
        &[],
        "Entries that fit into the MAC table at its present size. It grows up to `stations` of the node file.",
        |sample, out| out.put(&[], sample.table.capacity),
    ),
    Family::gauge(
        "sluice_bridge_macs",
        &["bridge"],
        "Learned MACs in the bridge, or in the transit VLANs of a gateway bridge.",
        |sample, out| {
            sample.bridges.iter().try_for_each(|(name, macs)| out.put(&[name.as_str()], *macs))
        },
    ),
    Family::counter(
        "sluice_macs_learned_total",
        &[],
        "MACs that were learned from frames.",
        |sample, out| out.put(&[], sample.learned),
    ),
    Family::counter(
        "sluice_mac_moves_total",
        &[],
        "Times that a frame moved a MAC to another port.",
        |sample, out| out.put(&[], sample.moved),
    ),
    Family::counter(
        "sluice_macs_refused_total",
        &[],
        "Times that a MAC was not learned because of `macLimit` or a full table.",
        |sample, out| out.put(&[], sample.refused),
    ),
    Family::gauge(
        "sluice_macs_flapping",
        &[],
        "MACs that are pinned to one port because they flap.",
        |sample, out| out.put(&[], sample.flapping),
    ),
];
