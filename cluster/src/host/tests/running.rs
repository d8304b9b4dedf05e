//! Tests of a running cluster: leader loss, member removal, gossip and MAC sync.

use bridge_model::types::Revision;
use cluster_mac_sync::{Effect, MacDomain};
use proto::v1::ErrorReason;

use super::*;
use crate::host::Report;

#[tokio::test(flavor = "multi_thread")]
async fn cluster_survives_a_killed_leader_which_later_catches_up() {
    let mut hosts = three_gateways().await;
    add(hosts["gw-b"].cluster(), "before").await.unwrap();
    let leader = hosts["gw-b"].cluster().status().leader.unwrap();
    let leader = hosts["gw-b"].cluster().state().members.get(leader).unwrap().name.to_string();

    hosts.get_mut(leader.as_str()).unwrap().kill().await;
    let survivor = hosts.values().find(|host| host.cluster.is_some()).unwrap();
    let mut added = add(survivor.cluster(), "after").await;
    for _ in 0..10 {
        if added.is_ok() {
            break;
        }
        added = add(survivor.cluster(), "after").await;
    }
    added.unwrap();
    hosts.get_mut(leader.as_str()).unwrap().restart().await;

    let back = &hosts[leader.as_str()];
    until("both changes on the one that was killed", || {
        let state = back.cluster().state();
        has(&state, "before") && has(&state, "after")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_is_transferred_on_request() {
    let hosts = three_gateways().await;

    let leader = hosts["gw-a"].cluster().transfer(Some(&name("gw-c"))).await.unwrap();

    assert_eq!(leader, name("gw-c"));
    add(hosts["gw-a"].cluster(), "after").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_member_reports_its_removal_refuses_changes_and_keeps_its_site() {
    let mut hosts = three_gateways().await;
    add(hosts["gw-a"].cluster(), "kept").await.unwrap();
    until("the site on the one to go", || has(&hosts["gw-c"].cluster().state(), "kept")).await;

    let removed = hosts["gw-a"].cluster().remove(author(), &name("gw-c")).await.unwrap();

    assert!(removed.notes.iter().any(|note| note.contains("one voter is left")), "{removed:?}");
    let gone = &hosts["gw-c"];
    until("the removal is noticed", || {
        gone.cluster()
            .outage_reason()
            .is_some_and(|why| why.contains("was removed from the cluster"))
    })
    .await;
    assert!(has(&gone.cluster().state(), "kept"));
    let refused = add(gone.cluster(), "refused").await.unwrap_err();
    assert_eq!(refused.reason, ErrorReason::NoLeader, "{refused}");

    // The removed member stays out after a restart, and the others continue.
    hosts.get_mut("gw-c").unwrap().kill().await;
    hosts.get_mut("gw-c").unwrap().restart().await;
    let gone = &hosts["gw-c"];
    until("the removal is noticed again", || gone.cluster().outage_reason().is_some()).await;
    add(hosts["gw-b"].cluster(), "without").await.unwrap();
    assert!(!has(&gone.cluster().state(), "without"));

    // With a new token the host rejoins under a new member ID.
    let token = hosts["gw-a"].token(v1::MemberRole::Gateway).await.unwrap();
    let request = v1::JoinClusterRequest { token, address: String::new(), discard_site: true };
    let before = gone.cluster().status().node;
    let joined = gone.cluster().join(request).await.unwrap();
    assert_ne!(joined.id, before.to_string());
    until("what it missed", || has(&gone.cluster().state(), "without")).await;
    assert_eq!(gone.cluster().outage_reason(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn self_removal_reports_the_remaining_voters() {
    let hosts = three_gateways().await;
    // With an even number of members left, the leader keeps its vote.
    let handed_over = tokio::time::timeout(TIMEOUT, async {
        // Retry the leadership transfer, which can time out on a busy machine.
        while hosts["gw-a"].cluster().transfer(Some(&name("gw-c"))).await.is_err() {}
    });
    handed_over.await.unwrap();

    let removed = hosts["gw-b"].cluster().remove(author(), &name("gw-b")).await.unwrap();

    let notes = removed.notes.join("\n");
    assert!(notes.contains("gw-a follows and does not vote"), "{notes}");
    assert!(!notes.contains("still votes"), "{notes}");
    until("what was said", || {
        let status = hosts["gw-c"].cluster().status();
        status.voters == [status.node].into()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_voter_cannot_be_removed() {
    let a = founder().await;

    let refused = a.cluster().remove(author(), &name("gw-a")).await.unwrap_err();
    let unknown = a.cluster().remove(author(), &name("gw-z")).await.unwrap_err();

    assert_eq!(refused.reason, ErrorReason::LastVoter, "{refused}");
    assert_eq!(unknown.reason, ErrorReason::ResourceNotFound, "{unknown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn status_report_reaches_all_other_members() {
    let hosts = three_gateways().await;
    let report = Report {
        version: "9.9".into(),
        programmed: Revision(41),
        refused: Some((Revision(42), "no such interface".into())),
        applied: 0,
        ..Report::default()
    };

    hosts["gw-b"].cluster().report(report);

    for listener in ["gw-a", "gw-c"] {
        until("the report of gw-b", || {
            let reports = hosts[listener].cluster().reports();
            reports.get(&name("gw-b")).is_some_and(|heard| {
                heard.report.version == "9.9"
                    && heard.report.programmed == Revision(41)
                    && heard.report.refused.is_some()
                    && heard.report.applied > 0
            })
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn learned_mac_reaches_other_hosts_of_the_bridge() {
    let hosts = three_gateways().await;
    let domain = MacDomain { bridge: name("web"), payload_vid: None };
    let learner = hosts["gw-a"].cluster();
    let owner = learner.status().node;
    let text = "
hosts: [{name: gw-a}, {name: gw-b}, {name: gw-c}]
bridges: [{name: web}]
accessPorts:
  - {name: a, bridge: web, host: gw-a, interface: vm}
  - {name: b, bridge: web, host: gw-b, interface: vm}
  - {name: c, bridge: web, host: gw-c, interface: vm}
";
    let edits = vec![Edit::Replace(Box::new(site::parse("t", text).unwrap()))];
    let change = Action::Change(Change { edits, ..Change::default() });
    learner.propose(change, author(), None).await.unwrap();

    let now = learner.now();
    learner.with_macs(|macs| {
        let (domain, port) = (macs.domain(&domain), macs.port(&name("trunk0")));
        macs.learned(now, domain, 0x0002_0304_0506, port);
    });

    for other in ["gw-b", "gw-c"] {
        let other = hosts[other].cluster();
        let mut changed = other.mac_effects();
        let found = tokio::time::timeout(TIMEOUT, async {
            loop {
                let effects = other.with_macs(|macs| macs.effects(100));
                let installed = effects.iter().find_map(|effect| match effect {
                    Effect::Install { mac, owner, .. } => Some((*mac, *owner)),
                    Effect::Remove { .. } => None,
                });
                if let Some(installed) = installed {
                    return installed;
                }
                changed.changed().await.unwrap();
            }
        });
        assert_eq!(found.await.unwrap(), (0x0002_0304_0506, owner));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn voter_issues_client_certificates_for_valid_names() {
    let a = founder().await;
    let request = v1::IssueCertificateRequest {
        name: "robot".into(),
        role: v1::ApiRole::Provisioner.into(),
        ..Default::default()
    };

    let issued = a.cluster().issue_certificate(request.clone()).await.unwrap();
    let nameless = v1::IssueCertificateRequest { name: "a b".into(), ..request };
    let refused = a.cluster().issue_certificate(nameless).await.unwrap_err();

    assert!(issued.certificate.contains("BEGIN CERTIFICATE"));
    assert!(issued.key.contains("PRIVATE KEY"));
    assert_eq!(refused.reason, ErrorReason::FieldInvalid, "{refused}");
}
