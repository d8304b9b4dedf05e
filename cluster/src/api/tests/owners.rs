//! Tests of owners in the API.

use bridge_model::replicated::Scope;
use cluster_security::Caller;
use proto::v1::ErrorReason;
use proto::v1::gateway_config_server::GatewayConfig as _;
use proto::{replicated, v1};
use serde_json::json;

use super::super::testing::{TestServer, document, serve};
use super::super::{Backend as _, ConfigService};

const OWN: &str = "gatewayBridges: [{name: gw}]\nbridges: [{name: web}]";
const NET: &str = "bridges: [{name: net}]\nvlanLinks: [{gatewayBridge: gw, vid: 100, bridge: net}]";

fn pruning(owner: &str, text: &str) -> v1::ApplyRequest {
    v1::ApplyRequest { owner: owner.to_owned(), prune: true, ..document(text) }
}

/// A server with a person's objects and Neutron's.
async fn shared() -> TestServer {
    let served = serve().await;
    served.apply(pruning("", OWN)).await.unwrap();
    served.apply(pruning("neutron", NET)).await.unwrap();
    served
}

async fn export(served: &TestServer) -> String {
    served.config.clone().export(v1::ExportRequest {}).await.unwrap().into_inner().document
}

#[tokio::test]
async fn outdated_export_neither_undoes_a_controllers_changes_nor_is_refused() {
    let served = shared().await;
    let old = export(&served).await;
    served.apply(pruning("neutron", "bridges: [{name: net, vni: 7}]")).await.unwrap();

    let edited = served.apply(pruning("", &old.replace("name: web", "name: db"))).await.unwrap();
    let foreign =
        served.apply(pruning("", &old.replace("vid: 100", "vid: 101"))).await.unwrap_err();

    let objects: Vec<_> = edited.differences.iter().map(|it| it.object.as_str()).collect();
    assert_eq!(objects, ["bridges/db", "bridges/web"]);
    assert_eq!(
        (foreign.reason, &*foreign.metadata["owner"]),
        (ErrorReason::ResourceExists, "neutron")
    );
}

#[tokio::test]
async fn owners_survive_an_export_and_a_snapshot() {
    let (served, other) = (shared().await, serve().await);
    let (state, exported) = (served.member.state(), export(&served).await);

    other.apply(pruning("", &exported)).await.unwrap_err();
    other.apply(v1::ApplyRequest { force: true, ..pruning("", &exported) }).await.unwrap();

    assert_eq!(other.member.state().topology, state.topology);
    assert_eq!(replicated::decode_state(&replicated::encode_state(&state)).unwrap(), *state);
}

#[tokio::test]
async fn edited_site_file_blocks_all_but_a_controllers_own_objects() {
    let served = shared().await;
    *served.host.edited.lock() = true;
    let of_neutron = |text| v1::ApplyRequest { owner: "neutron".to_owned(), ..document(text) };

    served.apply(of_neutron("bridges: [{name: more}]")).await.unwrap();
    let unowned = served.apply(of_neutron("bridges: [{name: web, vni: 7}]")).await.unwrap_err();

    assert_eq!(unowned.reason, ErrorReason::SiteFileChanged);
}

#[tokio::test]
async fn rest_takes_owner_and_force() {
    let served = shared().await;
    let body = json!({ "bridge": { "vni": 7 } }).to_string();
    let delete = json!({ "delete": { "name": "vlanLinks/gw/100", "owner": "neutron" } });
    let batch = |owner: &str| json!({ "owner": owner, "steps": [delete] }).to_string();

    for (head, body, code) in [
        ("PATCH /v1/bridges/net?updateMask=vni&requestId=1", body.clone(), 409),
        ("PATCH /v1/bridges/net?updateMask=vni&force", body.clone(), 200),
        ("PATCH /v1/bridges/new?allowMissing&owner=ci", body.replace('7', "8"), 200),
        ("DELETE /v1/bridges/new?owner=neutron", String::new(), 409),
        ("DELETE /v1/bridges/new?owner=a%20b", String::new(), 400),
        ("POST /v1:batchChange", batch(""), 400),
        ("POST /v1:batchChange", batch("neutron"), 200),
    ] {
        let (found, _, answer) = served.http(head, &body).await;
        assert_eq!(found, code, "{head}: {answer}");
    }

    let (_, _, listed) = served.http("GET /v1/bridges?owner=neutron", "").await;
    let [net] = listed["resources"].as_array().unwrap().as_slice() else { panic!("{listed}") };
    assert_eq!((&net["owner"], &net["bridge"]["vni"]), (&json!("neutron"), &json!(7)));
}

#[tokio::test]
async fn watch_of_an_owner_reports_a_takeover_as_a_removal() {
    let served = shared().await;
    let request = v1::WatchRequest { owner: "neutron".to_owned(), ..Default::default() };
    let mut events = served.config.clone().watch(request).await.unwrap().into_inner();
    let takeover = document("bridges: [{name: more}, {name: net}]");
    served.apply(v1::ApplyRequest { force: true, ..takeover }).await.unwrap();

    for (name, removed) in
        [("bridges/net", false), ("vlanLinks/gw/100", false), ("", false), ("bridges/net", true)]
    {
        let event = events.message().await.unwrap().unwrap();
        assert_eq!((&*event.resource.unwrap_or_default().name, event.removed), (name, removed));
    }
}

#[tokio::test]
async fn repeated_request_notes_that_its_object_is_gone() {
    let served = serve().await;
    let create = v1::ApplyRequest { request_id: "1".to_owned(), ..document(OWN) };
    served.apply(create.clone()).await.unwrap();
    assert!(served.apply(create.clone()).await.unwrap().notes.is_empty());
    served.http("DELETE /v1/bridges/web", "").await;

    let notes = served.apply(create).await.unwrap().notes;

    assert!(notes.concat().contains("bridges/web has changed since"), "{notes:?}");
}

#[tokio::test]
async fn prune_spares_the_owners_objects_that_its_credential_may_not_change() {
    const HANDED: &str = "tunnels: [{name: hv, zone: dc, remote: 192.0.2.9, vnis: 100-199}]\n\
        vlans: [{vid: 100-101, vni: '{vid}'}, {vid: 300}]";
    for (limit, gone) in [
        ("vids=100-199", "bridges/vlan101 vlanLinks/gw/101"),
        (
            "kinds=bridges,vlanLinks",
            "bridges/vlan101 bridges/vlan300 vlanLinks/gw/101 vlanLinks/gw/300",
        ),
    ] {
        let served = serve().await;
        served
            .apply(document(&format!("{OWN}\ntunnelZones: [{{name: dc, kind: vxlan}}]")))
            .await
            .unwrap();
        served.apply(pruning("tenant", HANDED)).await.unwrap();
        let (_stop, stopping) = tokio::sync::watch::channel(false);
        let service =
            ConfigService::new(served.member.clone(), served.host.clone(), None, stopping);
        let mut request = tonic::Request::new(pruning("", "vlans: [{vid: 100, vni: 100}]"));
        let scope = Scope::from_terms(["owner=tenant", limit]).unwrap();
        let mut caller = Caller::local("tenant");
        caller.scope = scope;
        request.extensions_mut().insert(caller);

        let answer = service.apply(request).await.unwrap().into_inner();

        let objects: Vec<_> = answer.differences.iter().map(|it| it.object.as_str()).collect();
        assert_eq!(objects.join(" "), gone);
    }
}
