//! Tests of updates by clients that do not know every key.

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
