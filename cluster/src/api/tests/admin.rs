//! Tests of the cluster service, health checks and reflection.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::{Arbiters, Assignment, Assignments, DfPair, DfTable, Generation};
use bridge_model::replicated::{MemberRole, Members, NodeId};
use bridge_model::types::VlanId;
use failover::coverage::LegState;
use failover::member::Failed;
use proto::v1::cluster::Health;
use proto::v1::{self, ErrorReason};
use tokio_stream::StreamExt as _;
use tonic_reflection::pb::{v1 as reflection, v1alpha};

use super::super::Backend as _;
use super::super::testing::{document, failure, member, name, serve};
use crate::host::{ReceivedReport, Report};

#[tokio::test]
async fn get_cluster_reports_members_and_unreachable_ones() {
    let served = serve().await;
    let mut cluster = served.cluster.clone();
    let mut ask =
        async || cluster.get_cluster(v1::GetClusterRequest {}).await.unwrap().into_inner();
    let alone = ask().await;
    assert_eq!((alone.member.as_str(), alone.leader.as_str()), ("gw-a", "gw-a"));
    assert_eq!((alone.health(), alone.notes.len()), (Health::Ok, 0));
    assert_eq!((alone.tolerated_failures, alone.initialised), (0, false));
    assert!(alone.members[0].voter && alone.members[0].leader && alone.members[0].reachable);

    served.member.replace(|state| {
        let members = state.members.iter().cloned();
        let second = member(2, "gw-b", MemberRole::Gateway);
        state.members = Members::new(members.chain([second]), []);
    });
    let silent = ask().await;
    assert_eq!(silent.health(), Health::Degraded);
    assert!(silent.notes[0].contains("gw-b (gw-b:7000) cannot be reached"), "{:?}", silent.notes);
    let report = Report { version: "0.2.0".to_owned(), ..Report::default() };
    let heard = ReceivedReport { report, age: Duration::from_millis(300) };
    served.member.reports.lock().insert(name("gw-b"), heard);
    let both = ask().await;
    assert_eq!(both.health(), Health::Ok);
    assert!(both.notes[0].contains("add a witness"), "{:?}", both.notes);
    assert_eq!(both.members[1].version, "0.2.0");

    *served.member.cut_off.lock() = true;
    let leaderless = ask().await;
    assert_eq!((leaderless.health(), leaderless.leader.as_str()), (Health::Unavailable, ""));
    assert!(leaderless.notes[0].contains("1 are needed"), "{:?}", leaderless.notes);
}

#[tokio::test]
async fn member_errors_are_listed_and_lost_tunnels_degrade_health() {
    use v1::condition::Severity;
    use v1::status::Health::{Degraded, Failed, Unspecified};

    let served = serve().await;
    served.member.replace(|state| {
        let names = [(1, "gw-a"), (2, "gw-b")];
        state.members =
            Members::new(names.map(|(id, name)| member(id, name, MemberRole::Host)), []);
    });
    let report = |severity: Option<Severity>| {
        let finding = |severity: Severity| v1::Condition {
            severity: severity.into(),
            reason: "LINK_DOWN".to_owned(),
            object: "%up0".to_owned(),
            message: "no carrier".to_owned(),
            ..Default::default()
        };
        Report { findings: severity.map(|severity| vec![finding(severity)]), ..Report::default() }
    };
    let (warning, error) = (Some(Severity::Warning), Some(Severity::Error));
    for (own, other, age, of_other, note) in [
        (None, None, 0, Unspecified, None),
        (warning, warning, 0, Degraded, None),
        (None, error, 0, Failed, Some("error on gw-b: %up0: no carrier [LINK_DOWN]")),
        (error, None, 0, Unspecified, Some("error on gw-a: ")),
        (error, error, 0, Failed, Some("error on gw-a, gw-b: ")),
        (None, error, 60, Unspecified, Some("gw-b (gw-b:7000) cannot be reached")),
    ] {
        *served.member.report.lock() = report(own);
        let heard = ReceivedReport { report: report(other), age: Duration::from_secs(age) };
        served.member.reports.lock().insert(name("gw-b"), heard);

        let seen = served.cluster.clone().get_cluster(v1::GetClusterRequest {}).await.unwrap();

        let seen = seen.into_inner();
        assert_eq!(seen.members[1].health(), of_other);
        // Scripts wait for OK during an upgrade, so one unplugged port must not degrade the cluster's health.
        assert_eq!(seen.health() == Health::Ok, age == 0, "{:?}", seen.notes);
        assert!(note.is_none_or(|note| seen.notes[0].starts_with(note)), "{:?}", seen.notes);
    }

    let report = Report { has_lost_tunnels: true, ..report(error) };
    served
        .member
        .reports
        .lock()
        .insert(name("gw-b"), ReceivedReport { report, age: Duration::ZERO });
    let seen = served.cluster.clone().get_cluster(v1::GetClusterRequest {}).await.unwrap();
    let seen = seen.into_inner();
    assert_eq!(seen.health(), Health::Degraded);
    assert_eq!(seen.notes[0], "every tunnel of gw-b with BFD is down");
}

