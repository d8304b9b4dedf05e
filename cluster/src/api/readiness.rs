//! Asks the gateways about VLAN links, and serves `GatewayReadiness`.

mod messages;
mod service;

use std::collections::BTreeMap;

use bridge_model::replicated::{Member, Replicated};
use bridge_model::topology::LinkKey;
use bridge_model::types::Name;
use cluster_security::Caller;
use failover::coverage::{FRESH, VlanVerdict};
use failover::readiness::{HostLinks, HostProgress, Survey, links_by_host};
use futures_util::future::join_all;
use prost::Message as _;
use proto::v1;

pub(super) use self::service::ReadinessService;
use super::survey::Surveyor;
use crate::host::{Report, SILENCE};

const GET_HOST: &str = "/sluice.v1.GatewayReadiness/GetHostReadiness";
/// Maximum number of links in one request to a gateway. So many of the longest names fit into a relayed request.
const LINKS_PER_CALL: usize = 2000;

impl Surveyor {
    /// Returns the readiness of those of `keys` that `state` has, in their order.
    pub(super) async fn survey(
        &self,
        caller: &Caller,
        state: &Replicated,
        keys: &[LinkKey],
    ) -> Vec<v1::LinkReadiness> {
        if keys.is_empty() {
            return Vec::new();
        }
        let (own, reports) = (&self.backend.options().name, self.backend.reports());
        let mut wanted = links_by_host(&state.topology, keys);
        let own_links = wanted.remove(own);
        // Skip gateways that have stopped reporting, so that a dead standby delays no answer.
        let calls = wanted.iter().filter_map(|(host, keys)| {
            reports.get(host).filter(|heard| heard.age < FRESH)?;
            let member = state.members.by_name(host)?;
            Some(async move { (host.clone(), self.ask(caller, member, keys).await) })
        });
        let calls: Vec<_> = calls.collect();
        let mut answers: BTreeMap<Name, Result<HostLinks, String>> =
            join_all(calls).await.into_iter().collect();
        answers.extend(own_links.map(|keys| (own.clone(), Ok(self.host.examine_links(&keys)))));
        let heard = reports.iter().filter(|(_, heard)| heard.age < SILENCE);
        let mut running: BTreeMap<Name, HostProgress> =
            heard.map(|(host, heard)| (host.clone(), progress(&heard.report))).collect();
        running.insert(own.clone(), progress(&self.backend.own_report()));
        for (host, answer) in &answers {
            // An answer is newer than the gateway's last report.
            if let (Some(progress), Ok(answer)) = (running.get_mut(host), answer) {
                progress.revision = answer.revision;
            }
        }
        let coverage = self.backend.coverage();
        let survey = Survey { state, coverage: &coverage, answers, running };
        let links = keys.iter().filter_map(|key| state.topology.vlan_links.get(key));
        let states = links.map(|link| {
            let verdict = coverage.verdict(&link.key.gateway_bridge, link.key.vid);
            v1::LinkReadiness {
                verdict: verdict.map_or("", |one| one.state.word()).to_owned(),
                observed: verdict.is_some_and(VlanVerdict::is_observed),
                leads_nowhere: verdict.is_some_and(VlanVerdict::leads_nowhere),
                ..messages::to_wire(&link.key, survey.readiness(link))
            }
        });
        states.collect()
    }

    /// Returns a gateway's answer, or a message that says why it gave none.
    async fn ask(
        &self,
        caller: &Caller,
        gateway: &Member,
        keys: &[LinkKey],
    ) -> Result<HostLinks, String> {
        let name = &gateway.name;
        let mut all = HostLinks::default();
        for (index, keys) in keys.chunks(LINKS_PER_CALL).enumerate() {
            let names = keys.iter().map(messages::resource_name).collect();
            let request = v1::GetHostReadinessRequest { names }.encode_to_vec();
            let answer: v1::GetHostReadinessResponse = self
                .call(caller, gateway, GET_HOST, request)
                .await
                .map_err(|status| status.message().to_owned())?;
            // The first part is the oldest.
            if index == 0 {
                all.revision.0 = answer.revision;
            }
            let states = answer.links.into_iter().map(|link| messages::from_wire(name, link));
            all.links.extend(keys.iter().cloned().zip(states));
        }
        Ok(all)
    }
}

fn progress(report: &Report) -> HostProgress {
    let refused = report.refused.as_ref().map(|(revision, _)| *revision);
    HostProgress { revision: report.programmed, is_partial: refused == Some(report.programmed) }
}
