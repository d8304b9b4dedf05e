//! Tests of hosts' keys and certificates: ownership, renewal and invalidation.

use std::assert_matches;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Barrier;

use cluster_raft::transport::{Callee, Lane};
use cluster_security::files::KeyDirectory;
use cluster_security::identity::{API_DNS_NAME, MemberIdentity, key_digest, server_names};
use cluster_security::pki::{PrivateKey, Root};
use cluster_security::reload::Material;
use proto::cluster::{self, peer_error, peer_request, peer_response};
use proto::v1::ErrorReason;
use rustls_pki_types::CertificateDer;

use super::*;
use crate::host::certificates::renewal;
use crate::host::keys::Trust;

pub(super) const API: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// More than two thirds of a certificate's lifetime.
const MOST_OF_LIFETIME: Duration = Duration::from_secs(250 * 24 * 60 * 60);

pub(super) fn files(host: &Host) -> KeyDirectory {
    KeyDirectory::new(host.options.directory.join("tls"))
}

fn certificate(host: &Host) -> CertificateDer<'static> {
    files(host).load_member_certificate().unwrap().unwrap()
}

pub(super) async fn member(of: &Host, role: v1::MemberRole, label: &str) -> Host {
    let host = Host::new(label).await;
    host.settled().await;
    host.join(&of.token(role).await.unwrap()).await.unwrap();
    host
}

/// Sends a gossip request to `to` as `identity`, with the keys in `tls`, and returns the response.
async fn gossip_as(
    tls: &Path,
    identity: MemberIdentity,
    to: &Host,
) -> Option<peer_response::Message> {
    let wall = to.options.wall.clone();
    let transport = Trust::load(tls, &wall, AddressBook::empty()).unwrap().unwrap().transport();
    let callee = Callee {
        node: to.cluster().status().node,
        address: to.options.listen[0].to_string(),
        lane: Lane::Bulk,
    };
    let request = cluster::PeerRequest {
        cluster_id: identity.cluster.0.to_vec().into(),
        from: identity.node.0,
        to: callee.node.0,
        message: Some(peer_request::Message::Gossip(cluster::GossipRequest::default())),
    };
    transport.call(&callee, request, TIMEOUT).await.unwrap().message
}

fn is_refused(response: Option<&peer_response::Message>) -> bool {
    matches!(response, Some(peer_response::Message::Error(error))
        if error.reason() == peer_error::Reason::WrongSender)
}

