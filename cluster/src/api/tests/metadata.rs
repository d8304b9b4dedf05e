//! Tests of descriptions and labels in the API, the log and the history.

use bridge_model::site;
use proto::{replicated, v1};
use serde_json::json;

use super::super::Backend as _;
use super::super::testing::{document, serve};

#[tokio::test]
async fn labels_and_description_survive_update_list_export_and_rollback() {
    let served = serve().await;
    let (text, labels) = ("\"Web\"\ttier\n\u{202e}é", json!({ "x.io/owner": "net ops", "n": "1" }));
    let body = json!({
        "name": "bridges/web", "bridge": { "vni": 7 }, "description": text, "labels": labels,
    });
    let (code, _, made) = served.http("POST /v1/bridges", &body.to_string()).await;
    assert_eq!(code, 201, "{made}");
    let first = served.member.state();

    let patch = json!({ "labels": { "n": "2", "ignored": "x" } }).to_string();
    let (_, _, changed) = served.http("PATCH /v1/bridges/web?updateMask=labels.n", &patch).await;
    let patch = json!({ "bridge": { "vni": 8 } }).to_string();
    served.http("PATCH /v1/bridges/web?updateMask=vni", &patch).await;

    assert_eq!(changed["differences"][0]["fields"][0]["field"], "labels", "{changed}");
    assert_ne!(changed["resource"]["etag"], made["resource"]["etag"]);
    let (_, _, listed) = served.http("GET /v1/bridges", "").await;
    let web = &listed["resources"][0];
    assert_eq!((&web["description"], &web["bridge"]["vni"]), (&json!(text), &json!(8)));
    assert_eq!(web["labels"], json!({ "x.io/owner": "net ops", "n": "2" }));

    let (_, _, exported) = served.http("GET /v1:export", "").await;
    let exported = exported["document"].as_str().unwrap();
    assert_eq!(site::parse("export", exported).unwrap(), *served.member.state().topology);
    assert_eq!(served.apply(document(exported)).await.unwrap().differences, []);

    // A snapshot holds the site and the history that a rollback needs.
    let state = served.member.state();
    assert_eq!(replicated::state("state", &(&*state).into()).unwrap(), *state);
    let request = v1::RollbackRequest { to_revision: first.revision.0, ..Default::default() };
    served.config.clone().rollback(request).await.unwrap();
    assert_eq!(served.member.state().topology, first.topology);
}

#[tokio::test]
async fn label_selector_applies_across_listing_pages() {
    let served = serve().await;
    let site =
        "bridges: [{name: a, labels: {env: x}}, {name: b}, {name: c, labels: {env: x}}, {name: d}]";
    served.apply(document(site)).await.unwrap();
    let list = "GET /v1/bridges?labelSelector=env%3Dx&pageSize=1";

    let (_, _, first) = served.http(list, "").await;
    let token = first["nextPageToken"].as_str().unwrap();
    let (_, _, last) = served.http(&format!("{list}&pageToken={token}"), "").await;

    assert_eq!(first["resources"][0]["name"], "bridges/a");
    assert_eq!(last["resources"][0]["name"], "bridges/c");
    assert_eq!(last["nextPageToken"], "");
    let (code, _, refused) = served.http("GET /v1/bridges?labelSelector=%3Dx", "").await;
    assert!(code == 400 && refused.to_string().contains("label_selector"), "{refused}");
}

#[tokio::test]
async fn metadata_is_removed_when_its_object_is_replaced_or_deleted() {
    let served = serve().await;
    let described = "bridges: [{name: web, description: Web tier}]";
    served.apply(document(described)).await.unwrap();

    let whole = v1::ApplyRequest { prune: true, ..document("bridges: [{name: web}]") };
    let cleared = served.apply(whole).await.unwrap();
    assert_eq!(cleared.differences[0].text, r#"~ bridges/web   description "Web tier" -> none"#);
    assert!(served.member.state().topology.metadata.is_empty());

    served.apply(document(described)).await.unwrap();
    assert_eq!(served.http("DELETE /v1/bridges/web", "").await.0, 200);
    assert!(served.member.state().topology.metadata.is_empty());
}

#[tokio::test]
async fn invalid_description_or_label_error_names_the_field() {
    let served = serve().await;
    for (field, value) in
        [("description", json!("x".repeat(4097))), ("labels", json!({ "a=b": "c" }))]
    {
        let body = json!({ "name": "bridges/web", "bridge": {}, field: value });

        let (code, _, answer) = served.http("POST /v1/bridges", &body.to_string()).await;

        assert_eq!(code, 400, "{answer}");
        assert!(answer.to_string().contains(&format!("resource.{field}")), "{answer}");
    }
}
