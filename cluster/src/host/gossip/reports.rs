//! The latest reports about other members, received directly or in the host summaries of hubs.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::replicated::{LogVersion, Member, Members, NodeId};
use proto::cluster;

use super::host_summary::{HostSummary, summarise};
use super::is_hub;
use crate::host::{ReceivedReport, Report, SILENCE};

/// How long a hub reuses its host summary. Building one visits every member.
const SUMMARY_REUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct Reports {
    /// The direct reports, each with its arrival time.
    direct: BTreeMap<NodeId, (Report, Duration)>,
    summaries: BTreeMap<NodeId, HostSummary>,
    own_summary: Option<(cluster::Roster, Duration)>,
}

impl Reports {
    pub(super) fn record(&mut self, now: Duration, from: NodeId, report: Report) {
        self.direct.insert(from, (report, now));
    }

    pub(super) fn record_summary(&mut self, now: Duration, hub: NodeId, summary: cluster::Roster) {
        self.summaries.insert(hub, HostSummary::new(now, summary));
    }

    pub(super) fn is_summary_due(&self, now: Duration, hub: NodeId) -> bool {
        self.summaries.get(&hub).is_none_or(|summary| now >= summary.received + SUMMARY_REUSE)
    }

    pub(super) fn forget(&mut self, member: NodeId) {
        self.direct.remove(&member);
        self.summaries.remove(&member);
    }

    /// Returns the reports received directly from members.
    pub(super) fn direct(&self) -> impl Iterator<Item = &Report> {
        self.direct.values().map(|(report, _)| report)
    }

    /// Whether any member's last report came from release 0.1.0, which reports to every member.
    pub(super) fn has_old_release(&self, members: &Members) -> bool {
        let mut old = self.direct.iter().filter(|(_, last)| last.0.log_version < LogVersion::V2);
        old.any(|(id, _)| members.get(*id).is_some())
    }

    /// Whether a member's last report came from a release that takes the MACs behind external VTEPs.
    pub(super) fn takes_vtep_macs(&self, member: NodeId) -> bool {
        self.direct.get(&member).is_some_and(|(last, _)| last.log_version >= LogVersion::V6)
    }

    fn first_hand(&self, now: Duration, member: NodeId) -> Option<(&Report, Duration)> {
        self.direct.get(&member).map(|(report, at)| (report, now.saturating_sub(*at)))
    }

    fn sources(&self, now: Duration, member: &Member) -> impl Iterator<Item = (&Report, Duration)> {
        let summaries = self.summaries.values().filter(|_| !is_hub(member));
        let relayed = summaries.filter_map(move |summary| summary.of(now, member.id));
        self.first_hand(now, member.id).into_iter().chain(relayed)
    }

    /// Time since this host or a hub last received a report from the member.
    pub(super) fn age(&self, now: Duration, member: &Member) -> Option<Duration> {
        self.sources(now, member).map(|(_, age)| age).min()
    }

    /// Returns the newest report about a member, from any source.
    pub(super) fn of(&self, now: Duration, member: &Member) -> Option<ReceivedReport> {
        let (newest, age) = self.sources(now, member).min_by_key(|(_, age)| *age)?;
        // A host summary may understate progress, so take the highest recent revision to keep it from going backwards.
        let recent = self.sources(now, member).filter(|(_, age)| *age < SILENCE);
        let programmed =
            recent.map(|(report, _)| report.programmed).fold(newest.programmed, Ord::max);
        Some(ReceivedReport { report: Report { programmed, ..newest.clone() }, age })
    }

    /// Returns this hub's host summary, rebuilding it if the cached one is too old.
    pub(super) fn host_summary(&mut self, now: Duration, members: &Members) -> cluster::Roster {
        let kept = self.own_summary.take().filter(|(_, made)| now < *made + SUMMARY_REUSE);
        let summary = kept.unwrap_or_else(|| {
            let hosts = members.iter().filter(|member| !is_hub(member));
            (summarise(hosts.map(|host| (host.id, self.first_hand(now, host.id)))), now)
        });
        self.own_summary.insert(summary).0.clone()
    }
}
