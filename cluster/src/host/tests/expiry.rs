//! Certificates that end: the warning before, and the way back afterwards.

use cluster_security::expiry::Usage;
use cluster_security::identity::MemberIdentity;
use cluster_security::pki::{self, Root};
use proto::v1::ErrorReason;

use super::keys::{API, files, member};
use super::*;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

fn expiring(host: &Host) -> Vec<Usage> {
    host.it().expiring().iter().map(|expiry| expiry.usage).collect()
}

/// Stops `host` and gives it the certificate that it would have after two years off. TLS goes by the real
/// clock, so it is the certificate that is moved in time.
async fn switch_off_for_years(host: &Host, issuer: &Host) {
    let identity =
        MemberIdentity { cluster: host.it().state().cluster, node: host.it().status().node };
    host.it().stop().await;
    let ca = files(issuer).load_ca(Root::Peer).unwrap().unwrap();
    let request = files(host).member_key().unwrap().signing_request().unwrap();
    let then = WallTime(host.clock.now().0 - milliseconds(2 * pki::LIFETIME));
    let expired = ca.issue_member(&request, identity, then).unwrap();
    files(host).save_member(&expired, ca.certificate()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn both_cas_are_reported_a_year_ahead_and_renewed_certificates_never() {
    let mut a = founder().await;
    a.it().api_tls(API).unwrap();
    assert_eq!(expiring(&a), []);

    a.it().stop().await;
    a.clock.advance((9 * 365 - 1) * DAY);
    a.restart().await;
    a.it().api_tls(API).unwrap();
    until("renewed certificates", || expiring(&a).is_empty()).await;

    a.clock.advance(2 * DAY);
    assert_eq!(expiring(&a), [Usage::PeerCa, Usage::ClientCa]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_of_the_operator_is_reported_before_and_after_its_end() {
    let (a, other) = (founder().await, founder().await);
    other.it().api_tls(API).unwrap();
    let (theirs, ours) = (files(&other).server_paths(), files(&a).server_paths());
    std::fs::copy(&theirs.certificate, &ours.certificate).unwrap();
    std::fs::copy(&theirs.key, &ours.key).unwrap();
    a.it().api_tls(API).unwrap();
    let reported = || a.it().expiring().into_iter().find(|expiry| expiry.usage == Usage::Operator);
    assert_eq!(reported(), None);

    a.clock.advance(300 * DAY);
    assert!(!reported().unwrap().is_expired);
    a.clock.advance(70 * DAY);
    assert!(reported().unwrap().is_expired);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_off_past_its_expiry_comes_back_by_itself() {
    for role in [v1::MemberRole::Gateway, v1::MemberRole::Host] {
        let a = founder().await;
        let mut b = member(&a, role, "gw-b").await;
        switch_off_for_years(&b, &a).await;
        add(a.it(), "meanwhile").await.unwrap();

        b.restart().await;

        until("what it has missed", || has(&b.it().state(), "meanwhile")).await;
        until("a renewed certificate", || expiring(&b).is_empty()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_whose_certificate_is_refused_can_join_its_own_cluster_again() {
    let (a, foreign) = (founder().await, founder().await);
    add(a.it(), "before").await.unwrap();
    let mut b = member(&a, v1::MemberRole::Host, "node-b").await;
    b.settled().await;
    // A CA that the others do not trust, as after a missed rotation.
    switch_off_for_years(&b, &foreign).await;
    b.restart().await;
    until("the state in its store", || b.it().state().members.iter().count() == 2).await;

    let token = a.token(v1::MemberRole::Host).await.unwrap();
    for token in [&token, &foreign.token(v1::MemberRole::Host).await.unwrap()] {
        let refused = b.join(token).await.unwrap_err();
        assert_eq!(refused.reason, ErrorReason::AlreadyAMember, "{refused}");
    }
    a.it().remove(author(), &name("node-b")).await.unwrap();
    b.join(&token).await.unwrap();

    add(b.it(), "afterwards").await.unwrap();
    assert!(has(&a.it().state(), "before") && has(&a.it().state(), "afterwards"));
    assert_eq!(expiring(&b), []);
}
