//! Tests of oversized requests and responses.

use std::collections::BTreeSet;

use bridge_model::preflight::capacity::DOCUMENT_BYTES;
use bridge_model::preflight::truncation;
use bridge_model::replicated::{Action, Author};
use bridge_model::site;
use bridge_model::topology::{Bridge, Topology};
use prost::Message as _;
use proto::limits::{ANSWER_BYTES, ANSWER_BYTES_HEADER, APPLY_REQUEST_BYTES, REQUEST_BYTES};
use proto::v1::{self, ErrorReason};
use tonic::{Code, Request};

use super::super::Backend as _;
use super::super::testing::{TestServer, document, failure, name, serve};

/// A response size limit, in bytes, that is too small for a thousand objects.
const SMALL: usize = 16 << 10;

fn small<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(ANSWER_BYTES_HEADER, SMALL.into());
    request
}

fn bridges(count: usize) -> Topology {
    let bridge = |at| name(&format!("{at:063}"));
    let bridges = (0..count).map(|at| (bridge(at), Bridge::new(bridge(at)))).collect();
    Topology { bridges, ..Topology::default() }
}

/// Stores a site directly, bypassing the checks before a proposal, as if an older release had stored it.
fn store(served: &TestServer, site: Topology) -> u64 {
    served.member.command(Action::Restore(Box::new(site)), Author::default(), None).0
}

fn links(count: usize) -> String {
    let link = |vid| format!("{{gatewayBridge: gw, vid: {vid}, bridge: web, join: true}}");
    let links = (1..=count).map(link).collect::<Vec<_>>().join(", ");
    format!(
        "bridges: [{{name: web, vni: 7}}]\ngatewayBridges: [{{name: gw}}]\nvlanLinks: [{links}]"
    )
}

#[tokio::test]
async fn responses_for_a_large_site_fit_the_default_grpc_size_limit() {
    let served = serve().await;
    let mut client = served.config.clone();
    let first = store(&served, bridges(1));
    let site = bridges(30_000);
    store(&served, site.clone());

    let history = client.list_revisions(v1::ListRevisionsRequest::default()).await.unwrap();
    assert_eq!(history.get_ref().revisions.len(), 2);
    assert!(history.get_ref().encoded_len() > ANSWER_BYTES * 9 / 10);

    let mut pieces = client.export_stream(v1::ExportRequest {}).await.unwrap().into_inner();
    let mut exported = Vec::new();
    while let Some(piece) = pieces.message().await.unwrap() {
        exported.push(piece.document);
    }
    assert!(exported.len() > 1 && exported.concat() == truncation::export(&site));

    let back = v1::RollbackRequest { to_revision: first, ..Default::default() };
    let answer = client.rollback(back).await.unwrap().into_inner();
    assert_eq!(answer.differences.len() + answer.omitted.unwrap().removed as usize, 29_999);
}

#[tokio::test]
async fn omitted_differences_are_counted_and_can_be_paged() {
    let served = serve().await;
    let mut client = served.config.clone().max_decoding_message_size(SMALL);
    let request = document(&site::to_yaml(&bridges(1000)));

    let plan = v1::ApplyRequest { validate_only: true, ..request.clone() };
    let plan = client.apply(small(plan)).await.unwrap().into_inner();
    assert_eq!(plan.omitted.unwrap().page_token, "");
    let answer = client.apply(small(request)).await.unwrap().into_inner();

    let omitted = answer.omitted.unwrap();
    assert_eq!(answer.differences.len() + omitted.added as usize, 1000);
    assert!(
        answer.notes.last().unwrap().contains(&omitted.added.to_string()),
        "{:?}",
        answer.notes
    );
    let (mut all, mut page_token) = (answer.differences, omitted.page_token);
    while !page_token.is_empty() {
        let request = v1::ListRevisionsRequest { page_token, ..Default::default() };
        let mut page = client.list_revisions(small(request)).await.unwrap().into_inner();
        all.append(&mut page.revisions[0].differences);
        page_token = page.next_page_token;
    }
    let expected = Topology::default().diff(&bridges(1000));
    assert_eq!(all, expected.iter().map(Into::into).collect::<Vec<v1::Difference>>());
}

#[tokio::test]
async fn list_page_ends_at_the_response_size_limit() {
    let served = serve().await;
    let mut client = served.config.clone().max_decoding_message_size(SMALL);
    store(&served, bridges(1000));

    let (mut names, mut page_token) = (BTreeSet::new(), String::new());
    loop {
        let kind = v1::ResourceKind::Bridge.into();
        let request =
            v1::ListResourcesRequest { kind, page_size: 1000, page_token, ..Default::default() };
        let page = client.list_resources(small(request)).await.unwrap().into_inner();
        assert!(page.resources.into_iter().all(|resource| names.insert(resource.name)));
        page_token = page.next_page_token;
        if page_token.is_empty() {
            break;
        }
    }
    assert_eq!(names.len(), 1000);
}

#[tokio::test]
async fn capacity_limit_refuses_growth_but_lets_an_oversized_site_shrink() {
    let served = serve().await;
    let prune = |count| v1::ApplyRequest { prune: true, ..document(&links(count)) };
    served.apply(prune(126)).await.unwrap();
    let entries = served.member.status().last_index;

    let request_id = "r1".to_owned();
    let refused = served.apply(v1::ApplyRequest { request_id, ..prune(127) }).await.unwrap_err();

    assert_eq!(refused.reason, ErrorReason::LimitExceeded);
    assert_eq!(refused.metadata["limit"], "126");
    assert_eq!(served.member.status().last_index, entries);
    let to_revision = store(&served, site::parse("stored", &links(200)).unwrap());
    served.apply(document("bridges: [{name: unrelated}]")).await.unwrap();
    served.apply(prune(199)).await.unwrap();
    assert_eq!(served.apply(prune(200)).await.unwrap_err().reason, ErrorReason::LimitExceeded);
    let back = v1::RollbackRequest { to_revision, ..Default::default() };
    served.config.clone().rollback(back).await.unwrap();
}

#[tokio::test]
async fn oversized_request_error_states_the_limit() {
    let served = serve().await;
    let mut client = served.config.clone();
    let says = |message: &str, limit: usize| {
        assert!(message.contains(&limit.to_string()), "{limit}: {message}");
    };

    let status = client.apply(document(&"#".repeat(DOCUMENT_BYTES + 1))).await.unwrap_err();
    says(&failure(status).message, DOCUMENT_BYTES);
    let status = client.apply(document(&"#".repeat(APPLY_REQUEST_BYTES))).await.unwrap_err();
    assert_eq!(status.code(), Code::OutOfRange);
    says(status.message(), APPLY_REQUEST_BYTES);
    let name = "x".repeat(REQUEST_BYTES);
    let status = client.get_resource(v1::GetResourceRequest { name }).await.unwrap_err();
    says(status.message(), REQUEST_BYTES);
    for (target, limit) in [("/v1:apply", APPLY_REQUEST_BYTES), ("/v1/bridges", REQUEST_BYTES)] {
        let (code, _, body) = served.http(&format!("POST {target}"), &" ".repeat(limit + 1)).await;
        assert_eq!(code, 400);
        says(body["error"]["message"].as_str().unwrap(), limit);
    }
    served.apply(document("bridges: [{name: web}]")).await.unwrap();
}
