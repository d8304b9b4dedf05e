//! Tests of listings with a filter or a brief status.

use std::time::Duration;

use bridge_model::replicated::{Action, Author, MemberRole, Members};
use bridge_model::site;
use bridge_model::types::Revision;

use super::super::testing::{TestServer, document, member, name, serve};
use crate::host::{ReceivedReport, Report};

const SITE: &str = "
hosts: [{name: a, vtep: 192.0.2.1}, {name: b, vtep: 192.0.2.2}]
bridges: [{name: web, vni: 7}, {name: db, vni: 8}]
gatewayBridges: [{name: g}, {name: h}]
lags: [{name: l, members: [{host: a, interface: l0}]}]
trunks: [{name: t, gatewayBridge: g, host: a, interface: t0}, {name: u, gatewayBridge: h, lag: l}]
vlanLinks:
- {gatewayBridge: g, vid: 9, bridge: web}
- {gatewayBridge: g, vid: 10, bridge: db}
- {gatewayBridge: h, vid: 9, bridge: db}
accessPorts:
- {name: p1, bridge: web, host: b, interface: e1, labels: {env: x}}
- {name: p2, bridge: web, host: a, interface: e2}
- {name: p3, bridge: db, host: a, interface: e1, labels: {env: x}}
staticMacs: [{bridge: web, mac: 5254.0000.0001, port: p1}, {bridge: db, mac: 5254.0000.0002, port: p3}]
tunnelZones: [{name: y, kind: vxlan, hosts: [a]}, {name: z, kind: vxlan, hosts: [b]}]
tunnels:
- {name: e, zone: y, remote: 192.0.2.8, bridges: [db]}
- {name: f, zone: z, remote: 192.0.2.9, bridges: [web, db]}
- {name: v, zone: z, remote: 192.0.2.10, vnis: 7}
";

/// Returns the IDs of all listed objects, fetched one per page.
async fn listed(served: &TestServer, query: &str) -> Vec<String> {
    let (mut ids, mut token) = (Vec::new(), String::new());
    loop {
        let (code, _, page) =
            served.http(&format!("GET /v1/{query}&pageSize=1&pageToken={token}"), "").await;
        assert_eq!(code, 200, "{page}");
        let name = page["resources"][0]["name"].as_str();
        ids.extend(name.map(|name| name.split_once('/').unwrap().1.to_owned()));
        page["nextPageToken"].as_str().unwrap().clone_into(&mut token);
        if token.is_empty() {
            return ids;
        }
    }
}

#[tokio::test]
async fn filter_applies_across_listing_pages() {
    let served = serve().await;
    let site = Box::new(site::parse("test", SITE).unwrap());
    served.member.command(Action::Restore(site), Author::default(), None);
    for (query, ids) in [
        ("bridges?filter=vni=8", "db"),
        ("lags?filter=host=a", "l"),
        ("lags?filter=host=b", ""),
        ("trunks?filter=gatewayBridge=h", "u"),
        ("trunks?filter=host=a", "t"),
        ("vlanLinks?filter=gatewayBridge=g", "g/10 g/9"),
        ("vlanLinks?filter=bridge=db", "g/10 h/9"),
        ("accessPorts?filter=bridge=web", "p1 p2"),
        ("accessPorts?filter=host=a", "p2 p3"),
        ("accessPorts?filter=host=a,bridge=web", "p2"),
        ("accessPorts?filter=host=a&labelSelector=env", "p3"),
        ("accessPorts?filter=bridge=none", ""),
        ("staticMacs?filter=bridge=web", "web/52:54:00:00:00:01"),
        ("staticMacs?filter=port=p3", "db/52:54:00:00:00:02"),
        ("tunnelZones?filter=host=b", "z"),
        ("tunnels?filter=bridge=web", "f v"),
        ("tunnels?filter=bridge=db", "e f"),
        ("tunnels?filter=zone=y", "e"),
    ] {
        assert_eq!(listed(&served, query).await.join(" "), ids, "{query}");
    }
}

#[tokio::test]
async fn filter_matching_many_pages_returns_every_match() {
    let served = serve().await;
    let ports: Vec<_> = (10..70).map(|n| format!("{{name: p{n}, bridge: b{}}}", n % 2)).collect();
    let site = format!("bridges: [{{name: b0}}, {{name: b1}}]\naccessPorts: [{}]", ports.join(","));
    served.apply(document(&site)).await.unwrap();

    let even: Vec<_> = (10..70).step_by(2).map(|n| format!("p{n}")).collect();
    assert_eq!(listed(&served, "accessPorts?filter=bridge=b0").await, even);
}

#[tokio::test]
async fn invalid_filter_error_lists_the_valid_keys() {
    let served = serve().await;
    for (query, remedy) in [
        ("accessPorts?filter=zone=y", "expected bridge=NAME or host=NAME"),
        ("accessPorts?filter=host=", "expected bridge=NAME or host=NAME"),
        ("accessPorts?filter=host=a,host=b", "no key twice"),
        ("bridges?filter=vni=many", "expected vni=NUMBER"),
        ("hosts?filter=zone=y", "select them by label"),
    ] {
        let (code, _, refused) = served.http(&format!("GET /v1/{query}"), "").await;
        assert!(code == 400 && refused.to_string().contains(remedy), "{refused}");
    }
}

#[tokio::test]
async fn brief_status_caps_lagging_hosts_and_prefers_those_refusing_the_revision() {
    let served = serve().await;
    let revision =
        Revision(served.apply(document("bridges: [{name: web}]")).await.unwrap().revision);
    served.member.replace(|state| {
        let others = (10..100).map(|n| member(n, &format!("h{n}"), MemberRole::Host));
        state.members = Members::new(state.members.iter().cloned().chain(others), []);
    });
    let report = |n: u8, programmed, refused| {
        let report = Report { programmed, refused, ..Report::default() };
        served
            .member
            .reports
            .lock()
            .insert(name(&format!("h{n}")), ReceivedReport { report, age: Duration::ZERO });
    };
    let status = async |query: &str| {
        let (_, _, page) = served.http(&format!("GET /v1/bridges{query}"), "").await;
        let status = &page["resources"][0]["status"];
        let hosts = status["hosts"].as_array().unwrap().iter();
        let hosts: Vec<_> = hosts.map(|row| row["host"].as_str().unwrap().to_owned()).collect();
        (hosts, status["reconciling"] == true)
    };
    report(10, revision, None);
    report(77, Revision(1), Some((revision, "too many".to_owned())));

    assert_eq!(
        status("?briefStatus").await,
        (["h11", "h12", "h77"].map(String::from).into(), true)
    );
    (10..100).for_each(|n| report(n, revision, None));
    assert_eq!(status("?briefStatus").await, (Vec::new(), false));
    assert_eq!(status("").await.0.len(), 91);
}
