//! Metrics of the zone's control plane. A host without one has no series.

use std::fmt;

use cluster::metrics::Series;
use fabric::Health;

use crate::state::Shared;
use crate::state::fabric::Summary;

type Family = cluster::metrics::Family<Sample>;

#[derive(Debug)]
pub(super) struct Sample(Option<Summary>);

impl Sample {
    pub(super) fn take(shared: &Shared) -> Self {
        Self(shared.fabric.summary.lock().clone())
    }

    fn count(&self, out: &mut Series<'_>, read: fn(&Summary) -> usize) -> fmt::Result {
        self.0.iter().try_for_each(|summary| out.put(&[], read(summary) as u64))
    }
}

pub(super) const FAMILIES: &[Family] = &[
    Family::gauge(
        "sluice_fabric_state",
        &["zone", "source", "state"],
        "1 for the state of the zone's controller: `up`, `stale` or `down`. The source is `evpn`, `ovsdb` or `api`.",
        |sample, out| {
            let Some(Summary { zone, source, health, .. }) = &sample.0 else { return Ok(()) };
            let state = match health {
                Health::Up => "up",
                Health::Stale(_) => "stale",
                Health::Down(_) => "down",
            };
            out.flag(&[zone.as_str(), source.name(), state], true)
        },
    ),
    Family::gauge(
        "sluice_fabric_bgp_sessions",
        &["state"],
        "FRR's EVPN sessions that are `established` or `down`. Only with EVPN, and while FRR answers.",
        |sample, out| {
            let sessions = sample.0.as_ref().and_then(|summary| summary.sessions);
            let Some(sessions) = sessions else { return Ok(()) };
            out.put(&["established"], sessions.established as u64)?;
            out.put(&["down"], sessions.down as u64)
        },
    ),
    Family::gauge(
        "sluice_fabric_vteps",
        &[],
        "External VTEPs from the controller.",
        |sample, out| sample.count(out, |summary| summary.counts.vteps),
    ),
    Family::gauge("sluice_fabric_remote_macs", &[], "MACs from the controller.", |sample, out| {
        sample.count(out, |summary| summary.counts.remote_macs)
    }),
    Family::gauge(
        "sluice_fabric_active_macs",
        &[],
        "MACs from the controller that the host has placed behind a VTEP.",
        |sample, out| sample.count(out, |summary| summary.counts.active_macs),
    ),
    Family::gauge(
        "sluice_fabric_local_macs",
        &[],
        "MACs that the host advertises to the controller.",
        |sample, out| sample.count(out, |summary| summary.counts.local_macs),
    ),
    Family::gauge(
        "sluice_fabric_routes",
        &[],
        "Underlay routes from the controller.",
        |sample, out| sample.count(out, |summary| summary.counts.routes),
    ),
];
