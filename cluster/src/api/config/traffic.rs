//! Gathers what the gateways know, to tell a dry run what its change would do to traffic.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bridge_model::preflight::impact::{self, Effect, Gateway, Outcome};
use bridge_model::replicated::Replicated;
use bridge_model::topology::{Topology, VlanSet};
use bridge_model::types::Name;
use failover::coverage::{Evidence, LegState};
use futures_util::future::join_all;
use prost::Message as _;
use proto::failure::Failure;
use proto::v1::traffic_effect::Kind;
use proto::{resource, v1};

use super::super::{Backend, LocalHost};
use super::{in_background, other_hosts};

/// Predicts the effects of changing the site of `state` to `after`. Asks no host if no VLAN is at risk.
pub(in crate::api) async fn predict_traffic(
    backend: &dyn Backend,
    host: &dyn LocalHost,
    state: &Replicated,
    after: &Arc<Topology>,
) -> Result<v1::TrafficImpact, Failure> {
    let (before, after) = (Arc::clone(&state.topology), Arc::clone(after));
    let sites = (Arc::clone(&before), Arc::clone(&after));
    let (links, names) = in_background(move || {
        let links = impact::links_at_risk(&sites.0, &sites.1);
        let gateways: BTreeSet<_> = links.iter().map(|link| &link.gateway_bridge).collect();
        let names = &trunk_hosts(&sites.0, &gateways) | &trunk_hosts(&sites.1, &gateways);
        (links, names)
    })
    .await?;
    let calls: Vec<_> = names.iter().map(|name| gateway(backend, host, state, name)).collect();
    let answers = join_all(calls).await;
    let gateways: BTreeMap<_, _> = names.into_iter().zip(answers).collect();
    let coverage = backend.coverage();
    let effects = in_background(move || {
        let passing = |site: &Topology| without_missing(site, &before, &coverage.evidence);
        impact::effects((&passing(&before), &passing(&after)), &links, &gateways)
    });
    Ok(v1::TrafficImpact { effects: effects.await?.iter().map(to_wire).collect() })
}

/// Returns `site` without the VLANs that the switch ports lack, on the trunks that are attached as in `running`.
fn without_missing(site: &Topology, running: &Topology, evidence: &Evidence) -> Topology {
    let mut site = site.clone();
    for (name, report) in evidence.reports.values().filter_map(|it| it.trunks.as_ref()).flatten() {
        if let Some(missing) = report.states.get(&LegState::Missing)
            && let Some(trunk) = site.trunks.get_mut(name)
            && running.trunks.get(name).is_some_and(|now| now.attachment == trunk.attachment)
        {
            let allowed = trunk.allowed.take().unwrap_or_else(VlanSet::all);
            trunk.allowed = Some(allowed.difference(missing));
        }
    }
    site
}

fn trunk_hosts(site: &Topology, gateways: &BTreeSet<&Name>) -> BTreeSet<Name> {
    let trunks = site.trunks.values().filter(|trunk| gateways.contains(&trunk.gateway_bridge));
    trunks.flat_map(|trunk| site.links_of_trunk(trunk)).map(|link| link.host.clone()).collect()
}

async fn gateway(
    backend: &dyn Backend,
    host: &dyn LocalHost,
    state: &Replicated,
    name: &Name,
) -> Gateway {
    let member = state.members.by_name(name);
    let activity = match member {
        _ if *name == backend.options().name => host.activity(),
        Some(member) => {
            let request = v1::CheckOnHostRequest { activity_only: true, ..Default::default() };
            let answer = other_hosts::ask(backend, member, request.encode_to_vec().into()).await;
            answer.ok().and_then(|answer| answer.activity)
        }
        None => None,
    };
    let coverage = backend.coverage();
    let forwarding = coverage.evidence.forwarding.get(name);
    let may_run =
        activity.is_some() || forwarding.is_some() || coverage.evidence.unknown.contains(name);
    let mut gateway =
        Gateway { forwarding: forwarding.cloned().unwrap_or_default(), ..Gateway::default() };
    if let Some(v1::HostActivity { interfaces_up, bridges }) = activity {
        gateway.working = Some(interfaces_up.iter().filter_map(|it| it.parse().ok()).collect());
        let macs = bridges.iter().filter_map(|it| Some((it.name.parse().ok()?, it.macs)));
        gateway.macs = Some(macs.collect());
    }
    let is_drained = member.is_some_and(|member| state.drained.contains_key(&member.id));
    if !may_run || is_drained && gateway.forwarding.is_empty() {
        gateway.working = Some(BTreeSet::new());
    }
    gateway
}

fn to_wire(effect: &Effect) -> v1::TrafficEffect {
    let kind = match effect.outcome {
        Outcome::Stops => Kind::Stops,
        Outcome::ChangesBridge => Kind::ChangesBridge,
        Outcome::LosesTunnels | Outcome::LosesPeers(_) => Kind::LosesTunnels,
        Outcome::Moves { .. } => Kind::Moves,
        Outcome::LosesBackup => Kind::LosesBackup,
    };
    v1::TrafficEffect {
        kind: kind.into(),
        gateway_bridge: effect.gateway_bridge.to_string(),
        vids: resource::ranges(&effect.vids),
        active_macs: effect.macs,
        text: effect.to_string(),
        peers: match &effect.outcome {
            Outcome::LosesPeers(peers) => peers.iter().map(ToString::to_string).collect(),
            _ => Vec::new(),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trunk_cannot_take_over_a_vlan_that_its_switch_port_lacks() {
        let site = |keys: &str| {
            let text = format!("trunks: [{{name: t, gatewayBridge: gw, host: a, {keys}}}]");
            bridge_model::site::parse_objects("test", &text).unwrap()
        };
        let mut evidence = Evidence::default();
        let trunks = &mut evidence.reports.entry("a".parse().unwrap()).or_default().trunks;
        let report = trunks.get_or_insert_default().entry("t".parse().unwrap()).or_default();
        let vid = bridge_model::types::VlanId::new(1).unwrap();
        report.states.entry(LegState::Missing).or_default().insert(vid);
        let (running, recabled) = (site("interface: e"), site("interface: f"));

        assert_eq!(
            without_missing(&running, &running, &evidence),
            site("interface: e, allowed: 2-4094")
        );
        assert_eq!(without_missing(&recabled, &running, &evidence), recabled);
    }
}
