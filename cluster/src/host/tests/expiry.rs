//! Tests of certificate expiry: the warning before it, and recovery after it.

use cluster_security::expiry::Usage;
use cluster_security::identity::MemberIdentity;
use cluster_security::pki::{self, Root};
use proto::v1::ErrorReason;

use super::keys::{API, files, member};
use super::*;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

fn expiring(host: &Host) -> Vec<Usage> {
    host.cluster().expiring().iter().filter_map(|expiry| expiry.usage).collect()
}

/// Stops `host` and gives it the certificate that it would have after two years offline. TLS uses the real clock, so
/// the certificate is backdated instead.
async fn switch_off_for_years(host: &Host, issuer: &Host) {
    let identity = MemberIdentity {
        cluster: host.cluster().state().cluster,
        node: host.cluster().status().node,
    };
    host.cluster().stop().await;
    let ca = files(issuer).load_ca(Root::Peer).unwrap().unwrap();
    let request = files(host).member_key().unwrap().signing_request().unwrap();
    let then = WallTime(host.clock.now().0 - milliseconds(2 * pki::LIFETIME));
    let expired = ca.issue_member(&request, identity, then).unwrap();
    files(host).save_member(&expired, ca.certificate()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn cas_get_an_expiry_warning_a_year_ahead_but_renewed_certificates_do_not() {
    let mut a = founder().await;
    a.cluster().api_tls(API).unwrap();
    assert_eq!(expiring(&a), []);

    a.cluster().stop().await;
    a.clock.advance((9 * 365 - 1) * DAY);
    a.restart().await;
    a.cluster().api_tls(API).unwrap();
    until("renewed certificates", || expiring(&a).is_empty()).await;

    a.clock.advance(2 * DAY);
    assert_eq!(expiring(&a), [Usage::PeerCa, Usage::ClientCa]);
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_certificate_is_reported_before_and_after_expiry() {
    let (a, other) = (founder().await, founder().await);
    other.cluster().api_tls(API).unwrap();
    let (theirs, ours) = (files(&other).server_paths(), files(&a).server_paths());
    std::fs::copy(&theirs.certificate, &ours.certificate).unwrap();
    std::fs::copy(&theirs.key, &ours.key).unwrap();
    a.cluster().api_tls(API).unwrap();
    let reported =
        || a.cluster().expiring().into_iter().find(|expiry| expiry.usage == Some(Usage::Operator));
    assert_eq!(reported(), None);

    a.clock.advance(300 * DAY);
    assert!(!reported().unwrap().is_expired);
    a.clock.advance(70 * DAY);
    assert!(reported().unwrap().is_expired);
}

#[tokio::test(flavor = "multi_thread")]
async fn member_offline_past_certificate_expiry_recovers_automatically() {
    for role in [v1::MemberRole::Gateway, v1::MemberRole::Host] {
        let a = founder().await;
        let mut b = member(&a, role, "gw-b").await;
        switch_off_for_years(&b, &a).await;
        add(a.cluster(), "meanwhile").await.unwrap();

        b.restart().await;

        until("what it has missed", || has(&b.cluster().state(), "meanwhile")).await;
        until("a renewed certificate", || expiring(&b).is_empty()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_whose_certificate_is_refused_can_join_its_own_cluster_again() {
    let (a, other_cluster) = (founder().await, founder().await);
    add(a.cluster(), "before").await.unwrap();
    let mut b = member(&a, v1::MemberRole::Host, "node-b").await;
    b.settled().await;
    // Use a CA that the other members do not trust, as after a missed rotation.
    switch_off_for_years(&b, &other_cluster).await;
    b.restart().await;
    until("the state in its store", || b.cluster().state().members.iter().count() == 2).await;

    let token = a.token(v1::MemberRole::Host).await.unwrap();
    for token in [&token, &other_cluster.token(v1::MemberRole::Host).await.unwrap()] {
        let refused = b.join(token).await.unwrap_err();
        assert_eq!(refused.reason, ErrorReason::AlreadyAMember, "{refused}");
    }
    a.cluster().remove(author(), &name("node-b")).await.unwrap();
    b.join(&token).await.unwrap();

    add(b.cluster(), "afterwards").await.unwrap();
    assert!(has(&a.cluster().state(), "before") && has(&a.cluster().state(), "afterwards"));
    assert_eq!(expiring(&b), []);
}