#[tokio::test(flavor = "multi_thread")]
async fn member_certificate_is_accepted_only_if_its_key_is_in_the_member_list() {
    let a = founder().await;
    let b = member(&a, v1::MemberRole::Host, "gw-b").await;
    let state = a.cluster().state();
    let identity = MemberIdentity { cluster: state.cluster, node: b.cluster().status().node };
    until("the number of the new member", || b.cluster().status().node.0 > 1).await;
    let tls = files(&b).path().to_owned();
    let good = gossip_as(&tls, identity, &a).await;
    assert_matches!(good, Some(peer_response::Message::Gossip(_)));

    // A certificate from the right CA and for the right member ID, but for a key that was never admitted.
    let ca = files(&a).load_ca(Root::Peer).unwrap().unwrap();
    let stolen = tempfile::tempdir().unwrap();
    let forged = KeyDirectory::new(stolen.path());
    let request = forged.member_key().unwrap().signing_request().unwrap();
    let certificate = ca.issue_member(&request, identity, a.clock.now()).unwrap();
    let client_ca = files(&a).load_ca_certificate(Root::Client).unwrap().unwrap();
    forged.save_ca_certificate(Root::Client, &client_ca).unwrap();
    forged.save_member(&certificate, ca.certificate()).unwrap();
    let other_key = gossip_as(stolen.path(), identity, &a).await;
    assert!(is_refused(other_key.as_ref()), "{other_key:?}");

    a.cluster().remove(author(), &name("gw-b")).await.unwrap();
    let removed = gossip_as(&tls, identity, &a).await;
    assert!(is_refused(removed.as_ref()), "{removed:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn api_certificate_of_an_earlier_release_gains_the_shared_name_and_keeps_its_own() {
    let a = founder().await;
    let files = files(&a);
    let names = || {
        a.cluster().api_tls(API).unwrap();
        let chain = cluster_security::files::read_certificates(&files.server_paths().certificate);
        server_names(&chain.unwrap()[0])
    };
    assert_eq!(names().last().unwrap(), API_DNS_NAME);

    let (ca, key) = (files.load_ca(Root::Client).unwrap().unwrap(), files.server_key().unwrap());
    let earlier = ca.issue_server(&key, &["gw.example".to_owned()], (a.options.wall)()).unwrap();
    files.save_server(&earlier).unwrap();

    assert_eq!(names(), ["gw.example", API_DNS_NAME]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_with_the_keys_of_the_cas_renews_its_certificates() {
    let mut a = founder().await;
    a.cluster().api_tls(API).unwrap();
    let server = files(&a).server_paths().certificate;
    let (member, api) = (certificate(&a), std::fs::read(&server).unwrap());

    a.cluster().stop().await;
    a.restart().await;
    a.settled().await;
    a.cluster().api_tls(API).unwrap();
    assert_eq!(certificate(&a), member, "it was not due");
    assert_eq!(std::fs::read(&server).unwrap(), api);

    a.clock.advance(MOST_OF_LIFETIME);
    a.cluster().stop().await;
    a.restart().await;
    until("a renewed certificate", || certificate(&a) != member).await;
    a.cluster().api_tls(API).unwrap();
    assert_ne!(std::fs::read(&server).unwrap(), api);
    assert_eq!(key_digest(&certificate(&a)), key_digest(&member), "the key stays");
}

#[tokio::test(flavor = "multi_thread")]
async fn host_without_ca_keys_gets_renewal_only_for_its_own_key() {
    let a = founder().await;
    let mut b = member(&a, v1::MemberRole::Host, "gw-b").await;
    until("the number of the new member", || b.cluster().status().node.0 > 1).await;
    let (before, me) = (certificate(&b), b.cluster().status().node);

    // Advance only this host's clock, so that the other members accept the certificate that they issue.
    b.clock.advance(MOST_OF_LIFETIME);
    b.cluster().stop().await;
    b.restart().await;
    until("a renewed certificate", || certificate(&b) != before).await;

    assert_eq!(key_digest(&certificate(&b)), key_digest(&before), "the key stays");
    add(a.cluster(), "later").await.unwrap();
    until("a change on the host that was renewed", || has(&b.cluster().state(), "later")).await;
    let other_key_csr = PrivateKey::generate().unwrap().signing_request().unwrap();
    let refused = renewal::issue(&a.cluster().shared, me, other_key_csr).await.unwrap_err();
    assert_eq!(refused.reason, ErrorReason::Unauthenticated, "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_certificate_is_not_renewed() {
    let a = founder().await;
    let other = founder().await;
    other.cluster().api_tls(API).unwrap();
    let (theirs, ours) = (files(&other).server_paths(), files(&a).server_paths());
    std::fs::copy(&theirs.certificate, &ours.certificate).unwrap();
    std::fs::copy(&theirs.key, &ours.key).unwrap();
    let before = std::fs::read(&ours.certificate).unwrap();

    a.clock.advance(MOST_OF_LIFETIME);
    a.cluster().api_tls(API).unwrap();

    assert_eq!(std::fs::read(&ours.certificate).unwrap(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn callers_that_race_for_the_server_certificate_all_get_a_matching_pair() {
    const CALLERS: usize = 4;
    let a = founder().await;
    let (paths, start) = (files(&a).server_paths(), Barrier::new(CALLERS));
    for round in 0..20 {
        std::thread::scope(|scope| {
            for _ in 0..CALLERS {
                scope.spawn(|| {
                    start.wait();
                    a.cluster()
                        .api_tls(API)
                        .unwrap_or_else(|error| panic!("round {round}: {error}"));
                });
            }
        });

        Material::load(paths.clone()).unwrap();
        std::fs::remove_file(&paths.certificate).unwrap();
        std::fs::remove_file(&paths.key).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_cluster_inits_create_one_set_of_keys() {
    let a = Host::new("gw-a").await;
    a.settled().await;

    let inits = futures_util::future::join_all((0..8).map(|_| a.cluster().init())).await;

    assert!(inits.iter().all(Result::is_ok), "{inits:?}");
    for root in [Root::Peer, Root::Client] {
        assert!(files(&a).load_ca(root).unwrap().is_some());
    }
    member(&a, v1::MemberRole::Host, "gw-b").await;
}

/// Writes a key that matches no certificate, as an interrupted write would leave.
fn replace_key(path: &Path) {
    std::fs::write(path, PrivateKey::generate().unwrap().pem()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn broken_cluster_issued_server_certificate_is_reissued() {
    let a = founder().await;
    a.cluster().api_tls(API).unwrap();
    let paths = files(&a).server_paths();
    let damages: [&dyn Fn(); 3] =
        [&|| replace_key(&paths.key), &|| std::fs::remove_file(&paths.key).unwrap(), &|| {
            std::fs::remove_file(&paths.certificate).unwrap();
        }];
    for damage in damages {
        damage();
        let key = std::fs::read(&paths.key).ok();

        a.cluster().api_tls(API).unwrap();

        Material::load(paths.clone()).unwrap();
        assert!(key.is_none_or(|key| key == std::fs::read(&paths.key).unwrap()), "the key stays");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_certificate_with_a_wrong_key_is_reported_and_not_replaced() {
    let (a, other) = (founder().await, founder().await);
    other.cluster().api_tls(API).unwrap();
    let (theirs, ours) = (files(&other).server_paths(), files(&a).server_paths());
    std::fs::copy(&theirs.certificate, &ours.certificate).unwrap();
    std::fs::copy(&theirs.key, &ours.key).unwrap();
    replace_key(&ours.key);
    let contents = || [&ours.certificate, &ours.key].map(|path| std::fs::read(path).unwrap());
    let before = contents();

    let refused = a.cluster().api_tls(API).unwrap_err();

    assert!(refused.message.contains("cannot be used together"), "{refused}");
    assert_eq!(contents(), before);
}
