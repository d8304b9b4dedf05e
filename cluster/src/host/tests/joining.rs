//! Tests of which hosts are admitted to a cluster and which are refused.

use cluster_security::pki::PrivateKey;
use cluster_security::tls;
use cluster_security::token::{JoinToken, Secret};
use proto::cluster::JoinRequest;
use proto::cluster::admission_client::AdmissionClient;
use proto::v1::ErrorReason;

use super::*;
use crate::transport::client;

#[tokio::test(flavor = "multi_thread")]
async fn second_gateway_does_not_vote_until_a_third_joins() {
    let a = founder().await;
    let (b, c) = (Host::new("gw-b").await, Host::new("gw-c").await);
    b.settled().await;
    c.settled().await;

    let token = a.token(v1::MemberRole::Gateway).await.unwrap();
    let second = b.join(&token).await.unwrap();

    assert!(!second.voter);
    assert!(second.notes[0].contains("sluice cluster token --join witness"), "{second:?}");
    assert_eq!(second.cluster_id, a.cluster().state().cluster.to_string());

    let token = b.token(v1::MemberRole::Gateway).await.unwrap();
    let third = c.join(&token).await.unwrap();

    assert!(third.voter, "{third:?}");
    assert_eq!(third.notes, Vec::<String>::new());
    until("three voters", || a.cluster().status().voters.len() == 3).await;
    for (host, label) in [(&a, "at-a"), (&b, "at-b"), (&c, "at-c")] {
        add(host.cluster(), label).await.unwrap();
    }
    for host in [&a, &b, &c] {
        until("every change everywhere", || {
            ["at-a", "at-b", "at-c"].iter().all(|label| has(&host.cluster().state(), label))
        })
        .await;
    }
    let hashes = c.cluster().hash().await.unwrap();
    assert!(hashes.equal && hashes.hashes.len() == 3, "{hashes:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn join_token_is_single_use_and_expires() {
    let a = founder().await;
    let (b, c) = (Host::new("gw-b").await, Host::new("gw-c").await);
    b.settled().await;
    c.settled().await;
    let used = a.token(v1::MemberRole::Host).await.unwrap();
    b.join(&used).await.unwrap();

    let again = c.join(&used).await.unwrap_err();

    assert_eq!(again.reason, ErrorReason::TokenInvalid, "{again}");
    assert!(again.message.contains("used up"), "{again}");

    let short = a.token(v1::MemberRole::Host).await.unwrap();
    a.clock.advance(Duration::from_secs(2 * 60 * 60));
    let late = c.join(&short).await.unwrap_err();

    assert_eq!(late.reason, ErrorReason::TokenInvalid, "{late}");
    assert!(late.message.contains("expired"), "{late}");
    assert_eq!(a.cluster().state().members.iter().count(), 2);
    assert_eq!(c.cluster().state().members.iter().count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn join_refuses_a_server_of_another_cluster() {
    let (a, other, b) = (founder().await, Host::new("other").await, Host::new("gw-b").await);
    other.settled().await;
    b.settled().await;
    other.cluster().init().await.unwrap();
    let token = a.token(v1::MemberRole::Gateway).await.unwrap();

    let request = v1::JoinClusterRequest {
        token,
        address: other.options.listen[0].to_string(),
        discard_site: false,
    };
    let refused = b.cluster().join(request).await.unwrap_err();

    assert_eq!(refused.reason, ErrorReason::MemberUnreachable, "{refused}");
    assert!(
        refused.message.contains("another cluster, or the connection is being intercepted"),
        "{refused}"
    );
    assert_eq!(other.cluster().state().members.iter().count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_join_token_is_refused_without_a_log_entry() {
    let (a, b) = (founder().await, Host::new("gw-b").await);
    b.settled().await;
    let good = JoinToken::from_text(&a.token(v1::MemberRole::Gateway).await.unwrap()).unwrap();
    let forged = JoinToken::generate(good.addresses, good.ca).unwrap();
    let before = a.cluster().status().last_index;

    let refused = b.join(&forged.text()).await.unwrap_err();

    assert_eq!(refused.reason, ErrorReason::TokenInvalid, "{refused}");
    assert_eq!(a.cluster().state().members.iter().count(), 1);
    assert_eq!(a.cluster().status().last_index, before, "a stranger has made the log longer");
}

#[tokio::test(flavor = "multi_thread")]
async fn admission_can_be_retried_only_with_the_original_token() {
    let a = founder().await;
    let token = JoinToken::from_text(&a.token(v1::MemberRole::Gateway).await.unwrap()).unwrap();
    let other = JoinToken::from_text(&a.token(v1::MemberRole::Gateway).await.unwrap()).unwrap();
    let config = tls::joiner(token.ca).unwrap();
    let address = a.options.listen[0].to_string();
    let mut client = AdmissionClient::new(client::channel(&address, config).unwrap());
    let request = JoinRequest {
        further_addresses: Vec::new(),
        secret: token.secret.text().to_string(),
        name: "gw-b".to_owned(),
        address: "192.0.2.1:7000".to_owned(),
        csr: PrivateKey::generate().unwrap().signing_request().unwrap().into(),
        log_version: proto::replicated::VERSION,
    };
    let first = client.join(request.clone()).await.unwrap().into_inner();
    assert!(first.refused.is_none() && !first.peer_ca_key.is_empty(), "{:?}", first.refused);

    let again = client.join(request.clone()).await.unwrap().into_inner();
    assert_eq!((again.id, again.peer_ca_key), (first.id, first.peer_ca_key));

    let unknown = Secret::generate();
    for secret in [other.secret, unknown] {
        let secret = secret.text().to_string();
        let stolen = client.join(JoinRequest { secret, ..request.clone() }).await.unwrap();
        let stolen = stolen.into_inner();
        assert!(stolen.refused.is_some());
        assert!(stolen.peer_ca_key.is_empty() && stolen.client_ca_key.is_empty());
        assert!(stolen.certificate.is_empty());
    }
    assert_eq!(a.cluster().state().members.iter().count(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn join_needs_the_discard_site_flag_and_backs_up_the_old_site() {
    let a = founder().await;
    let b = Host::with("gw-b", |options| options.first_site = site_with("mine")).await;
    b.settled().await;
    let token = a.token(v1::MemberRole::Gateway).await.unwrap();

    let refused = b.join(&token).await.unwrap_err();

    assert_eq!(refused.reason, ErrorReason::SiteNotEmpty, "{refused}");

    let request = v1::JoinClusterRequest { token, address: String::new(), discard_site: true };
    b.cluster().join(request).await.unwrap();

    assert!(!has(&b.cluster().state(), "mine"));
    let kept = std::fs::read_dir(&b.options.directory).unwrap().flatten();
    let kept: Vec<_> = kept.map(|file| file.file_name().into_string().unwrap()).collect();
    for part in ["site.old-", "store.old-"] {
        assert!(kept.iter().any(|file| file.starts_with(part)), "{part}: {kept:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn join_is_refused_for_an_existing_member_or_duplicate_name() {
    let (a, b, twin) = (founder().await, Host::new("gw-b").await, Host::new("gw-b").await);
    b.settled().await;
    twin.settled().await;
    let token = a.token(v1::MemberRole::Host).await.unwrap();
    b.join(&token).await.unwrap();

    let token = a.token(v1::MemberRole::Host).await.unwrap();
    let twice = b.join(&token).await.unwrap_err();
    let same_name = twin.join(&token).await.unwrap_err();

    assert_eq!(twice.reason, ErrorReason::AlreadyAMember, "{twice}");
    assert_eq!(same_name.reason, ErrorReason::MemberExists, "{same_name}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_that_joined_is_still_a_member_after_a_restart() {
    let (a, mut b) = (founder().await, Host::new("gw-b").await);
    b.settled().await;
    let token = a.token(v1::MemberRole::Gateway).await.unwrap();
    let joined = b.join(&token).await.unwrap();

    b.cluster().stop().await;
    b.restart().await;
    add(a.cluster(), "later").await.unwrap();

    until("the change on the host that was restarted", || has(&b.cluster().state(), "later")).await;
    assert_eq!(b.cluster().status().node.to_string(), joined.id);
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_init_and_join_token_creation_fail_without_a_cluster_address() {
    let alone = Host::with("gw-a", |options| options.listen.clear()).await;
    alone.settled().await;

    let init = alone.cluster().init().await.unwrap_err();
    let token = alone.token(v1::MemberRole::Gateway).await.unwrap_err();

    assert_eq!(init.reason, ErrorReason::NoPeerAddress, "{init}");
    assert_eq!(token.reason, ErrorReason::NotInitialised, "{token}");
}
