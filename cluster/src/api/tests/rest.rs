//! Tests of the REST API.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::time::timeout;

use super::super::testing::{document, serve};

const LIMIT: Duration = Duration::from_secs(20);

fn reason(answer: &Value) -> &str {
    answer["error"]["details"][0]["reason"].as_str().unwrap_or_default()
}

#[tokio::test]
async fn object_round_trips_as_json() {
    let served = serve().await;
    let body = json!({ "name": "bridges/web", "bridge": { "vni": 7 } }).to_string();

    let (code, _, made) = served.http("POST /v1/bridges?requestId=r1", &body).await;
    assert_eq!((code, made["resource"]["bridge"]["vni"].as_u64()), (201, Some(7)), "{made}");
    let (code, _, again) = served.http("POST /v1/bridges?requestId=r1", &body).await;
    assert_eq!((code, &again["revision"]), (201, &made["revision"]));
    let (code, _, exists) = served.http("POST /v1/bridges", &body).await;
    assert_eq!((code, reason(&exists)), (409, "RESOURCE_EXISTS"), "{exists}");
    assert_eq!(exists["error"]["status"], "ALREADY_EXISTS");

    let (code, headers, found) = served.http("GET /v1/bridges/web", "").await;
    assert_eq!((code, &found["bridge"]["vni"]), (200, &json!(7)));
    let etag = found["etag"].as_str().unwrap();
    assert!(headers.contains(&format!("etag: \"{etag}\"")), "{headers}");
    let body = json!({ "bridge": { "vni": 8, "mssClamp": true } }).to_string();
    let (code, _, changed) = served.http("PATCH /v1/bridges/web?updateMask=mssClamp", &body).await;
    assert_eq!(code, 200, "{changed}");
    assert_eq!(changed["resource"]["bridge"]["vni"], 7);
    assert_eq!(changed["resource"]["bridge"]["mssClamp"], true);
    let head = format!("DELETE /v1/bridges/web\nif-match: \"{etag}\"");
    let (code, _, stale) = served.http(&head, "").await;
    assert_eq!((code, reason(&stale)), (409, "ETAG_MISMATCH"));
    assert_eq!(served.http("DELETE /v1/bridges/web", "").await.0, 200);
    let (code, _, gone) = served.http("GET /v1/bridges/web", "").await;
    assert_eq!((code, reason(&gone)), (404, "RESOURCE_NOT_FOUND"));
    assert_eq!(gone["error"]["details"][0]["metadata"]["object"], "bridges/web");
}

#[tokio::test]
async fn multi_segment_object_name_maps_to_a_multi_segment_path() {
    let served = serve().await;
    let text = "bridges:\n  - name: web\ngatewayBridges:\n  - name: gw\n";
    let (code, _, applied) =
        served.http("POST /v1:apply\ncontent-type: application/yaml", text).await;
    assert_eq!(code, 200, "{applied}");
    let body =
        json!({ "vlanLink": { "gatewayBridge": "gw", "vid": 10, "bridge": "web" } }).to_string();

    let (code, _, made) = served.http("POST /v1/vlanLinks", &body).await;

    assert_eq!((code, &made["resource"]["name"]), (201, &json!("vlanLinks/gw/10")), "{made}");
    assert_eq!(served.http("GET /v1/vlanLinks/gw/10", "").await.0, 200);
    let (_, _, listed) = served.http("GET /v1/vlanLinks?pageSize=1", "").await;
    assert_eq!(listed["resources"][0]["name"], "vlanLinks/gw/10");
}

#[tokio::test]
async fn apply_batch_history_and_cluster_have_rest_routes() {
    let served = serve().await;
    let apply = json!({ "document": "bridges:\n  - name: web\n", "confirmTimeout": "60s" });
    let (code, _, applied) = served.http("POST /v1:apply", &apply.to_string()).await;
    assert_eq!((code, &applied["programmed"]), (200, &json!(true)), "{applied}");
    assert!(applied["confirmDeadline"].is_string());
    assert_eq!(served.http("POST /v1:confirm", "").await.0, 200);
    let (code, _, nothing) = served.http("POST /v1:rollback", "{}").await;
    assert_eq!((code, reason(&nothing)), (400, "NOTHING_TO_CONFIRM"));
    let steps = json!({ "steps": [
        { "create": { "resource": { "name": "bridges/mail", "bridge": {} } } },
        { "delete": { "name": "bridges/nobody" } },
    ]});
    let (code, _, refused) = served.http("POST /v1:batchChange", &steps.to_string()).await;
    assert_eq!(code, 404);
    assert_eq!(refused["error"]["details"][0]["metadata"]["step"], "1");
    let (_, _, listed) = served.http("GET /v1/revisions?pageSize=5", "").await;
    assert_eq!(listed["revisions"][0]["cause"], "CAUSE_CHANGE");
    let (_, _, exported) = served.http("GET /v1:export", "").await;
    assert!(exported["document"].as_str().unwrap().contains("web"));
    let (_, _, cluster) = served.http("GET /v1/cluster", "").await;
    assert_eq!(cluster["leader"], "gw-a");
    assert_eq!(served.http("GET /healthz", "").await.0, 200);
}

