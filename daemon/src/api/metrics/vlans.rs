//! Per-VLAN trunk metrics. A trunk can have thousands of VLANs, so a scrape must request them.

use std::collections::BTreeMap;
use std::fmt;

use bridge_model::topology::{Kind, VlanSet};
use bridge_model::types::VlanId;
use cluster::metrics::Series;
use fwd::counters::VidSnapshot;

use crate::state::ports::PortView;
use crate::state::{Shared, SiteView};

type Family = cluster::metrics::Family<Sample>;

/// The VLANs of each trunk, by the trunk's label.
#[derive(Debug)]
pub(super) struct Sample(BTreeMap<String, Vec<Vlan>>);

#[derive(Debug)]
struct Vlan {
    vid: String,
    is_forwarded: bool,
    counted: VidSnapshot,
}

impl Sample {
    /// Samples the `requested` VLANs that a trunk forwards or has counted frames for, as in `sluice ports --vlans`.
    pub(super) fn take(
        shared: &Shared,
        site: &SiteView,
        ports: &BTreeMap<String, PortView>,
        requested: &VlanSet,
    ) -> Self {
        let vlans = |trunk: &PortView| -> Vec<Vlan> {
            let block = site.slots.find_trunk(&trunk.name);
            let vlan = |vid: VlanId| {
                let counted = block.map_or_default(|block| shared.vid_counts(block, vid));
                let is_forwarded = trunk.forwarding.contains(vid);
                let is_shown = is_forwarded || counted != VidSnapshot::default();
                is_shown.then(|| Vlan { vid: vid.get().to_string(), is_forwarded, counted })
            };
            requested.iter().filter_map(vlan).collect()
        };
        let trunks = ports.iter().filter(|(_, port)| port.kind == Kind::Trunk);
        Self(trunks.map(|(label, trunk)| (label.clone(), vlans(trunk))).collect())
    }

    fn each(&self, out: &mut Series<'_>, value: fn(&Vlan) -> u64) -> fmt::Result {
        for (trunk, vlans) in &self.0 {
            for vlan in vlans {
                out.put(&[trunk.as_str(), vlan.vid.as_str()], value(vlan))?;
            }
        }
        Ok(())
    }
}

pub(super) const FAMILIES: &[Family] = &[
    Family::gauge(
        "sluice_vlan_forwarding",
        &["port", "vlan"],
        "1 if the trunk forwards the VLAN now.",
        |sample, out| sample.each(out, |vlan| vlan.is_forwarded.into()),
    ),
    Family::counter(
        "sluice_vlan_receive_packets_total",
        &["port", "vlan"],
        "Frames received in the VLAN.",
        |sample, out| sample.each(out, |vlan| vlan.counted.rx.frames),
    ),
    Family::counter(
        "sluice_vlan_receive_bytes_total",
        &["port", "vlan"],
        "Bytes received in the VLAN.",
        |sample, out| sample.each(out, |vlan| vlan.counted.rx.bytes),
    ),
    Family::counter(
        "sluice_vlan_transmit_packets_total",
        &["port", "vlan"],
        "Frames sent in the VLAN.",
        |sample, out| sample.each(out, |vlan| vlan.counted.tx.frames),
    ),
    Family::counter(
        "sluice_vlan_transmit_bytes_total",
        &["port", "vlan"],
        "Bytes sent in the VLAN.",
        |sample, out| sample.each(out, |vlan| vlan.counted.tx.bytes),
    ),
    Family::counter(
        "sluice_vlan_storm_dropped_packets_total",
        &["port", "vlan"],
        "Frames of the VLAN that storm control dropped, in either direction.",
        |sample, out| sample.each(out, |vlan| vlan.counted.storm_rx + vlan.counted.storm_tx),
    ),
];
