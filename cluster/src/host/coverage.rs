//! Feeds the members' reports to this member's [`Monitor`].

use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{Member, Replicated};
use bridge_model::types::Name;
use failover::Vids;
use failover::coverage::{Evidence, FRESH, MemberReport, Monitor, Observer};
use failover::trunk_hosts;

use super::state::Shared;
use super::{ReceivedReport, Report};
use crate::leases::HeartbeatThread;

/// Interval between two evaluations of VLAN coverage.
const INTERVAL: Duration = Duration::from_millis(250);

/// Keeps [`Shared::coverage`] up to date.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut monitor = Monitor::default();
    loop {
        let state = shared.state();
        let heartbeats = shared.heartbeat_thread.get().map_or_default(HeartbeatThread::overview);
        let is_out = shared.outage_reason().is_some();
        let observer = Observer { name: &shared.options.name, heartbeats: &heartbeats, is_out };
        let evidence =
            gather_evidence(&state, observer, shared.own_report(), |it| shared.report_of(it));
        let coverage = monitor.evaluate(shared.now(), &state, evidence);
        *shared.coverage.lock() = Arc::new(coverage);
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Combines the observer's `own` report with the fresh reports of the other members.
pub(crate) fn gather_evidence(
    state: &Replicated,
    observer: Observer<'_>,
    own: Report,
    mut report_of: impl FnMut(&Member) -> Option<ReceivedReport>,
) -> Evidence {
    let hosts = trunk_hosts(&state.topology);
    let sources =
        state.members.iter().filter(|one| one.role.may_vote() || hosts.contains(&one.name));
    let fresh = sources.filter_map(|member| {
        Some((&member.name, report_of(member).filter(|heard| heard.age < FRESH)?.report))
    });
    let all = fresh.chain([(observer.name, own)]);
    let reports = all.map(|(host, report)| (host.clone(), member_report(host, report)));
    Evidence::gather(state, observer, reports.collect())
}

fn member_report(host: &Name, report: Report) -> MemberReport {
    let lacks_vlans = report.lacks_vlans();
    let Report { mut sightings, forwarded, trunks, resigned, peers, .. } = report;
    // Releases before 0.3.0 report only the number of forwarded VLANs, so their VLAN set is known only if that number
    // is 0.
    sightings.entry(host.clone()).or_insert_with(|| (forwarded == Some(0)).then(Vids::new));
    MemberReport { sightings, trunks, resigned, lacks_vlans, peers }
}
