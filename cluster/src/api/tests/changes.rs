//! Tests of what accompanies a change: confirmation, repetition, earlier revisions and the checks of other hosts.

use std::time::Duration;

use bridge_model::replicated::{MemberRole, Members};
use proto::limits::FINGERPRINT_HEADER;
use proto::v1::batch_change_request::{Step, step};
use proto::v1::gateway_changes_client::GatewayChangesClient;
use proto::v1::{self, ErrorReason};
use tonic::Request;

use super::super::testing::{bridge, document, failure, member, name, serve};
use crate::host::{ReceivedReport, Report};

const MINUTE: Option<pbjson_types::Duration> =
    Some(pbjson_types::Duration { seconds: 60, nanos: 0 });

fn create(name: &str) -> v1::CreateResourceRequest {
    v1::CreateResourceRequest { resource: Some(bridge(name, None)), ..Default::default() }
}

fn batch(request: v1::CreateResourceRequest) -> v1::BatchChangeRequest {
    let steps = vec![Step { step: Some(step::Step::Create(request)) }];
    v1::BatchChangeRequest { steps, ..Default::default() }
}

#[tokio::test]
async fn single_changes_and_batches_can_await_confirmation() {
    let served = serve().await;
    let mut config = served.config.clone();
    let timed = v1::CreateResourceRequest { confirm_timeout: MINUTE, ..create("web") };

    let single = config.create_resource(timed.clone()).await.unwrap().into_inner();
    config.rollback(v1::RollbackRequest::default()).await.unwrap();
    let only_on_step = config.batch_change(batch(timed)).await.unwrap_err();
    let request = v1::BatchChangeRequest { confirm_timeout: MINUTE, ..batch(create("web")) };
    let batched = config.batch_change(request).await.unwrap().into_inner();
    let meanwhile = config.create_resource(create("db")).await.unwrap_err();

    assert!(single.confirm_deadline.is_some() && batched.confirm_deadline.is_some());
    assert_eq!(failure(only_on_step).reason, ErrorReason::FieldInvalid);
    assert_eq!(failure(meanwhile).reason, ErrorReason::TrialPending);
}

#[tokio::test]
async fn fingerprint_decides_whether_a_request_is_repeated() {
    let served = serve().await;
    let send = async |bridge: &str, fingerprint: &str| {
        let request_id = "r1".to_owned();
        let mut request =
            Request::new(v1::BatchChangeRequest { request_id, ..batch(create(bridge)) });
        request.metadata_mut().insert(FINGERPRINT_HEADER, fingerprint.parse().unwrap());
        served.config.clone().batch_change(request).await.map(tonic::Response::into_inner)
    };
    let look_up = async |fingerprint: &str| {
        let (request_id, fingerprint) = ("r1".to_owned(), fingerprint.to_owned());
        let request = v1::GetAnswerRequest { request_id, fingerprint, owner: String::new() };
        let mut changes = GatewayChangesClient::new(served.channel.clone());
        changes.get_answer(request).await.unwrap().into_inner().answer
    };
    assert_eq!(look_up("one").await, None);

    let first = send("web", "one").await.unwrap();

    assert_eq!(send("db", "one").await.unwrap().differences, first.differences);
    assert_eq!(look_up("one").await.unwrap().differences, first.differences);
    assert_eq!(look_up("two").await, None);
    let other = send("web", "two").await.unwrap_err();
    assert_eq!(failure(other).reason, ErrorReason::RequestIdReused);
}

#[tokio::test]
async fn earlier_revision_can_be_listed_and_exported() {
    let served = serve().await;
    let (mut config, mut changes) =
        (served.config.clone(), GatewayChangesClient::new(served.channel.clone()));
    let revision = served.apply(document("bridges: [{name: web}]")).await.unwrap().revision;
    let then = config.export(v1::ExportRequest {}).await.unwrap().into_inner();
    served.apply(document("bridges: [{name: web, vni: 7}, {name: db}]")).await.unwrap();
    let list = |revision| v1::ListRevisionsRequest { revision, ..Default::default() };

    let exported = changes.export_revision(v1::ExportRevisionRequest { revision }).await;
    let listed = config.list_revisions(list(revision)).await.unwrap().into_inner().revisions;

    assert_eq!(exported.unwrap().into_inner(), then);
    assert_eq!(listed.iter().map(|record| record.revision).collect::<Vec<_>>(), [revision]);
    assert!(config.list_revisions(list(999)).await.is_err());
    assert!(changes.export_revision(v1::ExportRevisionRequest { revision: 999 }).await.is_err());
}

#[tokio::test]
async fn silent_host_is_reported_as_unchecked_and_blocks_nothing() {
    let served = serve().await;
    let members = [member(1, "gw-a", MemberRole::Gateway), member(2, "gw-b", MemberRole::Gateway)];
    served.member.replace(|state| state.members = Members::new(members, []));
    let heard = ReceivedReport { report: Report::default(), age: Duration::from_secs(60) };
    served.member.reports.lock().insert(name("gw-b"), heard);

    let answer = served.apply(document("hosts: [{name: gw-b}]")).await.unwrap();

    assert_eq!(answer.notes, ["a note", "unchecked on gw-b: it does not answer"]);
}

#[tokio::test]
async fn host_answers_a_check_with_its_notes_or_its_refusal() {
    let served = serve().await;
    served.apply(document("hosts: [{name: gw-a}]")).await.unwrap();
    let check = async |text: &str| {
        let objects = bridge_model::site::parse_objects("test", text).unwrap().all_objects();
        let resources = objects.iter().map(v1::Resource::from).collect();
        let request = v1::CheckOnHostRequest { resources, ..Default::default() };
        let mut changes = GatewayChangesClient::new(served.channel.clone());
        changes.check_on_host(request).await.map(tonic::Response::into_inner)
    };

    assert_eq!(check("bridges: [{name: web}]").await.unwrap().notes, ["a note"]);
    let lag = check("lags: [{name: l, members: [{host: gw-a, interface: e}]}]").await;
    assert_eq!(lag.unwrap().refusal, "no lags here");
    let invalid = check("accessPorts: [{name: p, bridge: web}]").await.unwrap_err();
    assert_eq!(failure(invalid).reason, ErrorReason::SiteInvalid);
}
