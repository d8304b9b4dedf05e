//! Tests of the conditions of objects that other hosts run.

use std::time::Duration;

use bridge_model::replicated::{MemberRole, Members};
use prost::Message as _;
use proto::failure::Failure;
use proto::v1::condition::Severity;
use proto::v1::{self, ErrorReason};

use super::super::testing::{TestServer, document, member, name, serve};
use crate::host::{ReceivedReport, Report, SILENCE};

const SITE: &str = "
hosts: [{name: gw-a}, {name: gw-b}, {name: apart}]
bridges: [{name: db}]
gatewayBridges: [{name: gw}]
trunks:
- {name: a, gatewayBridge: gw, host: gw-a, interface: p0}
- {name: b, gatewayBridge: gw, host: gw-b, interface: p0}
accessPorts: [{name: p, bridge: db, host: gw-b, interface: p1}]
staticMacs: [{bridge: db, mac: '52:54:00:00:00:01', port: p}]
";
const NONE: [&str; 0] = [];

fn found(severity: Severity, reason: &str, object: &str) -> v1::Condition {
    let (reason, object) = (reason.to_owned(), object.to_owned());
    v1::Condition { severity: severity.into(), reason, object, ..Default::default() }
}

fn hear(served: &TestServer, host: &str, findings: Vec<v1::Condition>, age: Duration) {
    let report = Report { findings: Some(findings), ..Report::default() };
    served.member.reports.lock().insert(name(host), ReceivedReport { report, age });
}

fn answer(served: &TestServer, host: &str, answer: Result<Vec<v1::Condition>, ErrorReason>) {
    let status = answer.map(|conditions| v1::Status { conditions, ..Default::default() });
    let encoded = status.map(|status| status.encode_to_vec());
    served.member.answers.lock().insert(name(host), encoded.map_err(|why| Failure::new(why, "")));
}

/// The member gw-a without a leader, beside a running gw-b.
async fn pair() -> TestServer {
    let served = serve().await;
    served.apply(document(SITE)).await.unwrap();
    let members = [member(1, "gw-a", MemberRole::Gateway), member(2, "gw-b", MemberRole::Gateway)];
    served.member.replace(|state| state.members = Members::new(members, []));
    *served.member.cut_off.lock() = true;
    hear(&served, "gw-b", Vec::new(), Duration::ZERO);
    served
}

/// Returns each condition of an object as `REASON host`.
async fn shown(served: &TestServer, object: &str) -> Vec<String> {
    let request = v1::GetResourceRequest { name: object.to_owned() };
    let resource = served.config.clone().get_resource(request).await.unwrap().into_inner();
    let conditions = resource.status.unwrap().conditions;
    conditions.iter().map(|it| format!("{} {}", it.reason, it.host())).collect()
}

#[tokio::test]
async fn object_has_the_conditions_that_its_own_host_reports() {
    let served = pair().await;
    let conditions = vec![
        found(Severity::Error, "LINK_DOWN", "trunks/b"),
        found(Severity::Error, "INTERFACE_GONE", "interfaces/p9"),
        found(Severity::Error, "TUNNEL_DOWN", "hosts/gw-a"),
        found(Severity::Warning, "UNDERLAY_MISSING", "hosts/gw-b/up0"),
        found(Severity::Warning, "MEMBER_SILENT", "members/w-1"),
        found(Severity::Warning, "VLANS_WAITING", "gatewayBridges/gw"),
        found(Severity::Info, "CONFIG_WARNING", "trunks/b"),
    ];
    answer(&served, "gw-b", Ok(conditions));

    assert_eq!(shown(&served, "trunks/b").await, ["LINK_DOWN gw-b"]);
    assert_eq!(
        shown(&served, "hosts/gw-b").await,
        ["INTERFACE_GONE gw-b", "UNDERLAY_MISSING gw-b"]
    );
    assert_eq!(shown(&served, "gatewayBridges/gw").await, ["VLANS_WAITING gw-b"]);
    for object in ["trunks/a", "hosts/gw-a", "hosts/apart", "accessPorts/p"] {
        assert_eq!(shown(&served, object).await, NONE, "{object}");
    }
    let (_, _, listed) = served.http("GET /v1/trunks", "").await;
    assert_eq!(listed["resources"][1]["status"]["conditions"][0]["host"], "gw-b");
}

#[tokio::test]
async fn silent_host_marks_its_objects_and_is_not_called() {
    let served = pair().await;
    hear(&served, "gw-b", vec![found(Severity::Error, "LINK_DOWN", "trunks/b")], SILENCE);

    let mac = "staticMacs/db/52:54:00:00:00:01";
    for object in ["hosts/gw-b", "trunks/b", "accessPorts/p", "bridges/db", mac] {
        assert_eq!(shown(&served, object).await, ["MEMBER_SILENT "], "{object}");
    }
    assert_eq!(shown(&served, "gatewayBridges/gw").await, NONE, "gw-a speaks for it");
    assert_eq!(served.member.called.lock().len(), 0);
}

#[tokio::test]
async fn unreachable_host_is_silent_and_one_that_refuses_is_known_by_its_report() {
    let served = pair().await;
    let (before_the_call, since_the_call) = (SILENCE / 2, Duration::ZERO);

    for (error, reported, expected) in [
        (ErrorReason::MemberUnreachable, before_the_call, "MEMBER_SILENT "),
        (ErrorReason::MemberUnreachable, since_the_call, "LINK_DOWN gw-b"),
        (ErrorReason::UpgradeRequired, before_the_call, "LINK_DOWN gw-b"),
        (ErrorReason::Overloaded, before_the_call, "LINK_DOWN gw-b"),
    ] {
        hear(&served, "gw-b", vec![found(Severity::Error, "LINK_DOWN", "trunks/b")], reported);
        answer(&served, "gw-b", Err(error));
        assert_eq!(shown(&served, "trunks/b").await, [expected]);
    }
}

#[tokio::test]
async fn listing_of_many_hosts_calls_only_those_with_a_fault_and_at_most_64() {
    let served = serve().await;
    let hosts: Vec<_> = (0..200).map(|at| format!("cn-{at}")).collect();
    let entries: Vec<_> = hosts.iter().map(|host| format!("{{name: {host}}}")).collect();
    served.apply(document(&format!("hosts: [{}]", entries.join(",")))).await.unwrap();
    let members = hosts.iter().zip(2..).map(|(host, id)| member(id, host, MemberRole::Host));
    served.member.replace(|state| state.members = Members::new(members, []));

    for (faulty, local_conditions, calls) in
        [(0, false, 0), (3, false, 3), (100, false, 64), (100, true, 0)]
    {
        for (at, host) in hosts.iter().enumerate() {
            let object = if at < faulty { "host" } else { "members/gw-b" };
            let findings = vec![found(Severity::Warning, "TEST", object)];
            answer(&served, host, Ok(findings.clone()));
            hear(&served, host, findings, Duration::ZERO);
        }
        let kind = v1::ResourceKind::Host.into();
        let request = v1::ListResourcesRequest { kind, local_conditions, ..Default::default() };
        let page = served.config.clone().list_resources(request).await.unwrap().into_inner();

        let statuses = page.resources.iter().filter_map(|resource| resource.status.as_ref());
        let marked = statuses.filter(|status| !status.conditions.is_empty()).count();
        assert_eq!(marked, if local_conditions { 0 } else { faulty });
        assert_eq!(std::mem::take(&mut *served.member.called.lock()).len(), calls);
    }
}
