//! Tests of `WaitReady`, and of the readiness in a link's status.

use std::time::Duration;

use bridge_model::replicated::{MemberRole, Members};
use bridge_model::topology::LinkKey;
use bridge_model::types::Vni;
use failover::readiness::Readiness;
use proto::failure::Failure;
use proto::v1::gateway_readiness_client::GatewayReadinessClient;
use proto::v1::{self, ErrorReason};

use super::super::testing::{TestServer, document, failure, member, name, serve};
use crate::host::{ReceivedReport, Report};

const SITE: &str = "
hosts: [{name: gw-a}, {name: gw-b}]
bridges: [{name: web}, {name: db}]
gatewayBridges: [{name: gw}]
trunks:
- {name: a, gatewayBridge: gw, host: gw-a, interface: p0}
- {name: b, gatewayBridge: gw, host: gw-b, interface: p0}
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web}, {gatewayBridge: gw, vid: 20, bridge: db}]
";

/// A gateway that forwards VLAN 10, and does not run VLAN 20.
async fn gateway() -> TestServer {
    let served = serve().await;
    served.apply(document(SITE)).await.unwrap();
    forward(&served, "gw/10");
    served
}

fn forward(served: &TestServer, link: &str) {
    let ready = Readiness { forwarder: Some(name("gw-a")), vni: Vni::new(7).ok(), fault: None };
    served.host.links.lock().insert(LinkKey::from_id(link).unwrap(), ready);
}

async fn wait(
    served: &TestServer,
    names: &[&str],
    millis: u64,
) -> Result<v1::WaitReadyResponse, Failure> {
    let names = names.iter().map(|name| (*name).to_owned()).collect();
    let request =
        v1::WaitReadyRequest { names, timeout: Some(Duration::from_millis(millis).into()) };
    let answer = GatewayReadinessClient::new(served.channel.clone()).wait_ready(request).await;
    answer.map(tonic::Response::into_inner).map_err(failure)
}

#[tokio::test]
async fn wait_that_times_out_lists_the_unready_links_first_with_their_reason() {
    let answer = wait(&gateway().await, &[], 60).await.unwrap();

    let links: Vec<_> = answer.links.iter().map(|it| (&*it.name, &*it.reason)).collect();
    assert_eq!(links, [("vlanLinks/gw/20", "NOT_PROGRAMMED"), ("vlanLinks/gw/10", "")]);
    assert_eq!((answer.ready, answer.ready_count, answer.total_count), (false, 1, 2));
}

#[tokio::test]
async fn wait_ends_when_the_last_link_becomes_ready() {
    let served = gateway().await;
    let later = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        forward(&served, "gw/20");
    };

    let (answer, ()) = tokio::join!(wait(&served, &["vlanLinks/gw/20"; 2], 100_000), later);

    let answer = answer.unwrap();
    assert_eq!((answer.ready, answer.total_count), (true, 1));
}

#[tokio::test]
async fn wait_refuses_bad_requests_and_needs_a_leader_only_for_an_unknown_link() {
    let served = gateway().await;
    let reason = |answer: Result<v1::WaitReadyResponse, Failure>| answer.unwrap_err().reason;

    assert_eq!(reason(wait(&served, &["bridges/web"], 0).await), ErrorReason::FieldInvalid);
    assert_eq!(reason(wait(&served, &[], 100_001).await), ErrorReason::FieldInvalid);
    let many = vec!["vlanLinks/gw/10"; 10_001];
    assert_eq!(reason(wait(&served, &many, 0).await), ErrorReason::FieldInvalid);
    assert_eq!(reason(wait(&served, &["vlanLinks/gw/30"], 0).await), ErrorReason::ResourceNotFound);
    *served.member.cut_off.lock() = true;
    assert_eq!(reason(wait(&served, &["vlanLinks/gw/30"], 0).await), ErrorReason::NoLeader);
    assert!(wait(&served, &many[1..], 0).await.unwrap().ready);
}

#[tokio::test]
async fn standby_that_never_answers_does_not_make_a_link_unready() {
    let served = gateway().await;
    // Calls to a witness hang in the fake.
    let members = [member(1, "gw-a", MemberRole::Gateway), member(2, "gw-b", MemberRole::Witness)];
    served.member.replace(|state| state.members = Members::new(members, []));
    let heard = ReceivedReport { report: Report::default(), age: Duration::ZERO };
    served.member.reports.lock().insert(name("gw-b"), heard);

    assert!(wait(&served, &["vlanLinks/gw/10"], 0).await.unwrap().ready);
}

#[tokio::test]
async fn rest_shows_the_same_readiness_in_a_link_a_listing_and_a_wait() {
    let served = gateway().await;

    let (_, _, one) = served.http("GET /v1/vlanLinks/gw/10", "").await;
    let (_, _, all) = served.http("GET /v1/vlanLinks", "").await;
    let body = r#"{"names": ["vlanLinks/gw/10"], "timeout": "30s"}"#;
    let (code, _, waited) = served.http("POST /v1:waitReady", body).await;

    let link = &one["status"]["readiness"];
    assert_eq!(link["ready"], true);
    assert_eq!(link["forwarder"], "gw-a");
    assert_eq!(link["vni"], 7);
    assert_eq!(&all["resources"][0]["status"]["readiness"], link);
    assert_eq!((code, &waited["links"][0]), (200, link));
}