#[tokio::test]
async fn status_without_a_majority_does_not_suggest_removing_a_member() {
    let served = serve().await;
    served.member.replace(|state| {
        let names = [(1, "gw-a"), (2, "gw-b"), (3, "gw-c")];
        let members = names.map(|(id, name)| member(id, name, MemberRole::Gateway));
        state.members = Members::new(members, []);
    });
    // The leader has not noticed yet that it is alone.
    *served.member.voters.lock() = [1, 2, 3].map(NodeId).into();
    let mut cluster = served.cluster.clone();

    let alone = cluster.get_cluster(v1::GetClusterRequest {}).await.unwrap().into_inner();

    assert_eq!((alone.health(), alone.tolerated_failures), (Health::Unavailable, 0));
    let notes = alone.notes.join("\n");
    assert!(notes.contains("there is no majority (1 of 3 voters answer, 2 are needed)"), "{notes}");
    assert!(notes.contains("gw-b (gw-b:7000) cannot be reached"), "{notes}");
    assert!(!notes.contains("cluster remove"), "{notes}");
}

#[tokio::test]
async fn a_restore_names_the_vteps_that_need_a_new_script() {
    let (served, site) = (
        serve().await,
        "
hosts: [{name: gw-a, vtep: 192.0.2.1}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-a]}]
tunnels: [{name: hv, zone: dc, remote: 192.0.2.11, vnis: all}]
bridges: [{name: web, vni: 7}]",
    );
    let mut cluster = served.cluster.clone();
    served.apply(document(site)).await.unwrap();
    let stream = cluster.snapshot(v1::SnapshotRequest {}).await.unwrap().into_inner();
    let pieces: Vec<_> = stream.map(Result::unwrap).collect().await;
    served.apply(document(&site.replace("vni: 7", "vni: 8"))).await.unwrap();

    let notes = cluster.restore(tokio_stream::iter(pieces)).await.unwrap().into_inner().notes;

    assert!(notes[0].starts_with("the VTEP hv needs a new script"), "{notes:?}");
}

