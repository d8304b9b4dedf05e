//! Tests of members with several cluster addresses.

use bridge_model::replicated::LogVersion;

use super::keys::member;
use super::*;

/// A host whose first address accepts connections and never answers, while the listener lives.
async fn half_silent(label: &str) -> (Host, TcpListener) {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let host = Host::with(label, |options| {
        let addresses = [silent.local_addr().unwrap(), options.listen[0]];
        options.advertise = addresses.map(|address| address.to_string()).into();
    })
    .await;
    host.settled().await;
    (host, silent)
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_works_when_each_members_first_address_is_unresponsive() {
    let ((a, _silent_a), (b, _silent_b)) = (half_silent("gw-a").await, half_silent("gw-b").await);
    a.cluster().init().await.unwrap();

    b.join(&a.token(v1::MemberRole::Gateway).await.unwrap()).await.unwrap();
    add(b.cluster(), "web").await.unwrap();

    until("the change and the reports", || {
        [&a, &b]
            .iter()
            .all(|host| has(&host.cluster().state(), "web") && host.cluster().reports().len() == 1)
    })
    .await;
    a.cluster().remove(author(), &name("gw-b")).await.unwrap();
    assert_eq!(a.cluster().read().await.unwrap().further_addresses.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn restart_updates_addresses_and_a_second_address_raises_log_version() {
    let a = founder().await;
    let mut b = member(&a, v1::MemberRole::Host, "node-b").await;
    b.settled().await;
    assert_eq!(a.cluster().state().log_version, LogVersion::V1);
    let (id, first) = (b.cluster().status().node, b.options.listen[0]);

    for listen in [vec![first, free_address()], vec![first]] {
        let further: Vec<_> = listen[1..].iter().map(ToString::to_string).collect();
        b.cluster().stop().await;
        b.options.listen = listen;
        b.restart().await;

        until("the addresses", || a.cluster().state().further_addresses_of(id) == further).await;
        assert_eq!(a.cluster().state().log_version, LogVersion::V3);
    }
}