#[tokio::test]
async fn invalid_rest_requests_are_refused_and_change_nothing() {
    let served = serve().await;
    let body = json!({ "name": "bridges/web", "bridge": {} }).to_string();
    let check = async |head: &str, body: &str, code: u16, word: &str| {
        let (found, _, answer) = served.http(head, body).await;
        assert_eq!(found, code, "{head}: {answer}");
        assert!(answer["error"].to_string().contains(word), "{head}: {answer}");
        assert_eq!(answer["error"]["code"], code);
    };

    check("POST /v1/bridges?validateOnyl=true", &body, 400, "validateOnly").await;
    check("POST /v1/bridges?validateOnly=perhaps", &body, 400, "neither true nor false").await;
    check("POST /v1/hosts", &body, 400, "does not belong in hosts").await;
    check("POST /v1/bridges", "{", 400, "body").await;
    check("POST /v1/cities", &body, 404, "is not a collection").await;
    check("PATCH /v1/bridges/mail", &body, 400, "the path says bridges/mail").await;
    check("GET /v1/bridges?pageSize=many", "", 400, "pageSize").await;
    check("GET /v1/bridges/%ff", "", 400, "not UTF-8").await;
    check("GET /v2/bridges", "", 404, "/v2/bridges").await;
    let typo = json!({ "name": "bridges/typo", "bridge": { "agein": "60s" } }).to_string();
    check("POST /v1/bridges", &typo, 400, "bridge.agein: not known here: did you mean ageing?")
        .await;
    check("PATCH /v1/bridges/typo?allowMissing", &typo, 400, "did you mean ageing?").await;
    let steps = json!({ "steps": [{ "delete": { "nmae": "bridges/x" } }] }).to_string();
    check("POST /v1:batchChange", &steps, 400, "steps[0].delete.nmae").await;
    check("POST /v1:apply", r#"{"documents": ""}"#, 400, "did you mean document?").await;
    let document = json!({ "document": "nonsense: [" }).to_string();
    check("POST /v1:apply", &document, 400, "fieldViolations").await;
    let (code, _, _) = served.http("DELETE /v1/bridges", "").await;
    assert_eq!(code, 405);
    let (_, _, listed) = served.http("GET /v1/bridges", "").await;
    assert_eq!(listed["resources"], json!([]));
    let (code, _, planned) = served.http("POST /v1/bridges?validateOnly", &body).await;
    assert_eq!((code, &planned["differences"][0]["text"]), (200, &json!("+ bridges/web")));
}

#[tokio::test]
async fn watch_streams_json_lines_and_server_sent_events() {
    let served = serve().await;
    for (head, prefix) in [
        ("GET /v1:watch?kinds=bridges", "{"),
        ("GET /v1:watch?kinds=bridges\naccept: text/event-stream", "data: {"),
    ] {
        let stream = served.http_stream(head, "").await;
        let mut lines = BufReader::new(stream).lines();
        let mut next = async || loop {
            let line = timeout(LIMIT, lines.next_line()).await.unwrap().unwrap().unwrap();
            if let Some(json) = line.strip_prefix(prefix) {
                return serde_json::from_str::<Value>(&format!("{{{json}")).unwrap();
            }
        };
        while next().await["resource"].is_object() {}
        let bridge = format!("b{}", head.len());
        served.apply(document(&format!("bridges:\n  - name: {bridge}\n"))).await.unwrap();

        let event = next().await;

        assert_eq!(event["resource"]["name"], format!("bridges/{bridge}"), "{event}");
    }
}

#[tokio::test]
async fn no_leader_error_has_retry_after() {
    let served = serve().await;
    *served.member.cut_off.lock() = true;
    let body = json!({ "name": "bridges/web", "bridge": {} }).to_string();

    let (code, headers, refused) = served.http("POST /v1/bridges", &body).await;

    assert_eq!((code, reason(&refused)), (503, "NO_LEADER"), "{refused}");
    assert!(headers.contains("retry-after: 1"), "{headers}");
    let details = refused["error"]["details"].as_array().unwrap();
    let retry = details.iter().find_map(|detail| detail["retryDelay"].as_str());
    assert_eq!(retry, Some("1.000s"), "{refused}");
}

#[tokio::test]
async fn rest_request_never_gets_a_grpc_answer() {
    let served = serve().await;
    for (head, expected) in [
        ("POST /sluice.v1.GatewayConfig/Apply\ncontent-type: application/json", 404),
        ("GET /sluice.v1.GatewayConfig/Nothing", 404),
        ("GET /grpc.health.v1.Health/Check", 404),
        ("GET /nothing\nsluice-host: gw-b", 404),
        ("POST /v1:apply\ngrpc-timeout: 1n", 400),
    ] {
        let (code, headers, answer) = served.http(head, "").await;

        assert_eq!((code, &answer["error"]["code"]), (expected, &json!(expected)), "{headers}");
    }
}