#[tokio::test]
async fn a_snapshot_restores_the_site_and_a_damaged_one_is_refused() {
    let served = serve().await;
    let mut cluster = served.cluster.clone();
    let lines: Vec<_> =
        (0..4000).map(|at| format!("  - name: b{at}-{}\n", "x".repeat(50))).collect();
    let lines = lines.concat();
    served.apply(document(&format!("bridges:\n{lines}"))).await.unwrap();
    let stream = cluster.snapshot(v1::SnapshotRequest {}).await.unwrap().into_inner();
    let pieces: Vec<v1::SnapshotChunk> = stream.map(Result::unwrap).collect().await;
    assert!(pieces.len() > 1 && pieces.iter().all(|piece| piece.data.len() <= 256 * 1024));
    let old = served.member.state();
    served
        .apply(v1::ApplyRequest { prune: true, ..document("bridges:\n  - name: web\n") })
        .await
        .unwrap();

    // The plan is against the newest site, also on a member that lags.
    *served.member.lagging.lock() = Some(old);
    let mut checked = pieces.clone();
    checked[0].validate_only = true;
    let planned = cluster.restore(tokio_stream::iter(checked)).await.unwrap().into_inner();
    assert_eq!((planned.differences, planned.changes.len()), (4001, 4001));
    assert!(planned.changes.iter().any(|change| change.text.starts_with("- bridges/web")));
    let mut damaged = pieces.clone();
    let mut bytes = damaged[0].data.to_vec();
    bytes[100] ^= 1;
    damaged[0].data = bytes.into();
    let truncated = pieces[..pieces.len() - 1].to_vec();
    for broken in [damaged, truncated, Vec::new()] {
        let refused = cluster.restore(tokio_stream::iter(broken)).await.unwrap_err();
        assert_eq!(failure(refused).reason, ErrorReason::SnapshotInvalid);
    }

    let restored = cluster.restore(tokio_stream::iter(pieces)).await.unwrap().into_inner();
    assert_eq!(restored.differences, 4001);
    let request = v1::GetResourceRequest { name: "bridges/web".to_owned() };
    assert!(served.config.clone().get_resource(request).await.is_err());
}

#[tokio::test]
async fn unknown_token_and_invalid_member_name_are_refused() {
    let served = serve().await;
    let mut cluster = served.cluster.clone();

    let unknown = v1::RevokeTokenRequest { name: "nobody".to_owned() };
    let unknown = failure(cluster.revoke_token(unknown).await.unwrap_err());
    let bad = v1::RemoveMemberRequest { name: "a b".to_owned() };
    let bad = failure(cluster.remove_member(bad).await.unwrap_err());

    assert_eq!(unknown.reason, ErrorReason::ResourceNotFound);
    assert_eq!(bad.fields[0].field, "name");
    let led = cluster.transfer_leader(v1::TransferLeaderRequest::default()).await.unwrap();
    assert_eq!(led.into_inner().leader, "gw-a");
}

/// VID 10 is forwarded by gw-a, and gw-b would take over.
const SHARED: &str = "
hosts: [{name: gw-a}, {name: gw-b}]
bridges: [{name: web}]
gatewayBridges: [{name: gw}]
trunks:
- {name: t1, gatewayBridge: gw, host: gw-a, interface: p0}
- {name: t2, gatewayBridge: gw, host: gw-b, interface: p0}
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web}]
";

/// Builds the assignments for VID 10 with the given DF and backup.
fn df_assignments(generation: u64, designated: u64, backup: Option<u64>) -> Arc<Assignments> {
    let line = DfPair { designated: NodeId(designated), backup: backup.map(NodeId) };
    let table = DfTable::new([(VlanId::new(10).unwrap(), line)]).unwrap();
    let arbiters = Arbiters::new([1, 2, 3].map(NodeId)).unwrap();
    let segments = [("gw".parse().unwrap(), table)].into();
    let assignment = Assignment {
        generation: Generation(generation),
        arbiters,
        segments,
        ..Assignment::default()
    };
    Arc::new(Assignments::new(assignment, None))
}

#[tokio::test]
async fn every_client_is_told_of_an_outage() {
    let served = serve().await;
    served.apply(document(SHARED)).await.unwrap();
    served.apply(document(&SHARED.replace("p0}", "p0, allowed: [11]}"))).await.unwrap();
    let coverage = crate::api::verdicts::current(&*served.member, &served.member.state());
    *served.member.coverage.lock() = Arc::new(coverage);

    let old = served.cluster.clone().get_cluster(v1::GetClusterRequest {}).await.unwrap();
    let (_, _, other) = served.http("GET /v1/cluster", "").await;

    assert_eq!(old.get_ref().health(), Health::Failed);
    assert!(old.get_ref().notes[0].ends_with("[VLANS_DOWN]"), "{old:?}");
    assert_eq!([&other["health"], &other["vlans"]["state"]], ["HEALTH_FAILED", "down"]);
}

