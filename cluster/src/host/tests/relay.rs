//! Tests of reads relayed between real members.

use axum::Extension;
use bridge_model::replicated::ApiRole;
use cluster_security::Caller;
use prost::Message as _;
use prost::bytes::Bytes;
use proto::limits::{HOST_HEADER, RELAYED_ANSWER_BYTES};
use proto::v1::ErrorReason;
use proto::v1::gateway_cluster_client::GatewayClusterClient;
use tonic::service::Routes;
use tonic::{Request, Status};

use super::clients::{Idle, Remote, certificate, with_certificate};
use super::*;
use crate::api::{Api, ReadTarget};
use crate::host::Call;

const STATUS: &str = "/sluice.v1.GatewayState/GetStatus";
const PORTS: &str = "/sluice.v1.GatewayState/ListPorts";
const CAPTURE: &str = "/sluice.v1.GatewayCapture/Capture";
const TRANSFER: &str = "/sluice.v1.GatewayCluster/TransferLeader";

async fn api(host: &Host, routes: Routes) -> Api {
    Api::new(Arc::new(host.cluster().clone()), Arc::new(Idle), None, |_| routes, &[]).await.unwrap()
}

/// Returns test routes: `GetStatus` fails with its caller's name and role, `ListPorts` returns an oversized response,
/// and `Capture` streams its caller's name twice and then fails.
fn probes() -> Routes {
    let who = async |Extension(caller): Extension<Caller>| {
        let failure =
            Failure::new(ErrorReason::Internal, format!("{} {}", caller.name, caller.role));
        Status::from(failure).into_http::<axum::body::Body>()
    };
    let long = async |request: axum::extract::Request| {
        let answer = tower::service_fn(|_: Request<v1::GetStatusRequest>| async {
            let host = "x".repeat(RELAYED_ANSWER_BYTES);
            Ok::<_, Status>(tonic::Response::new(v1::Status { host, ..v1::Status::default() }))
        });
        let codec = tonic_prost::ProstCodec::<v1::Status, v1::GetStatusRequest>::default();
        tonic::server::Grpc::new(codec).unary(answer, request).await
    };
    let stream = async |Extension(caller): Extension<Caller>, request: axum::extract::Request| {
        let message = v1::CaptureResponse { host: caller.name, ..Default::default() };
        let answer = tower::service_fn(move |_: Request<v1::CaptureRequest>| {
            let end = Status::from(Failure::new(ErrorReason::Internal, "the end"));
            let all = vec![Ok(message.clone()), Ok(message.clone()), Err(end)];
            std::future::ready(Ok::<_, Status>(tonic::Response::new(tokio_stream::iter(all))))
        });
        let codec = tonic_prost::ProstCodec::<v1::CaptureResponse, v1::CaptureRequest>::default();
        tonic::server::Grpc::new(codec).server_streaming(answer, request).await
    };
    let router = Routes::default().into_axum_router().route(CAPTURE, axum::routing::post(stream));
    router.route(STATUS, axum::routing::post(who)).route(PORTS, axum::routing::post(long)).into()
}

fn alice(role: ApiRole) -> Caller {
    Caller::new("alice", role)
}

async fn refusal(from: &Api, role: ApiRole, host: &str, method: &str) -> Failure {
    let reading = ReadTarget { caller: &alice(role), host, method };
    let answer = from.relay().read::<v1::Status>(reading, &v1::GetStatusRequest {}).await;
    Failure::from_status(&answer.unwrap_err()).unwrap()
}

/// Returns the messages of a relayed capture, and the text of the error that ends it.
async fn captured(from: &Api, role: ApiRole, host: &str) -> (Vec<String>, String) {
    let call = Call { caller: alice(role), method: CAPTURE.into(), request: Bytes::new() };
    let mut replies = match from.relay().open(host, call) {
        Ok(replies) => replies,
        Err(failure) => return (Vec::new(), failure.message),
    };
    let mut messages = Vec::new();
    loop {
        match replies.recv().await.unwrap() {
            Ok(message) => messages.push(v1::CaptureResponse::decode(message).unwrap().host),
            Err(status) => return (messages, status.message().to_owned()),
        }
    }
}

async fn joined(founder: &Host, label: &str, role: v1::MemberRole) -> Host {
    let is_witness = role == v1::MemberRole::Witness;
    let own = if is_witness { MemberRole::Witness } else { MemberRole::Gateway };
    let host = Host::with(label, |options| options.role = own).await;
    host.settled().await;
    host.join(&founder.token(role).await.unwrap()).await.unwrap();
    host
}

