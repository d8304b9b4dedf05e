//! Tests of updates and documents by clients that do not know every key.

use bridge_model::site;
use proto::v1;
use serde_json::json;
use tonic::Request;

use super::super::Backend as _;
use super::super::testing::{TestServer, document, serve};

const PLAIN: &str = "bridges: [{name: web}]\naccessPorts: [{name: p, bridge: web KEYS}]";

async fn guarded() -> TestServer {
    let served = serve().await;
    served.apply(document(&PLAIN.replace(" KEYS", ""))).await.unwrap();
    let before = served.member.state();
    served
        .apply(document(&PLAIN.replace(" KEYS", ", isolated: true, sourceGuard: any")))
        .await
        .unwrap();
    *served.member.lagging.lock() = Some(before);
    served
}

fn keys(served: &TestServer) -> [bool; 3] {
    let text = site::to_yaml(&served.member.state().topology);
    ["edited", "isolated", "sourceGuard"].map(|key| text.contains(key))
}

#[tokio::test]
async fn update_keeps_the_keys_that_its_client_cannot_see() {
    for (mask, isolated, expected) in [
        (&[][..], None, [true, true, true]),
        (&[], Some(false), [true, false, true]),
        (&["*"], None, [true, true, true]),
        (&["description", "sourceGuard"], None, [true, true, false]),
    ] {
        let served = guarded().await;
        let port = v1::AccessPort { bridge: "web".into(), isolated, ..Default::default() };
        let resource = v1::Resource {
            name: "accessPorts/p".into(),
            description: "edited".into(),
            spec: Some(v1::resource::Spec::AccessPort(port)),
            ..Default::default()
        };
        let paths = mask.iter().map(ToString::to_string).collect();
        let request = v1::UpdateResourceRequest {
            resource: Some(resource),
            update_mask: Some(pbjson_types::FieldMask { paths }),
            ..Default::default()
        };

        let answer = served.config.clone().update_resource(Request::new(request)).await.unwrap();

        assert_eq!(keys(&served), expected, "{mask:?}");
        assert_eq!(answer.get_ref().notes[0].contains("source_guard"), expected[2], "{answer:?}");
    }
}

#[tokio::test]
async fn user_agent_says_which_keys_a_client_knows() {
    for (agent, is_kept) in
        [("sluice/0.4.0 tonic/0.14", false), ("curl/8", false), ("sluice/0.3.1", true)]
    {
        let served = guarded().await;
        let body = json!({"description": "edited", "accessPort": {"bridge": "web"}}).to_string();

        served.http(&format!("PATCH /v1/accessPorts/p\nuser-agent: {agent}"), &body).await;

        assert_eq!(keys(&served), [true, is_kept, is_kept], "{agent}");
    }
}

#[tokio::test]
async fn document_keeps_the_keys_that_its_client_cannot_see_unless_it_names_them() {
    for (agent, written, expected) in [
        ("sluice/0.3.1", "", [true, true, true]),
        ("sluice/0.3.1", ", isolated: false", [true, false, true]),
        ("sluice/0.3.1", ", sourceGuard: off", [true, true, false]),
        ("sluice/0.4.0", "", [true, false, false]),
    ] {
        for prune in [false, true] {
            let served = guarded().await;
            let text = PLAIN.replace(" KEYS", &format!(", description: edited{written}"));
            let body = json!({ "document": text, "prune": prune }).to_string();

            let (.., answer) =
                served.http(&format!("POST /v1:apply\nuser-agent: {agent}"), &body).await;

            assert_eq!(keys(&served), expected, "{agent} {written}: {answer}");
            let is_kept = expected[1] || expected[2];
            assert_eq!(answer["notes"].to_string().contains("these keys stay"), is_kept);
            // A text without the kept keys must not become the site file.
            assert_eq!(*served.host.offered.lock() == Some(text), !is_kept);
        }
    }
}

#[tokio::test]
async fn document_of_an_old_client_keeps_the_vnis_of_a_tunnel() {
    let served = serve().await;
    let text = "tunnelZones: [{name: dc, kind: vxlan}]\ntunnels: [{name: hv, zone: dc, remote: 192.0.2.9}]";
    served.apply(document(&text.replace("2.9", "2.9, vnis: all"))).await.unwrap();

    let unedited = served.apply(document(text)).await.unwrap();
    let cleared = served.apply(document(&text.replace("2.9", "2.9, vnis: none"))).await.unwrap();

    assert_eq!([unedited.differences.len(), cleared.differences.len()], [0, 1]);
}