#[tokio::test]
async fn drain_requires_another_host_that_can_forward() {
    let served = serve().await;
    served.apply(document(SHARED)).await.unwrap();
    served.member.replace(|state| {
        let members = state.members.iter().cloned();
        let second = member(2, "gw-b", MemberRole::Gateway);
        state.members = Members::new(members.chain([second]), []);
        state.assignments = Some(df_assignments(1, 1, None));
    });
    let mut cluster = served.cluster.clone();
    let request = || v1::DrainHostRequest { name: "gw-a".to_owned(), force: false };

    let refused = failure(cluster.drain_host(request()).await.unwrap_err());
    assert_eq!(refused.reason, ErrorReason::NoOtherWay);
    assert!(refused.message.contains("no host would forward VLAN 10 of gw"), "{refused}");
    assert!(served.member.state().drained.is_empty());

    let heard = ReceivedReport { report: Report::default(), age: Duration::from_millis(300) };
    served.member.reports.lock().insert(name("gw-b"), heard);
    let refused = failure(cluster.drain_host(request()).await.unwrap_err());
    assert!(refused.message.contains("no other host is ready to forward VLAN 10"), "{refused}");
    assert!(served.member.state().drained.is_empty());

    served.member.replace(|state| state.assignments = Some(df_assignments(2, 1, Some(2))));
    let hear_refusal = |runs_all_vlans| {
        let refused = Some((served.member.state().revision, "too many bridges".to_owned()));
        let report = Report { refused, runs_all_vlans, ..Report::default() };
        served
            .member
            .reports
            .lock()
            .insert(name("gw-b"), ReceivedReport { report, age: Duration::ZERO });
    };
    hear_refusal(false);
    let refused = failure(cluster.drain_host(request()).await.unwrap_err());
    assert!(refused.message.contains("gw-b does not run the whole site"), "{refused}");

    served.member.hear_trunk("t2", LegState::TreeBlocked);
    let refused = failure(cluster.drain_host(request()).await.unwrap_err());
    assert!(refused.message.contains("has not opened the switch port of t2"), "{refused}");
    assert_eq!(refused.metadata["awaited"], "spanning tree");

    hear_refusal(true);
    let set_announcing = |is_announcing| {
        let mut reports = served.member.reports.lock();
        std::mem::replace(&mut reports.get_mut("gw-b").unwrap().report.is_announcing, is_announcing)
    };
    set_announcing(true);
    let drain = async {
        let drained = cluster.drain_host(request()).await;
        assert!(!set_announcing(false), "the drain ends before the announcements");
        drained
    };
    let (drained, ()) = tokio::join!(drain, async {
        served.member.follow().wait_for(|state| !state.drained.is_empty()).await.unwrap();
        served.member.replace(|state| state.assignments = Some(df_assignments(3, 2, None)));
        // The drain counts only reports sent after the host applied the drain command.
        served.member.report.lock().applied = served.member.status().applied_index;
        tokio::time::sleep(Duration::from_millis(300)).await;
        set_announcing(false);
    });
    let drained = drained.unwrap().into_inner();
    assert_eq!((drained.forwarded_vlans, drained.notes.len()), (0, 1));
    assert!(drained.notes[0].starts_with("leave gw-a running"), "the third guard is not heard");
    assert!(!drained.drain.unwrap().by.is_empty());

    let mut cluster = served.cluster.clone();
    let seen = cluster.get_cluster(v1::GetClusterRequest {}).await.unwrap().into_inner();
    assert!(seen.notes.iter().any(|note| note.contains("sluice undrain gw-a")), "{:?}", seen.notes);
    let request = || v1::UndrainHostRequest { name: String::new() };
    let called_back = cluster.undrain_host(request()).await.unwrap().into_inner();
    assert_eq!((called_back.name.as_str(), called_back.already), ("gw-a", false));
    assert!(cluster.undrain_host(request()).await.unwrap().into_inner().already);
}

