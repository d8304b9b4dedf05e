//! Feeds the members' reports to this member's [`Monitor`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::Replicated;
use bridge_model::types::Name;
use failover::Vids;
use failover::coverage::{Evidence, FRESH, Monitor, Sightings, trunk_hosts};

use super::Report;
use super::state::Shared;

/// Interval between two evaluations of VLAN coverage.
const INTERVAL: Duration = Duration::from_millis(250);

/// Keeps [`Shared::coverage`] up to date.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut monitor = Monitor::default();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let state = shared.state();
        let coverage = monitor.evaluate(shared.now(), &state.topology, evidence(&shared, &state));
        *shared.coverage.lock() = Arc::new(coverage);
    }
}

fn evidence(shared: &Shared, state: &Replicated) -> Evidence {
    let hosts = trunk_hosts(&state.topology);
    let sources =
        state.members.iter().filter(|one| one.role.may_vote() || hosts.contains(&one.name));
    let fresh = sources.filter_map(|member| {
        let heard = shared.report_of(member).filter(|heard| heard.age < FRESH)?;
        Some((member.name.clone(), sightings(&member.name, heard.report)))
    });
    let mut reports: BTreeMap<Name, Sightings> = fresh.collect();
    reports.insert(shared.options.name.clone(), shared.sightings.lock().clone());
    let may_be_cut_off = shared.outage_reason().is_some() || may_be_cut_off(state, &reports);
    Evidence::gather(&state.topology, &reports, may_be_cut_off)
}

fn sightings(host: &Name, report: Report) -> Sightings {
    let Report { mut sightings, forwarded, .. } = report;
    // Releases before 0.3.0 report only the number of forwarded VLANs, so their VLAN set is known only if that number
    // is 0.
    sightings.entry(host.clone()).or_insert_with(|| (forwarded == Some(0)).then(Vids::new));
    sightings
}

/// Whether this member has reports from fewer than half of the gateways and witnesses. Always true for a standalone
/// host, which gets no reports from other hosts that run the same site.
fn may_be_cut_off(state: &Replicated, reports: &BTreeMap<Name, Sightings>) -> bool {
    let hubs = || state.members.iter().filter(|member| member.role.may_vote());
    let heard = hubs().filter(|member| reports.contains_key(&member.name)).count();
    state.is_standalone() || heard * 2 < hubs().count()
}
