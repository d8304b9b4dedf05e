//! Tests with wall clocks that are wrong and later corrected.

use bridge_model::replicated::LogVersion;
use cluster_security::files::read_certificates;
use cluster_security::identity::validity;
use cluster_security::pki::Root;
use proto::v1::ErrorReason;

use super::keys::{API, files, member};
use super::*;
use crate::host::ClockSkew;

fn skews(host: &Host) -> Vec<String> {
    let excessive = host.cluster().clock_skews().into_iter().filter(ClockSkew::is_excessive);
    excessive.map(|skew| skew.to_string()).collect()
}

fn has_valid_certificates(host: &Host) -> bool {
    let files = files(host);
    let leaves = [files.member_paths().certificate, files.server_paths().certificate];
    leaves.iter().chain(&Root::BOTH.map(|root| files.ca_path(root))).all(|path| {
        let (begin, end) = validity(&read_certificates(path).unwrap()[0]).unwrap();
        (begin..end).contains(&Clock::default().now())
    })
}

async fn assert_a_change_gets_the_right_date(host: &Host, label: &str) {
    add(host.cluster(), label).await.unwrap();
    until("the change", || has(&host.cluster().state(), label)).await;
    let date = host.cluster().state().history.records().next_back().unwrap().at;
    assert!(date.0.abs_diff(Clock::default().now().0) < 60 * 60 * 1000, "{date:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_founded_with_a_wrong_clock_works_once_it_is_corrected() {
    for (days, restarts) in [(400, false), (400, true), (-20_000, false), (-400, true)] {
        let mut a = Host::new("gw-a").await;
        a.settled().await;
        a.clock.set_days_ahead(days);
        a.cluster().init().await.unwrap();
        a.cluster().api_tls(API).unwrap();
        assert!(!has_valid_certificates(&a));

        if restarts {
            a.cluster().stop().await;
            a.clock.set_days_ahead(0);
            a.restart().await;
            a.cluster().api_tls(API).unwrap();
        } else {
            a.clock.set_days_ahead(0);
        }

        until("valid certificates", || has_valid_certificates(&a)).await;
        assert_eq!(a.cluster().read().await.unwrap().log_version, LogVersion::V1);
        let b = member(&a, v1::MemberRole::Gateway, "gw-b").await;
        assert_a_change_gets_the_right_date(&b, "web").await;
        assert_eq!(a.cluster().expiring(), []);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn join_token_created_with_a_future_clock_is_refused() {
    let (a, b) = (founder().await, Host::new("gw-b").await);
    a.clock.set_days_ahead(2);
    let token = a.token(v1::MemberRole::Gateway).await.unwrap();

    a.clock.set_days_ahead(0);

    assert_eq!(b.join(&token).await.unwrap_err().reason, ErrorReason::TokenInvalid);
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_leader_clock_is_reported_and_overridden_by_cluster_time() {
    let hosts = three_gateways().await;
    let a = &hosts["gw-a"];
    a.cluster().api_tls(API).unwrap();
    for (days, label, words) in [(4000, "red", "4000 d ahead of"), (-400, "blue", "400 d behind")] {
        until("all clocks are known", || a.cluster().clock_skews().len() == 3).await;
        a.clock.set_days_ahead(days);
        let expected = [format!("the clock of gw-a is {words} the cluster time")];
        until("the skew", || hosts.values().all(|host| skews(host) == expected)).await;

        assert_a_change_gets_the_right_date(a, label).await;
        member(a, v1::MemberRole::Host, label).await.cluster().stop().await;
        a.cluster().remove(author(), &name(label)).await.unwrap();
        assert!(has_valid_certificates(a));
        assert_eq!(a.cluster().expiring(), []);
    }

    a.clock.set_days_ahead(0);

    until("no skew", || hosts.values().all(|host| skews(host).is_empty())).await;
    assert_eq!(a.cluster().state().log_version, LogVersion::V1);
}
