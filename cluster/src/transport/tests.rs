//! Tests of connections between members over TCP and TLS.

use std::assert_matches;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{ClusterId, NodeId, WallTime};
use cluster_raft::transport::{CallError, Callee, Handler, Lane, MESSAGE_BYTES, Transport};
use cluster_security::files::KeyDirectory;
use cluster_security::identity::MemberIdentity;
use cluster_security::pki::{Ca, Root};
use cluster_security::reload::Material;
use cluster_security::tls;
use proto::cluster::peer_client::PeerClient;
use proto::cluster::{PeerRequest, PeerResponse, peer_error, peer_response};
use sha2::{Digest as _, Sha256};
use tokio::net::TcpListener;
use tonic::Code;
use tonic::service::Routes;

use super::addresses::AddressBook;
use super::client::{self, GrpcTransport};
use super::server::{PeerHandler, PeerService, Serving, serve};

const CLUSTER: ClusterId = ClusterId([3; 16]);

fn now() -> WallTime {
    #[allow(clippy::disallowed_methods, reason = "TLS looks at the real clock")]
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    WallTime(u64::try_from(since.as_millis()).unwrap())
}

#[derive(Debug)]
struct Echo;

#[tonic::async_trait]
impl Handler for Echo {
    async fn handle(&self, _request: PeerRequest) -> PeerResponse {
        PeerResponse { message: None }
    }
}

impl PeerHandler for Echo {}

fn material(directory: &Path, ca: &Ca, node: u64) -> Arc<Material> {
    let keys = KeyDirectory::new(directory.join(node.to_string()));
    let key = keys.member_key().unwrap();
    let identity = MemberIdentity { cluster: CLUSTER, node: NodeId(node) };
    let request = key.signing_request().unwrap();
    let certificate = ca.issue_member(&request, identity, now()).unwrap();
    keys.save_member(&certificate, ca.certificate()).unwrap();
    Material::load(keys.member_paths()).unwrap()
}

fn caller(material: &Arc<Material>) -> GrpcTransport {
    let me = MemberIdentity::from_certificate(&material.certificate().unwrap()).unwrap().identity;
    GrpcTransport::new(Arc::clone(material), me, AddressBook::empty())
}

async fn listen(material: &Arc<Material>, node: u64, at: &str) -> (SocketAddr, Serving) {
    let listener = TcpListener::bind(at).await.unwrap();
    let address = listener.local_addr().unwrap();
    let config = tls::peer_server(material).unwrap();
    let knows = Arc::new(|node: NodeId, _| node != NodeId(9));
    let peer = PeerService::server(CLUSTER, NodeId(node), knows, Arc::new(Echo));
    (address, serve(listener, config, Arc::default(), Routes::new(peer)))
}

async fn call(
    transport: &GrpcTransport,
    address: SocketAddr,
    from: u64,
    to: u64,
) -> Result<PeerResponse, CallError> {
    let (node, address) = (NodeId(to), address.to_string());
    let callee = Callee { node, address, lane: Lane::Control };
    let cluster_id = CLUSTER.0.to_vec().into();
    let request = PeerRequest { cluster_id, from, to, message: None };
    transport.call(&callee, request, Duration::from_secs(10)).await
}

#[tokio::test]
async fn members_reconnect_and_false_identities_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    let ca = Ca::generate(Root::Peer, CLUSTER, now()).unwrap();
    let one = material(directory.path(), &ca, 1);
    let two = material(directory.path(), &ca, 2);
    let (address, serving) = listen(&two, 2, "127.0.0.1:0").await;
    let transport = caller(&one);

    assert_eq!(call(&transport, address, 1, 2).await, Ok(PeerResponse::default()));

    let liar = call(&transport, address, 5, 2).await;
    assert_matches!(liar, Err(CallError::Refused { .. }));
    let other = call(&transport, address, 1, 3).await;
    assert!(other.as_ref().is_err_and(|why| why.to_string().contains("member/3")), "{other:?}");

    let elsewhere = Ca::generate(Root::Peer, CLUSTER, now()).unwrap();
    let forged = material(&directory.path().join("forged"), &elsewhere, 1);
    assert!(call(&caller(&forged), address, 1, 2).await.is_err());

    let expelled = caller(&material(directory.path(), &ca, 9));
    let answer = call(&expelled, address, 9, 2).await.unwrap().message;
    let Some(peer_response::Message::Error(error)) = answer else { panic!("{answer:?}") };
    assert_eq!(error.reason(), peer_error::Reason::WrongSender);

    drop(serving);
    let mut gone = call(&transport, address, 1, 2).await;
    for _ in 0..50 {
        if gone.is_err() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
        gone = call(&transport, address, 1, 2).await;
    }
    assert_matches!(gone, Err(CallError::Unreachable { .. }));

    let (_, serving) = listen(&two, 2, &address.to_string()).await;
    let mut answer = call(&transport, address, 1, 2).await;
    for _ in 0..50 {
        if answer.is_ok() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
        answer = call(&transport, address, 1, 2).await;
    }
    assert_eq!(answer, Ok(PeerResponse::default()));
    drop(serving);
}

#[tokio::test]
async fn non_members_are_refused_before_decoding_and_their_connections_are_capped() {
    let directory = tempfile::tempdir().unwrap();
    let ca = Ca::generate(Root::Peer, CLUSTER, now()).unwrap();
    let two = material(directory.path(), &ca, 2);
    let (address, serving) = listen(&two, 2, "127.0.0.1:0").await;
    let pin: [u8; 32] = Sha256::digest(ca.certificate()).into();
    let config = tls::joiner(pin).unwrap();
    let stranger =
        || PeerClient::new(client::channel(&address.to_string(), config.clone()).unwrap());
    // The message is also oversized, which the server would only notice if it read it.
    let cluster_id = vec![0; MESSAGE_BYTES + 1].into();
    let large = PeerRequest { cluster_id, ..PeerRequest::default() };
    let refused = stranger().call(large).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated, "{refused}");

    let mut held = Vec::new();
    let mut answered = 0;
    for _ in 0..20 {
        let mut client = stranger();
        let answer = client.call(PeerRequest::default()).await.unwrap_err();
        answered += usize::from(answer.code() == Code::Unauthenticated);
        held.push(client);
    }
    // The first connection may or may not have released its slot by then.
    assert!((15..=16).contains(&answered), "{answered} of 20 strangers at once were let in");
    let one = material(directory.path(), &ca, 1);
    assert_eq!(call(&caller(&one), address, 1, 2).await, Ok(PeerResponse::default()));
    drop(serving);
}
