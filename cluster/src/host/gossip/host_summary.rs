//! A hub's summary of the members of role `host`. Its size does not depend on how many of them are healthy.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::replicated::NodeId;
use proto::cluster::{self, roster};

use crate::host::{ReceivedReport, Report};

/// Maximum number of hosts that are listed with their full report.
pub(super) const DETAILED: usize = 16;
/// Report age at which a host counts as having missed a report.
const LATE: Duration = Duration::from_millis(1500);

/// A host's last report and its age, if it was ever heard.
type Last<'a> = Option<(&'a Report, Duration)>;

/// Summarises `hosts`, which must be sorted by ID. Hosts that have faults or lag behind are listed first.
pub(super) fn summarise<'a>(hosts: impl Iterator<Item = (NodeId, Last<'a>)>) -> cluster::Roster {
    let mut summary = cluster::Roster::default();
    let mut current = Vec::new();
    for (id, last) in hosts {
        summary.newest_member = id.0;
        match last {
            Some((report, age)) if age < LATE => current.push((id, report, age)),
            Some((report, age)) => {
                let refused = report.refused.clone();
                summary.listed.push(entry(id, Report { refused, ..outline(report) }, age));
            }
            None => summary.listed.push(roster::Entry { member: id.0, ..Default::default() }),
        }
    }
    current.sort_by_key(|(_, report, _)| {
        (report.refused.is_none(), !report.has_lost_tunnels, report.programmed, is_healthy(report))
    });
    let (detailed, rest) = current.split_at(current.len().min(DETAILED));
    summary.listed.extend(detailed.iter().map(|&(id, report, age)| entry(id, report.clone(), age)));
    if let Some((_, first, _)) = rest.first() {
        let common = rest.iter().map(|(_, report, _)| *report).fold(outline(first), intersect);
        let oldest = rest.iter().map(|(.., age)| *age).max().unwrap_or_default();
        summary.rest = Some(entry(NodeId(0), common, oldest));
    }
    summary
}

fn entry(id: NodeId, report: Report, age: Duration) -> roster::Entry {
    let age_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
    roster::Entry { member: id.0, age_ms, report: Some(report.into()) }
}

fn is_healthy(report: &Report) -> bool {
    report.findings.as_ref().is_some_and(Vec::is_empty)
}

/// Returns a copy of a report with only its small fields.
fn outline(report: &Report) -> Report {
    let Report { log_version, programmed, applied, forwarded, .. } = *report;
    let (version, findings) = (report.version.clone(), is_healthy(report).then(Vec::new));
    Report { version, log_version, programmed, applied, forwarded, findings, ..Report::default() }
}

/// Reduces the report `common` to what is also true of `other`: the lower progress values, and other fields only where
/// both agree.
fn intersect(mut common: Report, other: &Report) -> Report {
    if common.version != other.version {
        common.version.clear();
    }
    common.log_version = common.log_version.min(other.log_version);
    common.programmed = common.programmed.min(other.programmed);
    common.applied = common.applied.min(other.applied);
    common.forwarded.take_if(|count| Some(*count) != other.forwarded);
    common.findings.take_if(|_| !is_healthy(other));
    common
}

/// A host summary received from a hub.
#[derive(Debug)]
pub(super) struct HostSummary {
    pub(super) received: Duration,
    newest_member: NodeId,
    listed: BTreeMap<NodeId, Option<ReceivedReport>>,
    rest: Option<ReceivedReport>,
}

impl HostSummary {
    pub(super) fn new(received: Duration, summary: cluster::Roster) -> Self {
        let heard = |entry: roster::Entry| {
            Some(ReceivedReport {
                report: entry.report?.into(),
                age: Duration::from_millis(entry.age_ms),
            })
        };
        let listed = summary.listed.into_iter().map(|entry| (NodeId(entry.member), heard(entry)));
        Self {
            received,
            newest_member: NodeId(summary.newest_member),
            listed: listed.collect(),
            rest: summary.rest.and_then(heard),
        }
    }

    /// Returns the report and age that the summary gives for a compute host.
    pub(super) fn of(&self, now: Duration, host: NodeId) -> Last<'_> {
        let heard = self.listed.get(&host).unwrap_or(&self.rest).as_ref()?;
        let age = heard.age.saturating_add(now.saturating_sub(self.received));
        (host <= self.newest_member).then_some((&heard.report, age))
    }
}