#[tokio::test]
async fn drain_waits_for_the_first_result_of_the_continuity_checks() {
    let served = serve().await;
    served.apply(document(SHARED)).await.unwrap();
    served.member.replace(|state| {
        let members = state.members.iter().cloned();
        state.members = Members::new(members.chain([member(2, "gw-b", MemberRole::Gateway)]), []);
        state.assignments = Some(df_assignments(1, 1, Some(2)));
    });
    let forwarded = bridge_model::topology::VlanSet::all();
    let vids = [(name("gw"), forwarded.clone())].into();
    served.member.report.lock().sightings.insert(name("gw-a"), Some(vids));
    let own = failover::coverage::TrunkReport { forwarded, ..Default::default() };
    served.member.report.lock().trunks = Some([(name("t1"), own)].into());
    served.member.hear_trunk("t2", LegState::Assumed);
    let mut cluster = served.cluster.clone();

    let request = v1::DrainHostRequest { name: "gw-a".to_owned(), force: false };
    let (answer, ()) = tokio::join!(cluster.drain_host(request), async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        served.member.hear_trunk("t2", LegState::Silent);
    });

    let refused = failure(answer.unwrap_err());
    assert!(refused.message.contains("the switch port of t2 passes nothing"), "{refused}");
    assert!(served.member.state().drained.is_empty());
}

#[tokio::test]
async fn drain_is_refused_while_the_assignment_names_a_failed_host() {
    let no_trunk = Failed { trunks: [(NodeId(2), 0)].into(), ..Failed::default() };
    let fenced = Failed { members: [NodeId(2)].into(), ..Failed::default() };
    let refusal = async |assignments, failed| {
        let served = serve().await;
        served.apply(document(SHARED)).await.unwrap();
        served.member.replace(|state| {
            let members = state.members.iter().cloned();
            state.members =
                Members::new(members.chain([member(2, "gw-b", MemberRole::Gateway)]), []);
            state.assignments = Some(assignments);
        });
        let heard = ReceivedReport { report: Report::default(), age: Duration::ZERO };
        served.member.reports.lock().insert(name("gw-b"), heard);
        served.member.report.lock().failed = (Generation(1), failed);
        let request = v1::DrainHostRequest { name: "gw-a".to_owned(), force: false };
        failure(served.cluster.clone().drain_host(request).await.unwrap_err()).message
    };

    let (took_over, lost_backup) = tokio::join!(
        refusal(df_assignments(1, 2, Some(1)), no_trunk),
        refusal(df_assignments(1, 1, Some(2)), fenced)
    );

    for message in [took_over, lost_backup] {
        assert!(message.contains("no other host is ready to forward VLAN 10"), "{message}");
    }
}

#[tokio::test]
async fn grpc_health_and_both_reflection_versions_respond() {
    let served = serve().await;
    let mut health = tonic_health::pb::health_client::HealthClient::new(served.channel.clone());
    let service = "sluice.v1.GatewayCluster".to_owned();
    let answer = health.check(tonic_health::pb::HealthCheckRequest { service }).await.unwrap();
    assert_eq!(answer.into_inner().status, 1);

    let mut client =
        reflection::server_reflection_client::ServerReflectionClient::new(served.channel.clone());
    let request = reflection::ServerReflectionRequest {
        host: String::new(),
        message_request: Some(reflection::server_reflection_request::MessageRequest::ListServices(
            String::new(),
        )),
    };
    let answer = client.server_reflection_info(tokio_stream::iter([request])).await.unwrap();
    let answer = format!("{:?}", answer.into_inner().message().await.unwrap().unwrap());
    for service in ["sluice.v1.GatewayConfig", "sluice.v1.GatewayCluster", "grpc.health.v1.Health"]
    {
        assert!(answer.contains(service), "{answer}");
    }
    assert!(!answer.contains("sluice.cluster"), "what is not served here is shown: {answer}");
    let mut client =
        v1alpha::server_reflection_client::ServerReflectionClient::new(served.channel.clone());
    let request = v1alpha::ServerReflectionRequest {
        host: String::new(),
        message_request: Some(v1alpha::server_reflection_request::MessageRequest::ListServices(
            String::new(),
        )),
    };
    let answer = client.server_reflection_info(tokio_stream::iter([request])).await.unwrap();
    assert!(answer.into_inner().message().await.unwrap().is_some());
}