#[tokio::test(flavor = "multi_thread")]
async fn relayed_reads_use_the_clients_role_and_explain_failures() {
    let gateway = founder().await;
    let witness = joined(&gateway, "w-1", v1::MemberRole::Witness).await;
    let compute = joined(&gateway, "cn-1", v1::MemberRole::Host).await;
    let knows_all = |host: &&Host| host.cluster().state().members.iter().count() == 3;
    until("three members", || [&gateway, &witness, &compute].iter().all(knows_all)).await;
    let remote = Remote::of(&gateway).await;
    let of_gateway = api(&gateway, probes()).await;
    let of_witness = api(&witness, Routes::default()).await;
    let of_compute = api(&compute, Routes::default()).await;

    let channel = remote.channel(with_certificate(&certificate(&gateway).await));
    for host in ["gw-a", "w-1", "cn-1"] {
        let mut request = Request::new(v1::GetClusterRequest {});
        request.metadata_mut().insert(HOST_HEADER, host.parse().unwrap());
        let answer = GatewayClusterClient::new(channel.clone()).get_cluster(request).await.unwrap();
        assert_eq!(answer.metadata().get(HOST_HEADER).unwrap(), host);
        assert_eq!(answer.get_ref().member, host);
    }

    for (from, role, seen) in [
        (&of_witness, ApiRole::Viewer, "alice via w-1 viewer"),
        (&of_witness, ApiRole::Admin, "alice via w-1 admin"),
        (&of_compute, ApiRole::Admin, "alice via cn-1 provisioner"),
        (&of_gateway, ApiRole::Viewer, "alice viewer"),
    ] {
        assert_eq!(refusal(from, role, "gw-a", STATUS).await.message, seen);
    }

    let mut limited = alice(ApiRole::Provisioner);
    limited.scope.gateway_bridges.insert(name("gw"));
    let target = ReadTarget { caller: &limited, host: "gw-a", method: STATUS };
    let seen = of_witness.relay().read::<v1::Status>(target, &v1::GetStatusRequest {}).await;
    assert_eq!(seen.unwrap_err().message(), "alice via w-1 viewer");

    for (host, method, reason, words) in [
        ("gw-z", STATUS, ErrorReason::ResourceNotFound, "no member \"gw-z\""),
        ("w-1", STATUS, ErrorReason::FieldInvalid, "w-1 is a witness"),
        ("gw-a", TRANSFER, ErrorReason::FieldInvalid, "cannot be addressed"),
        ("gw-a", PORTS, ErrorReason::LimitExceeded, "16 MiB"),
        ("", TRANSFER, ErrorReason::RoleInsufficient, "needs admin"),
    ] {
        let refused = refusal(&of_compute, ApiRole::Viewer, host, method).await;
        assert_eq!(refused.reason, reason, "{refused}");
        assert!(refused.message.contains(words), "{refused}");
    }

    // The responding member repeats the checks instead of trusting the relaying member.
    let to = gateway.cluster().state().members.by_name(&name("gw-a")).unwrap().clone();
    let call =
        Call { caller: alice(ApiRole::Admin), method: TRANSFER.into(), request: Bytes::new() };
    let refused = witness.cluster().relay(&to, call).await.unwrap_err();
    assert!(refused.message().contains("cannot be addressed"), "{refused}");

    compute.cluster().stop().await;
    let refused = refusal(&of_gateway, ApiRole::Viewer, "cn-1", STATUS).await;
    assert_eq!(refused.reason, ErrorReason::MemberUnreachable, "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn relayed_stream_needs_the_role_on_both_members() {
    let gateway = founder().await;
    let witness = joined(&gateway, "w-1", v1::MemberRole::Witness).await;
    let compute = joined(&gateway, "cn-1", v1::MemberRole::Host).await;
    let knows_all = |host: &&Host| host.cluster().state().members.iter().count() == 3;
    until("three members", || [&gateway, &witness, &compute].iter().all(knows_all)).await;
    let of_gateway = api(&gateway, probes()).await;
    let of_witness = api(&witness, Routes::default()).await;
    let of_compute = api(&compute, Routes::default()).await;

    let (messages, end) = captured(&of_witness, ApiRole::Admin, "gw-a").await;
    assert_eq!(messages, ["alice via w-1"; 2]);
    assert_eq!(end, "the end");

    for (from, role, host, words) in [
        (&of_witness, ApiRole::Viewer, "gw-a", "needs admin"),
        (&of_witness, ApiRole::Provisioner, "gw-a", "needs admin"),
        (&of_compute, ApiRole::Admin, "gw-a", "cn-1 has the role host"),
        (&of_gateway, ApiRole::Admin, "w-1", "w-1 is a witness"),
    ] {
        let (messages, end) = captured(from, role, host).await;
        assert!(messages.is_empty() && end.contains(words), "{end}");
    }

    // The responding member repeats the checks instead of trusting the relaying member.
    let to = gateway.cluster().state().members.by_name(&name("gw-a")).unwrap().clone();
    for (from, role, method, words) in [
        (&witness, ApiRole::Viewer, CAPTURE, "needs admin"),
        (&compute, ApiRole::Admin, CAPTURE, "needs admin"),
        (&witness, ApiRole::Admin, TRANSFER, "cannot be addressed"),
    ] {
        let call = Call { caller: alice(role), method: method.into(), request: Bytes::new() };
        let (replies, _receiver) = tokio::sync::mpsc::channel(4);
        let refused = from.cluster().relay_stream(&to, call, &replies).await.unwrap_err();
        assert!(refused.message().contains(words), "{refused}");
    }
}
