//! The VLANs' verdicts in the API.

use bridge_model::replicated::Replicated;
use failover::coverage::{Coverage, Observer, VlanVerdict};
use proto::{resource, v1};

use super::Backend;
use crate::host::gather_evidence;

/// Returns the verdicts that the newest reports give for `state`, without a hold time.
pub(super) fn current(backend: &dyn Backend, state: &Replicated) -> Coverage {
    let observer = Observer {
        name: &backend.options().name,
        heartbeats: &backend.heartbeats(),
        is_out: backend.outage_reason().is_some(),
    };
    let mut reports = backend.reports();
    let evidence = gather_evidence(state, observer, backend.own_report(), |member| {
        reports.remove(&member.name)
    });
    Coverage::of(state, evidence)
}

/// Converts the verdicts to their API message. `None` if no VLAN is in service.
pub fn site_verdict(coverage: &Coverage) -> Option<v1::SiteVerdict> {
    let to_wire = |one: &VlanVerdict| v1::VlanVerdict {
        gateway_bridge: one.gateway.to_string(),
        vids: resource::ranges(&one.vids),
        state: one.state.word().to_owned(),
        observed: one.is_observed(),
        cause: one.cause(),
        leads_nowhere: one.leads_nowhere(),
    };
    Some(v1::SiteVerdict {
        state: coverage.worst()?.word().to_owned(),
        summary: coverage.summary(),
        total: coverage.count(|_| true).try_into().unwrap_or(u32::MAX),
        passing: coverage.count(|one| one.state.passes()).try_into().unwrap_or(u32::MAX),
        leading_nowhere: coverage.count(VlanVerdict::leads_nowhere).try_into().unwrap_or(u32::MAX),
        verdicts: coverage.by_cause().iter().map(to_wire).collect(),
    })
}
