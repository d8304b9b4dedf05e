//! Tests of `Rebalance`, and of the hints that suggest it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::{
    Arbiters, Assignment, Assignments, DfPair, DfTable, Generation, Incarnation,
};
use bridge_model::replicated::{MemberRole, Members, NodeId};
use bridge_model::types::VlanId;
use failover::coverage::LegState;
use failover::heartbeat::Flags;
use failover::lease::PeerView;
use proto::v1::gateway_rebalance_client::GatewayRebalanceClient;
use proto::v1::{self, ErrorReason};
use serde_json::json;

use super::super::testing::{TestServer, document, failure, member, name, serve};
use crate::host::{ReceivedReport, Report};

const SITE: &str = "
hosts: [{name: gw-a}, {name: gw-b}]
bridges: [{name: b1}, {name: b2}, {name: b3}, {name: b4}]
gatewayBridges: [{name: gw}]
trunks:
- {name: a, gatewayBridge: gw, host: gw-a, interface: p0}
- {name: b, gatewayBridge: gw, host: gw-b, interface: p0}
vlanLinks:
- {gatewayBridge: gw, vid: 1, bridge: b1}
- {gatewayBridge: gw, vid: 2, bridge: b2}
- {gatewayBridge: gw, vid: 3, bridge: b3}
- {gatewayBridge: gw, vid: 4, bridge: b4}
";

/// Two healthy gateways and a witness, with all VLANs on gw-a.
async fn uneven() -> TestServer {
    let served = serve().await;
    served.apply(document(SITE)).await.unwrap();
    let ids = [1, 2, 3].map(NodeId);
    let pair = DfPair { designated: ids[0], backup: Some(ids[1]) };
    let assignment = Assignment {
        generation: Generation(2),
        arbiters: Arbiters::new(ids).unwrap(),
        members: ids.map(|id| (id, Incarnation(1))).into(),
        segments: [(name("gw"), DfTable::new(VlanId::all().map(|vid| (vid, pair))).unwrap())]
            .into(),
        ..Assignment::default()
    };
    served.member.replace(|state| {
        let gateway = |id, name| member(id, name, MemberRole::Gateway);
        let witness = member(3, "w", MemberRole::Witness);
        state.members = Members::new([gateway(1, "gw-a"), gateway(2, "gw-b"), witness], []);
        state.assignments = Some(Arc::new(Assignments::new(assignment, None)));
    });
    let view = PeerView {
        incarnation: Incarnation(1),
        silence: Duration::ZERO,
        is_steady: true,
        is_alive: true,
        claimed: Generation(2),
        flags: Flags { ready: true, ..Flags::default() },
        given_up: BTreeSet::new(),
        unusable: BTreeSet::new(),
        lags: Vec::new(),
    };
    served.member.heartbeats.lock().view = ids.map(|id| (id, view.clone())).into();
    served
}

async fn refusal(served: &TestServer, gateway_bridge: &str, etag: &str) -> ErrorReason {
    let (gateway_bridge, etag) = (gateway_bridge.to_owned(), etag.to_owned());
    let request = v1::RebalanceRequest { gateway_bridge, validate_only: false, etag };
    let answer = GatewayRebalanceClient::new(served.channel.clone()).rebalance(request).await;
    failure(answer.unwrap_err()).reason
}

async fn dry_run(served: &TestServer) -> serde_json::Value {
    let (code, _, plan) = served.http("POST /v1:rebalance", r#"{"validateOnly": true}"#).await;
    assert_eq!(code, 200, "{plan}");
    plan
}

async fn is_hinted(served: &TestServer) -> bool {
    let cluster = served.cluster.clone().get_cluster(v1::GetClusterRequest {}).await.unwrap();
    cluster.get_ref().notes.iter().any(|note| note.contains("`sluice rebalance`"))
}

#[tokio::test]
async fn uneven_spread_is_hinted_at_and_a_dry_run_returns_the_plan() {
    let served = uneven().await;

    let plan = dry_run(&served).await;

    let vids = json!([{"first": 3, "last": 4}]);
    assert_eq!(
        plan["moves"],
        json!([{"gatewayBridge": "gw", "vids": vids, "from": "gw-a", "to": "gw-b"}])
    );
    assert_eq!(plan["unmovedVlans"], 2);
    assert!(is_hinted(&served).await);
}

#[tokio::test]
async fn gateway_on_which_a_vlan_may_not_pass_gets_none() {
    let served = uneven().await;
    for (state, moved) in [(LegState::Missing, 0), (LegState::Doubtful, 0), (LegState::Passing, 2)]
    {
        served.member.hear_trunk("b", state);

        assert_eq!(dry_run(&served).await["unmovedVlans"], moved, "{state:?}");
    }
}

#[tokio::test]
async fn gateway_of_release_0_3_whose_switch_port_lacks_a_vlan_gets_none() {
    let served = uneven().await;
    let finding = v1::Condition { reason: "VLAN_MISSING".to_owned(), ..Default::default() };
    let report = Report { findings: Some(vec![finding]), ..Report::default() };
    served
        .member
        .reports
        .lock()
        .insert(name("gw-b"), ReceivedReport { report, age: Duration::ZERO });

    let plan = dry_run(&served).await;

    assert_eq!(plan["moves"], json!([]));
    assert!(plan["notes"][0].as_str().unwrap().contains("it reports VLAN_MISSING"), "{plan}");
    assert!(!is_hinted(&served).await);
}

#[tokio::test]
async fn rebalance_is_refused_for_a_changed_plan_an_unknown_bridge_and_without_arbiters() {
    let served = uneven().await;
    assert_eq!(refusal(&served, "gw", "0123").await, ErrorReason::EtagMismatch);
    assert_eq!(refusal(&served, "gx", "").await, ErrorReason::ResourceNotFound);
    served.member.replace(|state| state.assignments = None);
    assert_eq!(refusal(&served, "", "").await, ErrorReason::NoOtherWay);
}
